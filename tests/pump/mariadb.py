"""A real MariaDB, on a Unix socket in a temporary folder."""

import os
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from p2p_aios.errors import Unavailable
from p2p_aios.pump.addresses import parse_place
from p2p_aios.system.children import child_environment
from testnet.lab.bench.data.databases import START_S_MAX, _as_nobody, _missing, _run, _server_folder

END_S_MAX: Final = 30.0


@contextmanager
def serve_mariadb(password: str, *options: str) -> Iterator[str]:
    """Yields the address of a database that does not exist yet, whose user is `root`.

    options: more words for the command line of the server.

    Raises Unavailable: `database_missing`, `database_silent`.
    """
    from p2p_aios.pump.reading.mysql import connect_mysql

    folders = f"{os.environ.get('PATH', '')}:/usr/sbin"
    install, server = (
        shutil.which(name, path=folders) for name in ("mariadb-install-db", "mariadbd")
    )
    if install is None or server is None:
        raise _missing("MariaDB", "mariadb-server")
    with _server_folder() as folder:
        data, socket = f"--datadir={folder / 'data'}", folder / "socket"
        _run(install, "--no-defaults", data, "--auth-root-authentication-method=normal")
        process = subprocess.Popen(
            [
                *(*_as_nobody(), server, "--no-defaults", data, f"--socket={socket}"),
                *("--skip-networking", "--innodb-flush-log-at-trx-commit=0", *options),
            ],
            stderr=subprocess.DEVNULL,
            cwd="/",
            env=child_environment(),
        )
        try:
            place = parse_place(f"mysql://root@/?socket={socket}")
            _wait_for(lambda: connect_mysql(place).close())
            with connect_mysql(place) as connection:
                connection.cursor().execute("SET PASSWORD = PASSWORD(%s)", [password])
            yield f"mysql://root@/test?socket={socket}"
        finally:
            process.terminate()
            process.wait(END_S_MAX)


def _wait_for(connect: Callable[[], object]) -> None:
    gives_up_at = time.monotonic() + START_S_MAX
    while True:
        try:
            connect()
        except Unavailable:
            if time.monotonic() > gives_up_at:
                raise
            time.sleep(0.1)
        else:
            return

"""Real database servers for benchmarks and tests: on a Unix socket in a temporary folder.

They refuse to run as root, so root starts them as the user `nobody`.
"""

import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from p2p_aios.errors import Unavailable
from p2p_aios.pump.addresses import parse_place
from p2p_aios.system.children import child_environment

POSTGRES: Final = Path("/usr/lib/postgresql")
"""Where Debian has the programs of each version."""
START_S_MAX: Final = 60.0
END_S_MAX: Final = 30.0


def find_postgres() -> Path:
    """Folder of the programs of PostgreSQL. Raises Unavailable(`database_missing`)."""
    found = sorted(POSTGRES.glob("*/bin/initdb"))
    if not found:
        raise _missing("PostgreSQL", "postgresql")
    return found[-1].parent


@contextmanager
def serve_postgres(password: str) -> Iterator[str]:
    """Yields the address of an empty database, whose user `aios` has this password.

    Raises Unavailable(`database_missing`).
    """
    programs = find_postgres()
    with _server_folder() as folder:
        secret = folder / "password"
        secret.write_text(password)
        secret.chmod(0o644)
        _run(
            *(programs / "initdb", "-D", folder / "data", "-U", "aios", "--no-sync", "-E", "UTF8"),
            *("--locale=C", "-A", "scram-sha-256", f"--pwfile={secret}"),
        )
        options = f"-c listen_addresses='' -c unix_socket_directories={folder} -c fsync=off"
        control = (programs / "pg_ctl", "-D", folder / "data", "-w")
        _run(*control, "-l", folder / "log", "-o", options, "start")
        try:
            yield f"postgresql://aios@/postgres?host={folder}"
        finally:
            _run(*control, "-m", "immediate", "stop")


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


def _missing(name: str, package: str) -> Unavailable:
    return Unavailable(
        "database_missing", f"{name} is not installed: install the package {package}"
    )


def _as_nobody() -> list[str]:
    return ["runuser", "-u", "nobody", "--"] if os.geteuid() == 0 else []


def _run(*command: str | Path) -> None:
    subprocess.run(
        [*_as_nobody(), *map(str, command)],
        check=True,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        cwd="/",
        env=child_environment(),
        timeout=START_S_MAX,
    )


@contextmanager
def _server_folder() -> Iterator[Path]:
    """A folder that the server's user can write to. The path is short, as sockets need it."""
    folder = Path(tempfile.mkdtemp(prefix="aios-db-"))
    try:
        folder.chmod(0o777)
        yield folder
    finally:
        shutil.rmtree(folder, ignore_errors=True)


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

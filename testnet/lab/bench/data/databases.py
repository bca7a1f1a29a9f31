"""A real PostgreSQL for benchmarks and tests: on a Unix socket in a temporary folder.

It refuses to run as root, so root starts it as the user `nobody`.
"""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from p2p_aios.errors import Unavailable
from p2p_aios.system.children import child_environment

POSTGRES: Final = Path("/usr/lib/postgresql")
"""Where Debian has the programs of each version."""
START_S_MAX: Final = 60.0


def find_postgres() -> Path:
    """Folder of the programs of PostgreSQL. Raises Unavailable(`database_missing`)."""
    found = sorted(POSTGRES.glob("*/bin/initdb"))
    if not found:
        raise _missing("PostgreSQL", "postgresql")
    return found[-1].parent


@contextmanager
def serve_postgres(password: str, *settings: str) -> Iterator[str]:
    """Yields the address of an empty database, whose user `aios` has this password.

    settings: more for the server, each as NAME=VALUE. Raises Unavailable(`database_missing`).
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
        options += "".join(f" -c {setting}" for setting in settings)
        control = (programs / "pg_ctl", "-D", folder / "data", "-w")
        _run(*control, "-l", folder / "log", "-o", options, "start")
        try:
            yield f"postgresql://aios@/postgres?host={folder}"
        finally:
            _run(*control, "-m", "immediate", "stop")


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

"""Databases for the tests of the data pump. Without their programs, these tests are skipped."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager

import pytest

from p2p_aios.cli.pump.options import open_place
from p2p_aios.errors import Unavailable
from p2p_aios.pump.reading.mysql import connect_mysql
from testnet.lab.bench.data.databases import serve_postgres
from tests.pump.datasets import PASSWORD
from tests.pump.mariadb import serve_mariadb


def serve(server: Callable[[str], AbstractContextManager[str]]) -> Iterator[str]:
    try:
        opened = server(PASSWORD)
        address = opened.__enter__()
    except Unavailable as fault:
        pytest.skip(str(fault))
    try:
        yield address
    finally:
        opened.__exit__(None, None, None)


@pytest.fixture(scope="session")
def postgres_server() -> Iterator[str]:
    yield from serve(serve_postgres)


@pytest.fixture(scope="session")
def mariadb_server() -> Iterator[str]:
    yield from serve(serve_mariadb)


@pytest.fixture
def postgres(postgres_server: str, monkeypatch: pytest.MonkeyPatch) -> str:
    """Address of a PostgreSQL without tables; its password is in the environment."""
    import psycopg

    monkeypatch.setenv("AIOS_DATABASE_PASSWORD", PASSWORD)
    monkeypatch.setenv("PGPASSWORD", PASSWORD)
    with psycopg.connect(postgres_server, autocommit=True) as connection:
        connection.execute("DROP SCHEMA public CASCADE")
        connection.execute("CREATE SCHEMA public")
    return postgres_server


@pytest.fixture
def mariadb(mariadb_server: str, monkeypatch: pytest.MonkeyPatch) -> str:
    """Address of a MariaDB without tables; its password is in the environment."""
    monkeypatch.setenv("AIOS_DATABASE_PASSWORD", PASSWORD)
    place = open_place(mariadb_server.replace("/test?", "/?"), None, False)
    with connect_mysql(place) as connection:
        connection.cursor().execute("DROP DATABASE IF EXISTS test")
        connection.cursor().execute("CREATE DATABASE test")
    return mariadb_server

"""Databases that tests of `aios pump out` write into. They look at them with other drivers."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from secrets import token_hex
from typing import Any

import psycopg
import pyarrow as pa
import pyarrow.parquet as pq
import pymysql
import pytest

from p2p_aios.cli.pump.options import open_place
from p2p_aios.pump.outlet import IfExists, OutletOrder, write_out
from p2p_aios.tables.dataset import Dataset
from tests.pump.datasets import PASSWORD, pump, silent

SERVERS = ("postgres", "mariadb")
KINDS = ["sqlite", *(pytest.param(kind, marks=pytest.mark.slow) for kind in SERVERS)]
TABLES = {
    "sqlite": "SELECT name FROM sqlite_schema WHERE type = 'table'",
    "postgres": "SELECT tablename FROM pg_tables WHERE schemaname = 'public'",
    "mariadb": "SHOW TABLES",
}
SCHEMAS = "SELECT nspname FROM pg_namespace WHERE nspname !~ '^(pg_|information_schema)'"


@dataclass
class Database:
    kind: str
    address: str
    connection: Any
    folder: Path

    def run(self, script: str) -> list[tuple[Any, ...]]:
        """Statements with a semicolon and a new line between them. Returns the last one's rows."""
        with closing(self.connection.cursor()) as cursor:
            for statement in script.split(";\n"):
                cursor.execute(statement)
            return list(cursor.fetchall()) if cursor.description else []

    def contents(self) -> dict[str, list[tuple[Any, ...]]]:
        names = [name for (name,) in self.run(TABLES[self.kind])]
        return {name: sorted(self.run(f'SELECT * FROM "{name}"'), key=repr) for name in names}

    def clear(self) -> None:
        if self.kind == "postgres":
            for (schema,) in self.run(SCHEMAS):
                self.run(f'DROP SCHEMA "{schema}" CASCADE')
            self.run("CREATE SCHEMA public")
        elif self.kind == "mariadb":
            self.run("DROP DATABASE test;\nCREATE DATABASE test;\nUSE test")
        else:
            for name in self.contents():
                self.run(f'DROP TABLE "{name}"')

    def read(self, **options: Any) -> Path:
        """A new dataset with its tables."""
        folder = self.folder / token_hex(4)
        pump(self.address, folder, **options)
        return folder

    def write(
        self, dataset: Path, if_exists: str = "refuse", *, is_own: bool = True, **options: Any
    ) -> Dataset:
        """is_own: it starts no sandbox, which takes longer than all the rest."""
        order = OutletOrder(if_exists=IfExists(if_exists), **options)
        return write_out(
            dataset, open_place(self.address, None, False), order, silent, is_own=is_own
        )


def open_database(kind: str, request: pytest.FixtureRequest) -> Iterator[Database]:
    """For a fixture: an empty database, which is left empty."""
    folder = request.getfixturevalue("tmp_path")
    address = str(folder / "target.db") if kind == "sqlite" else request.getfixturevalue(kind)
    if kind == "sqlite":
        connection = sqlite3.connect(address, isolation_level=None)
    elif kind == "postgres":
        connection = psycopg.connect(address, autocommit=True, prepare_threshold=None)
    else:
        connection = pymysql.connect(
            unix_socket=address.partition("socket=")[2],
            user="root",
            password=PASSWORD.encode(),
            database="test",
            autocommit=True,
            sql_mode="ANSI_QUOTES,STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO",
        )
    with closing(connection):
        database = Database(kind, address, connection, folder)
        database.clear()
        yield database
        database.clear()


def dataset_of(folder: Path, name: str = "t", **columns: Any) -> Path:
    """A dataset with one table, by way of a Parquet file."""
    place = folder / token_hex(4)
    place.mkdir()
    pq.write_table(pa.table(columns), place / f"{name}.parquet")
    pump(place / f"{name}.parquet", place / "set")
    return place / "set"


def left_out(dataset: Dataset) -> set[tuple[str, str]]:
    return {(omission.kind, omission.name) for omission in dataset.left_out}

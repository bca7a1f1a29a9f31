"""Runs SQL in the databases that tests read from."""

import sqlite3
import threading
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import psycopg
import pytest

from p2p_aios.cli.pump.options import open_place
from p2p_aios.pump import copying
from p2p_aios.pump.reading.mysql import connect_mysql
from p2p_aios.tables.dataset import Dataset


def session(address: str) -> Any:
    """A connection that commits each statement."""
    if address.startswith("postgresql"):
        return psycopg.connect(address, autocommit=True, client_encoding="UTF8")
    if address.startswith("mysql"):
        return connect_mysql(open_place(address, None, False))
    return sqlite3.connect(address, isolation_level=None, timeout=0)


def execute(address: str, *statements: str) -> list[tuple[Any, ...]]:
    """Returns the rows of the last statement."""
    with closing(session(address)) as connection:
        cursor = connection.cursor()
        for statement in statements:
            cursor.execute(statement)
        return list(cursor.fetchall()) if cursor.description else []


def address_of(kind: str, request: pytest.FixtureRequest, folder: Path) -> str:
    """An empty database: `postgres`, `mariadb` or `sqlite`."""
    return str(folder / "source.db") if kind == "sqlite" else request.getfixturevalue(kind)


def before_part(patch: pytest.MonkeyPatch, turn: int, disturb: Callable[[], object]) -> None:
    """Let something happen just before the pump reads its first, second … part."""
    take, lock, turns = copying._take_part, threading.Lock(), []

    def disturbed(*given: Any) -> Any:
        with lock:
            turns.append(given)
            if len(turns) == turn:
                disturb()
        return take(*given)

    patch.setattr(copying, "_take_part", disturbed)


def left_out(dataset: Dataset) -> set[tuple[str, str]]:
    return {(omission.kind, omission.name) for omission in dataset.left_out}

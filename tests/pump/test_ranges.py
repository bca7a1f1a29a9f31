"""Ranges of a key: each row is in exactly one, whatever the key holds."""

import sqlite3
from itertools import chain

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2p_aios.pump.ranges import Bound, TableKey, condition

VALUES = st.none() | st.integers(0, 2)
ROWS = st.lists(st.tuples(VALUES, VALUES), max_size=12)


def ranges(database: sqlite3.Connection, key: TableKey, size: int) -> list[list[int]]:
    """Divide the table as the pump does, and read each range."""
    nulls = "LAST" if key.is_null_last else "FIRST"
    order = ", ".join(f"{column} NULLS {nulls}" for column in key.columns)
    found, low = [], None
    while True:
        answer = database.execute(
            f"SELECT {', '.join(f'quote({column})' for column in key.columns)} FROM t "
            f"WHERE {condition(key, low, None)} ORDER BY {order} LIMIT 1 OFFSET {size - 1}"
        ).fetchone()
        high: Bound | None = answer
        where = condition(key, low, high)
        found.append([row for (row,) in database.execute(f"SELECT rowid FROM t WHERE {where}")])
        if high is None:
            return found
        low = high


@pytest.mark.parametrize("is_null_last", [False, True])
@given(rows=ROWS, size=st.integers(1, 4))
def test_each_row_is_in_one_range(
    rows: list[tuple[int | None, int | None]], size: int, is_null_last: bool
) -> None:
    with sqlite3.connect(":memory:") as database:
        database.execute("CREATE TABLE t (a, b)")
        database.executemany("INSERT INTO t VALUES (?, ?)", rows)
        key = TableKey(("a", "b"), frozenset("ab"), is_null_last)
        found = ranges(database, key, size)
        assert sorted(chain(*found)) == list(range(1, len(rows) + 1))
        assert len(found) <= len(rows) // size + 1


@pytest.mark.parametrize("has_tuples", [False, True])
@given(rows=st.lists(st.tuples(st.integers(0, 3), st.integers(0, 3)), max_size=12))
def test_keys_without_nulls_are_compared_as_a_whole(
    rows: list[tuple[int, int]], has_tuples: bool
) -> None:
    with sqlite3.connect(":memory:") as database:
        database.execute("CREATE TABLE t (a, b)")
        database.executemany("INSERT INTO t VALUES (?, ?)", rows)
        key = TableKey(("a", "b"), has_tuples=has_tuples)
        assert sorted(chain(*ranges(database, key, 2))) == list(range(1, len(rows) + 1))
        assert has_tuples == ("(a, b) > (1, 2)" in condition(key, ("1", "2"), None))

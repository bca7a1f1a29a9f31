"""A dataset that grows also gets the rows that come with equal or lower values."""

import random
from collections import Counter

import pytest

from p2p_aios.pump import late_rows
from p2p_aios.pump.addresses import parse_place
from p2p_aios.pump.intake import start_intake
from p2p_aios.pump.order import PumpOrder
from p2p_aios.pump.redaction import mark_of
from tests.pump.datasets import crash_points, pump, resume, rows_of, silent
from tests.pump.sources import address_of, execute

SERVERS = [pytest.param(kind, marks=pytest.mark.slow) for kind in ("postgres", "mariadb")]


@pytest.mark.parametrize("kind", ["sqlite", *SERVERS])
def test_equal_and_late_values_come_once(kind, request, tmp_path):
    source, out = address_of(kind, request, tmp_path), tmp_path / "out"
    seen = []

    def added(*statements):
        execute(source, *statements)
        rows = [(id, word) for id, _, word in rows_of(out, pump(source, out, since="day"))]
        new, seen[:] = rows[len(seen) :], rows
        return sorted(new)

    assert added(
        "CREATE TABLE t (id int PRIMARY KEY, day date, word text)",
        "INSERT INTO t VALUES (1, '2024-01-01', 'a'), (2, '2024-01-05', 'b'), (9, NULL, 'c')",
    ) == [(1, "a"), (2, "b"), (9, "c")]
    assert added(
        "INSERT INTO t VALUES (3, '2024-01-05', 'equal'), (4, '2024-01-01', 'late')",
        "DELETE FROM t WHERE id = 1",
        "UPDATE t SET word = 'again' WHERE id = 2",
    ) == [(2, "again"), (3, "equal"), (4, "late")]
    assert added("UPDATE t SET word = 'b' WHERE id = 2") == [(2, "b")]
    assert added() == []
    assert added(
        "INSERT INTO t VALUES (8, NULL, 'new')",
        "UPDATE t SET word = 'changed' WHERE id = 9",
        "UPDATE t SET day = NULL WHERE id = 3",
    ) == [(3, "equal"), (8, "new"), (9, "changed")]
    assert added() == []


@pytest.mark.parametrize("kind", ["sqlite", *SERVERS])
def test_a_table_that_begins_with_only_null_grows(kind, request, tmp_path):
    source, out = address_of(kind, request, tmp_path), tmp_path / "out"
    execute(source, "CREATE TABLE t (id int, day date)")
    for id, day in enumerate(["NULL", "NULL", "'2024-01-05'", "NULL", "'2024-01-01'"]):
        execute(source, f"INSERT INTO t VALUES ({id}, {day})")
        assert [row[0] for row in rows_of(out, pump(source, out, since="day"))] == [*range(id + 1)]


@pytest.mark.parametrize("literals_max", [1, 1000])
@pytest.mark.parametrize("key", ["PRIMARY KEY", ""])
def test_after_any_changes_the_newest_rows_are_those_of_the_source(
    key, literals_max, tmp_path, monkeypatch
):
    monkeypatch.setattr(late_rows, "LITERALS_MAX", literals_max)
    source, out, dice = str(tmp_path / "source.db"), tmp_path / "out", random.Random(20)
    execute(source, f"CREATE TABLE t (id INT {key}, at TEXT COLLATE nocase)")
    times = ["NULL", *map(repr, "aAbBcd")]
    for _ in range(8):
        values = (f"({dice.randrange(6)}, {dice.choice(times)})" for _ in range(4))
        execute(source, f"REPLACE INTO t VALUES {', '.join(values)}")
        rows = rows_of(out, pump(source, out, since="at", part_rows=2))
        newest = dict(rows).items() if key else rows
        assert Counter(newest) == Counter(execute(source, "SELECT * FROM t"))


def test_hidden_columns_of_late_rows_stay_hidden(tmp_path):
    source, out, secret = str(tmp_path / "source.db"), tmp_path / "out", "a-long-key-for-hashes"
    order = PumpOrder(
        source, since="at", hashed=("mail",), drop=("pin",), hash_mark=mark_of(secret)
    )
    execute(source, "CREATE TABLE t (mail TEXT PRIMARY KEY, pin INT, at INT)")
    for values in ("('ann', 1, 5)", "('bob', 2, 4)"):
        execute(source, f"INSERT INTO t VALUES {values}")
        made = start_intake(parse_place(source), order, out, 1, silent, secret)
    assert [(len(mail), at) for mail, at in rows_of(out, made)] == [(32, 5), (32, 4)]


def test_a_kill_at_any_point_adds_a_late_row_once(tmp_path, monkeypatch):
    source, out, copies = str(tmp_path / "source.db"), tmp_path / "out", tmp_path / "copies"
    copies.mkdir()
    execute(source, "CREATE TABLE t (at INT)", "INSERT INTO t VALUES (5)")
    pump(source, out, since="at")
    execute(source, "INSERT INTO t VALUES (5)")
    with monkeypatch.context() as patch:
        crash_points(out, copies, patch)
        pump(source, out, since="at")
    killed = sorted(copies.iterdir())
    assert len(killed) > 4
    for folder in killed:
        assert rows_of(folder, resume(folder)) == [(5,), (5,)]

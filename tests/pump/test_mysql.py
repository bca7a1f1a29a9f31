"""The pump with a real MariaDB: values, writers at the same time, and other databases."""

import threading
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

from p2p_aios.cli.pump.options import open_place
from p2p_aios.errors import Invalid
from p2p_aios.pump import copying
from p2p_aios.pump.outlet import IfExists, OutletOrder, write_out
from p2p_aios.pump.reading.mysql import connect_mysql
from p2p_aios.tables.dataset import Consistency
from tests.pump.datasets import pump, rows_of, silent

pytestmark = pytest.mark.slow
TYPES = """
CREATE TABLE every (
  id bigint unsigned PRIMARY KEY, small tinyint, yes boolean, exact decimal(30, 9), near float,
  far double, word varchar(9) COMMENT 'a word', raw blob, day date, at datetime(6),
  zoned timestamp(3) NULL, clock time, born year, doc json, mood enum('calm', 'glad')
) DEFAULT CHARSET utf8mb4 COMMENT 'one of each'"""
FULL = """
INSERT INTO every VALUES (18446744073709551615, -128, true, 123456789012345678901.123456789, 0.1,
  1e-300, 'é''"\\\\', x'00ff', '1000-01-01', '9999-12-31 23:59:59.999999',
  '2024-02-29 12:00:00.5', '-838:59:59', 1999, '{"b": 1.10, "a": 1}', 'glad')"""


def run(address: str, *orders: str) -> Any:
    with (
        connect_mysql(open_place(address, None, False)) as connection,
        connection.cursor() as cursor,
    ):
        cursor.execute("SET time_zone = '+00:00'")
        for order in orders:
            cursor.execute(order)
        return cursor.fetchall()


def test_every_type_comes_exactly_and_goes_back(mariadb: str, tmp_path: Path) -> None:
    run(mariadb, TYPES, FULL, "INSERT INTO every (id, word) VALUES (1, '')")
    made = pump(mariadb, tmp_path / "out")
    empty, full = rows_of(tmp_path / "out", made)
    assert empty == (1, None, None, None, None, None, "", *[None] * 8)
    assert full == (
        *(2**64 - 1, -128, 1, Decimal("123456789012345678901.123456789")),
        *(pytest.approx(0.1), 1e-300, "é'\"\\", b"\x00\xff", date(1000, 1, 1)),
        datetime(9999, 12, 31, 23, 59, 59, 999999),
        datetime(2024, 2, 29, 12, 0, 0, 500_000, UTC),
        *("-838:59:59", 1999, '{"b": 1.10, "a": 1}', "glad"),
    )
    assert (made.tables[0].comment, made.tables[0].columns[6].comment) == ("one of each", "a word")
    before = run(mariadb, "SELECT * FROM every")
    run(mariadb, "DROP TABLE every")
    write_out(tmp_path / "out", open_place(mariadb, None, False), OutletOrder(), silent)
    assert run(mariadb, "SELECT * FROM every") == before


def test_concurrent_writers_do_not_show(
    mariadb: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Somebody changes all rows before each part is read. The key has two columns."""
    run(
        mariadb,
        "CREATE TABLE bank (a int, b varchar(9), money int, PRIMARY KEY (a, b))",
        "INSERT INTO bank SELECT seq % 7, seq, 100 FROM seq_0_to_499",
    )
    take, lock = copying._take_part, threading.Lock()

    def disturbed(*given: Any) -> Any:
        with lock:
            run(mariadb, "UPDATE bank SET money = money + 1, a = a + 1")
        return take(*given)

    monkeypatch.setattr(copying, "_take_part", disturbed)
    made = pump(mariadb, tmp_path / "out", part_rows=60)
    rows = rows_of(tmp_path / "out", made)
    assert len(made.tables[0].chunks) >= 8
    assert {money for _, _, money in rows} == {100}
    assert sorted(rows) == sorted((number % 7, str(number), 100) for number in range(500))
    assert made.consistency is Consistency.ONE_STATE


def test_a_table_without_transactions_is_told(mariadb: str, tmp_path: Path) -> None:
    run(mariadb, "CREATE TABLE old (id int) ENGINE MyISAM", "INSERT INTO old VALUES (1)")
    made = pump(mariadb, tmp_path / "out")
    assert made.consistency is Consistency.UNPROTECTED
    with pytest.raises(Invalid, match=r"database_refused.*nothing"):
        pump(mariadb, tmp_path / "wrong", query="SELECT * FROM nothing")


def test_strange_names_and_keys_that_differ_only_in_case(
    mariadb: str, postgres: str, tmp_path: Path
) -> None:
    run(
        mariadb,
        "CREATE TABLE `a ``b`` 5%s` "
        "(`100%` varchar(9) COLLATE utf8mb4_bin PRIMARY KEY, `it's` int)",
        "INSERT INTO `a ``b`` 5%s` VALUES ('a', 1), ('A', 2)",
    )
    table = "SELECT * FROM `a ``b`` 5%s` ORDER BY `it's`"
    pump(mariadb, tmp_path / "first")
    for name, target in (("first", postgres), ("second", mariadb)):
        run(mariadb, "DROP TABLE IF EXISTS `a ``b`` 5%s`")
        write_out(tmp_path / name, open_place(mariadb, None, False), OutletOrder(), silent)
        assert run(mariadb, table) == (("a", "1"), ("A", "2"))
        if target == postgres:
            write_out(tmp_path / name, open_place(postgres, None, False), OutletOrder(), silent)
            pump(postgres, tmp_path / "second")


def test_a_refusal_says_why(mariadb: str, tmp_path: Path) -> None:
    run(mariadb, "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (5)")
    pump(mariadb, tmp_path / "out")
    order = OutletOrder(if_exists=IfExists.APPEND)
    with pytest.raises(Invalid, match="a row with the same key is there already"):
        write_out(tmp_path / "out", open_place(mariadb, None, False), order, silent)


def test_a_table_travels_through_all_databases(mariadb: str, postgres: str, tmp_path: Path) -> None:
    """From MariaDB into PostgreSQL, into SQLite, and back into MariaDB."""
    run(
        mariadb,
        "CREATE TABLE t "
        "(id int PRIMARY KEY, exact decimal(20, 2), word text, raw blob, at datetime)",
        "INSERT INTO t VALUES (1, 123456789012345678.01, 'é,\\n\"', x'00', '2024-02-29 12:00:00'), "
        "(2, NULL, '', NULL, NULL)",
    )
    before = run(mariadb, "SELECT * FROM t")
    place, first = mariadb, "from"
    for number, target in enumerate([postgres, str(tmp_path / "t.db"), mariadb]):
        pump(place, tmp_path / first)
        if target == mariadb:
            run(mariadb, "DROP TABLE t")
        write_out(tmp_path / first, open_place(target, None, False), OutletOrder(), silent)
        place, first = target, str(number)
    found = run(mariadb, "SELECT id, exact, word, raw, left(at, 19) FROM t")
    assert found == before

"""`aios pump in` from a real PostgreSQL."""

import math
import pickle
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, date, datetime, time
from decimal import Decimal
from pathlib import Path

import psycopg
import pytest
from psycopg.conninfo import conninfo_to_dict

from p2p_aios.cli.pump.options import open_place
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.pump import copying
from p2p_aios.pump.addresses import DataAddress, parse_place
from p2p_aios.pump.order import PumpOrder
from p2p_aios.pump.outlet import IfExists, OutletOrder, write_out
from p2p_aios.pump.redaction import open_redacted_source
from p2p_aios.pump.writing.renaming import NewNames
from p2p_aios.tables.dataset import Consistency, DataColumn, write_manifest
from tests.pump.datasets import PASSWORD, pump, resume, rows_of, silent
from tests.secrecy import everything_told, leak_in, spellings_of_text

pytestmark = pytest.mark.slow
TYPES = """
CREATE TYPE mood AS ENUM ('calm', 'glad');
CREATE TABLE every (
  id bigint PRIMARY KEY, small smallint, real real, exact numeric(38, 9), free numeric,
  flag boolean, word varchar(9), padded char(3), raw bytea, day date, at timestamp,
  zoned timestamptz, clock time, span interval, id2 uuid, doc json, list int[], mood mood
);
COMMENT ON TABLE every IS 'one of each';
COMMENT ON COLUMN every.word IS 'a word';
INSERT INTO every VALUES (
  9223372036854775807, -32768, 0.1, 12345678901234567890123456789.123456789, 1e-40,
  true, 'é''"\\', 'a', '\\x00ff', '0001-01-01', '9999-12-31 23:59:59.999999',
  '2024-02-29 12:00+02', '23:59:59.999999', '1 mon 2 days', 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11',
  '{"b": 1.10, "a": 1}', '{1,NULL}', 'glad'
), (1, NULL, 'NaN', NULL, NULL, NULL, '', NULL, '', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL,
  NULL)
"""


def test_every_type_comes_exactly(postgres: str, tmp_path: Path) -> None:
    with psycopg.connect(postgres, autocommit=True) as database:
        database.execute(TYPES)
    made = pump(postgres, tmp_path / "out")
    empty, full = sorted(rows_of(tmp_path / "out", made))
    assert (empty[6], empty[8], empty[9]) == ("", b"", None)
    assert math.isnan(empty[2])
    assert full[3:] == (
        Decimal("12345678901234567890123456789.123456789"),
        "0.0000000000000000000000000000000000000001",
        *(True, "é'\"\\", "a  ", b"\x00\xff", date(1, 1, 1)),
        datetime(9999, 12, 31, 23, 59, 59, 999999),
        datetime(2024, 2, 29, 10, tzinfo=UTC),
        time(23, 59, 59, 999999),
        "1 mon 2 days",
        "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11",
        '{"b": 1.10, "a": 1}',
        *("{1,NULL}", "glad"),
    )
    table = made.tables[0]
    assert (table.title, table.comment, table.key) == ("public.every", "one of each", ("id",))
    assert table.columns[6].comment == "a word"


def test_types_with_other_names_are_no_texts(postgres: str, tmp_path: Path) -> None:
    """Domains, and times with fewer digits."""
    with psycopg.connect(postgres, autocommit=True) as database:
        database.execute("CREATE DOMAIN count AS int CHECK (VALUE > 0)")
        database.execute("CREATE DOMAIN raw AS bytea")
        database.execute("CREATE DOMAIN price AS numeric(9, 2)")
        database.execute(
            "CREATE TABLE t AS SELECT 7::count AS n, '\\x00ff'::raw AS raw, 1.5::price AS price, "
            "'2024-02-29 12:00'::timestamp(0) AS at, '12:00'::time(0) AS clock, "
            "'2024-02-29 12:00+02'::timestamptz(3) AS zoned"
        )
    made = pump(postgres, tmp_path / "out")
    assert rows_of(tmp_path / "out", made) == [
        (
            *(7, b"\x00\xff", Decimal("1.50"), datetime(2024, 2, 29, 12), time(12)),
            datetime(2024, 2, 29, 10, tzinfo=UTC),
        )
    ]


@pytest.mark.parametrize(
    ("value", "kind"),
    [
        *(("infinity", kind) for kind in ("timestamptz", "timestamp", "date")),
        *(("0044-03-15 BC", "date"), ("24:00:00", "time")),
    ],
)
def test_infinity_is_no_silent_loss(postgres: str, tmp_path: Path, value: str, kind: str) -> None:
    """Nor are other values that have no equal in Python."""
    with psycopg.connect(postgres, autocommit=True) as database:
        database.execute(f"CREATE TABLE t AS SELECT '{value}'::{kind} AS ends")
    with pytest.raises(Invalid, match=r"value_unfit.*'ends'"):
        pump(postgres, tmp_path / "out")
    made = pump(postgres, tmp_path / "text", text=("ends",))
    assert rows_of(tmp_path / "text", made) == [(value,)]


def test_a_refused_value_is_not_repeated(postgres: str, tmp_path: Path) -> None:
    """Messages of PostgreSQL name the value. They would end in logs."""
    with psycopg.connect(postgres, autocommit=True) as database:
        database.execute("CREATE TABLE words AS SELECT 'private' || 7 AS word")
        database.execute("CREATE VIEW numbers AS SELECT word::int AS n FROM words")
    with pytest.raises(Invalid, match="a text does not have the form") as caught:
        pump(postgres, tmp_path / "out", query="SELECT * FROM numbers")
    assert "private" not in str(caught.value)


def test_readers_are_as_strict_as_the_address(postgres: str) -> None:
    """Every connection checks the server as the first one does."""
    from p2p_aios.pump.reading.postgres import PostgresLink

    link = PostgresLink(parse_place(f"{postgres}&sslmode=verify-full&sslrootcert=ca.pem"), 2)
    one = DataColumn("one", "int32", "integer", True, "")
    assert next(link.fetch("SELECT 1 AS one", [one])).to_pylist() == [{"one": 1}]
    link.close()
    given = conninfo_to_dict(link._address)
    assert (given["sslmode"], given["sslrootcert"]) == ("verify-full", "ca.pem")


@contextmanager
def busy_bank(address: str) -> Iterator[None]:
    """While this is open, money moves between accounts, and accounts are replaced by new ones."""
    is_over = threading.Event()

    def move() -> None:
        with psycopg.connect(address) as database:
            number = 0
            while not is_over.is_set():
                number += 1
                taken, given = number * 7919 % 5000, number * 104729 % 5000
                database.execute("UPDATE bank SET money = money - 1 WHERE id = %s", [taken])
                database.execute("UPDATE bank SET money = money + 1 WHERE id = %s", [given])
                database.execute(
                    "WITH gone AS (DELETE FROM bank WHERE id = %s RETURNING *) "
                    "INSERT INTO bank SELECT id + 100000, money FROM gone",
                    [number],
                )
                database.commit()

    thread = threading.Thread(target=move)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()


@pytest.mark.parametrize("key", ["PRIMARY KEY", ""])
def test_concurrent_writers_do_not_show(postgres: str, tmp_path: Path, key: str) -> None:
    """With a key, and without one, where the parts are places on disk."""
    with psycopg.connect(postgres, autocommit=True) as database:
        database.execute(f"CREATE TABLE bank (id int {key}, money int)")
        database.execute("INSERT INTO bank SELECT i, 100 FROM generate_series(0, 4999) i")
        database.execute("ANALYZE bank")
    with busy_bank(postgres):
        made = pump(postgres, tmp_path / "out", part_rows=500)
    rows = rows_of(tmp_path / "out", made)
    assert len(made.tables[0].chunks) >= 10
    assert (len(rows), sum(money for _, money in rows)) == (5000, 500_000)
    assert made.consistency is Consistency.ONE_STATE


def test_other_machines_read_the_same_snapshot(postgres: str) -> None:
    """A source is sent to them with its hidden columns, and without its first connection."""
    with psycopg.connect(postgres, autocommit=True) as database:
        database.execute("CREATE TABLE bank (id int PRIMARY KEY, owner text)")
        database.execute("INSERT INTO bank VALUES (1, 'ann')")
        order = PumpOrder(postgres, drop=("owner",))
        source = open_redacted_source(open_place(postgres, None, False), order, 2)
        database.execute("INSERT INTO bank VALUES (2, 'bob')")
        sent = pickle.loads(pickle.dumps(source))
        (rows,) = sent.read(0, None, None)
        assert rows.to_pylist() == [{"id": 1}]
        source.close()
        sent.close()


def test_keys_with_nulls_divide_a_table(postgres: str, tmp_path: Path) -> None:
    with psycopg.connect(postgres, autocommit=True) as database:
        database.execute("CREATE TABLE t (a text, b date)")
        database.execute(
            "INSERT INTO t SELECT CASE WHEN i % 3 > 0 THEN 'x''' || i % 4 END, "
            "CASE WHEN i % 5 > 0 THEN date '2024-01-01' + i END FROM generate_series(1, 100) i"
        )
        before = database.execute("SELECT * FROM t").fetchall()
    made = pump(postgres, tmp_path / "out", key=("a", "b"), part_rows=9)
    assert len(made.tables[0].chunks) > 8
    assert sorted(map(repr, rows_of(tmp_path / "out", made))) == sorted(map(repr, before))


def test_a_query_is_read_as_a_table(postgres: str, tmp_path: Path) -> None:
    query = "SELECT i::numeric(5, 2) AS n, 'a' AS w FROM generate_series(1, 3) i -- three\n;"
    made = pump(postgres, tmp_path / "out", query=query)
    assert rows_of(tmp_path / "out", made) == [(Decimal(i), "a") for i in (1, 2, 3)]
    with pytest.raises(Invalid, match=r"database_refused.*nothing"):
        pump(postgres, tmp_path / "wrong", query="SELECT * FROM nothing")


def test_a_lost_connection_stops_it_cleanly(
    postgres: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with psycopg.connect(postgres, autocommit=True) as database:
        database.execute("CREATE TABLE t AS SELECT i AS id FROM generate_series(1, 5000) i")
        take, turns = copying._take_part, []

        def cut(*given: object) -> object:
            turns.append(given)
            if len(turns) == 3:
                database.execute(
                    "SELECT pg_terminate_backend(pid) FROM pg_stat_activity "
                    "WHERE application_name LIKE 'aios pump%'"
                )
            return take(*given)  # type: ignore[arg-type]

        with monkeypatch.context() as patch:
            patch.setattr(copying, "_take_part", cut)
            with pytest.raises(Unavailable, match="database_silent"):
                pump(postgres, tmp_path / "out", part_rows=500)
    made = resume(tmp_path / "out")
    assert sorted(rows_of(tmp_path / "out", made)) == [(i,) for i in range(1, 5001)]
    assert made.consistency is Consistency.ONE_STATE


@pytest.mark.parametrize("secret", [PASSWORD, "another-horse-battery"])
def test_no_error_tells_the_password(
    postgres: str, secret: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    from p2p_aios.pump.reading.postgres import PostgresLink

    monkeypatch.delenv("PGPASSWORD")
    folder = postgres.partition("?host=")[2]
    place = DataAddress(
        "postgresql", postgres, host=folder, user="aios", database="no", secret=secret
    )
    with pytest.raises(Invalid, match="database_refused") as caught:
        PostgresLink(place, 2)
    assert leak_in(everything_told(caught.value) + repr(place), spellings_of_text(secret)) is None


def test_missing_permissions_are_told(postgres: str, tmp_path: Path) -> None:
    with psycopg.connect(postgres, autocommit=True) as database:
        database.execute("CREATE TABLE private (id int)")
        database.execute("DROP ROLE IF EXISTS reader")
        database.execute(f"CREATE ROLE reader LOGIN PASSWORD '{PASSWORD}'")
    with pytest.raises(Invalid, match=r"database_refused.*permission denied"):
        pump(postgres.replace("aios@", "reader@"), tmp_path / "out")


def test_hidden_columns_go_back_as_text(postgres: str, tmp_path: Path) -> None:
    with psycopg.connect(postgres, autocommit=True) as database:
        database.execute(
            "CREATE TABLE people AS SELECT 4711 AS phone, '1.5'::numeric(3, 1) AS height"
        )
    made = pump(postgres, tmp_path / "out", masked=("phone",))
    place = open_place(postgres, None, False)
    write_out(tmp_path / "out", place, OutletOrder(if_exists=IfExists.REPLACE), silent)
    assert made.rows == 1
    with psycopg.connect(postgres) as database:
        assert database.execute("SELECT * FROM people").fetchall() == [("0000", Decimal("1.5"))]


def test_constraints_and_comments_come_along(postgres: str, tmp_path: Path) -> None:
    shapes = """
SELECT conrelid::regclass::text, pg_get_constraintdef(oid) FROM pg_constraint
WHERE connamespace = 'public'::regnamespace
UNION ALL SELECT tablename, substr(indexdef, strpos(indexdef, 'USING')) FROM pg_indexes
WHERE schemaname = 'public'
UNION ALL SELECT 'orders', col_description('orders'::regclass, 2) ORDER BY 1, 2"""
    with psycopg.connect(postgres, autocommit=True) as database:
        database.execute("CREATE TABLE people (id int PRIMARY KEY, mail text UNIQUE, age int)")
        database.execute("ALTER TABLE people ADD CHECK (age > 0)")
        database.execute("CREATE TABLE orders (id int PRIMARY KEY, buyer text)")
        database.execute("ALTER TABLE orders ADD FOREIGN KEY (buyer) REFERENCES people (mail)")
        database.execute("CREATE INDEX ON orders (lower(buyer)) WHERE id > 5")
        database.execute("COMMENT ON COLUMN orders.buyer IS 'it''s a mail'")
        database.execute("INSERT INTO people VALUES (1, 'a', 2)")
        database.execute("INSERT INTO orders VALUES (1, 'a')")
        before = database.execute(shapes).fetchall()
        made = pump(postgres, tmp_path / "out")
        database.execute("DROP TABLE orders, people")
        place = open_place(postgres, None, False)
        written = write_out(tmp_path / "out", place, OutletOrder(), silent)
        assert written.tables == made.tables
        assert database.execute(shapes).fetchall() == before
        write_out(tmp_path / "out", parse_place(str(tmp_path / "b.db")), OutletOrder(), silent)
        names = NewNames(schemas={"public": "archive"})
        moved = write_out(tmp_path / "out", place, OutletOrder(names=names), silent)
        assert [len(table.constraints) for table in moved.tables] == [2, 2]
        database.execute("DROP SCHEMA archive CASCADE")


def test_a_constraint_in_a_dataset_is_only_one_order(postgres: str, tmp_path: Path) -> None:
    """Whoever made the dataset could otherwise delete tables, or start programs."""
    with psycopg.connect(postgres, autocommit=True) as connection:
        connection.execute("CREATE TABLE things (id int PRIMARY KEY)")
        connection.execute("CREATE TABLE precious (id int)")
        dataset = pump(postgres, tmp_path, include=("things",))
        connection.execute("DROP TABLE things")
        bad = ("CHECK (id > 0); DROP TABLE precious", "INDEX (id); DROP TABLE precious")
        (table,) = dataset.tables
        table = replace(table, constraints=(*bad, "CHECK ((id > 1))"))
        write_manifest(tmp_path, replace(dataset, tables=(table,)))
        place = open_place(postgres, None, False)
        written = write_out(tmp_path, place, OutletOrder(), silent)
        assert written.tables[0].constraints == ("CHECK ((id > 1))",)
        order = OutletOrder(if_exists=IfExists.REPLACE, is_plain=True)
        assert write_out(tmp_path, place, order, silent).tables[0].constraints == ()
        checks = "SELECT count(*) FROM pg_constraint WHERE conrelid = 'things'::regclass"
        assert connection.execute(f"{checks} AND contype = 'c'").fetchone() == (0,)
        assert connection.execute("SELECT count(*) FROM precious").fetchone() == (0,)

"""No value changes on its way into a database: it arrives, or the pump says why not."""

import json
import math
import random
import sqlite3
import struct
from contextlib import closing
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from uuid import UUID

import psycopg
import pyarrow as pa
import pytest

from p2p_aios.errors import Invalid
from p2p_aios.tables.dataset import read_manifest
from tests.pump.datasets import pump, rows_of
from tests.pump.targets import KINDS, SERVERS, Database, dataset_of, open_database

LETTERS = "aZ09 \t\r\n,;'\"\\%_.-eé中😀"
WORDS = ("", "\\.", "\\N", "NULL", "007", "1e3", " a ")
NANOSECONDS = pa.array([1_700_000_000_123_456_789], pa.timestamp("ns"))


@pytest.fixture(params=KINDS)
def target(request):
    yield from open_database(request.param, request)


@pytest.fixture
def mysql(request):
    yield from open_database("mariadb", request)


def draw_moment(chance):
    return datetime(1, 1, 2) + timedelta(microseconds=chance.randrange(315_537_000_000_000_000))


def draw_float(chance, code):
    (value,) = struct.unpack(code, chance.randbytes(struct.calcsize(code)))
    return value if math.isfinite(value) else 0.5


def draw_decimal(chance, digits, scale):
    bound = 10 ** chance.randint(0, digits)
    return Decimal(f"{chance.randrange(1 - bound, bound)}E-{scale}")


DRAWS = {
    pa.int8(): (lambda r: r.randint(-128, 127), int),
    pa.int64(): (lambda r: r.choice([-(2**63), 2**63 - 1, r.getrandbits(62)]), int),
    pa.uint32(): (lambda r: r.getrandbits(32), int),
    pa.uint64(): (lambda r: r.getrandbits(63), int),
    pa.float32(): (lambda r: draw_float(r, "f"), float),
    pa.float64(): (lambda r: draw_float(r, "d"), float),
    pa.bool_(): (lambda r: r.random() < 0.5, bool),
    pa.decimal128(38, 12): (lambda r: draw_decimal(r, 38, 12), Decimal),
    pa.decimal256(60, 20): (lambda r: draw_decimal(r, 60, 20), Decimal),
    pa.decimal256(76, 40): (lambda r: draw_decimal(r, 76, 40), Decimal),
    pa.string(): (lambda r: r.choice(["".join(r.choices(LETTERS, k=9)), *WORDS]), str),
    pa.binary(): (lambda r: r.randbytes(r.randrange(9)), bytes),
    pa.binary(3): (lambda r: r.randbytes(3), bytes),
    pa.date32(): (lambda r: draw_moment(r).date(), date.fromisoformat),
    pa.time64("us"): (lambda r: draw_moment(r).time(), time.fromisoformat),
    pa.timestamp("us"): (draw_moment, datetime.fromisoformat),
    pa.timestamp("us", "+05:30"): (
        lambda r: draw_moment(r).replace(tzinfo=UTC),
        datetime.fromisoformat,
    ),
}
"""For each type: how to draw a value, and how to read one from a database that has only text."""


@pytest.mark.parametrize("seed", range(2))
def test_in_then_out_gives_the_same_values(target, seed):
    """From a file into a database, from there into a dataset, and into the database again."""
    chance = random.Random(seed)
    drawn = [
        [None if chance.random() < 0.1 else draw(chance) for _ in range(100)]
        for draw, _ in DRAWS.values()
    ]
    columns = {f"c{n}": pa.array(drawn[n], kind) for n, kind in enumerate(DRAWS)}
    target.write(dataset_of(target.folder, id=range(100), **columns), is_own=False)
    first, again = target.contents(), target.read()
    _, *stored = zip(*sorted(rows_of(again, read_manifest(again))), strict=True)
    for (kind, (_, parse)), given, values in zip(DRAWS.items(), drawn, stored, strict=True):
        read = [parse(value) if isinstance(value, str) else value for value in values]
        if getattr(kind, "tz", None):  # MySQL has times in UTC without saying so.
            read = [value and value.replace(tzinfo=value.tzinfo or UTC) for value in read]
        assert read == given, kind
    target.write(again, "replace")
    assert target.contents() == first


def test_rare_types_arrive(target):
    nested = pa.struct(
        [("x", pa.list_(pa.float64())), ("at", NANOSECONDS.type), ("b", pa.binary())]
    )
    dataset = dataset_of(
        target.folder,
        nested=pa.array([{"x": [math.nan, 0.1], "at": 1, "b": b"\xff"}], nested),
        span=pa.array([-1_000_000_001], pa.duration("ns")),
        code=pa.array([UUID(int=1).bytes], pa.uuid()),
        label=pa.array(["a"]).dictionary_encode(),
        nothing=pa.nulls(1),
        half=pa.array([0.5], pa.float32()).cast(pa.float16()),
    )
    target.write(dataset, is_own=False)
    ((text, *others),) = target.contents()["t"]
    assert json.loads(text) == {
        "x": ["NaN", 0.1],
        "at": "1970-01-01 00:00:00.000000001",
        "b": "/w==",
    }
    assert others == ["PT-1.000000001S", str(UUID(int=1)), "a", None, 0.5]


@pytest.mark.parametrize(
    ("values", "text", "refusing"),
    [
        ([math.nan], "NaN", ("sqlite", "mariadb")),
        ([-math.inf], "-Infinity", ("mariadb",)),
        (pa.array([2**64 - 1], pa.uint64()), str(2**64 - 1), ("sqlite",)),
        (NANOSECONDS, "2023-11-14 22:13:20.123456789", ("postgres", "mariadb")),
    ],
)
def test_what_a_database_cannot_store_is_refused_with_advice(target, values, text, refusing):
    dataset = dataset_of(target.folder, x=values)
    if target.kind in refusing:
        with pytest.raises(Invalid, match=r"value_unfit.*'t'.*'x'.*--as-text"):
            target.write(dataset)
        assert target.contents() == {}
    target.write(dataset, text=["x"] if target.kind in refusing else [])
    ((value,),) = target.contents()["t"]
    assert str(Decimal(value) if isinstance(value, float) else value) == text


def test_nan_becomes_null_only_on_request_and_nul_stays(target):
    dataset = dataset_of(target.folder, x=[math.nan], word=["a\0b"])
    word = "a\0b"
    if target.kind == "postgres":
        with pytest.raises(Invalid, match=r"value_unfit.*'word'.*NUL.*bytea"):
            target.write(dataset)
        target.run("CREATE TABLE t (x float, word bytea)")
        word = word.encode()
    target.write(dataset, "append", is_nan_null=True)
    assert target.contents() == {"t": [(None, word)]}


def test_a_column_of_the_target_rounds_nothing(target):
    noon = datetime(2024, 2, 29, 12)
    moment = "timestamp(0)" if target.kind == "postgres" else "datetime"
    cases = [
        ("double precision", 2**53, 2**53 + 1),
        ("double precision", Decimal("0.1"), Decimal("1234567890123456.78")),
    ]
    if target.kind == "sqlite":
        cases += [("int", "7", "007"), ("decimal(20, 2)", "0.25", "1234567890123456.78")]
    else:
        cases += [
            ("decimal(9, 2)", Decimal("1.250"), Decimal("1.255")),
            ("decimal(9, 2)", 1e3, 1e-7),
            ("int", 2.0, 2.5),
            ("float(24)", 0.1, 0.123456789012),
            ("date", noon.replace(hour=0), noon),
            (moment, noon, noon.replace(microsecond=500)),
            (moment, "2024-02-29 12:00:00", "2024-02-29 12:00:00+02:00"),
        ]
    for declared, fitting, unfit in cases:
        target.run(f"DROP TABLE IF EXISTS t;\nCREATE TABLE t (x {declared})")
        target.write(dataset_of(target.folder, x=[fitting]), "append")
        with pytest.raises(Invalid, match=r"value_unfit.*'x'"):
            target.write(dataset_of(target.folder, x=[unfit]), "append")
        assert len(target.contents()["t"]) == 1
    target.run("DROP TABLE t;\nCREATE TABLE t (x text)")
    target.write(dataset_of(target.folder, x=[0.1 + 0.2]), "append")
    assert target.contents() == {"t": [("0.30000000000000004",)]}


GUESSED = [
    ("date", ["2024-04-03", "2024/4/3"], ["03.04.2024", "01/02/2024", "15.03.24"], "--day-first"),
    ("date", [20240403], [240403], "no date"),
    ("time", ["09:30", "9:30:00"], ["930", "2024-04-03 09:30"], "no time"),
    ("int", ["12", " 12"], ["00123"], "zeros"),
    ("decimal(9, 2)", ["12.50", "12.5"], ["12,50", "1_000"], "--decimal ,"),
]
GUESSED_BY = {
    "postgres": [
        ("money", ["1250.5", "$1,250.50"], ["12,50"], "--decimal ,"),
        ("timestamp", ["2024-04-03T00:00Z", "3 Apr 2024"], ["now", "2024-04-03 01:00 CET"], "date"),
        ("int4range", ["[1,3)"], [], ""),
        ("date[]", ["{2024-04-03}"], [], ""),
    ],
    "mariadb": [
        ("datetime", ["2024-04-03T09:30:00"], [time(12, 3, 4)], "no date"),
        ("year", [2024], [24], "century"),
        ("enum('0', '1', '2', 'text')", [2, "2"], [3, "4"], "no member"),
        ("set('4', '2', '1')", [1, "1"], [3], "no member"),
    ],
}


@pytest.mark.slow
@pytest.mark.parametrize("target", SERVERS, indirect=True)
def test_a_target_guesses_nothing(target):
    for declared, alike, unfit, advice in (*GUESSED, *GUESSED_BY[target.kind]):
        target.run(f"DROP TABLE IF EXISTS t;\nCREATE TABLE t (x {declared})")
        for value in alike:
            target.write(dataset_of(target.folder, x=[value]), "append")
        for value in unfit:
            with pytest.raises(Invalid, match=rf"value_unfit.*'t'.*'x'.*{advice}"):
                target.write(dataset_of(target.folder, x=[value]), "append")
        assert target.run("SELECT count(*), count(DISTINCT x) FROM t") == [(len(alike), 1)]


@pytest.mark.slow
@pytest.mark.parametrize("target", ["postgres"], indirect=True)
def test_a_time_without_a_zone_is_one_of_utc(target, monkeypatch):
    monkeypatch.setenv("PGTZ", "Europe/Zurich")
    target.run("CREATE TABLE t (x timestamptz)")
    night = datetime(2024, 3, 31, 2, 30)  # The clocks of Zurich skipped it.
    texts = ["2024-03-31T02:30", "2024-03-31 04:30+02", "2024-03-31 02:30:00Z", "2024-03-31"]
    for values in ([night], texts, [night.date()]):
        target.write(dataset_of(target.folder, x=values), "append")
    times = target.run("SELECT (x AT TIME ZONE 'UTC')::time, count(*) FROM t GROUP BY 1 ORDER BY 1")
    assert times == [(time(0), 2), (night.time(), 4)]


@pytest.mark.slow
def test_keys_that_mysql_takes_for_the_same(mysql):
    with closing(sqlite3.connect(mysql.folder / "t.db")) as source:
        source.executescript(
            "CREATE TABLE t (k text PRIMARY KEY); INSERT INTO t VALUES ('a'), ('a ')"
        )
    pump(mysql.folder / "t.db", mysql.folder / "set")
    with pytest.raises(Invalid, match=r"'a' and 'a '.*varbinary"):
        mysql.write(mysql.folder / "set")
    mysql.run("CREATE TABLE t (k varbinary(9) PRIMARY KEY)")
    assert mysql.write(mysql.folder / "set", "append").rows == 2


@pytest.mark.slow
def test_a_lax_mysql_cuts_nothing_and_keeps_the_id_0(mysql):
    mysql.run("CREATE TABLE t (id int AUTO_INCREMENT PRIMARY KEY, word varchar(3))")
    mysql.run("SET GLOBAL sql_mode = 'NO_BACKSLASH_ESCAPES,EMPTY_STRING_IS_NULL'")
    try:
        for word in ("private", "abc  "):
            with pytest.raises(Invalid, match=r"database_refused.*'t'.*'word'") as caught:
                mysql.write(dataset_of(mysql.folder, id=[1], word=[word]), "append")
            assert word not in caught.value.message
        mysql.write(dataset_of(mysql.folder, id=[0, 5], word=["", "\\'"]), "append")
    finally:
        mysql.run("SET GLOBAL sql_mode = DEFAULT")
    assert mysql.contents() == {"t": [(0, ""), (5, "\\'")]}
    mysql.run("ALTER TABLE t ENGINE MyISAM")
    with pytest.raises(Invalid, match=r"database_refused.*InnoDB"):
        mysql.write(dataset_of(mysql.folder, id=[9]), "append")


@pytest.mark.slow
def test_a_postgres_that_is_not_in_utf8(postgres, tmp_path):
    address = postgres.replace("/postgres?", "/written_latin?")
    with psycopg.connect(postgres, autocommit=True) as server:
        server.execute("CREATE DATABASE written_latin ENCODING LATIN1 TEMPLATE template0")
    with psycopg.connect(address, autocommit=True) as connection:
        target = Database("postgres", address, connection, tmp_path)
        target.write(dataset_of(tmp_path, "größe", word=["Müller"]))
        with pytest.raises(Invalid, match=r"database_refused.*'größe'.*encoding"):
            target.write(dataset_of(tmp_path, "größe", word=["中"]), "replace")
        assert target.contents() == {"größe": [("Müller",)]}

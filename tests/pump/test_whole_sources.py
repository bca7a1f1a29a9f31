"""A dataset has all rows of its source, each once and unchanged, or says what it lacks."""

import json
import math
from datetime import date, datetime
from decimal import Decimal

import pytest

from p2p_aios.cli.main import main
from p2p_aios.errors import Invalid
from p2p_aios.pump import ranges
from p2p_aios.pump.reading import sql
from p2p_aios.tables.dataset import MANIFEST
from tests.pump.datasets import PASSWORD, pump, resume, rows_of
from tests.pump.sources import address_of, execute, left_out

pytestmark = pytest.mark.slow
EVERYWHERE = pytest.mark.parametrize("kind", ["postgres", "mariadb", "sqlite"])


@pytest.fixture
def out(tmp_path):
    return tmp_path / "out"


@pytest.fixture
def source(kind, request, tmp_path):
    return address_of(kind, request, tmp_path)


@pytest.fixture
def file(tmp_path):
    return str(tmp_path / "source.db")


def all_rows(source, out, **options):
    made = pump(source, out, **options)
    return {table.name: rows_of(out, made, place) for place, table in enumerate(made.tables)}


@EVERYWHERE
def test_an_unknown_column_is_refused(source, out):
    execute(source, "CREATE TABLE t (id int)", "INSERT INTO t VALUES (1)")
    with pytest.raises(Invalid, match=r"unknown_column.*'nosuch'"):
        pump(source, out, text=("nosuch",))
    assert all_rows(source, out, text=("t.id",)) == {"t": [("1",)]}


@EVERYWHERE
def test_a_row_that_no_part_has_is_noticed(source, out, monkeypatch):
    execute(source, "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1), (2), (3)")
    with monkeypatch.context() as patch:
        patch.setattr(sql, "condition", lambda *given: f"{ranges.condition(*given)} AND id <> 2")
        with pytest.raises(Invalid, match=r"rows_miscounted.*counts 3 rows in '.*t'.*have 2"):
            pump(source, out)
    assert pump(source, out).rows == 3


@EVERYWHERE
def test_a_query_comes_in_pieces(source, out, monkeypatch):
    for module in ("postgres", "mysql", "sqlite"):
        monkeypatch.setattr(f"p2p_aios.pump.reading.{module}.PIECE_BYTES", 1)
    for module in ("mysql", "sqlite"):
        monkeypatch.setattr(f"p2p_aios.pump.reading.{module}.BATCH_ROWS", 3)
    execute(source, "CREATE TABLE t (id int)", *(f"INSERT INTO t VALUES ({n})" for n in range(8)))
    # The driver for PostgreSQL reads 16 MB at once.
    filler = "repeat('x', 3000000)" if source.startswith("postgres") else "'x'"
    made = pump(source, out, query=f"SELECT id, {filler} AS filler FROM t")
    assert len(made.tables[0].chunks) > 1
    assert [number for number, _ in rows_of(out, made)] == [*range(8)]


@EVERYWHERE
def test_an_error_in_a_query_is_no_lost_connection(source, out, monkeypatch):
    """And it repeats no value, also if it comes after the first rows."""
    monkeypatch.setattr("p2p_aios.pump.reading.sqlite.BATCH_ROWS", 1)
    execute(source, "CREATE TABLE t (word text)", "INSERT INTO t VALUES (NULL), ('private')")
    failing = {"postgresql": "word::int", "mysql": "pow(length(word), 999)"}
    value = failing.get(source.partition(":")[0], "json_extract('1', word)")
    with pytest.raises(Invalid, match="database_refused") as caught:
        pump(source, out, query=f"SELECT {value} AS n FROM t")
    assert "private" not in str(caught.value)


def test_hidden_rows_are_refused(postgres, out):
    execute(
        postgres,
        "CREATE TABLE notes AS SELECT n FROM generate_series(1, 9) n",
        "ALTER TABLE notes ENABLE ROW LEVEL SECURITY; CREATE POLICY few ON notes USING (n < 3)",
        "DROP ROLE IF EXISTS tenant",
        f"CREATE ROLE tenant LOGIN PASSWORD '{PASSWORD}' IN ROLE pg_read_all_data",
    )
    tenant = postgres.replace("aios@", "tenant@")
    with pytest.raises(Invalid, match=r"'public.notes' has row-level security.*--query"):
        pump(tenant, out)
    assert pump(tenant, out, query="SELECT * FROM notes").rows == 2
    assert pump(postgres, out / "owner").rows == 9


def test_each_row_of_inherited_and_partitioned_tables_comes_once(postgres, out):
    execute(
        postgres,
        "CREATE TABLE pets (id int PRIMARY KEY); CREATE TABLE cats () INHERITS (pets)",
        "CREATE TABLE split (id int) PARTITION BY LIST (id)",
        "CREATE TABLE rest PARTITION OF split DEFAULT",
        "INSERT INTO pets VALUES (1); INSERT INTO cats VALUES (2); INSERT INTO split VALUES (3)",
    )
    assert all_rows(postgres, out) == {"cats": [(2,)], "pets": [(1,)], "split": [(3,)]}


def test_relations_of_postgresql_that_are_not_read_are_named(postgres, out, capsys):
    execute(
        postgres,
        "CREATE MATERIALIZED VIEW filled AS SELECT 1 AS n",
        "CREATE MATERIALIZED VIEW unfilled AS SELECT 1 AS n WITH NO DATA",
        "DROP FOREIGN DATA WRAPPER IF EXISTS far CASCADE; CREATE FOREIGN DATA WRAPPER far",
        "CREATE SERVER far FOREIGN DATA WRAPPER far; CREATE FOREIGN TABLE far (n int) SERVER far",
    )
    made = pump(postgres, out)
    assert [table.name for table in made.tables] == ["filled"]
    assert left_out(made) >= {
        ("materialized view", "public.unfilled"),
        ("foreign table", "public.far"),
    }
    assert main(["pump", "status", str(out)]) == 0
    assert "never filled" in capsys.readouterr().out
    with pytest.raises(Invalid, match=r"unknown_table.*foreign table 'public.far'.*--query"):
        pump(postgres, out / "far", include=("far",))


@pytest.mark.parametrize("encoding", ["LATIN1", "SQL_ASCII"])
def test_other_encodings_become_utf8(postgres, out, encoding):
    name = f"in_{encoding.lower()}"
    execute(postgres, f"CREATE DATABASE {name} ENCODING '{encoding}' TEMPLATE template0")
    source = postgres.replace("/postgres?", f"/{name}?")
    execute(source, "CREATE TABLE größe (wort text PRIMARY KEY)", "INSERT INTO größe VALUES ('Öl')")
    assert all_rows(source, out, part_rows=1) == {"größe": [("Öl",)]}
    if encoding == "SQL_ASCII":
        execute(source, "INSERT INTO größe VALUES (convert_from('\\xfc', 'SQL_ASCII'))")
        with pytest.raises(Invalid, match=r"'public.größe'.*convert_to"):
            pump(source, out / "raw")
        query = "SELECT convert_to(wort, 'SQL_ASCII') AS wort FROM größe"
        assert all_rows(source, out / "raw", query=query) == {
            "query": [("Öl".encode(),), (b"\xfc",)]
        }


def test_rare_values_of_postgresql_stay_as_they_are(postgres, out):
    long = "1234567890" * 5 + ".5"
    execute(
        postgres,
        "CREATE DOMAIN code AS char(3); CREATE TYPE character_class AS ENUM ('elf')",
        "CREATE TABLE t AS SELECT '{a,\"b c\"}'::varchar(20)[] AS tags, '{a}'::char(2)[] AS pads, "
        "'a'::code AS code, 'elf'::character_class AS class, 0.00123::numeric(3, 5) AS tiny, "
        f"{long}::numeric(60, 1) AS long, '12:00+05:30'::timetz AS clock, 'NaN'::numeric AS nan, "
        "'-Infinity'::float8 AS low",
    )
    row = ('{a,"b c"}', '{"a "}', "a  ", "elf", "0.00123", long, "12:00:00+05:30", "NaN", -math.inf)
    assert all_rows(postgres, out) == {"t": [row]}
    assert all_rows(postgres, out / "query", query="TABLE t") == {"query": [row]}


def test_the_advice_for_an_unfit_value_works_in_the_same_folder(postgres, out):
    execute(postgres, "CREATE TABLE t AS SELECT 'NaN'::numeric(9, 2) AS price")
    with pytest.raises(Invalid, match=r"value_unfit.*'public.t'.*--text price"):
        pump(postgres, out)
    assert all_rows(postgres, out, text=("price",)) == {"t": [("NaN",)]}


def test_an_unfinished_dataset_is_told_how_it_goes_on(file, out, capsys):
    execute(
        file, "CREATE TABLE a AS SELECT 1", "CREATE TABLE b (n INT)", "INSERT INTO b VALUES ('')"
    )
    assert main(["pump", "in", file, str(out)]) == 1
    assert f"`aios pump resume {out}` goes on" in capsys.readouterr().err
    execute(file, "UPDATE b SET n = 2")
    assert resume(out).rows == 2


def test_all_tables_of_mariadb_are_read_or_named(mariadb, out):
    execute(
        mariadb,
        "CREATE TABLE prices (id int PRIMARY KEY, cents int) WITH SYSTEM VERSIONING",
        *("INSERT INTO prices VALUES (1, 5)", "UPDATE prices SET cents = 6"),
        *("CREATE TABLE t AS SELECT 1 AS small", "CREATE TABLE T AS SELECT 2 AS large"),
        *("CREATE VIEW seen AS SELECT 1", "CREATE SEQUENCE numbers"),
    )
    assert all_rows(mariadb, out) == {"prices": [(1, 6)], "t": [(1,)], "T": [(2,)]}
    made = pump(mariadb, out / "again")
    assert left_out(made) >= {("history", "prices"), ("view", "seen"), ("sequence", "numbers")}
    assert [table.key for table in made.tables if table.name == "prices"] == [("id",)]
    with pytest.raises(Invalid, match="name the database"):
        pump(mariadb.replace("/test?", "/?"), out / "none")


@pytest.mark.parametrize(
    ("declared", "values"),
    [
        ("enum('z', 'm', 'a')", "('z'), ('m'), ('a')"),
        ("float", "(0.1), (0.1000001), (0.7)"),
        ("bit(9)", "(1), (48), (300)"),
        ("varbinary(3)", "(''), (x'00'), (x'ff')"),
        ("varchar(3)", "('a\\\\'), ('b'''), ('c')"),
    ],
)
def test_any_key_of_mariadb_divides_its_table(mariadb, out, declared, values):
    execute(mariadb, f"CREATE TABLE t (k {declared} PRIMARY KEY)", f"INSERT INTO t VALUES {values}")
    execute(mariadb, "SET GLOBAL sql_mode = 'NO_BACKSLASH_ESCAPES', GLOBAL sql_select_limit = 1")
    try:
        rows = all_rows(mariadb, out, part_rows=1)["t"]
    finally:
        execute(mariadb, "SET GLOBAL sql_mode = DEFAULT, GLOBAL sql_select_limit = DEFAULT")
    assert len(set(rows)) == len(rows) == 3


def test_shapes_and_bytes_of_mariadb(mariadb, out):
    execute(
        mariadb,
        "CREATE TABLE t (spot point, raw blob)",
        "INSERT INTO t VALUES (point(1.5, 2.5), concat('private', x'ff'))",
    )
    ((stored,),) = execute(mariadb, "SELECT hex(spot) FROM t")
    assert all_rows(mariadb, out) == {"t": [(bytes.fromhex(stored), b"private\xff")]}
    assert all_rows(mariadb, out / "text", text=("spot",))["t"][0][0] == "POINT(1.5 2.5)"
    with pytest.raises(Invalid, match=r"value_unfit.*'raw'.*hex") as caught:
        pump(mariadb, out / "raw", text=("raw",))
    assert "private" not in str(caught.value)


def test_a_user_of_mariadb_needs_only_select(mariadb, out):
    execute(
        mariadb,
        *("CREATE DATABASE shop", "USE shop"),  # Everybody may do everything in `test`.
        "CREATE TABLE t (id bigint unsigned, price decimal(20, 2), word text, raw blob, day date, "
        "at datetime(3), secret int)",
        f"INSERT INTO t VALUES ({2**64 - 1}, -123456789012345678.01, 'é', x'ff', '2024-02-29', "
        "'2024-02-29 12:00:00.5', 7)",
        f"CREATE OR REPLACE USER guest@localhost IDENTIFIED BY '{PASSWORD}'",
        "GRANT SELECT (id, price, word, raw, day, at) ON t TO guest@localhost",
    )
    guest = mariadb.replace("root@/test", "guest@/shop")
    row = (
        *(2**64 - 1, Decimal("-123456789012345678.01"), "é", b"\xff", date(2024, 2, 29)),
        datetime(2024, 2, 29, 12, 0, 0, 500_000),
    )
    query = "SELECT id, price, word, raw, day, at FROM t"
    assert all_rows(guest, out, query=query) == {"query": [row]}
    assert ("columns", "t") in left_out(pump(guest, out / "table"))


def test_all_tables_of_sqlite_are_read_or_named(file, out):
    execute(
        file,
        "CREATE TABLE sqlites AS SELECT 1 AS n",
        "CREATE TABLE odd AS SELECT NULL AS _rowid_ UNION ALL SELECT 7 UNION ALL SELECT NULL",
        "CREATE TABLE [a[1] (n int)",
        "CREATE VIEW seen AS SELECT 1",
        "CREATE VIRTUAL TABLE words USING fts5(word)",
        "INSERT INTO words VALUES ('found')",
    )
    rows = all_rows(file, out, part_rows=1)
    assert rows == {"a[1": [], "odd": [(None,), (7,), (None,)], "sqlites": [(1,)]}
    assert left_out(pump(file, out / "again")) >= {("view", "seen"), ("virtual table", "words")}
    assert all_rows(file, out / "words", query="SELECT * FROM words") == {"query": [("found",)]}


@pytest.mark.parametrize(
    ("declared", "values", "texts"),
    [
        ("INT", "(1), ('0x10')", ["1", "0x10"]),
        ("REAL", "(0.123456789), ('nan')", ["0.123456789", "nan"]),
    ],
)
def test_a_word_of_sqlite_does_not_become_a_number(file, out, declared, values, texts):
    execute(file, f"CREATE TABLE t (n {declared})", f"INSERT INTO t VALUES {values}")
    with pytest.raises(Invalid, match=r"value_unfit.*'t'.*--text n"):
        pump(file, out)
    assert all_rows(file, out, text=("n",)) == {"t": [(text,) for text in texts]}


def test_mixed_values_of_sqlite_keep_their_digits_and_are_named(file, out):
    execute(
        file,
        "CREATE TABLE t (a, b)",
        "INSERT INTO t VALUES (0.1 + 0.2, 0.1 + 0.2), ('a' || char(0) || 'b', x'ff')",
    )
    made = pump(file, out)
    (first, second), last = rows_of(out, made)
    assert (float(first), float(second), last) == (0.1 + 0.2, 0.1 + 0.2, ("a\0b", b"\xff"))
    assert left_out(made) >= {("types of values", "t.a"), ("types of values", "t.b")}


def test_a_manifest_without_omissions_has_the_first_form(tmp_path, out):
    (tmp_path / "t.csv").write_text("id\n1\n")
    pump(tmp_path / "t.csv", out)
    assert "left_out" not in json.loads((out / MANIFEST).read_text())

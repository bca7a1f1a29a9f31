"""The schema comes along from PostgreSQL to PostgreSQL. All that does not is listed by name."""

import re
import sqlite3
from contextlib import closing
from dataclasses import replace

import psycopg
import pytest

from p2p_aios.errors import Invalid
from p2p_aios.pump.expressions import SqlGuard, SqlRefused
from p2p_aios.pump.writing.renaming import NewNames
from p2p_aios.tables.dataset import Definition, read_manifest, write_manifest
from tests.pump.targets import KINDS, dataset_of, left_out, open_database

SCHEMA = """CREATE SCHEMA "Odd one";
CREATE TYPE mood AS ENUM ('sad', 'it''s \\ ok');
CREATE DOMAIN "Odd one".price AS numeric(9, 2) DEFAULT 1 NOT NULL CHECK (VALUE > 0);
CREATE TYPE pair AS (m mood, word text COLLATE "C");
CREATE SEQUENCE tickets START 100 INCREMENT -5 MAXVALUE 100;
CREATE TABLE t (id serial CONSTRAINT own_key PRIMARY KEY, at timestamptz NOT NULL DEFAULT now(),
  m mood DEFAULT 'it''s \\ ok' CONSTRAINT glad CHECK (m <> 'sad'), moods mood[], p pair,
  during int4range, EXCLUDE USING gist (during WITH &&), cost "Odd one".price,
  ticket bigint DEFAULT nextval('tickets'), twice int GENERATED ALWAYS AS (id * 2) STORED,
  word varchar(9) COLLATE "POSIX" DEFAULT '5%' UNIQUE);
CREATE TABLE "Odd one".child (id bigint GENERATED ALWAYS AS IDENTITY (START 10) PRIMARY KEY,
  t int REFERENCES t ON DELETE CASCADE, code uuid DEFAULT gen_random_uuid());
CREATE INDEX by_word ON t (lower(word)) WHERE id > 1;
CREATE VIEW v AS SELECT t.id, count(*) FROM t JOIN "Odd one".child c ON c.t = t.id GROUP BY 1;
CREATE VIEW above AS SELECT * FROM v;
INSERT INTO t (during, word, moods, p) VALUES ('[1,5)', 'a', '{sad}', '(sad,x)');
INSERT INTO t (word) VALUES ('b');
DELETE FROM t WHERE id = 2;
INSERT INTO "Odd one".child (t) VALUES (1)"""
SHAPE = """
SELECT format('%s %s %s %s %s %s %s %s', attrelid::regclass, attname,
  format_type(atttypid, atttypmod), attnotnull, attidentity, attgenerated, attcollation,
  pg_get_expr(adbin, adrelid))
FROM pg_attribute LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
  JOIN pg_class c ON c.oid = attrelid
WHERE attrelid > 16383 AND attnum > 0 AND relkind <> 't' AND relname !~ '^pg_toast'
UNION ALL SELECT conname || pg_get_constraintdef(oid) FROM pg_constraint WHERE oid > 16383
UNION ALL SELECT indexdef FROM pg_indexes WHERE schemaname <> 'pg_catalog'
UNION ALL SELECT pg_get_viewdef(oid) FROM pg_class WHERE oid > 16383 AND relkind = 'v'
UNION ALL SELECT enumlabel || enumsortorder FROM pg_enum
UNION ALL SELECT (sequencename, data_type, start_value, increment_by, max_value)::text
FROM pg_sequences ORDER BY 1"""
INSERT = "INSERT INTO {} DEFAULT VALUES RETURNING id, twice, ticket"


@pytest.fixture
def pg(request):
    yield from open_database("postgres", request)


@pytest.fixture(params=KINDS)
def target(request):
    yield from open_database(request.param, request)


@pytest.mark.slow
def test_postgres_to_postgres_leaves_a_database_that_works(pg):
    pg.run(SCHEMA)
    shape, rows, dataset = pg.run(SHAPE), pg.contents(), pg.read()
    pg.clear()
    for if_exists, ticket in (("refuse", 90), ("replace", 85)):
        assert left_out(pg.write(dataset, if_exists)) == set()
        assert (pg.run(SHAPE), pg.contents()) == (shape, rows)
        assert pg.run(INSERT.format("t")) == [(3, 6, ticket)]
        assert pg.run('INSERT INTO "Odd one".child (t) VALUES (1) RETURNING id') == [(11,)]
    pg.run("CREATE VIEW theirs AS SELECT * FROM above")
    with pytest.raises(Invalid, match=r"table_in_use.*view theirs"):
        pg.write(dataset, "replace")
    assert len(pg.contents()["t"]) == 2


@pytest.mark.slow
def test_new_names_reach_the_schema(pg):
    pg.run(SCHEMA)
    dataset = pg.read()
    moved = pg.write(dataset, names=NewNames(schemas={"public": "b", "Odd one": "c"}))
    assert left_out(moved) == set()
    names = NewNames(tables={"t": "u"}, columns={"word": "text"})
    beside = pg.write(dataset, include=["t"], names=names)
    assert left_out(beside) == {
        *(("unique", "public.t.t_word_key"), ("index", "public.t.by_word")),
        *(("view", "public.v"), ("view", "public.above")),
    }
    assert pg.run(INSERT.format("u")) == [(3, 6, 90)]
    pg.run('DROP SCHEMA public, "Odd one" CASCADE')
    assert pg.run(INSERT.format("b.t")) == [(3, 6, 90)]
    assert pg.run("SELECT * FROM b.above") == [(1, 1)]
    with pytest.raises(psycopg.errors.ForeignKeyViolation):
        pg.run("INSERT INTO c.child (t) VALUES (9)")


@pytest.mark.slow
def test_an_insert_works_after_rows_were_appended(pg):
    pg.run(SCHEMA)
    dataset = pg.read()
    pg.run("TRUNCATE t RESTART IDENTITY CASCADE")
    assert left_out(pg.write(dataset, "append")) == set()
    assert pg.run(INSERT.format("t")) == [(2, 4, 90)]
    assert pg.run('INSERT INTO "Odd one".child (t) VALUES (1) RETURNING id') == [(11,)]


@pytest.mark.slow
def test_append_moves_a_sequence_inside_a_text_or_lists_it(pg):
    pg.run("""CREATE SEQUENCE inv START 1000;
CREATE TABLE t (invoice text PRIMARY KEY DEFAULT 'INV-' || nextval('inv'));
INSERT INTO t DEFAULT VALUES""")
    dataset, other = pg.read(), replace(pg, address=str(pg.folder / "other.db"))
    pg.run("TRUNCATE t;\nALTER SEQUENCE inv RESTART")
    assert left_out(pg.write(dataset, "append")) == set()
    assert pg.run("INSERT INTO t DEFAULT VALUES RETURNING invoice") == [("INV-1001",)]
    unknown = pg.write(dataset_of(pg.folder, invoice=["INV-2000"]), "append")
    assert left_out(unknown) == {("next value", "public.inv")}
    other.write(dataset)
    with closing(sqlite3.connect(other.address)) as lite, pytest.raises(sqlite3.IntegrityError):
        lite.execute("INSERT INTO t VALUES (NULL)")


@pytest.mark.slow
def test_views_that_stand_in_the_way_or_are_lost_get_plain_words(pg, caplog):
    pg.run("""CREATE TABLE t (id int);
CREATE TABLE s (id int);
CREATE VIEW v AS SELECT t.id FROM t, s;
CREATE VIEW above AS SELECT id FROM v;
CREATE MATERIALIZED VIEW totals AS SELECT 1 AS n""")
    dataset = pg.read()
    for if_exists in ("append", "replace"):
        with pytest.raises(Invalid, match=r"totals.*materialized view.*--exclude"):
            pg.write(dataset, if_exists)
    pg.write(dataset, "replace", exclude=["totals"])
    assert "'public.t': the keys, defaults, checks and indexes" in caplog.text
    pg.clear()
    renamed = pg.write(dataset, names=NewNames(tables={"t": "u"}))
    assert [gap.reason for gap in renamed.left_out if gap.kind == "view"] == [
        "it names a table that has another name now",
        "it reads public.v, which is not made here",
    ]


@pytest.mark.slow
def test_replace_renews_a_type_that_has_changed(pg):
    script = """CREATE TYPE e AS ENUM ({});
CREATE DOMAIN d AS e;
CREATE TABLE t AS SELECT enum_last(NULL::e)::d AS x;
CREATE TABLE computed (one int GENERATED ALWAYS AS (1) STORED);
INSERT INTO computed DEFAULT VALUES"""
    pg.run(script.format("'a', 'b'"))
    dataset = pg.read()
    pg.clear()
    pg.run(script.format("'a'"))
    assert left_out(pg.write(dataset, "replace")) == set()
    assert pg.contents() == {"t": [("b",)], "computed": [(1,)]}


@pytest.mark.slow
def test_the_manifest_tells_nothing_of_what_is_hidden_or_not_chosen(pg):
    pg.run(SCHEMA)
    hidden = pg.read(drop=("m", "moods", "p"))
    assert not re.search(r"\bsad\b", (hidden / "manifest.json").read_text())
    assert {("default", "public.t.m"), ("view", "public.v")} < left_out(read_manifest(hidden))
    chosen = read_manifest(pg.read(include=("child",)))
    assert {part.table for part in chosen.definitions} == {"child"}


@pytest.mark.slow
def test_what_is_left_out_of_postgres_is_listed(pg):
    function = "CREATE FUNCTION own() RETURNS int LANGUAGE sql AS 'SELECT 7'"
    pg.run(f"""{function};
CREATE TYPE span AS RANGE (subtype = float8);
CREATE TABLE t (id int DEFAULT own(), s span) PARTITION BY LIST (id);
CREATE TRIGGER calm BEFORE UPDATE ON t FOR EACH ROW
  EXECUTE FUNCTION suppress_redundant_updates_trigger()""")
    dataset = pg.read()
    at_intake = left_out(read_manifest(dataset))
    assert at_intake == {
        *(("function", "public.own()"), ("type", "public.span")),
        *(("partitioning", "public.t"), ("trigger", "calm on public.t")),
    }
    pg.clear()
    pg.run(function)
    assert left_out(pg.write(dataset)) - at_intake == {
        *(("default", "public.t.id"), ("type", "public.t.s"))
    }
    pg.write(dataset, "replace", is_trusted=True)
    assert pg.run("INSERT INTO t DEFAULT VALUES RETURNING id") == [(7,)]


def test_what_another_database_does_not_get_is_listed(target):
    target.run("""CREATE TABLE p (id int PRIMARY KEY);
CREATE TABLE t (id int PRIMARY KEY, n int DEFAULT 5 CHECK (n > 0), code int UNIQUE,
  twice int GENERATED ALWAYS AS (id * 2) STORED, FOREIGN KEY (n) REFERENCES p (id));
CREATE INDEX by_n ON t (n);
CREATE VIEW v AS SELECT id FROM t""")
    other = replace(target, address=str(target.folder / "other.db"))
    listed = left_out(other.write(target.read()))
    kinds = {"default", "check", "unique", "generated", "foreign key", "index", "view"}
    assert {kind for kind, _ in listed} == kinds
    names = {(kind, name.removeprefix("public.")) for kind, name in listed}
    assert {("default", "t.n"), ("generated", "t.twice"), ("index", "t.by_n")} < names


@pytest.mark.parametrize(
    "sql",
    [
        "1); DROP TABLE t; --",
        "1), DROP COLUMN a, ALTER b SET DEFAULT (1",
        "CHECK (true), OWNER TO stranger",
        "harm()",
        'public."harm" (1)',
        "HARM\n(1)",
        "harm/**/(1)",
        "('x'::text).harm",
        r"E'\'' || harm() || '\'",
        r'U&"h\0061rm"()',
        "$$'$$ || harm() || $$'$$",
        "nextval('public.theirs'::regclass)",
        "nextval('public.own'::regclass::oid::int + 1)",
        "SELECT rolpassword FROM pg_authid",
        "harm" + "m" * 60 + "()",
    ],
)
def test_sql_of_a_stranger_stays_in_its_place_and_calls_nothing(sql):
    guard = SqlGuard({"harm", "nextval"}, {}, {("public", "own"): "own"})
    with pytest.raises(SqlRefused):
        guard.admit(sql, is_list=False)
    fair = "lower('harm(); --') || harm || nextval('{}'::regclass) || 1.5e+10"
    assert guard.admit(fair.format("public.own")) == fair.format("own")


@pytest.mark.slow
def test_a_manifest_of_a_stranger_runs_nothing_in_postgres(pg):
    pg.run("CREATE TABLE t (id int, word text);\nINSERT INTO t VALUES (1, 'a')")
    folder = pg.read()
    pg.run("DROP TABLE t;\nCREATE TABLE precious (id serial)")
    call, dataset = "setval('public.precious_id_seq', 99)", read_manifest(folder)
    parts = (
        Definition("domain", "public", "d", f"int CHECK ({call} > 0)"),
        Definition("enum", "pg_catalog", "e", "'a'"),
        Definition("sequence", "public", "s", "OWNED BY public.precious.id"),
        Definition("view", "public", "v", "SELECT * FROM precious"),
        Definition("default", "public", "", call, "t", "id"),
        Definition("generated", "public", "", call, "t", "id"),
        Definition("type", "public", "", "numeric(9) DEFAULT 1", "t", "id"),
        Definition("collation", "public", "", '"C" NOT NULL', "t", "word"),
        Definition("exclusion", "public", "x", "COLUMN more int", "t"),
    )
    table = replace(dataset.tables[0], constraints=(f"CHECK ({call} > 0)",))
    write_manifest(folder, replace(dataset, tables=(table,), definitions=parts))
    assert len(pg.write(folder).left_out) == len(parts) + 1
    pg.run("INSERT INTO t DEFAULT VALUES;\nINSERT INTO precious DEFAULT VALUES")
    assert pg.contents() == {"t": [(1, "a"), (None, None)], "precious": [(1,)]}
    with pytest.raises(Invalid, match="name_unfit"):
        pg.write(folder, "append", names=NewNames(tables={"t": "pg_catalog.pg_description"}))


def test_a_type_in_a_manifest_is_only_a_type(target):
    fair = {
        "sqlite": ["UNSIGNED BIG INT", "decimal(10, 2)"],
        "postgres": ["numeric(5,-2)", "timestamp(3) without time zone", "integer[]"],
        "mariadb": ["decimal(10,2) unsigned zerofill", "enum('a b','it''s','é;')"],
    }[target.kind]
    unfair = [
        *("int); DROP TABLE t; --", "int) SELECT * FROM secrets", "int DEFAULT (SELECT (1))"),
        *("int -- ", "enum('\\') SELECT 1 -- ')", "decimal(9) DEFAULT abs(1)", "int AS (1)"),
    ]
    target.run("CREATE TABLE t (a int)")
    folder = target.read()
    (table,) = (dataset := read_manifest(folder)).tables
    columns = tuple(
        replace(table.columns[0], name=f"c{number}", origin=origin)
        for number, origin in enumerate([*unfair, *fair])
    )
    write_manifest(folder, replace(dataset, tables=(replace(table, columns=columns),)))
    assert left_out(target.write(folder, "replace")) == {
        ("type", f"{table.title}.c{number}") for number in range(len(unfair))
    }

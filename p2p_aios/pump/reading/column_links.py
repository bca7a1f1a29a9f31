"""Asks a database which columns hold the values of others, or are computed from them."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from p2p_aios.pump.order import ColumnName
from p2p_aios.pump.reading.sql import AskSql, SqlLink
from p2p_aios.pump.sql_quoting import SQLITE_QUOTED

_TITLE: Final = """(SELECT nspname || '.' || relname FROM pg_class c
  JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = {})"""
_POSTGRES_REFERENCES: Final = f"""
SELECT {_TITLE.format("conrelid")}, a.attname::text, {_TITLE.format("confrelid")}, b.attname::text
FROM pg_constraint CROSS JOIN unnest(conkey, confkey) AS pair (referring, referred)
  JOIN pg_attribute a ON a.attrelid = conrelid AND a.attnum = referring
  JOIN pg_attribute b ON b.attrelid = confrelid AND b.attnum = referred
WHERE contype = 'f'
UNION SELECT {_TITLE.format("inhrelid")}, attname::text, {_TITLE.format("inhparent")}, attname::text
FROM pg_inherits JOIN pg_attribute ON attrelid = inhparent WHERE attnum > 0 AND NOT attisdropped"""
_POSTGRES_FORMULAS: Final = f"""
SELECT {_TITLE.format("attrelid")}, attname::text, pg_get_expr(adbin, adrelid)
FROM pg_attribute JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
WHERE attgenerated <> ''
  AND attrelid IN (SELECT relation FROM pg_locks WHERE pid = pg_backend_pid())"""
"""Only of the tables that the pump has locked, because `pg_get_expr` waits for locks."""
_POSTGRES_VIEWS: Final = f"""
WITH RECURSIVE uses (view, class, object) AS (
  SELECT oid, 'pg_class'::regclass::oid, oid FROM pg_class WHERE relkind = 'm'
  UNION SELECT view, refclassid, refobjid
  FROM uses JOIN pg_rewrite r ON class = 'pg_class'::regclass AND ev_class = object
    JOIN pg_depend ON classid = 'pg_rewrite'::regclass AND objid = r.oid
  WHERE rulename = '_RETURN'
) SELECT {_TITLE.format("view")},
  CASE WHEN class = 'pg_class'::regclass THEN {_TITLE.format("object")} ELSE '' END
FROM uses WHERE class = 'pg_class'::regclass AND object <> view OR class = 'pg_proc'::regclass
  AND NOT EXISTS (
    SELECT FROM pg_depend WHERE classid = class AND objid = object AND deptype = 'e')"""
_MYSQL_REFERENCES: Final = """
SELECT table_name, column_name, if(referenced_table_schema = database(), referenced_table_name,
    concat(referenced_table_schema, '.', referenced_table_name)), referenced_column_name
FROM information_schema.key_column_usage
WHERE table_schema = database() AND referenced_table_name IS NOT NULL"""
_MYSQL_FORMULAS: Final = """
SELECT table_name, column_name, generation_expression FROM information_schema.columns
WHERE table_schema = database() AND generation_expression <> ''"""
_SQLITE_REFERENCES: Final = """
SELECT t.name, k."from", k."table", coalesce(
  k."to", (SELECT name FROM pragma_table_xinfo(k."table") WHERE pk = k.seq + 1), '') AS referred
FROM pragma_table_list t, pragma_foreign_key_list(t.name) k WHERE t.type = 'table'"""
_SQLITE_FORMULAS: Final = """
SELECT t.name AS title, c.name, c.cid, s.sql
FROM pragma_table_list t, pragma_table_xinfo(t.name) c, sqlite_schema s
WHERE t.type = 'table' AND c.hidden > 1 AND s.type = 'table' AND s.name = t.name"""
_AS: Final = re.compile(r"\bAS\s*\(", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class ColumnLinks:
    """What a schema declares. Tables that are not read can be links in a chain, too."""

    references: tuple[tuple[ColumnName, ColumnName], ...] = ()
    """Each column of a foreign key, or an inherited one, with the column that it refers to."""
    formulas: tuple[tuple[ColumnName, str], ...] = ()
    """Each generated column, with its expression."""
    views: tuple[tuple[str, str], ...] = ()
    """The title of each materialized view, with that of a table that it reads, also by way of other
    views. The second is empty for a function of users, which may read any table."""


def read_links(link: SqlLink) -> ColumnLinks:
    """Read the links between the columns of a database whose tables are open."""
    views = []
    if link.dialect == "postgresql":
        references, formulas = link.ask(_POSTGRES_REFERENCES), link.ask(_POSTGRES_FORMULAS)
        views = link.ask(_POSTGRES_VIEWS)
    elif link.dialect == "mysql":
        references, formulas = link.ask(_MYSQL_REFERENCES), link.ask(_MYSQL_FORMULAS)
    else:
        references, formulas = link.ask(_SQLITE_REFERENCES), [*_read_sqlite_formulas(link.ask)]
    return ColumnLinks(
        tuple(((row[0], row[1]), (row[2], row[3])) for row in references),
        tuple(((title, name), formula) for title, name, formula in formulas),
        tuple((view, used) for view, used in views),
    )


def names_column(formula: str, name: str) -> bool:
    """Tell whether an expression has this name. A text or a function of that name counts too."""
    spellings = {name, *(name.replace(quote, 2 * quote) for quote in "\"`'")}
    pattern = "|".join(map(re.escape, spellings))
    return re.search(rf"(?<!\w)({pattern})(?!\w)", formula, re.IGNORECASE) is not None


def _read_sqlite_formulas(ask: AskSql) -> Iterator[tuple[str, str, str]]:
    """SQLite has them only in the text of CREATE TABLE, whose columns are in their order."""
    for title, name, place, sql in ask(_SQLITE_FORMULAS):
        bare = SQLITE_QUOTED.sub(lambda quoted: " " * len(quoted[0]), sql)
        depth, borders = 0, []
        for mark in re.finditer(r"[(),]", bare):
            depth += mark[0] == "("
            if depth == 1:
                borders.append(mark.start())
            depth -= mark[0] == ")"
        start, end = borders[place : place + 2]
        formula = _AS.search(bare, start, end)
        yield title, name, sql[formula.end() if formula else start : end]

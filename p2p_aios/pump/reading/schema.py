"""What a dataset gets of the schema of a database beside columns and keys, and what it does not."""

import re
from collections.abc import Collection, Iterator, Sequence
from typing import Final

from p2p_aios.pump.order import PumpOrder
from p2p_aios.pump.reading.postgres_schema import NOT_KEPT, SqlAsk, read_postgres_schema
from p2p_aios.pump.reading.sql import SqlLink
from p2p_aios.pump.sql_quoting import SQLITE_QUOTED, quote_text
from p2p_aios.tables.dataset import DataTable, Definition, Omission

_MYSQL: Final = (
    """SELECT table_name, 'default', column_name FROM information_schema.columns
    WHERE table_schema = database() AND column_default <> 'NULL'""",
    """SELECT table_name, CASE WHEN extra LIKE '%auto_increment%' THEN 'auto increment'
      WHEN extra LIKE '%on update%' THEN 'on update' ELSE 'generated' END, column_name
    FROM information_schema.columns WHERE table_schema = database()
      AND extra REGEXP 'auto_increment|on update|VIRTUAL|STORED|PERSISTENT'""",
    """SELECT table_name, lower(constraint_type), constraint_name
    FROM information_schema.table_constraints
    WHERE table_schema = database() AND constraint_type <> 'PRIMARY KEY'""",
    """SELECT DISTINCT table_name, 'index', index_name FROM information_schema.statistics
    WHERE table_schema = database() AND non_unique = 1""",
    """SELECT DISTINCT table_name, 'partitioning', '' FROM information_schema.partitions
    WHERE table_schema = database() AND partition_name IS NOT NULL""",
    """SELECT event_object_table, 'trigger', trigger_name FROM information_schema.triggers
    WHERE event_object_schema = database()""",
    """SELECT '', lower(routine_type), routine_name FROM information_schema.routines
    WHERE routine_schema = database()""",
    "SELECT '', 'event', event_name FROM information_schema.events WHERE event_schema = database()",
)
"""Each gives table, kind and name. The table is empty for what belongs to none."""
_SQLITE: Final = """
SELECT 'default', name FROM pragma_table_xinfo({0}) WHERE dflt_value NOT NULL
UNION ALL SELECT 'generated', name FROM pragma_table_xinfo({0}) WHERE hidden > 1
UNION ALL SELECT 'foreign key', group_concat("from") FROM pragma_foreign_key_list({0}) GROUP BY id
UNION ALL SELECT 'unique', (SELECT group_concat(name) FROM pragma_index_info(i.name))
  FROM pragma_index_list({0}) i WHERE origin = 'u'
UNION ALL SELECT type, name FROM sqlite_schema
  WHERE type IN ('index', 'trigger') AND sql NOT NULL AND tbl_name = {0} COLLATE NOCASE"""
_CLAUSES: Final = {
    r"\bCHECK\s*\(": "check",
    r"\bCOLLATE\b": "collation",
    r"\bAUTOINCREMENT\b": "auto increment",
    r"\bON\s+CONFLICT\b": "on conflict",
    r"\bSTRICT\b[^)]*$": "strict types",
}
"""What only the text of CREATE TABLE tells in SQLite."""


def read_schema(
    link: SqlLink,
    tables: Sequence[DataTable],
    order: PumpOrder,
    left_out: Sequence[Omission],
    hidden: Collection[tuple[str, str]],
) -> tuple[tuple[Definition, ...], tuple[Omission, ...]]:
    """Definitions for these tables, and all that is left out.

    left_out: what is known of that. hidden: titles of tables, with columns whose values are hidden.
    """
    if order.query or order.content == "data":
        return (), tuple(left_out)
    if link.dialect != "postgresql":
        lister = _list_mysql if link.dialect == "mysql" else _list_sqlite
        owners = {*(table.name for table in tables), *(() if order.include else ("",))}
        missing = (
            Omission(kind, ".".join(filter(None, (table, name))), NOT_KEPT)
            for table, kind, name in sorted(lister(link.ask, tables))
            if table in owners
        )
        return (), (*left_out, *missing)
    views = {gap.name for gap in left_out if gap.kind == "view" and not hidden}
    definitions, more = read_postgres_schema(link.ask, tables, views, hidden, not order.include)
    kept = {(part.kind, part.title) for part in definitions}
    return tuple(definitions), (*(o for o in left_out if (o.kind, o.name) not in kept), *more)


def _list_mysql(ask: SqlAsk, _tables: Sequence[DataTable]) -> Iterator[tuple[str, ...]]:
    for query in _MYSQL:
        yield from ask(query)


def _list_sqlite(ask: SqlAsk, tables: Sequence[DataTable]) -> Iterator[tuple[str, ...]]:
    texts: dict[str, str] = dict(
        ask("SELECT name, coalesce(sql, '') FROM sqlite_schema WHERE type = 'table'")
    )
    for table in tables:
        yield from ((table.name, *row) for row in ask(_SQLITE.format(quote_text(table.name))))
        words = SQLITE_QUOTED.sub(" ", texts.get(table.name, ""))
        for pattern, kind in _CLAUSES.items():
            if re.search(pattern, words, re.IGNORECASE):
                yield table.name, kind, ""

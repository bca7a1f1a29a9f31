"""What the catalog of PostgreSQL says about tables, their columns and their keys."""

import re
from collections.abc import Sequence
from typing import Any, Final

from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.pump.ranges import TableKey
from p2p_aios.pump.reading.sql import BY_QUERY, AskSql, Relation, SqlTable, naming
from p2p_aios.pump.sql_quoting import quote_name
from p2p_aios.tables.dataset import DataColumn, DataTable, Omission
from p2p_aios.tables.names import quoted

DIRECT: Final = {
    "smallint": "int16",
    "integer": "int32",
    "bigint": "int64",
    "real": "float",
    "double precision": "double",
    "boolean": "bool",
    "text": "string",
    "bytea": "large_binary",
    "date": "date32",
    "timestamp without time zone": "timestamp[us]",
    "timestamp with time zone": "timestamp[us, tz=UTC]",
}
"""Types that the driver reads exactly."""
RELATIONS: Final = {
    "r": ("table", ""),
    "p": ("table", ""),
    "m": ("materialized view", ""),
    "unfilled": ("materialized view", "it was never filled: refresh it first"),
    "v": ("view", BY_QUERY),
    "f": ("foreign table", BY_QUERY),
    "large": ("large objects", "read them with --query and lo_get"),
}
"""What each kind of relation is called, and why it is not read."""
ROWS_PER_PAGE: Final = 64
"""A guess for a table that was never analyzed."""
_NUMERIC: Final = re.compile(r"numeric\((\d+),(\d+)\)")
_FRACTION: Final = re.compile(r"(?<=^time)\(\d\)|(?<=^timestamp)\(\d\)")
"""How many digits a time has after its seconds."""
_DIGITS_MAX: Final = 38
"""Of a decimal number in Arrow."""
_RELATIONS: Final = """
SELECT n.nspname, c.relname, CASE WHEN c.relispopulated THEN c.relkind::text ELSE 'unfilled' END
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE c.relkind IN ('r', 'p', 'm', 'v', 'f') AND NOT c.relispartition AND c.relpersistence <> 't'
  AND n.nspname NOT IN ('pg_catalog', 'information_schema')
UNION ALL
SELECT 'pg_catalog', 'pg_largeobject', 'large' WHERE EXISTS (SELECT FROM pg_largeobject_metadata)
ORDER BY 1, 2"""
_IDS: Final = """
SELECT n.nspname, c.relname, c.oid, c.relkind = 'p', row_security_active(c.oid)
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.relkind IN ('r', 'p', 'm')"""
_REPLACED: Final = """
SELECT l.relation::regclass::text
FROM pg_locks l LEFT JOIN pg_class c ON c.oid = l.relation
  LEFT JOIN pg_namespace n ON n.oid = c.relnamespace,
  pg_identify_object_as_address('pg_class'::regclass, l.relation, 0) AS now
WHERE l.pid = pg_backend_pid() AND l.locktype = 'relation' AND now.type <> 'index' AND (
  c.oid IS NULL OR nullif(c.relfilenode, 0) <> pg_relation_filenode(c.oid)
  OR now.object_names <> ARRAY[n.nspname::text, c.relname::text])"""
"""Locked tables that are others than in the snapshot: rows of the catalog are from the snapshot,
and functions tell the present."""
_TABLES: Final = """
SELECT c.oid, coalesce(obj_description(c.oid, 'pg_class'), ''),
  CASE WHEN c.relkind = 'r' THEN pg_relation_size(c.oid) / current_setting('block_size')::int
    ELSE 0 END,
  greatest(c.reltuples, 0)::bigint, greatest(c.relpages, 1),
  NOT EXISTS (SELECT FROM pg_partition_tree(c.oid) JOIN pg_foreign_table ON ftrelid = relid)
FROM pg_class c WHERE c.oid = ANY ({ids})"""
_COLUMNS: Final = """
SELECT attrelid, attname, format_type(atttypid, atttypmod), NOT attnotnull,
  coalesce(col_description(attrelid, attnum), ''),
  CASE WHEN typtype = 'd' THEN format_type(typbasetype, typtypmod) END
FROM pg_attribute JOIN pg_type ON pg_type.oid = atttypid
WHERE attrelid = ANY ({ids}) AND attnum > 0 AND NOT attisdropped ORDER BY attrelid, attnum"""
_KEYS: Final = """
SELECT indrelid, indisprimary, array_agg(a.attname::text ORDER BY place)
FROM pg_index i CROSS JOIN unnest(indkey::int2[]) WITH ORDINALITY AS k (attnum, place)
  JOIN pg_attribute a ON a.attrelid = indrelid AND a.attnum = k.attnum
WHERE indisunique AND indisvalid AND indpred IS NULL AND indexprs IS NULL AND place <= indnkeyatts
  AND indrelid = ANY ({ids})
GROUP BY indexrelid, indrelid, indisprimary HAVING bool_and(a.attnotnull)
ORDER BY indisprimary DESC, indexrelid"""
_CONSTRAINTS: Final = """
SELECT conrelid, pg_get_constraintdef(oid), contype <> 'f' AS is_first FROM pg_constraint
WHERE contype IN ('u', 'f', 'c') AND conrelid = ANY ({ids})
UNION ALL
SELECT indrelid, CASE WHEN indisunique THEN 'UNIQUE ' ELSE '' END || 'INDEX '
  || substr(pg_get_indexdef(indexrelid), strpos(pg_get_indexdef(indexrelid), ' USING ') + 1), true
FROM pg_index WHERE indisvalid AND indrelid = ANY ({ids}) AND NOT EXISTS (
  SELECT FROM pg_constraint WHERE conindid = indexrelid AND contype IN ('p', 'u', 'x'))
ORDER BY 1, 3 DESC, 2"""


def list_relations(ask: AskSql) -> list[Relation]:
    """This waits for no lock."""
    return [Relation(schema, name, *RELATIONS[kind]) for schema, name, kind in ask(_RELATIONS)]


def open_tables(ask: AskSql, relations: Sequence[Relation]) -> list[SqlTable]:
    """Lock these tables, and then describe them. No other table is touched.

    Raises Invalid(`database_refused`), Unavailable: `database_busy`, `database_silent`.
    """
    facts = {(schema, name): rest for schema, name, *rest in ask(_IDS)}
    origins = {}
    for relation in relations:
        oid, is_partitioned, is_filtered = facts[relation.schema, relation.name]
        if is_filtered:
            raise _filtered(relation)
        # Without ONLY, a table would also give the rows of those that inherit from it.
        only = "" if is_partitioned else "ONLY "
        origins[oid] = f"{only}{quote_name(relation.schema)}.{quote_name(relation.name)}"
        with naming(relation.title):
            # Unlike LOCK TABLE, this also locks a materialized view.
            ask(f"SELECT * FROM {origins[oid]} LIMIT 0")
    check_unreplaced(ask)
    return _describe(ask, dict(zip(origins, relations, strict=True)), origins)


def check_unreplaced(ask: AskSql) -> None:
    """A table that was truncated or rewritten after the snapshot, and before its lock, looks empty
    (manual, 13.6 Caveats). Raises Unavailable(`database_busy`) for such a table."""
    if replaced := ask(_REPLACED):
        raise Unavailable(
            "database_busy",
            f"table {quoted(replaced[0][0])} was replaced just as the pump began: try again",
        )


def _filtered(relation: Relation) -> Invalid:
    return Invalid(
        "database_refused",
        f"table {quoted(relation.title)} has row-level security, so this user may see only some of "
        "its rows: read it as a user with BYPASSRLS, leave it out with --exclude, or read the "
        "visible rows with --query",
    )


def _describe(
    ask: AskSql, relations: dict[int, Relation], origins: dict[int, str]
) -> list[SqlTable]:
    def ask_about(sql: str) -> dict[int, list[tuple[Any, ...]]]:
        groups: dict[int, list[tuple[Any, ...]]] = {oid: [] for oid in relations}
        for oid, *rest in ask(sql.format(ids=f"'{{{','.join(map(str, relations))}}}'::oid[]")):
            groups[oid].append(tuple(rest))
        return groups

    facts, columns, keys = map(ask_about, (_TABLES, _COLUMNS, _KEYS))
    # Without a path, definitions name other tables with their schema.
    ask("SAVEPOINT path; SET LOCAL search_path = ''")
    constraints = ask_about(_CONSTRAINTS)
    ask("ROLLBACK TO path; RELEASE path")
    tables = []
    for oid, relation in relations.items():
        ((comment, pages, rows, known_pages, is_local),) = facts[oid]
        is_primary, unique = keys[oid][0] if keys[oid] else (False, ())
        table = DataTable(
            relation.schema,
            relation.name,
            comment,
            tuple(make_column(*column) for column in columns[oid]),
            tuple(unique) if is_primary else (),
            tuple(definition for definition, _ in constraints[oid]),
            (),
        )
        key = TableKey(("ctid",)) if pages else None
        if unique:
            key, pages = TableKey(tuple(map(quote_name, unique)), is_null_last=True), 0
        density = max(1, rows // known_pages) if rows else ROWS_PER_PAGE
        bare = () if table.columns else (Omission("rows", table.title, "it has no columns"),)
        tables.append(
            SqlTable(
                table, origins[oid], key, bool(unique), is_local, pages, density, left_out=bare
            )
        )
    return tables


def make_column(
    name: str, origin: str, is_nullable: bool, comment: str, base: str | None = None
) -> DataColumn:
    """base: the type that a domain stands for."""
    exact = _FRACTION.sub("", base or origin)
    kind = DIRECT.get(exact, "string")
    numeric = _NUMERIC.fullmatch(exact)
    if numeric and int(numeric[2]) <= int(numeric[1]) <= _DIGITS_MAX:
        kind = f"decimal128({numeric[1]}, {numeric[2]})"
    elif exact == "time without time zone":
        kind = "time64[us]"
    return DataColumn(name, kind, origin, is_nullable, comment)

"""Reads the schema of PostgreSQL from its catalog, and lists what a dataset cannot hold of it."""

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import Any, Final

from p2p_aios.pump.expressions import QualifiedName, qualified_names
from p2p_aios.pump.sql_quoting import quote_name, quote_text
from p2p_aios.tables.dataset import DataTable, Definition, Omission

SqlAsk = Callable[[str], list[tuple[Any, ...]]]
"""Runs a statement, and returns its rows."""
NOT_KEPT: Final = "a dataset has no place for it"
HIDDEN: Final = "its definition could tell of hidden columns"
_OWN: Final = "nspname !~ '^pg_' AND nspname <> 'information_schema'"
_NO_EXTENSION: Final = "NOT EXISTS (SELECT FROM pg_depend e WHERE e.objid = {} AND e.deptype = 'e')"
_CLASSES: Final = "pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace"
_RELATIONS: Final = f"SELECT nspname::text, relname::text, c.oid FROM {_CLASSES} WHERE {_OWN}"
_COLLATE: Final = "CASE WHEN {0} <> {1} THEN ' COLLATE ' || {0}::regcollation ELSE '' END"
_BASE_COLLATION: Final = "(SELECT typcollation FROM pg_type WHERE oid = t.typbasetype)"
_TYPES: Final = f"""
SELECT CASE typtype WHEN 'e' THEN 'enum' WHEN 'd' THEN 'domain' ELSE 'composite type' END,
  nspname::text, typname::text, coalesce(CASE typtype
  WHEN 'e' THEN (
    SELECT string_agg('''' || replace(enumlabel, '''', '''''') || '''', ', ' ORDER BY enumsortorder)
    FROM pg_enum WHERE enumtypid = t.oid)
  WHEN 'c' THEN (
    SELECT string_agg(quote_ident(attname) || ' ' || format_type(atttypid, atttypmod)
      || {_COLLATE.format("attcollation", "a.typcollation")}, ', ' ORDER BY attnum)
    FROM pg_attribute JOIN pg_type a ON a.oid = atttypid
    WHERE attrelid = t.typrelid AND NOT attisdropped)
  ELSE format_type(typbasetype, typtypmod) || {_COLLATE.format("typcollation", _BASE_COLLATION)}
    || coalesce(' DEFAULT (' || pg_get_expr(typdefaultbin, 0) || ')', '')
    || CASE WHEN typnotnull THEN ' NOT NULL' ELSE '' END || coalesce((
      SELECT string_agg(' CONSTRAINT ' || quote_ident(conname) || ' ' || pg_get_constraintdef(oid),
        '' ORDER BY conname)
      FROM pg_constraint WHERE contypid = t.oid AND contype = 'c' AND convalidated), '') END, '')
FROM pg_type t JOIN pg_namespace n ON n.oid = typnamespace
WHERE {_OWN} AND {_NO_EXTENSION.format("t.oid")} AND (typtype IN ('e', 'd')
  OR (SELECT relkind FROM pg_class WHERE oid = typrelid) = 'c') ORDER BY t.oid"""
_SEQUENCES: Final = f"""
SELECT CASE WHEN deptype = 'i' AND attidentity = 'a' THEN 'identity'
    WHEN deptype = 'i' THEN 'identity by default' ELSE 'sequence' END,
  nspname::text, c.relname::text,
  CASE WHEN deptype = 'i' THEN '' ELSE 'AS ' || format_type(seqtypid, NULL) || ' ' END
    || format('INCREMENT %s MINVALUE %s MAXVALUE %s START %s CACHE %s%s', seqincrement, seqmin,
      seqmax, seqstart, seqcache, CASE WHEN seqcycle THEN ' CYCLE' END),
  coalesce(owner.relname::text, ''), coalesce(attname::text, ''),
  has_schema_privilege(n.oid, 'USAGE') AND has_sequence_privilege(c.oid, 'SELECT'), seqincrement
FROM {_CLASSES} JOIN pg_sequence ON seqrelid = c.oid
  LEFT JOIN pg_depend ON classid = 'pg_class'::regclass AND objid = c.oid AND refobjsubid > 0
  LEFT JOIN pg_class owner ON owner.oid = refobjid
  LEFT JOIN pg_attribute ON attrelid = refobjid AND attnum = refobjsubid
WHERE {_OWN} AND {_NO_EXTENSION.format("c.oid")} ORDER BY c.oid"""
_OF_COLUMNS: Final = f"""
SELECT kind, nspname::text, '', sql, relname::text, attname::text
FROM {_CLASSES} JOIN pg_attribute ON attrelid = c.oid JOIN pg_type t ON t.oid = atttypid
  LEFT JOIN pg_attrdef ON adrelid = c.oid AND adnum = attnum, LATERAL (VALUES
  ('type', CASE WHEN typnamespace <> 'pg_catalog'::regnamespace
    THEN format_type(atttypid, atttypmod) END),
  ('collation', CASE WHEN attcollation <> typcollation THEN attcollation::regcollation::text END),
  (CASE WHEN attgenerated = '' THEN 'default' ELSE 'generated' END, pg_get_expr(adbin, adrelid))
) AS part (kind, sql)
WHERE c.oid = ANY (%(oids)s) AND attnum > 0 AND NOT attisdropped AND sql IS NOT NULL
ORDER BY c.oid, attnum, kind"""
_OF_TABLES: Final = f"""
SELECT CASE contype WHEN 'p' THEN 'primary key' WHEN 'x' THEN 'exclusion' ELSE 'constraint' END,
  nspname::text, conname::text, pg_get_constraintdef(k.oid), relname::text
FROM {_CLASSES} JOIN pg_constraint k ON conrelid = c.oid
WHERE c.oid = ANY (%(oids)s) AND contype IN ('p', 'x', 'u', 'f', 'c')
UNION ALL
SELECT 'constraint', nspname::text, i.relname::text,
  CASE WHEN indisunique THEN 'UNIQUE ' ELSE '' END || 'INDEX '
    || substr(pg_get_indexdef(i.oid), strpos(pg_get_indexdef(i.oid), ' USING ') + 1),
  c.relname::text
FROM {_CLASSES} JOIN pg_index ON indrelid = c.oid JOIN pg_class i ON i.oid = indexrelid
WHERE c.oid = ANY (%(oids)s) AND indisvalid AND NOT EXISTS (
  SELECT FROM pg_constraint WHERE conindid = i.oid AND contype IN ('p', 'u', 'x'))
ORDER BY 2, 5, 3"""
_VIEWS: Final = f"""
SELECT n.nspname::text, c.relname::text, c.reloptions IS NULL, m.nspname::text, used.relname::text
FROM {_CLASSES} JOIN pg_rewrite r ON ev_class = c.oid AND rulename = '_RETURN'
  LEFT JOIN pg_depend ON classid = 'pg_rewrite'::regclass AND objid = r.oid
    AND refclassid = 'pg_class'::regclass AND refobjid <> c.oid
  LEFT JOIN pg_class used ON used.oid = refobjid AND used.relkind <> 'c'
  LEFT JOIN pg_namespace m ON m.oid = used.relnamespace
WHERE c.relkind = 'v' AND {_OWN.replace("nspname", "n.nspname")}
  AND {_NO_EXTENSION.format("c.oid")}"""
_ATTACHED: Final = f"""
SELECT type, identity FROM pg_depend, pg_identify_object(classid, objid, 0)
WHERE refclassid = 'pg_class'::regclass AND refobjid = ANY (%(oids)s) AND deptype = 'a'
  AND classid::regclass::text IN ('pg_trigger', 'pg_rewrite', 'pg_policy', 'pg_publication_rel')
UNION SELECT kind, nspname || '.' || relname FROM {_CLASSES}, LATERAL (VALUES
  ('partitioning', relkind = 'p'), ('query of materialized view', relkind = 'm'),
  ('row security', relrowsecurity), ('privileges', relacl IS NOT NULL),
  ('storage options', reloptions IS NOT NULL OR relpersistence = 'u'),
  ('inheritance', EXISTS (SELECT FROM pg_inherits WHERE inhrelid = c.oid))
) AS part (kind, is_there) WHERE c.oid = ANY (%(oids)s) AND is_there ORDER BY 1, 2"""
_OTHERS: Final = f"""
SELECT type, identity
FROM pg_depend d JOIN pg_namespace n ON n.oid = refobjid, pg_identify_object(classid, objid, 0)
WHERE refclassid = 'pg_namespace'::regclass AND {_OWN} AND classid <> 'pg_class'::regclass
  AND NOT EXISTS (SELECT FROM pg_depend e WHERE e.objid = d.objid AND e.deptype IN ('e', 'i'))
  AND NOT EXISTS (SELECT FROM pg_type WHERE oid = objid AND typtype IN ('e', 'd', 'c'))
UNION SELECT 'event trigger', evtname::text FROM pg_event_trigger
UNION SELECT 'constraint', conname || ' on ' || contypid::regtype FROM pg_constraint
WHERE contypid <> 0 AND NOT convalidated ORDER BY 1, 2"""


def read_postgres_schema(
    ask: SqlAsk,
    tables: Sequence[DataTable],
    views: Collection[str],
    hidden: Collection[tuple[str, str]],
    is_whole: bool,
) -> tuple[list[Definition], list[Omission]]:
    """What is kept of the schema of these tables, and what is not. It needs a transaction.

    views: titles of those that are wanted.
    hidden: titles of tables, with columns whose values are hidden. is_whole: also what belongs to
    no table, and what none of them needs.
    """
    titles = {(table.schema, table.name): table.title for table in tables}
    with plain_catalog(ask):
        oids = _oids(ask, titles)
        sequences = {Definition(*row[:6]): row[6:] for row in ask(_SEQUENCES)}
        parts = [Definition(*row) for sql in (_OF_COLUMNS, _OF_TABLES) for row in ask(sql % oids)]
        parts += (part for part in sequences if (part.schema, part.table) in titles)
        parts += _read_views(ask, titles, views)
        others = [*list_attached(ask, titles), *(ask(_OTHERS) if is_whole else ())]
        left_out = [Omission(kind, name, NOT_KEPT) for kind, name in others]
        # Constraints and formulas of other columns could name hidden values, too.
        secrets = [
            part
            for part in (parts if hidden else ())
            if (titles[part.schema, part.table], part.column) in hidden
            or part.kind in ("constraint", "exclusion", "generated", "primary key")
        ]
        left_out += (Omission(p.kind, p.title, HIDDEN) for p in secrets if p.kind != "primary key")
        sorted_out, withheld = set(parts), set(secrets)
        parts = [part for part in parts if part not in withheld]
        shared = [*read_types(ask), *(part for part in sequences if part not in sorted_out)]
        shared = _needed(parts, shared, is_whole and not hidden)
        return [_with_position(ask, part, sequences) for part in (*shared, *parts)], left_out


@contextmanager
def plain_catalog(ask: SqlAsk) -> Iterator[None]:
    """Inside, definitions name all with its schema. Locks that they take are given back."""
    ask("SAVEPOINT catalog")
    ask("SET LOCAL search_path = ''")
    ask("SET LOCAL standard_conforming_strings = on")
    yield
    ask("ROLLBACK TO catalog")
    ask("RELEASE catalog")


def read_types(ask: SqlAsk) -> list[Definition]:
    """Enums, composite types and domains, in the order in which they were made."""
    return [Definition(*row) for row in ask(_TYPES)]


def list_views(
    ask: SqlAsk, only: QualifiedName | None = None
) -> dict[QualifiedName, set[QualifiedName]]:
    """Each view, or only one, with the tables, views and sequences that it uses."""
    which = f"AND c.oid = {quote_text(qualify(only))}::regclass" if only else "ORDER BY c.oid"
    views: dict[QualifiedName, set[QualifiedName]] = {}
    for schema, name, _, *used in ask(f"{_VIEWS} {which}"):
        views.setdefault((schema, name), set()).update([(used[0], used[1])] if used[0] else [])
    return views


def list_attached(ask: SqlAsk, tables: Collection[QualifiedName]) -> list[tuple[Any, ...]]:
    """Kind and name of what tables have beside their definitions, such as triggers."""
    return ask(_ATTACHED % _oids(ask, tables))


def qualify(name: QualifiedName) -> str:
    """As it stands in SQL."""
    return ".".join(map(quote_name, name))


def _oids(ask: SqlAsk, tables: Collection[QualifiedName]) -> dict[str, str]:
    """For the place `%(oids)s` in a query."""
    oids = [str(oid) for schema, name, oid in ask(_RELATIONS) if (schema, name) in tables]
    return {"oids": f"'{{{','.join(oids)}}}'::oid[]"}


def _read_views(
    ask: SqlAsk, tables: Collection[QualifiedName], wanted: Collection[str]
) -> list[Definition]:
    """The views over these tables, each after those that it uses. None that has options."""
    plain = {(schema, name) for schema, name, is_plain, *_ in ask(_VIEWS) if is_plain}
    waiting = {view: used for view, used in list_views(ask).items() if ".".join(view) in wanted}
    known, views = set(tables), []
    while ready := [v for v, used in waiting.items() if v in plain and used <= known]:
        known.update(ready)
        plain.difference_update(ready)
        views += ready
    oids = {(schema, name): oid for schema, name, oid in ask(_RELATIONS)}
    texts = (ask(f"SELECT pg_get_viewdef({oids[view]}::oid)")[0][0] for view in views)
    return [
        Definition("view", *view, text.strip().removesuffix(";"))
        for view, text in zip(views, texts, strict=True)
        if text
    ]


def _needed(
    parts: Sequence[Definition], shared: Sequence[Definition], is_all: bool
) -> list[Definition]:
    """The types and sequences that parts name, or that these name. is_all: also unused ones."""
    by_name = {(part.schema, part.name): part for part in shared}
    needed = {part for part in shared if is_all and not part.table}
    waiting = [*parts, *needed]
    while waiting:
        for name in qualified_names(waiting.pop().sql):
            if name in by_name and by_name[name] not in needed:
                needed.add(by_name[name])
                waiting.append(by_name[name])
    return [part for part in shared if part in needed]


def _with_position(
    ask: SqlAsk, part: Definition, sequences: dict[Definition, tuple[Any, ...]]
) -> Definition:
    """A sequence with its next value. It is not behind the rows, whose state is older."""
    is_readable, step = sequences.get(part, (False, 0))
    if not is_readable:
        return part
    ((last, is_called),) = ask(
        f"SELECT last_value, is_called FROM {qualify((part.schema, part.name))}"
    )
    return replace(part, next_value=str(last + step if is_called else last))

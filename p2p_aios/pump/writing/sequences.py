"""Sequences of PostgreSQL: after a pump, the next INSERT must get a number that no row has."""

import re
from collections.abc import Mapping, Sequence
from typing import Final

from p2p_aios.pump.expressions import NAME_BYTES_MAX, SqlRefused, qualified_names
from p2p_aios.pump.reading.postgres_schema import qualify
from p2p_aios.pump.sql_quoting import quote_name, quote_text
from p2p_aios.pump.writing.postgres_session import PostgresSession
from p2p_aios.pump.writing.target import TableJob, TableStep
from p2p_aios.tables.dataset import Definition, Omission

_OPTIONS: Final = re.compile(
    r"(AS (smallint|integer|bigint) )?INCREMENT -?\d+ MINVALUE -?\d+ MAXVALUE -?\d+ START -?\d+ "
    r"CACHE \d+( CYCLE)?",
    re.ASCII,
)
_IS_SHARED: Final = """
SELECT 1 FROM pg_sequence WHERE seqrelid = to_regclass({}) AND NOT EXISTS (
  SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = seqrelid
    AND refobjsubid > 0)"""
_COUNTED: Final = """
SELECT attname::text, nspname::text, relname::text
FROM pg_attribute LEFT JOIN pg_attrdef d ON adrelid = attrelid AND adnum = attnum, LATERAL (
  SELECT refobjid FROM pg_depend WHERE classid = 'pg_attrdef'::regclass AND objid = d.oid
    AND refclassid = 'pg_class'::regclass AND pg_get_expr(adbin, adrelid) ~ '^nextval.*regclass.$'
  UNION SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype = 'i'
    AND refobjid = attrelid AND refobjsubid = attnum AND attidentity <> ''
) AS used (oid) JOIN pg_class c ON c.oid = used.oid JOIN pg_namespace n ON n.oid = relnamespace
WHERE attrelid = {}::regclass AND relkind = 'S'
  AND (SELECT typcategory FROM pg_type WHERE oid = atttypid) = 'N'"""
"""The columns of a table that get their numbers from a sequence, and that sequence."""
_IN_DEFAULTS: Final = """
SELECT attname::text, nspname::text, relname::text
FROM pg_attrdef d JOIN pg_attribute ON adrelid = attrelid AND adnum = attnum
  JOIN pg_depend ON classid = 'pg_attrdef'::regclass AND objid = d.oid
    AND refclassid = 'pg_class'::regclass
  JOIN pg_class c ON c.oid = refobjid JOIN pg_namespace n ON n.oid = relnamespace
WHERE attrelid = {}::regclass AND relkind = 'S'"""
"""The same for each default that uses a sequence, such as `'INV-' || nextval(…)`."""
_NEXT_VALUE: Final = re.compile(r"-?[0-9]{1,20}")


def options_of(sequence: Definition) -> str:
    """Raises SqlRefused."""
    if not _OPTIONS.fullmatch(sequence.sql):
        raise SqlRefused("these are no options of a sequence")
    return sequence.sql


def make_sequence(session: PostgresSession, schema: str, sequence: Definition) -> tuple[str, bool]:
    """Returns its name in SQL, and whether it is new.

    If the target has one of this name that belongs to no column, the tables share it. If the name
    is taken otherwise, it gets a number.
    """
    name = qualify((schema, sequence.name))
    if session.ask(_IS_SHARED.format(quote_text(name))):
        return name, False
    name = free_name(session, schema, sequence.name)
    session.ask(f"CREATE SEQUENCE {name} {options_of(sequence)}")
    return name, True


def free_name(session: PostgresSession, schema: str, wanted: str) -> str:
    """A name in SQL that no relation has: the wanted one, if need be with a number."""
    name, number = qualify((schema, wanted)), 0
    stem = wanted.encode()[: NAME_BYTES_MAX - 8].decode(errors="ignore")
    while session.has_relation(name):
        number += 1
        name = qualify((schema, f"{stem}{number}"))
    return name


def set_sequences(
    session: PostgresSession,
    jobs: Sequence[TableJob],
    positions: Mapping[str, tuple[Definition, bool]],
) -> None:
    """positions: for sequences of the dataset, by their names in SQL, also whether they are new.

    No transaction takes this back. So it is the last step, and one that was there only moves on.
    """
    known = set()
    for name, (sequence, is_new) in positions.items():
        if _NEXT_VALUE.fullmatch(sequence.next_value):
            known.add(name)
            with session.attempt("next value", sequence.title):
                _move(session, name, int(sequence.next_value), is_new)
    for job in (job for job in jobs if job.step is not TableStep.SKIP):
        for column, schema, sequence_name in session.ask(_COUNTED.format(quote_text(job.name))):
            name = qualify((schema, sequence_name))
            with session.attempt("next value", f"{schema}.{sequence_name}"):
                _pass_rows(session, name, job, quote_name(column), job.is_new and name in known)


def follow_source(
    session: PostgresSession, job: TableJob, definitions: Sequence[Definition]
) -> None:
    """After rows were appended: move the sequences whose numbers cannot be read from the rows.

    Each goes on where the sequence of the same column stands in the source, or is listed.
    """
    table, source = quote_text(job.name), job.source
    used = set(session.ask(f"{_IN_DEFAULTS.format(table)} EXCEPT ({_COUNTED.format(table)})"))
    old_names = {
        new.name: old.name for old, new in zip(source.columns, job.table.columns, strict=True)
    }
    for column, schema, name in sorted(row for row in used if row[0] in old_names):
        owner = (source.schema, source.name, old_names[column])
        named = {
            path
            for part in definitions
            if part.kind == "default" and (part.schema, part.table, part.column) == owner
            for path in qualified_names(part.sql)
        }
        next_values = [
            part.next_value
            for part in definitions
            if part.kind == "sequence" and (part.schema, part.name) in named
        ]
        if len(next_values) == 1 and _NEXT_VALUE.fullmatch(next_values[0]):
            with session.attempt("next value", f"{schema}.{name}"):
                _move(session, qualify((schema, name)), int(next_values[0]), is_new=False)
        else:
            reason = "the dataset does not tell it: move it past the new rows with setval"
            session.left_out.append(Omission("next value", f"{schema}.{name}", reason))


def _pass_rows(
    session: PostgresSession, name: str, job: TableJob, column: str, is_known: bool
) -> None:
    """is_known: it stands as in the source. Then it stays, unless a row has its next value."""
    position, step = _position(session, name)
    if is_known and not session.ask(
        f"SELECT 1 FROM {job.name} WHERE {column} = {position} LIMIT 1"
    ):
        return
    ((last,),) = session.ask(
        f"SELECT {'max' if step > 0 else 'min'}({column})::bigint FROM {job.name}"
    )
    if last is not None and (last - position) * step >= 0:
        _move(session, name, last + step, is_new=False)


def _move(session: PostgresSession, name: str, next_value: int, is_new: bool) -> None:
    position, step = _position(session, name)
    if next_value != position and (is_new or (next_value - position) * step > 0):
        # At its end, a sequence has no next value that it could be set to.
        session.ask(
            f"SELECT CASE WHEN {next_value} BETWEEN seqmin AND seqmax "
            f"THEN setval(seqrelid, least({next_value}, seqmax)::bigint, false) "
            f"ELSE setval(seqrelid, {next_value - step}) END "
            f"FROM pg_sequence WHERE seqrelid = {quote_text(name)}::regclass"
        )


def _position(session: PostgresSession, name: str) -> tuple[int, int]:
    """The next value, and the step."""
    ((last, is_called, step),) = session.ask(
        f"SELECT last_value, is_called, seqincrement FROM {name}, pg_sequence "
        f"WHERE seqrelid = {quote_text(name)}::regclass"
    )
    return last + step if is_called else last, step

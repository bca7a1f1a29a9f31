"""Writes into PostgreSQL with COPY, in one transaction."""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from itertools import chain
from typing import Final

import pyarrow as pa
import pyarrow.csv

from p2p_aios.errors import Invalid
from p2p_aios.pump.addresses import DataAddress
from p2p_aios.pump.expressions import NAME_BYTES_MAX
from p2p_aios.pump.reading.postgres_schema import qualify
from p2p_aios.pump.sql_quoting import quote_name, quote_text
from p2p_aios.pump.writing.postgres_schema import SchemaBuilder, SchemaOrder
from p2p_aios.pump.writing.postgres_session import PostgresSession
from p2p_aios.pump.writing.target import TableJob, TableStep, TargetColumn, between, while_writing
from p2p_aios.pump.writing.values import ValueUnfit, has_match, is_text, map_texts
from p2p_aios.tables.dataset import DataTable
from p2p_aios.tables.names import quoted

_SCHEMA: Final = """
SELECT coalesce((SELECT nspname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  WHERE c.oid = to_regclass({})), current_schema(), 'public')::text"""
_COLUMNS: Final = """
SELECT attname::text, CASE typtype WHEN 'd' THEN format_type(typbasetype, typtypmod)
  ELSE format_type(atttypid, atttypmod) END, coalesce(to_jsonb(a)->>'attgenerated' > '', false)
FROM pg_attribute a JOIN pg_type t ON t.oid = atttypid
WHERE attrelid = {}::regclass AND attnum > 0 AND NOT attisdropped ORDER BY attnum"""
"""Before PostgreSQL 12, the catalog has no `attgenerated`."""
_FOREIGN_KEYS: Final = """
SELECT n.nspname::text, child.relname::text, m.nspname::text, parent.relname::text
FROM pg_constraint JOIN pg_class child ON child.oid = conrelid
  JOIN pg_class parent ON parent.oid = confrelid
  JOIN pg_namespace n ON n.oid = child.relnamespace
  JOIN pg_namespace m ON m.oid = parent.relnamespace"""


class PostgresTarget(PostgresSession):
    """A PostgreSQL database as a `DataTarget`."""

    dialect = "postgresql"
    _builder: SchemaBuilder

    def __init__(self, place: DataAddress, order: SchemaOrder) -> None:
        """Raises Invalid(`database_refused`), Unavailable(`database_silent`)."""
        super().__init__(place)
        self._order = order

    def name_of(self, table: DataTable) -> str:
        """Always with a schema. Raises also Invalid(`name_unfit`)."""
        name = self.column_key(table.name)
        schema = table.schema or self.ask(_SCHEMA.format(quote_text(quote_name(name))))[0][0]
        if schema.startswith("pg_") or schema == "information_schema" or "\0" in schema:
            raise Invalid(
                "name_unfit",
                f"the table {quoted(table.title)} would be one of PostgreSQL itself: use "
                "--rename-table OLD=SCHEMA.NEW",
            )
        return qualify((self.column_key(schema), name))

    def table_key(self, name: str) -> str:
        return name

    def column_key(self, name: str) -> str:
        if len(name.encode()) <= NAME_BYTES_MAX:
            return name
        return str(self.ask(f"SELECT {quote_text(name)}::name::text")[0][0])

    def columns_of(self, table: DataTable) -> list[TargetColumn] | None:
        name = self.name_of(table)
        if not self.has_relation(name):
            return None
        return [TargetColumn(*row) for row in self.ask(_COLUMNS.format(quote_text(name)))]

    def count_rows(self, name: str) -> int | None:
        rows: int | None = None
        with self.attempt():
            rows = int(self.ask(f"SELECT count(*) FROM {name}")[0][0])
        return rows

    def foreign_keys(self) -> list[tuple[str, str]]:
        return [(qualify(row[:2]), qualify(row[2:])) for row in self.ask(_FOREIGN_KEYS)]

    def atomic(self) -> AbstractContextManager[None]:
        # At this level, rows that others write meanwhile are not counted.
        return between(self, "BEGIN ISOLATION LEVEL REPEATABLE READ")

    def create(self, jobs: Sequence[TableJob], dialect: str) -> Sequence[TableJob]:
        for job in jobs:
            self._check_kind(job)
        self.ask("SET CONSTRAINTS ALL DEFERRED")
        self._builder = SchemaBuilder(self, self._order, jobs)
        self._builder.begin(dialect)
        return jobs

    def _check_kind(self, job: TableJob) -> None:
        if job.step not in (TableStep.APPEND, TableStep.REPLACE):
            return
        with while_writing(job.table):
            ((kind,),) = self.ask(
                f"SELECT relkind::text FROM pg_class WHERE oid = {quote_text(job.name)}::regclass"
            )
            if kind == "m" or (kind == "v" and job.step is TableStep.REPLACE):
                view = "materialized view" if kind == "m" else "view"
                raise Invalid(
                    "database_refused",
                    f"the target has it as a {view}: leave it out "
                    "with --exclude, or write a new table with --rename-table",
                )

    def encode(self, values: pa.ChunkedArray) -> pa.ChunkedArray:
        if is_text(values) and has_match(values, r"\x00"):
            raise ValueUnfit(
                "a text with the character NUL, which PostgreSQL cannot store: append to a table "
                "that has this column as bytea, or leave it out at `pump in` with --drop"
            )
        if pa.types.is_large_binary(values.type):
            return map_texts(values, lambda raw: f"\\x{raw.hex()}")
        return values

    def load(self, name: str, parts: Iterable[pa.Table]) -> None:
        """With one statement: then rows may refer to later rows of their table."""
        waiting = iter(parts)
        if (first := next(waiting, None)) is None:
            return
        if not first.num_columns:  # The database computes them all.
            count = sum(rows.num_rows for rows in chain([first], waiting))
            self.ask(f"INSERT INTO {name} SELECT FROM generate_series(1, {count})")
        else:
            names = ", ".join(map(quote_name, first.column_names))
            statement = f"COPY {name} ({names}) FROM STDIN (FORMAT csv)"
            self.copy(statement, map(_lines, chain([first], waiting)))

    def finish(self, _jobs: Sequence[TableJob]) -> Mapping[str, tuple[str, ...]]:
        self.ask("SET CONSTRAINTS ALL IMMEDIATE")
        return self._builder.end()


def _lines(rows: pa.Table) -> memoryview:
    """Rows as CSV: NULL is nothing, and an empty text is a pair of quotes."""
    output = pa.BufferOutputStream()
    pyarrow.csv.write_csv(rows, output, pyarrow.csv.WriteOptions(include_header=False))
    return memoryview(output.getvalue())

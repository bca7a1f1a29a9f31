"""Writes into PostgreSQL with COPY."""

from contextlib import AbstractContextManager
from typing import Any, Final

import psycopg
import pyarrow as pa
import pyarrow.csv

from p2p_aios.pump.dataset import DataColumn, DataTable
from p2p_aios.pump.places import DataPlace
from p2p_aios.pump.reading.postgres import DIRECT, ask_postgres, connect, fault_of_postgres
from p2p_aios.pump.wording import quote_name, quote_text
from p2p_aios.pump.writing.target import basic_kind, between

TYPES: Final = {
    **{kind: origin for origin, kind in DIRECT.items()},
    "int8": "smallint",
    "uint64": "numeric(20)",
    "time64[us]": "time",
}


class PostgresTarget:
    """A PostgreSQL database as a `DataTarget`."""

    table_options = ""

    def __init__(self, place: DataPlace) -> None:
        """Raises Invalid(`database_refused`), Unavailable(`database_silent`)."""
        self._connection = connect(place)

    def ask(self, sql: str) -> list[tuple[Any, ...]]:
        return ask_postgres(self._connection, sql, is_single=True)

    def transaction(self) -> AbstractContextManager[None]:
        return between(self, "BEGIN")

    def load(self, table: str, rows: pa.Table) -> None:
        names = ", ".join(map(self.quote, rows.column_names))
        order = f"COPY {table} ({names}) FROM STDIN (FORMAT csv)"
        try:
            with self._connection.cursor() as cursor, cursor.copy(order) as copy:
                copy.write(_lines(rows))
        except psycopg.Error as error:
            raise fault_of_postgres(error) from None

    def quote(self, name: str) -> str:
        return quote_name(name)

    def name_of(self, schema: str, table: str) -> str:
        if not schema:
            return self.quote(table)
        if not self.ask(f"SELECT 1 FROM pg_namespace WHERE nspname = {quote_text(schema)}"):
            self.ask(f"CREATE SCHEMA IF NOT EXISTS {self.quote(schema)}")
        return f"{self.quote(schema)}.{self.quote(table)}"

    def _found(self, schema: str, name: str) -> str:
        """SQL for the table with this name, or NULL."""
        path = f"{self.quote(schema)}.{self.quote(name)}" if schema else self.quote(name)
        return f"to_regclass({quote_text(path)})"

    def has_table(self, schema: str, name: str) -> bool:
        return bool(self.ask(f"SELECT {self._found(schema, name)} IS NOT NULL")[0][0])

    def computed(self, schema: str, name: str) -> list[str]:
        # Before PostgreSQL 12, there is no such column in the catalog.
        where = f"attrelid = {self._found(schema, name)} AND to_jsonb(a)->>'attgenerated' > ''"
        return [each for (each,) in self.ask(f"SELECT attname FROM pg_attribute a WHERE {where}")]

    def comment(self, name: str, table: DataTable) -> None:
        if table.comment:
            self.ask(f"COMMENT ON TABLE {name} IS {quote_text(table.comment)}")
        for column in table.columns:
            if column.comment:
                place = f"{name}.{self.quote(column.name)}"
                self.ask(f"COMMENT ON COLUMN {place} IS {quote_text(column.comment)}")

    def constrain(self, name: str, constraint: str) -> None:
        kind, mark, rest = constraint.partition("INDEX ")
        if mark and kind in ("", "UNIQUE "):
            self.ask(f"CREATE {kind}INDEX ON {name} {rest}")
        else:
            self.ask(f"ALTER TABLE {name} ADD {constraint}")

    def type_of(self, column: DataColumn, dialect: str, _is_key: bool) -> str:
        # The type may have been created by users of the other database.
        if dialect == "postgresql" and column.origin:
            name = quote_text(column.origin.partition("(")[0])
            if self.ask(f"SELECT to_regtype({name}) IS NOT NULL") == [(True,)]:
                return column.origin
        kind = basic_kind(column.kind)
        return TYPES.get(kind) or kind.replace("decimal128", "numeric")

    def close(self) -> None:
        self._connection.close()


def _lines(rows: pa.Table) -> memoryview:
    """Rows as CSV: NULL is nothing, and an empty text is a pair of quotes."""
    for place, field in enumerate(rows.schema):
        if pa.types.is_binary(field.type) or pa.types.is_large_binary(field.type):
            values = rows.column(place).to_pylist()
            written = [None if value is None else f"\\x{value.hex()}" for value in values]
            rows = rows.set_column(place, field.name, pa.array(written, pa.string()))
    output = pa.BufferOutputStream()
    pyarrow.csv.write_csv(rows, output, pyarrow.csv.WriteOptions(include_header=False))
    return memoryview(output.getvalue())

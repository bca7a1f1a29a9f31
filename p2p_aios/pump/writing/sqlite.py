"""Writes into SQLite, with the driver of Apache Arrow."""

from contextlib import AbstractContextManager
from typing import Any, Final
from urllib.parse import quote

import pyarrow as pa
from adbc_driver_sqlite import dbapi

from p2p_aios.errors import Invalid
from p2p_aios.pump.dataset import DataColumn, DataTable
from p2p_aios.pump.places import DataPlace
from p2p_aios.pump.reading.sqlite import fault_of_sqlite
from p2p_aios.pump.wording import quote_name, quote_text
from p2p_aios.pump.writing.target import basic_kind, between

WHOLE: Final = ("int", "uint", "bool")
REAL: Final = ("float", "double")


class SqliteTarget:
    """A file of SQLite as a `DataTarget`. Decimal numbers and times become text."""

    table_options = ""

    def __init__(self, place: DataPlace) -> None:
        """Raises Invalid(`database_refused`), Unavailable(`database_silent`)."""
        path = quote(str(place.path.absolute())) if place.path else ""
        try:
            self._connection = dbapi.connect(f"file:{path}?mode=rwc", autocommit=True)
        except dbapi.Error as error:
            raise fault_of_sqlite(error) from None

    def ask(self, sql: str) -> list[tuple[Any, ...]]:
        with self._connection.cursor() as cursor:
            try:
                cursor.execute(sql)
                return [tuple(row.values()) for row in cursor.fetch_arrow_table().to_pylist()]
            except dbapi.Error as error:
                raise fault_of_sqlite(error) from None

    def transaction(self) -> AbstractContextManager[None]:
        return between(self, "BEGIN IMMEDIATE")

    def load(self, table: str, rows: pa.Table) -> None:
        names = ", ".join(map(self.quote, rows.column_names))
        marks = ", ".join("?" for _ in rows.column_names)
        with self._connection.cursor() as cursor:
            try:
                cursor.executemany(f"INSERT INTO {table} ({names}) VALUES ({marks})", _plain(rows))
            except dbapi.Error as error:
                raise fault_of_sqlite(error) from None

    def quote(self, name: str) -> str:
        return quote_name(name)

    def name_of(self, _schema: str, table: str) -> str:
        return self.quote(table)

    def has_table(self, _schema: str, name: str) -> bool:
        return bool(self.ask(f"SELECT 1 FROM sqlite_schema WHERE name = {quote_text(name)}"))

    def computed(self, _schema: str, name: str) -> list[str]:
        told = self.ask(f"SELECT name FROM pragma_table_xinfo({quote_text(name)}) WHERE hidden > 1")
        return [each for (each,) in told]

    def comment(self, name: str, table: DataTable) -> None:
        """Comments are not taken over."""

    def constrain(self, _name: str, _constraint: str) -> None:
        """They are written in the SQL of PostgreSQL."""
        raise Invalid("database_refused", "constraints of PostgreSQL do not fit here")

    def type_of(self, column: DataColumn, dialect: str, _is_key: bool) -> str:
        if dialect == "sqlite" and column.origin:
            return column.origin
        kind = basic_kind(column.kind)
        if kind.startswith(WHOLE):
            return "INTEGER"
        if kind.startswith(REAL):
            return "REAL"
        return "BLOB" if kind == "large_binary" else "TEXT"

    def close(self) -> None:
        self._connection.close()


def _plain(rows: pa.Table) -> pa.Table:
    """The rows with types that SQLite can store without loss."""
    for place, field in enumerate(rows.schema):
        kind = str(field.type)
        if not kind.startswith((*WHOLE, *REAL, "string", "binary", "large_binary")):
            rows = rows.set_column(place, field.name, rows.column(place).cast(pa.string()))
    return rows

"""Writes into MySQL and MariaDB."""

from contextlib import AbstractContextManager
from typing import Any, Final

import pyarrow as pa
import pymysql

from p2p_aios.errors import Invalid
from p2p_aios.pump.dataset import DataColumn, DataTable
from p2p_aios.pump.places import DataPlace
from p2p_aios.pump.reading.mysql import ask_mysql, connect_mysql, fault_of_mysql
from p2p_aios.pump.wording import quote_mysql_name, quote_text
from p2p_aios.pump.writing.target import basic_kind, between

TYPES: Final = {
    "int8": "tinyint",
    "int16": "smallint",
    "int32": "int",
    "int64": "bigint",
    "uint64": "bigint unsigned",
    "float": "float",
    "double": "double",
    "bool": "boolean",
    "date32": "date",
    "time64[us]": "time(6)",
    "timestamp[us]": "datetime(6)",
    "timestamp[us, tz=UTC]": "datetime(6)",
    "large_binary": "longblob",
}
"""Times with a zone become times in UTC: `timestamp` ends in 2038."""
COMPUTED: Final = ("VIRTUAL", "STORED", "PERSISTENT")
"""How the database marks columns that it computes itself."""
KEY_TYPE: Final = "varchar(255) COLLATE utf8mb4_bin"
"""Texts of any length cannot be a key. Keys that differ only in case are different."""


class MysqlTarget:
    """A MySQL or MariaDB database as a `DataTarget`."""

    table_options = " DEFAULT CHARSET utf8mb4"

    def __init__(self, place: DataPlace) -> None:
        """Raises Invalid(`database_refused`), Unavailable(`database_silent`)."""
        self._connection = connect_mysql(place)
        self.ask("SET time_zone = '+00:00'")

    def ask(self, sql: str) -> list[tuple[Any, ...]]:
        return ask_mysql(self._connection, sql)

    def transaction(self) -> AbstractContextManager[None]:
        return between(self, "BEGIN")

    def load(self, table: str, rows: pa.Table) -> None:
        # The library takes a single percent sign for the place of a value.
        names = ", ".join(map(self.quote, rows.column_names)).replace("%", "%%")
        marks = ", ".join("%s" for _ in rows.column_names)
        columns = [_plain(column).to_pylist() for column in rows.columns]
        try:
            with self._connection.cursor() as cursor:
                order = f"INSERT INTO {table.replace('%', '%%')} ({names}) VALUES ({marks})"
                cursor.executemany(order, list(zip(*columns, strict=True)))
        except pymysql.Error as error:
            raise fault_of_mysql(error) from None

    def quote(self, name: str) -> str:
        return quote_mysql_name(name)

    def name_of(self, _schema: str, table: str) -> str:
        return self.quote(table)

    def has_table(self, _schema: str, name: str) -> bool:
        return bool(
            self.ask(
                "SELECT 1 FROM information_schema.tables "
                "WHERE table_schema = database() AND table_name = "
                + quote_text(name.replace("\\", "\\\\"))
            )
        )

    def computed(self, _schema: str, name: str) -> list[str]:
        told = self.ask(f"SHOW COLUMNS FROM {self.quote(name)}")
        return [each for each, *_, extra in told if extra.startswith(COMPUTED)]

    def comment(self, name: str, table: DataTable) -> None:
        """Comments are not taken over."""

    def constrain(self, _name: str, _constraint: str) -> None:
        """They are written in the SQL of PostgreSQL."""
        raise Invalid("database_refused", "constraints of PostgreSQL do not fit here")

    def type_of(self, column: DataColumn, dialect: str, is_key: bool) -> str:
        if dialect == "mysql" and column.origin:
            return column.origin
        kind = basic_kind(column.kind)
        if kind == "string":
            return KEY_TYPE if is_key else "longtext"
        return TYPES.get(kind) or kind.replace("decimal128", "decimal")

    def close(self) -> None:
        self._connection.close()


def _plain(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Times as text without a zone, which the database would refuse."""
    if pa.types.is_timestamp(column.type):
        return column.cast(pa.timestamp("us")).cast(pa.string())
    return column

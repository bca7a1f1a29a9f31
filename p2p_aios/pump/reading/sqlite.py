"""Reads SQLite in one transaction, with the driver of Apache Arrow.

A column of SQLite can hold values of any type. The declared type decides how a column is read. If
it does not say enough, as NUMERIC, the types of all its values decide.
"""

import re
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

import pyarrow as pa
from adbc_driver_sqlite import dbapi

from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.pump.dataset import DataColumn, DataTable
from p2p_aios.pump.places import DataPlace
from p2p_aios.pump.ranges import TableKey
from p2p_aios.pump.reading.fitting import fingerprint, fit_table, unfit
from p2p_aios.pump.reading.sql import SqlTable, query_table
from p2p_aios.pump.wording import quote_name, quote_query, quote_text

BATCH_ROWS: Final = 1 << 16
EXAMPLES: Final = {"int64": "0", "double": "0.5", "string": "''", "binary": "x''"}
"""A value of each type. The driver takes the type of a column from the first rows."""
STORED: Final = {"integer": "int64", "real": "double", "text": "string", "blob": "binary"}
EXACT: Final = 2**53
"""Up to here, a floating-point number holds all integers."""
_STEP: Final = re.compile(r"^(?:[A-Z_]+: )?(?:Failed to [a-z ]+: )?")
"""What the driver says before the words of SQLite."""
_MISMATCH: Final = re.compile(r"Type mismatch in column (\d+)")


class SqliteLink:
    """A file of SQLite as an `SqlLink`."""

    dialect = "sqlite"
    readers = 1
    sampling = ""
    chance = "abs(random() / 9223372036854775808.0)"

    def __init__(self, place: DataPlace, _readers: int) -> None:
        """Raises Invalid(`database_refused`), Unavailable(`database_silent`)."""
        path = place.path or Path()
        if not path.is_file():
            raise Invalid("database_refused", f"there is no file {path}")
        self._lock = threading.Lock()
        before = fingerprint(path, path.with_name(f"{path.name}-wal"))
        try:
            self._control = dbapi.connect(f"file:{quote(str(path.absolute()))}?mode=ro")
        except dbapi.Error as error:
            raise fault_of_sqlite(error) from None
        self.ask("SELECT count(*) FROM sqlite_schema")  # Here the transaction begins.
        after = fingerprint(path, path.with_name(f"{path.name}-wal"))
        # If the file changed meanwhile, nobody knows which of the states this is.
        self.state = after if before == after else f"{before}{after}"

    def ask(self, sql: str) -> list[tuple[Any, ...]]:
        return [tuple(row.values()) for row in self._read(sql, ()).to_pylist()]

    def _read(self, sql: str, columns: Sequence[DataColumn]) -> pa.Table:
        with self._lock, self._control.cursor() as cursor:
            cursor.adbc_statement.set_options(**{"adbc.sqlite.query.batch_rows": str(BATCH_ROWS)})
            try:
                cursor.execute(sql)
                return cursor.fetch_arrow_table()
            except dbapi.Error as error:
                raise fault_of_sqlite(error) from None
            except OSError as error:
                if place := _MISMATCH.search(str(error)):
                    raise unfit(columns[int(place[1])].name) from None
                raise Unavailable("database_silent", "the file could not be read further") from None

    def list_tables(self) -> list[SqlTable]:
        names = self.ask(
            "SELECT name, wr FROM pragma_table_list WHERE schema = 'main' AND type = 'table' "
            "AND name NOT LIKE 'sqlite_%' ORDER BY name"
        )
        return [self._table(name, bool(is_keyed)) for name, is_keyed in names]

    def _table(self, name: str, is_without_rowid: bool) -> SqlTable:
        told = self.ask(
            'SELECT name, type, "notnull", pk '
            f"FROM pragma_table_xinfo({quote_text(name)}) WHERE hidden <> 1 ORDER BY cid"
        )
        origin = self.quote(name)
        columns = self._columns(
            origin, [(each, kind, not (full or place)) for each, kind, full, place in told]
        )
        primary = [each for each, _, _, place in sorted(told, key=lambda row: row[3]) if place]
        table = DataTable("", name, "", columns, tuple(primary), (), ())
        if is_without_rowid:
            return SqlTable(table, origin, TableKey(tuple(map(self.quote, primary))))
        is_named = any(place and kind.upper() == "INTEGER" for _, kind, _, place in told)
        return SqlTable(table, origin, TableKey(("_rowid_",)), is_named and len(primary) == 1)

    def describe(self, query: str) -> SqlTable:
        origin = quote_query(query)
        names = self._read(f"SELECT * FROM {origin} LIMIT 1", ()).column_names
        columns = self._columns(origin, [(name, "", True) for name in names])
        return query_table(query, columns)

    def _columns(
        self, origin: str, told: Sequence[tuple[str, str, bool]]
    ) -> tuple[DataColumn, ...]:
        kinds = {name: _declared(kind) for name, kind, _ in told}
        if unsaid := [name for name, kind in kinds.items() if not kind]:
            types = ", ".join(f"group_concat(DISTINCT typeof({self.quote(n)}))" for n in unsaid)
            for name, found in zip(
                unsaid, self.ask(f"SELECT {types} FROM {origin}")[0], strict=True
            ):
                kinds[name] = _kind_of({*str(found or "null").split(",")} - {"null"})
                if kinds[name] == "double" and self._has_long_integers(origin, name):
                    kinds[name] = "string"
        return tuple(DataColumn(name, kinds[name], kind, free, "") for name, kind, free in told)

    def _has_long_integers(self, origin: str, name: str) -> bool:
        """Whether a column has integers that would lose digits as floating-point numbers."""
        column = self.quote(name)
        is_long = f"typeof({column}) = 'integer' AND {column} NOT BETWEEN -{EXACT} AND {EXACT}"
        return bool(self.ask(f"SELECT 1 FROM {origin} WHERE {is_long} LIMIT 1"))

    def fetch(self, sql: str, columns: Sequence[DataColumn]) -> pa.Table:
        examples = ", ".join(
            f"{EXAMPLES[each.kind]} AS {self.quote(each.name)}" for each in columns
        )
        rows = self._read(f"SELECT {examples} UNION ALL SELECT * FROM ({sql})", columns)
        for column, values in zip(columns, rows.columns, strict=True):
            try:
                values.validate(full=True)
            except pa.ArrowInvalid:  # A BLOB in a column of text.
                raise unfit(column.name) from None
        return fit_table(rows.slice(1), columns)

    def quote(self, name: str) -> str:
        return quote_name(name)

    def literal(self, column: str, _origin: str) -> str:
        return f"quote({column})"

    def expression(self, column: DataColumn) -> str:
        name = self.quote(column.name)
        if column.kind != "string" or _declared(column.origin) == "string":
            return name
        # The driver would write a number as text with six digits.
        return f"CASE typeof({name}) WHEN 'real' THEN quote({name}) ELSE {name} END AS {name}"

    def guess_rows(self, table: SqlTable) -> int:
        return int(self.ask(f"SELECT count(*) FROM {table.origin}")[0][0])

    def close(self) -> None:
        self._control.close()


def _declared(kind: str) -> str:
    """How a column of this declared type is read; empty if the declaration does not say it.

    These are the rules of SQLite for the affinity of a column (datatype3.html, 3.1).
    """
    upper = kind.upper()
    for marks, found in (
        (("INT",), "int64"),
        (("CHAR", "CLOB", "TEXT"), "string"),
        (("BLOB",), ""),
        (("REAL", "FLOA", "DOUB"), "double"),
    ):
        if any(mark in upper for mark in marks):
            return found
    return ""


def _kind_of(stored: set[str]) -> str:
    """The type that holds values of all these storage classes."""
    if len(stored) == 1:
        return STORED[stored.pop()]
    if stored == {"integer", "real"}:
        return "double"
    return "binary" if "blob" in stored else "string"


def fault_of_sqlite(error: dbapi.Error) -> AiosError:
    told = _STEP.sub("", str(error).partition("\n")[0].rpartition("] ")[2])
    if "locked" in told:
        return Unavailable("database_silent", "another program has locked the database")
    if "unable to open" in told:
        return Unavailable("database_silent", "the file of the database cannot be opened")
    return Invalid("database_refused", f"the database refused: {told}")

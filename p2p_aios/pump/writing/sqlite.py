"""Writes into SQLite in one transaction, with the driver of Apache Arrow."""

import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

import pyarrow as pa
import pyarrow.compute as pc
from adbc_driver_sqlite import dbapi

from p2p_aios.pump.addresses import DataAddress
from p2p_aios.pump.reading.sqlite import fault_of_sqlite
from p2p_aios.pump.sql_quoting import quote_name, quote_text
from p2p_aios.pump.writing.target import (
    LOCK_S_MAX,
    TableJob,
    TableStep,
    TargetColumn,
    basic_kind,
    between,
    define_table,
    dropped_along,
    other_type,
    refuse_dependents,
    while_writing,
)
from p2p_aios.pump.writing.values import ValueUnfit, as_text
from p2p_aios.tables.dataset import DataColumn, DataTable, Omission
from p2p_aios.tables.formats import FILE_NUMBER

WHOLE: Final = ("int", "uint", "bool")
REAL: Final = ("float", "double")
_CLAUSES: Final = "as|check|collate|constraint|default|generated|not|null|primary|references|unique"
_ORIGIN: Final = re.compile(
    rf"(?:(?!(?:{_CLAUSES})\b)[a-z_]\w*\b ?)+(?:\([\d ,+-]+\))?", re.ASCII | re.IGNORECASE
)
"""A type and nothing else. A dataset may come from somebody who would like to run SQL here."""


class SqliteTarget:
    """A file of SQLite as a `DataTarget`. Decimal numbers and times become text."""

    dialect = "sqlite"

    def __init__(self, place: DataAddress) -> None:
        """Raises Invalid(`database_refused`), Unavailable(`database_silent`)."""
        self.left_out: list[Omission] = []
        self._path = (place.path or Path()).absolute()
        self._is_new = not self._path.exists()
        address = f"file:{quote(str(self._path))}?mode=rwc"
        try:
            self._connection = dbapi.connect(address, autocommit=True)
        except dbapi.Error as error:
            raise fault_of_sqlite(error) from None

    def ask(self, sql: str) -> list[tuple[Any, ...]]:
        with self._connection.cursor() as cursor:
            try:
                cursor.execute(sql)
                return [tuple(row.values()) for row in cursor.fetch_arrow_table().to_pylist()]
            except dbapi.Error as error:
                raise fault_of_sqlite(error) from None

    def name_of(self, table: DataTable) -> str:
        return quote_name(table.name)

    def table_key(self, name: str) -> str:
        return self.column_key(name)

    def column_key(self, name: str) -> str:
        return name.encode().lower().decode()  # Only the letters of ASCII.

    def columns_of(self, table: DataTable) -> list[TargetColumn] | None:
        told = self.ask(
            f"SELECT name, type, hidden FROM pragma_table_xinfo({quote_text(table.name)})"
        )
        return [TargetColumn(name, declared, hidden > 1) for name, declared, hidden in told] or None

    def count_rows(self, name: str) -> int:
        return int(self.ask(f"SELECT count(*) FROM {name}")[0][0])

    def foreign_keys(self) -> list[tuple[str, str]]:
        told = self.ask(
            'SELECT t.name, k."table" FROM sqlite_schema t, pragma_foreign_key_list(t.name) k '
            "WHERE t.type = 'table'"
        )
        return [(quote_name(child), quote_name(parent)) for child, parent in told]

    def atomic(self) -> AbstractContextManager[None]:
        self.ask(f"PRAGMA busy_timeout = {LOCK_S_MAX * 1000}")
        return between(self, "BEGIN IMMEDIATE")

    def create(self, jobs: Sequence[TableJob], dialect: str) -> Sequence[TableJob]:
        refuse_dependents(self, jobs)
        for job in (job for job in jobs if job.is_new):
            types = [self._type_of(job.table, column, dialect) for column in job.table.columns]
            with while_writing(job.table):
                if job.step is TableStep.REPLACE:
                    self._drop(job)
                is_lax = dialect == "sqlite"
                self.ask(define_table(quote_name, job.name, job.table, types, is_key_lax=is_lax))
        return jobs

    def _drop(self, job: TableJob) -> None:
        attached = self.ask(
            "SELECT type, name FROM sqlite_schema WHERE type IN ('index', 'trigger') "
            f"AND sql NOT NULL AND tbl_name = {quote_text(job.table.name)} COLLATE NOCASE"
        )
        self.left_out += (dropped_along(kind, name) for kind, name in attached)
        self.ask(f"DROP TABLE {job.name}")

    def _type_of(self, table: DataTable, column: DataColumn, dialect: str) -> str:
        if dialect == "sqlite" and _ORIGIN.fullmatch(column.origin):
            return column.origin
        kind = basic_kind(column.kind)
        declared = "BLOB" if kind == "large_binary" else "TEXT"
        if kind.startswith((*WHOLE, *REAL)):
            declared = "REAL" if kind in REAL else "INTEGER"
        if column.origin == FILE_NUMBER and kind.startswith("decimal"):
            declared = "REAL"
        if dialect == "sqlite" and column.origin:
            self.left_out.append(other_type(table, column, declared))
        return declared

    def encode(self, values: pa.ChunkedArray) -> pa.ChunkedArray:
        kind = values.type
        if pa.types.is_floating(kind) and pc.any(pc.is_nan(values)).as_py():
            raise ValueUnfit("NaN, which SQLite cannot store: use --nan-as-null or --as-text")
        if pa.types.is_uint64(kind) and (pc.max(values).as_py() or 0) >= 2**63:
            raise ValueUnfit("an integer of 2^63 or more, which SQLite cannot store: use --as-text")
        return values if str(kind).startswith((*WHOLE, *REAL, "large_binary")) else as_text(values)

    def load(self, name: str, parts: Iterable[pa.Table]) -> None:
        for rows in parts:
            names = ", ".join(map(quote_name, rows.column_names))
            marks = ", ".join("?" for _ in rows.column_names)
            with self._connection.cursor() as cursor:
                try:
                    cursor.executemany(f"INSERT INTO {name} ({names}) VALUES ({marks})", rows)
                except dbapi.Error as error:
                    raise fault_of_sqlite(error) from None

    def finish(self, _jobs: Sequence[TableJob]) -> Mapping[str, tuple[str, ...]]:
        return {}

    def close(self) -> None:
        self._connection.close()
        if self._is_new and self._path.is_file() and not self._path.stat().st_size:
            self._path.unlink()

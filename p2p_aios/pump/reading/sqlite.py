"""Reads SQLite in one transaction, with the driver of Apache Arrow.

A column of SQLite can hold values of any type. The declared type decides how a column is read. If
it does not say enough, as NUMERIC, the types of all its values decide.

In WAL mode, a reader has its own state and disturbs no writer. In the other modes, a reader's lock
would make every COMMIT fail. So there the pump takes no lock, and accepts what it has read only if
the file is still unchanged.
"""

import re
import threading
from collections.abc import Generator, Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from secrets import token_hex
from typing import Any, Final
from urllib.parse import quote

import pyarrow as pa
from adbc_driver_sqlite import dbapi

from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.pump.addresses import DataAddress
from p2p_aios.pump.ranges import TableKey
from p2p_aios.pump.reading.casting import fingerprint, fit_table, no_text, unfit
from p2p_aios.pump.reading.lookout import LOCK_S_MAX
from p2p_aios.pump.reading.sql import BY_QUERY, PIECE_BYTES, Relation, SqlTable, naming, query_table
from p2p_aios.pump.sql_quoting import quote_name, quote_query, quote_text
from p2p_aios.tables.dataset import DataColumn, DataTable, Omission

BATCH_ROWS: Final = 1 << 16
EXAMPLES: Final = {"int64": "0", "double": "0.5", "string": "''", "binary": "x''"}
"""A value of each type. The driver takes the type of a column from the first rows."""
STORED: Final = {"integer": "int64", "real": "double", "text": "string", "blob": "binary"}
NUMBERS: Final = ("int64", "double")
RELATIONS: Final = {
    "table": ("table", ""),
    "view": ("view", BY_QUERY),
    "virtual": ("virtual table", BY_QUERY),
    "shadow": ("shadow table", "it holds the inner data of a virtual table"),
}
"""What each kind of relation is called, and why it is not read."""
ROWIDS: Final = ("_rowid_", "rowid", "oid")
"""Names for the number of a row, unless a column has them."""
EXACT: Final = 2**53
"""Up to here, a floating-point number holds all integers."""
_STEP: Final = re.compile(r"^(?:[A-Z_]+: )?(?:Failed to [a-z ]+: )?")
"""What the driver says before the words of SQLite."""
_QUOTED: Final = re.compile(r"(?<=JSON path): '.*")
_MISMATCH: Final = re.compile(r"Type mismatch in column (\d+)")


class SqliteLink:
    """A file of SQLite as an `SqlLink`."""

    dialect = "sqlite"
    readers = 1
    sampling = ""
    chance = "abs(random() / 9223372036854775808.0)"

    def __init__(self, place: DataAddress, _readers: int) -> None:
        """Raises Invalid(`database_refused`), Unavailable(`database_silent`)."""
        path = place.path or Path()
        if not path.is_file():
            raise Invalid("database_refused", f"there is no file {path}")
        self._lock = threading.Lock()
        self._path = path = path.resolve()
        self._unlocked = ""
        """The fingerprint of the file, if it is read without a lock."""
        log = path.with_name(f"{path.name}-wal")
        written, before = (_stamp(path), fingerprint(log)), fingerprint(path, log)
        self._control = _open(path, "mode=ro")
        try:
            self.ask(f"PRAGMA busy_timeout = {LOCK_S_MAX * 1000}")
            self.ask("SELECT count(*) FROM sqlite_schema")  # Here the transaction begins.
            is_wal = self.ask("PRAGMA journal_mode") == [("wal",)]
        except AiosError:
            self.close()
            raise
        if is_wal:
            # No fingerprint of it now: to close a file ends all locks that a process has on it.
            is_known = written == (_stamp(path), fingerprint(log))
            self.state = before if is_known else token_hex(16)
        else:
            self.state = self._unlocked = fingerprint(path)
            self.close()
            self._control = _open(path, "mode=ro&immutable=1")

    def ask(self, sql: str) -> list[tuple[Any, ...]]:
        return [tuple(row.values()) for rows in self._read(sql, ()) for row in rows.to_pylist()]

    def _check(self) -> None:
        if self._unlocked and fingerprint(self._path) != self._unlocked:
            raise Unavailable(
                "database_busy",
                "another program has written to the database meanwhile; if it does so all the "
                "time, switch the database to `PRAGMA journal_mode = WAL`",
            )

    def _read(self, sql: str, columns: Sequence[DataColumn]) -> Generator[pa.Table]:
        try:
            with self._lock, self._control.cursor() as cursor:
                options = {"adbc.sqlite.query.batch_rows": str(BATCH_ROWS)}
                cursor.adbc_statement.set_options(**options)
                cursor.execute(sql)
                stream = cursor.fetch_record_batch()
                batches, size = [], 0
                for batch in stream:
                    batches.append(batch)
                    if (size := size + batch.nbytes) >= PIECE_BYTES:
                        self._check()
                        yield pa.Table.from_batches(batches)
                        batches, size = [], 0
                rest = pa.Table.from_batches(batches, stream.schema)
        except (dbapi.Error, OSError) as error:
            self._check()
            if columns and (place := _MISMATCH.search(str(error))):
                raise unfit(columns[int(place[1])].name) from None
            raise fault_of_sqlite(error) from None
        self._check()
        yield rest

    def list_relations(self) -> list[Relation]:
        told = self.ask(
            "SELECT name, type FROM pragma_table_list "
            "WHERE schema = 'main' AND name NOT GLOB 'sqlite_*' ORDER BY name"
        )
        return [Relation("", name, *RELATIONS[kind]) for name, kind in told]

    def open_tables(self, relations: Sequence[Relation]) -> list[SqlTable]:
        keyed = self.ask("SELECT name FROM pragma_table_list WHERE schema = 'main' AND wr")
        tables = []
        for relation in relations:
            with naming(relation.name):
                tables.append(self._table(relation.name, (relation.name,) in keyed))
        return tables

    def _table(self, name: str, is_without_rowid: bool) -> SqlTable:
        told = self.ask(
            'SELECT name, type, "notnull", pk '
            f"FROM pragma_table_xinfo({quote_text(name)}) WHERE hidden <> 1 ORDER BY cid"
        )
        origin = self.quote(name)
        columns, mixed = self._columns(
            origin, [(each, kind, not (full or place)) for each, kind, full, place in told]
        )
        primary = [each for each, _, _, place in sorted(told, key=lambda row: row[3]) if place]
        table = DataTable("", name, "", columns, tuple(primary), (), ())
        left_out = _lost_types(name, mixed)
        if is_without_rowid:
            key = TableKey(tuple(map(self.quote, primary)))
            return SqlTable(table, origin, key, left_out=left_out)
        taken = {column.name.lower() for column in columns}
        rowid = next((TableKey((word,)) for word in ROWIDS if word not in taken), None)
        is_named = any(place and kind.upper() == "INTEGER" for _, kind, _, place in told)
        return SqlTable(table, origin, rowid, is_named and len(primary) == 1, left_out=left_out)

    def describe(self, query: str) -> SqlTable:
        origin = quote_query(query)
        names = next(self._read(f"SELECT * FROM {origin} LIMIT 1", ())).column_names
        columns, mixed = self._columns(origin, [(name, "", True) for name in names])
        described = query_table(query, columns)
        return replace(described, left_out=_lost_types(described.table.name, mixed))

    def _columns(
        self, origin: str, told: Sequence[tuple[str, str, bool]]
    ) -> tuple[tuple[DataColumn, ...], dict[str, str]]:
        """The columns, and the kinds of those whose values do not all keep their type."""
        kinds, mixed = {name: _declared(kind) for name, kind, _ in told}, {}
        if unsaid := [name for name, kind in kinds.items() if not kind]:
            types = ", ".join(f"group_concat(DISTINCT typeof({self.quote(n)}))" for n in unsaid)
            for name, classes in zip(
                unsaid, self.ask(f"SELECT {types} FROM {origin}")[0], strict=True
            ):
                stored = {*str(classes or "null").split(",")} - {"null"}
                kinds[name] = _kind_of(stored)
                if kinds[name] == "double" and self._has_long_integers(origin, name):
                    kinds[name] = "string"
                if len(stored) > 1 and kinds[name] != "double":
                    mixed[name] = kinds[name]
        columns = (DataColumn(name, kinds[name], kind, free, "") for name, kind, free in told)
        return tuple(columns), mixed

    def _has_long_integers(self, origin: str, name: str) -> bool:
        """Whether a column has integers that would lose digits as floating-point numbers."""
        column = self.quote(name)
        is_long = f"typeof({column}) = 'integer' AND {column} NOT BETWEEN -{EXACT} AND {EXACT}"
        return bool(self.ask(f"SELECT 1 FROM {origin} WHERE {is_long} LIMIT 1"))

    def fetch(self, sql: str, columns: Sequence[DataColumn]) -> Iterator[pa.Table]:
        examples = ", ".join(
            f"{EXAMPLES[each.kind]} AS {self.quote(each.name)}" for each in columns
        )
        pieces = self._read(f"SELECT {examples} UNION ALL SELECT * FROM ({sql})", columns)
        with closing(pieces):
            for number, rows in enumerate(pieces):
                for column, values in zip(columns, rows.columns, strict=True):
                    _check_values(column, values)
                yield fit_table(rows if number else rows.slice(1), columns)

    def quote(self, name: str) -> str:
        return quote_name(name)

    def literal(self, column: str, _origin: str) -> str:
        return f"quote({column})"

    def expression(self, column: DataColumn) -> str:
        name = self.quote(column.name)
        if column.kind in NUMBERS or _declared(column.origin) == "string":
            return name
        # The driver would write a number as text with six digits.
        return f"CASE typeof({name}) WHEN 'real' THEN quote({name}) ELSE {name} END AS {name}"

    def guess_rows(self, table: SqlTable) -> int:
        return int(self.ask(f"SELECT count(*) FROM {table.origin}")[0][0])

    def close(self) -> None:
        self._control.close()


def _open(path: Path, mode: str) -> dbapi.Connection:
    try:
        return dbapi.connect(f"file:{quote(str(path))}?{mode}")
    except dbapi.Error as error:
        raise fault_of_sqlite(error) from None


def _stamp(path: Path) -> tuple[int, int]:
    status = path.stat()
    return status.st_size, status.st_mtime_ns


def _check_values(column: DataColumn, values: pa.ChunkedArray) -> None:
    """Raises Invalid(`value_unfit`)."""
    # For one word among numbers, the driver turns all into texts, and rounds them.
    if column.kind in NUMBERS and str(values.type) != column.kind:
        raise unfit(column.name)
    if column.kind == "string":
        try:
            values.cast(pa.string()).validate(full=True)
        except pa.ArrowInvalid:
            raise no_text(column.name) from None


def _lost_types(table: str, mixed: dict[str, str]) -> tuple[Omission, ...]:
    return tuple(
        Omission(
            "types of values",
            f"{table}.{name}",
            f"they are mixed, so all are read as {'text' if kind == 'string' else 'bytes'}",
        )
        for name, kind in mixed.items()
    )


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
        return STORED[min(stored)]
    if stored == {"integer", "real"}:
        return "double"
    return "binary" if "blob" in stored else "string"


def fault_of_sqlite(error: dbapi.Error | OSError) -> AiosError:
    told = _STEP.sub("", str(error).partition("\n")[0].rpartition("] ")[2])
    if "locked" in told:
        return Unavailable("database_silent", "another program has locked the database")
    if "I/O error" in told:
        return Unavailable(
            "database_silent", "the file of the database could not be read or written"
        )
    if "unable to open" in told:
        return Unavailable("database_silent", "the file of the database cannot be opened")
    # A wrong path into JSON is quoted, and may come from a row.
    return Invalid("database_refused", f"the database refused: {_QUOTED.sub('', told)}")

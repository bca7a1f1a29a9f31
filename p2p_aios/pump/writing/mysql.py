"""Writes into MySQL and MariaDB, where a transaction cannot take back a change of the schema.

So new tables are filled under other names, as staging tables. Rows for tables that exist wait in a
transaction. At the end, a single RENAME commits that transaction and puts all new tables in their
places. A pump that is killed leaves its staging tables; the next one removes them.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import replace
from secrets import token_hex
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc
import pymysql

from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.pump.addresses import DataAddress
from p2p_aios.pump.reading.mysql import connect_mysql, fault_of_mysql
from p2p_aios.pump.sql_quoting import REASONS, quote_mysql_name, refuse_rows
from p2p_aios.pump.writing.mysql_references import ForeignKey, has_circle, list_foreign_keys
from p2p_aios.pump.writing.target import (
    LOCK_S_MAX,
    TableJob,
    TableStep,
    TargetColumn,
    basic_kind,
    define_table,
    dropped_along,
    other_type,
    refuse_dependents,
    table_busy,
    while_writing,
)
from p2p_aios.pump.writing.values import ValueUnfit, as_text
from p2p_aios.tables.dataset import DataColumn, DataTable, Omission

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
SETTINGS: Final = (
    "SET sql_mode = 'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO', sql_notes = 1, "
    f"time_zone = '+00:00', lock_wait_timeout = {LOCK_S_MAX}",
    "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ",
)
"""Values are refused and not cut, an id 0 stays 0, and rows of others are not counted."""
KEY_CHARS_MAX: Final = 768
"""Of all columns of a key together: InnoDB allows 3072 bytes."""
DECIMAL_MAX: Final = (65, 30)
"""Digits of a decimal number, and those after its point."""
CHANGED: Final = ("1264", "1265", "1292", "1366")
"""Warnings that a value was stored as another one."""
DUPLICATE: Final = 1062
ORPHAN: Final = "1452"
LOCKED: Final = (1205, 1213)
DENIED: Final = (1142, 1143)
_STAGING: Final = re.compile(r"(aios_pump_[0-9a-f]{16})_(?:new|old)\d+")
_COLUMN: Final = re.compile(r"column (?:`[^`]*`\.)*[`']([^`']*)[`'] at row \d+$")
_ORIGIN: Final = re.compile(
    r"(?:[a-z][a-z0-9]*(?:\([\d, ]+\))?|(?:enum|set)\((?:'[^'\\]*'|,)+\))"
    r"(?: unsigned)?(?: zerofill)?(?: COLLATE \w+)?",
    re.ASCII,
)
"""A type and nothing else. A dataset may come from somebody who would like to run SQL here."""
_TABLES: Final = """
SELECT table_name, table_type, transactions FROM information_schema.tables t
LEFT JOIN information_schema.engines e ON e.engine = t.engine WHERE table_schema = database()"""
_TRIGGERS: Final = """
SELECT event_object_table, trigger_name FROM information_schema.triggers
WHERE event_object_schema = database()"""


class ExactCursor(pymysql.cursors.Cursor):  # type: ignore[misc]
    """Takes it for an error if a value was changed, which even a strict server only notes."""

    def execute(self, query: Any, args: Any = None) -> int:
        rows: int = super().execute(query, args)
        if self.warning_count:
            for _, number, message in self.connection.show_warnings():
                if str(number) in CHANGED:
                    raise pymysql.DataError(int(number), message)
        return rows


class MysqlTarget:
    """A MySQL or MariaDB database as a `DataTarget`."""

    dialect = "mysql"

    def __init__(self, place: DataAddress) -> None:
        """Raises Invalid(`database_refused`), Unavailable(`database_silent`)."""
        self.left_out: list[Omission] = []
        self._place, self._connection = place, connect_mysql(place)
        self._run = f"aios_pump_{token_hex(8)}"
        """Begins the names of staging tables. A lock of this name says that they are in use."""
        self._renames: list[str] = []
        self._unchecked: list[tuple[TableJob, ForeignKey, int]] = []
        """With the rows that had no parent before."""
        for setting in SETTINGS:
            self.ask(setting)
        self._is_caseless = self.ask("SELECT @@lower_case_table_names") != [("0",)]
        self._tables = self._list_tables()

    def ask(self, sql: str) -> list[tuple[Any, ...]]:
        try:
            with self._connection.cursor() as cursor:
                cursor.execute(sql)
                return list(cursor.fetchall())
        except pymysql.Error as error:
            raise _fault(error, is_about_rows=False) from None

    def _list_tables(self) -> dict[str, tuple[Any, ...]]:
        """Name, kind, and whether it has transactions, by `table_key`."""
        return {self.table_key(quote_mysql_name(row[0])): row for row in self.ask(_TABLES)}

    def name_of(self, table: DataTable) -> str:
        return quote_mysql_name(table.name)

    def table_key(self, name: str) -> str:
        return name.lower() if self._is_caseless else name

    def column_key(self, name: str) -> str:
        return name.lower()

    def columns_of(self, table: DataTable) -> list[TargetColumn] | None:
        if self.table_key(self.name_of(table)) not in self._tables:
            return None
        return [
            TargetColumn(name, declared, extra.startswith(COMPUTED))
            for name, declared, *_, extra in self.ask(f"SHOW COLUMNS FROM {self.name_of(table)}")
        ]

    def count_rows(self, name: str) -> int | None:
        try:
            return int(self.ask(f"SELECT count(*) FROM {name}")[0][0])
        except Invalid:
            return None

    def foreign_keys(self) -> list[tuple[str, str]]:
        return [(key.child, key.parent) for key in list_foreign_keys(self.ask)]

    @contextmanager
    def atomic(self) -> Iterator[None]:
        self.ask(f"SELECT get_lock('{self._run}', 0)")
        try:
            yield
            # RENAME commits first. As one statement, the server does both without us.
            self.ask(f"RENAME TABLE {', '.join(self._renames)}" if self._renames else "COMMIT")
        except BaseException:
            # This connection may be in the middle of a statement. Its end rolls back.
            self.close()
            with suppress(AiosError), closing(MysqlTarget(self._place)) as other:
                other._drop_staging(self._run)
            raise
        with suppress(AiosError):  # All rows are there. The next pump will try again.
            self._drop_staging(self._run)

    def _drop_staging(self, own: str) -> None:
        """Drop the staging tables of this run, and those of pumps that have ended."""
        self.ask("SET foreign_key_checks = 0")  # Replaced tables may refer to each other.
        for name, *_ in self._list_tables().values():
            run = staging[1] if (staging := _STAGING.fullmatch(name)) else None
            if run and (run == own or self.ask(f"SELECT is_free_lock('{run}')") == [("1",)]):
                self.ask(f"DROP TABLE IF EXISTS {name}")
        self.ask("SET foreign_key_checks = 1")

    def create(self, jobs: Sequence[TableJob], dialect: str) -> list[TableJob]:
        refuse_dependents(self, jobs)
        for job in jobs:
            self._check_kind(job)
        with suppress(Invalid):  # Without the right to drop tables, one can still append.
            self._drop_staging(self._run)
        self.ask("SET foreign_key_checks = 1")
        places = [self._stage(n, job, dialect) if job.is_new else job for n, job in enumerate(jobs)]
        self._tables = self._list_tables()
        self.ask("BEGIN")
        self._defer_circles(jobs)
        return places

    def _defer_circles(self, jobs: Sequence[TableJob]) -> None:
        appended = {self.table_key(job.name): job for job in jobs if job.step is TableStep.APPEND}
        keys = list_foreign_keys(self.ask) if appended else []
        keys = [key for key in keys if self.table_key(key.child) in appended]
        if has_circle(keys):
            for key in keys:
                job = appended[self.table_key(key.child)]
                self._unchecked.append((job, key, key.count_orphans(self.ask)))
            self.ask("SET foreign_key_checks = 0")

    def _check_kind(self, job: TableJob) -> None:
        _, kind, has_transactions = self._tables.get(self.table_key(job.name), (None, "", None))
        with while_writing(job.table):
            if job.step is TableStep.REPLACE and kind == "VIEW":
                raise Invalid("database_refused", "it is a view: use --rename-table")
            if job.step is TableStep.APPEND and has_transactions == "NO":
                raise Invalid(
                    "database_refused",
                    "its engine cannot take back rows after an error: change it with ALTER TABLE … "
                    "ENGINE = InnoDB, or write a new table with --rename-table",
                )

    def _stage(self, number: int, job: TableJob, dialect: str) -> TableJob:
        """Make the staging table for a new table."""
        table, new, old = job.table, f"{self._run}_new{number}", f"{self._run}_old{number}"
        types = [self._type_of(table, column, dialect) for column in table.columns]
        with while_writing(table):
            self.ask(f"{define_table(quote_mysql_name, old, table, types)} DEFAULT CHARSET utf8mb4")
            # If the user may not rename tables, this shows before any row is committed.
            self.ask(f"RENAME TABLE {old} TO {new}")
        if job.step is TableStep.REPLACE:
            self._renames.append(f"{job.name} TO {old}")
        self._renames.append(f"{new} TO {job.name}")
        return replace(job, table=replace(table, name=new), name=new)

    def _type_of(self, table: DataTable, column: DataColumn, dialect: str) -> str:
        is_key, kind = column.name in table.key, basic_kind(column.kind)
        is_long = re.match(r"\w*(text|blob)", column.origin)
        if dialect == "mysql" and _ORIGIN.fullmatch(column.origin) and not (is_key and is_long):
            # Old servers would put the present time in the place of NULL.
            is_moment = column.origin.startswith("timestamp") and column.is_nullable
            return f"{column.origin} NULL" if is_moment else column.origin
        declared = TYPES.get(kind, "longtext")
        if kind.startswith("decimal"):
            digits = map(int, re.findall(r"\d+", kind))
            declared = kind if all(map(int.__le__, digits, DECIMAL_MAX)) else "longtext"
        if is_key and declared.startswith("long"):
            # Values of any length cannot be a key. Keys that differ only in case are different.
            length = KEY_CHARS_MAX // len(table.key)
            is_text = declared == "longtext"
            declared = (
                f"varchar({length}) COLLATE utf8mb4_bin" if is_text else f"varbinary({length})"
            )
        if dialect == "mysql" and column.origin:
            self.left_out.append(other_type(table, column, declared))
        return declared

    def encode(self, values: pa.ChunkedArray) -> pa.ChunkedArray:
        kind = values.type
        if pa.types.is_floating(kind) and pc.any(pc.invert(pc.is_finite(values))).as_py():
            raise ValueUnfit(
                "NaN or infinity, which MySQL cannot store: use --as-text, or --nan-as-null for NaN"
            )
        if pa.types.is_timestamp(kind):
            values = values.cast(pa.timestamp(kind.unit))  # The database would refuse a zone.
        return as_text(values) if pa.types.is_temporal(kind) else values

    def load(self, name: str, parts: Iterable[pa.Table]) -> None:
        for rows in parts:
            # The library takes a single percent sign for the place of a value.
            into = f"{name} ({', '.join(map(quote_mysql_name, rows.column_names))})".replace(
                "%", "%%"
            )
            marks = ", ".join("%s" for _ in rows.column_names)
            values = list(zip(*(column.to_pylist() for column in rows.columns), strict=True))
            try:
                with self._connection.cursor(ExactCursor) as cursor:
                    cursor.executemany(f"INSERT INTO {into} VALUES ({marks})", values)
            except pymysql.Error as error:
                fault = _fault(error, is_about_rows=True)
                if error.args[:1] == (DUPLICATE,) and name.startswith(self._run):
                    fault.message += (
                        ". MySQL takes keys such as 'a' and 'a ' for the same: create the table "
                        "with a key of type varbinary, and use --if-exists append"
                    )
                raise fault from None

    def finish(self, jobs: Sequence[TableJob]) -> Mapping[str, tuple[str, ...]]:
        for job, key, before in self._unchecked:
            with while_writing(job.table):
                if key.count_orphans(self.ask) > before:
                    raise refuse_rows(ORPHAN)
        replaced = {self.table_key(job.name) for job in jobs if job.step is TableStep.REPLACE}
        for table, trigger in self.ask(_TRIGGERS) if replaced else ():
            if self.table_key(quote_mysql_name(table)) in replaced:
                self.left_out.append(dropped_along("trigger", trigger))
        return {}

    def close(self) -> None:
        if self._connection.open:
            self._connection.close()


def _fault(error: pymysql.Error, *, is_about_rows: bool) -> AiosError:
    """The library takes most refusals for a lost connection. Texts about rows repeat values."""
    number, told = (*error.args, "", "")[:2]
    if number in LOCKED:
        return table_busy()
    if not error.sqlstate and not isinstance(error, pymysql.DataError):
        return fault_of_mysql(error)
    if (error.sqlstate or "").startswith(("08", "70")):
        return Unavailable("database_silent", f"the database does not answer (error {number})")
    if number in DENIED or not (is_about_rows or str(number) in REASONS):
        return Invalid("database_refused", f"the database refused: {told}")
    column = _COLUMN.search(told)
    return refuse_rows(str(number), column[1] if column else "")

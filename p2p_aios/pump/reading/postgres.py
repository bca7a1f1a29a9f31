"""Reads PostgreSQL. All connections see the same snapshot.

One connection holds a transaction and exports its snapshot. Other connections join it, and read the
parts. They use the driver of Apache Arrow, which is fast. It does not know all types: the others
come as text, and become exact values here.
"""

import re
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final

import psycopg
import pyarrow as pa
from adbc_driver_postgresql import dbapi
from psycopg.conninfo import make_conninfo

from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.pump.dataset import DataColumn, DataTable
from p2p_aios.pump.places import DataPlace
from p2p_aios.pump.ranges import TableKey
from p2p_aios.pump.reading.fitting import fit_table
from p2p_aios.pump.reading.sql import SqlTable, query_table
from p2p_aios.pump.wording import quote_name, quote_query, refuse_rows

CONNECT_S_MAX: Final = 15
DIRECT: Final = {
    "smallint": "int16",
    "integer": "int32",
    "bigint": "int64",
    "real": "float",
    "double precision": "double",
    "boolean": "bool",
    "text": "string",
    "bytea": "large_binary",
    "date": "date32",
    "timestamp without time zone": "timestamp[us]",
    "timestamp with time zone": "timestamp[us, tz=UTC]",
}
"""Types that the driver reads exactly."""
CASTS: Final = {
    **{kind: origin for origin, kind in DIRECT.items() if kind != "string"},
    "time64[us]": "time",
}
"""How a value becomes what the driver reads exactly, also if its type is a domain."""
FORMS: Final = (
    "SELECT set_config('DateStyle', 'ISO', true), set_config('TimeZone', 'UTC', true), "
    "set_config('IntervalStyle', 'postgres', true), set_config('extra_float_digits', '1', true)"
)
"""Makes values as text the same on all connections."""
BEGIN: Final = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY"
TOLD: Final = ("0A", "25", "28", "3D", "3F", "42")
"""Classes of errors whose text speaks about names and SQL, not about values."""
PASSING: Final = ("starting up", "shutting down", "recovery", "too many", "remaining connection")
"""Words of refusals that end by themselves."""
LOST: Final = ("08", "53", "57", "58")
"""Classes of errors after which another attempt can succeed."""
_NUMERIC: Final = re.compile(r"numeric\((\d+),(\d+)\)")
_FRACTION: Final = re.compile(r"(?<=^time)\(\d\)|(?<=^timestamp)\(\d\)")
"""How many digits a time has after its seconds."""
ROWS_PER_PAGE: Final = 64
"""A guess for a table that was never analyzed."""
_DIGITS_MAX: Final = 38
"""Of a decimal number in Arrow."""
_TABLES: Final = """
SELECT c.oid, n.nspname, c.relname, coalesce(obj_description(c.oid, 'pg_class'), ''),
  CASE WHEN c.relkind = 'r' THEN pg_relation_size(c.oid) / current_setting('block_size')::int
    ELSE 0 END,
  greatest(c.reltuples, 0)::bigint, greatest(c.relpages, 1)
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE c.relkind IN ('r', 'p', 'm') AND NOT c.relispartition AND c.relpersistence <> 't'
  AND n.nspname NOT IN ('pg_catalog', 'information_schema')
ORDER BY 2, 3"""
_COLUMNS: Final = """
SELECT attrelid, attname, format_type(atttypid, atttypmod), NOT attnotnull,
  coalesce(col_description(attrelid, attnum), ''),
  CASE WHEN typtype = 'd' THEN format_type(typbasetype, typtypmod) END
FROM pg_attribute JOIN pg_type ON pg_type.oid = atttypid
WHERE attnum > 0 AND NOT attisdropped ORDER BY attrelid, attnum"""
_KEYS: Final = """
SELECT indrelid, indisprimary, array_agg(a.attname::text ORDER BY place)
FROM pg_index i CROSS JOIN unnest(indkey::int2[]) WITH ORDINALITY AS k (attnum, place)
  JOIN pg_attribute a ON a.attrelid = indrelid AND a.attnum = k.attnum
WHERE indisunique AND indisvalid AND indpred IS NULL AND indexprs IS NULL AND place <= indnkeyatts
GROUP BY indexrelid, indrelid, indisprimary HAVING bool_and(a.attnotnull)
ORDER BY indisprimary DESC, indexrelid"""
_CONSTRAINTS: Final = """
SELECT conrelid, pg_get_constraintdef(oid), contype <> 'f' AS is_first FROM pg_constraint
WHERE contype IN ('u', 'f', 'c') AND conrelid <> 0
UNION ALL
SELECT indrelid, CASE WHEN indisunique THEN 'UNIQUE ' ELSE '' END || 'INDEX '
  || substr(pg_get_indexdef(indexrelid), strpos(pg_get_indexdef(indexrelid), ' USING ') + 1), true
FROM pg_index WHERE indisvalid AND NOT EXISTS (
  SELECT FROM pg_constraint WHERE conindid = indexrelid AND contype IN ('p', 'u', 'x'))
ORDER BY 1, 3 DESC, 2"""


class PostgresLink:
    """A PostgreSQL database as an `SqlLink`."""

    dialect = "postgresql"
    sampling = "TABLESAMPLE SYSTEM ({})"
    chance = "random()"

    def __init__(self, place: DataPlace, readers: int) -> None:
        """Raises Invalid(`database_refused`), Unavailable(`database_silent`)."""
        self.readers = readers
        self._control: psycopg.Connection[tuple[Any, ...]] | None = connect(place)
        self._address = _address(self._control.info)
        self._prepare(readers)
        self.ask(BEGIN)
        self.ask(FORMS)
        exported, state, is_standby, system = self.ask(
            "SELECT pg_export_snapshot(), pg_current_snapshot()::text, pg_is_in_recovery(), "
            "(SELECT oid::text FROM pg_database WHERE datname = current_database())"
        )[0]
        # On a standby server, the text does not name all transactions: it may not name one state.
        self.state = f"{system}:{exported if is_standby else state}"
        self._joining = (BEGIN, f"SET TRANSACTION SNAPSHOT '{exported}'", FORMS)

    def _prepare(self, readers: int) -> None:
        self._places = threading.BoundedSemaphore(readers)
        self._opening = threading.Lock()
        self._first: dbapi.Connection | None = None
        self._idle: list[dbapi.Connection] = []

    def __getstate__(self) -> dict[str, Any]:
        """For other machines. They read parts of the same snapshot, and do nothing else."""
        return {"_address": self._address, "_joining": self._joining}

    def __setstate__(self, state: dict[str, Any]) -> None:
        self.__dict__.update(state, _control=None)
        self._prepare(1)

    def ask(self, sql: str) -> list[tuple[Any, ...]]:
        return ask_postgres(self._chief, sql)

    @property
    def _chief(self) -> "psycopg.Connection[tuple[Any, ...]]":
        assert self._control is not None, "other machines only read parts"
        return self._control

    def list_tables(self) -> list[SqlTable]:
        columns, keys = (_grouped(self.ask(sql)) for sql in (_COLUMNS, _KEYS))
        ((path,),) = self.ask("SHOW search_path")
        # Without a path, definitions name other tables with their schema.
        self.ask("SET LOCAL search_path = ''")
        constraints = _grouped(self.ask(_CONSTRAINTS))
        self.ask(f"SET LOCAL search_path = {path or chr(39) * 2}")
        found = []
        for oid, schema, name, comment, pages, rows, known_pages in self.ask(_TABLES):
            unique = keys.get(oid, [])
            primary = tuple(unique[0][1]) if unique and unique[0][0] else ()
            table = DataTable(
                schema,
                name,
                comment,
                tuple(_column(*each) for each in columns.get(oid, [])),
                primary,
                tuple(each[0] for each in constraints.get(oid, [])),
                (),
            )
            origin = f"{self.quote(schema)}.{self.quote(name)}"
            if unique:
                key = TableKey(tuple(map(self.quote, unique[0][1])), is_null_last=True)
                found.append(SqlTable(table, origin, key))
            elif pages:
                density = max(1, rows // known_pages) if rows else ROWS_PER_PAGE
                key = TableKey(("ctid",))
                found.append(
                    SqlTable(table, origin, key, False, pages=pages, rows_per_page=density)
                )
            else:
                found.append(SqlTable(table, origin, None, False))
        return found

    def describe(self, query: str) -> SqlTable:
        try:
            answer = self._chief.execute(f"SELECT * FROM {quote_query(query)} LIMIT 0")
        except psycopg.Error as error:
            raise fault_of_postgres(error) from None
        columns = []
        for each in answer.description or ():
            modifier = "NULL"
            if each.type_code == psycopg.adapters.types["numeric"].oid and each.precision:
                modifier = str((each.precision << 16 | (each.scale or 0)) + 4)
            origin = self.ask(f"SELECT format_type({each.type_code}, {modifier})")[0][0]
            columns.append(_column(each.name, origin, True, ""))
        return query_table(query, columns)

    def fetch(self, sql: str, columns: Sequence[DataColumn]) -> pa.Table:
        try:
            with self._places, self._borrow_reader() as reader, reader.cursor() as cursor:
                cursor.execute(sql)
                found = cursor.fetch_arrow_table()
        except dbapi.Error as error:
            if self._control is not None:
                self.ask("SELECT 1")  # Tells if the connection with the snapshot is lost, too.
            raise _fault_of_reader(error) from None
        return fit_table(found, columns)

    @contextmanager
    def _borrow_reader(self) -> Iterator[dbapi.Connection]:
        """A connection that sees the snapshot. After an error, it is not used again."""
        try:
            reader = self._idle.pop()
        except IndexError:
            reader = self._open_reader()
        try:
            yield reader
        except BaseException:
            reader.close()
            raise
        self._idle.append(reader)

    def _open_reader(self) -> dbapi.Connection:
        with self._opening:
            if self._first is None:
                reader = self._first = dbapi.connect(self._address, autocommit=True)
            else:
                # The driver has read the catalog, which costs as much as 30,000 rows.
                reader = self._first.adbc_clone()
                reader.adbc_connection.set_autocommit(True)
        try:
            for order in self._joining:
                reader.execute(order).close()
        except BaseException:
            reader.close()
            raise
        return reader

    def quote(self, name: str) -> str:
        return quote_name(name)

    def literal(self, column: str, _origin: str) -> str:
        return f"quote_nullable({column}::text)"

    def expression(self, column: DataColumn) -> str:
        name = self.quote(column.name)
        # As text, PostgreSQL would strip the blanks at the end of `character(9)`.
        if column.origin.startswith("character"):
            return name
        return f"{name}::{CASTS.get(column.kind, 'text')} AS {name}"

    def guess_rows(self, table: SqlTable) -> int:
        if table.pages:
            return table.pages * table.rows_per_page
        plan = self.ask(f"EXPLAIN (FORMAT JSON) SELECT 1 FROM {table.origin}")[0][0]
        return int(plan[0]["Plan"]["Plan Rows"])

    def close(self) -> None:
        for reader in self._idle:
            reader.close()
        if self._control is not None:
            self._control.close()


def connect(place: DataPlace) -> "psycopg.Connection[tuple[Any, ...]]":
    """A connection without a transaction. Raises as `PostgresLink`.

    What is missing in the address comes from libpq: PGPASSWORD, ~/.pgpass, PGHOST and so on.
    """
    given: dict[str, Any] = {
        "host": place.host,
        "port": place.port,
        "user": place.user,
        "dbname": place.database,
        "password": place.secret,
        "connect_timeout": CONNECT_S_MAX,
        "application_name": "aios pump",
        **dict(place.options),
    }
    try:
        return psycopg.connect(
            make_conninfo(**{name: value for name, value in given.items() if value}),
            autocommit=True,
        )
    except psycopg.Error as error:
        raise fault_of_postgres(error) from None


def ask_postgres(
    connection: "psycopg.Connection[tuple[Any, ...]]", sql: str, *, is_single: bool = False
) -> list[tuple[Any, ...]]:
    """Run SQL, and return its rows if it has any. Raises as `PostgresLink`.

    is_single: refuse several statements, because a part of the text comes from a dataset.
    """
    try:
        # The protocol for binary answers allows only one statement.
        answer = connection.execute(sql, binary=is_single)
        return answer.fetchall() if answer.description else []
    except psycopg.Error as error:
        raise fault_of_postgres(error) from None


def fault_of_postgres(error: psycopg.Error) -> AiosError:
    """The error for an error of the database. It repeats no values of rows."""
    state, told = error.sqlstate or "", error.diag.message_primary
    if state[:2] in TOLD:
        return Invalid("database_refused", f"the database refused: {told}")
    if state and not isinstance(error, psycopg.OperationalError):
        return refuse_rows(state)
    said = str(error).partition("\n")[0].removeprefix("connection failed: ")
    if "FATAL:" in said and not any(word in said for word in PASSING):
        return Invalid("database_refused", f"the database refused: {said}")
    return Unavailable("database_silent", f"the database does not answer: {said}")


def _fault_of_reader(error: dbapi.Error) -> AiosError:
    """As `fault_of_postgres`, for the other driver."""
    state = error.sqlstate or ""
    if state[:2] in TOLD:
        told = dict(error.details).get(b"PG_DIAG_MESSAGE_PRIMARY", b"").decode(errors="replace")
        return Invalid("database_refused", f"the database refused: {told}")
    if state and state[:2] not in LOST:
        return refuse_rows(state)
    return Unavailable(
        "database_silent", "the connection to the database was lost while a part was read"
    )


def _address(info: psycopg.ConnectionInfo) -> str:
    """The same server for other connections, with the password and the options that libpq found."""
    found = {"host": info.host, "port": info.port, "dbname": info.dbname}
    return str(make_conninfo(info.dsn, password=info.password, **found))


def _column(
    name: str, origin: str, is_nullable: bool, comment: str, base: str | None = None
) -> DataColumn:
    """base: the type that a domain stands for."""
    exact = _FRACTION.sub("", base or origin)
    kind = DIRECT.get(exact, "string")
    if (numeric := _NUMERIC.fullmatch(exact)) and int(numeric[1]) <= _DIGITS_MAX:
        kind = f"decimal128({numeric[1]}, {numeric[2]})"
    elif exact == "time without time zone":
        kind = "time64[us]"
    return DataColumn(name, kind, origin, is_nullable, comment)


def _grouped(rows: Sequence[tuple[Any, ...]]) -> dict[int, list[tuple[Any, ...]]]:
    """Rows by their first column."""
    groups: dict[int, list[tuple[Any, ...]]] = {}
    for first, *rest in rows:
        groups.setdefault(first, []).append(tuple(rest))
    return groups

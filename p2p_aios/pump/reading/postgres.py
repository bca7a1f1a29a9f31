"""Reads PostgreSQL. All connections see the same snapshot.

One connection holds a transaction and exports its snapshot. Other connections join it, and read the
parts. They use the driver of Apache Arrow, which is fast. It does not know all types: the others
come as text, and become exact values here.
"""

import os
import re
import ssl
import threading
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from secrets import token_hex
from typing import Any, Final

import psycopg
import pyarrow as pa
from adbc_driver_postgresql import dbapi
from psycopg import pq
from psycopg.conninfo import make_conninfo

from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.pump.addresses import TLS_ADVICE, DataAddress, is_local
from p2p_aios.pump.reading import postgres_catalog as catalog
from p2p_aios.pump.reading.casting import fit_table
from p2p_aios.pump.reading.lookout import LOCK_S_MAX, Lookout, gave_way, locked_out
from p2p_aios.pump.reading.postgres_catalog import DIRECT
from p2p_aios.pump.reading.sql import PIECE_BYTES, Relation, SqlTable, query_table
from p2p_aios.pump.sql_quoting import quote_name, quote_query, refuse_rows
from p2p_aios.tables.dataset import DataColumn

CONNECT_S_MAX: Final = 15
USUAL_ROOT: Final = "~/.postgresql/root.crt"
"""Where libpq looks for the certificates of issuers."""
CASTS: Final = {
    **{kind: origin for origin, kind in DIRECT.items() if kind != "string"},
    "time64[us]": "time",
}
"""How a value becomes what the driver reads exactly, also if its type is a domain."""
FORMS: Final = (
    "SELECT set_config('DateStyle', 'ISO', true), set_config('TimeZone', 'UTC', true), "
    "set_config('IntervalStyle', 'postgres', true), set_config('extra_float_digits', '1', true), "
    "set_config('bytea_output', 'hex', true)"
)
"""Makes values as text the same on all connections."""
PATIENCE: Final = f"""
SELECT set_config(name, CASE name WHEN 'lock_timeout' THEN '{LOCK_S_MAX}s' ELSE '0' END, true)
FROM pg_settings WHERE name IN (
  'lock_timeout', 'statement_timeout', 'idle_in_transaction_session_timeout', 'transaction_timeout'
)"""
"""Reading may take any time, as with pg_dump. Waiting for a lock may not."""
BEGIN: Final = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY"
ALL_ROWS: Final = "SET LOCAL row_security = off"
"""A query fails instead of giving only the rows that a policy lets through."""
TOLD: Final = ("0A", "25", "28", "3D", "3F", "42", "55")
"""Classes of errors whose text speaks about names and SQL, not about values."""
PASSING: Final = (
    *("starting up", "shutting down", "recovery", "too many", "remaining connection"),
    "terminating connection",
)
"""Words of refusals that end by themselves."""
LOST: Final = ("08", "40", "53", "57", "58")
"""Classes of errors after which another attempt can succeed."""
LOCKED: Final = "55P03"
MISENCODED: Final = ("22021", "22P05")
_SIZE: Final = re.compile(r"\(\d+\)$")
_PADDED: Final = """
WITH RECURSIVE padded AS (
  SELECT 'bpchar'::regtype::oid AS oid
  UNION SELECT t.oid FROM pg_type t JOIN padded ON t.typbasetype = padded.oid
) SELECT format_type(oid, NULL) FROM padded UNION SELECT 'bpchar'"""
"""Types whose values are filled up with blanks."""
_OURS: Final = (
    "SELECT pid FROM pg_stat_activity WHERE application_name = '{}' AND usename = session_user"
)
_WAITING: Final = """
SELECT coalesce(relation::regclass::text, '') FROM pg_locks
WHERE CASE WHEN granted THEN false
  ELSE pg_blocking_pids(pid) && ARRAY({ours}) AND pid NOT IN ({ours}) END"""


class PostgresLink:
    """A PostgreSQL database as an `SqlLink`."""

    dialect = "postgresql"
    sampling = "TABLESAMPLE SYSTEM ({})"
    chance = "random()"
    _lookout: Lookout
    # Other machines have none.
    _control: "psycopg.Connection[tuple[Any, ...]] | None" = None

    def __init__(self, place: DataAddress, readers: int) -> None:
        """Raises Invalid(`database_refused`), Unavailable(`database_silent`)."""
        self.readers = readers
        self._prepare(readers)
        # All connections with this name are of this pump, also those of other machines.
        name = f"aios pump {token_hex(8)}"
        with ExitStack() as opened:
            self._control = connect(place)
            opened.callback(self._control.close)
            self._address = _address(self._control.info)
            self._begin((PATIENCE, FORMS, f"SET LOCAL application_name = '{name}'"))
            opened.enter_context(_watch(self._lookout, opened.enter_context(connect(place)), name))
            self._opened = opened.pop_all()

    def _begin(self, settings: tuple[str, ...]) -> None:
        for order in (BEGIN, *settings):
            self.ask(order)
        self._padded = frozenset(origin for (origin,) in self.ask(_PADDED))
        exported, state, is_standby, system = self.ask(
            "SELECT pg_export_snapshot(), pg_current_snapshot()::text, pg_is_in_recovery(), "
            "(SELECT oid::text FROM pg_database WHERE datname = current_database())"
        )[0]
        # On a standby server, the text does not name all transactions: it may not name one state.
        self.state = f"{system}:{exported if is_standby else state}"
        self._joining = [BEGIN, f"SET TRANSACTION SNAPSHOT '{exported}'", *settings]

    def _prepare(self, readers: int) -> None:
        self._opened = ExitStack()
        self._lookout = Lookout()
        self._places = threading.BoundedSemaphore(readers)
        self._opening = threading.Lock()
        self._first: dbapi.Connection | None = None
        self._idle: list[dbapi.Connection] = []

    def __getstate__(self) -> dict[str, Any]:
        """For other machines. They read parts of the same snapshot, and do nothing else."""
        return {"_address": self._address, "_joining": self._joining, "_padded": self._padded}

    def __setstate__(self, state: dict[str, Any]) -> None:
        self.__dict__.update(state)
        self._prepare(1)

    def ask(self, sql: str) -> list[tuple[Any, ...]]:
        with self._lookout.guarding():
            return ask_postgres(self._chief, sql)

    @property
    def _chief(self) -> "psycopg.Connection[tuple[Any, ...]]":
        assert self._control is not None, "other machines only read parts"
        return self._control

    def list_relations(self) -> list[Relation]:
        return catalog.list_relations(self.ask)

    def open_tables(self, relations: Sequence[Relation]) -> list[SqlTable]:
        self.ask(ALL_ROWS)
        self._joining.append(ALL_ROWS)
        return catalog.open_tables(self.ask, relations)

    def describe(self, query: str) -> SqlTable:
        try:
            answer = self._chief.execute(f"SELECT * FROM {quote_query(query)} LIMIT 0")
        except psycopg.Error as error:
            self._lookout.check()
            raise fault_of_postgres(error) from None
        catalog.check_unreplaced(self.ask)
        columns = []
        for place, column in enumerate(answer.description or ()):
            modifier = "NULL"
            if column.type_code == psycopg.adapters.types["numeric"].oid and answer.pgresult:
                modifier = str(answer.pgresult.fmod(place))
            origin = self.ask(f"SELECT format_type({column.type_code}, {modifier})")[0][0]
            columns.append(catalog.make_column(column.name, origin, True, ""))
        return query_table(query, columns)

    def fetch(self, sql: str, columns: Sequence[DataColumn]) -> Iterator[pa.Table]:
        self._lookout.check()
        try:
            with self._places, self._borrow_reader() as reader, reader.cursor() as cursor:
                cursor.execute(sql)
                # What `fetch_record_batch` returns would lose the SQLSTATE of an error.
                stream = cursor._results.reader
                batches, size = [], 0
                for batch in stream:
                    batches.append(batch)
                    if (size := size + batch.nbytes) >= PIECE_BYTES:
                        yield fit_table(pa.Table.from_batches(batches), columns)
                        batches, size = [], 0
                rest = pa.Table.from_batches(batches, stream.schema)
        except (dbapi.Error, OSError) as error:
            if self._control is not None:
                self.ask("SELECT 1")  # Tells if the connection with the snapshot is lost, too.
            raise _fault_of_reader(error) from None
        yield fit_table(rest, columns)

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
            self._discard(reader)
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
            self._discard(reader)
            raise
        return reader

    def _discard(self, reader: dbapi.Connection) -> None:
        with self._opening:
            if reader is self._first:  # A closed one cannot be cloned.
                self._first = None
            reader.close()

    def quote(self, name: str) -> str:
        return quote_name(name)

    def literal(self, column: str, _origin: str) -> str:
        return f"quote_nullable({column}::text)"

    def expression(self, column: DataColumn) -> str:
        name = self.quote(column.name)
        # As text, PostgreSQL would strip the blanks at the end of `character(9)`.
        if _SIZE.sub("", column.origin) in self._padded:
            return f"{name}::bpchar AS {name}"
        return f"{name}::{CASTS.get(column.kind, 'text')} AS {name}"

    def guess_rows(self, table: SqlTable) -> int:
        if table.pages:
            return table.pages * table.rows_per_page
        plan = self.ask(f"EXPLAIN (FORMAT JSON) SELECT 1 FROM {table.origin}")[0][0]
        return int(plan[0]["Plan"]["Plan Rows"])

    def close(self) -> None:
        for reader in self._idle:
            reader.close()
        self._opened.close()


def _watch(
    lookout: Lookout, connection: "psycopg.Connection[tuple[Any, ...]]", name: str
) -> AbstractContextManager[None]:
    """Watches over the connections with this name."""
    ours = _OURS.format(name)
    connection.prepare_threshold = None  # A pooler may send each question to another session.

    def look() -> None:
        if waiting := ask_postgres(connection, _WAITING.format(ours=ours)):
            raise gave_way(waiting[0][0])

    def let_go() -> None:
        ask_postgres(connection, f"SELECT pg_terminate_backend(pid) FROM ({ours}) AS ours")

    return lookout.watching(look, let_go)


def connect(place: DataAddress) -> "psycopg.Connection[tuple[Any, ...]]":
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
        "client_encoding": "UTF8",
        **dict(place.options),
    }
    given = {name: value for name, value in given.items() if value}
    try:
        return psycopg.connect(make_conninfo(**given | _encryption(given)), autocommit=True)
    except psycopg.Error as error:
        raise fault_of_postgres(error) from None


def _encryption(given: dict[str, Any]) -> dict[str, str]:
    """Verify a server on another machine, unless the user has chosen an sslmode anywhere.

    libpq's own default checks nothing, and goes on without TLS if the server declines it.
    """
    # These are from the environment, or from the service that PGSERVICE names.
    defaults = pq.Conninfo.get_defaults()
    chosen = {
        option.keyword.decode(): os.fsdecode(option.val)
        for option in defaults
        if option.val and (option.val != option.compiled or (option.envvar or b"") in os.environb)
    } | given
    is_here = is_local(chosen.get("hostaddr") or chosen.get("host", ""))
    if chosen.get("sslmode", "" if is_here else "verify-full") != "verify-full":
        return {}
    if "sslrootcert" in chosen or os.path.exists(os.path.expanduser(USUAL_ROOT)):
        return {"sslmode": "verify-full"}
    # Each driver brings an OpenSSL of its own, which may look for `system` in the wrong place.
    return {
        "sslmode": "verify-full",
        "sslrootcert": ssl.get_default_verify_paths().cafile or "system",
    }


def ask_postgres(
    connection: "psycopg.Connection[tuple[Any, ...]]", sql: str
) -> list[tuple[Any, ...]]:
    """Run SQL, and return its rows if it has any. Raises as `PostgresLink`."""
    try:
        answer = connection.execute(sql)
        return answer.fetchall() if answer.description else []
    except psycopg.Error as error:
        raise fault_of_postgres(error) from None


def fault_of_postgres(error: psycopg.Error) -> AiosError:
    """The error for an error of the database. It repeats no values of rows."""
    state, told = error.sqlstate or "", error.diag.message_primary
    if known := _known_fault(state, told or ""):
        return known
    if state and not isinstance(error, psycopg.OperationalError):
        return refuse_rows(state)
    said = str(error).partition("\n")[0].removeprefix("connection failed: ")
    if "FATAL:" not in said and ("certificate" in said or "does not support SSL" in said):
        return Invalid("database_refused", f"the connection is not safe: {said}. {TLS_ADVICE}")
    if "FATAL:" in said and not any(word in said for word in PASSING):
        return Invalid("database_refused", f"the database refused: {said}")
    return Unavailable("database_silent", f"the database does not answer: {said}")


def _fault_of_reader(error: dbapi.Error | OSError) -> AiosError:
    """As `fault_of_postgres`, for the other driver."""
    state, told = "", ""
    if isinstance(error, dbapi.Error):
        state = error.sqlstate or ""
        told = dict(error.details).get(b"PG_DIAG_MESSAGE_PRIMARY", b"").decode(errors="replace")
    if known := _known_fault(state, told):
        return known
    if state and state[:2] not in LOST:
        return refuse_rows(state)
    if state:
        return Unavailable("database_silent", f"the database has ended the reading: {told}")
    return Unavailable(
        "database_silent", "the connection to the database was lost while a part was read"
    )


def _known_fault(state: str, told: str) -> AiosError | None:
    if state == LOCKED:
        return locked_out()
    if state in MISENCODED:
        return Invalid(
            "database_refused",
            "a text cannot be converted between UTF-8 and the encoding of the database; to read "
            "it as bytes, use --query and convert_to(COLUMN, 'SQL_ASCII')",
        )
    if state[:2] in TOLD:
        return Invalid("database_refused", f"the database refused: {told}")
    return None


def _address(info: psycopg.ConnectionInfo) -> str:
    """The same server for other connections, with the password and the options that libpq found."""
    found = {"host": info.host, "port": info.port, "dbname": info.dbname}
    return str(make_conninfo(info.dsn, password=info.password, **found))

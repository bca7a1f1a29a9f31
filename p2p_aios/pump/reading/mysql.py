"""Reads MySQL and MariaDB in one transaction, whose state does not change.

These databases cannot share a state between connections, so one connection reads all parts. It asks
for all values as text, which has all their digits.
"""

import ssl
import threading
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, closing
from secrets import token_hex
from typing import Any, Final

import pyarrow as pa
import pymysql
from pymysql.converters import encoders

from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.pump.addresses import TLS_ADVICE, DataAddress, is_local
from p2p_aios.pump.reading import mysql_catalog as catalog
from p2p_aios.pump.reading.casting import fit_table, no_text
from p2p_aios.pump.reading.lookout import LOCK_S_MAX, Lookout, gave_way, locked_out
from p2p_aios.pump.reading.mysql_catalog import SHAPES, is_binary, make_column, type_word
from p2p_aios.pump.reading.sql import PIECE_BYTES, Relation, SqlTable, naming, query_table
from p2p_aios.pump.sql_quoting import quote_mysql_name, quote_query, refuse_rows
from p2p_aios.system.tls import client_context
from p2p_aios.tables.dataset import DataColumn, Omission

CONNECT_S_MAX: Final = 15
READ_S_MAX: Final = 3600
NUMBERS: Final = (*("tinyint", "smallint", "mediumint", "int", "bigint", "year"), "decimal")
NUMBERED: Final = ("enum", "set", "bit")
"""Types that are sorted by a number, and compared with a text as texts."""
TOLD: Final = (
    *(1044, 1045, 1046, 1049, 1052, 1054, 1060, 1064, 1130, 1142, 1143, 1146, 1227, 1286, 1305),
    *(1242, 1290, 1356, 1370, 1449, 1698, 1792, 1932, 3159),
)
"""Errors that speak about names and permissions, not about values."""
PASSING: Final = (
    *(1021, 1037, 1038, 1040, 1041, 1047, 1053, 1114, 1135, 1152, 1158, 1159, 1160, 1161, 1203),
    *(1213, 1226, 1317, 1927, 1969, 3024, 4031),
)
"""Errors of the server after which another attempt can succeed: it is full, or ended the work."""
CLIENT_ERRORS: Final = range(2000, 3000)
LOCKED: Final = 1205
REBUILT: Final = 1412
NO_TLS: Final = 2026
BATCH_ROWS: Final = 10_000
PROBE_TABLES_MAX: Final = 50
"""Tables that the lookout asks for in one statement."""
SETTINGS: Final = (
    f"SET time_zone = '+00:00', lock_wait_timeout = {LOCK_S_MAX}, sql_auto_is_null = 0, "
    f"sql_select_limit = {2**64 - 1}, sql_big_selects = 1, "
    f"wait_timeout = {READ_S_MAX}, net_write_timeout = {READ_S_MAX} "
    "/*!50708 , max_execution_time = 0 */ /*M!100300 , max_statement_time = 0, "
    "idle_transaction_timeout = 0, idle_readonly_transaction_timeout = 0 */"
)
"""No setting of the server cuts a result short. One comment is for MySQL, one for MariaDB."""
_SERVER: Final = "SELECT @@hostname, @@port"


class MysqlLink:
    """A MySQL or MariaDB database as an `SqlLink`."""

    dialect = "mysql"
    readers = 1
    sampling = ""
    chance = "rand()"

    def __init__(self, place: DataAddress, _readers: int) -> None:
        """Raises Invalid(`database_refused`), Unavailable(`database_silent`)."""
        self._place = place
        self._lock = threading.Lock()
        self._lookout = Lookout()
        self._held: dict[str, str] = {}
        """What stands after FROM, for each table that the transaction has locked."""
        self._guesses: dict[str, int] = {}
        # The database has no name for a state.
        self.state = token_hex(16)
        with ExitStack() as opened:
            self._connection = opened.enter_context(closing(connect_mysql(place)))
            self.ask(SETTINGS)
            self.ask("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ")
            self.ask("START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY")
            opened.enter_context(self._watch(opened.enter_context(closing(connect_mysql(place)))))
            self._opened = opened.pop_all()

    def _watch(self, connection: "pymysql.Connection[Any]") -> AbstractContextManager[None]:
        """Few users may see who waits. So the lookout tries whether it can still read itself."""
        ((session,),), server = self.ask("SELECT connection_id()"), self.ask(_SERVER)

        def is_blocked(names: Sequence[str], seconds: int) -> bool:
            probes = (f"(SELECT 1 FROM {self._held[name]} WHERE 0 LIMIT 0)" for name in names)
            ask_mysql(connection, f"SET lock_wait_timeout = {seconds}")
            try:
                with connection.cursor() as cursor:
                    cursor.execute(" UNION ALL ".join(probes))
            except pymysql.Error as error:
                if error.args[:1] != (LOCKED,):
                    raise fault_of_mysql(error) from None
                return True
            return False

        def look() -> None:
            held = list(self._held)
            for first in range(0, len(held), PROBE_TABLES_MAX):
                names = held[first : first + PROBE_TABLES_MAX]
                if is_blocked(names, 1):
                    raise gave_way(next((name for name in names if is_blocked([name], 0)), ""))

        def let_go() -> None:
            # Behind a proxy, this may be another server, where the number means somebody else.
            if ask_mysql(connection, _SERVER) == server:
                ask_mysql(connection, f"KILL {int(session)}")

        return self._lookout.watching(look, let_go)

    def ask(self, sql: str) -> list[tuple[Any, ...]]:
        with self._lock, self._lookout.guarding():
            return ask_mysql(self._connection, sql)

    def list_relations(self) -> list[Relation]:
        if not self._place.database:
            raise Invalid("data_address_wrong", "name the database: mysql://USER@HOST/DATABASE")
        return catalog.list_relations(self.ask)

    def open_tables(self, relations: Sequence[Relation]) -> list[SqlTable]:
        # In other modes, the server would not understand the literals that it writes.
        self.ask("SET sql_mode = ''")
        left_out = {relation.name: self._hold(relation) for relation in relations}
        tables, self._guesses = catalog.describe_tables(self.ask, left_out)
        return tables

    def _hold(self, relation: Relation) -> tuple[Omission, ...]:
        """Lock a table. Returns what of it cannot be read."""
        name, origin = relation.name, self.quote(relation.name)
        with naming(name):
            self.ask(f"SELECT 1 FROM {origin} LIMIT 0")
        self._held[name] = origin
        left_out = []
        if relation.kind == catalog.VERSIONED:
            left_out.append(Omission("history", name, "read it with --query and FOR SYSTEM_TIME"))
        try:
            self.ask(f"SELECT * FROM {origin} LIMIT 0")
        except Invalid:
            left_out.append(Omission("columns", name, "this user may read only some of them"))
        return tuple(left_out)

    def describe(self, query: str) -> SqlTable:
        origin = quote_query(query)
        try:
            with self._lock, self._connection.cursor() as cursor:
                cursor.execute(f"SELECT * FROM {origin} LIMIT 0")
                types = [(field.name, catalog.type_of(field)) for field in cursor._result.fields]
        except pymysql.Error as error:
            raise fault_of_mysql(error) from None
        self._held[""] = origin
        types = self._exact_types(origin) or types
        return query_table(query, (make_column(name, kind, True, "") for name, kind in types))

    def _exact_types(self, origin: str) -> list[tuple[str, str]]:
        """A result does not tell the length of a text, or the members of an ENUM. A temporary
        table does, if this user may create one."""
        name = f"aios_{token_hex(8)}"
        with closing(connect_mysql(self._place)) as connection:
            try:
                ask_mysql(connection, f"SET lock_wait_timeout = {LOCK_S_MAX}")
                ask_mysql(
                    connection, f"CREATE TEMPORARY TABLE {name} SELECT * FROM {origin} LIMIT 0"
                )
            except AiosError:
                return []
            told = ask_mysql(connection, f"SHOW COLUMNS FROM {name}")
        return [(column, kind) for column, kind, *_ in told]

    def fetch(self, sql: str, columns: Sequence[DataColumn]) -> Iterator[pa.Table]:
        batches, size = [_as_table([], columns)], 0
        try:
            with self._lock:
                self._lookout.check()
                for rows in _stream(self._connection, sql):
                    batches.append(_as_table(rows, columns))
                    if (size := size + batches[-1].nbytes) >= PIECE_BYTES:
                        yield fit_table(pa.concat_tables(batches), columns)
                        batches, size = batches[:1], 0
        except pymysql.Error as error:
            self._lookout.check()
            raise fault_of_mysql(error) from None
        yield fit_table(pa.concat_tables(batches), columns)

    def quote(self, name: str) -> str:
        return quote_mysql_name(name)

    def literal(self, column: str, origin: str) -> str:
        word = type_word(origin)
        if word in NUMBERS:
            return f"ifnull({column}, 'NULL')"
        if word in NUMBERED:
            return f"ifnull(cast({column} AS unsigned), 'NULL')"
        if word == "float":
            return f"ifnull(cast({column} AS double), 'NULL')"
        if is_binary(origin):
            return f"if({column} IS NULL, 'NULL', concat('x', quote(hex({column}))))"
        return f"quote({column})"

    def expression(self, column: DataColumn) -> str:
        name, word = self.quote(column.name), type_word(column.origin)
        if word == "float":  # It would come with six digits.
            return f"cast({name} AS double) AS {name}"
        if column.kind != "string":
            return name
        if word in SHAPES:
            return f"st_astext({name}) AS {name}"
        if word == "bit":
            return f"cast({name} AS unsigned) AS {name}"
        return name

    def guess_rows(self, table: SqlTable) -> int:
        return self._guesses.get(table.table.name, 0)

    def close(self) -> None:
        self._opened.close()


def _stream(connection: "pymysql.Connection[Any]", sql: str) -> Iterator[list[tuple[Any, ...]]]:
    """The rows of a query, without holding all of them."""
    cursor = connection.cursor(pymysql.cursors.SSCursor)
    try:
        cursor.execute(sql)
        while rows := cursor.fetchmany(BATCH_ROWS):
            yield rows
    except UnicodeDecodeError:
        raise no_text("") from None
    finally:
        if not connection.open and cursor._result is not None:
            # The library would try to read the rest, and fail with an error of Python.
            cursor._result.unbuffered_active = False
        cursor.close()


def _as_table(rows: Sequence[tuple[Any, ...]], columns: Sequence[DataColumn]) -> pa.Table:
    """Rows as texts and bytes. Raises Invalid(`value_unfit`)."""
    by_column = zip(*rows, strict=True) if rows else [()] * len(columns)
    arrays = []
    for column, values in zip(columns, by_column, strict=True):
        try:
            arrays.append(
                pa.array(values, pa.large_binary() if "binary" in column.kind else pa.string())
            )
        except pa.ArrowInvalid:
            raise no_text(column.name) from None
    return pa.table(arrays, [column.name for column in columns])


def connect_mysql(place: DataAddress) -> "pymysql.Connection[Any]":
    """A connection that gives all values as text. Raises as `MysqlLink`."""
    given: dict[str, Any] = {
        "unix_socket": place.host if place.host.startswith("/") else None,
        "host": place.host or "localhost",
        "port": place.port or 3306,
        "user": place.user or None,
        "database": place.database or None,
        "password": place.secret.encode(),  # The library would encode text as Latin-1.
        **_encryption(place),
    }
    try:
        return pymysql.connect(
            **{name: value for name, value in given.items() if value is not None},
            charset="utf8mb4",
            conv=dict(encoders),
            autocommit=True,
            connect_timeout=CONNECT_S_MAX,
            read_timeout=READ_S_MAX,
        )
    except pymysql.Error as error:
        raise fault_of_mysql(error) from None


def ask_mysql(connection: "pymysql.Connection[Any]", sql: str) -> list[tuple[Any, ...]]:
    """Run SQL, and return its rows. Raises as `MysqlLink`."""
    try:
        with connection.cursor() as cursor:
            cursor.execute(sql)
            return list(cursor.fetchall())
    except pymysql.Error as error:
        raise fault_of_mysql(error) from None


def _encryption(place: DataAddress) -> dict[str, Any]:
    """The options of an address in the words of PyMySQL. By default, another machine is verified.

    Raises Invalid(`data_address_wrong`).
    """
    options = dict(place.options)
    root = options.get("sslrootcert")
    match options.get("sslmode", "prefer" if is_local(place.host) and not root else "verify-full"):
        case "prefer":
            return {}
        case "disable":
            return {"ssl_disabled": True}
        case "require" if root is None:
            return {"ssl": {"verify_mode": "none", "check_hostname": False}}
        case "require" | "verify-ca" | "verify-full" as mode:
            return {"ssl": _checking(root, checks_name=mode == "verify-full")}
    raise Invalid(
        "data_address_wrong", "sslmode must be disable, prefer, require, verify-ca or verify-full"
    )


def _checking(root: str | None, *, checks_name: bool) -> ssl.SSLContext:
    """PyMySQL's own context checks no name unless it is given a root certificate."""
    try:
        context = client_context(root)
    except OSError:
        raise Invalid(
            "data_address_wrong", f"sslrootcert: {root} is no file with certificates in PEM"
        ) from None
    context.check_hostname = checks_name
    return context


def fault_of_mysql(error: pymysql.Error) -> AiosError:
    """The error for an error of the database. It repeats no values of rows."""
    number, told = (*error.args, "", "")[:2]
    if number in TOLD:
        return Invalid("database_refused", f"the database refused: {told}")
    if number == LOCKED:
        return locked_out()
    if number == REBUILT:
        return Unavailable(
            "database_busy", "the table was replaced just as the pump began: try again"
        )
    cause = getattr(error, "original_exception", None)
    if isinstance(cause, ssl.SSLCertVerificationError):
        return Invalid(
            "database_refused",
            f"the certificate of the server is not accepted: {cause.verify_message.rstrip('.')}. "
            + TLS_ADVICE,
        )
    if number == NO_TLS or isinstance(cause, ssl.SSLError):
        return Invalid(
            "database_refused", f"the connection cannot be encrypted: {cause or told}. {TLS_ADVICE}"
        )
    # Not by its class: PyMySQL calls every error that it does not know operational.
    if number in PASSING or number in CLIENT_ERRORS or isinstance(error, pymysql.InterfaceError):
        why = f": {cause.strerror or cause}" if isinstance(cause, OSError) else ""
        return Unavailable("database_silent", f"the database does not answer (error {number}{why})")
    return refuse_rows(str(number))

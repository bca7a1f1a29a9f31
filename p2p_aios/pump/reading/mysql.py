"""Reads MySQL and MariaDB in one transaction, whose state does not change.

These databases cannot share a state between connections, so one connection reads all parts. It asks
for all values as text, which has all their digits.
"""

import re
import threading
from collections.abc import Sequence
from secrets import token_hex
from typing import Any, Final

import pyarrow as pa
import pymysql
from pymysql.converters import encoders

from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.pump.dataset import DataColumn, DataTable
from p2p_aios.pump.places import DataPlace
from p2p_aios.pump.ranges import TableKey
from p2p_aios.pump.reading.fitting import fit_table
from p2p_aios.pump.reading.sql import SqlTable, query_table
from p2p_aios.pump.wording import quote_mysql_name, quote_query, refuse_rows

CONNECT_S_MAX: Final = 15
READ_S_MAX: Final = 3600
KINDS: Final = {
    "tinyint": "int64",
    "smallint": "int64",
    "mediumint": "int64",
    "int": "int64",
    "bigint": "int64",
    "year": "int64",
    "float": "double",
    "double": "double",
    "date": "date32",
    "datetime": "timestamp[us]",
    "timestamp": "timestamp[us, tz=UTC]",
    **dict.fromkeys(("bit", "binary", "varbinary", "geometry"), "large_binary"),
    **dict.fromkeys(("tinyblob", "blob", "mediumblob", "longblob"), "large_binary"),
}
"""Types by the first word of their name. All others are read as text."""
NUMBERS: Final = (*("tinyint", "smallint", "mediumint", "int", "bigint", "year"), "decimal")
TOLD: Final = (1044, 1045, 1046, 1049, 1054, 1060, 1064, 1142, 1143, 1146, 1698)
"""Errors that speak about names and permissions, not about values."""
BATCH_ROWS: Final = 50_000
_DECIMAL: Final = re.compile(r"decimal\((\d+),(\d+)\)")
_DIGITS_MAX: Final = 38
_COLUMNS: Final = """
SELECT c.table_name, c.column_name, concat(c.column_type,
    if(c.collation_name REGEXP '_(bin|cs)$', ' COLLATE utf8mb4_bin', '')),
  c.is_nullable = 'YES', c.column_comment,
  t.table_comment, t.engine = 'InnoDB', coalesce(t.table_rows, 0)
FROM information_schema.columns c JOIN information_schema.tables t
  ON t.table_schema = c.table_schema AND t.table_name = c.table_name
WHERE c.table_schema = database() AND t.table_type = 'BASE TABLE'
ORDER BY c.table_name, c.ordinal_position"""
_KEYS: Final = """
SELECT table_name, index_name, column_name FROM information_schema.statistics
WHERE table_schema = database() AND non_unique = 0 AND index_name NOT IN (
  SELECT index_name FROM information_schema.statistics AS s WHERE s.table_schema = database()
    AND s.table_name = statistics.table_name AND (s.nullable = 'YES' OR s.sub_part IS NOT NULL))
ORDER BY table_name, index_name <> 'PRIMARY', index_name, seq_in_index"""


class MysqlLink:
    """A MySQL or MariaDB database as an `SqlLink`."""

    dialect = "mysql"
    readers = 1
    sampling = ""
    chance = "rand()"

    def __init__(self, place: DataPlace, _readers: int) -> None:
        """Raises Invalid(`database_refused`), Unavailable(`database_silent`)."""
        self._place = place
        self._lock = threading.Lock()
        self._connection = connect_mysql(place)
        self.ask("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ")
        self.ask("SET time_zone = '+00:00'")
        self.ask("START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY")
        # The database has no name for a state.
        self.state = token_hex(16)
        self._guesses: dict[str, int] = {}

    def ask(self, sql: str) -> list[tuple[Any, ...]]:
        with self._lock:
            return ask_mysql(self._connection, sql)

    def list_tables(self) -> list[SqlTable]:
        keys: dict[str, dict[str, list[str]]] = {}
        for table, index, column in self.ask(_KEYS):
            keys.setdefault(table, {}).setdefault(index, []).append(column)
        columns: dict[str, list[DataColumn]] = {}
        facts = {}
        for name, column, origin, is_nullable, comment, *rest in self.ask(_COLUMNS):
            columns.setdefault(name, []).append(
                _column(column, origin, is_nullable == "1", comment)
            )
            facts[name] = rest
        return [
            self._table(name, columns[name], keys.get(name, {}), *facts[name]) for name in facts
        ]

    def _table(
        self,
        name: str,
        columns: Sequence[DataColumn],
        keys: dict[str, list[str]],
        comment: str,
        is_protected: str,
        rows: str,
    ) -> SqlTable:
        self._guesses[name] = int(rows)
        primary = tuple(keys.get("PRIMARY", ()))
        table = DataTable("", name, comment, tuple(columns), primary, (), ())
        unique = next(iter(keys.values()), None)
        key = TableKey(tuple(map(self.quote, unique)), has_tuples=False) if unique else None
        return SqlTable(table, self.quote(name), key, key is not None, is_protected == "1")

    def describe(self, query: str) -> SqlTable:
        """Types come from a temporary table, because results do not tell them exactly."""
        name = f"aios_{token_hex(8)}"
        try:
            with connect_mysql(self._place) as connection, connection.cursor() as cursor:
                cursor.execute(
                    f"CREATE TEMPORARY TABLE {name} SELECT * FROM {quote_query(query)} LIMIT 0"
                )
                cursor.execute(f"SHOW COLUMNS FROM {name}")
                told = cursor.fetchall()
        except pymysql.Error as error:
            raise fault_of_mysql(error) from None
        return query_table(
            query, (_column(column, origin, True, "") for column, origin, *_ in told)
        )

    def fetch(self, sql: str, columns: Sequence[DataColumn]) -> pa.Table:
        kinds = [pa.large_binary() if "binary" in each.kind else pa.string() for each in columns]
        names = [each.name for each in columns]
        found = [pa.table([pa.array([], kind) for kind in kinds], names)]
        try:
            with self._lock, self._connection.cursor(pymysql.cursors.SSCursor) as cursor:
                cursor.execute(sql)
                while rows := cursor.fetchmany(BATCH_ROWS):
                    values = zip(kinds, zip(*rows, strict=True), strict=True)
                    found.append(pa.table([pa.array(each, kind) for kind, each in values], names))
        except pymysql.Error as error:
            raise fault_of_mysql(error) from None
        return fit_table(pa.concat_tables(found), columns)

    def quote(self, name: str) -> str:
        return quote_mysql_name(name)

    def literal(self, column: str, origin: str) -> str:
        if origin.startswith(NUMBERS):
            return f"ifnull({column}, 'NULL')"
        if "binary" in KINDS.get(_word(origin), ""):
            return f"ifnull(concat('0x', hex({column})), 'NULL')"
        return f"quote({column})"

    def expression(self, column: DataColumn) -> str:
        name = self.quote(column.name)
        # A FLOAT would come with six digits.
        return f"cast({name} AS double) AS {name}" if _word(column.origin) == "float" else name

    def guess_rows(self, table: SqlTable) -> int:
        return self._guesses.get(table.table.name, 0)

    def close(self) -> None:
        self._connection.close()


def connect_mysql(place: DataPlace) -> "pymysql.Connection[Any]":
    """A connection that gives all values as text. Raises as `MysqlLink`."""
    given: dict[str, Any] = {
        "unix_socket": place.host if place.host.startswith("/") else None,
        "host": place.host or "localhost",
        "port": place.port or 3306,
        "user": place.user or None,
        "database": place.database or None,
        "password": place.secret.encode(),  # The library would encode text as Latin-1.
        **_encryption(dict(place.options)),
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


def _encryption(options: dict[str, str]) -> dict[str, Any]:
    """The options of an address in the words of PyMySQL. Without any, it encrypts if it can.

    Raises Invalid(`data_address_wrong`).
    """
    root = options.get("sslrootcert")
    match options.get("sslmode", "verify-full" if root else "prefer"):
        case "prefer":
            return {}
        case "disable":
            return {"ssl_disabled": True}
        case "require" if root is None:
            return {"ssl": {"verify_mode": "none", "check_hostname": False}}
        case "require" | "verify-ca":
            return {"ssl_ca": root, "ssl_verify_cert": True}
        case "verify-full":
            return {"ssl_ca": root, "ssl_verify_cert": True, "ssl_verify_identity": True}
    raise Invalid("data_address_wrong", "sslmode is none of those that PostgreSQL has")


def fault_of_mysql(error: pymysql.Error) -> AiosError:
    """The error for an error of the database. It repeats no values of rows."""
    number, told = (*error.args, "", "")[:2]
    if number in TOLD:
        return Invalid("database_refused", f"the database refused: {told}")
    if isinstance(error, pymysql.OperationalError | pymysql.InterfaceError):
        return Unavailable("database_silent", f"the database does not answer (error {number})")
    return refuse_rows(str(number))


def _word(origin: str) -> str:
    return re.split(r"[ (]", origin, maxsplit=1)[0]


def _column(name: str, origin: str, is_nullable: bool, comment: str) -> DataColumn:
    kind = KINDS.get(_word(origin), "string")
    if kind == "int64" and "unsigned" in origin:
        kind = "uint64"
    if (decimal := _DECIMAL.match(origin)) and int(decimal[1]) <= _DIGITS_MAX:
        kind = f"decimal128({decimal[1]}, {decimal[2]})"
    return DataColumn(name, kind, origin, is_nullable, comment)

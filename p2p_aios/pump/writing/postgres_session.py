"""A connection that writes to PostgreSQL, and what its errors mean."""

import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any, Final

import psycopg

from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.pump.addresses import DataAddress
from p2p_aios.pump.expressions import SqlRefused
from p2p_aios.pump.reading.postgres import connect, fault_of_postgres
from p2p_aios.pump.sql_quoting import quote_text, refuse_rows
from p2p_aios.pump.writing.target import LOCK_S_MAX, in_use, table_busy
from p2p_aios.tables.dataset import Omission

SETTINGS: Final = {
    "standard_conforming_strings": "on",
    "DateStyle": "ISO",
    "IntervalStyle": "postgres",
    "array_nulls": "on",
    "xmloption": "content",
    "statement_timeout": "0",
    "idle_in_transaction_session_timeout": "0",
    "lock_timeout": f"{LOCK_S_MAX}s",
}
"""Values are read as `pump in` wrote them, and a long load is not cut off."""
BUSY: Final = ("55P03", "40001", "40P01")
DEPENDENTS: Final = "2BP01"
OUT_OF_LOCKS: Final = "max_locks_per_transaction"
_COLUMN: Final = re.compile(r"COPY .*?, line \d+, column (.*?): ")


class PostgresSession:
    """Its methods raise Invalid(`database_refused`) and Unavailable(`database_silent`)."""

    def __init__(self, place: DataAddress) -> None:
        self.left_out: list[Omission] = []
        self._connection = connect(place)
        for name, value in SETTINGS.items():
            self.ask(f"SET {name} = '{value}'")

    def ask(self, sql: str) -> list[tuple[Any, ...]]:
        """Run one statement, and return its rows if it has any."""
        try:
            # The protocol for binary answers refuses a second statement.
            answer = self._connection.execute(sql, binary=True, prepare=False)
            return answer.fetchall() if answer.description else []
        except psycopg.Error as error:
            raise _fault(error) from None

    def copy(self, statement: str, blocks: Iterable[memoryview]) -> None:
        try:
            with self._connection.cursor() as cursor, cursor.copy(statement) as copy:
                for block in blocks:
                    copy.write(block)
        except psycopg.Error as error:
            raise _fault(error) from None

    def has_relation(self, name: str) -> bool:
        """Whether a table, view, index or sequence has this name of SQL."""
        return bool(self.ask(f"SELECT to_regclass({quote_text(name)}) IS NOT NULL")[0][0])

    @contextmanager
    def attempt(self, kind: str = "", name: str = "") -> Iterator[None]:
        """If what is done inside is refused, it is undone, and the transaction goes on.

        kind, name: what is then listed as left out.
        """
        self.ask("SAVEPOINT attempt")
        try:
            yield
        except (Invalid, SqlRefused) as refusal:
            self.ask("ROLLBACK TO attempt")
            if kind:
                reason = refusal.message if isinstance(refusal, Invalid) else str(refusal)
                self.left_out.append(Omission(kind, name, reason))
        self.ask("RELEASE attempt")

    def close(self) -> None:
        self._connection.close()


def _fault(error: psycopg.Error) -> AiosError:
    """As `fault_of_postgres`, with what only writers meet."""
    state, told = error.sqlstate or "", error.diag
    if state == DEPENDENTS:
        return in_use((told.message_detail or str(told.message_primary)).splitlines())
    if state in BUSY:
        return table_busy()
    if OUT_OF_LOCKS in (told.message_hint or ""):
        return Unavailable(
            "database_silent",
            f"too many tables for one transaction: raise {OUT_OF_LOCKS}, or use --include",
        )
    if state.startswith(("54", "55")):  # Limits, such as the size of a key.
        return Invalid("database_refused", f"the database refused: {told.message_primary}")
    if state.startswith(("22", "23")):
        column = _COLUMN.search(told.context or "")
        return refuse_rows(state, told.column_name or (column[1] if column else ""))
    return fault_of_postgres(error)

"""Makes the pump give way when somebody waits for a table that it reads.

To read one state, the pump holds a shared lock on its tables. That disturbs no reader and no
writer. But ALTER TABLE or TRUNCATE has to wait for it, and everybody else then waits behind them.
So a thread watches for this on a connection of its own, and ends the pump's other connections.
"""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

from p2p_aios.errors import AiosError, Unavailable
from p2p_aios.tables.names import quoted

POLL_S: Final = 0.5
LOCK_S_MAX: Final = 2
"""How long the pump itself waits for a table."""


class Lookout:
    """Remembers why the pump had to stop."""

    _fault: AiosError | None = None

    @contextmanager
    def watching(self, look: Callable[[], None], let_go: Callable[[], None]) -> Iterator[None]:
        """look: raises if the pump must stop. let_go: frees all locks of the pump at once."""
        ended = threading.Event()
        thread = threading.Thread(target=self._watch, args=(look, let_go, ended), daemon=True)
        thread.start()
        try:
            yield
        finally:
            ended.set()
            thread.join()

    def _watch(
        self, look: Callable[[], None], let_go: Callable[[], None], ended: threading.Event
    ) -> None:
        try:
            while not ended.wait(POLL_S):
                look()
        except AiosError as fault:
            self._fault = fault
            # If this fails, the pump lets go after the statement that it is running.
            with suppress(AiosError):
                let_go()

    def check(self) -> None:
        """Raises the reason, if the pump had to stop."""
        if self._fault is not None:
            raise self._fault.again() from None

    @contextmanager
    def guarding(self) -> Iterator[None]:
        """For a statement. If it fails because the lookout has let go, this raises the reason."""
        self.check()
        try:
            yield
        except AiosError:
            self.check()
            raise


def gave_way(table: str) -> Unavailable:
    """table: the one that somebody has waited for; empty if that is not known."""
    wanted = f"table {quoted(table)}" if table else "the end of its transaction"
    return Unavailable(
        "database_busy",
        f"the pump has stopped, so as not to hold up another session that waited for {wanted}",
    )


def locked_out() -> Unavailable:
    return Unavailable(
        "database_busy", "another session has locked the table, for example to alter it: try later"
    )

"""Decides whose bytes are handled next: first the client that recently had the least work done.

Only one client at a time has a turn. Between two turns, all other tasks of this process can run. So
clients cannot delay these tasks for long, however many clients there are. A client with few calls
does not have to wait behind clients with many.

Source: start-time fair queueing (Goyal, Vin, Cheng 1996). Deviation: a client that was quiet may be
up to `CREDIT` steps ahead of the queue.
"""

from heapq import heappop, heappush
from itertools import count
from typing import Final

import trio

CREDIT: Final = 1024
"""Steps that a client gets at once after a quiet time, for the few calls of a page or a command."""
CLIENTS_MAX: Final = 4096
"""Number of clients that are remembered. If there are more, the one with the oldest turn is
forgotten, and then counts as new."""


class FairQueue:
    """Gives turns to clients. A turn is work without an await. `run` must run all the time."""

    def __init__(self) -> None:
        self._served = 0
        """The highest place in the queue that has had its turn. A place is a number of steps."""
        self._next: dict[str, int] = {}
        """Place of each client's next turn. The client that asked last is last."""
        self._waiting: list[tuple[int, int, trio.Event]] = []
        """By place, then by arrival."""
        self._arrivals = count()
        self._is_taken = False
        self._given = trio.Event()

    def __len__(self) -> int:
        return len(self._next)

    @property
    def waiting(self) -> int:
        """Number of clients' tasks that wait for a turn."""
        return len(self._waiting)

    async def run(self) -> None:
        """Run until cancelled. Ends each turn when all other tasks that were ready have run."""
        while True:
            await self._given.wait()
            self._given = trio.Event()
            self._end()

    async def take(self, client: str, steps: int) -> None:
        """Return when it is this client's turn. The turn lasts until its next await.

        `steps` is the amount of work in this turn. A client with small turns gets more of them.
        """
        place = max(self._served - CREDIT, self._next.get(client, 0))
        self._remember(client, place + steps)
        if not self._is_taken:
            self._give(place)
            await trio.lowlevel.checkpoint()
            return
        turn = trio.Event()
        heappush(self._waiting, (place, next(self._arrivals), turn))
        await turn.wait()

    def _give(self, place: int) -> None:
        self._is_taken = True
        self._served = max(self._served, place)
        self._given.set()

    def _end(self) -> None:
        while self._waiting:
            place, _, turn = heappop(self._waiting)
            if turn.statistics().tasks_waiting:  # else it was cancelled
                turn.set()
                self._give(place)
                return
        # Nobody waits. So clients that have had turns need not stand behind new ones.
        self._next.clear()
        self._is_taken = False

    def _remember(self, client: str, place: int) -> None:
        self._next.pop(client, None)
        self._next[client] = place
        if len(self._next) > CLIENTS_MAX:
            del self._next[next(iter(self._next))]

"""Limits the work that the bytes of each client address can cause.

Work is counted in steps of a few microseconds: a frame, a chunk, a line of a head, or a kibibyte.
After `STEPS_PER_TURN` steps, a client has to wait for its next turn. If a client has caused too
much work, the node reads nothing from it for some time. Then the client's own system stops sending.
"""

from heapq import heappop, heappush
from itertools import count
from typing import Final

import trio

from p2p_aios.codec.hosts import address_group
from p2p_aios.rpc.client_limits import Rates
from p2p_aios.rpc.config import RpcLimits

STEPS_PER_TURN: Final = 32
"""Largest number of steps between two turns. They take about half a millisecond."""
STEPS_PER_CALL: Final = 64
"""Steps that a client may cause for each call that it may make. A normal call needs half of
them."""
ANSWER_STEPS: Final = 16
"""Steps of a turn in which calls are answered."""
CONNECTION_STEPS: Final = 16
HANDSHAKE_STEPS: Final = 64
"""In addition, for TLS."""
REQUEST_STEPS: Final = 8
"""Steps of each request, in addition to the lines of its head."""
BYTES_PER_STEP: Final = 1024
CREDIT: Final = 1024
"""Steps that a client gets at once after a quiet time, for the few calls of a page or a command."""
CLIENTS_MAX: Final = 4096
"""Number of clients that are remembered. If there are more, the one with the oldest turn is
forgotten, and then counts as new."""


class ByteThrottle:
    """Counts the steps of all clients of one server, and gives them turns."""

    def __init__(self, limits: RpcLimits) -> None:
        self._rates = Rates(
            limits.calls_per_s * STEPS_PER_CALL, limits.calls_burst * STEPS_PER_CALL
        )
        self._queue = FairQueue()

    async def run(self) -> None:
        """Must run while clients take turns."""
        await self._queue.run()

    def is_awaited(self) -> bool:
        """Whether a client waits for its turn."""
        return self._queue.waiting > 0

    async def take_turn(self, client: str, steps: int = ANSWER_STEPS) -> None:
        """Let others run, then continue when it is the turn of `client`."""
        await self._queue.take(address_group(client), steps)

    def charge(self, client: str, steps: int) -> float:
        """Count steps. Returns the number of seconds that the client has to wait."""
        return self._rates.owe(client, steps, trio.current_time())


class Visitor:
    """The client of one connection."""

    def __init__(self, throttle: ByteThrottle, host: str) -> None:
        self._throttle = throttle
        self.name = host
        """Whose steps they are: see `Caller.name`."""
        self._steps = 0
        """Steps since its last turn."""
        self.is_exempt = False
        """Whether it has no limits. It still takes turns."""

    async def step(self, steps: int = 1) -> None:
        """Count steps. After `STEPS_PER_TURN`, others get their turn."""
        self._steps += steps
        if self._steps >= STEPS_PER_TURN:
            await self.take_turn()

    async def take_turn(self, steps: int = 0) -> None:
        """Count all steps since the last turn and `steps` more, and wait for the next turn."""
        steps, self._steps = self._steps + steps, 0
        if steps and not self.is_exempt:
            await trio.sleep(self._throttle.charge(self.name, steps))
        await self._throttle.take_turn(self.name, steps)

    def leave(self) -> None:
        """Count the remaining steps. The next connection from the same address may have to wait for
        them."""
        if not self.is_exempt:
            self._throttle.charge(self.name, self._steps)


class FairQueue:
    """Gives turns to clients. A turn is work without an await. `run` must run all the time.

    Only one client at a time has a turn. Between two turns, all other tasks of this process can
    run. So clients cannot delay these tasks for long, however many clients there are. A client with
    few calls does not have to wait behind clients with many.

    Source: start-time fair queueing (Goyal, Vin, Cheng 1996). Deviation: a client that was quiet
    may be up to `CREDIT` steps ahead of the queue.
    """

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

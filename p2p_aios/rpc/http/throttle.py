"""Limits the work that the bytes of each client address can cause.

Work is counted in steps of a few microseconds: a frame, a chunk, a line of a head, or a kibibyte.
After `STEPS_PER_TURN` steps, a client has to wait for its next turn. If a client has caused too
much work, the node reads nothing from it for some time. Then the client's own system stops sending.
"""

from typing import Final

import trio

from p2p_aios.codec.hosts import place_of
from p2p_aios.rpc.config import RpcLimits
from p2p_aios.rpc.http.fair_queue import FairQueue
from p2p_aios.rpc.rates import Rates

STEPS_PER_TURN: Final = 32
"""Largest number of steps between two turns. They take about half a millisecond."""
STEPS_PER_CALL: Final = 64
"""Steps that a client may cause for each call that it may make. A normal call needs half of
them."""
ANSWER_STEPS: Final = 16
"""Steps of a turn in which calls are answered."""
CONNECTION_STEPS: Final = 16
REQUEST_STEPS: Final = 8
"""Steps of each request, in addition to the lines of its head."""
BYTES_PER_STEP: Final = 1024


class ByteThrottle:
    """Counts the steps of all clients of one server, and gives them turns."""

    def __init__(self, limits: RpcLimits) -> None:
        self._rates = Rates(
            limits.calls_per_s * STEPS_PER_CALL, limits.calls_burst * STEPS_PER_CALL
        )
        self._turns = FairQueue()

    async def run(self) -> None:
        """Must run while clients take turns."""
        await self._turns.run()

    def is_awaited(self) -> bool:
        """Whether a client waits for its turn."""
        return self._turns.waiting > 0

    async def take_turn(self, client: str, steps: int = ANSWER_STEPS) -> None:
        """Let others run, then continue when it is the turn of `client`."""
        await self._turns.take(place_of(client), steps)

    def charge(self, client: str, steps: int) -> float:
        """Count steps. Returns the number of seconds that the client has to wait."""
        return self._rates.owe(client, steps, trio.current_time())


class Visitor:
    """The client of one connection."""

    def __init__(self, pace: ByteThrottle, host: str) -> None:
        self._pace = pace
        self._host = host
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
            await trio.sleep(self._pace.charge(self._host, steps))
        await self._pace.take_turn(self._host, steps)

    def leave(self) -> None:
        """Count the remaining steps. The next connection from the same address may have to wait for
        them."""
        if not self.is_exempt:
            self._pace.charge(self._host, self._steps)

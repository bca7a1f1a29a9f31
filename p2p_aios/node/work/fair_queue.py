"""Whose computation is next, when more wait than this node does at once.

Anybody may submit tasks, and judging a round may take from milliseconds to half a minute. In the
order of arrival, a few heavy computations would make all others miss their deadlines. So submitters
share the machine fairly, and heavy computations never take all slots. All kinds of duty that
the validator computes itself share these slots.

Start-time fair queueing (Goyal, Vin and Cheng, 1996): each computation has a start tag, the later
of the queue's virtual time and the end of its submitter's last computation, and ends after its
work. The least end goes first. So a submitter who orders a hundred heavy computations, from one
account or from a hundred, waits behind those who ask for little.

A long computation, the part of a training or of a large model, takes minutes, for which no round
can wait. So long ones have one slot of their own, and at most half of those of other machines.
"""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Final

import trio

from p2p_aios.units import Address

COMPUTED_AT_ONCE: Final = 2
HEAVY_WORK: Final = 1 << 30
"""Steps (`types.workload`) from which on a computation is heavy: about two seconds. One slot is
kept free of those."""


@dataclass(slots=True, eq=False)
class _Ticket:
    start: int
    end: int
    work: int
    is_long: bool
    turn: trio.Event


class FairSlots:
    """The computations that wait, and those that run."""

    def __init__(
        self, at_once: int = COMPUTED_AT_ONCE, further: Callable[[], int] = lambda: 0
    ) -> None:
        """further: how many more slots other machines give now."""
        self._at_once, self._further = at_once, further
        self._waiting: list[_Ticket] = []
        self._running: list[_Ticket] = []
        self._now = 0
        """Virtual time: the greatest start tag of those begun."""
        self._ends: dict[Address, int] = {}
        """End of each submitter's last computation, while it lies ahead."""

    @asynccontextmanager
    async def take(
        self, submitter: Address, work: int, *, is_long: bool = False
    ) -> AsyncIterator[None]:
        """Wait for the turn of a computation of `work` steps; it ends with the block."""
        start = max(self._now, self._ends.get(submitter, 0))
        ticket = _Ticket(start, start + work, work, is_long, trio.Event())
        self._ends[submitter] = ticket.end
        self._waiting.append(ticket)
        self._begin()
        try:
            await ticket.turn.wait()
            yield
        finally:
            # Whoever is cancelled may wait still, or have begun.
            for tickets in (self._waiting, self._running):
                if ticket in tickets:
                    tickets.remove(ticket)
            self._begin()

    def _begin(self) -> None:
        """Give free slots to those whose turn it is."""
        for ticket in sorted(self._waiting, key=lambda ticket: ticket.end):
            if not self._has_room(ticket):
                continue
            self._waiting.remove(ticket)
            self._running.append(ticket)
            self._now = max(self._now, ticket.start)
            ticket.turn.set()
        self._ends = {who: end for who, end in self._ends.items() if end > self._now}

    def _has_room(self, ticket: _Ticket) -> bool:
        further, long = self._further(), [other for other in self._running if other.is_long]
        if ticket.is_long and not long:
            return True
        if ticket.is_long and len(long) > further // 2:
            return False
        at_once = self._at_once + further
        shared = [other for other in self._running if other not in long[:1]]
        heavy = sum(other.work >= HEAVY_WORK for other in shared)
        return len(shared) < at_once and (ticket.work < HEAVY_WORK or heavy < at_once - 1)

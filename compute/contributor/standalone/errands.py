"""Work beside the duties of a worker. It shares their node, their proofs and their nonces."""

import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Final

import trio

from compute.contributor.orders import ProvenOrders
from compute.contributor.standalone import watch
from compute.contributor.standalone.contact import NodeContact
from compute.contributor.standalone.performing import SHOWN_BLOCKS_MIN, DutyPerformer
from compute.contributor.standalone.watch import DutyWatch
from p2p_aios.errors import AiosError, Corrupt, Invalid, Unavailable, first_error
from p2p_aios.params import Params
from p2p_aios.sdk.client import Client
from p2p_aios.system.refusal import reason
from p2p_aios.types.action import Action

SHOWN_S: Final = 3.0
"""A transaction that is in no block after this time and `SHOWN_BLOCKS_MIN` is sent again."""
RETRY_S: Final = 0.1
TOUR_FAILURES: Final = 60
"""Each node is tried only once in this many failures, because the cause may lie elsewhere."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class NodeVisit:
    """What errands use while the contributor is connected to one node."""

    client: Client
    params: Params
    contact: NodeContact
    orders: ProvenOrders
    watch: DutyWatch
    performer: DutyPerformer


class Errand:
    """Sends what is due, until a proof shows it. It outlives the change to another node."""

    def __init__(
        self, name: str, find_due: Callable[[NodeVisit], Awaitable[Action | None]], *, is_free: bool
    ) -> None:
        self._name, self._find_due, self._is_free = name, find_due, is_free
        self._woken = trio.Event()
        self._due: Action | None = None
        self._awaited: tuple[int, float] | None = None
        """Height and time until which the action that was sent may stay unseen."""
        self._failures = 0
        self._told = ""
        self._scope = trio.CancelScope()

    def end(self) -> None:
        self._scope.cancel()

    def wake(self) -> None:
        self._woken.set()

    async def run(self, visit: NodeVisit) -> None:
        """Work until `end` is called. Raises Unavailable(`duty_failed`) to try another node."""
        if not self._scope.cancel_called:
            with trio.CancelScope() as self._scope:
                await self._repeat(visit)

    async def _repeat(self, visit: NodeVisit) -> None:
        self._awaited = None
        while True:
            self._woken, pause_s = trio.Event(), watch.LOOK_S
            try:
                await self._attempt(visit)
                if self._awaited and not self._is_free:  # No event says that it is in a block.
                    waited_s = trio.current_time() - (self._awaited[1] - SHOWN_S)
                    pause_s = min(pause_s, watch.GAP_S + waited_s)
            except OSError as error:
                self._tell(f"cannot use the folder or the privacy accounts: {reason(error)}")
            except (Invalid, Unavailable) as fault:
                self._fail(visit, fault)
                pause_s = min(pause_s, RETRY_S * self._failures**2)
            with trio.move_on_after(pause_s):
                await self._woken.wait()

    async def _attempt(self, visit: NodeVisit) -> None:
        due = await self._find_due(visit)
        if due is None or due != self._due:
            self._due, self._awaited, self._failures, self._told = due, None, 0, ""
        if due is None:
            return
        if self._awaited is None:
            sender = visit.performer.sender
            await sender.send(visit.client, visit.params, due, is_free=self._is_free)
            self._awaited = visit.watch.height + SHOWN_BLOCKS_MIN, trio.current_time() + SHOWN_S
        elif visit.watch.height > self._awaited[0] and trio.current_time() > self._awaited[1]:
            self._awaited = None
            visit.performer.sender.forget_nonce()
            raise Unavailable("transaction_pending", "its transaction is in no block")

    def _fail(self, visit: NodeVisit, fault: Invalid | Unavailable) -> None:
        """The first failure at a node does not count: the work may have ended a moment ago."""
        self._failures += 1
        tried, is_first = divmod(self._failures % TOUR_FAILURES, 2)
        if is_first:
            return
        if 0 < tried < len(visit.contact.urls) and not visit.performer.has_bond_at_stake:
            raise Unavailable("duty_failed", f"{self._name}: {fault}")
        self._tell(str(fault))

    def _tell(self, why: str) -> None:
        if why != self._told:
            log.warning("%s: %s; trying again", self._name, why)
        self._told = why


@asynccontextmanager
async def open_tasks() -> AsyncIterator[trio.Nursery]:
    """A nursery that raises one error of AIOS, instead of a group of them."""
    try:
        async with trio.open_nursery() as nursery:
            yield nursery
    except BaseExceptionGroup as group:
        # Trio repeats a cancellation at the next checkpoint, so an error may take its place.
        if group.split((AiosError, trio.Cancelled))[1] or not group.subgroup(AiosError):
            raise
        raise first_error(group, Corrupt, AiosError) from None

"""The one driver: it carries the effects of the core to the journal, the node and the calculator.

It decides nothing. What differs between the kinds of job, their blobs, is left to a `Carrier`.
"""

from collections import deque
from collections.abc import Awaitable, Callable
from functools import partial
from secrets import SystemRandom
from typing import Protocol

import trio

from compute.sdk.buying.core import messages as m
from compute.sdk.buying.core import pricing
from compute.sdk.buying.core.draw import WorkerDraw
from compute.sdk.buying.core.state import Buyer, Goal, cancelled_batch
from compute.sdk.buying.core.step import rest_s, step, take_effects
from compute.sdk.buying.journal import JournalUnwritable, PartJournal, cancel_request
from compute.sdk.buying.offers import OrderedWork
from compute.sdk.buying.prices import BatchTerms, JobTariff, OnOrder, approve_all
from compute.sdk.buying.signed import submit_again
from compute.sdk.buying.watching import ChainWatch
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import AiosError, Invalid, first_error, require
from p2p_aios.ledger.compute.queries import BatchOffer, BatchOffers, GetOffers
from p2p_aios.progress import ProgressListener
from p2p_aios.sdk.client import Client
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import Address, Hash


class Carrier(Protocol):
    """Makes, moves and judges the blobs of one kind of job."""

    async def prepare(self) -> None:
        """Load what the buyer's goal needs, before its first turn."""

    async def carry(self, effect: m.Effect) -> m.Event | None:
        """Carry out an effect that concerns blobs, and give its answer. Raises AiosError."""


class _Withheld(Exception):
    """The core does not want a transaction sent that was just signed."""


def load_buyer(
    journal: PartJournal, work: OrderedWork, terms: BatchTerms, tariff: JobTariff
) -> Buyer:
    """Make the state of a run that goes on from this journal. Raises Corrupt."""
    return Buyer(work, terms, tariff, journal.read_book(), WorkerDraw(SystemRandom().random))


class Driver:
    """One run of a batch or a training on the network."""

    def __init__(
        self,
        client: Client,
        journal: PartJournal,
        buyer: Buyer,
        carrier: Carrier,
        on_news: ProgressListener,
    ) -> None:
        self.client, self.journal, self.buyer = client, journal, buyer
        self._carrier, self._on_news = carrier, on_news
        self._watch = ChainWatch(client, is_confidential=bool(buyer.terms.confidential))
        self._due: deque[m.Effect] = deque()
        self._nursery: trio.Nursery | None = None
        self._finish: m.Finish | None = None
        self._key: KeyPair | None = None
        self._approve: OnOrder = approve_all

    async def read_offers(self) -> BatchOffers:
        """Read the workers and the validators that accept the job's base."""
        return await self._watch.read_offers(GetOffers(self.buyer.work.spec.fetched_base))

    async def find_workers(
        self, payment: int = 0, account: Address | None = None
    ) -> list[BatchOffer]:
        """List the workers that can take the parts now. Raises as `pricing.find_workers`."""
        offers, self.buyer.now_s = await self.read_offers(), trio.current_time()
        workers = pricing.find_workers(self.buyer, offers, payment, account)
        self.tell_notes()
        return workers

    def tell_notes(self) -> None:
        """Pass on what the core has remarked outside a step, as while it priced a quote."""
        self._dispatch(take_effects(self.buyer))

    async def look(self, goal: Goal = Goal.LOOK) -> None:
        """Bring the journal up to date with one turn, and send nothing."""
        self.buyer.goal = goal
        await self._carrier.prepare()
        await self._supervise(partial(self._take_turn, lambda: False))
        if fault := (self._finish and self._finish.error) or self.buyer.skipped:
            raise fault

    async def run(self, key: KeyPair, approve: OnOrder, on_turn: Callable[[], None]) -> None:
        """Order and collect until the journal has all results. Limits only make it wait.

        Raises Invalid: `job_refunded`, `job_cancelled`, `max_cost_exceeded`, `not_submitter`; as
        `approve` and `find_workers`; and Unavailable if the node fails for long.
        """
        buyer, request = self.buyer, cancel_request(self.journal.path, key.address)
        confidential = buyer.book.active.values() if buyer.terms.confidential else ()
        if others := {order.buyer for order in confidential} - {key.address}:
            why = f"only {format_address(min(others))} can end the open parts; use that --key"
            raise Invalid("not_submitter", why)
        buyer.goal, buyer.account, self._key, self._approve = Goal.BUY, key.address, key, approve
        self.journal.note_bound(buyer.terms.max_cost)
        await self._carrier.prepare()
        if request.exists():  # It may be left over. Whoever still waits asks again.
            request.unlink(missing_ok=True)
            await trio.sleep(buyer.block_s)

        async def take_turns() -> None:
            while True:
                await self._take_turn(request.exists)
                on_turn()
                await trio.sleep(rest_s(buyer))

        await self._supervise(take_turns)
        on_turn()
        if self._finish and self._finish.error:
            raise self._finish.error

    async def wind_up(self, key: KeyPair, approve: OnOrder) -> None:
        """Check and settle the open orders of a cancelled confidential job. Raises as `run`."""
        cancelled = self.buyer.refusal = cancelled_batch()
        try:
            await self.run(key, approve, lambda: None)
        except Invalid as fault:
            if fault is not cancelled:
                raise
        self.journal.note_fact("cancelled", b"1")

    async def _supervise(self, work: Callable[[], Awaitable[None]]) -> None:
        """Wait for the work and for the effects that run beside it, or until `Finish`."""
        try:
            async with trio.open_nursery() as self._nursery:
                await work()
        except BaseExceptionGroup as group:
            raise first_error(group, KeyboardInterrupt, Exception) from None

    async def _take_turn(self, is_stop_asked: Callable[[], bool]) -> None:
        self._hear(m.Tick())
        while self._due:
            if is_stop_asked():
                self._hear(m.StopAsked())
            if self._finish:
                return
            await self._perform(self._due.popleft())

    def _hear(self, event: m.Event) -> None:
        if not self._finish:
            self._dispatch(step(self.buyer, event, trio.current_time()))

    def _dispatch(self, effects: list[m.Effect]) -> None:
        """No other task runs meanwhile, so nothing can follow from a change that is not stored."""
        due = []
        for effect in effects:
            match effect:
                case m.Store(writes):
                    self.journal.store(writes)
                case m.Tell(news):
                    self._on_news(news)
                case m.Finish():
                    self._finish = self._finish or effect
                    require(self._nursery, "it runs").cancel_scope.cancel()
                case m.Fetch() | m.Check() if self.buyer.terms.confidential:
                    require(self._nursery, "it runs").start_soon(self._perform, effect)
                case _:
                    due.append(effect)
        self._due.extendleft(reversed(due))

    async def _perform(self, effect: m.Effect) -> None:
        try:
            answer = await self._ask(effect)
        except JournalUnwritable:
            raise  # The core is now ahead of the disk, and no patience helps against that.
        except AiosError as fault:
            answer = m.Failed(effect, fault)
        if answer is not None:
            self._hear(answer)

    async def _ask(self, effect: m.Effect) -> m.Event | None:
        match effect:
            case m.Look():
                return await self._watch.look(effect)
            case m.ReadMarket() if self.buyer.trials:
                return m.Market(open_trainings=await self._watch.count_trainings())
            case m.ReadMarket():
                return m.Market(await self.read_offers(), await self._watch.read_queue())
            case m.Sign():
                return await self._send(effect)
            case m.Submit(signed):
                await submit_again(self.client, signed)
                return None
        return await self._carrier.carry(effect)

    async def _send(self, sign: m.Sign) -> m.Event | None:
        signings: list[Hash] = []

        def record(signed: CheckedTransaction) -> None:
            if signings:
                self._hear(m.Refused(signings.pop(), None))
            self._approve(sign.payment, sign.fee)
            self._hear(m.Signed(sign, signed.id, signed.raw))
            if not self._due or self._due[0] != m.Submit(signed.raw):
                raise _Withheld
            self._due.popleft()  # The sender submits it when this function has returned.
            signings.append(signed.id)

        sender = self.client.sender(require(self._key, "it buys"))
        try:
            return m.Sent(await sender.send_recorded(sign.action, record))
        except _Withheld:
            return None
        except Invalid as refusal:  # No node has taken it, or the fault were `Unavailable`.
            if not signings:
                raise
            return m.Refused(signings[0], refusal)

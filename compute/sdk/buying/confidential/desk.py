"""Uploads and sends confidential orders, follows them on the chain, and fetches their outputs.

It does not know what the blobs mean. Until the fate of an order is known, only its signed bytes
are sent again.
"""

import math
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

import trio

from compute.sdk.buying.confidential.book import ConfidentialOrder, Judgement, OrderBook, OrderEnd
from compute.sdk.buying.journal import JournalUnwritable
from compute.sdk.buying.outcomes import describe_limit, is_cancelled
from compute.sdk.buying.signed import (
    OPEN_MAX,
    PATIENCE_S,
    RESENDING_BLOCKS,
    find_failure,
    find_job,
    is_void,
    resend,
)
from compute.sdk.buying.watching import ChainWatch
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Invalid, Trait, Unavailable, first_error, require
from p2p_aios.ledger.compute.parts import part_of
from p2p_aios.ledger.compute.queries import JobView
from p2p_aios.ledger.compute.records import JobStatus
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.transit import is_unreachable
from p2p_aios.storage.objects.part_keys import envelope_of
from p2p_aios.types.compute import SubmitJob
from p2p_aios.types.confidential import (
    CHECK_BLOCKS,
    NOT_CHECKED,
    OUTPUT_DOUBTED,
    OUTPUT_WITHHELD,
    CheckStage,
)
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import Address, Cid, Hash

FETCHES_MAX: Final = 8
WORKER_FETCHES_MAX: Final = 2
"""So that a node which does not answer holds up no other."""
UNSERVED_S: Final = 60.0
"""A demand can fine a worker, so its node first gets the time for a restart."""
HURRY_BLOCKS: Final = CHECK_BLOCKS // 2
"""With so few left to dispute a part, the buyer waits for nothing else."""
RENEWING_S: Final = 30.0
"""A node keeps an upload for two minutes without an order, and a large model may take longer."""
_WORKER_CHANGED: Final = ("worker_unfit",)
_REFUNDS: Final = {OUTPUT_DOUBTED: OrderEnd.FOUND_WRONG, OUTPUT_WITHHELD: OrderEnd.WITHHELD}


@dataclass(frozen=True, slots=True)
class OrderNews:
    """An order is signed or has closed, or its output is given up."""

    job: Hash
    failure: str = ""
    """Why it has brought no result."""
    limit: str = ""
    """Set if only a limit of the chain is to blame."""
    view: JobView | None = None
    """Its job, if that has just closed."""


@dataclass
class OrderDesk:
    """The active orders of one run."""

    client: Client
    book: OrderBook
    block_s: float
    make_inputs: Callable[[ConfidentialOrder], Awaitable[Sequence[bytes]]]
    """Encrypts the inputs of an order again."""
    on_news: Callable[[OrderNews], None]
    """What it writes to the journal is stored together with the change of the order."""
    on_unserved: Callable[[Address, str], None]
    """Gets a worker whose output does not come, and a sentence about that."""
    on_upload: Callable[[float], None] = lambda _share: None
    """Gets the progress of the first order's inputs. Later ones find their model at the node."""

    def __post_init__(self) -> None:
        self.views: dict[Hash, JobView] = {}
        """The jobs of the active orders. Their receipts and their ends are proven."""
        self.withheld: set[Hash] = set()
        """The orders whose outputs should be demanded."""
        self.is_cancelled = False
        """Whether somebody has cancelled an order during this run."""
        self._watch, self._height = ChainWatch(self.client), 0
        self._has_uploaded = False
        self._wanted: set[Hash] = set()
        self._lacking: set[Hash] = set()
        self._fetching: dict[Hash, Address] = {}
        self._sent_s: dict[Hash, float] = {}
        self._looked_s: dict[Hash, float] = {}
        self._failing_s: dict[Hash, float] = {}
        """Since when its output does not come, in its present stage."""
        self._awaited_s: dict[Hash, float] = {}
        """Since when this run knows of its output."""

    def stage_of(self, job: Hash) -> CheckStage | None:
        """None unless it is delivered and open."""
        view = self.views.get(job)
        return view.check.stage if view and view.check else None

    def is_urgent(self, job: Hash) -> bool:
        """Tell whether the time to dispute an order runs out."""
        view = self.views.get(job)
        return bool(view and view.check and view.check.until - self._height <= HURRY_BLOCKS)

    def count_open(self, *states: JobStatus | None) -> Counter[Address]:
        """Count the open orders in these states by worker. None: not yet on the chain."""
        known = {job: view.state for job, view in self.views.items()}
        return Counter(it.worker for it in self.book.list_open() if known.get(it.job) in states)

    def forget(self, jobs: Sequence[Hash]) -> None:
        """Drop the views that a transaction has outdated. The next look begins with them."""
        for job in jobs:
            for known in self.views, self._looked_s, self._failing_s:
                known.pop(job, None)

    async def place(
        self,
        key: KeyPair,
        action: SubmitJob,
        blobs: Sequence[bytes],
        held_bytes: int,
        approve: Callable[[], None],
    ) -> bool:
        """Upload inputs, and send their order. False if worker or node have changed meanwhile.

        blobs: the model, and then the rows. Raises as `approve`, `transit.put` and `Client.send`.
        """
        part, signings = part_of(action), list[Hash]()
        envelope = envelope_of(part)

        def record(signed: CheckedTransaction) -> None:
            if signings:  # Another program has taken its nonce.
                self._close(OrderNews(signings.pop()), has_fee=False)
            approve()
            facts = part.part - 1, envelope.worker, action.payment, held_bytes, signed.raw
            with self.book.journal.together():
                self.book.add(ConfidentialOrder(signed.id, *facts))
                self.on_news(OrderNews(signed.id))
            signings.append(signed.id)
            self._wanted.add(signed.id)

        approve()
        await self._upload(dict(zip((*action.inputs[1:], action.inputs[0]), blobs, strict=True)))
        if await self.client.transit.node() != envelope.node:
            return False
        try:
            job = await self.client.sender(key).send_recorded(action, record)
        except Invalid as refusal:  # No node has taken it, or the fault were `Unavailable`.
            is_unfit = refusal.code in _WORKER_CHANGED
            if signings:
                self._close(
                    OrderNews(signings[0], refusal.message if is_unfit else ""), has_fee=False
                )
            if is_unfit:
                return False
            raise
        self._sent_s[job] = trio.current_time()
        return True

    async def look(self) -> None:
        """Follow the orders that have waited longest for it, and send nothing."""
        active, now_s = self.book.active, trio.current_time()
        for known in self.views, self._sent_s, self._looked_s, self._failing_s, self._awaited_s:
            for job in known.keys() - active.keys():
                del known[job]
        for jobs in self.withheld, self._wanted, self._lacking:
            jobs.intersection_update(active)
        orders = sorted(active.values(), key=lambda it: self._looked_s.get(it.job, -math.inf))
        if not (entries := {order.job: order.entry for order in orders[:OPEN_MAX]}):
            return
        self._height = (await self.client.status()).height
        await self._watch.look([*entries.values()])
        for job, entry in entries.items():
            self._looked_s[job] = now_s
            view, before = await self._watch.find(entry), self.views.get(job)
            is_new = view and view.state.is_open and view.receipt != (before and before.receipt)
            if is_new and self.client.trusted:
                view = await find_job(self.client, entry)  # A false one would draw an accusation.
            if view:
                self._follow(job, view)
            elif now_s >= self._sent_s.get(job, -math.inf) + RESENDING_BLOCKS * self.block_s:
                await self._miss(self.book.orders[job])

    async def send_again(self) -> None:
        """Repeat the orders that the chain lacks, with their inputs."""
        orders = [order for order in self.book.list_open() if order.job in self._lacking]
        for order in sorted(orders, key=lambda it: it.entry.read_signed().nonce):
            try:
                for blob in await self.make_inputs(order):
                    await self.client.transit.put(blob)
            except Unavailable as fault:
                # The payments that would make room wait for its nonce.
                if not describe_limit(fault.code):
                    raise
            await resend(self.client, order.entry)
            self._sent_s[order.job] = trio.current_time()
            self._lacking.discard(order.job)

    def list_unfetched(self) -> list[ConfidentialOrder]:
        """List the delivered orders whose outputs are wanted."""
        orders = (it for it in self.book.active.values() if it.is_unchecked and not it.output)
        return [it for it in orders if (view := self.views.get(it.job)) and view.receipt]

    def start_fetches(self, nursery: trio.Nursery) -> None:
        """Fetch outputs in the background. That raises if our own node fails for long."""
        for order in sorted(self.list_unfetched(), key=lambda it: it.job in self._failing_s):
            if self._is_overdue(self.views[order.job]):
                self.withheld.add(order.job)
            busy = [*self._fetching.values()]
            has_turn = len(busy) < FETCHES_MAX and busy.count(order.worker) < WORKER_FETCHES_MAX
            is_demanded = self.stage_of(order.job) is CheckStage.DEMANDED
            if has_turn and not is_demanded and order.job not in self._fetching:
                self._fetching[order.job] = order.worker
                nursery.start_soon(self._fetch_patiently, self.views[order.job])

    async def fetch(self, view: JobView) -> None:
        """Put the output of a delivered order into the journal. Raises as `transit.fetch`."""
        cid = require(view.receipt, "it is delivered").output
        blob = await self.client.transit.fetch(view.id, cid)
        if not (order := self.book.orders[view.id]).is_unchecked:
            return
        if not order.admits(cid, blob):  # A node of AIOS 0.14.0 may serve it.
            raise Unavailable("blob_absent", "an output is larger than a part's", Trait.UNSERVED)
        self.withheld.discard(view.id)
        self.book.keep_output(view.id, cid, blob)

    async def _upload(self, blobs: Mapping[Cid, bytes]) -> None:
        async def renew(cid: Cid) -> None:
            while True:
                await trio.sleep(RENEWING_S)
                await self.client.transit.put(blobs[cid], cid=cid)

        sent, total = 0, sum(map(len, blobs.values()))
        try:
            async with trio.open_nursery() as nursery:
                for cid, blob in blobs.items():
                    if not self._has_uploaded:
                        self.on_upload(sent / total)
                    await self.client.transit.put(blob, cid=cid)
                    sent += len(blob)
                    nursery.start_soon(renew, cid)
                nursery.cancel_scope.cancel()
        except BaseExceptionGroup as group:
            raise first_error(group, KeyboardInterrupt, Exception) from None
        self._has_uploaded = True

    def _is_overdue(self, view: JobView) -> bool:
        """Behind slow fetches, an output may never get the turn to fail before the chain pays."""
        now_s = trio.current_time()
        has_waited = now_s >= self._awaited_s.setdefault(view.id, now_s) + UNSERVED_S
        left = view.check.until - self._height if view.check else math.inf
        return has_waited and left <= HURRY_BLOCKS // 2

    async def _fetch_patiently(self, view: JobView) -> None:
        try:
            await self.fetch(view)
        except Unavailable as fault:
            if describe_limit(fault.code):
                self._failing_s.pop(view.id, None)
            elif self.views.get(view.id) == view and self.book.orders[view.id].is_unchecked:
                self._note_unserved(view, fault)
            await trio.sleep(RESENDING_BLOCKS * self.block_s)
        finally:
            del self._fetching[view.id]

    def _note_unserved(self, view: JobView, fault: Unavailable) -> None:
        order, now_s = self.book.orders[view.id], trio.current_time()
        waited_s = now_s - self._failing_s.setdefault(order.job, now_s)
        is_deleted = not order.is_open and fault.has(Trait.GONE)
        if not (is_deleted or fault.has(Trait.UNSERVED)):
            if waited_s >= PATIENCE_S or isinstance(fault, JournalUnwritable):
                raise fault
            return
        name = format_address(order.worker)
        if is_unreachable(fault):
            self.on_unserved(order.worker, f"your node and that of {name} cannot reach each other")
        elif order.is_open:
            self.on_unserved(order.worker, f"the node of {name} lacks an output that it owes")
        if waited_s < UNSERVED_S and not (is_deleted or self.is_urgent(order.job)):
            return
        if self.stage_of(order.job) is CheckStage.CHECKING:
            self.withheld.add(order.job)
            return
        why = "the chain has paid it unchecked, and its output is no longer to be had"
        if order.is_open:
            why = "its output does not come, but the validators have granted no refund"
        with self.book.journal.together():
            self.book.change(order.job, judgement=Judgement.DISCARDED)
            self.on_news(OrderNews(order.job, why))

    def _follow(self, job: Hash, view: JobView) -> None:
        order = self.book.orders[job]
        if (before := self.views.get(job)) and before.check != view.check:
            self._failing_s.pop(job, None)
        self.views[job] = view
        self._lacking.discard(job)
        if not is_cancelled(view):
            self._wanted.add(job)
        elif job in self._wanted:
            self.is_cancelled = True
        if view.state.is_open or not order.is_open:
            return
        if view.code == NOT_CHECKED:
            self.book.change(job, is_overdue=True)
        end, failure = OrderEnd.PAID, ""
        if view.state is JobStatus.REFUNDED:
            refund = _REFUNDS.get(view.code or "", OrderEnd.REFUNDED)
            end, failure = OrderEnd.STRUCK if view.struck else refund, f"refunded with {view.code}"
        self._close(OrderNews(job, failure, describe_limit(view.code), view), end)

    async def _miss(self, order: ConfidentialOrder) -> None:
        if not order.is_open:
            return  # This node is behind.
        if not await is_void(self.client, order.entry):
            self._lacking.add(order.job)
            return
        news = OrderNews(order.job, "its order has expired", "an order has got into no block")
        if (code := await find_failure(self.client, order.entry)) is not None:
            news = OrderNews(order.job, f"its order has failed with {code}", describe_limit(code))
        self._close(news, has_fee=code is not None)

    def _close(
        self, news: OrderNews, end: OrderEnd = OrderEnd.REFUNDED, *, has_fee: bool = True
    ) -> None:
        with self.book.journal.together():
            self.book.close(news.job, end, has_fee=has_fee)
            self.on_news(news)

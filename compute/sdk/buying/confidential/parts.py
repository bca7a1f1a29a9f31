"""Runs a confidential job: keeps workers busy, has their outputs checked, and settles all orders.

One loop reads the chain and sends. Outputs are fetched and checked beside it. A run that has to
give up first ends its open orders, since the chain would pay them unchecked.
"""

from abc import abstractmethod
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import cached_property, partial
from pathlib import Path
from typing import Final

import trio

from compute.batch.encryption import EncryptedModel, PartCipher
from compute.sdk.buying.confidential.book import ConfidentialOrder, Judgement, OrderEnd, dispute_of
from compute.sdk.buying.confidential.desk import HURRY_BLOCKS, OrderDesk, OrderNews
from compute.sdk.buying.confidential.draw import WorkerDraw
from compute.sdk.buying.confidential.plan import ConfidentialPlan
from compute.sdk.buying.confidential.results import OrderResults
from compute.sdk.buying.confidential.settling import OrderSettler, describe_verdict
from compute.sdk.buying.offers import find_takers
from compute.sdk.buying.orders import ANY_ROWS, JUDGING, ORDERS_MAX, cancelled_batch
from compute.sdk.buying.outcomes import (
    FULL_STORE,
    describe_decline,
    describe_limit,
    had_no_turn,
    is_cancelled,
)
from compute.sdk.buying.prices import OnOrder
from compute.sdk.buying.signed import OPEN_MAX, PATIENCE_S
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Invalid, Unavailable, first_error, require
from p2p_aios.ledger.compute.parts import encode_part
from p2p_aios.ledger.compute.queries import BatchOffer
from p2p_aios.ledger.compute.records import JobStatus
from p2p_aios.types.compute import SubmitJob, WorkerCondition
from p2p_aios.types.confidential import CheckStage
from p2p_aios.types.transit import HELD_BYTES_MAX
from p2p_aios.units import Address, Amount, Hash

ACTIVE_MAX: Final = 4 * OPEN_MAX
UNCONFIRMED_MAX: Final = 48
"""Orders that are in no block yet. They leave room at the node for payments and disputes."""
TRANSIT_BYTES: Final = HELD_BYTES_MAX * 3 // 4
"""For the model, the rows and the outputs of all open orders. A brought model comes on top."""
ORDERING_S: Final = 2.0
"""After so long a series of uploads, the results are collected."""
OFFERS_PER_S: Final = 100
"""With more workers, their offers are read less often."""
_UNDELIVERED: Final = (None, JobStatus.QUEUED, JobStatus.ASSIGNED)


class ConfidentialOrders(ConfidentialPlan):
    """One run of a confidential batch or training on the network."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self._draw = WorkerDraw()
        self._is_checking = False
        self._is_crowded = False
        """Whether the last order has waited in vain on the chain. Waiting here costs no fees."""

    @property
    @abstractmethod
    def group_rows(self) -> int:
        """How many rows share a key."""

    @property
    @abstractmethod
    def _results(self) -> OrderResults: ...

    @abstractmethod
    def _prepare_check(self) -> None:
        """Load what the check of a part needs, in a thread."""

    @abstractmethod
    def _least_payment(self, number: int) -> int:
        """Give what the bond of a part's worker must cover in any case."""

    @abstractmethod
    def _encrypt_model(self, number: int) -> EncryptedModel:
        """Make the blobs that a part needs beside its rows, in a thread."""

    @abstractmethod
    def _encrypt_rows(self, cipher: PartCipher) -> bytes:
        """Make the first input of an order, in a thread."""

    @abstractmethod
    def _count_held(self, number: int) -> int:
        """Estimate what nodes hold for an order, beside its first input and `model`."""

    @abstractmethod
    def _draw_workers(
        self, number: int, fitting: Sequence[BatchOffer], count: int, may_queue: bool
    ) -> list[BatchOffer]:
        """Choose so many workers for a part. Empty while it has to wait."""

    @cached_property
    def _desk(self) -> OrderDesk:
        return OrderDesk(
            self._client,
            self.book,
            self._block_s,
            self._make_inputs,
            self._hear,
            self._avoid,
            self._show_upload,
        )

    @cached_property
    def _settler(self) -> OrderSettler:
        return OrderSettler(self._desk, self.job_key, self.choices.may_dispute, self._tell)

    @property
    def phase(self) -> str:
        stages = {self._desk.stage_of(job) for job in self.book.active}
        is_disputed = stages & {CheckStage.ACCUSED, CheckStage.DEMANDED}
        is_held_up = is_disputed and None not in stages
        return JUDGING if is_held_up else super().phase

    def count_unordered(self, number: int) -> int:
        return self._results.count_unordered(number)

    async def read_later_fees(self) -> int:
        defences = sum(map(self.count_defence, self.book.list_open()))
        return defences + self.paying_fee * len(self._settler.list_unpaid())

    async def collect(self) -> None:
        await self.price_accusation()
        await self._settler.look()
        for _ in range(0, len(self.book.active), OPEN_MAX):
            await self._desk.look()

    async def collect_results(self) -> None:
        await self.collect()
        faults: dict[Address, Unavailable] = {}
        for order in self._desk.list_unfetched():
            try:
                if order.worker not in faults:
                    await self._desk.fetch(self._desk.views[order.job])
            except Unavailable as fault:
                faults[order.worker] = fault
        await self._check_fetched(lambda _job: True)
        if faults:
            raise faults.popitem()[1]

    async def run(
        self, key: KeyPair, on_rows: Callable[[int, int], None], approve: OnOrder
    ) -> None:
        if others := {order.buyer for order in self.book.active.values()} - {key.address}:
            why = f"only {format_address(min(others))} can end the open parts; use that --key"
            raise Invalid("not_submitter", why)
        await self.price_accusation()
        if self._needs_check():
            # A machine that cannot check must find that out before it pays.
            await trio.to_thread.run_sync(self._prepare_check)
        try:
            async with trio.open_nursery() as nursery:
                step = partial(self._step, nursery, key, approve)
                await self._take_steps(key, step, on_rows, PATIENCE_S)
                nursery.cancel_scope.cancel()
        except BaseExceptionGroup as group:
            raise first_error(group, KeyboardInterrupt, Exception) from None

    async def wind_up(self, key: KeyPair, approve: OnOrder) -> None:
        """Check and settle the open orders of a cancelled batch. Raises as `run`."""
        self._refusal = cancelled_batch()
        try:
            await self.run(key, lambda *_: None, approve)
        except Invalid as fault:
            if fault is not self._refusal:
                raise

    @property
    def _is_idle(self) -> bool:
        return not (self.book.active or self._settler.pending)

    async def _step(
        self, nursery: trio.Nursery, key: KeyPair, approve: OnOrder, request: Path
    ) -> None:
        desk, settler = self._desk, self._settler
        if request.exists():
            raise cancelled_batch()
        await settler.look()
        await desk.look()
        if desk.is_cancelled:
            self._refusal = self._refusal or cancelled_batch()
        desk.start_fetches(nursery)
        if not self._is_checking:
            self._is_checking = True
            nursery.start_soon(self._check_fetched, self._cannot_wait)
        await desk.send_again()
        await settler.send_again()
        await settler.settle(key, approve, may_gather=self._may_gather())
        if not (self._refusal or self._pacing.is_waiting):
            try:
                await self._order_more(key, approve)
            except Invalid as refusal:
                self._refusal = refusal

    def _needs_check(self) -> bool:
        is_checking = self.choices.row_share or self.choices.twice
        return bool(is_checking and self._results.list_unordered(1))

    def _may_gather(self) -> bool:
        """Tell whether more payments will follow, and no order waits for their room."""
        is_more = any(order.is_unchecked for order in self.book.active.values())
        is_more = is_more or bool(self._results.list_unordered(1) and not self._refusal)
        return is_more and self._load() < 1 / 2 and not self._pacing.is_waiting

    def _cannot_wait(self, job: Hash) -> bool:
        is_alone = self._refusal and self.count_unordered(self.book.orders[job].number)
        return bool(is_alone) or self._desk.is_urgent(job)

    async def _check_fetched(self, cannot_wait: Callable[[Hash], bool]) -> None:
        while orders := self._results.find_checkable(cannot_wait):
            first = orders[0]
            if first.worker in self.book.liars and not self._settler.wants_evidence(first):
                self.book.change(first.job, judgement=Judgement.DISCARDED)
            else:
                await self._results.check(orders)
        self._is_checking = False

    def _load(self) -> float:
        """Measure the open orders against the tightest of their limits. 1 is full."""
        if not (orders := self.book.list_open()):
            return 0
        held = sum(order.held_bytes for order in orders)
        if not self.model.spec.brought_mib:
            held += sum(map(len, self.model.blobs))
        parts = [self._journal.parts[n] for n in {it.number for it in orders if it.is_unchecked}]
        checking_ms = sum(it.work_ms * self._results.share_checked(it.rows) for it in parts)
        return max(
            len(orders) / ACTIVE_MAX,
            held / TRANSIT_BYTES,
            checking_ms / (1000 * self._block_s * HURRY_BLOCKS / 2),
        )

    async def _order_more(self, key: KeyPair, approve: OnOrder) -> None:
        """Fill the free places. Raises Invalid if the batch cannot go on."""
        draw, desk, now_s = self._draw, self._desk, trio.current_time()
        if not (numbers := self._results.list_unordered(OPEN_MAX)):
            return
        if now_s >= draw.read_s + len(draw.workers) / OFFERS_PER_S:
            least = self._least_payment(numbers[0])
            own = desk.count_open(JobStatus.ASSIGNED), desk.count_open(JobStatus.DELIVERED)
            draw.update(await self.find_workers(least, key.address), *own, now_s)
        end_s = trio.current_time() + ORDERING_S
        for number in numbers:
            draw.undelivered = desk.count_open(*_UNDELIVERED)
            draw.unpaid = desk.count_open(*_UNDELIVERED, JobStatus.DELIVERED)
            if trio.current_time() >= end_s or desk.count_open(None).total() >= UNCONFIRMED_MAX:
                return
            if not any(map(draw.has_place, draw.workers)):
                break
            # A copy is paid, and so makes room, only after the other one.
            if self._load() >= 1 and not self._results.list_copies(number):
                continue
            if not await self._order_part(key, approve, number):
                break
        if self._is_idle and draw.read_s >= now_s and not self._pacing.is_waiting:
            # The chain's queue would otherwise take every place that becomes free.
            await self._order_part(key, approve, numbers[0], may_queue=not self._is_crowded)
            if self._is_idle:
                self._tell("the job waits, because its workers are busy or have stopped")

    async def _order_part(
        self, key: KeyPair, approve: OnOrder, number: int, *, may_queue: bool = False
    ) -> bool:
        """Order the copies that a part lacks, if it can. False if later parts must wait too."""
        workers = self._draw.workers
        order = self.write_order(number, ANY_ROWS, workers)
        drawn = self._choose(number, find_takers(workers, order.payment), may_queue)
        for offer in drawn:
            if not await self._order(key, approve, number, order, offer):
                return False
        return bool(drawn) or self.choices.twice

    def _choose(
        self, number: int, takers: Sequence[BatchOffer], may_queue: bool
    ) -> list[BatchOffer]:
        """Draw the workers that a part lacks. Raises Invalid(`job_refunded`)."""
        count, failures = self.count_unordered(number), self._failures[number]
        barred = self.book.liars | {order.worker for order in self._results.list_copies(number)}
        running = (offer for offer in takers if offer.condition is not WorkerCondition.STOPPED)
        fitting = [offer for offer in running if offer.address not in barred]
        if not 0 < count <= len(fitting):
            return []  # The next offers tell whether enough are left.
        present = self.present(fitting)
        if failures >= ORDERS_MAX * (3 if len(present) >= count else 1):
            raise self._give_up(number)
        fitting = present if len(present) >= count else fitting
        return self._draw_workers(number, fitting, count, may_queue)

    async def _order(
        self, key: KeyPair, approve: OnOrder, number: int, order: SubmitJob, offer: BatchOffer
    ) -> bool:
        """Encrypt a part for one worker, and send it. False if that has to wait."""
        client, contact = self._client, require(offer.contact, "it takes confidential parts")
        (chain, _), node = await client.chain(), await client.transit.node()
        envelope = offer.address, contact.key, node, self.group_rows
        model = await trio.to_thread.run_sync(self._encrypt_model, number)
        part = self.job_key.address(replace(self._arguments(number), spec=model.spec), *envelope)
        cipher = PartCipher(part, self.job_key.part_key(chain, key.address, part))
        rows = await trio.to_thread.run_sync(self._encrypt_rows, cipher)
        order = replace(order, inputs=(cid_of(rows), *part.spec.blobs), arguments=encode_part(part))
        later = await self.read_later_fees()
        agree = partial(approve, order.payment, Amount(self.highest_fee(order) + later))
        held = len(rows) + self._count_held(number)
        try:
            return await self._desk.place(key, order, (*model.blobs, rows), held, agree)
        except Unavailable as fault:
            if describe_limit(fault.code):
                await self.require_room(len(rows))  # The quote knows only the average part.
            if describe_limit(fault.code) != FULL_STORE:
                raise
            self._pacing.pause("the node has no room for more open parts")
            return False

    async def _make_inputs(self, order: ConfidentialOrder) -> Sequence[bytes]:
        rows = await trio.to_thread.run_sync(self._encrypt_rows, self._results.cipher_of(order))
        model = await trio.to_thread.run_sync(self._encrypt_model, order.number)
        return (*model.blobs, rows)

    def _avoid(self, worker: Address, why: str) -> None:
        self._missed_s[worker] = trio.current_time()
        self._tell(f"{why}; further parts go to other workers, if there are any")

    def _hear(self, news: OrderNews) -> None:
        order, view = self.book.orders[news.job], news.view
        number, name = order.number, format_address(order.worker)
        self._results.update(number)
        if view and (dispute := dispute_of(order)):
            self._tell(describe_verdict(dispute))
        elif view and order.end is OrderEnd.PAID and order.worker in self.book.liars:
            self._tell(f"{name} is paid although it has cheated, since it has no verdict")
        if news.limit:
            self._pacing.pause(news.limit)
        elif view:
            self._pacing.resume()
            self._is_crowded = had_no_turn(view)
        is_excused = news.limit or order.worker in self.book.liars or (view and is_cancelled(view))
        if is_excused or not news.failure:
            return
        self._missed_s[order.worker] = trio.current_time()
        self._failures[number] += 1
        self._causes[number] = news.failure
        for decline in view.declined if view else ():
            self._declined.setdefault(number, []).append(decline)
            self._tell(describe_decline(decline, f"part {number + 1}"))
        if view and view.code == "deadline_missed":
            self._doublings = max(self._doublings, self._failures[number])
            self._tell(f"{name} has not delivered part {number + 1} in time")
        if self.count_unordered(number):
            self._tell(f"part {number + 1} must be ordered again ({news.failure})")

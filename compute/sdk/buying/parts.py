"""Orders the parts of a public batch, and collects their results.

A part is signed anew only if its job was refunded, its result is useless, or its transaction can
never be included. Until that is known, only the same bytes are sent again.
"""

import math
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

import trio

from compute.batch.parts import PartCodec
from compute.sdk.buying.limits import LimitForecast, check_rows, check_size
from compute.sdk.buying.offers import find_takers
from compute.sdk.buying.orders import (
    ANY_ROWS,
    JUDGING,
    ORDERS_MAX,
    BatchOrders,
    cancelled_batch,
    name_public,
)
from compute.sdk.buying.orders import AVOIDING_S as AVOIDING_S
from compute.sdk.buying.orders import LOOKS_PER_BLOCK as LOOKS_PER_BLOCK
from compute.sdk.buying.outcomes import (
    FULL_QUEUE,
    describe_decline,
    describe_limit,
    had_no_turn,
    is_cancelled,
    lacks_inputs,
)
from compute.sdk.buying.prices import OnOrder
from compute.sdk.buying.signed import (
    OPEN_MAX,
    PATIENCE_S,
    RESENDING_BLOCKS,
    find_failure,
    is_void,
    resend,
)
from compute.sdk.buying.watching import read_queue
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.parts import encode_part, part_of
from p2p_aios.ledger.compute.queries import BatchOffer, JobView
from p2p_aios.ledger.compute.records import JOBS_OPEN_MAX, JobDecline, JobStatus
from p2p_aios.types.batches import AVOIDED_MAX
from p2p_aios.types.compute import SubmitJob
from p2p_aios.types.retention import UPLOAD_BYTES_MIN
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import Address, Amount, Cid, Hash

ORDERING_S: Final = 5.0
"""After so long a series of uploads, the results are collected."""
_CHEATED: Final = "its worker has cheated"


class PartOrders(BatchOrders):
    """One run of a public batch on the network."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self._late: set[Address] = set()
        self._told_declines: set[JobDecline] = set()
        self._seen_declines: Counter[int] = Counter()
        self._lost_inputs: set[int] = set()
        """The open parts whose rows must be uploaded again."""
        self._sent_s: dict[int, float] = {}
        self._placed: set[int] = set()
        """The parts that had a worker at the last look."""
        self._delivered: set[int] = set()
        """Those of them that were being audited."""
        self._chain_avoids = self.tariff.version >= 4
        self._unserved_s: dict[Hash, float] = {}
        self._has_new_struck = bool(self._struck)
        self._allows_columns = self.allows_columns and self.tariff.version >= 5
        self._crowded: set[int] = set()
        """The parts whose last order has waited in vain for a worker."""
        self._full_until_s = -math.inf
        """The workers are not read again before that, unless a part ends."""
        self._wanted: set[int] = set()
        """The open parts that were not cancelled before this run."""
        self._is_cancelled = False

    @property
    def model_blobs(self) -> dict[Cid, bytes]:
        """What each part needs beside its rows."""
        return dict(zip(self._chosen.spec.blobs, self._chosen.blobs, strict=True))

    @property
    def phase(self) -> str:
        is_held_up = self._delivered and self._delivered >= self._journal.open_parts
        return JUDGING if is_held_up else super().phase

    def open_parts(self) -> list[int]:
        """List the parts that are ordered, and whose results are still missing."""
        return sorted(self._journal.open_parts)

    def count_unordered(self, number: int) -> int:
        return int(not self._journal.parts[number].job)

    def count_unpaid(self, number: int) -> int:
        """A paid part whose result has not come yet is ordered again if that stays so."""
        return int(not self._journal.parts[number].signed)

    def describe_readers(self, *, is_private: bool) -> tuple[str, ...]:
        weights = ", and the model with its weights" if self._chosen.blobs else ""
        brought = "This job publishes your model; --confidential encrypts it."
        return (
            f"{name_public(is_private=is_private)} can read and keep the model's inputs and its "
            f"outputs{weights}. Other columns stay here.",
            *([brought] if self._chosen.spec.brought_mib else []),
        )

    async def check_limits(self, account: Address, warn: Callable[[str], None]) -> LimitForecast:
        journal, spool = self._journal, self._spool
        if not (unordered := [*filter(self.count_unordered, range(len(journal.parts)))]):
            return LimitForecast()
        share = check_size(journal, spool, unordered, self._chosen.spec, self._chosen.blobs, warn)
        in_columns = self.takes_columns(self.affordable(await self.find_workers(0, account)))
        return await check_rows(
            *(self._client, self.tariff.params, self.model_blobs, warn),
            sizes=(len(self.encode_rows(number, in_columns)) for number in unordered),
            parts=len(unordered),
            rows=math.ceil(share * spool.sent_bytes(in_columns)),
            results=math.ceil(share * spool.result_bytes),
        )

    def takes_columns(self, takers: Sequence[BatchOffer]) -> bool:
        """Tell whether rows can travel in columns without shutting out one of these workers."""
        offers, engine = self._watch.offers, self._chosen.spec.engine
        if not (offers and self._allows_columns and self._spool.has_columns):
            return False
        lists = (offers.engines, *(offer.engines for offer in self.present(takers) or takers))
        return all(any(listed.covers(engine) for listed in engines) for engines in lists)

    def highest_fee(self, order: SubmitJob) -> Amount:
        """Bound the fee of an order in either layout, since workers come and go after a quote."""
        if self._allows_columns and self._spool.has_columns:
            order = replace(order, arguments=encode_part(replace(part_of(order), in_columns=True)))
        return self.tariff.fee(order)

    def encode_rows(self, number: int, in_columns: bool) -> bytes:
        """Make the blob with the rows of a part."""
        part = replace(self._arguments(number), in_columns=in_columns)
        rows = self._spool.rows(self._journal.first_row(number), part.rows)
        return PartCodec(part).encode_rows(rows)

    def write_order(self, number: int, rows: Cid, workers: Sequence[BatchOffer]) -> SubmitJob:
        order, takers = self._price(number, rows, workers)
        avoided, in_columns = self._avoided(number, takers), self.takes_columns(takers)
        part = replace(self._arguments(number), avoided=avoided, in_columns=in_columns)
        return replace(order, arguments=encode_part(part))

    def _avoided(self, number: int, workers: Sequence[BatchOffer]) -> tuple[Address, ...]:
        """Where the chain avoids a worker, the order does not: the worker may return meanwhile."""
        wanted = {offer.address for offer in self.present(workers) or workers}
        absent = [offer.address for offer in workers if offer.address not in wanted]
        if self._chain_avoids:
            absent = [address for address in absent if address in self._missed_s]
        # Declining is free, so a few workers could otherwise use up all orders of a part.
        decliners = wanted & {decline.worker for decline in self._declined.get(number, ())}
        unwilling = sorted(decliners) if decliners != wanted else []
        return (*sorted(self._struck), *unwilling, *absent)[:AVOIDED_MAX]

    async def run(
        self, key: KeyPair, on_rows: Callable[[int, int], None], approve: OnOrder
    ) -> None:
        await self._take_steps(key, partial(self._step, key, approve), on_rows, PATIENCE_S)

    async def _step(self, key: KeyPair, approve: OnOrder, request: Path) -> None:
        def check() -> None:
            if not self._has_all_results and (self._is_cancelled or request.exists()):
                raise cancelled_batch()

        check()
        lacking = await self.collect(check)
        check()
        await self._send_again(lacking)
        if not (self._refusal or self._pacing.is_waiting):
            await self._order_more(key, approve)

    async def collect(self, check: Callable[[], None] = lambda: None) -> list[int]:
        """Look at each open part, and send nothing. Returns the orders to be sent again.

        check: may raise between two parts.
        """
        lacking, parts, numbers = [], self._journal.parts, self.open_parts()
        due_s = trio.current_time() - RESENDING_BLOCKS * self._block_s
        self._placed.clear()
        self._delivered.clear()
        await self._watch.look([parts[number] for number in numbers])
        for number in numbers:
            check()
            if (job := await self._watch.find(parts[number])) is not None:
                await self._follow(number, job)
            elif self._sent_s.get(number, due_s) > due_s:
                continue
            elif await is_void(self._client, parts[number]):
                await self._drop_void(number)
            else:
                lacking.append(number)
        self._discard_struck()
        return lacking

    async def _send_again(self, lacking: Sequence[int]) -> None:
        for number in sorted(self._lost_inputs):
            if await self._upload_again(number):
                self._lost_inputs.remove(number)
        for number in lacking:
            if await self._upload_again(number):
                await resend(self._client, self._journal.parts[number])
                self._sent_s[number] = trio.current_time()

    async def _upload_again(self, number: int) -> bool:
        """Restore the inputs of a signed order, in its layout. False if that has to wait."""
        part = self._journal.parts[number]
        order = part.read_signed().action if part.signed else None
        if not isinstance(order, SubmitJob):
            return True
        if all([await self._client.has_blob(cid) for cid in order.inputs]):
            return True
        return not self._pacing.is_waiting and await self._upload(number, order) is not None

    async def _upload(self, number: int, order: SubmitJob) -> Cid | None:
        """Give the node the model and the rows of a part. None if that has to wait."""
        rows = self.encode_rows(number, part_of(order).in_columns)
        journal, cid = self._journal, cid_of(rows)
        later = max(0, len(journal.parts) - journal.fetched_parts - len(journal.open_parts) - 1)
        later_bytes = later * max(len(rows), UPLOAD_BYTES_MIN)
        blobs = self.model_blobs | {cid: rows}
        is_sent = await self._pacing.upload(blobs, later_bytes, self._show_upload)
        return cid if is_sent else None

    async def _order_more(self, key: KeyPair, approve: OnOrder) -> None:
        """Fill the free places, as one look at the workers and at the queue shows them."""
        journal = self._journal
        is_full = len(journal.open_parts) >= OPEN_MAX or trio.current_time() < self._full_until_s
        if (number := journal.find_unordered()) is None or is_full:
            return
        workers = await self.find_workers(self._terms.payment(journal.parts[number]), key.address)
        queue: list[Amount] = []
        end_s = trio.current_time() + ORDERING_S
        while number is not None and not self._refusal and trio.current_time() < end_s:
            order = self.write_order(number, ANY_ROWS, workers)
            if not self._has_place(number, find_takers(workers, order.payment)):
                self._full_until_s = trio.current_time() + RESENDING_BLOCKS * self._block_s
                return
            if self._failures[number] >= ORDERS_MAX:
                raise self._give_up(number)
            queue = queue or await read_queue(self._client)
            if sum(payment >= order.payment for payment in queue) >= JOBS_OPEN_MAX:
                self._pacing.pause(FULL_QUEUE)  # The order would fail, and still cost its fee.
                return
            if (rows := await self._upload(number, order)) is None:
                return
            order = replace(order, inputs=(rows, *order.inputs[1:]))
            await self._order(key, number, order, approve)
            queue.append(order.payment)
            number = journal.find_unordered()

    def _has_place(self, number: int, takers: Sequence[BatchOffer]) -> bool:
        """If other jobs take all places, one part waits on the chain for its turn. When its time
        there is over, it waits here, which costs no fees."""
        free = sum(max(0, offer.capacity - offer.held) for offer in self.present(takers) or takers)
        if not free and number in self._crowded:
            self._failures[number] = min(self._failures[number], ORDERS_MAX - 1)
            self._pacing.pause("all workers for this model are busy")
            return False
        ordered = self._journal.open_parts
        return not ordered or (len(ordered) < OPEN_MAX and len(ordered - self._placed) < free)

    async def _order(self, key: KeyPair, number: int, order: SubmitJob, approve: OnOrder) -> None:
        def record(signed: CheckedTransaction) -> None:
            if self._journal.parts[number].job is None:  # Else only its nonce was taken.
                approve(order.payment, self.tariff.fee(order))
            self._journal.note(number, job=signed.id, signed=signed.raw)
            self._wanted.add(number)
            self._crowded.discard(number)

        try:
            await self._client.sender(key).send_recorded(order, record)
        except Invalid as refusal:
            if self._journal.parts[number].job:
                raise
            self._refusal = refusal
        self._sent_s[number] = trio.current_time()

    async def _follow(self, number: int, job: JobView) -> None:
        for late in set(job.missed) - self._late:
            self._tell(f"{format_address(late)} has not delivered part {number + 1} in time")
        self._late.update(job.missed)
        if not self._chain_avoids:
            self._missed_s |= dict.fromkeys(job.missed, trio.current_time())
        self._distrust(number, *job.struck)
        self._note_declines(number, job)
        if job.state in (JobStatus.ASSIGNED, JobStatus.DELIVERED):
            self._placed.add(number)
        if job.state is JobStatus.DELIVERED:
            self._delivered.add(number)
        if not is_cancelled(job):
            self._wanted.add(number)
        elif number in self._wanted:
            self._is_cancelled = True
        if job.state.is_open:
            return
        if (part := self._journal.parts[number]).signed:
            fees = part.fees + part.read_signed().fee
            paid = part.paid + (job.specification.payment if job.receipt else 0)
            worker, is_audited = job.receipt and job.worker, not job.code
            self._journal.note(
                number, signed=b"", fees=fees, paid=paid, worker=worker, is_audited=is_audited
            )
        if job.receipt and job.worker in self._struck:
            self._discard(number, _CHEATED)
        elif job.receipt and job.worker:
            await self._fetch(number, job.id, job.worker, job.receipt.output)
        else:
            self._discard(number, f"refunded with {job.code}", describe_limit(job.code))
            self._doublings = max(self._doublings, self._failures[number] if job.missed else 0)
            if had_no_turn(job):
                self._crowded.add(number)

    async def _drop_void(self, number: int) -> None:
        part = self._journal.parts[number]
        if (code := await find_failure(self._client, part)) is None:
            self._discard(number, "its order has expired", "an order has got into no block")
        else:
            fee = part.read_signed().fee
            self._discard(number, f"its order has failed with {code}", describe_limit(code), fee)

    def _note_declines(self, number: int, job: JobView) -> None:
        """Tell each reason of each worker once in a run."""
        declines = job.declined[self._seen_declines[number] :]
        for decline in declines:
            if decline not in self._told_declines:
                self._tell(describe_decline(decline, f"part {number + 1}"))
            self._told_declines.add(decline)
            self._seen_declines[number] += 1
            self._declined.setdefault(number, []).append(decline)
        if job.state.is_open and lacks_inputs(declines):
            self._lost_inputs.add(number)

    async def _fetch(self, number: int, job: Hash, worker: Address, output: Cid) -> None:
        if (blob := await self._client.blobs.find(output)) is None:
            now_s = trio.current_time()
            if now_s >= self._unserved_s.setdefault(job, now_s) + PATIENCE_S:
                self._missed_s[worker] = now_s
                self._discard(number, "the node cannot get its paid output")
            return
        try:
            PartCodec(self._arguments(number)).decode_results(blob)
        except Invalid:
            self._distrust(number, worker)
        else:
            self._journal.note(number, blob)
            self._forget_order(number)

    def _distrust(self, number: int, *workers: Address) -> None:
        if new := set(workers) - self._struck:
            self._journal.note(number, struck=(*self._journal.parts[number].struck, *sorted(new)))
            self._struck, self._has_new_struck = self._struck | new, True
            self._tell(f"a worker of part {number + 1} has cheated; others repeat its parts")

    def _discard_struck(self) -> None:
        for number, part in enumerate(self._journal.parts if self._has_new_struck else ()):
            if part.worker in self._struck:
                self._discard(number, _CHEATED)
        self._has_new_struck = False

    def _discard(self, number: int, cause: str, limit: str = "", fee: int = 0) -> None:
        """Have a part ordered again. If a limit is to blame, that counts as no failure."""
        part = self._journal.parts[number]
        fees = part.fees + fee
        self._journal.note(number, job=None, signed=b"", worker=None, lost=part.paid, fees=fees)
        self._forget_order(number)
        if limit:
            self._pacing.pause(limit)
        elif not self._is_cancelled:
            self._failures[number] += 1
            self._causes[number] = cause
            self._tell(f"part {number + 1} must be ordered again ({cause})")

    def _forget_order(self, number: int) -> None:
        self._sent_s.pop(number, None)
        self._seen_declines.pop(number, None)
        self._wanted.discard(number)
        self._full_until_s = -math.inf

"""Orders the parts of a batch, and collects their results.

A part is signed anew only if its job was refunded, its result is useless, or its transaction can
never be included. Until that is known, only the same bytes are sent again.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final

import trio

from compute.batch.api import RowTask
from compute.batch.parts import PartCodec
from compute.sdk.buying.journal import PartEntry, PartJournal, cancel_request
from compute.sdk.buying.offers import (
    asked_price,
    explain_engine,
    find_takers,
    list_covers,
    needed_version,
    require_audits,
)
from compute.sdk.buying.outcomes import advise_on_declines, describe_decline, lacks_inputs
from compute.sdk.buying.prices import PAY_PER_FEE, PAYMENT_MIN, BatchTerms, JobTariff, OnOrder
from compute.sdk.buying.rows import RowSpool
from compute.sdk.buying.signed import (
    OPEN_MAX,
    PATIENCE_S,
    RESENDING_BLOCKS,
    find_job,
    is_void,
    resend,
    upload_missing,
)
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.compute.parts import encode_part
from p2p_aios.ledger.compute.queries import BatchOffer, BatchOffers, GetOffers, JobView, get_offers
from p2p_aios.ledger.compute.records import JobDecline, JobStatus
from p2p_aios.sdk.client import Client
from p2p_aios.types.batches import AVOIDED_MAX
from p2p_aios.types.compute import JobKind, SubmitJob, WorkerCondition
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.pretrained import TABLES_ONLY
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import Address, Amount, Cid, Hash, format_amount

ORDERS_MAX: Final = 3
"""Of one part in one run."""
AVOIDING_S: Final = 600.0
LOOKS_PER_BLOCK: Final = 4
"""At the last part of a batch. With more parts the looks become rarer, down to one in a block."""


class PartOrders:
    """One run of a batch on the network."""

    def __init__(
        self,
        client: Client,
        tariff: JobTariff,
        chosen: RowTask,
        spool: RowSpool,
        journal: PartJournal,
        terms: BatchTerms,
        tell: Callable[[str], None],
    ) -> None:
        self._client, self.tariff, self._chosen = client, tariff, chosen
        self._spool, self._journal, self._terms = spool, journal, terms
        self._failures: Counter[int] = Counter()
        self._causes: dict[int, str] = {}
        self._missed_s: dict[Address, float] = {}
        self._late: set[Address] = set()
        self._declined: dict[int, list[JobDecline]] = defaultdict(list)
        """By part, over all its orders in this run."""
        self._seen_declines: Counter[Hash] = Counter()
        self._lost_inputs: set[int] = set()
        """The open parts whose rows must be uploaded again."""
        self._sent_s: dict[int, float] = {}
        self._placed: set[int] = set()
        """The parts that had a worker at the last look."""
        self._block_s = tariff.params.block_interval_ms / 1000
        self._chain_avoids = tariff.version >= 4
        self._unserved_s: dict[Hash, float] = {}
        self._struck = {worker for part in journal.parts for worker in part.struck}
        self._doublings, self._tell = 0, tell
        self._offers: BatchOffers | None = None

    def open_parts(self) -> list[int]:
        """List the parts that are ordered, and whose results are still missing."""
        return [n for n, part in enumerate(self._journal.parts) if part.job and not part.is_fetched]

    async def find_workers(
        self, payment: int = 0, account: Address | None = None
    ) -> list[BatchOffer]:
        """List the workers that run this engine and model, with the prices they ask of `account`.

        payment: one of their bonds must cover it. Raises Invalid: `no_worker`, `base_not_accepted`.
        """
        spec, title = self._chosen.spec, self._chosen.title
        self._offers = offers = await self._client.read(get_offers, GetOffers(spec.base))
        workers = [offer for offer in offers.workers if offer.address not in self._struck]
        if not workers and self.tariff.version >= needed_version(spec):
            others = ", except those that have cheated" if self._struck else ""
            raise Invalid(
                "no_worker",
                f"no worker takes batches of {title}{others}; start one with "
                f"`aios worker join --allow-batch {'MODEL' if spec.base else TABLES_ONLY}`, "
                "or calculate here with --local",
            )
        only_here = "this batch runs only with --local now"
        if not (workers := [offer for offer in workers if offer.runs(spec)]):
            raise Invalid("no_worker", f"{only_here}: {self.explain_old_workers()}")
        require_audits(offers, title)
        if not offers.audits(spec):
            raise Invalid("base_not_accepted", f"{only_here}: {self.explain_old_workers()}")
        if (cover := max(offer.cover for offer in workers)) < payment:
            raise Invalid(
                "no_worker",
                f"a part pays {format_amount(Amount(payment))} AIOS, but no worker's bond covers "
                f"more than {format_amount(Amount(cover))}; lower --price or --part-rows",
            )
        fee = self.tariff.receipt_fee
        return [replace(offer, price_min=asked_price(offer, fee, account)) for offer in workers]

    def explain_old_workers(self) -> str:
        """Say who lacks the engine of this batch, as of the last `find_workers`."""
        chosen = self._chosen
        return explain_engine(chosen.spec, chosen.title, self.tariff.version, self._offers)

    def present(self, workers: Sequence[BatchOffer]) -> list[BatchOffer]:
        """Keep the workers that are not off, and have not just missed."""
        since_s = trio.current_time() - AVOIDING_S
        return [
            offer
            for offer in workers
            if offer.condition is WorkerCondition.READY
            and self._missed_s.get(offer.address, since_s) <= since_s
        ]

    def affordable(self, workers: Sequence[BatchOffer]) -> list[BatchOffer]:
        """Keep the workers that take any default payment, or else the cheapest ones.

        This is for choices that are made before the payments are known.
        """
        cheapest = min((offer.price_min for offer in workers), default=0)
        limit = max(cheapest, PAYMENT_MIN + PAY_PER_FEE * self.tariff.receipt_fee)
        return [offer for offer in workers if offer.price_min <= limit]

    def write_order(self, number: int, rows: Cid, workers: Sequence[BatchOffer]) -> SubmitJob:
        """Choose the payment, the window and the avoided workers of a part.

        workers: from `find_workers`. Raises Invalid(`price_too_low`) if none takes the payment.
        """
        part, arguments = self._journal.parts[number], self._arguments(number)
        inputs, payment = (rows, *arguments.spec.blobs), self._terms.payment(part)
        window = self._window(part, 0)
        first = SubmitJob(JobKind.BATCH, inputs, encode_part(arguments), payment, window)
        # The price follows from a first attempt, so that it stays as it was quoted.
        if self._terms.price is None:
            able = [offer for offer in workers if offer.cover >= payment]
            wanted = self.tariff.usual_payment(first)
            covers = list_covers(self.present(able), wanted) or list_covers(able, wanted)
            payment = self.tariff.usual_payment(first, max(covers, default=None))
        if not (takers := find_takers(workers, payment)):
            raise Invalid(
                "price_too_low",
                f"part {number + 1} would pay {format_amount(payment)} AIOS, and all workers whose "
                f"bonds cover that ask for more; {self._advise_price(workers)}",
            )
        encoded = encode_part(replace(arguments, avoided=self._avoided(number, takers)))
        window = self._window(part, self._doublings)
        return SubmitJob(JobKind.BATCH, inputs, encoded, payment, window)

    def _advise_price(self, workers: Sequence[BatchOffer]) -> str:
        """Name the lowest price at which each unordered part finds a worker."""
        by_rows = {part.rows: part for part in self._journal.parts if not part.job}
        workers = self.present(workers) or workers
        for asked in sorted({offer.price_min for offer in workers}):
            price = Amount(-(-1000 * asked // min(by_rows)))
            payments = map(BatchTerms(price).payment, by_rows.values())
            if price and all(find_takers(workers, payment) for payment in payments):
                return f"--price {format_amount(price)} would do, which is for 1,000 rows"
        return "no one --price suits all parts, so see `aios worker list`, and change --part-rows"

    def _arguments(self, number: int) -> EnginePart:
        batch = Hash(self._journal.read("fact", "identity"))
        return EnginePart(self._chosen.spec, self._journal.parts[number].rows, batch, number + 1)

    def _window(self, part: PartEntry, doublings: int) -> int:
        chosen = self._chosen
        usual = self.tariff.usual_window(chosen.spec.base, chosen.slowness * part.work_ms)
        longest = self.tariff.params.window_blocks_max
        return self._terms.window_blocks or min(usual << doublings, longest)

    def _avoided(self, number: int, workers: Sequence[BatchOffer]) -> tuple[Address, ...]:
        """Where the chain avoids a worker, the order does not: the worker may return meanwhile."""
        wanted = {offer.address for offer in self.present(workers) or workers}
        absent = [offer.address for offer in workers if offer.address not in wanted]
        if self._chain_avoids:
            absent = [address for address in absent if address in self._missed_s]
        # Declining is free, so a few workers could otherwise use up all orders of a part.
        decliners = wanted & {decline.worker for decline in self._declined[number]}
        unwilling = sorted(decliners) if decliners != wanted else []
        return (*sorted(self._struck), *unwilling, *absent)[:AVOIDED_MAX]

    async def run(
        self, key: KeyPair, on_rows: Callable[[int, int], None], approve: OnOrder
    ) -> None:
        """Order and collect until the journal has all results.

        Raises Invalid: `job_refunded`, `job_cancelled`; and as `find_workers` and `write_order`.
        """
        parts, answered_s = self._journal.parts, trio.current_time()
        request = cancel_request(self._journal.path, key.address)
        if request.exists():  # It may be left over. Whoever still waits asks again.
            request.unlink(missing_ok=True)
            await trio.sleep(self._block_s)
        while not all(part.is_fetched for part in parts):
            if request.exists():
                raise Invalid("job_cancelled", "the batch was cancelled")
            try:
                await self._send_again(await self.collect())
                await self._order_more(key, approve)
                answered_s = trio.current_time()
            except Unavailable:
                if trio.current_time() > answered_s + PATIENCE_S:
                    raise
            on_rows(sum(part.rows for part in parts if part.is_fetched), self._spool.count)
            left = sum(not part.is_fetched for part in parts)
            await trio.sleep(self._block_s * min(1, left / LOOKS_PER_BLOCK))

    async def collect(self) -> list[int]:
        """Look at each open part, and send nothing. Returns those that the chain lacks so far."""
        lacking = []
        self._placed.clear()
        for number in self.open_parts():
            if (job := await find_job(self._client, self._journal.parts[number])) is not None:
                await self._follow(number, job)
            elif await is_void(self._client, self._journal.parts[number]):
                self._discard(number, "its transaction has failed or expired")
            else:
                lacking.append(number)
        for number, part in enumerate(self._journal.parts if self._struck else ()):
            if part.worker in self._struck:
                self._discard(number, "its worker has cheated")
        return lacking

    async def _send_again(self, lacking: Sequence[int]) -> None:
        for number in sorted(self._lost_inputs):
            await self._upload(number)
            self._lost_inputs.remove(number)
        due_s = trio.current_time() - RESENDING_BLOCKS * self._block_s
        for number in lacking:
            part = self._journal.parts[number]
            if part.signed and self._sent_s.get(number, due_s) <= due_s:
                await self._upload(number)
                await resend(self._client, part)
                self._sent_s[number] = trio.current_time()

    async def _order_more(self, key: KeyPair, approve: OnOrder) -> None:
        """Fill the free places. If other batches take them all, one part waits for its turn."""
        for number, part in enumerate(self._journal.parts):
            if part.job:
                continue
            if self._failures[number] == ORDERS_MAX:
                raise self._give_up(number)
            workers = await self.find_workers(self._terms.payment(part), key.address)
            payment = self.write_order(number, cid_of(b""), workers).payment
            takers = find_takers(workers, payment)
            able = self.present(takers) or takers
            free = sum(max(0, offer.capacity - offer.held) for offer in able)
            ordered = set(self.open_parts())
            if len(ordered) >= OPEN_MAX or (ordered and len(ordered - self._placed) >= free):
                return
            order = self.write_order(number, await self._upload(number), workers)
            await self._order(key, number, order, approve)

    def _give_up(self, number: int) -> Invalid:
        remedy = advise_on_declines(self._declined[number], "--price")
        return Invalid(
            "job_refunded",
            f"part {number + 1} was ordered {ORDERS_MAX} times in vain ({self._causes[number]}); "
            + (remedy or "see `aios worker list`, or use a longer --window"),
        )

    async def _order(self, key: KeyPair, number: int, order: SubmitJob, approve: OnOrder) -> None:
        def record(signed: CheckedTransaction) -> None:
            if self._journal.parts[number].job is None:  # Else only its nonce was taken.
                approve(order.payment, self.tariff.fee(order))
            self._journal.note(number, job=signed.id, signed=signed.raw)

        await self._client.sender(key).send_recorded(order, record)
        self._sent_s[number] = trio.current_time()

    async def _upload(self, number: int) -> Cid:
        model = zip(self._chosen.spec.blobs, self._chosen.blobs, strict=True)
        await upload_missing(self._client, dict(model))
        rows = self._spool.rows(self._journal.parts[number])
        return await self._client.put_blob(PartCodec(self._arguments(number)).encode_rows(rows))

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
        if job.state.is_open:
            return
        if (part := self._journal.parts[number]).signed:
            fees = part.fees + part.read_signed().fee
            paid = part.paid + (job.specification.payment if job.receipt else 0)
            worker, is_audited = job.receipt and job.worker, not job.code
            self._journal.note(
                number, signed=b"", fees=fees, paid=paid, worker=worker, is_audited=is_audited
            )
        if job.receipt and job.worker:
            await self._fetch(number, job.id, job.worker, job.receipt.output)
        else:
            self._discard(number, f"refunded with {job.code}")
            self._doublings = max(self._doublings, self._failures[number] if job.missed else 0)

    def _note_declines(self, number: int, job: JobView) -> None:
        """Tell each reason of each worker once in a run."""
        declines = job.declined[self._seen_declines[job.id] :]
        self._seen_declines[job.id] += len(declines)
        for decline in declines:
            if not any(decline in earlier for earlier in self._declined.values()):
                self._tell(describe_decline(decline, f"part {number + 1}"))
            self._declined[number].append(decline)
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

    def _distrust(self, number: int, *workers: Address) -> None:
        if new := set(workers) - self._struck:
            self._journal.note(number, struck=(*self._journal.parts[number].struck, *sorted(new)))
            self._struck |= new
            self._tell(f"a worker of part {number + 1} has cheated; others repeat its parts")

    def _discard(self, number: int, cause: str) -> None:
        paid = self._journal.parts[number].paid
        self._journal.note(number, job=None, signed=b"", worker=None, lost=paid)
        self._failures[number] += 1
        self._causes[number] = cause
        self._tell(f"part {number + 1} must be ordered again ({cause})")

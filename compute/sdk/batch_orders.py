"""Orders the parts of a batch, and collects their results.

A part is signed anew only if its job was refunded, its result is useless, or its transaction can
never be included. Until that is known, only the same bytes are sent again.
"""

import math
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

import trio

from compute.batch.models import ChosenModel
from compute.batch.parts import decode_results, encode_rows
from compute.sdk.batch_journal import PartEntry, PartJournal
from compute.sdk.batch_rows import RowSpool
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import KeyPair, address_of, format_address
from p2p_aios.errors import Invalid, Trait, Unavailable, require
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.compute.queries import BatchOffer, GetOffers, JobView, get_offers
from p2p_aios.params import Params
from p2p_aios.sdk.client import Client
from p2p_aios.types.batches import AVOIDED_MAX, PART_ROWS_MAX, BatchArguments
from p2p_aios.types.compute import JobKind, SubmitJob
from p2p_aios.types.pretrained import TABLES_ONLY
from p2p_aios.types.transaction import CheckedTransaction, check_transaction
from p2p_aios.units import AIOS, Address, Amount, Cid, Hash, Height, format_amount

PRICE_PER_S: Final = AIOS // 100
PAYMENT_MIN: Final = AIOS // 100
"""By default. It pays the fee of the worker's receipt."""
OPEN_MAX: Final = 60
"""A node accepts 64 waiting transactions of an account."""
ORDERS_MAX: Final = 3
"""Of one part in one run."""
PATIENCE_S: Final = 60.0
"""With a silent node, and with a paid output that nobody serves."""
AVOIDING_S: Final = 600.0
POLL_BLOCKS: Final = 2
_START_S: Final = 60
"""A worker may have to start a process and to compile its kernels."""
_SLACK: Final = 9
"""A worker may have three parts for each core, and be three times as slow as we estimate."""
_DOWNLOADED_PARAMETERS_PER_S: Final = 2_000_000


@dataclass(frozen=True, slots=True)
class BatchTerms:
    """What is None follows from the estimated work."""

    price: Amount | None = None
    """For 1,000 rows."""
    part_rows: int | None = None
    window_blocks: int | None = None

    def check(self, params: Params) -> None:
        """Raises Invalid(`arguments_malformed`)."""
        for name, value, least, most in (
            ("--part-rows", self.part_rows, 1, PART_ROWS_MAX),
            ("--window", self.window_blocks, params.reveal_blocks_min, params.window_blocks_max),
        ):
            if value is not None and not least <= value <= most:
                raise Invalid("arguments_malformed", f"{name} must be from {least} to {most}")

    def payment(self, part: PartEntry) -> Amount:
        if self.price is None:
            return Amount(max(PAYMENT_MIN, PRICE_PER_S * part.work_ms // 1000))
        return Amount(-(-self.price * part.rows // 1000))


class PartOrders:
    def __init__(
        self,
        client: Client,
        params: Params,
        chosen: ChosenModel,
        spool: RowSpool,
        journal: PartJournal,
        terms: BatchTerms,
        tell: Callable[[str], None],
    ) -> None:
        self._client, self._params, self._chosen = client, params, chosen
        self._spool, self._journal, self._terms = spool, journal, terms
        self._failures: Counter[int] = Counter()
        self._causes: dict[int, str] = {}
        self._missed_s: dict[Address, float] = {}
        self._unserved_s: dict[Hash, float] = {}
        self._struck = {worker for part in journal.parts for worker in part.struck}
        self._doublings, self._tell = 0, tell

    def open_parts(self) -> list[int]:
        return [n for n, part in enumerate(self._journal.parts) if part.job and not part.is_fetched]

    async def find_workers(self, payment: int = 0) -> list[BatchOffer]:
        """Those that fit. Raises Invalid: `no_worker`, `base_not_accepted`."""
        base = self._chosen.model.base
        offers = await self._client.read(get_offers, GetOffers(base))
        workers = [offer for offer in offers.workers if offer.address not in self._struck]
        if not workers:
            others = ", except those that have cheated" * bool(self._struck)
            raise Invalid(
                "no_worker",
                f"no worker takes batches of {self._chosen.title}{others}; start one with "
                f"`aios worker join --allow-batch {'MODEL' if base else TABLES_ONLY}`, "
                "or calculate here with --local",
            )
        if not offers.is_audited:
            raise Invalid(
                "base_not_accepted",
                f"too few validators accept {self._chosen.title}, so nobody would check the "
                "workers; choose a model of `aios learn bases`, or ask their operators",
            )
        if (cover := max(offer.cover for offer in workers)) < payment:
            raise Invalid(
                "no_worker",
                f"a part pays {format_amount(Amount(payment))} AIOS, but no worker's bond covers "
                f"more than {format_amount(Amount(cover))}; lower --price or --part-rows",
            )
        return [offer for offer in workers if offer.cover >= payment]

    def write_order(self, number: int, rows: Cid, avoided: Sequence[Address] = ()) -> SubmitJob:
        part, model, params = self._journal.parts[number], self._chosen.model, self._params
        download_s = model.base.parameters / _DOWNLOADED_PARAMETERS_PER_S if model.base else 0
        window_ms = (1000 * (_START_S + download_s) + _SLACK * part.work_ms) * 2**self._doublings
        blocks = max(params.reveal_blocks_min, math.ceil(window_ms / params.block_interval_ms))
        window = self._terms.window_blocks or min(blocks, params.window_blocks_max)
        batch = Hash(self._journal.read("fact", "identity"))
        arguments = schema.encode(
            BatchArguments(model, part.rows, batch, number + 1, tuple(avoided))
        )
        inputs = (rows, *model.blobs)
        return SubmitJob(JobKind.BATCH, inputs, arguments, self._terms.payment(part), window)

    async def run(self, key: KeyPair, on_rows: Callable[[int, int], None]) -> None:
        """Until the journal has all results."""
        parts, answered_s = self._journal.parts, trio.current_time()
        while not all(part.is_fetched for part in parts):
            try:
                await self._order_more(key, await self.collect())
                answered_s = trio.current_time()
            except Unavailable:
                if trio.current_time() > answered_s + PATIENCE_S:
                    raise
            done = sum(part.rows for part in parts if part.is_fetched)
            on_rows(done, self._spool.count)
            if done < self._spool.count:
                await trio.sleep(POLL_BLOCKS * self._params.block_interval_ms / 1000)

    async def collect(self) -> list[int]:
        """Look at each open part, and send nothing. Returns those that the chain lacks so far."""
        lacking = []
        for number in self.open_parts():
            if (job := await self._find_job(number)) is not None:
                await self._follow(number, job)
            elif await self._is_void(number):
                self._discard(number, "its transaction has failed or expired")
            else:
                lacking.append(number)
        for number, part in enumerate(self._journal.parts if self._struck else ()):
            if part.worker in self._struck:
                self._discard(number, "its worker has cheated")
        return lacking

    async def _order_more(self, key: KeyPair, lacking: Sequence[int]) -> None:
        for number in lacking:
            if signed := self._journal.parts[number].signed:
                await self._upload(number)
                with suppress(Invalid):  # A refusal decides nothing: another node may have it.
                    await self._client.submit(signed)
        count = len(self.open_parts())
        for number, part in enumerate(self._journal.parts):
            if part.job:
                continue
            if self._failures[number] == ORDERS_MAX:
                raise Invalid(
                    "job_refunded",
                    f"part {number + 1} was ordered {ORDERS_MAX} times in vain "
                    f"({self._causes[number]}); see `aios worker list`, or use a longer --window",
                )
            workers = await self.find_workers(self._terms.payment(part))
            since_s = trio.current_time() - AVOIDING_S
            absent = [worker for worker, time_s in self._missed_s.items() if time_s > since_s]
            present = [offer for offer in workers if offer.address not in absent]
            if count >= min(OPEN_MAX, sum(offer.capacity for offer in present or workers)):
                return
            await self._order(key, number, [*sorted(self._struck), *(absent if present else ())])
            count += 1

    async def _order(self, key: KeyPair, number: int, avoided: Sequence[Address]) -> None:
        def record(signed: CheckedTransaction) -> None:
            self._journal.note(number, job=signed.id, signed=signed.raw)

        order = self.write_order(number, await self._upload(number), avoided[:AVOIDED_MAX])
        await self._client.sender(key).send_recorded(order, record)

    async def _upload(self, number: int) -> Cid:
        for cid, blob in zip(self._chosen.model.blobs, self._chosen.blobs, strict=True):
            if not await self._client.has_blob(cid):
                await self._client.blobs.put(blob, cid)
        rows = self._spool.rows(self._journal.parts[number])
        return await self._client.put_blob(encode_rows(rows))

    async def _find_job(self, number: int, height: Height | None = None) -> JobView | None:
        try:
            return await self._client.job(require(self._journal.parts[number].job, "open"), height)
        except Invalid as fault:
            if fault.has(Trait.ABSENT):
                return None
            raise

    async def _read_signed(self, number: int) -> CheckedTransaction:
        chain, _ = await self._client.chain()
        return check_transaction(self._journal.parts[number].signed, chain, RULEBOOK.vocabulary)

    async def _is_void(self, number: int) -> bool:
        """The state keeps every job. Both reads are of one height, whichever node answers."""
        if not self._journal.parts[number].signed:
            return False  # It was settled, so this node is behind.
        body = (await self._read_signed(number)).body
        account = await self._client.account(address_of(body.sender))
        is_over = account.nonce > body.nonce or account.height >= body.expires
        return is_over and await self._find_job(number, account.height) is None

    async def _follow(self, number: int, job: JobView) -> None:
        for late in set(job.missed) - self._missed_s.keys():
            self._tell(f"{format_address(late)} has missed the --window of part {number + 1}")
        self._missed_s |= dict.fromkeys(job.missed, trio.current_time())
        self._distrust(number, *job.struck)
        if job.state.is_open:
            return
        if (part := self._journal.parts[number]).signed:
            fees = part.fees + (await self._read_signed(number)).body.fee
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

    async def _fetch(self, number: int, job: Hash, worker: Address, output: Cid) -> None:
        if (blob := await self._client.blobs.find(output)) is None:
            now_s = trio.current_time()
            if now_s >= self._unserved_s.setdefault(job, now_s) + PATIENCE_S:
                self._missed_s[worker] = now_s
                self._discard(number, "the node cannot get its paid output")
            return
        try:
            decode_results(blob, self._journal.parts[number].rows)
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

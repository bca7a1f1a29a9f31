"""What all runs share that order their work part by part, and what a batch asks of them."""

import math
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import Final

import trio

from compute.batch.api import RowTask
from compute.sdk.buying.confidential.terms import ConfidentialQuote
from compute.sdk.buying.journal import PartEntry, PartJournal, cancel_request
from compute.sdk.buying.limits import LimitForecast
from compute.sdk.buying.offers import asked_price, find_takers, list_covers
from compute.sdk.buying.outcomes import (
    advise_on_declines,
)
from compute.sdk.buying.pacing import Pacing
from compute.sdk.buying.prices import PAY_PER_FEE, PAYMENT_MIN, BatchTerms, JobTariff, OnOrder
from compute.sdk.buying.rows import RowSpool
from compute.sdk.buying.takers import OrderedWork, advise_price, require_workers
from compute.sdk.buying.watching import ChainWatch
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.compute.parts import encode_part
from p2p_aios.ledger.compute.queries import BatchOffer, BatchOffers, GetOffers
from p2p_aios.ledger.compute.records import JobDecline
from p2p_aios.ledger.compute.windows import is_large
from p2p_aios.progress import OnStep, quietly
from p2p_aios.sdk.client import Client
from p2p_aios.types.compute import JobKind, SubmitJob, WorkerCondition
from p2p_aios.types.engines import EnginePart
from p2p_aios.units import Address, Amount, Cid, Hash, format_amount

ORDERS_MAX: Final = 3
"""Of one part in one run."""
AVOIDING_S: Final = 600.0
LOOKS_PER_BLOCK: Final = 4
"""At the last part of a batch. With more parts the looks become rarer, down to one in a block."""
ANY_ROWS: Final = cid_of(b"")
CALCULATING: Final = "calculating"
JUDGING: Final = "waiting for the validators"
UPLOADING: Final = "uploading the model"


@dataclass
class JobOrders(ABC):
    """One run of work that is ordered part by part: a batch, or a confidential training."""

    _client: Client
    tariff: JobTariff
    _chosen: OrderedWork
    _journal: PartJournal
    _terms: BatchTerms
    _tell: Callable[[str], None]

    def __post_init__(self) -> None:
        self._block_s = self.tariff.params.block_interval_ms / 1000
        self.on_step: OnStep = quietly
        """Is told how far the upload of a brought model has come."""
        self._watch = ChainWatch(self._client)
        self._pacing = Pacing(self._client, self.tariff.params, self._tell)
        self._failures: Counter[int] = Counter()
        self._causes: dict[int, str] = {}
        self._declined: dict[int, list[JobDecline]] = {}
        """By part, over all its orders in this run."""
        self._missed_s: dict[Address, float] = {}
        self._struck = {worker for part in self._journal.parts for worker in part.struck}
        self._doublings = 0
        self._refusal: Invalid | None = None
        """Why nothing more is ordered. The run ends with it when the open parts have."""

    @abstractmethod
    def count_unordered(self, number: int) -> int:
        """Count the orders that a part certainly still needs."""

    @abstractmethod
    def write_order(self, number: int, rows: Cid, workers: Sequence[BatchOffer]) -> SubmitJob:
        """Choose the payment, the window and the layout of a part.

        workers: from `find_workers`. Raises Invalid(`price_too_low`) if none takes the payment.
        """

    @abstractmethod
    def highest_fee(self, order: SubmitJob) -> Amount:
        """Bound the fees that an order from `write_order` causes."""

    @abstractmethod
    async def collect(self) -> object:
        """Look at each open part, and send nothing."""

    @abstractmethod
    async def run(
        self, key: KeyPair, on_rows: Callable[[int, int], None], approve: OnOrder
    ) -> None:
        """Order and collect until the journal has all results. Limits only make it wait.

        Raises Invalid: `job_refunded`, `job_cancelled`; and as `find_workers` and `write_order`.
        """

    @property
    def phase(self) -> str:
        """What the run is doing, as a label for its progress."""
        is_held_up = self._pacing.is_waiting and self._is_idle and not self._has_all_results
        return "waiting for the node's limits" if is_held_up else CALCULATING

    async def read_later_fees(self) -> int:
        """Bound the fees that may come beside those of further orders."""
        return 0

    async def collect_results(self) -> None:
        """Get all results that are there, and send nothing."""
        await self.collect()

    async def read_offers(self) -> BatchOffers:
        return await self._watch.read_offers(GetOffers(self._chosen.spec.fetched_base))

    async def is_base_known(self) -> bool:
        """Tell whether a worker or enough validators accept the base by its id."""
        offers = await self._watch.read_offers(GetOffers(self._chosen.spec.fetched_base))
        return bool(offers.workers) or offers.is_audited

    async def find_workers(
        self, payment: int = 0, account: Address | None = None
    ) -> list[BatchOffer]:
        """List the workers that run this engine and model, with the prices they ask of `account`.

        payment: one of their bonds must cover it. Raises Invalid: `no_worker`, `base_not_accepted`.
        """
        return self._require_workers(await self.read_offers(), payment, account)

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

    @property
    def _has_all_results(self) -> bool:
        return self._journal.fetched_parts == len(self._journal.parts)

    @property
    def _is_idle(self) -> bool:
        """Whether nothing that was sent is still undecided."""
        return not self._journal.open_parts

    def _show_upload(self, share: float) -> None:
        if self._chosen.spec.brought_mib:
            self.on_step(UPLOADING, share)

    def _require_workers(
        self, offers: BatchOffers, payment: int, account: Address | None
    ) -> list[BatchOffer]:
        workers = require_workers(self._chosen, self.tariff.version, offers, self._struck, payment)
        fee = self.tariff.receipt_fee
        return [replace(offer, price_min=asked_price(offer, fee, account)) for offer in workers]

    def _price(
        self, number: int, rows: Cid, workers: Sequence[BatchOffer], copies: int = 1
    ) -> tuple[SubmitJob, list[BatchOffer]]:
        """Write an order that so many bonds cover, and list the workers that take it."""
        part, arguments = self._journal.parts[number], self._arguments(number)
        inputs, payment = (rows, *arguments.spec.blobs), self._terms.payment(part)
        window = self._window(part, 0)
        first = SubmitJob(JobKind.BATCH, inputs, encode_part(arguments), payment, window)
        # The price follows from a first attempt in rows, so that it stays as it was quoted.
        if self._terms.price is None:
            able = [offer for offer in workers if offer.cover >= payment]
            wanted = self.tariff.usual_payment(first)
            if len(covers := list_covers(self.present(able), wanted)) < copies:
                covers = list_covers(able, wanted)
            payment = self.tariff.usual_payment(first, min(sorted(covers)[-copies:], default=None))
        if not (takers := find_takers(workers, payment)):
            advice = advise_price(self._journal.parts, self.present(workers) or workers)
            raise Invalid(
                "price_too_low",
                f"part {number + 1} would pay {format_amount(payment)} AIOS, and all workers whose "
                f"bonds cover that ask for more; {advice}",
            )
        window = self._window(part, self._doublings)
        return replace(first, payment=payment, window_blocks=window), takers

    def _arguments(self, number: int) -> EnginePart:
        batch = Hash(self._journal.read("fact", "identity"))
        return EnginePart(self._chosen.spec, self._journal.parts[number].rows, batch, number + 1)

    def _window(self, part: PartEntry, doublings: int) -> int:
        chosen = self._chosen
        usual = self.tariff.usual_window(chosen.spec.base, chosen.slowness * part.work_ms)
        longest = self.tariff.params.window_blocks_max
        return self._terms.window_blocks or min(usual << doublings, longest)

    async def _take_steps(
        self,
        key: KeyPair,
        step: Callable[[Path], Awaitable[None]],
        on_rows: Callable[[int, int], None],
        patience_s: float,
    ) -> None:
        """Repeat a step until the end. It gets the file that asks the run to stop."""
        journal, failed_s = self._journal, math.inf
        request = cancel_request(journal.path, key.address)
        if request.exists():  # It may be left over. Whoever still waits asks again.
            request.unlink(missing_ok=True)
            await trio.sleep(self._block_s)
        while not (self._has_all_results and self._is_idle):
            try:
                await step(request)
                failed_s = math.inf
            except Unavailable as fault:
                now_s = trio.current_time()
                failed_s = math.inf if self._pacing.excuses(fault) else min(failed_s, now_s)
                if now_s >= failed_s + patience_s:
                    raise
            on_rows(journal.fetched_rows, journal.first_row(len(journal.parts)))
            if self._refusal and self._is_idle and not self._has_all_results:
                raise self._refusal
            left = max(len(journal.parts) - journal.fetched_parts, not self._is_idle)
            await trio.sleep(self._block_s * min(1, left / LOOKS_PER_BLOCK))

    def _give_up(self, number: int) -> Invalid:
        remedy = advise_on_declines(self._declined.get(number, ()), "--price")
        return Invalid(
            "job_refunded",
            f"part {number + 1} was ordered {ORDERS_MAX} times in vain ({self._causes[number]}); "
            + (remedy or "see `aios worker list`, or use a longer --window"),
        )


@dataclass
class BatchOrders(JobOrders):
    """One run of a batch on the network."""

    _chosen: RowTask
    _spool: RowSpool
    allows_columns: bool = True

    @abstractmethod
    async def check_limits(self, account: Address, warn: Callable[[str], None], /) -> LimitForecast:
        """Hold the unordered parts against the limits of the node and of this machine.

        Raises Invalid(`job_too_large`), Unavailable(`disk_full`), and as `find_workers`.
        """

    @abstractmethod
    def describe_readers(self, *, is_private: bool) -> tuple[str, ...]:
        """Say who can read what. is_private: of the network."""

    def count_unpaid(self, number: int) -> int:
        """Count the orders that a quote includes for a part without results."""
        return self.count_unordered(number)

    def describe_secrecy(self) -> ConfidentialQuote | None:
        return None

    def check_time(self, number: int, warn: Callable[[str], None]) -> None:
        """Refuse a part that cannot be done and judged in time. Raises Invalid(`job_too_large`).

        Where the work is only roughly known, it warns.
        """
        task, part = self._chosen, self._journal.parts[number]
        if not (task.knows_work or is_large(task.spec.base)):
            return
        needs = f"part {number + 1} can take a slow core {part.work_ms // 1000:,} s"
        if part.work_ms > (most_ms := self.tariff.most_work_ms(task.spec.base)):
            remedy = "lower --part-rows" if part.rows > 1 else "shorten the row or its `max_tokens`"
            why = (
                f"{needs}, but this chain gives workers and validators time for "
                f"{most_ms // 1000:,} s; {remedy}, or use --local (the part begins with valid "
                f"row {self._journal.first_row(number) + 1:,})"
            )
            if task.knows_work:
                raise Invalid("job_too_large", why)
            warn(why)
        elif part.work_ms > 1000 * self._block_s * self._window(part, 0):
            warn(f"{needs}, which is more than --window allows")

    def _window(self, part: PartEntry, doublings: int) -> int:
        """Chats of a large model differ by minutes, and a short one may wait behind the longest."""
        task, tariff = self._chosen, self.tariff
        if not (task.knows_work or is_large(task.spec.base) or task.spec.brought_mib):
            return super()._window(part, doublings)
        # A brought model goes to the worker's node first.
        fetched = 2 * (task.spec.brought_mib << 20) or task.base_bytes
        needed = tariff.needed_blocks(fetched, task.slowness * self._longest_part_ms)
        longest = tariff.longest_window(task.spec.base)
        return self._terms.window_blocks or min(needed << doublings, longest)

    @cached_property
    def _longest_part_ms(self) -> int:
        return max(part.work_ms for part in self._journal.parts)


def cancelled_batch() -> Invalid:
    """End a run whose batch somebody has cancelled."""
    return Invalid("job_cancelled", "the job was cancelled")


def name_public(*, is_private: bool) -> str:
    """Name those who can read a network, to begin a sentence."""
    return "All members of this private network" if is_private else "Everybody"

"""Says who can take the parts of a confidential batch, what they cost, and who can read them."""

import math
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import cached_property
from typing import Final

import trio

from compute.batch.api import TableTask
from compute.batch.encryption import PADDED_TO, EncryptedModel, encrypt_model
from compute.sdk.buying.confidential.book import OrderBook
from compute.sdk.buying.confidential.secrecy import read_job_key
from compute.sdk.buying.confidential.terms import Confidentiality, ConfidentialQuote
from compute.sdk.buying.limits import LimitForecast, check_size
from compute.sdk.buying.orders import AVOIDING_S, BatchOrders, name_public
from compute.sdk.buying.pacing import describe_bytes, require_fit
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, require
from p2p_aios.ledger.compute.queries import BatchOffer, BatchOffers
from p2p_aios.storage.objects.part_keys import JobKey
from p2p_aios.storage.transit import largest_share
from p2p_aios.types.batches import PART_BYTES_MAX, PART_ROWS_MAX
from p2p_aios.types.compute import SubmitJob, WorkerCondition
from p2p_aios.types.confidential import (
    GROUP_ROWS_MAX,
    SALT_BYTES,
    Accusation,
    DisputePart,
    Envelope,
    PayParts,
)
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.retention import UPLOAD_BYTES_MIN
from p2p_aios.types.transit import HELD_BYTES_MAX
from p2p_aios.units import ZERO_HASH, Address, Amount, Cid, format_amount

GROUP_MS: Final = 4
"""The work in a group of cheap rows. Its keys then cost a few hundredths of that."""
GROUP_BYTES: Final = 56
"""What encryption adds to each group."""
_LONGEST_NODE: Final = "/" * 160
_LARGEST: Final = Envelope(
    Address(bytes(20)), bytes(SALT_BYTES), bytes(81), _LONGEST_NODE, GROUP_ROWS_MAX
)
"""Orders are priced with it, before their workers are drawn."""


class ConfidentialPlan(BatchOrders):
    """What a quote needs of a confidential batch. Nothing here sends or asks for a blob."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self._stopped_s: dict[Address, float] = {}

    @property
    def choices(self) -> Confidentiality:
        return require(self._terms.confidential, "the batch is confidential")

    @cached_property
    def book(self) -> OrderBook:
        return OrderBook(self._journal)

    @cached_property
    def job_key(self) -> JobKey:
        return require(read_job_key(self._journal), "the batch has begun")

    @cached_property
    def model(self) -> EncryptedModel:
        return encrypt_model(self.job_key, self._chosen.spec, self._chosen.blobs)

    @cached_property
    def group_rows(self) -> int:
        task, parts = self._chosen, self._journal.parts
        if not (parts and isinstance(task, TableTask)) or task.model.base or task.model.image:
            return 1
        rows = GROUP_MS * self._spool.count // max(1, sum(part.work_ms for part in parts))
        return max(1, min(rows, GROUP_ROWS_MAX, max(part.rows for part in parts)))

    @cached_property
    def paying_fee(self) -> Amount:
        """For one order. Several in one transaction cost less."""
        return self.tariff.fee(PayParts((ZERO_HASH,)))

    async def read_dispute_fee(self) -> Amount:
        """Price one dispute. A bound on the cost must leave room for it."""
        accusation = None
        if self.choices.may_dispute:
            committee = await self._client.committee()
            keys = (bytes(145),) * len(committee.members)
            accusation = Accusation(PART_ROWS_MAX - 1, committee.epoch, keys, _LONGEST_NODE)
        return self.tariff.fee(DisputePart(ZERO_HASH, accusation))

    async def read_offers(self) -> BatchOffers:
        offers = await super().read_offers()
        if self.choices.may_dispute:
            return offers
        # Validators never calculate then, so they need neither the model nor its engine.
        engines = {engine for offer in offers.workers for engine in offer.engines}
        return replace(offers, is_audited=True, engines=tuple(engines))

    async def find_workers(
        self, payment: int = 0, account: Address | None = None
    ) -> list[BatchOffer]:
        offers, named = await self.read_offers(), self.choices.workers
        listed = {offer.address: offer for offer in offers.workers}
        misfits = {it: self._describe_misfit(it, listed.get(it), payment) for it in named or listed}
        fitting = tuple(listed[worker] for worker, misfit in misfits.items() if not misfit)
        if misfits:
            self._require_enough(len(fitting), misfits)
        for offer in fitting if named else ():
            if offer.condition is not WorkerCondition.READY:
                self._tell(f"{format_address(offer.address)} is off, or has just missed a job")
        try:
            return self._require_workers(replace(offers, workers=fitting), payment, account)
        except Invalid as fault:
            if not fitting:
                raise
            hint = "workers that you trust need no validators: see --worker and --no-dispute"
            raise Invalid(fault.code, f"{fault.message}; {hint}") from None

    def affordable(self, workers: Sequence[BatchOffer]) -> list[BatchOffer]:
        cheap = super().affordable(workers)
        return cheap if len(cheap) >= self.choices.copies else list(workers)

    def write_order(self, number: int, rows: Cid, workers: Sequence[BatchOffer]) -> SubmitJob:
        order, takers = self._price(number, rows, workers, self.choices.copies)
        asks = "asks for a higher --price than a part pays"
        dear = {offer.address: asks for offer in workers if offer.price_min > order.payment}
        self._require_enough(len(takers), dear)
        return order

    def highest_fee(self, order: SubmitJob) -> Amount:
        return Amount(self.tariff.fee(order) + self.paying_fee)

    async def check_limits(self, _account: Address, warn: Callable[[str], None]) -> LimitForecast:
        parts, spool = self._journal.parts, self._spool
        copies = {n: count for n in range(len(parts)) if (count := self.count_unordered(n))}
        if not copies:
            return LimitForecast()
        model = sum(map(len, self.model.blobs))
        check_size(self._journal, spool, copies, model, warn)
        if model > (most := HELD_BYTES_MAX - self.choices.copies * PART_BYTES_MAX):
            why = f"nodes pass on a model of at most {describe_bytes(most)}; use --local"
            raise Invalid("job_too_large", why)
        rows = sum(count * parts[number].rows for number, count in copies.items())
        row_bytes = spool.sent_bytes(spool.has_columns) / spool.count
        row_bytes += GROUP_BYTES / self.group_rows
        await self.require_room(int(rows * row_bytes) // sum(copies.values()))
        return LimitForecast(model + math.ceil(rows * row_bytes) + PADDED_TO * sum(copies.values()))

    async def require_room(self, part_bytes: int) -> None:
        """Refuse a part that the node can never hold with its copy and its model.

        Raises Invalid(`job_too_large`).
        """
        store = await self._client.blobs.read_room()
        if allowance := store.uploads:
            room = largest_share(store.quota_bytes, is_operator=allowance.hourly_bytes is None)
            allowance = replace(allowance, room_bytes=room)
            model = [max(len(blob), UPLOAD_BYTES_MIN) for blob in self.model.blobs]
            copies = [max(part_bytes, UPLOAD_BYTES_MIN)] * self.choices.copies
            require_fit(allowance, model)
            require_fit(allowance, [*model, *copies], "lower --part-rows, ")

    def describe_secrecy(self) -> ConfidentialQuote:
        choices = self.choices
        checked = sum(choices.count_sample(part.rows) for part in self._journal.parts)
        return ConfidentialQuote(
            self.group_rows, checked, choices.copies, choices.may_dispute, choices.workers
        )

    def describe_readers(self, *, is_private: bool) -> tuple[str, ...]:
        choices = self.choices
        weights = ", and the model with its weights" if self._chosen.blobs else ""
        workers = "Each of the two workers" if choices.twice else "The worker"
        everybody = name_public(is_private=is_private)
        who = "Members can be workers" if is_private else "Anybody can become a worker"
        who += "; --worker limits the job to those that you trust."
        if choices.workers:
            who = f"Parts go only to {', '.join(map(format_address, choices.workers))}."
        elif not self._client.trusted:
            who += " Your node is trusted to name the true workers."
        rows = "one row with its result"
        if self.group_rows > 1:
            rows = f"a group of up to {self.group_rows} rows with their results"
        dispute = f"If a worker cheats, a dispute shows the validators {rows}{weights}."
        dispute += " They also see the lengths of the part's other rows and results."
        if not choices.may_dispute:
            dispute = "Validators are shown no row, so a worker that cheats is paid all the same."
        elif not self._client.trusted:
            dispute += " Your node is trusted to name the true validators."
        return (
            f"{workers} of a part can read and keep its rows and their results{weights}. {who}",
            dispute,
            f"{everybody} can see the accounts, the task, any pretrained base, and each part's "
            "size, price and time. Nodes get only encrypted bytes. Other columns stay here.",
        )

    def _arguments(self, number: int) -> EnginePart:
        part, in_columns = super()._arguments(number), self._spool.has_columns
        return replace(part, spec=self.model.spec, in_columns=in_columns, envelope=_LARGEST)

    def _describe_misfit(self, worker: Address, offer: BatchOffer | None, payment: int) -> str:
        engine = self._chosen.spec.engine
        if worker in self.book.liars:
            return "has cheated"
        if offer is None:
            return f"is not registered for batches of {self._chosen.title}"
        if offer.contact is None:
            return "takes no confidential parts until it and its node are upgraded"
        if not any(listed.covers(engine) for listed in offer.engines):
            return f"does not list the engine {engine.title}"
        if offer.cover < payment:
            return f"covers only {format_amount(offer.cover)} AIOS; lower --price or --part-rows"
        return "has stopped" if self._is_gone(offer) else ""

    def _is_gone(self, offer: BatchOffer) -> bool:
        """A batch that has begun gives a stopped worker the time to come back."""
        if offer.condition is not WorkerCondition.STOPPED:
            self._stopped_s.pop(offer.address, None)
            return False
        now_s = trio.current_time()
        since_s = self._stopped_s.setdefault(offer.address, now_s)
        return not self.book.orders or now_s >= since_s + AVOIDING_S

    def _require_enough(self, fitting: int, misfits: dict[Address, str]) -> None:
        """Explain the named workers that cannot serve. Raises Invalid(`no_worker`)."""
        choices = self.choices
        if fitting >= choices.copies and not choices.workers:
            return
        reasons = [f"{format_address(worker)} {why}" for worker, why in misfits.items() if why]
        if fitting >= choices.copies:
            for reason in reasons:
                self._tell(f"a named worker is left out: {reason}")
            return
        lack, remedy = "no worker can take this confidential batch", "calculate here with --local"
        if fitting:
            lack, remedy = "--twice finds no second worker", "use --check 1 in its place"
        shown = reasons if choices.workers else reasons[:3]
        advice = "name others with --worker" if choices.workers else "see `aios worker list`"
        raise Invalid("no_worker", "; ".join([lack, *shown, f"{advice}, or {remedy}"]))

"""Says who can take the parts of a confidential job, and which fees they cause."""

from collections.abc import Sequence
from dataclasses import replace
from functools import cached_property
from typing import Final

import trio

from compute.batch.encryption import EncryptedModel, encrypt_model
from compute.sdk.buying.confidential.book import ConfidentialOrder, Judgement, OrderBook
from compute.sdk.buying.confidential.secrecy import read_job_key
from compute.sdk.buying.confidential.terms import Confidentiality
from compute.sdk.buying.offers import advise_allowing, require_opt_ins
from compute.sdk.buying.orders import AVOIDING_S, JobOrders
from compute.sdk.buying.pacing import require_fit
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, require
from p2p_aios.ledger.compute.queries import BatchOffer, BatchOffers
from p2p_aios.storage.objects.part_keys import JobKey
from p2p_aios.storage.transit import largest_share
from p2p_aios.types.batches import PART_ROWS_MAX
from p2p_aios.types.brought import BROUGHT_MIB_MAX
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
from p2p_aios.units import ZERO_HASH, Address, Amount, format_amount

_LONGEST_NODE: Final = "/" * 160
_LARGEST: Final = Envelope(
    Address(bytes(20)), bytes(SALT_BYTES), bytes(81), _LONGEST_NODE, GROUP_ROWS_MAX
)
"""Orders are priced with it, before their workers are drawn."""


class ConfidentialPlan(JobOrders):
    """What a quote needs of a confidential job. Nothing here sends or asks for a blob."""

    _NO_SECOND = "--twice finds no second worker", "use --check 1 in its place"
    """What is lacking if only one worker fits, and what helps."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self._stopped_s: dict[Address, float] = {}
        self._accusing_fee = 0

    @property
    def choices(self) -> Confidentiality:
        return require(self._terms.confidential, "the job is confidential")

    @cached_property
    def book(self) -> OrderBook:
        return OrderBook(self._journal)

    @cached_property
    def job_key(self) -> JobKey:
        return require(read_job_key(self._journal), "the job has begun")

    @cached_property
    def model(self) -> EncryptedModel:
        """What all parts need."""
        return encrypt_model(self.job_key, self._chosen.spec, self._chosen.blobs)

    @cached_property
    def paying_fee(self) -> Amount:
        """For one order. Several in one transaction cost less."""
        return self.tariff.fee(PayParts((ZERO_HASH,)))

    @cached_property
    def demanding_fee(self) -> Amount:
        return self.tariff.fee(DisputePart(ZERO_HASH, None))

    async def price_accusation(self) -> None:
        """Find the fee of an accusation, which has a key for each member of the committee."""
        if self.choices.may_dispute:
            committee = await self._client.committee()
            keys = (bytes(145),) * len(committee.members)
            accusation = Accusation(PART_ROWS_MAX - 1, committee.epoch, keys, _LONGEST_NODE)
            self._accusing_fee = self.tariff.fee(DisputePart(ZERO_HASH, accusation))

    def count_defence(self, order: ConfidentialOrder) -> int:
        """Add up the fees of the disputes that an open order can still need."""
        if order.shown_rows or order.judgement not in (Judgement.UNCHECKED, Judgement.WRONG):
            return 0
        return self._accusing_fee + (0 if order.is_demanded else self.demanding_fee)

    async def read_offers(self) -> BatchOffers:
        offers = await super().read_offers()
        if self.choices.may_dispute:
            return offers
        # Validators never calculate then, so they need neither the model nor its engine.
        engines = {engine for offer in offers.workers for engine in offer.engines}
        return replace(offers, is_audited=True, engines=tuple(engines), brought_mib=BROUGHT_MIB_MAX)

    async def find_workers(
        self, payment: int = 0, account: Address | None = None
    ) -> list[BatchOffer]:
        offers, named = await self.read_offers(), self.choices.workers
        listed = {offer.address: offer for offer in offers.workers}
        misfits = {it: self._describe_misfit(it, listed.get(it), payment) for it in named or listed}
        fitting = tuple(listed[worker] for worker, misfit in misfits.items() if not misfit)
        if misfits and not fitting:
            require_opt_ins(offers, self._chosen.spec.brought_mib, self._chosen.title)
        if misfits:
            unlisted = set(named).difference(listed)
            allowing = advise_allowing(self._chosen.spec.fetched_base) if unlisted else ""
            self._require_enough(len(fitting), misfits, allowing)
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

    def highest_fee(self, order: SubmitJob) -> Amount:
        """A bound that admits an order must admit its defence: a demand, then an accusation."""
        defence = self.demanding_fee + self._accusing_fee
        return Amount(self.tariff.fee(order) + self.paying_fee + defence)

    async def require_room(self, part_bytes: int, remedy: str = "lower --part-rows, ") -> None:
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
            require_fit(allowance, [*model, *copies], remedy)

    def name_workers(self, *, is_private: bool) -> str:
        """Say who can get parts."""
        choices = self.choices
        who = "Members can be workers" if is_private else "Anybody can become a worker"
        who += "; --worker limits the job to those that you trust."
        if choices.workers:
            who = f"Parts go only to {', '.join(map(format_address, choices.workers))}."
        elif not self._client.trusted:
            who += " Your node is trusted to name the true workers."
        return who

    def _arguments(self, number: int) -> EnginePart:
        return replace(super()._arguments(number), spec=self.model.spec, envelope=_LARGEST)

    def _describe_misfit(self, worker: Address, offer: BatchOffer | None, payment: int) -> str:
        engine = self._chosen.spec.engine
        if worker in self.book.liars:
            return "has cheated"
        if offer is None:
            return f"is not registered for batches of {self._chosen.title}"
        if offer.contact is None:
            return "takes no confidential parts until it and its node are upgraded"
        if offer.brought_mib < (mib := self._chosen.spec.brought_mib):
            return f"needs --brought-mib {mib} or more for this model"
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

    def _require_enough(self, fitting: int, misfits: dict[Address, str], ending: str = "") -> None:
        """Explain the named workers that cannot serve. Raises Invalid(`no_worker`)."""
        choices = self.choices
        if fitting >= choices.copies and not choices.workers:
            return
        reasons = [f"{format_address(worker)} {why}" for worker, why in misfits.items() if why]
        if fitting >= choices.copies:
            for reason in reasons:
                self._tell(f"a named worker is left out: {reason}")
            return
        lack, remedy = "no worker can take this confidential job", "calculate here with --local"
        if fitting:
            lack, remedy = self._NO_SECOND
        shown = reasons if choices.workers else reasons[:3]
        advice = "name others with --worker" if choices.workers else "see `aios worker list`"
        raise Invalid("no_worker", "; ".join([lack, *shown, f"{advice}, or {remedy}{ending}"]))

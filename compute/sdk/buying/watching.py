"""Follows many parts at little cost: one request shows them all, and only news is proven.

What is taken without a proof decides only when to order. A node can delay that anyway.
"""

import math
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

import trio

from compute.sdk.buying.core.messages import Look, Seen
from compute.sdk.buying.core.records import Order
from compute.sdk.buying.core.state import OPEN_MAX
from compute.sdk.buying.reading import find_progress, find_training
from compute.sdk.buying.signed import find_job, is_void, read_outcome
from p2p_aios.codec import schema
from p2p_aios.errors import AiosError, Invalid, Trait
from p2p_aios.ledger.compute.queries import (
    BatchOffers,
    GetJob,
    GetOffers,
    JobView,
    get_job,
    get_offers,
)
from p2p_aios.ledger.compute.records import JOB_INDEX, JobIndex
from p2p_aios.ledger.compute.trainings.records import TRAINING_INDEX, TrainingIndex
from p2p_aios.sdk.client import Client
from p2p_aios.units import Amount, Hash

PROVING_S: Final = 60.0
"""So often everything is proven, so that the client leaves a node that hides news."""
PROVEN_OFFERS: Final = 100
"""Among more workers one always changes, so only so many offers are proven in `PROVING_S`."""


class ChainWatch:
    """What one run has seen of its jobs and of the workers."""

    def __init__(self, client: Client, *, is_confidential: bool) -> None:
        self._client, self._is_confidential = client, is_confidential
        self._proven: dict[Hash, JobView | None] = {}
        self._proven_s = self._offers_kept_s = -math.inf
        self._offers: BatchOffers | None = None

    async def look(self, look: Look) -> Seen:
        """Read all that the core asks for. Its jobs are then no older than its outcomes."""
        client, outcomes, lacking, jobs = self._client, {}, [], []
        for id, entry in look.transactions.items():
            if outcome := await read_outcome(client, entry):
                outcomes[id] = outcome
        height = (await client.status()).height if self._is_confidential and look.orders else 0
        told = await self._ask_together([order.job for order in look.orders])
        for order in look.orders:
            if view := await self._confirm(order, told.get(order.job)):
                jobs.append(view)
            elif order.job not in look.overdue:
                continue
            elif not await is_void(client, order.entry):
                lacking.append(order.job)
            elif outcome := await read_outcome(client, order.entry):
                outcomes[order.job] = outcome
        trainings, declined = {}, {}
        for id, before in look.trainings.items():
            if training := await find_training(client, id):
                trainings[id] = training
                if training != before and (progress := await find_progress(client, id)):
                    declined[id] = progress.declined
        return Seen(height, outcomes, jobs, lacking, trainings, declined)

    async def read_queue(self) -> list[Amount]:
        """List the payments of the jobs that take the chain's places. Only public orders care."""
        if self._is_confidential:
            return []
        stored = (await self._client.prove_state(JOB_INDEX.prefix)).value
        index = schema.decode(JobIndex, stored) if stored else JobIndex((), ())
        return [due.offer for due in (*index.waiting, *index.assigned)]

    async def count_trainings(self) -> int:
        """Count the open trainings of the whole chain."""
        stored = (await self._client.prove_state(TRAINING_INDEX.prefix)).value
        return len(schema.decode(TrainingIndex, stored).open) if stored else 0

    async def read_offers(self, asked: GetOffers) -> BatchOffers:
        """Read the workers. All but the number of their taken places is proven."""
        offers = await self._client.unproven.read(get_offers, asked, None)
        is_known = self._offers is not None and _when_idle(offers) == _when_idle(self._offers)
        if self._client.trusted and not is_known:
            if self._offers and trio.current_time() < self._offers_kept_s:
                offers = _with_places(self._offers, offers)
            else:
                offers = await self._client.read(get_offers, asked)
                kept_s = PROVING_S * (len(offers.workers) // PROVEN_OFFERS)
                self._offers_kept_s = trio.current_time() + kept_s
        self._offers = offers
        return offers

    async def _ask_together(self, ids: Sequence[Hash]) -> dict[Hash, JobView | AiosError]:
        """Ask for jobs without proofs. Those that are missing in the answer must be proven."""
        told: dict[Hash, JobView | AiosError] = {}
        if self._client.trusted and trio.current_time() >= self._proven_s + PROVING_S:
            self._proven_s, self._proven = trio.current_time(), {}
            return told
        with suppress(Invalid):  # The node takes fewer calls in a message.
            for start in range(0, len(ids), OPEN_MAX):
                asked = ids[start : start + OPEN_MAX]
                answers = await self._client.unproven.read_each(get_job, [*map(GetJob, asked)])
                told.update(zip(asked, answers, strict=True))
        return told

    async def _confirm(self, order: Order, told: JobView | AiosError | None) -> JobView | None:
        """Prove a job if it has news. None if the chain seems to lack it."""
        if isinstance(told, JobView) and told.id == order.job:
            # A false receipt of a confidential part would draw an accusation.
            is_final = not told.state.is_open or (self._is_confidential and told.receipt)
            has_news = is_final or told.code or told.missed or told.struck or told.declined
            if not (has_news and self._client.trusted) or told == self._proven.get(order.job):
                return told
        elif isinstance(told, Invalid) and told.has(Trait.ABSENT):
            return None
        proven = await find_job(self._client, order.entry)
        if self._client.trusted:
            self._proven[order.job] = proven
        return proven


def _when_idle(offers: BatchOffers) -> BatchOffers:
    return replace(offers, workers=tuple(replace(it, held=0, unpaid=0) for it in offers.workers))


def _with_places(proven: BatchOffers, told: BatchOffers) -> BatchOffers:
    newer = {offer.address: offer for offer in told.workers}
    pairs = ((offer, newer.get(offer.address, offer)) for offer in proven.workers)
    workers = (replace(old, held=new.held, unpaid=new.unpaid) for old, new in pairs)
    return replace(proven, workers=tuple(workers))

"""Follows many parts at little cost: one request shows them all, and only news is proven.

What is taken without a proof decides only when to order. A node can delay that anyway.
"""

import math
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

import trio

from compute.sdk.buying.journal import PartEntry
from compute.sdk.buying.signed import find_job
from p2p_aios.codec import schema
from p2p_aios.errors import AiosError, Invalid, Trait, require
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
    """What one run of a batch has seen of its jobs and of the workers."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._told: dict[Hash, JobView | AiosError] = {}
        self._proven: dict[Hash, JobView | None] = {}
        self._proven_s = self._offers_kept_s = -math.inf
        self.offers: BatchOffers | None = None
        """From the last `read_offers`."""

    async def look(self, parts: Sequence[PartEntry]) -> None:
        """Ask for the jobs of all open parts, which `find` then gives."""
        ids, self._told = [part.job for part in parts if part.job], {}
        self._proven = {id: self._proven.get(id) for id in ids}
        if self._client.trusted and trio.current_time() >= self._proven_s + PROVING_S:
            self._proven_s = trio.current_time()
        elif ids:
            with suppress(Invalid):  # The node takes fewer calls in a message.
                answers = await self._client.unproven.read_each(get_job, [*map(GetJob, ids)])
                self._told = dict(zip(ids, answers, strict=True))

    async def find(self, part: PartEntry) -> JobView | None:
        """Give the job of a part. None if the chain seems to lack it."""
        told = self._told.get(id := require(part.job, "it is ordered"))
        if isinstance(told, JobView) and told.id == id:
            has_news = told.code or told.missed or told.struck or told.declined
            is_quiet = told.state.is_open and not has_news
            if is_quiet or not self._client.trusted or told == self._proven.get(id):
                return told
        elif isinstance(told, Invalid) and told.has(Trait.ABSENT):
            return None
        self._proven[id] = await find_job(self._client, part)
        return self._proven[id]

    async def read_offers(self, asked: GetOffers) -> BatchOffers:
        """Read the workers. All but the number of their taken places is proven."""
        offers = await self._client.unproven.read(get_offers, asked, None)
        is_known = self.offers is not None and _when_idle(offers) == _when_idle(self.offers)
        if self._client.trusted and not is_known:
            if self.offers and trio.current_time() < self._offers_kept_s:
                offers = _with_places(self.offers, offers)
            else:
                offers = await self._client.read(get_offers, asked)
                kept_s = PROVING_S * (len(offers.workers) // PROVEN_OFFERS)
                self._offers_kept_s = trio.current_time() + kept_s
        self.offers = offers
        return offers


async def read_queue(client: Client) -> list[Amount]:
    """List the payments of all jobs that take one of the chain's places."""
    stored = (await client.prove_state(JOB_INDEX.prefix)).value
    index = schema.decode(JobIndex, stored) if stored else JobIndex((), ())
    return [due.offer for due in (*index.waiting, *index.assigned)]


async def count_trainings(client: Client) -> int:
    """Count the open trainings of the whole chain."""
    stored = (await client.prove_state(TRAINING_INDEX.prefix)).value
    return len(schema.decode(TrainingIndex, stored).open) if stored else 0


def _when_idle(offers: BatchOffers) -> BatchOffers:
    return replace(offers, workers=tuple(replace(it, held=0, unpaid=0) for it in offers.workers))


def _with_places(proven: BatchOffers, told: BatchOffers) -> BatchOffers:
    newer = {offer.address: offer for offer in told.workers}
    pairs = ((offer, newer.get(offer.address, offer)) for offer in proven.workers)
    workers = (replace(old, held=new.held, unpaid=new.unpaid) for old, new in pairs)
    return replace(proven, workers=tuple(workers))

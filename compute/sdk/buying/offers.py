"""Finds the workers that can do the work, or says why there are none."""

from dataclasses import replace
from typing import Final

from p2p_aios.ledger.compute.queries import BatchOffer, BatchOffers
from p2p_aios.sdk.chapters import ADOPTING
from p2p_aios.types.engines import EngineSpec
from p2p_aios.units import Address, Amount

_NOBODY: Final = Address(b"")
_OLDEST_OFFER: Final = BatchOffer(_NOBODY, _NOBODY, 0, 0, 0, Amount(0), 0)
_BEST_OFFERS: Final = {3: _OLDEST_OFFER, 4: replace(_OLDEST_OFFER, arithmetic=2)}
"""The most that a worker can state in each version of `compute` that has no lists of engines."""


def needed_version(spec: EngineSpec) -> int:
    """Find the first version of `compute` in which this work can be ordered."""
    return next((version for version, offer in _BEST_OFFERS.items() if offer.runs(spec)), 5)


def explain_engine(spec: EngineSpec, title: str, version: int, offers: BatchOffers | None) -> str:
    """Say who lacks an engine: the chain, the workers or the validators.

    title: of the model. version: of `compute` on this chain. offers: None if they were not read.
    """
    engine = f"the engine {spec.engine.title}"
    if version < (needed := needed_version(spec)):
        lack = f"this chain has not adopted version {needed} of compute"
        return f"{lack}, which {engine} needs. {ADOPTING}"
    remedy = "their operators must upgrade AIOS, or install the engine's package"
    if offers and any(offer.runs(spec) for offer in offers.workers) and not offers.audits(spec):
        return f"too few validators list {engine}, so nobody would check the workers; {remedy}"
    return f"the running workers for {title} do not list {engine}; {remedy}"

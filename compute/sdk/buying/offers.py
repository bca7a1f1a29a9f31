"""Finds the workers that can do the work, or says why there are none.

A worker takes payments from its lowest price up to what its bond covers. Default prices never rise
to what workers ask: a few strangers could then set the price of every run that does not ask first.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.queries import BatchOffer, BatchOffers, WorkerView
from p2p_aios.sdk.chapters import ADOPTING
from p2p_aios.types.engines import EngineSpec
from p2p_aios.types.pretrained import OWNER_PARAMETERS, TABLES_ONLY, PretrainedBase
from p2p_aios.units import Address, Amount

_NOBODY: Final = Address(b"")
_OLDEST_OFFER: Final = BatchOffer(_NOBODY, _NOBODY, 0, 0, 0, Amount(0), 0)
_BEST_OFFERS: Final = {3: _OLDEST_OFFER, 4: replace(_OLDEST_OFFER, arithmetic=2)}
"""The most that a worker can state in each version of `compute` that has no lists of engines."""


def asked_price(worker: BatchOffer | WorkerView, fee: Amount, account: Address | None) -> Amount:
    """Find the lowest payment for which a worker does a job of this account.

    One that lists engines also hands back what pays less than its fee, unless it has ordered that.
    """
    is_strict = worker.engines and worker.address != account
    return max(worker.price_min, fee) if is_strict else worker.price_min


def find_takers(workers: Sequence[BatchOffer], payment: int) -> list[BatchOffer]:
    """Keep the workers whose bond covers the payment of a part, and that ask for no more."""
    return [offer for offer in workers if offer.price_min <= payment <= offer.cover]


def list_covers(workers: Sequence[BatchOffer], wanted: int) -> list[Amount]:
    """List what the bonds cover of the workers that take the wanted payment, or a lower one."""
    return [offer.cover for offer in workers if offer.price_min <= min(wanted, offer.cover)]


def require_audits(offers: BatchOffers, title: str) -> None:
    """Refuse a model that validators cannot repeat. Raises Invalid(`base_not_accepted`)."""
    if not offers.is_audited:
        raise Invalid(
            "base_not_accepted",
            f"too few validators accept {title}, so nobody would check the workers; choose a "
            "model of `aios learn bases`, or ask their operators to add it to compute.bases",
        )


def require_opt_ins(offers: BatchOffers, mib: int, title: str) -> None:
    """Refuse a brought model that too few accept. Raises Invalid(`model_not_accepted`)."""

    def name_limit(most: int) -> str:
        return f"at most {most} MiB" if most else "no such model"

    lacks = []
    if (most := max((offer.brought_mib for offer in offers.workers), default=0)) < mib:
        joining = f"aios worker join --allow-batch {TABLES_ONLY} --brought-mib {mib}"
        lacks.append(f"the workers take {name_limit(most)}: start one with `{joining}`")
    if offers.brought_mib < mib:
        lacks.append(
            f"the validators audit {name_limit(offers.brought_mib)}: more than 2/3 of them need "
            f"compute.brought_mib = {mib} or more"
        )
    if lacks:
        why = f"{title} would travel with the job, as {mib} MiB, but {'; and '.join(lacks)}"
        raise Invalid("model_not_accepted", f"{why}; or calculate here with --local")


def advise_allowing(base: PretrainedBase | None) -> str:
    """Add to a refusal how a model is allowed that `OWNER/*` does not cover. Empty for others."""
    if base is None or base.parameters <= OWNER_PARAMETERS:
        return ""
    allowing = (
        f"and `aios testnet up` need `--allow-batch {base.title if base.name else 'MODEL'}`, and "
        "validators need the same in compute.bases"
    )
    if not base.name:
        return f". Workers {allowing}"
    return (
        f". By default, OWNER/* ends at {OWNER_PARAMETERS // 10**6} million parameters, and this "
        f"model has {base.parameters // 10**6:,} million. So workers {allowing}"
    )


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
    remedy = "their operators must upgrade AIOS, or install the engine's package, and restart"
    if offers and any(offer.runs(spec) for offer in offers.workers) and not offers.audits(spec):
        return f"too few validators list {engine}, so nobody would check the workers; {remedy}"
    return f"the running workers for {title} do not list {engine}; {remedy}"

"""Refuses a batch whose parts no worker would take, and says what helps."""

from collections.abc import Collection, Sequence
from functools import partial
from typing import Protocol

from compute.sdk.buying.journal import PartEntry
from compute.sdk.buying.offers import (
    advise_allowing,
    explain_engine,
    find_takers,
    needed_version,
    require_audits,
    require_opt_ins,
)
from compute.sdk.buying.prices import BatchTerms
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.queries import BatchOffer, BatchOffers
from p2p_aios.types.engines import EngineSpec
from p2p_aios.types.pretrained import TABLES_ONLY
from p2p_aios.units import Address, Amount, format_amount


class OrderedWork(Protocol):
    """What all parts of a job have in common. A `RowTask` is one."""

    @property
    def spec(self) -> EngineSpec: ...

    @property
    def blobs(self) -> tuple[bytes, ...]: ...

    @property
    def title(self) -> str: ...

    @property
    def slowness(self) -> int: ...


def require_workers(
    task: OrderedWork, version: int, offers: BatchOffers, struck: Collection[Address], payment: int
) -> list[BatchOffer]:
    """List the workers that run a task. One of their bonds must cover the payment.

    version: of `compute`. Raises Invalid: `no_worker`, `base_not_accepted`, `model_not_accepted`.
    """
    spec, title = task.spec, task.title
    explain = partial(explain_engine, spec, title, version, offers)
    workers = [offer for offer in offers.workers if offer.address not in struck]
    if version >= needed_version(spec):
        require_opt_ins(offers, spec.brought_mib, title)
    if not workers and version >= needed_version(spec):
        others = ", except those that have cheated" if struck else ""
        model = "MODEL" if spec.fetched_base else TABLES_ONLY
        raise Invalid(
            "no_worker",
            f"no worker takes batches of {title}{others}; start one with "
            f"`aios worker join --allow-batch {model}` and let it "
            "warm up until it says `waiting for work`, or calculate here with --local"
            + advise_allowing(spec.fetched_base),
        )
    only_here = "this batch runs only with --local now"
    if not (workers := [offer for offer in workers if offer.runs(spec)]):
        raise Invalid("no_worker", f"{only_here}: {explain()}")
    require_audits(offers, title)
    if not offers.audits(spec):
        raise Invalid("base_not_accepted", f"{only_here}: {explain()}")
    if (cover := max(offer.cover for offer in workers)) < payment:
        raise Invalid(
            "no_worker",
            f"a part pays {format_amount(Amount(payment))} AIOS, but no worker's bond covers "
            f"more than {format_amount(Amount(cover))}; lower --price or --part-rows, or start "
            "a worker with a higher --bond",
        )
    return workers


def advise_price(parts: Sequence[PartEntry], workers: Sequence[BatchOffer]) -> str:
    """Name the lowest price at which each unordered part finds a worker."""
    by_rows = {part.rows: part for part in parts if not part.job}
    for asked in sorted({offer.price_min for offer in workers}):
        price = Amount(-(-1000 * asked // min(by_rows)))
        payments = map(BatchTerms(price).payment, by_rows.values())
        if price and all(find_takers(workers, payment) for payment in payments):
            return f"--price {format_amount(price)} would do, which is for 1,000 rows"
    return "no one --price suits all parts, so see `aios worker list`, and change --part-rows"

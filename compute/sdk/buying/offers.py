"""Finds the workers that can do the work, or says why there are none.

A worker takes payments from its lowest price up to what its bond covers. Default prices never rise
to what workers ask: a few strangers could then set the price of every run that does not ask first.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from statistics import median_low
from typing import Final

from compute.sdk.buying.core.records import PartEntry
from compute.sdk.buying.prices import PAY_PER_FEE, PRICE_PER_S, BatchTerms, JobTariff
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.queries import BatchOffer, BatchOffers, WorkerView
from p2p_aios.sdk.chapters import describe_outdated
from p2p_aios.types.compute import WorkerCondition
from p2p_aios.types.engines import EngineId, EngineSpec, ListedEngines
from p2p_aios.types.pretrained import OWNER_PARAMETERS, TABLES_ONLY, PretrainedBase
from p2p_aios.types.trainings import TRAINING_SEATS
from p2p_aios.units import Address, Amount, Hash, format_amount

DRAWN: Final = (WorkerCondition.READY, WorkerCondition.MISSED)
"""The conditions in which a worker can be drawn for a training."""
STARTING_TESTNET: Final = "(on a testnet, `aios testnet status` shows those that still warm up)"
_NAMED_MAX: Final = 3
"""A refusal names so many outdated workers. A job needs only one or two of them."""


@dataclass(frozen=True, slots=True)
class OrderedWork:
    """What all parts of a job have in common."""

    id: Hash
    """The id that they name on the chain."""
    spec: EngineSpec
    title: str
    """The name of the model, for messages."""
    slowness: int = 1
    """How many times its estimate a part may take."""
    has_columns: bool = False
    """Whether its rows may travel in columns."""
    window_blocks: int = 0
    """The window that all parts need. 0 if that of each follows from its own work."""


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


def is_outdated(listed: ListedEngines, engine: EngineId) -> bool:
    """Tell whether a program lists this engine only in an older version, or lists none at all."""
    return not listed or any(own.name == engine.name and not own.covers(engine) for own in listed)


def advise_upgrading(workers: Sequence[BatchOffer]) -> str:
    """Name some of these outdated workers, and say how they upgrade."""
    return describe_outdated("worker", (format_address(it.address) for it in workers[:_NAMED_MAX]))


def require_workers(
    task: OrderedWork, offers: BatchOffers, struck: Collection[Address], payment: int
) -> list[BatchOffer]:
    """List the workers that run a task. One of their bonds must cover the payment.

    Raises Invalid: `no_worker`, `base_not_accepted`, `model_not_accepted`.
    """
    spec, title = task.spec, task.title
    require_opt_ins(offers, spec.brought_mib, title)
    if not (accepting := [offer for offer in offers.workers if offer.address not in struck]):
        others = ", except those that have cheated" if struck else ""
        model = "MODEL" if spec.fetched_base else TABLES_ONLY
        raise Invalid(
            "no_worker",
            f"no worker takes batches of {title}{others} {STARTING_TESTNET}; start one with "
            f"`aios worker join --allow-batch {model}` and let it "
            "warm up until it says `waiting for work`, or calculate here with --local"
            + advise_allowing(spec.fetched_base),
        )
    only_here, engine = "this batch runs only with --local now", f"the engine {spec.engine.title}"
    if not (workers := [offer for offer in accepting if offer.runs(spec)]):
        remedy = "their operators must install its package, and restart"
        if outdated := [offer for offer in accepting if is_outdated(offer.engines, spec.engine)]:
            remedy = advise_upgrading(outdated)
        lack = f"the running workers for {title} do not list {engine}"
        raise Invalid("no_worker", f"{only_here}: {lack}; {remedy}")
    require_audits(offers, title)
    if not offers.audits(spec):
        lack = f"too few validators list {engine}, so nobody would check the workers"
        raise Invalid("base_not_accepted", f"{only_here}: {lack}")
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


def choose_payment(
    part_ms: int, payment: Amount | None, tariff: JobTariff, workers: Sequence[BatchOffer]
) -> Amount:
    """Check a payment, or find the usual one. Raises Invalid: `price_too_low`, `no_worker`."""
    fees = Amount(2 * tariff.receipt_fee)  # to seal, and to reveal
    if payment is None:
        wanted = PRICE_PER_S * part_ms // 1000 + PAY_PER_FEE * fees
        # A payment that only the highest covers reach would give their owner both seats.
        payment = Amount(min(wanted, median_low(list_covers(workers, wanted) or [wanted])))
    if payment > fees and _fills_seats(workers, payment):
        return payment
    pays = f"a part pays {format_amount(payment)} AIOS"
    if payment > (cover := sorted(offer.cover for offer in workers)[-TRAINING_SEATS]):
        why = f"no two workers have bonds that cover more than {format_amount(cover)}"
        raise Invalid("no_worker", f"{pays}, but {why}; lower --price")
    if payment > fees:
        why = "no two workers whose bonds cover that ask so little"
    else:
        why = f"costs its worker up to {format_amount(fees)} in fees"
    for price in sorted({Amount(max(offer.price_min, fees + 1)) for offer in workers}):
        if _fills_seats(workers, price):
            remedy = f"--price {format_amount(price)} would do"
            break
    else:
        remedy = "no --price suits two workers, so see `aios worker list`, or use --local"
    raise Invalid("price_too_low", f"{pays}, but {why}; {remedy}")


def _fills_seats(workers: Sequence[BatchOffer], payment: Amount) -> bool:
    return len(find_takers(workers, payment)) >= TRAINING_SEATS

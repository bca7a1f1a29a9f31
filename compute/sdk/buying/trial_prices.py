"""What the parts of a training pay, how long they may take, and which workers fit them."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from compute.fitting.api import PART_MS, FitPlan, PlannedTrial
from compute.sdk.buying.confidential.terms import OR_PUBLIC, CheckEffort, Secrecy
from compute.sdk.buying.offers import (
    DRAWN,
    STARTING_TESTNET,
    advise_upgrading,
    choose_payment,
    find_takers,
    require_audits,
)
from compute.sdk.buying.prices import (
    BatchTerms,
    JobTariff,
)
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.queries import BatchOffer, GetOffers, get_offers
from p2p_aios.params import Params
from p2p_aios.sdk.client import Client
from p2p_aios.types.datasets import DataUse
from p2p_aios.types.pretrained import TABLES_ONLY, PretrainedBase
from p2p_aios.types.trainings import TRAINING_ARITHMETIC, TRAINING_SEATS, SubmitTraining
from p2p_aios.units import Amount, Hash, format_amount

_FETCHED_BYTES_PER_S: Final = 1 << 20


@dataclass(frozen=True, slots=True)
class TrainingTerms:
    """How a training is ordered. None of this changes the model."""

    price: Amount | None = None
    """For one part, to each of its two workers. By default it follows from the estimated work."""
    window_blocks: int | None = None
    """The time limit of a part."""
    data: DataUse | None = None
    """The registered dataset from which the rows come."""
    attempt: int = 0
    """Another number orders the same training anew, and pays it again."""
    max_cost: Amount | None = None
    """The most that all its runs may spend together, with all fees. None sets no bound."""
    confidential: Secrecy = None
    """False makes the training public. Otherwise each part is encrypted for its two workers, and
    this machine compares them, unless the training has begun in public."""

    def __post_init__(self) -> None:
        BatchTerms(confidential=self.confidential)
        if self.confidential:
            self.confidential.for_training()
            if self.data is not None:
                raise Invalid(
                    "confidential_unsupported",
                    "only a public training can be linked to a --dataset on the chain, which then "
                    f"checks its terms; nothing was sent; {OR_PUBLIC}",
                )

    def check(self, params: Params) -> None:
        """Refuse terms that the chain forbids. Raises Invalid(`arguments_malformed`)."""
        BatchTerms(window_blocks=self.window_blocks, max_cost=self.max_cost).check(params)
        if not 0 <= self.attempt < 2**32:
            raise Invalid("arguments_malformed", f"--attempt must be from 0 to {2**32 - 1}")


@dataclass(frozen=True, slots=True)
class TrainingQuote:
    """The price of a run: `payment` and `fees` are the most that it adds to `spent`.

    A confidential one can cost more, if a part has to be ordered again.
    """

    trainings: tuple[Hash, ...]
    """The id that each trial has or gets on the chain."""
    parts: int
    """Of all trials, if none stops early."""
    unordered_parts: int
    workers: int
    """Those that can be drawn for the unordered parts."""
    payment: Amount
    """To both workers of these parts."""
    fees: Amount
    """With those for cancelling, where that has a fee."""
    spent: Amount
    """By earlier runs, with their fees, and what is still in escrow."""
    is_private: bool
    """Whether only members can read the network."""
    upload_bytes: int = 0
    """What is still to be sent to the node."""
    quota_wait_s: int = 0
    """How long the node's quota will hold that up."""
    checked_share: float | None = None
    """The chance that the buyer repeats an agreed part. None for a public training."""
    readers: tuple[str, ...] = ()
    """Sentences that say who can read what."""
    check: CheckEffort | None = None
    """None for a public training."""


async def find_trainers(
    client: Client, base: PretrainedBase | None, named: str = ""
) -> list[BatchOffer]:
    """List the workers that can be drawn.

    named: the base, as the user gave it. Raises Invalid: `no_worker`, `base_not_accepted`.
    """
    offers = await client.read(get_offers, GetOffers(base))
    title = base.title if base else "tables"
    if base and named and not base.name:
        title = Path(named).name or named
    running = [offer for offer in offers.workers if offer.condition in DRAWN]
    workers = [offer for offer in running if offer.arithmetic >= TRAINING_ARITHMETIC]
    if len(workers) < TRAINING_SEATS <= len(running):
        remedy = advise_upgrading([offer for offer in running if offer not in workers])
        raise Invalid("no_worker", f"a training needs two workers that can train; {remedy}")
    if len(workers) < TRAINING_SEATS:
        raise Invalid(
            "no_worker",
            f"a training needs two running workers that can train and accept {title}, and this "
            f"network has {len(workers)} {STARTING_TESTNET}; start one with "
            f"`aios worker join --allow-batch {'MODEL' if base else TABLES_ONLY}`, "
            "or train here with --local",
        )
    require_audits(offers, title)
    return workers


def write_training_order(
    plan: FitPlan,
    trial: PlannedTrial,
    terms: TrainingTerms,
    tariff: JobTariff,
    workers: Sequence[BatchOffer],
) -> SubmitTraining:
    """Choose the payment and the time limit. Raises Invalid: `price_too_low`, `no_worker`."""
    payment = choose_payment(trial.part_ms, terms.price, tariff, workers)
    size = sum(len(plan.blobs[cid]) for cid in trial.work.blobs)
    window = terms.window_blocks or choose_window(trial.part_ms, trial.work.base, size, tariff)
    return SubmitTraining(trial.work, payment, window, terms.attempt, terms.data)


def choose_window(
    part_ms: int, base: PretrainedBase | None, input_bytes: int, tariff: JobTariff
) -> int:
    """Count the blocks for a part. Even a short one may share its core with two long ones."""
    mean_ms = (part_ms + 2 * max(part_ms, PART_MS)) // 3
    return tariff.usual_window(base, mean_ms, input_bytes // _FETCHED_BYTES_PER_S)


def describe_narrow_draw(workers: Sequence[BatchOffer], payment: Amount) -> str:
    """Warn if a payment keeps most of the bonded coins out of the draw. Empty if it does not."""

    def bonded(offers: Iterable[BatchOffer]) -> int:
        return sum(offer.cover * offer.capacity for offer in offers)  # in proportion to the bonds

    total = bonded(workers)
    excluded = total - bonded(find_takers(workers, payment))
    if 2 * excluded <= total:
        return ""
    if 2 * bonded(offer for offer in workers if offer.cover < payment) >= excluded:
        remedy = "their bonds cover only a lower --price"
    else:
        remedy = "they ask for a higher --price"
    return (
        f"at {format_amount(payment)} AIOS a part, workers with {100 * excluded / total:.0f} % of "
        f"the bonded coins cannot be drawn, so one owner gets both seats more easily; {remedy}"
    )

"""All that one run of the buyer knows. Only its `book` and its `course` outlive the run."""

import math
from collections import Counter, deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Final

from compute.sdk.buying.confidential.terms import Confidentiality
from compute.sdk.buying.core.book import OrderBook
from compute.sdk.buying.core.course import Course
from compute.sdk.buying.core.draw import WorkerDraw
from compute.sdk.buying.core.messages import Check, Effect, Finish, Market, Tell, Upload
from compute.sdk.buying.offers import OrderedWork
from compute.sdk.buying.outcomes import FULL_STORE, describe_limit
from compute.sdk.buying.prices import PAUSE_BLOCKS_MAX, BatchTerms, JobTariff, pinned_s
from p2p_aios.errors import AiosError, Invalid, Unavailable, require
from p2p_aios.ledger.compute.queries import BatchOffer, BatchOffers, JobView
from p2p_aios.ledger.compute.records import JobDecline
from p2p_aios.ledger.compute.trainings.records import PassedPart, TrainingJob, TrainingStatus
from p2p_aios.progress import ProgressEvent, describe_duration
from p2p_aios.types.confidential import CHECK_BLOCKS, CheckStage
from p2p_aios.types.engines import EngineSpec
from p2p_aios.types.trainings import SubmitTraining, TrainingWork
from p2p_aios.units import Address, Amount, Hash

OPEN_MAX: Final = 60
"""A node accepts 64 waiting transactions of an account."""
ORDERS_MAX: Final = 3
"""So often a part is ordered in vain in one run."""
PATIENCE_S: Final = 60.0
"""So long a run bears with a node that fails."""
RESENDING_BLOCKS: Final = 4
AVOIDING_S: Final = 600.0
"""So long a worker that has failed gets no part, if there are others."""
HURRY_BLOCKS: Final = CHECK_BLOCKS // 2
"""With so few left to dispute a part, the buyer waits for nothing else."""
RETELLING_S: Final = 1800.0


class Goal(Enum):
    """What a run is for. Only one that buys sends anything."""

    LOOK = auto()
    """Bring the journal up to date, for a quote."""
    COLLECT = auto()
    """Also fetch and check the confidential outputs that are there."""
    BUY = auto()


@dataclass(frozen=True, slots=True)
class Encryption:
    """What the orders of a confidential job have in common."""

    spec: EngineSpec
    """That of the encrypted model."""
    model_bytes: int
    accusing_fee: int
    """0 if the user allows no accusation."""
    sample_rows: Sequence[int] = ()
    """For each part of a batch, how many rows the buyer calculates again."""


@dataclass(slots=True)
class Tracked:
    """What a run has learned about an active order."""

    view: JobView | None = None
    """None until it is seen, and after a transaction that may have changed it."""
    looked_s: float = -math.inf
    is_wanted: bool = False
    """Whether this run has known it uncancelled. So a cancellation is meant for this run."""
    is_lacking: bool = False
    """Whether its transaction must be sent again."""
    lacks_inputs: bool = False
    declines: int = 0
    """How many of its declines are counted."""
    awaited_s: float = math.inf
    """Since when this run knows of its output."""
    failing_s: float = math.inf
    """Since when its output does not come, in its present stage."""
    refetch_s: float = -math.inf
    is_withheld: bool = False
    """Whether its output should be demanded."""
    is_paid: bool = False
    """Whether a block has its payment. A node that is behind may still show it as open."""
    shown_s: float = -math.inf
    failed_settlements: int = 0
    redispute_s: float = -math.inf


@dataclass(slots=True)
class Series:
    """The orders that one turn places, from one look at the market."""

    market: Market | None
    """None if the workers of an earlier look are used."""
    end_s: float
    numbers: deque[int]
    """The parts that have not been considered yet."""
    uploads: deque[Upload] = field(default_factory=deque)
    payments: list[Amount] = field(default_factory=list)
    """Those of the orders that it has signed."""


@dataclass(slots=True)
class Seating:
    """The workers of one trial of a confidential training."""

    window_blocks: int
    payment: Amount | None = None
    """Once a quote has fixed it, it holds for the run."""
    workers: list[Address] = field(default_factory=list)
    draws: int = 0


@dataclass(slots=True)
class BoughtTrial:
    """What a run knows of one trial of a public training."""

    number: int
    """Its place in the plan and in the journal."""
    work: TrainingWork
    id: Hash
    training: TrainingJob | None
    order: SubmitTraining | None = None
    """It is due, until the chain shows it."""
    is_included: bool = False
    """Whether a block has `order`. A node that is behind may not show that yet."""
    passed: list[PassedPart] = field(default_factory=list)
    """The journal has their states."""
    declined: list[JobDecline] = field(default_factory=list)
    """Those of its current order that were told."""
    wait: str = ""
    """For what it waits, since `wait_s`. That is None once it is told."""
    wait_s: float | None = None
    may_lack_inputs: bool = True
    """Whether the node must be asked for them again."""

    @property
    def paid_parts(self) -> int:
        """The number of its parts that the chain has paid."""
        return self.training.part if self.training else 0

    @property
    def is_open(self) -> bool:
        """Whether the chain is working on it."""
        return self.training is not None and self.training.status.is_open

    @property
    def has_passed(self) -> bool:
        """Whether its last part has passed."""
        return self.training is not None and self.training.status is TrainingStatus.PASSED

    @property
    def is_over(self) -> bool:
        """Whether this run has nothing more to do for it."""
        return not (self.order or self.is_open) and len(self.passed) == self.paid_parts

    @property
    def parts(self) -> int:
        """The number of its parts. Fewer than planned, if it has stopped early."""
        return self.paid_parts if self.has_passed else self.work.parts


@dataclass(eq=False)
class Buyer:
    """The state of one run. The fields up to `refusal` are given, and the others begin empty."""

    work: OrderedWork
    terms: BatchTerms
    tariff: JobTariff
    book: OrderBook
    draw: WorkerDraw
    """It has the run's only source of chance."""
    goal: Goal = Goal.LOOK
    account: Address | None = None
    encryption: Encryption | None = None
    course: Course | None = None
    seatings: Sequence[Seating] = ()
    """Only a confidential training has them, and a `course`."""
    trials: Sequence[BoughtTrial] = ()
    """Only a public training has them."""
    refusal: Invalid | None = None
    """Why nothing more is ordered. The run ends with it when the open orders have."""

    effects: list[Effect] = field(default_factory=list)
    """Those of the present step."""
    now_s: float = 0.0
    height: int = 0
    has_begun: bool = False
    has_failed: bool = False
    """Whether the node has failed in this turn."""
    failing_s: float = math.inf
    """Since when it has failed in every turn."""
    resume_s: float = -math.inf
    """Before that, a limit keeps the run from uploading and ordering."""
    pause_blocks: int = 1
    told_s: dict[str, float] = field(default_factory=dict)

    tracked: dict[Hash, Tracked] = field(default_factory=dict)
    signed: set[Hash] = field(default_factory=set)
    """The transactions of this run. The book forgets a decided one, which must not count again."""
    sent_s: dict[Hash, float] = field(default_factory=dict)
    """When each undecided transaction was last sent."""
    fetching: dict[Hash, Address] = field(default_factory=dict)
    skipped: Unavailable | None = None
    """Why a run that does not buy has left out an output."""
    check: Check | None = None
    """The one that is under way."""
    gathering_s: float = math.inf
    """Since when a payment waits for others."""

    series: Series | None = None
    offers: BatchOffers | None = None
    workers: Sequence[BatchOffer] = ()
    """Those of `offers` that can take the parts."""
    market_s: float = -math.inf
    """The market is not read again before that."""
    ordered: int = 0
    """No part before this one has to be ordered."""
    failures: Counter[int] = field(default_factory=Counter)
    causes: dict[int, str] = field(default_factory=dict)
    declined: dict[int, list[JobDecline]] = field(default_factory=dict)
    """These three are by part, over all its orders in this run."""
    crowded: set[int] = field(default_factory=set)
    """The parts whose last order has waited in vain on the chain. Waiting here costs no fees."""
    doublings: int = 0
    """How often the windows are doubled, because workers were late."""
    missed_s: dict[Address, float] = field(default_factory=dict)
    stopped_s: dict[Address, float] = field(default_factory=dict)
    known_liars: set[Address] = field(default_factory=set)
    """Those whose results are already dropped."""
    known_faults: set[Address | JobDecline] = field(default_factory=set)
    """The late workers and the declines of which the user has heard."""

    @property
    def block_s(self) -> float:
        """The interval between two blocks."""
        return self.tariff.params.block_interval_ms / 1000

    @property
    def choices(self) -> Confidentiality:
        """What the user has chosen for a confidential job."""
        return require(self.terms.confidential or None, "the job is confidential")

    @property
    def copies(self) -> int:
        """How many workers calculate each part."""
        return self.terms.confidential.copies if self.terms.confidential else 1

    @property
    def has_all_results(self) -> bool:
        """Whether no part and no trial has to be ordered or fetched any more."""
        if self.trials:
            return all(trial.is_over for trial in self.trials)
        if self.course:
            return all(number is None for number in self.course.current)
        return self.book.fetched_parts == len(self.book.parts)

    @property
    def is_idle(self) -> bool:
        """Whether nothing that was signed is still undecided."""
        return not (self.book.active or self.book.pending)

    @property
    def is_waiting(self) -> bool:
        """Whether a limit forbids new orders now. Results are still collected."""
        return self.now_s < self.resume_s

    def track(self, job: Hash) -> Tracked:
        """Give what this run has learned about an order."""
        if job not in self.tracked:
            self.tracked[job] = Tracked()
        return self.tracked[job]

    def stage_of(self, job: Hash) -> CheckStage | None:
        """Give the stage of a confidential order. None unless it is delivered and open."""
        view = self.track(job).view
        return view.check.stage if view and view.check else None

    def is_urgent(self, job: Hash, share: float = 1) -> bool:
        """Tell whether at most this share of `HURRY_BLOCKS` is left to dispute an order."""
        view = self.track(job).view
        return bool(view and view.check and view.check.until - self.height <= share * HURRY_BLOCKS)

    def is_due_again(self, id: Hash) -> bool:
        """Tell whether a transaction was sent so long ago that a block should have it."""
        return self.now_s >= self.sent_s.get(id, -math.inf) + RESENDING_BLOCKS * self.block_s

    def tell(self, text: str) -> None:
        """Give the user a note."""
        self.effects.append(Tell(ProgressEvent("waiting" if self.trials else "note", text)))

    def finish(self, error: AiosError | None = None) -> None:
        """End the run now."""
        self.effects.append(Finish(error))

    def give_up(self, fault: Invalid) -> None:
        """Order no more. Confidential orders must end first, or the chain pays them unchecked."""
        if self.terms.confidential:
            self.refusal = self.refusal or fault
        else:
            self.finish(fault)

    def excuses(self, fault: AiosError) -> bool:
        """Tell whether a fault is only a limit, and if so begin to wait."""
        if cause := describe_limit(fault.code):
            self.pause(cause)
        return bool(cause)

    def pause(self, cause: str) -> None:
        """Wait for a limit whose end nobody knows, each time twice as long."""
        outlook = "it goes on by itself when there is room"
        if cause == FULL_STORE:
            pinned = describe_duration(pinned_s(self.tariff.params))
            outlook = f"those of jobs give way after {pinned}"
        self.wait(self.pause_blocks * self.block_s, cause, outlook)
        self.pause_blocks = min(2 * self.pause_blocks, PAUSE_BLOCKS_MAX)

    def wait(self, wait_s: float, cause: str, outlook: str) -> None:
        """Order nothing for so long, and say why."""
        self.resume_s = max(self.resume_s, self.now_s + wait_s)
        if self.now_s >= self.told_s.get(cause, -math.inf) + RETELLING_S:
            self.told_s[cause] = self.now_s
            self.tell(f"the job waits, because {cause}; {outlook}")


def cancelled_batch() -> Invalid:
    """End a run whose job somebody has cancelled."""
    return Invalid("job_cancelled", "the job was cancelled")

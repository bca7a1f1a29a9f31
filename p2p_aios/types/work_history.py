"""What workers have done and earned, and when jobs ran. A node adds it up from its final blocks.

The state has none of this, so nothing here can be proven. All times are those of blocks.
"""

from enum import IntEnum
from typing import Annotated, Final

from p2p_aios.codec.limits import Size
from p2p_aios.codec.versions import Since, members_since
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.batches import BatchTask
from p2p_aios.types.compute import DeclineReason, JobId, JobKind
from p2p_aios.types.confidential import CheckStage
from p2p_aios.types.engines import EngineId
from p2p_aios.types.event import Code
from p2p_aios.types.views import LISTING_MAX, PAGE_MAX, Natural, Text
from p2p_aios.units import Address, Amount, Hash, Height, Millis

ATTEMPTS_KEPT: Final = 32
_NOTHING: Final = Amount(0)


@dataclass(frozen=True, slots=True)
class CountedBlocks:
    first: Height
    """If this is not 1, the node has not had the older blocks, and their work is not counted."""
    last: Height
    latest: Height
    """The latest final block. If it is after `last`, the node is still counting."""


@dataclass(frozen=True, slots=True)
class WorkerTotals:
    """Of one account, since it first became a worker."""

    address: Address
    delivered: Natural = 0
    """Ordered jobs, also parts of batches, whose receipt came in time, and sealed parts of
    trainings."""
    rows: Natural = 0
    """Of the delivered parts."""
    missed: Natural = 0
    """Ordered jobs whose deadline it has let pass, without trainings."""
    standing_delivered: Natural = 0
    standing_missed: Natural = 0
    rounds: Natural = 0
    """Settled learning rounds that have accepted its update."""
    last_delivered_ms: Millis | None = None
    """Of an ordered job or a round."""
    last_missed_ms: Millis | None = None
    """Of an ordered job."""
    pay: Amount = _NOTHING
    """For jobs, rounds, studies and test rows."""
    rewards: Amount = _NOTHING
    """Of epochs."""
    fees: Amount = _NOTHING
    """Of all transactions of the account."""
    bond_lost: Amount = _NOTHING
    """For wrong or withheld outputs."""
    round_bonds: Amount = _NOTHING
    """Bonds of its updates that have not come back: they are still locked, or lost."""

    @property
    def earned(self) -> int:
        """Less fees, so it can be negative. Bonds are not in it."""
        return self.pay + self.rewards - self.fees


@dataclass(frozen=True, slots=True)
class WorkTotals:
    workers: Annotated[tuple[WorkerTotals, ...], Size(0, LISTING_MAX)]
    blocks: CountedBlocks


@members_since(5, "DECLINED")
class AttemptState(IntEnum):
    RUNNING = 1
    DELIVERED = 2
    """It waits for its audit, or for the check of its buyer."""
    PAID = 3
    MISSED = 4
    TAKEN_BACK = 5
    """The job was displaced, its output was doubted, or its worker stopped or was struck."""
    DECLINED = 6
    """The worker has handed it back, which is no miss."""


@dataclass(frozen=True, slots=True)
class JobAttempt:
    """One assignment of a job."""

    worker: Address
    assigned_ms: Millis
    deadline: Height
    state: AttemptState = AttemptState.RUNNING
    delivered_ms: Millis | None = None
    ended_ms: Millis | None = None
    reason: Annotated[DeclineReason | None, Since(5)] = None
    """Why it was declined, as the worker says."""


@dataclass(frozen=True, slots=True)
class PlaceInBatch:
    batch: JobId
    """The first job of the batch."""
    number: Natural
    rows: Natural


@dataclass(frozen=True, slots=True)
class TrainingCourse:
    parts: Natural
    """At most so many."""
    passed: Natural = 0
    workers: Annotated[tuple[Address, ...], Size(0, ATTEMPTS_KEPT)] = ()
    """Those that have got a part."""
    declined: Annotated[
        tuple[tuple[Address, DeclineReason], ...], Size(0, ATTEMPTS_KEPT), Since(5)
    ] = ()
    """Those that have handed back their seats since it was last ordered, with their reasons."""


@dataclass(frozen=True, slots=True)
class ConfidentialCourse:
    """How the check of a confidential part has gone."""

    worker: Address
    """The one for which it is encrypted."""
    stage: CheckStage | None = None
    """The last that it has reached. Null before its delivery."""
    code: Code | None = None
    """`not_checked` if it was paid because the buyer's time ran out, and `not_audited` if because
    an accusation had no verdict."""


@dataclass(frozen=True, slots=True)
class JobCourse:
    """A job with its times."""

    id: JobId
    kind: JobKind
    submitter: Address
    payment: Amount
    ordered_ms: Millis | None
    """Null if that was before the counted blocks."""
    part: PlaceInBatch | None = None
    attempts: Annotated[tuple[JobAttempt, ...], Size(0, ATTEMPTS_KEPT)] = ()
    """Oldest first."""
    audited_ms: Millis | None = None
    """When it has passed an audit."""
    closed_ms: Millis | None = None
    """When it was paid or refunded."""
    refund: Code | None = None
    """Why it was refunded."""
    training: TrainingCourse | None = None
    """Of a job for `training.get`. It has no attempts, and its payment is what workers have got."""
    confidential: Annotated[ConfidentialCourse | None, Since(5)] = None
    """Only of a confidential part."""


@dataclass(frozen=True, slots=True)
class BatchShare:
    """What one worker has done for a batch."""

    worker: Address
    parts: Natural = 0
    """That were paid."""
    rows: Natural = 0
    missed: Natural = 0
    pay: Amount = _NOTHING


@dataclass(frozen=True, slots=True)
class BatchTotals:
    """The chain knows only the parts that were ordered so far."""

    id: JobId
    """Its first job."""
    submitter: Address
    task: BatchTask
    """It is `predict` for every task that only `engine` can name."""
    model: Text
    """The pretrained model, as the submitter names it. Empty if there is none."""
    begun_ms: Millis
    changed_ms: Millis
    """When the last part was ordered, paid or refunded."""
    ordered: Natural = 0
    """Parts. One that was ordered again counts again."""
    paid: Natural = 0
    audited: Natural = 0
    refunded: Natural = 0
    rows: Natural = 0
    """Of the paid parts, without `copies`."""
    pay: Amount = _NOTHING
    fees: Amount = _NOTHING
    """Of the submitter's orders, and of its payments and disputes."""
    engine: Annotated[EngineId | None, Since(5)] = None
    """That of its first job."""
    batch: Annotated[Hash | None, Since(5)] = None
    """The id that its parts and its quote name. The same public rows and model have it again."""
    confidential: Annotated[Natural, Since(5)] = 0
    """The ordered parts that are confidential. The next three fields count only these."""
    accepted: Annotated[Natural, Since(5)] = 0
    """Paid by the buyer itself."""
    disputed: Annotated[Natural, Since(5)] = 0
    """Demanded, accused, or both."""
    copies: Annotated[Natural, Since(5)] = 0
    """Paid for rows that another paid part has too, as with `--twice`."""

    @property
    def is_confidential(self) -> bool:
        """Whether no part is public."""
        return self.confidential == self.ordered

    @property
    def open(self) -> int:
        """The parts that are neither paid nor refunded."""
        return self.ordered - self.paid - self.refunded


@dataclass(frozen=True, slots=True)
class ListedBatch:
    totals: BatchTotals
    workers: Natural
    """How many have got a part."""
    share: BatchShare | None
    """In the list of a worker."""


@dataclass(frozen=True, slots=True)
class JobCourses:
    jobs: Annotated[tuple[JobCourse, ...], Size(0, PAGE_MAX)]
    """Newest first."""
    blocks: CountedBlocks
    batches: Annotated[tuple[ListedBatch, ...], Size(0, PAGE_MAX), Since(5)] = ()
    """With `by_batch`: one for each of these jobs that stands for a batch."""


@dataclass(frozen=True, slots=True)
class BatchCourse:
    totals: BatchTotals
    workers: Annotated[tuple[BatchShare, ...], Size(0, LISTING_MAX)]
    blocks: CountedBlocks

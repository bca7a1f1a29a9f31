"""The records of trainings."""

from enum import IntEnum
from typing import Annotated, Final

from p2p_aios.codec.limits import Size
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.activation.records import active_version
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import Count, table
from p2p_aios.types.compute import JobId
from p2p_aios.types.event import Code
from p2p_aios.types.trainings import (
    TRAINING_SEATS,
    AuditNumber,
    PartNumber,
    PartOutcome,
    SeatHolders,
    SubmitTraining,
)
from p2p_aios.types.vote import SEATS_MAX
from p2p_aios.units import ZERO_HASH, Address, Amount, Cid, Epoch, Hash, Height

TRAININGS_OPEN_MAX: Final = 256
REPLACEMENTS_MAX: Final = 3
"""Each is another chance for one owner to get both seats."""
_FormerWorkers = Annotated[tuple[Address, ...], Size(0, REPLACEMENTS_MAX + TRAINING_SEATS)]


class TrainingStatus(IntEnum):
    CALCULATING = 1
    """The part waits for workers, or for their seals."""
    SEALED = 2
    """Both have sealed, and now upload their states."""
    REVEALED = 3
    """The next block opens the audit."""
    AUDITING = 4
    PASSED = 5
    """The last part has passed."""
    REFUNDED = 6
    """It has ended early, and can be submitted again."""

    @property
    def is_open(self) -> bool:
        return self not in (TrainingStatus.PASSED, TrainingStatus.REFUNDED)


@dataclass(frozen=True, slots=True)
class TrainingSeat:
    """It counts in `Worker.seats`, which keeps the bond locked."""

    worker: Address
    deadline: Height | None = None
    """Last height for the seal of this part. Null until the worker has room for it."""
    seal: Hash | None = None

    @property
    def is_calculating(self) -> bool:
        """If so, it also counts in `Worker.held`."""
        return self.deadline is not None and self.seal is None


@dataclass(frozen=True, slots=True)
class TrainingJob:
    id: JobId
    submitter: Address
    submitted: Height
    order: SubmitTraining
    status: TrainingStatus
    since: Height
    """When it got this status, or lost a worker."""
    escrow: Amount
    paid: Amount
    """To workers, for all passed parts."""
    part: PartNumber = 0
    """The current one. So many have passed."""
    state: Cid | None = None
    """After the last passed part."""
    trail: Hash = ZERO_HASH
    """`trail_of` the states after all passed parts."""
    seats: Annotated[tuple[TrainingSeat, ...], Size(0, TRAINING_SEATS)] = ()
    agreed: PartOutcome | None = None
    """The revealed outcome of the current part, if validators may take it from the workers."""
    is_disputed: bool = False
    """Whether the current part can pass only if validators repeat it."""
    missed: _FormerWorkers = ()
    """Workers that were late or have left, and kept their bonds."""
    struck: _FormerWorkers = ()
    """Workers that have lost their bonds. One keeps its seat while its seal is audited."""
    code: Code | None = None
    """Why it was refunded: `no_worker`, `deadline_missed`, `job_declined`, `audit_undecided`, or
    `job_cancelled`, which an open training can have too."""

    @property
    def has_struck_seat(self) -> bool:
        """Whether a worker in a seat is marked as struck, which none is before version 5."""
        return any(seat.worker in self.struck for seat in self.seats)

    def seat_of(self, worker: Address) -> TrainingSeat | None:
        return next((seat for seat in self.seats if seat.worker == worker), None)


@dataclass(frozen=True, slots=True)
class PartReport:
    validator: Address
    outcome: PartOutcome | None
    is_repeated: bool


@dataclass(frozen=True, slots=True)
class TrainingAudit:
    """The newest audit of a training. It is open while the training is AUDITING. Afterwards it
    stays, so that reports that are on their way remain valid."""

    number: AuditNumber
    panel: Epoch
    """Epoch whose committee reports."""
    deadline: Height
    must_repeat: bool
    """Whether the part is disputed or drawn. Otherwise members only need to fetch its state."""
    tries: Count
    """Audits of these seals, with this one."""
    reports: Annotated[tuple[PartReport, ...], Size(0, SEATS_MAX)] = ()

    def has_report(self, validator: Address) -> bool:
        return any(report.validator == validator for report in self.reports)


@dataclass(frozen=True, slots=True)
class PassedPart:
    state: Cid
    workers: SeatHolders
    """Those that had sealed this state."""
    is_repeated: bool
    """Whether validators with more than 2/3 of the weight have calculated it, too."""


@dataclass(frozen=True, slots=True)
class TrainingIndex:
    open: Annotated[tuple[JobId, ...], Size(0, TRAININGS_OPEN_MAX)] = ()
    """In the order in which their current parts began."""


TRAININGS: Final = table(
    b"\x3a", TrainingJob, holds=lambda training: training.escrow, remembered=2 * TRAININGS_OPEN_MAX
)
"""By `training_id`."""
TRAINING_INDEX: Final = table(b"\x3b", TrainingIndex, remembered=4)
TRAINING_AUDITS: Final = table(b"\x3c", TrainingAudit, remembered=2 * TRAININGS_OPEN_MAX)
"""By `training_id`."""
PASSED_PARTS: Final = table(b"\x3d", PassedPart)
"""By `part_key`."""


def follows_version_5(state: State) -> bool:
    """Tell whether version 5 of `compute` is active. It also rules trainings that began before."""
    return (active_version(state, "compute") or 0) >= 5


def part_key(training: JobId, part: int) -> bytes:
    return training + part.to_bytes(2)


def open_trainings(state: State) -> tuple[JobId, ...]:
    return (state.get(TRAINING_INDEX) or TrainingIndex()).open

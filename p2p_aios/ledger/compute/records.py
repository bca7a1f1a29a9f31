"""The records of workers and jobs."""

from enum import IntEnum
from typing import Annotated, Final, NamedTuple

from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import Since, members_since
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.marks import Marks
from p2p_aios.ledger.rotation import LastTurn
from p2p_aios.ledger.schedule import Due, without_due
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import Count, table
from p2p_aios.types.brought import BroughtMib
from p2p_aios.types.compute import (
    ClaimedCount,
    DeclineReason,
    JobId,
    JobKind,
    JobReceipt,
    NamedBases,
    Speed,
    SubmitJob,
    Submitters,
    WorkerCondition,
)
from p2p_aios.types.engines import EngineId, ListedEngines
from p2p_aios.types.event import Code
from p2p_aios.types.pretrained import AcceptedBases, PretrainedBase
from p2p_aios.types.protection import Protection
from p2p_aios.units import Address, Amount, Height

WORKERS_MAX: Final = 1024
"""Largest number of active workers. After that, a higher bond replaces the lowest one."""
JOBS_OPEN_MAX: Final = 1024
"""Largest number of waiting and assigned jobs. After that, a higher payment replaces the lowest."""
REASSIGNMENTS_MAX: Final = 2
"""How many times a job gets another worker after a missed deadline. Then it is refunded."""
STRUCK_MAX: Final = 8
"""A part of a batch is refunded when so many of its workers were struck."""
MISSED_MAX: Final = 16
"""So many missed standing jobs lower the chance of a worker."""
JOB_CANCELLED: Final = "job_cancelled"
"""The code of a job that its submitter has cancelled, also while a worker may still deliver it."""
DECLINES_MAX: Final = 3
"""A part of a batch is refunded when so many workers have handed it back."""
JOB_DECLINED: Final = "job_declined"
"""The code of work that was refunded because workers have handed it back."""
OfferedKinds = Annotated[tuple[JobKind, ...], Size(0, 8)]


@dataclass(frozen=True, slots=True)
class Worker:
    address: Address
    home: Address
    """Validator that passes jobs and rounds to it."""
    capacity: Annotated[int, Range(1, 64)]
    """Largest number of jobs at the same time."""
    kinds: OfferedKinds
    """Kinds of job that it accepts, ascending. Empty if it is retired."""
    held: Count
    """Number of assigned jobs that are not settled yet."""
    seats: Count
    """Number of open rounds and trainings in which it has a seat."""
    bond: Amount
    """Locked until it is retired and has no job or seat any more."""
    submitters: Submitters = None
    """Accounts for which it trains with its data, besides itself. None: all learning tasks."""
    audits: Count = 0
    """Number of its finished jobs that can still turn out to be wrong."""
    speed: Speed = 0
    """Its own statement of its speed, from `RegisterWorker`."""
    missed: Count = 0
    """How many standing jobs in a row it has not delivered."""
    protection: Annotated[Protection | None, Since(2)] = None
    """The least that it accepts, from `RegisterWorker`."""
    bases: Annotated[AcceptedBases | None, Since(2)] = None
    batches: Annotated[AcceptedBases | None, Since(3)] = None
    parts: Annotated[tuple[JobId, ...], Size(0, 64), Since(3)] = ()
    """Its assigned and delivered parts of batches. They also count in `held` or `audits`.
    A confidential one is here only until its receipt."""

    @property
    def has_room(self) -> bool:
        """An audited job keeps its place, because the bond cannot cover another one yet."""
        return self.held + self.audits < self.capacity

    @property
    def chance(self) -> int:
        """Its weight when jobs and seats are drawn: the bond, so that nobody gets more work by
        dividing it among identities. It halves with each standing job that the worker misses. So
        workers that are off or too slow hold up nobody for long."""
        return max(1, self.bond >> min(self.missed, MISSED_MAX))

    @property
    def is_struck(self) -> bool:
        """Whether it has lost its place and its bond."""
        return not self.kinds and not self.bond

    @property
    def has_duties(self) -> bool:
        """Whether its bond can still be lost, apart from delivered confidential parts."""
        return bool(self.held or self.seats or self.audits)


@dataclass(frozen=True, slots=True)
class Place:
    """The place of an active worker."""

    address: Address
    bond: Amount
    standing: Height | None = None
    """Since this height, it does standing work with at least this bond. None: it does not."""


@dataclass(frozen=True, slots=True)
class WorkerIndex:
    places: Annotated[tuple[Place, ...], Size(0, WORKERS_MAX)]
    """All workers that are not retired, ascending by address."""


@dataclass(frozen=True, slots=True)
class AbsentWorker:
    address: Address
    condition: WorkerCondition
    since: Height


@dataclass(frozen=True, slots=True)
class AbsentWorkers:
    workers: Annotated[tuple[AbsentWorker, ...], Size(0, WORKERS_MAX)] = ()
    """The active workers that are not READY."""


@dataclass(frozen=True, slots=True)
class WorkerClaims:
    """From `RegisterWorker`. Nobody checks them."""

    models: NamedBases = ()
    machines: ClaimedCount = 0
    cores: ClaimedCount = 0
    arithmetic: Count = 1


@dataclass(frozen=True, slots=True)
class WorkerTerms:
    """From `RegisterWorker`. They decide which parts the worker gets."""

    engines: ListedEngines
    price_min: Amount
    brought_mib: Annotated[BroughtMib, Since(5)] = 0


NO_TERMS: Final = WorkerTerms((), Amount(0))


class PartNeeds(NamedTuple):
    """What a part of a batch asks of its worker."""

    base: PretrainedBase | None
    avoided: tuple[Address, ...]
    engine: EngineId | None = None
    """None for a part in the released form, which asks for `arithmetic` instead."""
    arithmetic: int = 1
    worker: Address | None = None
    """The one that a confidential part names."""
    brought_mib: int = 0


@dataclass(frozen=True, slots=True)
class JobDecline:
    worker: Address
    reason: DeclineReason


Declined = Annotated[tuple[JobDecline, ...], Size(0, 16)]
"""Who has handed a job or a training back, oldest first."""


@dataclass(frozen=True, slots=True)
class JobDeclines:
    declined: Declined


@members_since(3, "DELIVERED")
class JobStatus(IntEnum):
    QUEUED = 1
    """It waits for a free worker."""
    ASSIGNED = 2
    SETTLED = 3
    REFUNDED = 4
    """No worker has delivered a result, and the submitter got the escrow back."""
    DELIVERED = 5
    """A part of a batch has its receipt, and waits for the audit or for its buyer."""

    @property
    def is_open(self) -> bool:
        return self not in (JobStatus.SETTLED, JobStatus.REFUNDED)


@dataclass(frozen=True, slots=True)
class ComputeJob:
    id: JobId
    submitter: Address
    """For standing work, the worker itself."""
    submitted: Height
    order: SubmitJob
    status: JobStatus
    nonce: Annotated[int, Range(0, 2**32)]
    """Number of the current (or next) assignment, from 0."""
    worker: Address | None
    """Worker of the current or last assignment."""
    deadline: Height
    """Last height for the receipt. While the job waits: for finding a worker. While a part is
    audited: for the verdict."""
    escrow: Amount
    receipt: JobReceipt | None
    """Set when the job is delivered or settled."""
    code: Code | None
    """Why it was refunded, `not_audited` for a settled part, or `JOB_CANCELLED`."""
    missed: Annotated[tuple[Address, ...], Size(0, REASSIGNMENTS_MAX)] = ()
    """Workers that had it before and did not deliver."""
    struck: Annotated[tuple[Address, ...], Size(0, STRUCK_MAX), Since(3)] = ()
    """Workers that lost their bond while they had this part."""

    @property
    def is_part(self) -> bool:
        """Whether it belongs to a batch (`ledger.compute.parts`)."""
        return self.order.kind is JobKind.BATCH

    @property
    def is_standing(self) -> bool:
        """Whether the chain itself has given it out (`ledger.compute.standing`)."""
        return self.order.kind is JobKind.STANDING


@dataclass(frozen=True, slots=True)
class JobIndex:
    waiting: Annotated[tuple[Due, ...], Size(0, JOBS_OPEN_MAX)]
    """In the order in which they started to wait. An assigned part stays here, by its deadline:
    contributors of 0.12.0 search the other two lists, and would stop at the record of a part."""
    assigned: Annotated[tuple[Due, ...], Size(0, JOBS_OPEN_MAX)]
    """Ascending by deadline."""
    standing: Annotated[tuple[Due, ...], Size(0, WORKERS_MAX)] = ()
    """Assigned standing jobs, ascending by deadline. They have places of their own. Otherwise
    somebody could fill all places with cheap orders, and so take the rewards and the influence of
    standing work from all others."""

    @property
    def open(self) -> tuple[Due, ...]:
        """All jobs: waiting ones, then assigned ones by deadline, then standing ones."""
        return (*self.waiting, *self.assigned, *self.standing)

    def without(self, id: JobId) -> "JobIndex":
        return JobIndex(
            without_due(self.waiting, id),
            without_due(self.assigned, id),
            without_due(self.standing, id),
        )


@dataclass(frozen=True, slots=True)
class ComputeParameters:
    """Parameters that the chain can change. `Params` describes them."""

    worker_bond_min: Amount
    window_blocks_max: Annotated[int, Range(1, 2**32)]


WORKERS: Final = table(
    b"\x06", Worker, holds=lambda worker: worker.bond, remembered=2 * WORKERS_MAX
)
"""By address."""
WORKER_INDEX: Final = table(b"\x07", WorkerIndex, remembered=4)
JOBS: Final = table(b"\x08", ComputeJob, holds=lambda job: job.escrow)
"""By job id."""
MISSED_BEFORE: Final = table(b"\x35", Marks)
"""`Worker.missed` of those who have left, by address."""
STANDING_TURN: Final = table(b"\x2d", LastTurn)
JOB_INDEX: Final = table(b"\x09", JobIndex, remembered=4)
ABSENCES: Final = table(b"\x38", AbsentWorkers, remembered=4)
"""Since version 4. It is no part of `Worker`, so that programs of 0.13.0 can still read that."""
WORKER_CLAIMS: Final = table(b"\x39", WorkerClaims, remembered=2 * WORKERS_MAX)
"""By address, for the active workers that have made any."""
WORKER_TERMS: Final = table(b"\x52", WorkerTerms, remembered=2 * WORKERS_MAX)
"""By address, for the active workers that have any. Programs of 0.13.1 could not read them as
fields of `WorkerClaims`."""
DECLINES: Final = table(b"\x53", JobDeclines)
"""By the id of a job or a training, if any worker has handed it back."""


def declines_of(state: State, id: JobId) -> Declined:
    """Read who has handed back a job or a training, and why."""
    declines = state.get(DECLINES, id)
    return () if declines is None else declines.declined


def decliners_of(state: State, job: ComputeJob) -> list[Address]:
    """List the workers to which a waiting job does not return."""
    return [decline.worker for decline in declines_of(state, job.id)] if job.nonce else []

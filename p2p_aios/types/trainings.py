"""Training as a job (paper §5.1): two workers calculate each part, and validators decide if they
differ. docs/concepts/training-jobs.md has the protocol, and `compute.fitting` the calculation."""

from collections.abc import Iterable
from typing import Annotated, Final

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.crypto.hashing import sha256
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.action import Action
from p2p_aios.types.audit import output_seal
from p2p_aios.types.compute import JobId
from p2p_aios.types.datasets import DatasetId, DataUse
from p2p_aios.types.engines import EngineId, EnginePart
from p2p_aios.types.event import Code, Event, Payment
from p2p_aios.types.pretrained import PretrainedBase
from p2p_aios.units import ZERO_HASH, Address, Amount, Cid, Hash, Height

TRAINING_SEATS: Final = 2
TRAINING_PARTS_MAX: Final = 1024
TRAINING_INPUTS_MAX: Final = 16
TRAINING_ARITHMETIC: Final = 2
"""The version of the exact pass that a worker needs."""
STATE_BYTES_MAX: Final = 64 << 20
TRAINING_ENGINE: Final = EngineId("train/recipe", 1, 1)
"""That of a confidential training, whose parts the buyer orders like those of a batch."""

PartNumber = Annotated[int, Range(0, TRAINING_PARTS_MAX)]
"""From 0."""
AuditNumber = Annotated[int, Range(0, 2**32)]
SeatHolders = Annotated[tuple[Address, ...], Size(0, TRAINING_SEATS)]


@dataclass(frozen=True, slots=True)
class TrainingWork:
    """It determines the state after each part."""

    recipe: Cid
    inputs: Annotated[tuple[Cid, ...], Size(1, TRAINING_INPUTS_MAX)]
    """The prepared rows, and all other blobs that the recipe needs."""
    parts: Annotated[int, Range(1, TRAINING_PARTS_MAX)]
    """At most so many. A training can stop early."""
    base: PretrainedBase | None = None
    """What workers and validators must accept."""

    @property
    def blobs(self) -> tuple[Cid, ...]:
        return (self.recipe, *self.inputs)


@dataclass(frozen=True, slots=True)
class PartOutcome:
    state: Cid
    is_last: bool


@dataclass(frozen=True, slots=True)
class SubmitTraining(Action, tag=24, since=4):
    """Order a training, or go on with one that has ended before its last part. The payment for all
    remaining parts is held in escrow."""

    work: TrainingWork
    payment: Amount
    """For one part, to each of the two workers."""
    window_blocks: Annotated[int, Range(1, 2**32)]
    """Blocks in which a worker must calculate and seal a part."""
    attempt: Annotated[int, Range(0, 2**32)] = 0
    """Another number orders the same work anew, for example when nodes have dropped its states."""
    data: DataUse | None = None
    """The registered datasets from which its rows come, as the sender states."""

    @property
    def datasets(self) -> tuple[DatasetId, ...]:
        return () if self.data is None else self.data.datasets


@dataclass(frozen=True, slots=True)
class SealPart(Action, tag=25, since=4):
    """A worker fixes the outcome of a part of a training, without showing it."""

    training: JobId
    part: PartNumber
    seal: Hash
    """See `part_seal`."""


@dataclass(frozen=True, slots=True)
class RevealPart(Action, tag=26, since=4):
    """After both seals, either worker shows its outcome. It has uploaded the state before."""

    training: JobId
    part: PartNumber
    outcome: PartOutcome


@dataclass(frozen=True, slots=True)
class ReportPart(Action, tag=27, since=4):
    """A member of the committee says which outcome of a part of a training may pass."""

    training: JobId
    audit: AuditNumber
    outcome: PartOutcome | None
    """The sender holds its state. None if it could neither fetch nor calculate one."""
    is_repeated: bool
    """Whether the sender has calculated it. If not, it counts only for what both workers sealed,
    and since version 5 only in an audit that asks for no repetition."""


def is_training_part(part: EnginePart) -> bool:
    """Tell whether a job is a part of a confidential training. Its output is a state."""
    return is_training_engine(part.spec.engine)


def is_training_engine(engine: EngineId | None) -> bool:
    return engine is not None and engine.name == TRAINING_ENGINE.name


def training_id(submitter: Address, work: TrainingWork, attempt: int = 0) -> JobId:
    """A client that was interrupted finds its training by this, and so cannot order it twice."""
    return sha256(b"aios/training/v1" + submitter + attempt.to_bytes(8) + schema.encode(work))


def part_seal(
    chain_id: Hash, training: JobId, part: int, worker: Address, outcome: PartOutcome
) -> Hash:
    """Make the hash with which a worker fixes its outcome.

    It has no secret salt, since the hash of a state cannot be guessed. So the right outcome tests
    every seal, also that of a worker who never reveals. A seal does not prove who has calculated:
    another training of the same work has the same states.
    """
    place = sha256(part.to_bytes(8) + bytes([outcome.is_last]))
    return output_seal(chain_id, training, worker, outcome.state, place, ZERO_HASH)


def trail_of(states: Iterable[Cid], earlier: Hash = ZERO_HASH) -> Hash:
    """The running hash of the states of a training. earlier: that of the states before these."""
    trail = earlier
    for state in states:
        trail = sha256(trail + state)
    return trail


@dataclass(frozen=True, slots=True)
class TrainingSubmitted(Event, tag=53, since=4):
    training: JobId
    submitter: Address
    escrow: Amount

    def payments(self) -> Iterable[Payment]:
        return ((self.submitter, -self.escrow),)


@dataclass(frozen=True, slots=True)
class PartAssigned(Event, tag=54, since=4):
    """A worker of a training now calculates this part."""

    training: JobId
    part: PartNumber
    worker: Address
    deadline: Height


@dataclass(frozen=True, slots=True)
class PartSealed(Event, tag=55, since=4):
    training: JobId
    part: PartNumber
    worker: Address
    seats: SeatHolders
    """All workers of the training, so that the other one hears of this seal."""


@dataclass(frozen=True, slots=True)
class PartAuditOpened(Event, tag=56, since=4):
    """Validators now fetch the state after this part of a training, or repeat the part."""

    training: JobId
    part: PartNumber
    must_repeat: bool


@dataclass(frozen=True, slots=True)
class PartPassed(Event, tag=57, since=4):
    training: JobId
    part: PartNumber
    state: Cid
    workers: SeatHolders
    """Those that had sealed this state."""
    paid: Amount
    """To each of them."""

    def payments(self) -> Iterable[Payment]:
        return [(worker, self.paid) for worker in self.workers]


@dataclass(frozen=True, slots=True)
class TrainingEnded(Event, tag=58, since=4):
    training: JobId
    submitter: Address
    refund: Amount
    code: Code | None
    """Null if its last part has passed."""

    def payments(self) -> Iterable[Payment]:
        return ((self.submitter, self.refund),)

"""What a node has contributors and its own compute gateway do for compute jobs."""

from dataclasses import field
from typing import Annotated

from p2p_aios.codec.limits import Range, Size
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.batches import PART_ROWS_MAX
from p2p_aios.types.compute import DeclineReason, JobId, JobKind
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.gateway import Terms, WorkAnswer, WorkRequest
from p2p_aios.types.pretrained import AllowedBases
from p2p_aios.types.trainings import PartNumber, TrainingWork
from p2p_aios.units import Address, Cid, Hash


@dataclass(frozen=True, slots=True)
class RunJob(WorkRequest, tag=16):
    """Run one assigned job. Inputs: `inputs`. Answer: the signed SubmitReceipt, and the output as a
    blob."""

    worker: Address
    terms: Terms
    job: JobId
    assignment: Annotated[int, Range(0, 2**32)]
    """`JobReceipt.nonce`."""
    kind: JobKind
    inputs: Annotated[tuple[Cid, ...], Size(0, 64)]
    arguments: Annotated[bytes, Size(0, 4096)]


@dataclass(frozen=True, slots=True)
class HandBackJob(WorkRequest, tag=21, since=5):
    """Hand back an assigned job. Answer: the signed DeclineJob, which has no fee."""

    worker: Address
    terms: Terms
    job: JobId
    assignment: Annotated[int, Range(0, 2**32)]
    reason: DeclineReason


@dataclass(frozen=True, slots=True)
class RepeatJob(WorkRequest, tag=17):
    """Run a job again whose output depends only on its inputs. Inputs: `inputs`. Answer:
    `JobRepeated`."""

    kind: JobKind
    inputs: Annotated[tuple[Cid, ...], Size(0, 64)]
    arguments: Annotated[bytes, Size(0, 4096)]


@dataclass(frozen=True, slots=True)
class JobRepeated(WorkAnswer, tag=16):
    output: Cid
    trail: Hash
    """As in `ReportOutput`."""


@dataclass(frozen=True, slots=True)
class AuditPart(WorkRequest, tag=20, since=5):
    """Audit a part of a batch. Inputs: those of its job, and with a seed also the worker's output.
    Answer: `PartChecked`; without a seed also the output as a blob, if it is right."""

    part: EnginePart
    output: Cid
    seed: Hash | None
    """Of the rows to repeat. None: all, because the output cannot be fetched."""
    bases: AllowedBases
    time_s: Annotated[int, Range(0, 2**32)]


@dataclass(frozen=True, slots=True)
class CheckAccusation(WorkRequest, tag=22, since=5):
    """Repeat the disputed row of a confidential part. Inputs: those of its job, and the worker's
    output. Answer: `PartChecked`."""

    part: EnginePart
    row: Annotated[int, Range(0, PART_ROWS_MAX - 1)]
    keys: Annotated[bytes, Size(64, 64)] = field(repr=False)
    """From `open_disclosure`."""
    bases: AllowedBases
    time_s: Annotated[int, Range(0, 2**32)]


@dataclass(frozen=True, slots=True)
class PartChecked(WorkAnswer, tag=17, since=3):
    """If a calculation shows the part to be wrong, the digest of its result comes as a blob."""

    is_right: bool


@dataclass(frozen=True, slots=True)
class TrainingPart:
    """All that a worker or validator needs to calculate one part of a training."""

    training: JobId
    work: TrainingWork
    number: PartNumber
    state: Cid | None
    """After the part before. None for the first."""

    @property
    def blobs(self) -> tuple[Cid, ...]:
        return self.work.blobs if self.state is None else (*self.work.blobs, self.state)


@dataclass(frozen=True, slots=True)
class RepeatPart(WorkRequest, tag=19, since=4):
    """Calculate a part of a training. Inputs: `part.blobs`. Answer: `PartRepeated`, and the state
    as a blob."""

    part: TrainingPart
    bases: AllowedBases
    time_s: Annotated[int, Range(0, 2**32)]


@dataclass(frozen=True, slots=True)
class PartRepeated(WorkAnswer, tag=18, since=4):
    is_last: bool


@dataclass(frozen=True, slots=True)
class RepeatAfresh(WorkRequest, tag=23, since=5):
    """Answer a request that repeats the work of another, in a process that is started for it alone.
    Inputs and answer: those of that request."""

    request: WorkRequest

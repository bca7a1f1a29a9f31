"""Audits of finished jobs: validators repeat some of them, chosen at random."""

from enum import IntEnum
from typing import Final

from p2p_aios.crypto.hashing import signing_digest
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.action import Action
from p2p_aios.types.compute import JobId, JobKind
from p2p_aios.types.event import Event
from p2p_aios.units import Address, Amount, Cid, Hash, Height

AUDITED_KINDS = (JobKind.EVALUATE, JobKind.AGGREGATE, JobKind.STANDING)
"""Kinds of job whose output everybody can calculate again, to the same bytes."""


class PartFinding(IntEnum):
    """What a validator reports on a part of a batch (`JobAudit.report`)."""

    RIGHT = 1
    WRONG = 2
    WITHHELD = 3
    """It could neither fetch the output nor calculate the whole part."""
    UNABLE = 4
    """It has the output, but cannot run the model."""


OUTPUT_LATE: Final = PartFinding.WRONG
"""In a demand, where no row is repeated: the output has not come, but its node may only be busy."""


@dataclass(frozen=True, slots=True)
class SealOutput(Action, tag=21):
    """Fix the output that the sender got when it repeated a job, without showing it."""

    job: JobId
    seal: Hash
    """See `output_seal`."""


@dataclass(frozen=True, slots=True)
class ReportOutput(Action, tag=20):
    """Publish the output that the sender got when it repeated a job."""

    job: JobId
    output: Cid | None
    """None if the job cannot be run with its inputs."""
    trail: Hash
    """Digest of what the job calculates on its way to the output (`compute.verify.panel`). The
    worker does not publish it, so it shows that the sender has repeated the job. Without an output:
    0. For a part of a batch: sha256 of the audit's seed and a byte for the `PartFinding`."""
    salt: Hash
    """That of the seal."""


def output_seal(
    chain_id: Hash, job: JobId, validator: Address, output: Cid | None, trail: Hash, salt: Hash
) -> Hash:
    """The seal of an output. It is valid only for this validator and job."""
    sealed = job + validator + (output or b"") + trail + salt
    return signing_digest("output-seal", chain_id, sealed)


@dataclass(frozen=True, slots=True)
class AuditOpened(Event, tag=23):
    """Validators now repeat this job."""

    job: JobId
    worker: Address
    deadline: Height


@dataclass(frozen=True, slots=True)
class ReportsOpened(Event, tag=26):
    """Enough validators have sealed an output, and now publish it."""

    job: JobId


@dataclass(frozen=True, slots=True)
class AuditPassed(Event, tag=24):
    """The output of the worker was right."""

    job: JobId
    worker: Address


@dataclass(frozen=True, slots=True)
class WorkerStruck(Event, tag=25):
    """The output of the worker was wrong. It has lost its place and its bond."""

    job: JobId
    worker: Address
    lost: Amount
    """The bond. It went to the reserve."""

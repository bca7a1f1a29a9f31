"""Compute jobs on chain: workers, jobs, signed receipts."""

from collections.abc import Iterable, Sequence
from enum import IntEnum
from typing import Annotated, Any, Final

from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import Since, members_since
from p2p_aios.crypto.hashing import sha256
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.action import Action
from p2p_aios.types.aggregation import Aggregation
from p2p_aios.types.batches import BatchArguments
from p2p_aios.types.brought import BroughtMib
from p2p_aios.types.confidential import WorkerContact
from p2p_aios.types.engines import ListedEngines
from p2p_aios.types.event import Code, Event, Payment
from p2p_aios.types.model import ModelSpec, TrainingPlan
from p2p_aios.types.pretrained import BASES_MAX, AcceptedBases, PretrainedBase
from p2p_aios.types.protection import Protection
from p2p_aios.units import Address, Amount, Cid, Hash, Height

_NOTHING: Final = Amount(0)
JobId = Hash
"""Id of the transaction that submitted the job."""


@members_since(3, "BATCH")
class JobKind(IntEnum):
    """The kinds of job that workers can run. Their arguments are data, never code."""

    TRAIN = 1
    """Train a base model on the worker's own data. The output is an update."""
    EVALUATE = 2
    """Calculate the exact score of a model on a public test shard."""
    AGGREGATE = 3
    """Combine a base model and updates to a new model, eq. (7)."""
    STANDING = 4
    """Calculate the exact score of a random model. The chain itself gives out this work."""
    BATCH = 5
    """Embed, predict or answer the rows of one part of a file (`types.batches`)."""


JobKinds = Annotated[tuple[JobKind, ...], Size(1, 8)]
SUBMITTERS_MAX: Final = 16
Submitters = Annotated[tuple[Address, ...], Size(0, SUBMITTERS_MAX)] | None
"""Accounts for whose learning tasks and TRAIN jobs a worker trains, in ascending order.

None: the worker takes part in the learning tasks of all accounts, but accepts TRAIN jobs only from
its own account.
"""


Speed = Annotated[int, Range(0, 2**32)]
ClaimedCount = Annotated[int, Range(0, 2**32)]
NamedBases = Annotated[tuple[PretrainedBase, ...], Size(0, 2 * BASES_MAX)]


class WorkerCondition(IntEnum):
    """Whether a worker is there, as far as the chain knows."""

    READY = 1
    MISSED = 2
    """It has just missed a part of a batch."""
    SILENT = 3
    """It has missed its standing job, so it is probably off."""
    STOPPED = 4
    """It has said that it is off."""


@dataclass(frozen=True, slots=True)
class RegisterWorker(Action, tag=16):
    """Offer computing power: the sender becomes a contributor (or changes its offer)."""

    home: Address
    """Validator address of the node whose gateway reaches this worker."""
    capacity: Annotated[int, Range(1, 64)]
    """Largest number of jobs at the same time."""
    kinds: JobKinds
    """In ascending order, without duplicates."""
    bond: Amount
    """Locked while the sender is a worker. If all places are taken, the worker with the lowest bond
    loses its place to one with a higher bond."""
    submitters: Submitters = None
    """Accounts besides the sender for which the worker trains on its data. See `Submitters`."""
    speed: Speed = 0
    """Millions of multiplications per second that the worker has measured on its machine. 0 if it
    has not measured. Nobody checks it."""
    protection: Annotated[Protection | None, Since(2)] = None
    """The least protection of its rows with which it trains. None: it gets seats only in tasks that
    use nothing of version 2 of `learning` for training."""
    bases: Annotated[AcceptedBases | None, Since(2)] = None
    """The pretrained models that it fine-tunes."""
    batches: Annotated[AcceptedBases | None, Since(3)] = None
    """The pretrained models of its BATCH jobs. Models without a base need no entry."""
    models: Annotated[NamedBases, Since(4)] = ()
    """Names for the ids in `bases` and `batches`. Nobody checks them."""
    machines: Annotated[ClaimedCount, Since(4)] = 0
    """How many it has for batches, or 0. Nobody checks it, and no rule depends on it."""
    cores: Annotated[ClaimedCount, Since(4)] = 0
    """Of these machines together."""
    arithmetic: Annotated[int, Range(1, 255), Since(4)] = 1
    """The newest version of the exact pass that it has."""
    engines: Annotated[ListedEngines, Since(5)] = ()
    """Those with which it calculates parts of batches."""
    price_min: Annotated[Amount, Since(5)] = _NOTHING
    """The lowest payment for which it calculates a part of a batch or of a training."""
    contact: Annotated[WorkerContact | None, Since(5)] = None
    """Without it, the worker gets no confidential parts."""
    brought_mib: Annotated[BroughtMib, Since(5)] = 0
    """The largest brought model that it runs. 0: none."""


@dataclass(frozen=True, slots=True)
class ReportWorker(Action, tag=23, since=4):
    """The sender, a worker, stops or is back. While it is stopped, it gets no ordered jobs."""

    is_running: bool


@dataclass(frozen=True, slots=True)
class RetireWorker(Action, tag=17):
    """Withdraw the offer. The worker gets no new seats or jobs, but has to finish the ones it has.
    Then it gets its bond back."""


@dataclass(frozen=True, slots=True)
class SubmitJob(Action, tag=18):
    """Submit one job. Payment and surcharge are held in escrow until the job receipt."""

    kind: JobKind
    inputs: Annotated[tuple[Cid, ...], Size(0, 64)]
    """Blobs that the job reads. Their order depends on the kind of job."""
    arguments: Annotated[bytes, Size(0, 4096)]
    """Canonical CBOR. The type depends on the kind of job."""
    payment: Amount
    window_blocks: Annotated[int, Range(1, 2**32)]
    """Blocks from assignment to the receipt's deadline."""
    surcharge: Amount = _NOTHING
    """Goes to the reserve when the job is done. The worker earns Pash for it, and so up to half of
    it as a reward. Only for kinds of job whose worker the chain draws from everybody."""


@dataclass(frozen=True, slots=True)
class CancelJob(Action, tag=22, since=4):
    """End a job of the sender. It is refunded, unless the worker that has it delivers in time."""

    job: JobId


class DeclineReason(IntEnum):
    """Why a worker hands work back, as it says."""

    INPUTS_MISSING = 1
    """It cannot fetch the rows or the model."""
    PRICE_TOO_LOW = 2
    """The payment is below its fees, or its lowest price."""
    CANNOT_RUN = 3
    """The inputs or the settings are unfit."""
    NODE_UNREACHABLE = 4
    """Its node cannot reach the one that has the inputs of a confidential part."""


@dataclass(frozen=True, slots=True)
class DeclineJob(Action, tag=29, since=5):
    """The sender, a worker, hands back a job, or its seat in a training. That is no miss."""

    job: JobId
    assignment: Annotated[int, Range(0, 2**32)]
    """As `JobReceipt.nonce`. Of a training, the number of its current part."""
    reason: DeclineReason


@dataclass(frozen=True, slots=True)
class JobReceipt:
    """A worker's signed statement of what it ran. Job and nonce tie it to one assignment.

    The signature is that of the transaction that carries it.
    """

    job: JobId
    nonce: Annotated[int, Range(0, 2**32)]
    """Number of this assignment of the job, from 0. A late receipt for an earlier one is
    refused."""
    code: Hash
    """Digest of the program that ran."""
    input: Hash
    """`input_digest` of the job."""
    environment: Hash
    """Digest of interpreter, library versions and machine kind."""
    output: Cid
    units: Annotated[int, Range(0, 2**63)]
    """Work done, in the kind's unit (rows processed)."""


@dataclass(frozen=True, slots=True)
class SubmitReceipt(Action, tag=19):
    """Deliver the result of the sender's job, and get paid for it."""

    receipt: JobReceipt


@dataclass(frozen=True, slots=True)
class TrainArguments:
    """Arguments of TRAIN; inputs: (base model,), output: an update blob, units: rows seen."""

    model: ModelSpec
    plan: TrainingPlan


@dataclass(frozen=True, slots=True)
class EvaluateArguments:
    """Arguments of EVALUATE; inputs: (model, shard), output: an encoded Score, units: rows."""

    model: ModelSpec


@dataclass(frozen=True, slots=True)
class AggregateArguments:
    """Arguments of AGGREGATE; inputs: (base, *updates), output: a model blob, units: updates."""

    model: ModelSpec
    aggregation: Aggregation
    update_limit: Annotated[int, Range(1, 2**31 - 1)]


@dataclass(frozen=True, slots=True)
class StandingArguments:
    """Arguments of STANDING; inputs: none, output: an encoded Score, units: rows."""

    seed: Hash
    """Model and rows follow from it."""
    bond: Amount
    """Bond of the worker when it got the job. The reward follows from it."""


@dataclass(frozen=True, slots=True)
class JobForm:
    """The arguments and inputs of a kind of job."""

    arguments: type[Any]
    """Has a field `model` if the job has inputs."""
    parameters: tuple[int, int]
    """Smallest and largest number of inputs that contain model parameters or updates."""
    shards: int
    """Number of further inputs, which contain labelled rows."""
    inputs: str
    """The inputs in words, for error messages."""


JOB_FORMS: Final = {
    JobKind.TRAIN: JobForm(TrainArguments, (1, 1), 0, "a base model"),
    JobKind.EVALUATE: JobForm(EvaluateArguments, (1, 1), 1, "a model and a shard"),
    JobKind.AGGREGATE: JobForm(
        AggregateArguments, (2, 64), 0, "a base model and at least one update"
    ),
    JobKind.STANDING: JobForm(StandingArguments, (0, 0), 0, "no inputs"),
    JobKind.BATCH: JobForm(BatchArguments, (0, 1), 0, "rows, and the blobs of its model"),
}


def input_digest(inputs: Sequence[Cid], arguments: bytes) -> Hash:
    """sha256 of the concatenated input CIDs and the arguments."""
    return sha256(b"".join(inputs) + arguments)


@dataclass(frozen=True, slots=True)
class WorkerRegistered(Event, tag=16):
    worker: Address
    home: Address
    bond: Amount
    """Its locked bond after this action."""
    former: Amount
    """Its locked bond before this action."""

    def payments(self) -> Iterable[Payment]:
        return ((self.worker, self.former - self.bond),)


@dataclass(frozen=True, slots=True)
class WorkerRetired(Event, tag=17):
    """The worker gets no new seats or jobs. Either it has withdrawn its offer, or a worker with a
    higher bond has taken its place."""

    worker: Address


@dataclass(frozen=True, slots=True)
class WorkerLeft(Event, tag=22):
    """A retired worker has finished its work, and its account has got the bond back."""

    worker: Address
    bond: Amount

    def payments(self) -> Iterable[Payment]:
        return ((self.worker, self.bond),)


@dataclass(frozen=True, slots=True)
class JobSubmitted(Event, tag=18):
    job: JobId
    submitter: Address
    escrow: Amount
    """Locked amount: the payment for the worker."""

    def payments(self) -> Iterable[Payment]:
        return ((self.submitter, -self.escrow),)


@dataclass(frozen=True, slots=True)
class JobAssigned(Event, tag=19):
    job: JobId
    nonce: Annotated[int, Range(0, 2**32)]
    worker: Address
    deadline: Height


@dataclass(frozen=True, slots=True)
class JobDelivered(Event, tag=27, since=3):
    """A part of a batch has an output. Its payment waits for the audit, or for its buyer."""

    job: JobId
    worker: Address
    output: Cid


@dataclass(frozen=True, slots=True)
class JobDeclined(Event, tag=28, since=5):
    """A worker has handed back a job, or its seat in a training."""

    job: JobId
    worker: Address
    reason: DeclineReason


@dataclass(frozen=True, slots=True)
class JobSettled(Event, tag=20):
    job: JobId
    worker: Address
    output: Cid
    paid: Amount
    surcharge: Amount
    """Paid to the reserve."""

    def payments(self) -> Iterable[Payment]:
        return ((self.worker, self.paid),)


@dataclass(frozen=True, slots=True)
class JobRefunded(Event, tag=21):
    """The submitter got the escrow back: no worker delivered, or a job that pays more took the
    place."""

    job: JobId
    submitter: Address
    refunded: Amount
    code: Code

    def payments(self) -> Iterable[Payment]:
        return ((self.submitter, self.refunded),)

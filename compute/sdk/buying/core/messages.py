"""The effects that the core asks for, and the events that it hears.

A driver promises three things:

1. The `Store` of a step comes first. It is durable before any other effect of that step begins.
2. A transaction leaves this machine only through `Submit`.
3. Each effect that can fail gets its answer, or else `Failed`, whether or not it took place.

Answers may be late or repeated. A driver carries out the effects that an answer causes before the
remaining ones, one at a time. Only confidential `Fetch` and `Check` run beside them.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from compute.sdk.buying.core.records import Order, PartEntry, Write
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.ledger.compute.queries import BatchOffer, BatchOffers, JobView
from p2p_aios.ledger.compute.records import JobDecline
from p2p_aios.ledger.compute.trainings.records import PassedPart, TrainingJob
from p2p_aios.progress import ProgressEvent
from p2p_aios.types.compute import SubmitJob
from p2p_aios.types.confidential import DisputePart, PayParts
from p2p_aios.types.trainings import SubmitTraining
from p2p_aios.units import Amount, Cid, Hash


@dataclass(frozen=True, slots=True)
class Store:
    """Make these changes to the journal, all or none."""

    writes: Sequence[Write]


@dataclass(frozen=True, slots=True)
class Tell:
    """Let the user know."""

    news: ProgressEvent


@dataclass(frozen=True, slots=True)
class Finish:
    """End the run, with this error if it has one."""

    error: AiosError | None = None


@dataclass(frozen=True, slots=True)
class Look:
    """Read the chain, in the order of these fields. The answer is `Seen`."""

    transactions: Mapping[Hash, PartEntry]
    orders: Sequence[Order]
    overdue: frozenset[Hash]
    """If the chain lacks one of these orders, find out whether it can still get it."""
    trainings: Mapping[Hash, TrainingJob | None]
    """Each as it was last seen."""


@dataclass(frozen=True, slots=True)
class ReadMarket:
    """Read the workers and the chain's queue. The answer is `Market`."""


@dataclass(frozen=True, slots=True)
class Upload:
    """Give the node the inputs of a new order. The answer is `Uploaded`, `Deferred` or none."""

    number: int
    order: SubmitJob | SubmitTraining
    """That of a part lacks the hashes of its inputs, and the true envelope."""
    worker: BatchOffer | None = None
    """The one for whom a confidential part is encrypted."""


@dataclass(frozen=True, slots=True)
class Restore:
    """Give the node the inputs of a signed order again. The answer is `Restored` or `Deferred`."""

    job: Hash
    number: int
    order: Order | None
    """None for a trial."""


@dataclass(frozen=True, slots=True)
class Sign:
    """Sign an action with the next nonce. The answer is `Signed`.

    If that causes a `Submit`, its answer is `Sent` or `Refused`.
    """

    action: SubmitJob | SubmitTraining | PayParts | DisputePart
    payment: Amount
    fee: Amount
    """With `payment`, the most that it can cost, for a caller who approves each transaction."""
    number: int = 0
    held_bytes: int = 0
    """Both are those of an order."""


@dataclass(frozen=True, slots=True)
class Submit:
    """Send a transaction that the journal has. A repeated one needs no answer."""

    signed: bytes


@dataclass(frozen=True, slots=True)
class Fetch:
    """Get the output of an order. The answer is `Fetched`."""

    order: Order
    output: Cid


@dataclass(frozen=True, slots=True)
class Check:
    """Judge the fetched copies of one part, and calculate a sample. The answer is `Checked`."""

    number: int
    orders: Sequence[Order]
    has_results: bool
    """Whether the journal has results of an earlier copy, which are judged too."""
    sample_rows: int


@dataclass(frozen=True, slots=True)
class PrepareAccusation:
    """Show the node the blobs of a wrong order, and wrap the keys of its row for the validators.

    The answer is `AccusationReady`, `OutputRefused`, or none if job or node have changed.
    """

    order: Order


@dataclass(frozen=True, slots=True)
class ShowEvidence:
    """Show the node the blobs of an accused order again. The answer is `EvidenceShown`."""

    order: Order


@dataclass(frozen=True, slots=True)
class CollectStates:
    """Put the states of these parts of a public trial into the journal. The answer is `Passed`."""

    number: int
    training: Hash
    parts: range


Effect = (
    Store
    | Tell
    | Finish
    | Look
    | ReadMarket
    | Upload
    | Restore
    | Sign
    | Submit
    | Fetch
    | Check
    | PrepareAccusation
    | ShowEvidence
    | CollectStates
)


@dataclass(frozen=True, slots=True)
class Tick:
    """A turn begins: the effects of the last one are done, and `rest_s` has passed."""


@dataclass(frozen=True, slots=True)
class StopAsked:
    """Another program waits for the journal, to cancel the job."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """What has become of a transaction that no later block can include."""

    is_included: bool
    """Whether it has cost its fee."""
    failure: Invalid | None = None
    """Why it has failed in its block."""


@dataclass(frozen=True, slots=True)
class Seen:
    """What the chain shows. Ends, receipts and outcomes are proven, if the client checks."""

    height: int = 0
    outcomes: Mapping[Hash, Outcome] = field(default_factory=dict)
    """Of the transactions that are decided, and of the orders that can never become jobs."""
    jobs: Sequence[JobView] = ()
    lacking: Sequence[Hash] = ()
    """The overdue orders that the chain lacks, and can still get."""
    trainings: Mapping[Hash, TrainingJob] = field(default_factory=dict)
    declined: Mapping[Hash, Sequence[JobDecline]] = field(default_factory=dict)
    """All declines of each training that has changed."""


@dataclass(frozen=True, slots=True)
class Market:
    """What an order meets now. Each kind of job reads only what it needs."""

    offers: BatchOffers | None = None
    queue: Sequence[Amount] = ()
    """The payments of the jobs that take the chain's places, for a public batch."""
    open_trainings: int = 0


@dataclass(frozen=True, slots=True)
class Uploaded:
    """The node has the inputs of this order, which is now complete."""

    number: int
    order: SubmitJob | SubmitTraining
    held_bytes: int = 0


@dataclass(frozen=True, slots=True)
class Deferred:
    """An upload has to wait for a limit of the node."""

    cause: str
    wait_s: float | None = None
    """None if nobody knows for how long."""
    outlook: str = ""


@dataclass(frozen=True, slots=True)
class Restored:
    """The node has the inputs of this order again."""

    job: Hash


@dataclass(frozen=True, slots=True)
class Signed:
    """A transaction exists, and has not left this machine."""

    sign: Sign
    id: Hash
    raw: bytes


@dataclass(frozen=True, slots=True)
class Sent:
    """A node has taken a new transaction."""

    id: Hash


@dataclass(frozen=True, slots=True)
class Refused:
    """No node has taken a new transaction."""

    id: Hash
    fault: Invalid | None
    """None if another program has taken its nonce. It is then signed again."""


@dataclass(frozen=True, slots=True)
class Fetched:
    """An output has come, and has the hash that its worker has signed."""

    job: Hash
    output: Cid
    blob: bytes
    is_readable: bool = True
    """Whether a public output decodes. That is all its check, since validators have audited it."""


@dataclass(frozen=True, slots=True)
class Checked:
    """What a check has found."""

    check: Check
    wrong: Mapping[Hash, int]
    """A false row of each copy that has one. The results of the journal are `ZERO_HASH`."""
    checked_rows: int
    results: bytes
    """Those of the copies that have passed. Empty if none has, or if a copy must wait."""
    is_last: bool = False
    is_unusable: bool = False
    """Both are about the state of a training: it ends the trial; it blames the state before."""


@dataclass(frozen=True, slots=True)
class AccusationReady:
    """The node has the evidence for this accusation."""

    action: DisputePart


@dataclass(frozen=True, slots=True)
class OutputRefused:
    """The node takes an output as no evidence. Validators must first get it from its worker."""

    job: Hash


@dataclass(frozen=True, slots=True)
class EvidenceShown:
    """The node has the evidence against this order again."""

    job: Hash


@dataclass(frozen=True, slots=True)
class Passed:
    """The journal has the states of these parts of a public trial."""

    number: int
    first: int
    parts: Sequence[PassedPart]


@dataclass(frozen=True, slots=True)
class Failed:
    """An effect has brought no answer. It may have taken place all the same."""

    effect: Effect
    fault: AiosError


Event = (
    Tick
    | StopAsked
    | Seen
    | Market
    | Uploaded
    | Deferred
    | Restored
    | Signed
    | Sent
    | Refused
    | Fetched
    | Checked
    | AccusationReady
    | OutputRefused
    | EvidenceShown
    | Passed
    | Failed
)

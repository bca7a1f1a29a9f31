"""Confidential parts of batches (paper §4.1, docs/concepts/confidential-jobs.md).

The buyer encrypts a part for one worker, checks the results itself, and pays. Validators act only
in a dispute. `compute.batch.encryption` has the format of the blobs.
"""

from enum import IntEnum
from typing import Annotated, Final

from p2p_aios.codec.limits import Range, Size
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.action import Action
from p2p_aios.types.batches import PART_ROWS_MAX
from p2p_aios.types.event import Event
from p2p_aios.types.vote import SEATS_MAX
from p2p_aios.units import Address, Amount, Epoch, Hash, Height, PublicKey

GROUP_ROWS_MAX: Final = 64
CHECK_BLOCKS: Final = 1800
"""For so long after its receipt, the buyer can dispute a part. Then the chain pays it."""
DEMAND_BLOCKS: Final = 600
"""For so long, validators can report on a demand."""
NOT_CHECKED: Final = "not_checked"
"""The code of a part that the chain has paid, because its buyer has let the time pass."""
OUTPUT_WRONG: Final = "output_wrong"
"""The code of a part that was refunded because its worker was struck, for this or other work."""
OUTPUT_DOUBTED: Final = "output_doubted"
"""The same if at least 1/3 of the weight, but no quorum, has found the accused row wrong."""
OUTPUT_WITHHELD: Final = "output_withheld"
"""The same if at least 1/3 of the weight could not get the demanded output."""
UNPAID_MAX: Final = 64
"""Confidential parts of one worker that are assigned or delivered."""
PAID_TOGETHER_MAX: Final = 64
SALT_BYTES: Final = 16
NodeAddress = Annotated[str, Size(1, 160)]
"""A multiaddress with a peer id. Only `/p2p/ID` for a node that nobody can dial."""
Disclosure = Annotated[bytes, Size(145, 145)]
"""The keys of a disputed row, wrapped for one validator."""


@dataclass(frozen=True, slots=True)
class WorkerContact:
    """How a confidential part reaches a worker."""

    key: PublicKey
    """That of its account."""
    node: NodeAddress
    """The node to which it uploads its results."""


@dataclass(frozen=True, slots=True)
class Envelope:
    """What makes a part confidential."""

    worker: Address
    """No other gets the part."""
    salt: Annotated[bytes, Size(SALT_BYTES, SALT_BYTES)]
    """New for each order. With the key of the job, it gives the secret of the order."""
    secret: Annotated[bytes, Size(81, 81)]
    """That of the order, wrapped for the worker."""
    node: NodeAddress
    """The node that has the encrypted inputs."""
    group_rows: Annotated[int, Range(1, GROUP_ROWS_MAX)]
    """So many rows share a key, and are shown together in a dispute."""


@dataclass(frozen=True, slots=True)
class PayParts(Action, tag=48, since=5):
    """The sender accepts its confidential parts. Closed and accused ones are skipped."""

    jobs: Annotated[tuple[Hash, ...], Size(1, PAID_TOGETHER_MAX)]


@dataclass(frozen=True, slots=True)
class Accusation:
    """A row whose result is wrong, as the buyer says."""

    row: Annotated[int, Range(0, PART_ROWS_MAX - 1)]
    """In the part, from 0."""
    panel: Epoch
    keys: Annotated[tuple[Disclosure, ...], Size(1, SEATS_MAX)]
    """One for each seat in the committee of that epoch."""
    node: NodeAddress
    """The node at which the buyer shows the encrypted inputs and output."""


@dataclass(frozen=True, slots=True)
class DisputePart(Action, tag=49, since=5):
    """The sender asks the validators to look at a delivered confidential part."""

    job: Hash
    accusation: Accusation | None
    """None for a demand: they only fetch the encrypted output, and keep it for the sender."""


class CheckStage(IntEnum):
    """Where a delivered confidential part stands."""

    CHECKING = 1
    """The buyer may pay, demand the output, or accuse."""
    DEMANDED = 2
    """Validators look for the output. The buyer may still pay."""
    SERVED = 3
    """The demand has ended without a refund. The buyer may pay or accuse."""
    ACCUSED = 4
    """Validators repeat a row."""


@dataclass(frozen=True, slots=True)
class PartCheck:
    stage: CheckStage
    until: Height
    """The last height of this stage."""


@dataclass(frozen=True, slots=True)
class PartDisputed(Event, tag=29, since=5):
    """The buyer of a confidential part has demanded its output, or accused a row."""

    job: Hash
    worker: Address
    stage: CheckStage
    """DEMANDED or ACCUSED."""
    deadline: Height


@dataclass(frozen=True, slots=True)
class DemandEnded(Event, tag=30, since=5):
    """Validators have not found the output withheld. The buyer has new time to check it."""

    job: Hash
    worker: Address
    deadline: Height


@dataclass(frozen=True, slots=True)
class WorkerFined(Event, tag=31, since=5):
    """The worker has withheld the output of a confidential part."""

    job: Hash
    worker: Address
    lost: Amount
    """It went from the bond to the reserve."""

"""Requests with which a new node gets the state after a recent block, and not all blocks before it.

    checkpoint -> handovers -> committee -> certificate -> header -> roots -> ranges of records

They have a protocol of their own.
"""

from typing import Annotated, Final

from p2p_aios.codec.limits import Size, Variants
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.block import Block
from p2p_aios.types.handover import Handover
from p2p_aios.types.proof import StateRange, TrieNodes
from p2p_aios.types.vote import Certificate
from p2p_aios.units import Epoch, Hash, Height

HANDOVERS_TOGETHER_MAX: Final = 128
HANDOVERS_BYTES: Final = 1 << 19
"""An answer takes no further handover when it has this size."""
SNAPSHOT_ANSWER_BYTES_MAX: Final = 2 << 20


@dataclass(frozen=True, slots=True)
class GetOffer:
    """Answered by SnapshotOffer."""


@dataclass(frozen=True, slots=True)
class GetHandovers:
    """Asks for the handovers from the committee of `epoch` on. Answered by Handovers."""

    epoch: Epoch


@dataclass(frozen=True, slots=True)
class GetRange:
    """Asks for as many records as a range holds. Answered by StateRange, or StateGone."""

    height: Height
    contributions: bool
    """Whether they are from the contribution trie."""
    first: Hash


SnapshotRequest = Annotated[
    GetOffer | GetHandovers | GetRange,
    Variants({1: GetOffer, 2: GetHandovers, 3: GetRange}),
]


@dataclass(frozen=True, slots=True)
class SnapshotOffer:
    """The sender's last final block."""

    block: Block
    certificate: Certificate
    root_nodes: TrieNodes
    """Proof of the record at `trie.codec.ROOT_KEY`, which is in no range."""


@dataclass(frozen=True, slots=True)
class Handovers:
    handovers: Annotated[tuple[Handover, ...], Size(1, HANDOVERS_TOGETHER_MAX)]


@dataclass(frozen=True, slots=True)
class StateGone:
    """The sender has dropped the state at this height."""


SnapshotAnswer = Annotated[
    SnapshotOffer | Handovers | StateRange | StateGone,
    Variants({1: SnapshotOffer, 2: Handovers, 3: StateRange, 4: StateGone}),
]

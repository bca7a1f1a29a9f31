"""Answers of a node to its clients, about itself, its blocks and transactions.

Answers about the state are in `ledger/*/queries.py`. Views are not part of consensus.
`codec.schema` defines their JSON form.
"""

from enum import IntEnum
from typing import Annotated, Final

from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import Since
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.activation import CHAPTERS_MAX, Edition
from p2p_aios.types.block import BLOCK_TRANSACTIONS_MAX, Header
from p2p_aios.types.event import Event
from p2p_aios.types.receipt import BlockOutcome, Receipt
from p2p_aios.types.transaction import Transaction
from p2p_aios.types.vote import Certificate
from p2p_aios.units import Address, Cid, Epoch, Hash, Height, Millis, View

PAGE_MAX: Final = 100
"""Largest number of entries in one page of a list. Use `after` or `first` to get the next page."""
LISTING_MAX: Final = 4096
"""Largest number of entries in a page of the short lists: peers, workers, validators."""

Text = Annotated[str, Size(0, 256)]
Natural = Annotated[int, Range(0, 2**63)]


class GatewayState(IntEnum):
    """State of a node's compute gateway."""

    ABSENT = 0
    """The node runs without a gateway."""
    STARTING = 1
    READY = 2
    DOWN = 3
    """It has stopped. The node starts it again."""


class SeatState(IntEnum):
    """Whether a node's validator votes now."""

    NONE = 0
    """It has no seat in this epoch's committee, or the node has no validator key."""
    VOTING = 1
    LISTENING = 2
    """It does not know what it signed before. It votes again when it has heard enough other
    members."""
    SILENCED = 3
    """Somebody else votes with its key, so it signs nothing until the next epoch."""


@dataclass(frozen=True, slots=True)
class WorkView:
    """A node's progress with one kind of duty."""

    kind: Text
    due: Natural
    """Number of duties that the node has now."""
    under_way: Natural
    done: Natural
    """Since the node started."""
    failed: Natural
    """Failed attempts. The node tries again as long as the duty exists."""


WORK_KINDS_MAX: Final = 64
PROBLEMS_MAX: Final = 32
PROBLEM_BYTES_MAX: Final = 1024


@dataclass(frozen=True, slots=True)
class NodeProblem:
    """Something that is wrong with a node now."""

    code: Text
    """Such as `wrong_chain` or `stalled`. docs/operators/node.md lists them."""
    message: Annotated[str, Size(0, PROBLEM_BYTES_MAX)]
    """What is wrong."""
    is_fatal: bool
    """Whether the node cannot follow the chain because of it, so that its answers may be old."""
    remedy: Annotated[str, Size(0, PROBLEM_BYTES_MAX)] = ""
    """What its operator can do."""


@dataclass(frozen=True, slots=True)
class NodeStatus:
    version: Text
    network: Text
    chain_id: Hash
    validator: Address | None
    """Address of this node's validator key. None for an observer."""
    height: Height
    """Last finalized block."""
    block: Hash
    timestamp_ms: Millis
    """Of that block."""
    epoch: Epoch
    """Current epoch of consensus. `view` is the current view in this epoch."""
    view: View
    seat: SeatState
    clock_behind_ms: Millis
    """How far the timestamp of the last block is ahead of the node's clock. If this is more than a
    second, the clock is wrong."""
    is_syncing: bool
    """Whether the node is behind its peers, as far as it knows."""
    peers: Natural
    """Number of connected peers."""
    waiting: Natural
    """Transactions in the mempool."""
    gateway: GatewayState
    uptime_ms: Millis
    work: Annotated[tuple[WorkView, ...], Size(0, WORK_KINDS_MAX)] = ()
    """One entry for each kind of duty. Empty for a node that has no duties."""
    chapters: Annotated[tuple[Edition, ...], Size(0, CHAPTERS_MAX), Since(2)] = ()
    """The newest version of each chapter that the node's program contains."""
    problems: Annotated[tuple[NodeProblem, ...], Size(0, PROBLEMS_MAX), Since(2)] = ()
    """The fatal ones come first. Empty for a healthy node."""


@dataclass(frozen=True, slots=True)
class PeerView:
    peer_id: Text
    """Base58 text form."""
    address: Text
    """Multiaddress of the peer in this connection."""
    validator: Address | None
    """The validator with this peer id in the current committee."""
    is_inbound: bool
    height: Height | None
    """Last finalized block that the peer has reported."""
    round_trip_ms: Millis | None
    """Result of the last ping."""


@dataclass(frozen=True, slots=True)
class BlockSummary:
    """A finalized block without its body."""

    hash: Hash
    header: Header
    transactions: Natural
    bytes: Natural
    """Total size of the encoded transactions."""


BlockSummaries = Annotated[tuple[BlockSummary, ...], Size(0, PAGE_MAX)]


@dataclass(frozen=True, slots=True)
class BlockView:
    hash: Hash
    header: Header
    transaction_ids: Annotated[tuple[Hash, ...], Size(0, BLOCK_TRANSACTIONS_MAX)]
    transactions: Annotated[tuple[Transaction, ...], Size(0, BLOCK_TRANSACTIONS_MAX)] | None
    """Decoded transactions, if the client asked for them."""
    certificate: Certificate | None
    """None if the certificate of a descendant finalized the block."""
    outcome: BlockOutcome | None
    """Receipts and events, if the client asked for them."""


class TransactionState(IntEnum):
    PENDING = 1
    """It is not yet in a final block."""
    FINALIZED = 2
    VOID = 3
    """It can never be included, and costs nothing. Either another transaction was included with its
    nonce, or it has expired."""


@dataclass(frozen=True, slots=True)
class TransactionStatus:
    id: Hash
    state: TransactionState
    transaction: Transaction
    height: Height | None
    """Height of its block, if it is finalized."""
    receipt: Receipt | None
    replaced_by: Hash | None = None
    """For a void transaction: the one that was included with its nonce. None if it expired."""


CID_PAGE_MAX: Final = 1024
"""Largest number of CIDs in one call about stored objects."""
CidPage = Annotated[tuple[Cid, ...], Size(0, CID_PAGE_MAX)]
Peers = Annotated[tuple[PeerView, ...], Size(0, LISTING_MAX)]


@dataclass(frozen=True, slots=True)
class EventNotice:
    """An event of a finalized block, with its block and transaction."""

    height: Height
    block: Hash
    timestamp_ms: Millis
    transaction: Hash | None
    """None for an event of the block itself."""
    event: Event


@dataclass(frozen=True, slots=True)
class ReceiptNotice:
    """The result of a transaction in a finalized block."""

    height: Height
    block: Hash
    timestamp_ms: Millis
    index: Natural
    """Position of the transaction in the block."""
    sender: Address
    receipt: Receipt


@dataclass(frozen=True, slots=True)
class BlobView:
    cid: Cid
    bytes: Natural

"""Frames between a node and its RPC process: a u32 length, and then canonical CBOR.

The first frame from the node also contains the listening sockets. After that, the node reports
final blocks and changes of its mempool, and answers questions. If a question changes the mempool,
the change is sent before the answer.
"""

import json
from dataclasses import dataclass
from typing import Annotated, Final

from p2p_aios.codec.limits import Range, Size, Variants
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.rpc.chain.running import RoundSettings, Submission, Undecided, WantedItem
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.types.confidential import NodeAddress
from p2p_aios.types.node_jobs import JobSettings
from p2p_aios.types.retention import AskedCids, Retention
from p2p_aios.types.transit import TransitSender, TransitUpload
from p2p_aios.types.views import CID_PAGE_MAX, CidPage, NodeStatus, Peers
from p2p_aios.units import Address, Cid, Hash, Height

FRAME_BYTES_MAX: Final = 2 << 20
SUBMISSIONS_MAX: Final = 128
"""Transactions in one question. A client's batch fits, unless `rpc.batch_max` is raised."""
SUBMISSIONS_BYTES_MAX: Final = 1 << 20
"""Their largest total size."""
LOOKS_MAX: Final = 16
"""Transactions in one `LookFor`. The answer contains all of them."""
CHANGES_MAX: Final = 1024
"""Accounts in one `NextNonces`."""
MESSAGE_CHARACTERS_MAX: Final = 1024
DETAILS_CHARACTERS_MAX: Final = 4096

BEAT_S: Final = 5.0
"""Pause of the child between two messages that say that it still runs."""

Path = Annotated[str, Size(1, 4096)]
QuestionId = Annotated[int, Range(0, 2**64 - 1)]
Nonce = Annotated[int, Range(0, 2**64 - 1)]


@dataclass(frozen=True, slots=True)
class Begin:
    """The first frame, with the configuration of the child."""

    chain: Path
    """Folder of the chain store."""
    blobs: Path
    """Folder of the blob store."""
    history: Path | None
    """Folder for the index of accounts. None: the child keeps none."""
    rpc: RpcConfig
    log_level: Annotated[str, Size(1, 16)]
    log_format: Annotated[str, Size(1, 16)]
    jobs: JobSettings | None = None
    rounds: RoundSettings | None = None


@dataclass(frozen=True, slots=True)
class AskStatus:
    pass


@dataclass(frozen=True, slots=True)
class AskPeers:
    pass


@dataclass(frozen=True, slots=True)
class AskMetrics:
    pass


@dataclass(frozen=True, slots=True)
class LookFor:
    """Asks for the state of transactions that are not final."""

    ids: Annotated[tuple[Hash, ...], Size(1, LOOKS_MAX)]


@dataclass(frozen=True, slots=True)
class Submit:
    submissions: Annotated[tuple[Submission, ...], Size(1, SUBMISSIONS_MAX)]


@dataclass(frozen=True, slots=True)
class AdoptBlob:
    """Asks the node to store a file from the `uploads` folder."""

    name: Annotated[str, Size(1, 64)]
    cid: Cid
    is_own: bool = False


@dataclass(frozen=True, slots=True)
class WithdrawBlob:
    cid: Cid


@dataclass(frozen=True, slots=True)
class LendBlob:
    cid: Cid
    fetched_bytes_max: int
    """A larger blob is not fetched from peers."""


@dataclass(frozen=True, slots=True)
class KeepBlobs:
    """Asks the node to keep the blobs of an object. Answered by CidList with the absent ones."""

    owner: Cid
    cids: CidPage


@dataclass(frozen=True, slots=True)
class ReleaseObject:
    """Answered by CidList with the object, if it was kept."""

    owner: Cid


@dataclass(frozen=True, slots=True)
class ListObjects:
    after: Cid | None
    limit: Annotated[int, Range(1, CID_PAGE_MAX)]


@dataclass(frozen=True, slots=True)
class AskPublished:
    """Answered by CidList with the blob, if it belongs to a published file."""

    cid: Cid


@dataclass(frozen=True, slots=True)
class AskRetention:
    cids: AskedCids


@dataclass(frozen=True, slots=True)
class AskAddress:
    pass


@dataclass(frozen=True, slots=True)
class PutTransit:
    """Answered by CidList with the blob, if the node needs its bytes."""

    upload: TransitUpload
    sender: TransitSender
    name: Annotated[str, Size(1, 64)] | None
    """Of a file in the `uploads` folder. None for an offer."""


@dataclass(frozen=True, slots=True)
class LendTransit:
    job: Hash
    cid: Cid
    account: Address | None


@dataclass(frozen=True, slots=True)
class FetchItem:
    """Answered by CidList with the item, if a peer has sent it."""

    wanted: WantedItem
    name: Annotated[str, Size(1, 64)]
    """Of a file among the drafts of the round store."""


Question = Annotated[
    AskStatus
    | AskPeers
    | AskMetrics
    | LookFor
    | Submit
    | AdoptBlob
    | WithdrawBlob
    | LendBlob
    | KeepBlobs
    | ReleaseObject
    | ListObjects
    | AskRetention
    | AskAddress
    | PutTransit
    | LendTransit
    | FetchItem
    | AskPublished,
    Variants(
        {
            1: AskStatus,
            2: AskPeers,
            3: AskMetrics,
            4: LookFor,
            5: Submit,
            6: AdoptBlob,
            7: LendBlob,
            8: KeepBlobs,
            9: ReleaseObject,
            10: ListObjects,
            11: AskRetention,
            12: AskAddress,
            13: PutTransit,
            14: LendTransit,
            15: WithdrawBlob,
            16: FetchItem,
            17: AskPublished,
        }
    ),
]


@dataclass(frozen=True, slots=True)
class QuestionFrame:
    """A frame from the child to the node."""

    id: QuestionId
    question: Question | None
    """None: nobody waits for the answer to question `id` any more. With the id 0, it only says that
    the child still runs."""


@dataclass(frozen=True, slots=True)
class PeerList:
    peers: Peers


@dataclass(frozen=True, slots=True)
class MetricsText:
    text: Annotated[bytes, Size(0, 1 << 20)]


@dataclass(frozen=True, slots=True)
class Found:
    """In the order of the question. None for an unknown transaction."""

    transactions: Annotated[tuple[Undecided | None, ...], Size(1, LOOKS_MAX)]


@dataclass(frozen=True, slots=True)
class Accepted:
    id: Hash


@dataclass(frozen=True, slots=True)
class Refusal:
    """An error of type Invalid or Unavailable."""

    is_invalid: bool
    code: Annotated[str, Size(1, 64)]
    message: Annotated[str, Size(0, 4 * MESSAGE_CHARACTERS_MAX)]
    details: Annotated[str, Size(2, DETAILS_CHARACTERS_MAX)]
    """JSON."""
    traits: Annotated[tuple[Trait, ...], Size(0, len(Trait))]


@dataclass(frozen=True, slots=True)
class Submitted:
    """In the order of the question."""

    results: Annotated[
        tuple[Annotated[Accepted | Refusal, Variants({1: Accepted, 2: Refusal})], ...],
        Size(1, SUBMISSIONS_MAX),
    ]


@dataclass(frozen=True, slots=True)
class Lent:
    path: Path | None


@dataclass(frozen=True, slots=True)
class CidList:
    cids: CidPage


@dataclass(frozen=True, slots=True)
class Kept:
    pass


@dataclass(frozen=True, slots=True)
class OwnAddress:
    address: NodeAddress


NodeAnswer = Annotated[
    NodeStatus
    | PeerList
    | MetricsText
    | Found
    | Submitted
    | Lent
    | Kept
    | Refusal
    | CidList
    | Retention
    | OwnAddress,
    Variants(
        {
            1: NodeStatus,
            2: PeerList,
            3: MetricsText,
            4: Found,
            5: Submitted,
            6: Lent,
            7: Kept,
            8: Refusal,
            9: CidList,
            10: Retention,
            11: OwnAddress,
        }
    ),
]


@dataclass(frozen=True, slots=True)
class Reply:
    id: QuestionId
    result: NodeAnswer


@dataclass(frozen=True, slots=True)
class NewHeight:
    """Blocks up to this height are final, and on disk."""

    height: Height


@dataclass(frozen=True, slots=True)
class NextNonces:
    """Accounts whose waiting transactions have changed, with the nonce after these transactions.

    The nonce is 0 if no transaction waits.
    """

    accounts: Annotated[tuple[Address, ...], Size(1, CHANGES_MAX)]
    nonces: Annotated[tuple[Nonce, ...], Size(1, CHANGES_MAX)]
    """In their order. Two lists are encoded several times faster than a list of pairs."""


NodeFrame = Annotated[
    Begin | NewHeight | NextNonces | Reply,
    Variants({1: Begin, 2: NewHeight, 3: NextNonces, 4: Reply}),
]
"""A frame from the node to the child."""


def refusal_of(error: AiosError) -> Refusal:
    """Make a frame from an error."""
    details = json.dumps(error.details, default=str)
    if len(details) > DETAILS_CHARACTERS_MAX:
        details = "{}"
    is_invalid = isinstance(error, Invalid)
    message, traits = error.message[:MESSAGE_CHARACTERS_MAX], tuple(sorted(error.traits))
    return Refusal(is_invalid, error.code, message, details, traits)


def error_of(refused: Refusal) -> AiosError:
    """The error in a frame."""
    kind = Invalid if refused.is_invalid else Unavailable
    return kind(refused.code, refused.message, *refused.traits, **json.loads(refused.details))

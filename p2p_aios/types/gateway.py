"""What a node asks of its compute gateway, and the gateway of contributors' agents: the frames.

Requests and answers are open families: `WorkRequest` and `WorkAnswer`. Each part of the system
defines its own beside what they belong to (`types.learning_work`, `types.job_work`). The frames
carry them as tag and bytes. Whoever receives a request finds its handler in a table (`Handlers`),
and refuses what is not there. Whoever asks names the type of the answer that it expects.

A frame is a big-endian u32 length and that many bytes. On the gateway's pipes each frame holds a
canonical CBOR value: the node writes `Call` and `StoreBlobs`, the gateway writes a `GatewayFrame`.
On an agent's Unix socket a CBOR frame (`AgentCall`, `AgentReply`) is followed by as many
raw blob frames as it announces. Everything is data: no frame ever holds code.
"""

from collections.abc import Mapping
from typing import Annotated, Any, Final

from p2p_aios.codec import schema
from p2p_aios.codec.frames import check_length
from p2p_aios.codec.limits import Range, Size, Variants
from p2p_aios.codec.tagged import Opaque, Tagged
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable, invariant
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.compute import JobKinds
from p2p_aios.types.transaction import RawTransaction
from p2p_aios.units import Address, Amount, Cid, Hash, Height, Millis

BLOB_BYTES_MAX: Final = 64 << 20
"""Largest blob in a frame."""
FRAME_BYTES_MAX: Final = BLOB_BYTES_MAX + (128 << 10)
"""Largest frame: a blob, a transaction and the fields around them."""
MESSAGE_CHARACTERS_MAX: Final = 512
BLOBS_PER_CALL_MAX: Final = 300
BLOBS_PER_ANSWER_MAX: Final = 16
FURTHER_PLACES_MAX: Final = 24
"""Most of a node's calls in progress must be left for its contributors."""

Blob = Annotated[bytes, Size(0, BLOB_BYTES_MAX)]
CallId = Annotated[int, Range(0, 2**64 - 1)]


class WorkRequest(Tagged):
    """Something asked of a compute gateway or of a contributor's agent."""

    __slots__ = ()


class WorkAnswer(Tagged):
    """What they answer. Blobs go beside it."""

    __slots__ = ()


@dataclass(frozen=True, slots=True)
class Answered[A: WorkAnswer]:
    """An answer with its blobs."""

    answer: A
    blobs: tuple[bytes, ...] = ()


@dataclass(frozen=True, slots=True)
class Terms:
    """What the node adds to an action so that a contributor's agent can sign its transaction."""

    chain_id: Hash
    nonce: Annotated[int, Range(0, 2**64 - 1)]
    """Next nonce of the contributor's account."""
    fee: Amount
    expires: Height


@dataclass(frozen=True, slots=True)
class Ping(WorkRequest, tag=1):
    """Is the gateway there?"""


@dataclass(frozen=True, slots=True)
class Describe(WorkRequest, tag=2):
    """Who are you, and what do you run? Only for agents."""


@dataclass(frozen=True, slots=True)
class ListContributors(WorkRequest, tag=3):
    """Which contributors' agents answer in this cluster?"""


@dataclass(frozen=True, slots=True)
class Done(WorkAnswer, tag=1):
    """Answer to Ping and StoreBlobs."""


@dataclass(frozen=True, slots=True)
class Contributor(WorkAnswer, tag=2):
    """A contributor whose agent answers."""

    address: Address
    kinds: JobKinds


@dataclass(frozen=True, slots=True)
class ContributorList(WorkAnswer, tag=3):
    members: Annotated[tuple[Contributor, ...], Size(0, 4096)]


@dataclass(frozen=True, slots=True)
class Signed(WorkAnswer, tag=4):
    """A contributor's signed transaction. What it speaks of goes beside it, as blobs."""

    raw: RawTransaction


@dataclass(frozen=True, slots=True)
class Failure:
    """A call failed. The caller raises Invalid or Unavailable."""

    id: CallId
    is_invalid: bool
    """Whether the request will fail again if it is repeated without a change."""
    code: Annotated[str, Size(1, 64)]
    message: Annotated[str, Size(0, 4 * MESSAGE_CHARACTERS_MAX)]
    traits: Annotated[tuple[Trait, ...], Size(0, len(Trait))] = ()


@dataclass(frozen=True, slots=True)
class Up:
    """The gateway has joined the cluster."""

    init_ms: Millis
    """From the start of the process."""


@dataclass(frozen=True, slots=True)
class Call:
    id: CallId
    timeout_ms: Annotated[int, Range(1, 3_600_000)]
    worker: Address | None
    """The contributor whose agent answers; None: the gateway itself."""
    inputs: Annotated[tuple[Cid, ...], Size(0, BLOBS_PER_CALL_MAX)]
    """Blobs that go with the request; the gateway was sent them before."""
    request: WorkRequest


@dataclass(frozen=True, slots=True)
class SentBlob:
    cid: Cid
    data: Blob


@dataclass(frozen=True, slots=True)
class StoreBlobs:
    """Keep blobs in the gateway, for calls that name them."""

    id: CallId
    blobs: Annotated[tuple[SentBlob, ...], Size(1, BLOBS_PER_CALL_MAX)]


GatewayCall = Annotated[Call | StoreBlobs, Variants({1: Call, 2: StoreBlobs})]
"""What a node writes."""


@dataclass(frozen=True, slots=True)
class Answer:
    id: CallId
    answer: WorkAnswer
    blobs: Annotated[tuple[Blob, ...], Size(0, BLOBS_PER_ANSWER_MAX)] = ()


@dataclass(frozen=True, slots=True)
class FurtherPlaces:
    """How many computations other machines can now do at once for the validator. At first, none."""

    count: Annotated[int, Range(0, FURTHER_PLACES_MAX)]


GatewayFrame = Annotated[
    Up | Answer | Failure | FurtherPlaces,
    Variants({1: Up, 2: Answer, 3: Failure, 4: FurtherPlaces}, since={4: 4}),
]
"""Frames that a gateway sends."""


@dataclass(frozen=True, slots=True)
class AgentCall:
    """Header of a call to an agent. `blobs` raw frames follow, in the order in which the request
    names them."""

    blobs: Annotated[int, Range(0, BLOBS_PER_CALL_MAX)]
    request: WorkRequest


@dataclass(frozen=True, slots=True)
class AgentAnswer:
    """Header of an agent's answer; `blobs` raw frames follow."""

    blobs: Annotated[int, Range(0, BLOBS_PER_ANSWER_MAX)]
    answer: WorkAnswer


AgentReply = Annotated[AgentAnswer | Failure, Variants({1: AgentAnswer, 2: Failure})]


class Handlers[H]:
    """Who answers which request, by its type."""

    def __init__(self, table: Mapping[type[WorkRequest], H]) -> None:
        self._by_tag = {kind.TAG: (kind, handler) for kind, handler in table.items()}
        invariant(len(self._by_tag) == len(table), "two requests have one tag")

    def find(self, request: WorkRequest) -> tuple[Any, H]:
        """The request as its own type, and its handler; `request` is as a frame carried it.

        Raises Invalid: `unknown_request`, codes of `schema.decode` for one of another version.
        """
        opaque = _opaque(request)
        if opaque.tag not in self._by_tag:
            raise Invalid(
                "unknown_request",
                f"request {opaque.tag} is unknown here: gateway or agent are of another version",
            )
        kind, handler = self._by_tag[opaque.tag]
        return schema.decode(kind, opaque.data), handler


def open_answer[A: WorkAnswer](answer: WorkAnswer, expected: type[A]) -> A:
    """The answer as its own type; `answer` is as a frame carried it.

    Raises Unavailable(`compute_failed`) where it is another one.
    """
    try:
        if _opaque(answer).tag == expected.TAG:
            return schema.decode(expected, _opaque(answer).data)
    except Invalid:
        pass
    raise Unavailable("compute_failed", "the answer is not one to the question")


def _opaque(carried: object) -> Opaque:
    """Frames are decoded without a vocabulary, so they hold what they carry unopened."""
    assert isinstance(carried, Opaque)
    return carried


def failure_of(id: int, error: AiosError) -> Failure:
    """The frame that carries `error`."""
    message = error.message[:MESSAGE_CHARACTERS_MAX]
    return Failure(id, isinstance(error, Invalid), error.code, message, tuple(sorted(error.traits)))


def error_of(failure: Failure) -> AiosError:
    """The error that `failure` carries."""
    kind = Invalid if failure.is_invalid else Unavailable
    return kind(failure.code, failure.message, *failure.traits)


def length_of(head: bytes) -> int:
    """Length of the frame that begins with these LENGTH_BYTES.

    Raises Invalid(`frame_too_large`).
    """
    return check_length(int.from_bytes(head, "big"), FRAME_BYTES_MAX)

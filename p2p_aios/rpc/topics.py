"""The topics of subscriptions over a WebSocket, and the methods that begin and end them.

    blocks    a BlockSummary of each finalized block
    events    an EventNotice for each event; `kinds` and `subject` select them
    receipts  a ReceiptNotice for each; `subject` is a transaction's id, or an address that sent the
              transaction or is named by one of its events
    rounds    a RoundView each time a learning round changes; `subject` is a task's id

Over HTTP, `subscribe` returns an error that points to the WebSocket.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Annotated, Final

from p2p_aios.codec.limits import Size
from p2p_aios.codec.tagged import Vocabulary
from p2p_aios.errors import Invalid
from p2p_aios.rpc.chain.finalized import Finalized
from p2p_aios.rpc.jsonrpc.registry import Method, Service, method
from p2p_aios.types.notices import KindNames, SubjectText, make_filter

TOPICS: Final = ("blocks", "events", "receipts", "rounds")


@dataclass(frozen=True, slots=True)
class Subscribe:
    topic: Annotated[str, Size(1, 32)]
    kinds: KindNames = ()
    """Names of event types, only for `events`. Empty: all types."""
    subject: SubjectText | None = None
    """Selects `events`, `receipts` or `rounds`. Not for `blocks`."""


@dataclass(frozen=True, slots=True)
class Unsubscribe:
    subscription: int


@method("subscribe", Subscribe, int, is_on_socket=True)
async def subscribe(_: Service, __: Subscribe) -> int:
    """Subscribe to blocks, events, receipts or rounds. Returns the subscription's number."""
    raise _misplaced()


@method("unsubscribe", Unsubscribe, bool, is_on_socket=True)
async def unsubscribe(_: Service, __: Unsubscribe) -> bool:
    """End a subscription. Returns false if there is none with this number."""
    raise _misplaced()


METHODS: Final[tuple[Method, ...]] = (subscribe, unsubscribe)
"""Each WebSocket session replaces these handlers with its own."""


@dataclass(frozen=True, slots=True)
class Wanted:
    """The notices that one subscription selects."""

    topic: str
    kinds: frozenset[str]
    """Types of events. Empty: all types."""
    subject: bytes | None

    async def select(self, finalized: Finalized, service: Service) -> Iterable[str]:
        """The notices of one block, as JSON texts, each written only once for all subscribers."""
        match self.topic:
            case "blocks":
                return (finalized.summary_text,)
            case "events":
                return finalized.events.texts(self.kinds, self.subject)
            case "receipts":
                return finalized.receipts.texts(self.kinds, self.subject)
            case _:
                return await finalized.round_texts(service.backend, self.subject)


def read_topic(asked: Subscribe, vocabulary: Vocabulary) -> Wanted:
    """Raises Invalid: `unknown_topic`, `unknown_event_kind`, `subject_malformed`."""
    if asked.topic not in TOPICS:
        raise Invalid(
            "unknown_topic", f"there is no topic {asked.topic!r}; use {', '.join(TOPICS)}"
        )
    if asked.kinds and asked.topic != "events":
        raise Invalid("params_invalid", f"only events have kinds, not {asked.topic}")
    if asked.subject is not None and asked.topic == "blocks":
        raise Invalid("params_invalid", "blocks have no subject; use events or receipts")
    wanted = make_filter(vocabulary, asked.kinds, asked.subject)
    return Wanted(asked.topic, wanted.kinds, wanted.subject)


def _misplaced() -> Invalid:
    return Invalid("socket_required", "subscriptions need the WebSocket at /ws, not POST /")

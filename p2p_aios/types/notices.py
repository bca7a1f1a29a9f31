"""Notices that clients get when they follow finalized blocks, and the filter for them.

A node makes notices when blocks become final. A client that changes to another node may miss some.
It makes these from the blocks itself, in the same order.
"""

from collections.abc import Iterator, Sequence
from dataclasses import fields, is_dataclass
from typing import Annotated, Any

from p2p_aios.codec.limits import Size
from p2p_aios.codec.tagged import Vocabulary
from p2p_aios.crypto.keys import parse_address
from p2p_aios.errors import Invalid
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.block import Header, block_hash
from p2p_aios.types.event import Event
from p2p_aios.types.receipt import BlockOutcome
from p2p_aios.types.views import EventNotice, ReceiptNotice
from p2p_aios.units import Address

KindNames = Annotated[tuple[Annotated[str, Size(1, 64)], ...], Size(0, 64)]
SubjectText = Annotated[str, Size(1, 128)]


@dataclass(frozen=True, slots=True)
class EventFilter:
    """Selects events. An empty filter selects all of them."""

    kinds: frozenset[str]
    subject: bytes | None
    """Id of a task or job, or an address. It must be somewhere in the event."""

    def passes(self, event: Any) -> bool:
        if self.kinds and type(event).__name__ not in self.kinds:
            return False
        return self.subject is None or self.subject in _named_by(event)


def make_filter(vocabulary: Vocabulary, kinds: Sequence[str], subject: str | None) -> EventFilter:
    """Raises Invalid: `unknown_event_kind`, `subject_malformed`."""
    for kind in kinds:
        if vocabulary.find_named(Event, kind) is None:
            names = ", ".join(event.__name__ for event in vocabulary.members(Event))
            raise Invalid("unknown_event_kind", f"there is no event {kind}; the events are {names}")
    return EventFilter(frozenset(kinds), None if subject is None else parse_subject(subject))


def list_events(header: Header, outcome: BlockOutcome) -> tuple[EventNotice, ...]:
    """Events of the block's transactions in order, then those of the block itself."""
    of_block = block_hash(header)
    notices = [
        EventNotice(header.height, of_block, header.timestamp_ms, receipt.transaction, event)
        for receipt in outcome.receipts
        for event in receipt.events
    ]
    notices += [
        EventNotice(header.height, of_block, header.timestamp_ms, None, event)
        for event in outcome.events
    ]
    return tuple(notices)


def list_receipts(
    header: Header, senders: Sequence[Address], outcome: BlockOutcome
) -> tuple[ReceiptNotice, ...]:
    """Receipts of the block's transactions, in order. `senders` has the sender of each of them."""
    of_block = block_hash(header)
    return tuple(
        ReceiptNotice(header.height, of_block, header.timestamp_ms, index, sender, receipt)
        for index, (sender, receipt) in enumerate(zip(senders, outcome.receipts, strict=True))
    )


def is_about(notice: ReceiptNotice, subject: bytes) -> bool:
    """Whether `subject` is the transaction or its sender, or appears in one of its events."""
    return subject in subjects_of(notice)


def parse_subject(text: str) -> bytes:
    """Raises Invalid: `subject_malformed`, `address_malformed`."""
    if text.startswith("aios1"):
        return parse_address(text)
    try:
        subject = bytes.fromhex(text)
    except ValueError:
        subject = b""
    if len(subject) != 32:
        raise Invalid(
            "subject_malformed", "a subject is an address (aios1…) or an id of 64 hex digits"
        )
    return subject


def subjects_of(notice: EventNotice | ReceiptNotice) -> Iterator[bytes]:
    """Ids and addresses by which a client can find the notice."""
    if isinstance(notice, EventNotice):
        yield from _named_by(notice.event)
        return
    yield notice.receipt.transaction
    yield notice.sender
    for event in notice.receipt.events:
        yield from _named_by(event)


def kind_of(notice: EventNotice | ReceiptNotice) -> str:
    """Name of the event's type. Empty for receipts."""
    return type(notice.event).__name__ if isinstance(notice, EventNotice) else ""


def _named_by(event: Any) -> Iterator[bytes]:
    for field in fields(event):
        yield from _bytes_in(getattr(event, field.name))


def _bytes_in(value: Any) -> Iterator[bytes]:
    if type(value) is bytes:
        yield value
    elif type(value) is tuple:
        for each in value:
            yield from _bytes_in(each)
    elif is_dataclass(value):
        yield from _named_by(value)

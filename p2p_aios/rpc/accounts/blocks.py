"""Which accounts a final block concerns, and what it did to one of them.

No chapter of the ledger is named here. Accounts are found by the types of the fields in actions and
events, and amounts by `Event.payments`.

The blocks come from our own disk, and the node has checked them before it wrote them. So they are
decoded without checks, and only as far as necessary.
"""

from collections.abc import Container, Iterator
from functools import cached_property
from operator import itemgetter
from typing import Any

from p2p_aios.codec import cbor, trusted
from p2p_aios.codec.finding import finder
from p2p_aios.codec.tagged import Opaque, Tagged, Vocabulary
from p2p_aios.crypto.keys import address_of
from p2p_aios.store.snapshot import Snapshot
from p2p_aios.types.action import Action
from p2p_aios.types.block import Header, block_hash
from p2p_aios.types.event import Event
from p2p_aios.types.history import BLOCK_EVENTS_FIRST, HistoryEntry, HistoryPlace
from p2p_aios.types.receipt import SUCCESS, Receipt
from p2p_aios.types.transaction import Transaction, TransactionBody, encoded_sender
from p2p_aios.units import Address, Amount, Hash, Height


class StoredBlock:
    """A final block and its outcome, as they are on disk."""

    def __init__(self, block: bytes, outcome: bytes, vocabulary: Vocabulary) -> None:
        self._vocabulary = vocabulary
        self._header, self._transactions = _decode(block)
        self._receipts, self._events = _decode(outcome)

    @cached_property
    def header(self) -> Header:
        return _read(Header, self._header)

    @property
    def hash(self) -> Hash:
        return block_hash(self.header)

    def happenings(
        self, kinds: Container[object]
    ) -> Iterator[tuple[Address | None, Amount, list[Event]]]:
        """(sender, fee, events of these kinds) of the block itself, then of each transaction."""

        def chosen(events: Any) -> list[Event]:
            find = self._vocabulary.find
            return [
                self._open(Event, Opaque(tag, data))
                for tag, data in events
                if find(Event, tag) in kinds
            ]

        yield None, Amount(0), chosen(self._events)
        for raw, (_id, _code, fee, events, *_) in zip(
            self._transactions, self._receipts, strict=True
        ):
            yield encoded_sender(raw), fee, chosen(events)

    def concerned(self) -> Iterator[tuple[Address, int]]:
        """(account, index) of each entry, in the order of the block. See `HistoryPlace.index`."""
        last = BLOCK_EVENTS_FIRST + len(self._events)
        for index in (*range(len(self._transactions)), *range(BLOCK_EVENTS_FIRST, last)):
            for account in dict.fromkeys(self._accounts(index)):
                yield account, index

    def concerns(self, account: Address, index: int) -> bool:
        """Whether the block has an entry with this index for the account."""
        place = index - BLOCK_EVENTS_FIRST
        count = len(self._transactions) if place < 0 else BLOCK_EVENTS_FIRST + len(self._events)
        return index < count and account in self._accounts(index)

    def describe(self, account: Address, place: HistoryPlace) -> HistoryEntry:
        """The entry of an account at one of its places in this block."""
        time = self.header.timestamp_ms
        if place.index >= BLOCK_EVENTS_FIRST:
            event = self._open(Event, Opaque(*self._events[place.index - BLOCK_EVENTS_FIRST]))
            received, spent, other = _balance([event], account)
            return HistoryEntry(
                place, time, type(event).__name__, None, SUCCESS, received, spent, Amount(0), other
            )
        body, receipt = self._body(place.index), self._receipt(place.index)
        sender = address_of(body.sender)
        events = [self._open(Event, event) for event in receipt.events]
        received, spent, other = _balance(events, account)
        shown = _main_event(events, account) if sender != account else None
        shown = shown or self._open(Action, body.action)
        return HistoryEntry(
            place,
            time,
            type(shown).__name__,
            receipt.transaction,
            receipt.code,
            received,
            spent,
            receipt.fee if sender == account else Amount(0),
            sender if other is None and sender != account else other,
        )

    def _accounts(self, index: int) -> Iterator[Address]:
        """All accounts of one entry. Some may come twice.

        A transaction concerns its sender. If it was successful, it also concerns all accounts that
        its action or its events name.
        """
        if index >= BLOCK_EVENTS_FIRST:
            yield from self._named(Event, *self._events[index - BLOCK_EVENTS_FIRST])
            return
        # Making a `TransactionBody` and a `Receipt` would take most of the time of an index.
        (_chain, sender, _nonce, _fee, _expires, action, *_), _ = _decode(self._transactions[index])
        _id, code, _fee, events, *_ = self._receipts[index]
        yield address_of(sender)
        if code == SUCCESS:
            yield from self._named(Action, *action)
            for event in events:
                yield from self._named(Event, *event)

    def _body(self, index: int) -> TransactionBody:
        return _read(Transaction, _decode(self._transactions[index])).body

    def _receipt(self, index: int) -> Receipt:
        # A copy, because reading changes the list.
        return _read(Receipt, list(self._receipts[index]))

    def _named(self, family: type[Tagged], tag: int, data: bytes) -> Iterator[Address]:
        """Accounts in the fields of an action or event."""
        member: Any = self._vocabulary.find(family, tag)
        find = None if member is None else finder(member, Address)
        return iter(()) if find is None else find(_decode(data))

    def _open(self, family: type[Tagged], opaque: Any) -> Any:
        member = self._vocabulary.find(family, opaque.tag)
        return opaque if member is None else _read(member, _decode(opaque.data))


def load_block(snapshot: Snapshot, height: Height, vocabulary: Vocabulary) -> StoredBlock | None:
    block, outcome = snapshot.read_block(height), snapshot.read_outcome(height)
    if block is None or outcome is None:
        return None
    return StoredBlock(block, outcome, vocabulary)


def _balance(events: list[Any], account: Address) -> tuple[Amount, Amount, Address | None]:
    """What an account received and spent (one of them is 0), and the other side of the payment."""
    payments = [payment for event in events for payment in event.payments()]
    change = sum(units for payee, units in payments if payee == account)
    others = (payee for payee, units in payments if payee != account and units * change < 0)
    return Amount(max(0, change)), Amount(max(0, -change)), next(others, None)


def _main_event(events: list[Any], account: Address) -> Any:
    """The event with the largest payment to or from an account. None if there was no payment."""
    payments = [
        (abs(units), event)
        for event in events
        for payee, units in event.payments()
        if payee == account
    ]
    return max(payments, key=itemgetter(0), default=(0, None))[1]


def _decode(data: bytes) -> Any:
    return cbor.decode_lenient(data, len(data))


def _read[T](kind: type[T], plain: Any) -> T:
    annotation: Any = kind
    read = trusted.passage(annotation).from_plain
    value: T = plain if read is None else read(plain)
    return value

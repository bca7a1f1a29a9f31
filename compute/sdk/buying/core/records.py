"""What the buyer stores about its parts and orders, and the changes that it makes to them."""

from dataclasses import dataclass
from enum import IntEnum
from functools import lru_cache
from typing import Annotated, Final

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.crypto.keys import address_of
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.compute.parts import part_of
from p2p_aios.types.compute import SubmitJob
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.trainings import PartNumber, is_training_part
from p2p_aios.types.transaction import Transaction, TransactionBody
from p2p_aios.types.transit import largest_blob
from p2p_aios.types.views import Natural
from p2p_aios.units import Address, Amount, Cid, Hash

NOBODY: Final = Address(b"")
"""The worker of a public order, until the chain has paid one."""
_NOTHING: Final = Amount(0)


@dataclass(frozen=True, slots=True)
class PartEntry:
    """What the buyer knows of a part of a batch, or of a trial."""

    offset: Natural
    """Not read. Journals of 0.13.1 have it."""
    rows: Natural
    work_ms: Natural
    """An estimate, for one core."""
    job: Hash | None = None
    """None while it has to be ordered."""
    signed: Annotated[bytes, Size(0, 1 << 16)] = b""
    """The transaction of the job, until its cost is counted."""
    worker: Address | None = None
    """Who was paid for the job."""
    is_audited: bool = False
    is_fetched: bool = False
    struck: Annotated[tuple[Address, ...], Size(0, 1024)] = ()
    """Workers whose output for it was wrong."""
    fees: Amount = _NOTHING
    paid: Amount = _NOTHING
    lost: Amount = _NOTHING
    """What of `paid` went to results that were thrown away."""

    def read_signed(self) -> TransactionBody:
        """Decode its signed transaction."""
        return _decode_body(self.signed)

    @property
    def locked(self) -> Amount:
        """The payment of its order, until its cost is counted."""
        order = self.read_signed().action if self.signed else None
        return order.payment if isinstance(order, SubmitJob) else _NOTHING


@dataclass(frozen=True, slots=True)
class BatchCost:
    """What all runs have spent, as far as they have seen. The sum is an upper bound."""

    paid: Amount
    fees: Amount
    locked: Amount
    """The payments of open orders."""


class OrderEnd(IntEnum):
    """What the chain has done with the payment. From `REFUNDED` on, the buyer has it back."""

    OPEN = 0
    PAID = 1
    REFUNDED = 2
    WITHHELD = 3
    FOUND_WRONG = 4
    """By too few validators to take the bond."""
    STRUCK = 5


class Judgement(IntEnum):
    """What the buyer thinks of the output."""

    UNCHECKED = 0
    ACCEPTED = 1
    WRONG = 2
    DISCARDED = 3
    """It has never come, or its worker has lied elsewhere."""


@dataclass(frozen=True, slots=True)
class Order:
    """One job for one part. A confidential one is stored so, and a public one in its entry."""

    job: Hash
    number: Natural
    """The number of its part, from 0."""
    worker: Address
    payment: Amount
    held_bytes: Natural
    """What nodes hold for a confidential order while it is open: its rows and its output."""
    signed: Annotated[bytes, Size(0, 1 << 16)]
    """Its transaction, while it `is_active`."""
    end: OrderEnd = OrderEnd.OPEN
    output: Cid | None = None
    """Set when the journal has that blob."""
    judgement: Judgement = Judgement.UNCHECKED
    wrong_row: Natural = 0
    checked_rows: Natural = 0
    """The number of rows that the buyer has calculated itself."""
    is_compared: bool = False
    """Whether another worker has given the same results."""
    is_demanded: bool = False
    shown_rows: Natural = 0
    """The number of rows that an accusation shows. They count as soon as it is signed."""
    is_overdue: bool = False
    """Whether the chain has paid it because its time ran out. It has then heard no accusation."""

    @property
    def is_open(self) -> bool:
        """Whether the chain has neither paid nor refunded it."""
        return self.end is OrderEnd.OPEN

    @property
    def is_unchecked(self) -> bool:
        """Whether the buyer has still to judge its output."""
        return self.judgement is Judgement.UNCHECKED

    @property
    def is_active(self) -> bool:
        """Whether the chain or the buyer has still to decide on it."""
        return self.is_open or self.is_unchecked

    @property
    def entry(self) -> PartEntry:
        """Its job and its transaction, in the form that all signed transactions have."""
        return PartEntry(0, 0, 0, self.job, self.signed)

    @property
    def buyer(self) -> Address:
        """The account that has signed it."""
        return address_of(_decode_body(self.signed).sender)

    @property
    def action(self) -> SubmitJob:
        """The order as it was signed, whatever a node says."""
        action = _decode_body(self.signed).action
        assert isinstance(action, SubmitJob)
        return action

    @property
    def part(self) -> EnginePart:
        """The arguments of the order, as they were signed."""
        return part_of(self.action)

    def admits(self, cid: Cid, output: bytes) -> bool:
        """Tell whether an output is small enough for nodes to pass it on to the validators."""
        is_training = is_training_part(self.part)
        return len(output) <= largest_blob(cid, self.action.inputs, is_training=is_training)


@dataclass(frozen=True, slots=True)
class PartStart:
    """What an entry of a confidential training is to calculate."""

    number: Natural
    """The number of the entry."""
    trial: Natural
    part: PartNumber
    before: Cid | None
    """The state with which it begins. None for the first part."""


@dataclass(frozen=True, slots=True)
class PutPart:
    """Replace an entry, or add the next one."""

    number: int
    entry: PartEntry
    results: bytes | None
    """None keeps those that it has."""


@dataclass(frozen=True, slots=True)
class PutOutput:
    """Keep an encrypted output while its order is active. It is the evidence in a dispute."""

    job: Hash
    blob: bytes


@dataclass(frozen=True, slots=True)
class PutSettlement:
    """Keep a signed payment or dispute, or with no bytes forget it."""

    id: Hash
    signed: bytes


@dataclass(frozen=True, slots=True)
class PutState:
    """Keep a state of a training."""

    cid: Cid
    blob: bytes


@dataclass(frozen=True, slots=True)
class AddCost:
    """Count coins that no entry has."""

    paid: int = 0
    fees: int = 0
    locked: int = 0


Write = PutPart | PutOutput | PutSettlement | PutState | AddCost | Order | PartStart
"""A change of the journal. An `Order` or a `PartStart` is stored as it is."""


@lru_cache(maxsize=512)
def _decode_body(signed: bytes) -> TransactionBody:
    return schema.decode(Transaction, signed, vocabulary=RULEBOOK.vocabulary).body

"""Keeps the confidential orders of a job in its journal, with what they have cost."""

from collections import defaultdict
from dataclasses import dataclass, replace
from enum import IntEnum
from typing import Annotated, Any, Final

from compute.sdk.buying.confidential.terms import DisputeOutcome, PartDispute
from compute.sdk.buying.journal import PartEntry, PartJournal
from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.crypto.keys import address_of
from p2p_aios.ledger.compute.parts import part_of
from p2p_aios.types.compute import SubmitJob
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.trainings import is_training_part
from p2p_aios.types.transit import largest_blob
from p2p_aios.types.views import Natural
from p2p_aios.units import Address, Amount, Cid, Hash

_PREFIX: Final = "order "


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


_OUTCOMES: Final = {
    OrderEnd.PAID: DisputeOutcome.PAID,
    OrderEnd.WITHHELD: DisputeOutcome.WITHHELD,
    OrderEnd.STRUCK: DisputeOutcome.STRUCK,
}


@dataclass(frozen=True, slots=True)
class ConfidentialOrder:
    """One part for one worker."""

    job: Hash
    number: Natural
    """Of the part, from 0."""
    worker: Address
    payment: Amount
    held_bytes: Natural
    """What nodes hold for it while it is open: its rows, and the expected output."""
    signed: Annotated[bytes, Size(0, 1 << 16)]
    """Its transaction, while it `is_active`."""
    end: OrderEnd = OrderEnd.OPEN
    output: Cid | None = None
    """Set when the journal has that blob."""
    judgement: Judgement = Judgement.UNCHECKED
    wrong_row: Natural = 0
    checked_rows: Natural = 0
    """Those that the buyer has calculated itself."""
    is_compared: bool = False
    """Whether another worker has given the same results."""
    is_demanded: bool = False
    shown_rows: Natural = 0
    """By an accusation. They count as soon as it is signed."""
    is_overdue: bool = False
    """Whether the chain has paid it because its time ran out. It has then heard no accusation."""

    @property
    def is_open(self) -> bool:
        return self.end is OrderEnd.OPEN

    @property
    def is_unchecked(self) -> bool:
        return self.judgement is Judgement.UNCHECKED

    @property
    def is_active(self) -> bool:
        """Whether the chain or the buyer has still to decide on it."""
        return self.is_open or self.is_unchecked

    @property
    def entry(self) -> PartEntry:
        """It, as `buying.signed` takes an order."""
        return PartEntry(0, 0, 0, self.job, self.signed)

    @property
    def buyer(self) -> Address:
        return address_of(self.entry.read_signed().sender)

    @property
    def part(self) -> EnginePart:
        """As it was signed, whatever a node says."""
        return part_of(self._action)

    def admits(self, cid: Cid, output: bytes) -> bool:
        """Tell whether an output is small enough for nodes to pass it on to the validators."""
        inputs, is_training = self._action.inputs, is_training_part(self.part)
        return len(output) <= largest_blob(cid, inputs, is_training=is_training)

    @property
    def _action(self) -> SubmitJob:
        action = self.entry.read_signed().action
        assert isinstance(action, SubmitJob)
        return action


class OrderBook:
    """All orders of all runs. Each change is on disk when its method returns."""

    def __init__(self, journal: PartJournal) -> None:
        self.journal = journal
        self.orders: dict[Hash, ConfidentialOrder] = {}
        self.active: dict[Hash, ConfidentialOrder] = {}
        self.liars: set[Address] = set()
        """The workers whose results the buyer or the validators have found wrong."""
        self.accusations: dict[Address, Hash] = {}
        """One is enough to take a bond, so no worker gets a second."""
        self._jobs: defaultdict[int, list[Hash]] = defaultdict(list)
        for order in journal.read_records(_PREFIX, ConfidentialOrder):
            self._index(self._without_oversized(order))

    def of_part(self, number: int) -> list[ConfidentialOrder]:
        return [self.orders[job] for job in self._jobs.get(number, ())]

    def list_open(self) -> list[ConfidentialOrder]:
        return [order for order in self.active.values() if order.is_open]

    def add(self, order: ConfidentialOrder) -> None:
        """Enter a signed order, and count its payment and its fee."""
        with self.journal.together():
            self.journal.add_cost(fees=order.entry.read_signed().fee, locked=order.payment)
            self._store(order)

    def change(self, job: Hash, **changes: Any) -> None:
        self._store(replace(self.orders[job], **changes))

    def keep_output(self, job: Hash, cid: Cid, blob: bytes) -> None:
        """Store the encrypted output, which is the evidence in a dispute."""
        with self.journal.together():
            self.journal.note_fact(_output_name(job), blob)
            self.change(job, output=cid)

    def load_output(self, job: Hash) -> bytes:
        return self.journal.read("fact", _output_name(job))

    def close(self, job: Hash, end: OrderEnd, *, has_fee: bool = True) -> None:
        """Count the end of an open order. has_fee: its transaction has got into a block."""
        order = replace(self.orders[job], end=end)
        if end is not OrderEnd.PAID and order.judgement is not Judgement.WRONG:
            order = replace(order, judgement=Judgement.DISCARDED)
        with self.journal.together():
            self.journal.add_cost(
                paid=order.payment if end is OrderEnd.PAID else 0,
                fees=0 if has_fee else -order.entry.read_signed().fee,
                locked=-order.payment,
            )
            self._store(order)

    def list_disputes(self) -> tuple[PartDispute, ...]:
        """List those that have ended, by their parts."""
        orders = sorted(self.orders.values(), key=lambda order: (order.number, order.job))
        return tuple(filter(None, map(dispute_of, orders)))

    def _without_oversized(self, order: ConfidentialOrder) -> ConfidentialOrder:
        """AIOS 0.14.0 has kept outputs that cannot be shown. They count as absent."""
        is_disputable = order.is_open and order.judgement is not Judgement.ACCEPTED
        if not (is_disputable and order.output) or order.shown_rows:
            return order
        if order.admits(order.output, self.load_output(order.job)):
            return order
        return replace(order, output=None, judgement=Judgement.UNCHECKED)

    def _store(self, order: ConfidentialOrder) -> None:
        with self.journal.together():
            if not order.is_active:
                order = replace(order, signed=b"")
                self.journal.drop_fact(_output_name(order.job))
            self.journal.note_fact(_PREFIX + order.job.hex(), schema.encode(order))
        self._index(order)

    def _index(self, order: ConfidentialOrder) -> None:
        if order.job not in self.orders:
            self._jobs[order.number].append(order.job)
        self.orders[order.job] = self.active[order.job] = order
        if not order.is_active:
            del self.active[order.job]
        if order.judgement is Judgement.WRONG or order.end >= OrderEnd.FOUND_WRONG:
            self.liars.add(order.worker)
        if order.shown_rows and not order.is_overdue:
            self.accusations[order.worker] = order.job
        elif self.accusations.get(order.worker) == order.job:
            del self.accusations[order.worker]


def dispute_of(order: ConfidentialOrder) -> PartDispute | None:
    """Say how the dispute about an order has ended, if it had one."""
    if order.is_open or not (order.shown_rows or order.is_demanded):
        return None
    outcome = _OUTCOMES.get(order.end, DisputeOutcome.REFUNDED)
    if outcome is DisputeOutcome.PAID and order.output and not order.shown_rows:
        outcome = DisputeOutcome.SERVED
    return PartDispute(order.number + 1, order.job, order.worker, order.shown_rows, outcome)


def _output_name(job: Hash) -> str:
    return f"output {job.hex()}"

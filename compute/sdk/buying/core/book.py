"""The order book: the buyer's copy of its journal, with the changes that are still to be stored."""

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from compute.sdk.buying.confidential.terms import DisputeOutcome, PartDispute
from compute.sdk.buying.core.records import (
    NOBODY,
    AddCost,
    Judgement,
    Order,
    OrderEnd,
    PartEntry,
    PutPart,
    PutSettlement,
    Write,
)
from p2p_aios.units import Address, Amount, Hash

_OUTCOMES = {
    OrderEnd.PAID: DisputeOutcome.PAID,
    OrderEnd.WITHHELD: DisputeOutcome.WITHHELD,
    OrderEnd.STRUCK: DisputeOutcome.STRUCK,
}


class OrderBook:
    """The parts, orders and undecided transactions of all runs of one job."""

    def __init__(
        self,
        parts: Iterable[PartEntry],
        orders: Iterable[Order],
        pending: dict[Hash, PartEntry],
        spent: int,
        *,
        is_confidential: bool,
    ) -> None:
        self.parts, self.is_confidential = list(parts), is_confidential
        self.pending = pending
        """Payments, disputes and orders of trials whose fate is unknown, by their transactions."""
        self.spent = spent
        """What counts against the bound: all that is paid or locked, and all signed fees."""
        self.writes: list[Write] = []
        self.fetched_parts = sum(part.is_fetched for part in self.parts)
        self.orders: dict[Hash, Order] = {}
        self.active: dict[Hash, Order] = {}
        self.liars = {worker for part in self.parts for worker in part.struck}
        """The workers whose results the buyer or the validators have found wrong."""
        self.accusations: dict[Address, Hash] = {}
        """One is enough to take a bond, so no worker gets a second."""
        self._jobs: defaultdict[int, list[Hash]] = defaultdict(list)
        for order in orders:
            self._index(order)

    def of_part(self, number: int) -> list[Order]:
        """List all orders of a part."""
        return [self.orders[job] for job in self._jobs.get(number, ())]

    def list_open(self) -> list[Order]:
        """List the orders whose payments are locked, or may become so."""
        return [order for order in self.active.values() if order.is_open]

    def list_copies(self, number: int) -> list[Order]:
        """List the orders from which a part can still get results."""
        return [
            it for it in self.of_part(number) if it.is_unchecked and it.worker not in self.liars
        ]

    def list_accepted(self, number: int) -> list[Order]:
        """List the orders of a part whose outputs have passed their check."""
        return [order for order in self.of_part(number) if order.judgement is Judgement.ACCEPTED]

    def list_disputes(self) -> tuple[PartDispute, ...]:
        """List the disputes that have ended, by their parts."""
        orders = sorted(self.orders.values(), key=lambda order: (order.number, order.job))
        return tuple(filter(None, map(dispute_of, orders)))

    def add_part(self, entry: PartEntry) -> None:
        """Append an entry without results."""
        self.writes.append(PutPart(len(self.parts), entry, b""))
        self.parts.append(entry)

    def change_part(self, number: int, results: bytes | None = None, **changes: Any) -> None:
        """Change fields of an entry. results: if given, they replace its own."""
        before = self.parts[number]
        is_fetched = before.is_fetched if results is None else bool(results)
        self.parts[number] = replace(before, is_fetched=is_fetched, **changes)
        self.fetched_parts += is_fetched - before.is_fetched
        self.writes.append(PutPart(number, self.parts[number], results))

    def add(self, order: Order) -> None:
        """Enter a signed order, and count its payment and its fee."""
        fee = order.entry.read_signed().fee
        self.spent += order.payment + fee
        self._put(order)
        if self.is_confidential:
            self.writes.append(AddCost(fees=fee, locked=order.payment))
        else:
            self.change_part(order.number, job=order.job, signed=order.signed)

    def change(self, job: Hash, **changes: Any) -> None:
        """Change fields of an order that have no bearing on its cost."""
        self._put(replace(self.orders[job], **changes))

    def close(self, job: Hash, end: OrderEnd, *, has_fee: bool = True) -> None:
        """Count the end of an open order. has_fee: its transaction has got into a block."""
        order = replace(self.orders[job], end=end)
        if end is not OrderEnd.PAID and order.judgement is not Judgement.WRONG:
            order = replace(order, judgement=Judgement.DISCARDED)
        fee = order.entry.read_signed().fee if order.signed else 0
        paid, unspent_fee = (order.payment if end is OrderEnd.PAID else 0), (0 if has_fee else fee)
        self.spent -= order.payment - paid + unspent_fee
        self._put(order)
        if self.is_confidential:
            self.writes.append(AddCost(paid, -unspent_fee, -order.payment))
            return
        part, worker = self.parts[order.number], None if order.worker == NOBODY else order.worker
        fees, paid = Amount(part.fees + fee - unspent_fee), Amount(part.paid + paid)
        self.change_part(order.number, signed=b"", fees=fees, paid=paid, worker=worker)

    def strike(self, number: int, workers: Iterable[Address]) -> None:
        """Remember workers that have cheated on a public part or trial."""
        if caught := sorted(set(workers) - set(self.parts[number].struck)):
            self.change_part(number, struck=(*self.parts[number].struck, *caught))
            self.liars.update(caught)

    def add_settlement(self, id: Hash, signed: bytes) -> None:
        """Enter a signed payment or dispute. Its fee counts until it is known to be void."""
        entry = self.pending[id] = PartEntry(0, 0, 0, id, signed)
        self.spent += entry.read_signed().fee
        self.writes += PutSettlement(id, signed), AddCost(fees=entry.read_signed().fee)

    def drop_settlement(self, id: Hash, *, is_included: bool) -> None:
        """Forget a payment or dispute whose fate is known."""
        fee = self.pending.pop(id).read_signed().fee
        self.writes.append(PutSettlement(id, b""))
        if not is_included:
            self.spent -= fee
            self.writes.append(AddCost(fees=-fee))

    def _put(self, order: Order) -> None:
        if not order.is_active:
            order = replace(order, signed=b"")
        if self.is_confidential:
            self.writes.append(order)
        self._index(order)

    def _index(self, order: Order) -> None:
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


def read_public_order(number: int, part: PartEntry, job: Hash) -> Order:
    """Give the order that the entry of a public part stands for."""
    end = OrderEnd.PAID if part.worker and not part.signed else OrderEnd.OPEN
    judgement = Judgement.ACCEPTED if part.is_fetched else Judgement.UNCHECKED
    worker = part.worker or NOBODY
    return Order(job, number, worker, part.locked, 0, part.signed, end, judgement=judgement)


def dispute_of(order: Order) -> PartDispute | None:
    """Say how the dispute about an order has ended, if it had one."""
    if order.is_open or not (order.shown_rows or order.is_demanded):
        return None
    outcome = _OUTCOMES.get(order.end, DisputeOutcome.REFUNDED)
    if outcome is DisputeOutcome.PAID and order.output and not order.shown_rows:
        outcome = DisputeOutcome.SERVED
    return PartDispute(order.number + 1, order.job, order.worker, order.shown_rows, outcome)

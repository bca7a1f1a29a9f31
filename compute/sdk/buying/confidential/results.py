"""Decides which outputs of a confidential job count, and puts their results into the journal.

A part has results in the journal exactly while an accepted order vouches for them: one whose worker
has not been found lying, or whose rows the buyer has all calculated itself.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import islice

import trio

from compute.batch.api import RowResult, RowTask
from compute.batch.encryption import PartCipher, ResultsUnreadable
from compute.batch.parts import PartCodec
from compute.sdk.buying.confidential.book import ConfidentialOrder, Judgement, OrderBook
from compute.sdk.buying.confidential.checking import CheckedCopies, check_copies
from compute.sdk.buying.confidential.terms import Confidentiality
from compute.sdk.buying.rows import RowSpool
from p2p_aios.crypto.keys import format_address
from p2p_aios.storage.objects.part_keys import JobKey
from p2p_aios.units import ZERO_HASH, Hash


@dataclass
class OrderResults(ABC):
    """The copies of each part, as one run sees them."""

    book: OrderBook
    job_key: JobKey
    choices: Confidentiality
    tell: Callable[[str], None]

    def __post_init__(self) -> None:
        self._journal, self._liars = self.book.journal, set(self.book.liars)
        self._complete = 0
        """No part before this one has to be ordered."""

    @abstractmethod
    def share_checked(self, rows: int) -> float:
        """Give the share of the work that the buyer repeats, of a part with so many rows."""

    @abstractmethod
    def draw_sample(self, rows: int) -> int:
        """Choose how many rows of a delivered part the buyer repeats."""

    @abstractmethod
    def calculate(
        self, outputs: dict[ConfidentialOrder, bytes], known: bytes, sample_rows: int
    ) -> tuple[CheckedCopies, bytes]:
        """Judge the copies of a part, in a thread. Also returns the results that have passed.

        known: the journal's results of an earlier copy. Among the wrong, it is `ZERO_HASH`.
        """

    def cipher_of(self, order: ConfidentialOrder) -> PartCipher:
        chain, part = order.entry.read_signed().chain_id, order.part
        return PartCipher(part, self.job_key.part_key(chain, order.buyer, part))

    def list_copies(self, number: int) -> list[ConfidentialOrder]:
        """List the orders from which a part can still get results."""
        orders = self.book.of_part(number)
        return [it for it in orders if it.is_unchecked and it.worker not in self.book.liars]

    def count_unordered(self, number: int) -> int:
        if self._journal.parts[number].is_fetched:
            return 0
        return max(0, self.choices.copies - len(self.list_copies(number)))

    def list_unordered(self, most: int) -> list[int]:
        """List the first parts that need another order."""
        count = len(self._journal.parts)
        numbers = [*islice(filter(self.count_unordered, range(self._complete, count)), most)]
        self._complete = numbers[0] if numbers else count
        return numbers

    def find_checkable(self, cannot_wait: Callable[[Hash], bool]) -> list[ConfidentialOrder]:
        """Find fetched copies of one part that should be checked now."""
        for order in self.book.active.values():
            if not (order.is_unchecked and order.output):
                continue
            if order.worker in self.book.liars or self._journal.parts[order.number].is_fetched:
                return [order]
            fetched = [copy for copy in self.list_copies(order.number) if copy.output]
            if len(fetched) >= self.choices.copies or cannot_wait(order.job):
                return fetched
        return []

    async def check(self, orders: Sequence[ConfidentialOrder]) -> None:
        """Judge the copies from `find_checkable`, in a thread. Raises as `calculate`."""
        book, number = self.book, orders[0].number
        rows, known = self._journal.parts[number].rows, self._journal.read("results", number)
        sample = self.draw_sample(rows)
        if len(orders) < self.choices.copies and not (known or orders[0].worker in book.liars):
            sample = rows
            self.tell(f"part {number + 1} cannot wait for a second worker; it is calculated here")
        outputs = {order: book.load_output(order.job) for order in orders}
        checked, results = await trio.to_thread.run_sync(self.calculate, outputs, known, sample)
        # Meanwhile the chain may have refunded some.
        waiting = [order for order in orders if book.orders[order.job].is_unchecked]
        is_compared = len(orders) + bool(known) > 1 and not checked.wrong
        with self._journal.together():
            for order in book.of_part(number) if ZERO_HASH in checked.wrong else ():
                if order.judgement is Judgement.ACCEPTED:  # Its sample has missed that row.
                    missed = checked.wrong[ZERO_HASH]
                    book.change(order.job, judgement=Judgement.WRONG, wrong_row=missed)
            for order in waiting:
                if (row := checked.wrong.get(order.job)) is not None:
                    book.change(order.job, judgement=Judgement.WRONG, wrong_row=row)
                elif results:
                    proofs = {"checked_rows": checked.checked_rows, "is_compared": is_compared}
                    book.change(order.job, judgement=Judgement.ACCEPTED, **proofs)
            self.update(number, results)

    def update(self, number: int, results: bytes = b"") -> None:
        """Bring the journal's parts into line with the book, after an order of this one changed."""
        self._update_part(number, results)
        for liar in self.book.liars - self._liars:
            self._liars.add(liar)
            self.tell(
                f"{format_address(liar)}, a worker of part {number + 1}, has cheated; others "
                "repeat all its parts that no second calculation has confirmed"
            )
            for other in {it.number for it in self.book.orders.values() if it.worker == liar}:
                self._update_part(other)

    def _update_part(self, number: int, results: bytes = b"") -> None:
        book, journal, entry = self.book, self._journal, self._journal.parts[number]
        self._complete = min(self._complete, number)
        accepted = [it for it in book.of_part(number) if it.judgement is Judgement.ACCEPTED]
        vouching = [it for it in accepted if it.worker not in book.liars]
        vouching = vouching or [it for it in accepted if it.checked_rows == entry.rows]
        if entry.is_fetched and any(order.job == entry.job for order in vouching):
            return
        if vouching and (results := results or journal.read("results", number)):
            journal.note(number, results, job=vouching[0].job, worker=vouching[0].worker)
            return
        for order in accepted:
            book.change(order.job, judgement=Judgement.DISCARDED)
        job = next((order.job for order in self.list_copies(number)), None)
        if entry.is_fetched or job != entry.job:
            journal.note(number, job=job, worker=None)


@dataclass
class PartResults(OrderResults):
    """Those of a batch."""

    task: RowTask
    spool: RowSpool

    def rows_of(self, number: int) -> Sequence[bytes]:
        return self.spool.rows(self._journal.first_row(number), self._journal.parts[number].rows)

    def share_checked(self, rows: int) -> float:
        return self.choices.count_sample(rows) / rows

    def draw_sample(self, rows: int) -> int:
        return self.choices.count_sample(rows)

    def calculate(
        self, outputs: dict[ConfidentialOrder, bytes], known: bytes, sample_rows: int
    ) -> tuple[CheckedCopies, bytes]:
        copies, unreadable = dict[Hash, Sequence[RowResult]](), {}
        for order, output in outputs.items():
            try:
                copies[order.job] = self.cipher_of(order).decode_results(output)
            except ResultsUnreadable as fault:
                unreadable[order.job] = fault.row
        if unreadable:  # Another copy has then nothing to be compared with, and waits.
            return CheckedCopies(unreadable, 0), b""
        first = next(iter(outputs))
        rows, codec = self.rows_of(first.number), PartCodec(first.part)
        if known:
            copies[ZERO_HASH] = codec.decode_results(known)
        check = trio.from_thread.check_cancelled
        checked = check_copies(self.task, rows, copies, sample_rows, check)
        passed = [results for job, results in copies.items() if job not in checked.wrong]
        return checked, codec.encode_results(passed[0]) if passed else b""

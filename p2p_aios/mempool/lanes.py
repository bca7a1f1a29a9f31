"""Separate places in the mempool for transactions with a fee and for free ones.

Free transactions are those that the chain needs from validators. In a full mempool they would never
get a place by their fee. So they have places of their own. Transactions with a fee cannot take
these, and free ones cannot take the others.

Storage providers send free transactions, too, and they need only a small bond. So nobody may keep
out the votes of validators: if all free places are taken, the account with most of them gives some
to others. And in each block, accounts with few free transactions go first.

The sites of studies need no bond. Their transactions are prepaid, and count as those with a fee.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Final

from p2p_aios.types.action import Action
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import Address

Priority = Callable[[Action], int]
"""How many times an action's fee counts: more than once for work that is lost if it is late."""
PREFERRED_MAX: Final = 2
"""Transactions of one account whose fee counts more than once."""


@dataclass(frozen=True, slots=True)
class Limits:
    """Limits of the mempool."""

    count_max: int = 20_000
    """Transactions with a fee."""
    bytes_max: int = 32 << 20
    account_count_max: int = 64
    """Transactions of one account. A nonce may also be at most this far ahead of the next one."""
    gap_count_max: int = 32
    """Transactions of one account that wait for a missing earlier one."""
    free_count_max: int = 1024
    """Free transactions. This is enough for a full committee."""
    free_bytes_max: int = 2 << 20
    free_account_count_max: int = 16
    """Free transactions of one account, so that no validator takes all places."""


@dataclass
class Lane:
    """One kind of places, and how many are taken."""

    count_max: int
    bytes_max: int
    count: int = 0
    bytes: int = 0

    def enter(self, transaction: CheckedTransaction) -> None:
        self.count += 1
        self.bytes += len(transaction.raw)

    def leave(self, transaction: CheckedTransaction) -> None:
        self.count -= 1
        self.bytes -= len(transaction.raw)

    def excess(
        self, coming: CheckedTransaction, going: CheckedTransaction | None
    ) -> tuple[int, int]:
        """Missing places and bytes for `coming`, without `going`. Zero or less if it fits."""
        count, size = self.count + 1, self.bytes + len(coming.raw)
        if going is not None:
            count, size = count - 1, size - len(going.raw)
        return count - self.count_max, size - self.bytes_max


@dataclass
class FreeLane(Lane):
    """The free places. They are shared among accounts, so it matters who has taken them."""

    counts: Counter[Address] = field(default_factory=Counter)
    """Transactions of each account."""
    sizes: Counter[Address] = field(default_factory=Counter)
    """Their total size."""

    def enter(self, transaction: CheckedTransaction) -> None:
        super().enter(transaction)
        self.counts[transaction.sender] += 1
        self.sizes[transaction.sender] += len(transaction.raw)

    def leave(self, transaction: CheckedTransaction) -> None:
        super().leave(transaction)
        self.counts[transaction.sender] -= 1
        self.sizes[transaction.sender] -= len(transaction.raw)
        if not self.counts[transaction.sender]:
            del self.counts[transaction.sender], self.sizes[transaction.sender]


def price_weight(
    priority: Priority, transaction: CheckedTransaction, waiting: Iterable[CheckedTransaction]
) -> int:
    """How many times a transaction's fee counts; `waiting` are the account's others.

    The result of a contributor's work is lost if it is not included in time. So such transactions
    have a higher rank than their fee alone would give. This applies only to the first ones of an
    account, so that nobody can use it for spam.
    """
    weight = priority(transaction.body.action)
    if weight == 1:
        return 1
    others = sum(priority(each.body.action) > 1 for each in waiting)
    return weight if others < PREFERRED_MAX else 1

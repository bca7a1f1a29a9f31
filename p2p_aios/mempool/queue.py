"""The waiting transactions of one account, and the selection for a block among all accounts."""

from bisect import bisect_left, insort
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from heapq import heappop, heappush
from itertools import islice
from typing import Final

from p2p_aios.types.contracts import Preload, weigh_preloads
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import Address

Rank = tuple[int, int, Address]
"""(negative price, order of arrival, account). The best one has the lowest value."""
MISFITS_MAX: Final = 32
"""After this number of transactions that do not fit, a block counts as full."""
FREE_COUNT_MAX: Final = 64
"""Largest number of free transactions in a block. This is enough for a committee."""
FREE_BYTES_MAX: Final = 64 * 1024
"""Their largest total size: an eighth of a block."""
FREE_WEIGHT_MAX: Final = 256 * 1024
"""Their largest total weight: half of a block."""
FREE_LOOKS_MAX: Final = 1024
"""Largest number of accounts in which free transactions are searched. The mempool has no more."""


class Ranking:
    """A sorted list with at most one rank for each account.

    An insertion into a list with 20,000 ranks takes a few microseconds.
    """

    def __init__(self) -> None:
        self._ranks: list[Rank] = []
        self._of: dict[Address, Rank] = {}

    def place(self, account: Address, rank: Rank | None) -> None:
        """Set the rank of an account. None removes the account."""
        old = self._of.get(account)
        if old == rank:
            return
        if old is not None:
            del self._ranks[bisect_left(self._ranks, old)]
            del self._of[account]
        if rank is not None:
            insort(self._ranks, rank)
            self._of[account] = rank

    def from_worst(self) -> Iterator[Rank]:
        """All ranks, the worst first. Do not change the ranking during the iteration."""
        return reversed(self._ranks)

    def from_price(self, price: int) -> Iterator[Rank]:
        """Ranks with at most this price, the best first. Do not change the ranking meanwhile."""
        return islice(self._ranks, bisect_left(self._ranks, (-price,)), None)

    def __iter__(self) -> Iterator[Rank]:
        """All ranks, the best first. Do not change the ranking during the iteration."""
        return iter(self._ranks)

    def __len__(self) -> int:
        return len(self._ranks)


@dataclass(slots=True)
class Entry:
    transaction: CheckedTransaction
    rank: Rank
    weight: int
    """The space that the transaction takes in a block."""
    cost: int
    """Largest amount that the transaction can take from the sender's account."""
    is_told: bool
    """Whether the transaction was sent to other nodes."""
    quiet_until: int
    """Height from which on it may be sent again."""
    pause: int
    """Number of blocks between the last two times."""
    preloads: frozenset[Preload] = frozenset()
    """They take space, too, unless another transaction of the block has the same."""

    @property
    def is_free(self) -> bool:
        """Whether nobody pays for it. The ledger decides whether this is allowed."""
        return self.rank[0] == 0


@dataclass(slots=True)
class Queue:
    """Transactions of an account by nonce. Some nonces may be missing."""

    next_nonce: int
    """Last known nonce of the account in the state."""
    entries: dict[int, Entry] = field(default_factory=dict)
    last_nonce: int = -1
    """Highest nonce in the queue, or -1 if it is empty."""
    cost: int = 0
    """Total cost of all entries."""

    def put(self, nonce: int, entry: Entry) -> None:
        self.entries[nonce] = entry
        self.cost += entry.cost
        self.last_nonce = max(self.last_nonce, nonce)

    def take(self, nonce: int) -> CheckedTransaction:
        entry = self.entries.pop(nonce)
        self.cost -= entry.cost
        if nonce == self.last_nonce:
            self.last_nonce = max(self.entries, default=-1)
        return entry.transaction

    def head(self) -> Entry | None:
        """The next transaction of the account, or None if it is missing."""
        return self.entries.get(self.next_nonce)

    def pending_nonce(self, nonce: int) -> int:
        """First missing nonce from `nonce` on."""
        while nonce in self.entries:
            nonce += 1
        return nonce

    def has_gap(self) -> bool:
        """Whether a nonce before the last one is missing."""
        return len(self.entries) <= self.last_nonce - self.next_nonce

    def tail(self) -> Entry | None:
        return self.entries.get(self.last_nonce)


def choose(
    heads: Ranking,
    queues: Mapping[Address, Queue],
    free_counts: Mapping[Address, int],
    ahead: Mapping[Address, int],
    weight_max: int,
    count_max: int,
) -> list[CheckedTransaction]:
    """Transactions for a block: first free ones, then all others by price.

    heads: the ranks of the next transaction of each account. free_counts: number of free
    transactions of each account. For accounts in `ahead`, the
    transaction with the given nonce is used instead.
    """
    free = _choose_free(
        heads,
        queues,
        free_counts,
        ahead,
        min(weight_max, FREE_WEIGHT_MAX),
        min(count_max, FREE_COUNT_MAX),
    )
    chosen = [entry.transaction for entry in free]
    weight_max -= sum(entry.weight for entry in free)
    turns: list[Rank] = []
    entry_of: dict[Address, Entry] = {}
    begun = {transaction.sender: transaction.body.nonce + 1 for transaction in chosen}
    for account, nonce in begun.items():
        _take_turn(queues[account], nonce, turns, entry_of)
    coming, misfits, preloads = iter(heads), 0, set[Preload]()
    head = next(coming, None)
    while len(chosen) < count_max and misfits < MISFITS_MAX:
        if head is not None and (not turns or head < turns[0]):
            account = head[2]
            if account not in begun:
                queue = queues[account]
                _take_turn(queue, ahead.get(account, queue.next_nonce), turns, entry_of)
            head = next(coming, None)
            continue
        if not turns:
            break
        entry = entry_of.pop(heappop(turns)[2])
        if entry.weight > weight_max:
            misfits += 1
            continue
        weight = entry.weight
        if entry.preloads:
            weight += weigh_preloads(entry.preloads - preloads)
            if weight > weight_max:
                continue  # no misfit: most of the block may still be empty
            preloads |= entry.preloads
        transaction = entry.transaction
        chosen.append(transaction)
        weight_max -= weight
        queue = queues[transaction.sender]
        _take_turn(queue, transaction.body.nonce + 1, turns, entry_of)
    return chosen


def _choose_free(
    heads: Ranking,
    queues: Mapping[Address, Queue],
    free_counts: Mapping[Address, int],
    ahead: Mapping[Address, int],
    weight_max: int,
    count_max: int,
) -> list[Entry]:
    """Select free transactions, one of each account. Accounts with few of them go first, and among
    these the oldest transaction. So nobody can keep out others by repeating their own.

    The chain needs them, but by price alone they would never enter a full block.
    """
    found: list[tuple[int, Rank, Entry]] = []
    for rank in islice(heads.from_price(0), FREE_LOOKS_MAX):
        account = rank[2]
        queue = queues[account]
        entry = queue.entries.get(ahead.get(account, queue.next_nonce))
        if entry is not None and entry.is_free:
            found.append((free_counts[account], rank, entry))
    chosen: list[Entry] = []
    bytes_max = FREE_BYTES_MAX
    for _, _, entry in sorted(found, key=lambda each: each[:2]):
        if len(chosen) == count_max:
            break
        if len(entry.transaction.raw) <= bytes_max and entry.weight <= weight_max:
            chosen.append(entry)
            bytes_max -= len(entry.transaction.raw)
            weight_max -= entry.weight
    return chosen


def _take_turn(queue: Queue, nonce: int, turns: list[Rank], entry_of: dict[Address, Entry]) -> None:
    entry = queue.entries.get(nonce)
    if entry is not None:
        heappush(turns, entry.rank)
        entry_of[entry.transaction.sender] = entry

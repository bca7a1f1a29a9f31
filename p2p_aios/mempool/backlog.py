"""Admission control: a node takes no more transactions than the chain finalizes.

To receive a transaction costs every node more than to execute it. So a node that took all that is
offered would have no time left for blocks, long before its mempool is full.

The *backlog* is the new transactions of this node's clients that are not final yet. It may be as
large as the number of them that became final in the last few block intervals. So it grows while
finality is quick, and shrinks when it is slow, like the window of TCP. With a full backlog, the
node is overloaded. It then refuses ordinary transactions before it checks their signatures.
Transactions from gossip have a second backlog with the same rules (`intake`). So a flood from peers
does not close a node to its clients, and one from clients does not close it to its peers.

A flood must not lock others out. So an overloaded node still takes what pays more than the flood,
what is free or prepaid, and what is lost if it is late, such as the results of work.
"""

from collections import deque
from collections.abc import Callable, Container, Iterable
from typing import Final

from p2p_aios.errors import AiosError, Trait, Unavailable
from p2p_aios.mempool.entrance import replacement_fee
from p2p_aios.types.transaction import CheckedTransaction, encoded_fee_and_tag
from p2p_aios.units import Amount, Hash, Height, format_amount

COUNT_MIN: Final = 300
"""The backlog may always be so large, also after a time without transactions."""
WAIT_INTERVALS: Final = 3
"""The backlog may be the work of so many block intervals. Finality takes about one and a half."""
NEW_BLOCKS: Final = 8
"""After so many blocks, a transaction no longer counts. It waits for space or for a missing nonce,
which takes no time from the node."""
FEES_MAX: Final = 256
"""Number of recent transactions whose median fee is that of the flood."""


class Backlog:
    """Counts the new transactions that wait, and tells when they are too many."""

    def __init__(self, block_interval_ms: int, nodes: int = 1) -> None:
        """nodes: for the clients of how many nodes it is. Each has `COUNT_MIN` places."""
        self._count_min = nodes * COUNT_MIN
        self._interval_ms = block_interval_ms
        self._waiting: dict[Hash, Height] = {}
        """The height at which each has arrived."""
        self._fees: deque[int] = deque(maxlen=FEES_MAX)
        self._blocks: deque[tuple[int, int]] = deque()
        """For each recent final block, its timestamp, and how many of the backlog it has."""

    def add(self, transaction: CheckedTransaction, height: Height) -> None:
        """Count a transaction that the mempool has taken."""
        if transaction.body.fee > 0:
            self._waiting[transaction.id] = height
            self._fees.append(transaction.body.fee)

    def note_block(self, timestamp_ms: int, transactions: Iterable[CheckedTransaction]) -> None:
        """Record a final block, for the rate of the chain."""
        self._blocks.append((timestamp_ms, sum(each.id in self._waiting for each in transactions)))
        since_ms = timestamp_ms - WAIT_INTERVALS * self._interval_ms
        while self._blocks and self._blocks[0][0] <= since_ms:
            self._blocks.popleft()

    def forget(self, height: Height, is_waiting: Callable[[Hash], bool]) -> None:
        """After final blocks, stop counting what has left the mempool, or is no longer new."""
        self._waiting = {
            id: arrived
            for id, arrived in self._waiting.items()
            if height - arrived < NEW_BLOCKS and is_waiting(id)
        }

    def room(self) -> int:
        """How many more transactions may wait. Zero or less if the node is overloaded."""
        finalized = sum(transactions for _, transactions in self._blocks)
        return max(self._count_min, finalized) - len(self._waiting)

    def least_fee(self) -> Amount:
        """The fee that pays more than the flood. Before the first transaction, any fee does."""
        fees = sorted(self._fees)
        return replacement_fee(fees[len(fees) // 2] if fees else 0)

    def overload(self) -> Unavailable | None:
        """The refusal for ordinary transactions. None if there is room."""
        if self.room() > 0:
            return None
        least = self.least_fee()
        return Unavailable(
            "overloaded",
            "the chain gets more transactions than it can finalize; "
            f"try again later, or offer a fee of {format_amount(least)} AIOS",
            Trait.AGAIN,
            least=least,
            retry_ms=self._interval_ms // 2,
        )


def is_overload(error: AiosError) -> bool:
    """Whether this is the refusal of `Backlog.overload`.

    It must not get the trait FULL, to which clients answer with a longer and dearer storage deal.
    """
    return error.has(Trait.AGAIN) and "least" in error.details


def is_ordinary(raw: bytes, least_fee: int, urgent_tags: Container[int]) -> bool:
    """Whether an overload applies to a transaction. This is quick, because it decodes nothing.

    urgent_tags: those of the actions that are lost if they are late.
    """
    try:
        fee, tag = encoded_fee_and_tag(raw)
    except IndexError:
        return False  # It is malformed, and its sender must learn that.
    return 0 < fee < least_fee and tag not in urgent_tags

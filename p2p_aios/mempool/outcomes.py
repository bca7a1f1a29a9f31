"""Follows accepted transactions until they are included or void, and has them sent again.

A transaction that is no longer in the mempool may still be included, because another node may have
it. It is void only if another transaction has used its nonce, or if its last height has passed. A
sender needs to know this before sending a payment again, to avoid paying twice.
"""

from collections import OrderedDict
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import Address, Hash, Height

WATCHED_MAX: Final = 32_768
"""Largest number of transactions. This is more than the mempool holds."""
WATCHED_BYTES_MAX: Final = 48 << 20
"""Their largest total size. The mempool shares the memory of those that wait."""
RENEW_BLOCKS: Final = 8
"""Number of blocks before the first repetition."""
RENEWED_MAX: Final = 32_768
"""Largest number of transactions. This is more than the mempool holds."""


@dataclass(slots=True)
class Watched:
    """A transaction that is not included yet, as far as this node knows."""

    transaction: CheckedTransaction
    replaced_by: Hash | None = None
    """Id of the transaction that has used its nonce."""

    def is_void(self, height: Height) -> bool:
        """Whether no block after `height` can include the transaction."""
        return self.replaced_by is not None or self.transaction.body.expires <= height


class Outcomes:
    """Accepted transactions that are not included yet. The oldest ones are removed first."""

    def __init__(self, count_max: int = WATCHED_MAX, bytes_max: int = WATCHED_BYTES_MAX) -> None:
        self._count_max, self._bytes_max = count_max, bytes_max
        self._watched: OrderedDict[Hash, Watched] = OrderedDict()
        self._rivals: dict[tuple[Address, int], list[Hash]] = {}
        """Ids by sender and nonce. Only one of them can be included."""
        self._bytes = 0

    def __len__(self) -> int:
        return len(self._watched)

    def watch(self, transaction: CheckedTransaction) -> None:
        """Remember a transaction that was accepted."""
        if transaction.id in self._watched:
            return
        self._watched[transaction.id] = Watched(transaction)
        self._rivals.setdefault(_place(transaction), []).append(transaction.id)
        self._bytes += len(transaction.raw)
        while len(self._watched) > self._count_max or self._bytes > self._bytes_max:
            self._forget(next(iter(self._watched)))

    def settle(self, included: Iterable[CheckedTransaction]) -> None:
        """Process final transactions. Others with the same nonces are now void."""
        for transaction in included:
            for id in tuple(self._rivals.get(_place(transaction), ())):
                if id == transaction.id:
                    self._forget(id)
                else:
                    self._watched[id].replaced_by = transaction.id

    def find(self, id: Hash) -> Watched | None:
        """The remembered transaction. None if it is final or unknown."""
        return self._watched.get(id)

    def _forget(self, id: Hash) -> None:
        transaction = self._watched.pop(id).transaction
        self._bytes -= len(transaction.raw)
        place = _place(transaction)
        self._rivals[place].remove(id)
        if not self._rivals[place]:
            del self._rivals[place]


def _place(transaction: CheckedTransaction) -> tuple[Address, int]:
    return transaction.sender, transaction.body.nonce


class Renewals:
    """Transactions by the height at which they are sent again.

    Messages can get lost, and nodes can restart. But each repetition costs work on all nodes. So
    the pause doubles each time. A transaction with a lifetime of 1,200 blocks is sent eight times.
    """

    def __init__(self) -> None:
        self._due: dict[Height, dict[Hash, int]] = {}
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def watch(self, id: Hash, height: Height, pause: int = RENEW_BLOCKS) -> None:
        """Send a transaction again `pause` blocks after `height`, if there is space for it."""
        if self._count < RENEWED_MAX:
            due = self._due.setdefault(Height(height + pause), {})
            self._count += id not in due
            due[id] = pause

    def take_due(self, height: Height) -> dict[Hash, int]:
        """Remove and return the transactions for `height`, each with its last pause."""
        taken: dict[Hash, int] = {}
        for past in [due for due in self._due if due <= height]:
            self._count -= len(self._due[past])
            taken |= self._due.pop(past)
        return taken

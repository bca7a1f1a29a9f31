"""A cache, so that form and signature of each transaction are checked only once.

A transaction arrives several times: by RPC or gossip, in a proposal, and in a block. Checking a
signature takes about 60 µs. The check (`check_transaction`) may run in a worker thread, but only
one thread may use the cache.
"""

from collections import OrderedDict
from collections.abc import Sequence
from typing import Final

from p2p_aios.codec.tagged import Vocabulary
from p2p_aios.errors import Invalid
from p2p_aios.types.transaction import (
    CheckedTransaction,
    check_transaction,
    check_transactions,
    raw_digest,
)
from p2p_aios.units import Hash, Height

CHECKED_COUNT_MAX: Final = 65_536
"""Largest number of valid transactions in the cache."""
CHECKED_BYTES_MAX: Final = 32 << 20
"""Largest total size of valid transactions in the cache."""
REFUSED_COUNT_MAX: Final = 4_096
"""Largest number of refused transactions. They cannot displace valid ones."""


NO_ACTIONS: Final = Vocabulary(())


def is_sound_unread(raws: Sequence[bytes], chain_id: Hash) -> bool:
    """Whether these are valid transactions for a program that knows none of their actions.

    Such a program passes them on, whatever the actions contain. So it is not to blame for them.
    """
    try:
        for raw in raws:
            check_transaction(raw, chain_id, NO_ACTIONS)
    except Invalid:
        return False
    return True


class CheckedCache:
    """Results of checks by encoded transaction. The least recently used ones are removed first."""

    def __init__(
        self,
        chain_id: Hash,
        vocabulary: Vocabulary,
        count_max: int = CHECKED_COUNT_MAX,
        bytes_max: int = CHECKED_BYTES_MAX,
        refused_count_max: int = REFUSED_COUNT_MAX,
    ) -> None:
        self.chain_id = chain_id
        self.vocabulary = vocabulary
        self._count_max, self._bytes_max = count_max, bytes_max
        self._refused_count_max = refused_count_max
        # The key is the encoded transaction itself, which is in memory anyway. No hash is needed.
        self._checked: OrderedDict[bytes, CheckedTransaction] = OrderedDict()
        self._bytes = 0
        self._refused: OrderedDict[Hash, Invalid] = OrderedDict()

    def __len__(self) -> int:
        """Number of valid transactions in the cache."""
        return len(self._checked)

    def __contains__(self, raw: bytes) -> bool:
        """Whether a result is in the cache."""
        return raw in self._checked or (bool(self._refused) and raw_digest(raw) in self._refused)

    def check(self, raw: bytes) -> CheckedTransaction:
        """Return the known result, or check now. Raises Invalid as `check_transaction`."""
        known = self.known(raw)
        if known is not None:
            return known
        try:
            checked = check_transaction(raw, self.chain_id, self.vocabulary)
        except Invalid as error:
            self.remember_refused(raw, error)
            raise
        self.remember(checked)
        return checked

    def known(self, raw: bytes) -> CheckedTransaction | None:
        """The known result, or None. Raises Invalid if the transaction was refused."""
        checked = self._checked.get(raw)
        if checked is not None:
            self._checked.move_to_end(raw)
            return checked
        digest = raw_digest(raw)
        refusal = self._refused.get(digest)
        if refusal is not None:
            self._refused.move_to_end(digest)
            raise refusal.again()
        return None

    def remember(self, checked: CheckedTransaction) -> None:
        """Store a result of `check_transaction`."""
        if checked.raw in self._checked:
            self._checked.move_to_end(checked.raw)
            return
        self._checked[checked.raw] = checked
        self._bytes += len(checked.raw)
        while len(self._checked) > self._count_max or self._bytes > self._bytes_max:
            self._forget_oldest()

    def forget_expired(self, height: Height) -> None:
        """Remove the oldest ones, as far as no block after this height may include them.

        Otherwise even a quiet node would grow for days, until the cache is full.
        """
        while self._checked and next(iter(self._checked.values())).body.expires <= height:
            self._forget_oldest()

    def _forget_oldest(self) -> None:
        _, oldest = self._checked.popitem(last=False)
        self._bytes -= len(oldest.raw)

    def check_all(self, raws: Sequence[bytes]) -> list[CheckedTransaction | Invalid]:
        """Check several transactions. Returns the result or the error of each.

        This does not use the cache, so it may run in a worker thread.
        """
        return check_transactions(raws, self.chain_id, self.vocabulary)

    def remember_all(
        self, raws: Sequence[bytes], results: Sequence[CheckedTransaction | Invalid]
    ) -> None:
        """Store the results of `check_all`."""
        for raw, result in zip(raws, results, strict=True):
            if isinstance(result, Invalid):
                self.remember_refused(raw, result)
            else:
                self.remember(result)

    def remember_refused(self, raw: bytes, refusal: Invalid) -> None:
        """Store an error of `check_transaction`."""
        self._refused[raw_digest(raw)] = refusal.again()
        while len(self._refused) > self._refused_count_max:
            self._refused.popitem(last=False)

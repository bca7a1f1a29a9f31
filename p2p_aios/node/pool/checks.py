"""Checks form and signature of transactions, each of them only once.

The same transaction can arrive twice within milliseconds, for example by gossip and in a proposed
block. Then the second arrival waits for the check of the first one. It never waits long, because
large batches are checked in portions.
"""

from collections.abc import Sequence
from contextlib import nullcontext
from typing import Final

import trio

from p2p_aios.codec.tagged import Vocabulary
from p2p_aios.mempool.checked import CheckedCache
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import Hash, Height

CHECKS_HERE_MAX: Final = 1
"""Up to this number of transactions are checked without a worker thread. Starting a thread costs
more than one check."""
THREADS_MAX: Final = 8
"""These threads are only for checks. Requests of strangers may use all others."""
PORTION: Final = 256
"""Number of transactions that a worker thread checks at a time. This takes about 15 ms. Otherwise a
peer could delay a proposal, by sending the same transactions before it in a huge batch."""


class SharedChecks:
    """Results of checks, and the checks that are under way. Use it from one Trio thread only."""

    def __init__(self, chain_id: Hash, vocabulary: Vocabulary) -> None:
        self._cache = CheckedCache(chain_id, vocabulary)
        self._under_way: dict[bytes, trio.Event] = {}
        """Encoded transactions in worker threads. The event is set when the result is known."""
        self._threads = trio.CapacityLimiter(THREADS_MAX)

    async def check(
        self, raws: Sequence[bytes], limiter: trio.CapacityLimiter | None = None
    ) -> tuple[CheckedTransaction, ...]:
        """Check the transactions, and return them. Raises Invalid for the first invalid one."""
        await self.check_ahead(raws, limiter)
        return tuple([self._cache.check(raw) for raw in raws])

    def count_unknown(self, raws: Sequence[bytes]) -> int:
        """How many of these transactions have not been checked yet."""
        return sum(raw not in self._cache for raw in raws)

    def result(self, raw: bytes) -> CheckedTransaction:
        """As `check` for one transaction, after `check_ahead`. It lets no other task run."""
        return self._cache.check(raw)

    def forget_expired(self, height: Height) -> None:
        self._cache.forget_expired(height)

    async def check_ahead(
        self, raws: Sequence[bytes], limiter: trio.CapacityLimiter | None = None
    ) -> None:
        """Check the transactions, so that `check` knows the results, also of invalid ones.

        limiter: how many portions of this origin may be checked at the same time.
        """
        distinct = list(dict.fromkeys(raws))
        for low in range(0, len(distinct), PORTION):
            await trio.lowlevel.checkpoint()
            async with limiter or nullcontext():
                await self._check_portion(distinct[low : low + PORTION])

    async def _check_portion(self, raws: Sequence[bytes]) -> None:
        elsewhere = {self._under_way[raw] for raw in raws if raw in self._under_way}
        unknown = [raw for raw in raws if raw not in self._under_way and raw not in self._cache]
        if len(unknown) > CHECKS_HERE_MAX:
            await self._check_in_thread(unknown)
        else:
            self._cache.remember_all(unknown, self._cache.check_all(unknown))
        for done in elsewhere:
            await done.wait()

    async def _check_in_thread(self, raws: Sequence[bytes]) -> None:
        done = trio.Event()
        self._under_way.update(dict.fromkeys(raws, done))
        try:
            results = await trio.to_thread.run_sync(
                self._cache.check_all, raws, limiter=self._threads
            )
            self._cache.remember_all(raws, results)
        finally:
            for raw in raws:
                del self._under_way[raw]
            done.set()

"""Locks by key, for example one for each contributor, or one for each blob."""

from collections.abc import AsyncIterator, Hashable
from contextlib import asynccontextmanager

import trio


class KeyedLocks[K: Hashable]:
    """A lock for each key that somebody holds or waits for."""

    def __init__(self, holders_max: int = 1) -> None:
        self._holders_max = holders_max
        self._locks: dict[K, trio.CapacityLimiter] = {}

    def __len__(self) -> int:
        return len(self._locks)

    @asynccontextmanager
    async def take(self, key: K) -> AsyncIterator[None]:
        """Hold the lock of `key` until the context ends. Waiting tasks get it in order."""
        lock = self._locks.setdefault(key, trio.CapacityLimiter(self._holders_max))
        try:
            async with lock:
                yield
        finally:
            if not lock.borrowed_tokens and self._locks.get(key) is lock:
                del self._locks[key]

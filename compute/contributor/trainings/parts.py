"""Fetches the blobs of trainings, and has the pool calculate their parts.

A calculation goes on when its caller is cancelled, as it is with each change of the node. Only
`keep` stops one.
"""

from collections.abc import Awaitable, Callable, Collection
from concurrent.futures import Future
from functools import partial
from typing import Final

import trio

from compute.contributor.piped_child import POLL_S
from compute.contributor.pool.process import WorkPool
from p2p_aios.node.keyed_locks import KeyedLocks
from p2p_aios.node.work.worker_duties import gather_inputs
from p2p_aios.types.job_work import TrainingPart
from p2p_aios.types.trainings import STATE_BYTES_MAX, PartOutcome
from p2p_aios.units import Cid

TIDY_S: Final = 60.0
"""This often, needless files are removed. Without a seat, the actors of trainings end too."""

FetchBlob = Callable[[Cid, int], Awaitable[bytes]]
"""Gets a blob of at most so many bytes from the node."""


class TrainingParts:
    def __init__(self, pool: WorkPool) -> None:
        self._pool, self.store = pool, pool.store
        self._calls: dict[TrainingPart, Future[bytes]] = {}
        self._fetching: KeyedLocks[Cid] = KeyedLocks()
        self._tidies_at_s: float | None = None
        self._has_actors = False

    async def calculate(self, part: TrainingPart, fetch: FetchBlob) -> PartOutcome:
        """Find the outcome of a part, whose state is then in the store.

        Raises as `fetch`, `WorkPool.begin` and `TrainingPlacer.calculate`.
        """
        while (outcome := self.store.find_outcome(part)) is None:
            if part not in self._calls:
                await self._fetch_blobs(part, fetch)
                self._calls[part] = self._calls.get(part) or self._pool.begin("train", part)
                self._has_actors = True
            elif self._calls[part].done():
                self._calls.pop(part).result()
            else:
                await trio.sleep(POLL_S)
        return outcome

    def keep(self, parts: Collection[TrainingPart]) -> None:
        """Stop all calculations but these: the current parts of all the worker's seats."""
        for part in self._calls.keys() - parts:
            self._pool.drop(self._calls.pop(part))
        now_s = trio.current_time()
        if self._tidies_at_s is None:  # After a restart, not all seats are found at once.
            self._tidies_at_s = now_s + TIDY_S
        elif now_s >= self._tidies_at_s:
            self._tidies_at_s = now_s + TIDY_S
            self.store.sweep(parts)
            if self._has_actors and not parts:
                self._has_actors = False
                self._pool.begin("end_trainings")

    async def _fetch_blobs(self, part: TrainingPart, fetch: FetchBlob) -> None:
        await gather_inputs(part.work.blobs, partial(self._hold, fetch=fetch))
        if part.state is not None:
            await self._hold(part.state, STATE_BYTES_MAX, fetch)

    async def _hold(self, cid: Cid, bytes_max: int, fetch: FetchBlob) -> int:
        """Returns the blob's size. The trials of a search all need the same rows at once."""
        async with self._fetching.take(cid):
            if (size := self.store.size(cid)) is not None:
                return size
            blob = await fetch(cid, bytes_max)
            await trio.to_thread.run_sync(self.store.put, cid, blob)
            return len(blob)

"""Has parts of trainings calculated by a child, so that the process with the key parses no rows.

It is not the child of the batches, whose parts cannot wait a minute. A calculation goes on when its
caller is cancelled, as it is with each change of the node. Only `keep` stops one.
"""

from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

import trio

from compute.contributor.batches.process import BatchProcess
from compute.contributor.piped_child import POLL_S, PipedChild
from compute.contributor.trainings.store import TrainingStore
from p2p_aios.codec import schema
from p2p_aios.errors import AiosError
from p2p_aios.node.keyed_locks import KeyedLocks
from p2p_aios.node.work.worker_duties import gather_inputs
from p2p_aios.types.gateway import Failure, error_of
from p2p_aios.types.job_work import TrainingPart
from p2p_aios.types.trainings import STATE_BYTES_MAX, PartOutcome
from p2p_aios.units import Cid

CHILD: Final = "compute.contributor.trainings.child"
TIDY_S: Final = 60.0
"""This often, needless files are removed, and a worker without a seat ends its child."""
ANSWER_BYTES_MAX: Final = 1 << 16

FetchBlob = Callable[[Cid, int], Awaitable[bytes]]
"""Gets a blob of at most so many bytes from the node."""


@dataclass(frozen=True, slots=True)
class PartEnded:
    """The child's answer. Without a failure, the outcome is in the store."""

    part: TrainingPart
    failure: Failure | None = None


class TrainingProcess:
    """The child starts with the first part, and keeps rows and base for the next."""

    def __init__(self, batches: BatchProcess, folder: Path) -> None:
        """batches: has the owner's consent and machines, which also hold for trainings."""
        self._batches = batches
        self.store = TrainingStore(folder)
        self.store.show_running(())
        self._child: PipedChild | None = None
        self._running: set[TrainingPart] = set()
        self._faults: dict[TrainingPart, AiosError] = {}
        self._fetching: KeyedLocks[Cid] = KeyedLocks()
        self._tidies_at_s: float | None = None

    async def calculate(self, part: TrainingPart, fetch: FetchBlob) -> PartOutcome:
        """Find the outcome of a part, whose state is then in the store.

        Raises as `fetch`, `TrainingStore`, `run_part`, `join_cluster`, `BatchProcess.explain_end`.
        """
        while (outcome := self.store.find_outcome(part)) is None:
            if part in self._faults:
                raise self._faults.pop(part)
            if part not in self._running:
                await self._fetch_blobs(part, fetch)
                self._begin(part)
            while part in self._running:
                await trio.sleep(POLL_S)
                self._hear()
        return outcome

    def keep(self, parts: Collection[TrainingPart]) -> None:
        """Stop all calculations but these: the current parts of all the worker's seats."""
        for part in self._running.difference(parts):
            self._running.remove(part)
            self._send(part, is_wanted=False)
        self._faults = {part: fault for part, fault in self._faults.items() if part in parts}
        now_s = trio.current_time()
        if self._tidies_at_s is None:  # After a restart, not all seats are found at once.
            self._tidies_at_s = now_s + TIDY_S
        elif now_s >= self._tidies_at_s:
            self._tidies_at_s = now_s + TIDY_S
            self.store.sweep(parts)
            if not parts:
                self.close()

    def close(self) -> None:
        """End the child and its actors."""
        child, self._child = self._child, None
        self._running.clear()
        if child is not None:
            child.kill()
            self.store.show_running(())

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

    def _begin(self, part: TrainingPart) -> None:
        self._hear()  # The child may have died while it was idle.
        self._child = self._child or self._batches.start_child(CHILD)
        self._running.add(part)
        self._send(part, is_wanted=True)

    def _send(self, part: TrainingPart, *, is_wanted: bool) -> None:
        if self._child is not None:
            with suppress(OSError):  # `_hear` notices its end.
                self._child.pipe.send((part, is_wanted))

    def _hear(self) -> None:
        if (child := self._child) is None:
            return
        try:
            while child.pipe.poll():
                ended = schema.decode(PartEnded, child.pipe.recv_bytes(ANSWER_BYTES_MAX))
                if ended.failure is not None and ended.part in self._running:
                    self._faults[ended.part] = error_of(ended.failure)
                self._running.discard(ended.part)
        except (OSError, EOFError):
            fault = self._batches.explain_end(child, "trainings")
            self._faults.update(dict.fromkeys(self._running, fault))
            self.close()

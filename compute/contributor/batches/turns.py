"""Calculates one part of each batch at a time, while others are fetched and delivered."""

from collections.abc import Callable, Hashable
from typing import TypeVar
from weakref import WeakValueDictionary

import trio

from p2p_aios.ledger.compute.parts import part_of
from p2p_aios.ledger.compute.records import ComputeJob

T = TypeVar("T")


class _BatchQueue:
    def __init__(self) -> None:
        self.ranks: list[tuple[int, int]] = []
        self.turn = trio.Lock()
        self.thread = trio.CapacityLimiter(1)

    def calculate(self, work: Callable[[], T]) -> T:
        """Keep this queue alive during the work, which can outlast its caller."""
        return work()


class PartTurns:
    """Each batch has a queue of its own, so that it cannot hold up other work."""

    def __init__(self) -> None:
        self._queues = WeakValueDictionary[Hashable, _BatchQueue]()

    async def run(self, batch: Hashable, rank: tuple[int, int], work: Callable[[], T]) -> T:
        """Do it in a thread, the lowest rank first. Once begun, it goes on after a cancel."""
        queue = self._queues.setdefault(batch, _BatchQueue())
        queue.ranks.append(rank)
        try:
            while True:
                async with queue.turn:  # The lock is fair, so it goes round to the lowest rank.
                    if rank == min(queue.ranks):
                        return await trio.to_thread.run_sync(
                            queue.calculate,
                            work,
                            limiter=queue.thread,
                            abandon_on_cancel=True,  # type: ignore[call-arg]  # as in `Agent`
                        )
        finally:
            queue.ranks.remove(rank)


def rank_part(job: ComputeJob) -> tuple[Hashable, tuple[int, int]]:
    """Place an assigned part: its batch, then the height of its assignment and its number."""
    part = part_of(job.order)
    # Anybody can copy the id of a batch.
    return (job.submitter, part.batch), (job.deadline - job.order.window_blocks, part.part)

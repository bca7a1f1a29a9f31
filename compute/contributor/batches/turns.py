"""Calculates one part at a time, while others are fetched and delivered."""

from collections.abc import Callable
from typing import TypeVar

import trio

T = TypeVar("T")


class PartTurns:
    """Parts have a queue of their own, so that a stranger's batch cannot hold up a training."""

    def __init__(self) -> None:
        self._waiting: list[tuple[int, int]] = []
        self._turn = trio.Lock()
        self._thread = trio.CapacityLimiter(1)

    async def run(self, rank: tuple[int, int], work: Callable[[], T]) -> T:
        """Do it in a thread, the lowest rank first. Once begun, it goes on after a cancel."""
        self._waiting.append(rank)
        try:
            while True:
                async with self._turn:  # The lock is fair, so it goes round to the lowest rank.
                    if rank == min(self._waiting):
                        return await trio.to_thread.run_sync(
                            work,
                            limiter=self._thread,
                            abandon_on_cancel=True,  # type: ignore[call-arg]  # as in `Agent`
                        )
        finally:
            self._waiting.remove(rank)

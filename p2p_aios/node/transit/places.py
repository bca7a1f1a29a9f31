"""Shares a node's places for transfers, so that slow peers cannot decide a demand."""

import math
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, nullcontext
from enum import Enum, auto
from typing import Final

import trio

PULLS_MAX: Final = 24
"""As many as may ask strangers at once. Others wait before their time runs, so that slow nodes
cannot make an honest one seem unreachable."""
OTHER_PULLS_MAX: Final = 16
"""The rest is kept for demands. Their nodes are those of workers, and so each costs a bond."""


class PullPurpose(Enum):
    CLIENT = auto()
    DUTY = auto()
    DEMAND = auto()
    """The duty to fetch a demanded output, whose worker loses its pay if that comes late."""


class PullPlaces:
    def __init__(self) -> None:
        self._all, self._others = trio.Semaphore(PULLS_MAX), trio.Semaphore(OTHER_PULLS_MAX)
        self._waited_s = -math.inf

    @asynccontextmanager
    async def take(self, purpose: PullPurpose) -> AsyncIterator[None]:
        async with nullcontext() if purpose is PullPurpose.DEMAND else self._others:
            must_wait = not self._all.value
            try:
                await self._all.acquire()
            finally:
                if must_wait:
                    self._waited_s = trio.current_time()
            try:
                yield
            finally:
                self._all.release()

    def were_full(self, since_s: float) -> bool:
        """Tell whether a demand can have waited for a place since then."""
        return self._waited_s >= since_s or self._all.statistics().tasks_waiting > 0

"""Stops a training when the chain no longer takes its result. There is no other limit of time."""

import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from contextvars import ContextVar
from typing import Final

from p2p_aios.errors import AiosError, Unavailable

LOOK_EVERY_S: Final = 3.0
LOOK_S_MAX: Final = 1.0
"""The training pauses while the chain is asked. Without an answer in this time, it goes on."""


class _Watch:
    """It imports Trio late: every model family imports this module, also for mere predictions."""

    def __init__(self, is_over: Callable[[], Awaitable[bool]]) -> None:
        import trio

        self._is_over = is_over
        # With the token, the thread can still ask after the call that started it has ended.
        self._token = trio.lowlevel.current_trio_token()
        self._looked_s = time.monotonic()

    def __call__(self) -> bool:
        if time.monotonic() < self._looked_s + LOOK_EVERY_S:
            return False
        import trio

        if trio.from_thread.run(self._look, trio_token=self._token):
            return True
        self._looked_s = time.monotonic()
        return False

    async def _look(self) -> bool:
        import trio

        with trio.move_on_after(LOOK_S_MAX), suppress(AiosError):
            return await self._is_over()
        return False


_WATCH: Final[ContextVar[Callable[[], bool] | None]] = ContextVar("overtime", default=None)


def stopping_when(is_over: Callable[[], Awaitable[bool]]) -> AbstractContextManager[None]:
    """Threads that Trio starts in this block stop their training as soon as `is_over` says so."""
    return dropping_when(_Watch(is_over))


@contextmanager
def dropping_when(is_over: Callable[[], bool]) -> Iterator[None]:
    """As `stopping_when`, for work in this thread of a process without Trio."""
    reset = _WATCH.set(is_over)
    try:
        yield
    finally:
        _WATCH.reset(reset)


def check_overtime() -> None:
    """Call it between the steps of a training. Raises Unavailable(`training_too_slow`)."""
    if (is_over := _WATCH.get()) is not None and is_over():
        raise Unavailable(
            "training_too_slow", "the round or job ended before its work; this was stopped"
        )

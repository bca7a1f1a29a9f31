"""When a long-running process gives up the models and helper processes that nobody uses."""

import logging
import os
import time
from collections.abc import Callable, Hashable
from functools import cache, lru_cache
from threading import Lock, Thread
from typing import Final, TypeVar

from p2p_aios.system.memory import release_memory

IDLE_VARIABLE: Final = "AIOS_IDLE_SECONDS"
IDLE_S: Final = 300
IDLE_S_MAX: Final = 365 * 86_400

log = logging.getLogger(__name__)
T = TypeVar("T")


def idle_s() -> int:
    """What has had no use for so long is unloaded. Its next use then takes a few seconds more."""
    return _read_seconds(os.environ.get(IDLE_VARIABLE, "").strip())


@cache
def _read_seconds(text: str) -> int:
    """A wrong value is only reported, since it must not end a process that has work."""
    if text.isascii() and text.isdigit() and len(text) < 20 and int(text) > 0:
        return min(int(text), IDLE_S_MAX)
    if text:
        log.warning("%s must be a whole number above 0; it is taken as %d", IDLE_VARIABLE, IDLE_S)
    return IDLE_S


class IdleTimer:
    """Calls `release` in a thread of its own, `idle_s` after the last `note_use`.

    A use may have begun meanwhile, so `release` must look for that under its owner's lock.
    """

    def __init__(self, release: Callable[[], None]) -> None:
        self._release, self._lock = release, Lock()
        self._ends_s: float | None = None

    def note_use(self) -> None:
        with self._lock:
            if self._ends_s is None:
                Thread(target=self._wait, daemon=True).start()
            self._ends_s = time.monotonic() + idle_s()

    def _wait(self) -> None:
        while (left_s := self._count_left_s()) > 0:
            time.sleep(left_s)
        self._release()

    def _count_left_s(self) -> float:
        """At the end it also stops the timer, so that the next use starts another thread."""
        with self._lock:
            left_s = (self._ends_s or 0.0) - time.monotonic()
            if left_s <= 0:
                self._ends_s = None
            return left_s


class IdleCache[T]:
    """An `lru_cache` for models, which empties itself `idle_s` after the last call."""

    def __init__(self, load: Callable[..., T], count_max: int) -> None:
        self._find = lru_cache(count_max)(load)
        self._idle = IdleTimer(self.cache_clear)

    def __call__(self, *arguments: Hashable) -> T:
        found = self._find(*arguments)
        self._idle.note_use()
        return found

    def cache_clear(self) -> None:
        """A calculation that has a model keeps it."""
        self._find.cache_clear()
        release_memory()


def cache_while_used(count_max: int) -> Callable[[Callable[..., T]], IdleCache[T]]:
    return lambda load: IdleCache(load, count_max)

"""Finds a moment without readers, so that the memory map of LMDB can grow.

The map can grow only while no transaction is open. With many readers, such a moment may never come
by itself. If all new readers had to wait for the slowest one, everybody would stop. Therefore new
readers wait only for a short time, in which most open readers end. If one does not end, new readers
may continue for a while, and then the lock tries again.
"""

import threading
import time
from collections.abc import Callable
from typing import Final

HOLD_S: Final = 0.2
"""Longest time for which new readers wait."""
PAUSE_S: Final = 0.8
"""Time between two such waits."""


class RemapLock:
    """Counts open readers, and runs work while there are none."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._readers = 0
        self._is_held = False

    def enter(self) -> None:
        """Call this before a reader is opened. It may wait for a short time."""
        with self._changed:
            self._changed.wait_for(lambda: not self._is_held)
            self._readers += 1

    def leave(self) -> None:
        """Call this after a reader is closed."""
        with self._changed:
            self._readers -= 1
            self._changed.notify_all()

    def run_alone(self, work: Callable[[], None], wait_s_max: float) -> bool:
        """Run `work` while no reader is open. Returns False if there was no such moment in time."""
        deadline_s = time.monotonic() + wait_s_max
        while True:
            if self._run_in_gap(work, min(HOLD_S, wait_s_max)):
                return True
            if time.monotonic() + PAUSE_S >= deadline_s:
                return False
            time.sleep(PAUSE_S)

    def _run_in_gap(self, work: Callable[[], None], hold_s: float) -> bool:
        with self._changed:
            self._is_held = True
            try:
                if not self._changed.wait_for(lambda: not self._readers, hold_s):
                    return False
                work()
                return True
            finally:
                self._is_held = False
                self._changed.notify_all()

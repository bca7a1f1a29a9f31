"""Logs whom a private network has refused, so that strangers cannot fill the disk."""

import logging
import time
from collections.abc import Callable
from typing import Final

PERIOD_S: Final = 60
LINES_MAX: Final = 10
"""In each period, and only one for each stranger."""


class RefusalLog:
    def __init__(self, log: logging.Logger, clock: Callable[[], float] = time.monotonic) -> None:
        self._log = log
        self._clock = clock
        self._since_s = clock()
        self._named: set[str] = set()
        self._count = 0

    def note(self, who: str, what: str) -> None:
        """what: it may be the stranger's own text."""
        self._count += 1
        if self._clock() >= self._since_s + PERIOD_S:
            self._since_s, self._named = self._clock(), set()
        if who not in self._named and len(self._named) < LINES_MAX:
            self._named.add(who)
            self._log.info("refused %s: %.100a (%d since the start)", who, what, self._count)

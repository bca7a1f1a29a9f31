"""Says how far work of several phases is, for commands and for functions in notebooks."""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final

from p2p_aios.progress import LongStep, describe_duration
from p2p_aios.system.terminal import say

LINE_S: Final = 10.0
"""Between two lines about a `LongStep`."""
SILENCE_S_MAX: Final = 60.0
"""The pauses between the lines about a phase double, from `LINE_S` up to this."""
_TICK_S: Final = 0.25


@dataclass(slots=True)
class _Phase:
    name: str
    begun_s: float
    first_share: float
    """Work may go on from the middle."""
    share: float
    detail: str = ""
    least_s: float = 0.0


class PhaseProgress:
    """How far work of several phases is, and how long its current phase will take."""

    def __init__(self, first: str, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self.phase = _Phase(first, clock(), 0, 0)
        self._pause_s, self._due_s = LINE_S, clock() + LINE_S

    def show(self, name: str, share: float, detail: str = "", least_s: float = 0.0) -> None:
        """Note the share that is done, from any thread.

        detail: shown in place of a percentage. least_s: the whole phase cannot be quicker.
        """
        phase = self.phase
        if name != phase.name:
            self.phase = phase = _Phase(name, self._clock(), share, share)
            self._pause_s, self._due_s = LINE_S, min(self._due_s, phase.begun_s + LINE_S)
            if isinstance(name, LongStep):
                say(name, is_aside=True)
        phase.share, phase.detail, phase.least_s = share, detail, least_s

    def describe(self) -> str:
        """Say how far the phase is, with the time left as soon as that can be estimated."""
        phase = self.phase
        spent_s, gained = self._clock() - phase.begun_s, phase.share - phase.first_share
        left_s = spent_s * (1 - phase.share) / gained if gained > 0 else 0
        left_s = max(left_s, phase.least_s - spent_s)
        wait = f"{describe_duration(spent_s)} so far"
        if left_s > 0:
            wait = f"about {describe_duration(max(1, left_s))} left"
        done = phase.detail or (f"{int(100 * phase.share)} %" if phase.share else "")
        return f"{phase.name}: {done}, {wait}" if done else f"{phase.name}: {wait}"

    def log(self) -> None:
        """Print a line, if one is due."""
        if (now_s := self._clock()) >= self._due_s:
            self._pause_s = min(2 * self._pause_s, SILENCE_S_MAX)
            self._due_s = now_s + self._pause_s
            say(self.describe(), is_aside=True)


@contextmanager
def ticking(show: Callable[[], None]) -> Iterator[None]:
    """Call `show` again and again in a thread, so that work which waits is not silent."""
    ended = threading.Event()

    def follow() -> None:
        while not ended.wait(_TICK_S):
            show()

    thread = threading.Thread(target=follow, name="progress", daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()

"""Spreads one kernel over the cores.

A kernel often takes less than a millisecond, which is too short to start threads or to handle
futures. So helper threads stay, and sleep on a queue. The caller works too, and takes every share
that no helper has begun: a busy machine, or another caller, never leaves it waiting for a start.
"""

import os
import threading
from collections.abc import Callable, Sequence
from functools import partial
from itertools import pairwise
from queue import SimpleQueue
from typing import Final

from compute.exact.compiling import count_threads
from compute.exact.float32.modes import check_modes

_WAKING_WORK: Final = 1 << 21
"""The caller's share is larger by what it gets done while a helper wakes up."""


class _Share:
    """A part of the work, for the first thread that comes."""

    def __init__(self, function: Callable[[], None]) -> None:
        self._function = function
        self._taken, self._unfinished = threading.Lock(), threading.Lock()
        self._unfinished.acquire()
        self._error: Exception | None = None

    def run(self) -> None:
        if self._taken.acquire(blocking=False):
            try:
                self._function()
            except Exception as error:  # noqa: BLE001  The caller raises it.
                self._error = error
            finally:
                self._unfinished.release()

    def wait(self) -> Exception | None:
        with self._unfinished:
            return self._error


class _Helpers:
    def __init__(self) -> None:
        self.forget()

    def forget(self) -> None:
        """The child of a fork has none of the threads."""
        self._queue: SimpleQueue[_Share] = SimpleQueue()
        self._count = 0

    def offer(self, shares: list[_Share]) -> None:
        while self._count < len(shares):
            check_modes()  # A thread inherits them, and would keep wrong ones forever.
            self._count += 1
            threading.Thread(target=self._serve, name="kernels", daemon=True).start()
        for share in shares:
            self._queue.put(share)

    def _serve(self) -> None:
        while True:
            self._queue.get().run()


_helpers = _Helpers()
os.register_at_fork(after_in_child=_helpers.forget)


def spread(function: Callable[[slice], None], count: int, work: int, unit: int = 1) -> None:
    """Call the function for slices that cover `count` items, and begin at multiples of `unit`.

    work: the time that all of it takes, in multiply-adds of a large product.
    """
    threads = count_threads(work)
    if threads == 1 or count <= unit:
        function(slice(0, count))
        return
    units = -(-count // unit)
    lead = units * min(_WAKING_WORK / work, 1 / threads)
    ends = {round(lead + (units - lead) * number / threads) * unit for number in range(1, threads)}
    bounds = sorted({0, count, *(end for end in ends if end < count)})
    together([partial(function, slice(*pair)) for pair in pairwise(bounds)])


def together(functions: Sequence[Callable[[], None]]) -> None:
    """Call all functions, each in a thread of its own if one is free."""
    shares = list(map(_Share, functions[1:]))
    try:
        _helpers.offer(shares)
        functions[0]()
    finally:  # Also after Ctrl-C, no helper may go on writing.
        for share in shares:
            share.run()
        errors = [share.wait() for share in shares]
    for error in errors:
        if error is not None:
            raise error

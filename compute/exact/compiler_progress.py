"""Tells a listener that kernels are compiled. It does not load Numba."""

import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from itertools import count
from typing import Final

from p2p_aios.progress import OnStep

COMPILING: Final = "compiling for this processor, only this once"
_KERNELS_PER_LINE: Final = 4
"""Of the log."""
_REPORT: Final = ContextVar[Callable[[], None]]("report", default=lambda: None)

log = logging.getLogger(__name__)


@contextmanager
def watching_compiler(on_progress: OnStep) -> Iterator[None]:
    """Report each kernel that this thread finds no stored code for. Their number is not known."""
    numbers = count(1)

    def report() -> None:
        step = f"{COMPILING}: kernel {(number := next(numbers))}"
        if number % _KERNELS_PER_LINE == 1:
            log.info(step)
        on_progress(step, 0)

    token = _REPORT.set(report)
    try:
        yield
    finally:
        _REPORT.reset(token)


def report_compiling() -> None:
    """Say that one more kernel is compiled, by this process or by one that it waits for."""
    _REPORT.get()()

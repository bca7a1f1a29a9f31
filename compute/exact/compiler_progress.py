"""Tells a listener that kernels are compiled. It does not load Numba."""

import logging
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import cache
from itertools import count
from pathlib import Path
from typing import Final

from p2p_aios.progress import OnStep
from p2p_aios.system.paths import is_writable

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


@cache  # Once in a process.
def warn_of_unkept_code() -> None:
    """Say why this start is as slow as a first one, and how to change that."""
    log.warning(
        "kernels are compiled anew at each start, because no folder for their code can be "
        "written; set NUMBA_CACHE_DIR to a writable folder"
    )


def can_keep_code() -> bool:
    """Try the three folders that Numba would, for a child process that cannot warn."""
    caches = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
    folders = [Path(__file__).with_name("__pycache__"), Path(caches, "numba")]
    if named := os.environ.get("NUMBA_CACHE_DIR"):
        folders.append(Path(named))
    return any(map(is_writable, folders))

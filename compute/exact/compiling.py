"""Compiles loops with Numba, and spreads them over the cores."""

import os
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final, TypeVar, cast

import numba

THREAD_WORK_MIN: Final = 1 << 22
"""Fewer simple operations are done sooner than threads are started."""

_F = TypeVar("_F", bound=Callable[..., Any])
_Part = TypeVar("_Part")
_T = TypeVar("_T")


def compiled(function: _F, fastmath: bool = False) -> _F:
    """Without `fastmath`, operations keep their order, so IEEE 754 fixes +, -, ×, / and √.

    The stored code is renewed only if the function's own file changes. So it must not call
    compiled functions of other files.
    """
    options = {"fastmath": fastmath, "nogil": True, "error_model": "numpy"}
    try:
        return cast(_F, numba.njit(cache=True, **options)(function))
    except RuntimeError:  # there is no folder to keep the code in
        return cast(_F, numba.njit(**options)(function))


def count_threads(work: int) -> int:
    """For about so many simple operations. $NUMBA_NUM_THREADS limits it."""
    cores = getattr(numba.config, "NUMBA_NUM_THREADS", os.cpu_count())
    return max(1, min(cores or 1, work // THREAD_WORK_MIN))


def on_cores(function: Callable[[_Part], _T], parts: Sequence[_Part], work: int) -> list[_T]:
    """As `map`. Numba's own pools would spin while they wait, or not survive a fork."""
    if (threads := min(len(parts), count_threads(work))) <= 1:
        return list(map(function, parts))
    with ThreadPoolExecutor(threads) as pool:
        return list(pool.map(function, parts))

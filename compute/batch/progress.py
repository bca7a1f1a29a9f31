"""Tells how far a pass over an input has come.

The readers lie below the code of a task, which another package may have written. So the listener
is kept in the context, and no task has to pass it on.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from typing import Final

_Listener = Callable[[str, float], None]
_LISTENER: Final = ContextVar[_Listener]("listener", default=lambda _step, _share: None)


@contextmanager
def following_passes(on_step: _Listener) -> Iterator[None]:
    """Give the name and the share of each pass to `on_step`. It may raise, to stop the reading.

    A generator must not yield inside this block, or inside those below.
    """
    token = _LISTENER.set(on_step)
    try:
        yield
    finally:
        _LISTENER.reset(token)


def counting_passes(name: str, on_step: _Listener) -> AbstractContextManager[None]:
    """Follow passes that serve one purpose. Each gets a number, as their count is not known."""
    number, last_step, last_share = 0, "", 0.0

    def tell(step: str, share: float) -> None:
        nonlocal number, last_step, last_share
        share = round(share, 6)  # Else it could seem to fall where two files meet.
        number += step != last_step or share < last_share
        last_step, last_share = step, share
        on_step(name if number == 1 else f"{name}, pass {number}", share)

    return following_passes(tell)


def named_pass(step: str) -> AbstractContextManager[None]:
    """Name a pass that comes before the one that reads the rows."""
    outer = _LISTENER.get()
    return following_passes(lambda _, share: outer(step, share))


def share_between(low: float, high: float) -> AbstractContextManager[None]:
    """Count what is read here as this stretch of the pass, as for one file of several."""
    outer = _LISTENER.get()
    return following_passes(lambda step, share: outer(step, low + share * (high - low)))


def tell_share(share: float) -> None:
    """Say which share of its file a reader has passed."""
    _LISTENER.get()("reading the input", share)

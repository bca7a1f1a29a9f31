"""Runs services of libp2p so that they always end properly.

If a Trio scope is cancelled, this also cancels the clean-up of libp2p. Sockets then stay open, and
listeners continue to accept connections. Under load, libp2p may also start tasks in a closed
nursery, which raises `RuntimeError: Nursery is closed to new arrivals`. Therefore each service runs
in a task that is not cancelled. It is told to end, and has a limited time to do so.
"""

from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Any, Final

import trio

CLOSE_S_MAX: Final = 3.0
"""Time limit for a service to end."""


@asynccontextmanager
async def open_shielded[T](
    open_inside: Callable[[], AbstractAsyncContextManager[T]],
) -> AsyncIterator[T]:
    """Run a context manager in a task that is not cancelled. It ends when this context ends.

    If the context manager raises an exception while it is open, the body is cancelled and the
    exception is raised here.
    """
    leave, left = trio.Event(), trio.Event()
    patience = trio.CancelScope(shield=True)

    async def live(task_status: Any) -> None:
        try:
            with patience:
                async with open_inside() as value:
                    task_status.started(value)
                    await leave.wait()
        except* RuntimeError as group:
            rest = group.split(lambda error: leave.is_set() and _is_closing_noise(error))[1]
            if rest is not None:
                raise rest from None
        finally:
            left.set()

    async with unwrapped(), trio.open_nursery() as nursery:
        value = await nursery.start(live)
        try:
            yield value
        finally:
            leave.set()
            patience.deadline = trio.current_time() + CLOSE_S_MAX
            with trio.CancelScope(shield=True):
                await left.wait()


@asynccontextmanager
async def unwrapped() -> AsyncIterator[None]:
    """If an exception group has only one exception, raise this one. Callers can then catch it."""
    try:
        yield
    except BaseExceptionGroup as group:
        error: BaseException = group
        while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
            error = error.exceptions[0]
        raise error from None


def _is_closing_noise(error: BaseException) -> bool:
    return isinstance(error, RuntimeError) and "Nursery is closed" in str(error)

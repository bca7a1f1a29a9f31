"""Runs work for callers without Trio: in a thread of its own, with its own event loop.

An interrupt or a cancellation cancels the scope that the work was given. The caller then waits
until the work has saved what it can, and has ended its processes.
"""

import asyncio
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future, wait
from contextlib import suppress
from contextvars import copy_context
from typing import Final, TypeVar

import trio

from p2p_aios.errors import AiosError, first_error, require
from p2p_aios.system.refusal import fault_of

POLL_S: Final = 0.1

T = TypeVar("T")
StoppableWork = Callable[[trio.CancelScope], Awaitable[T | None]]
"""Returns None only if the scope was cancelled."""


def run_blocking[T](work: StoppableWork[T]) -> T:
    """Raises as `work`; KeyboardInterrupt."""
    thread = _WorkThread(work)
    try:
        thread.start()
        while not thread.outcome.done():
            wait([thread.outcome], POLL_S)
    finally:
        thread.is_stopped.set()
        while thread.is_alive() and not thread.outcome.done():
            with suppress(KeyboardInterrupt):  # a second one must not leave processes behind
                wait([thread.outcome], POLL_S)
    return thread.result()


async def run_in_asyncio[T](work: StoppableWork[T]) -> T:
    """As `run_blocking`, but the event loop goes on."""
    thread = _WorkThread(work)
    thread.start()
    try:
        while thread.is_alive():
            await asyncio.sleep(POLL_S)
    finally:
        thread.is_stopped.set()
        while thread.is_alive():
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(POLL_S)
    return thread.result()


class _WorkThread[T](threading.Thread):
    def __init__(self, work: StoppableWork[T]) -> None:
        super().__init__(name="aios-work")
        self.is_stopped = threading.Event()
        self.outcome: Future[T | None] = Future()
        self._work = work
        self._variables = copy_context()

    def run(self) -> None:
        try:
            self.outcome.set_result(self._variables.run(trio.run, self._perform))
        except BaseException as error:  # noqa: BLE001 (the caller gets it)
            self.outcome.set_exception(_plain(error))

    def result(self) -> T:
        return require(self.outcome.result(), "work that nobody stops has a result or an error")

    async def _perform(self) -> T | None:
        interruption = trio.CancelScope()
        trio.lowlevel.spawn_system_task(self._cancel_when_stopped, interruption)
        return await self._work(interruption)

    async def _cancel_when_stopped(self, interruption: trio.CancelScope) -> None:
        while not self.is_stopped.is_set():
            await trio.sleep(POLL_S)
        interruption.cancel()


def _plain(error: BaseException) -> BaseException:
    """Without the groups in which Trio wraps errors."""
    if isinstance(error, BaseExceptionGroup):
        error = first_error(error, AiosError, BaseException)
    if isinstance(error, OSError) and not isinstance(error, BrokenPipeError):
        return fault_of(error)
    return error

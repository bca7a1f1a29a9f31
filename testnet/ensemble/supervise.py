"""Run the supervisor of a folder's testnet until a signal, or until its parent ends.

The supervisor can watch a pipe that the starting process holds. When that process ends, even by
SIGKILL, the pipe closes and the supervisor stops the testnet.
"""

import logging
import os
import shutil
import signal
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from typing import Final

import trio

from p2p_aios.errors import AiosError
from p2p_aios.system.process import ending_signals
from testnet.ensemble.ensemble import Ensemble, Stages
from testnet.ensemble.state import hold_lock
from testnet.ensemble.stranded import rescue_stranded
from testnet.folder.layout import Layout, Plan, read_plan, runtime_folder
from testnet.folder.ports import require_free

PIPE_READ_BYTES: Final = 1024
LOG = logging.getLogger("aios.testnet")

Ender = Callable[[], Awaitable[None]]
"""Returns when the testnet must stop."""
Companion = Callable[[Ensemble], Awaitable[None]]


async def supervise(
    layout: Layout,
    compose: Callable[[Layout, Plan], Stages],
    until_ready: Companion,
    watch: Companion | None = None,
    parent_pipe: int | None = None,
) -> None:
    """Run the testnet of a folder until a signal, the parent's end or a failed start ends it.

    `compose` returns the services, `until_ready` returns when they all work, and `watch` runs at
    the same time (a live view). The end of file of `parent_pipe` stops the testnet.
    Raises the errors of `read_plan`, `hold_lock`, `require_free` and `until_ready`.
    """
    plan = read_plan(layout)
    # Signals are caught from before the first child starts until the last has ended. So a second
    # Ctrl-C does not interrupt the stopping.
    with hold_lock(layout), trio.open_signal_receiver(*ending_signals()) as signals:
        ensemble = Ensemble(layout, plan, compose(layout, plan))
        await ensemble.end_leftovers()
        require_free(plan.ports())
        runtime = runtime_folder(plan)
        shutil.rmtree(runtime, ignore_errors=True)
        runtime.mkdir(mode=0o700)
        enders: list[Ender] = [partial(_await_signal, signals)]
        if parent_pipe is not None:
            enders.append(partial(_await_end, parent_pipe))
        try:
            await _run_until(enders, ensemble, partial(until_ready, ensemble), watch)
        finally:
            shutil.rmtree(runtime, ignore_errors=True)


async def _run_until(
    enders: list[Ender],
    ensemble: Ensemble,
    until_ready: Callable[[], Awaitable[None]],
    watch: Companion | None,
) -> None:
    failure: AiosError | None = None
    async with trio.open_nursery() as nursery:
        for ender in enders:
            nursery.start_soon(_cancel_after, ender, nursery.cancel_scope)
        nursery.start_soon(rescue_stranded, ensemble)
        if watch is not None:
            nursery.start_soon(watch, ensemble)
        try:
            await ensemble.run(until_ready)
        except AiosError as error:  # raised below: here it would become an exception group
            failure = error
        nursery.cancel_scope.cancel()
    if failure is not None:
        raise failure


async def _cancel_after(ender: Ender, scope: trio.CancelScope) -> None:
    await ender()
    scope.cancel()


async def _await_signal(signals: AsyncIterator[int]) -> None:
    async for signum in signals:
        LOG.info("%s: stopping the testnet", signal.Signals(signum).name)
        return


async def _await_end(descriptor: int) -> None:
    async with trio.lowlevel.FdStream(os.dup(descriptor)) as stream:
        while await stream.receive_some(PIPE_READ_BYTES):
            pass
    LOG.info("the parent's pipe closed: stopping the testnet")

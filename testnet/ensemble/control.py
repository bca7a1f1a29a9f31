"""Start a testnet in the background, wait until it works, and stop it.

The process that started the testnet may have ended. All needed data is in the folder and in /proc.
"""

import os
import shutil
import signal
import subprocess
import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Final

import trio

from p2p_aios.errors import Unavailable
from p2p_aios.system.children import PYTHON, child_environment
from p2p_aios.system.terminal import join_lines
from testnet.ensemble.logs import tail
from testnet.ensemble.processes import ProcessId, find_processes, signal_process, sweep
from testnet.ensemble.service import ORPHAN_GRACE_S
from testnet.ensemble.state import (
    WARM_UP_OF,
    EnsembleState,
    is_supervised,
    read_state,
    running_refusal,
    supervisor_of,
)
from testnet.folder.layout import Layout, read_any_plan, read_plan, runtime_folder

PROGRAM: Final = ("-m", "testnet")
"""Arguments with which Python runs the supervisor. Tests replace them."""
READY_S_MAX: Final = 150.0
READY_WORKER_S_MAX: Final = 12.0
"""Additional time for each worker: their Ray processes start together, and need the cores."""
STOP_S_MAX: Final = 45.0
"""Time for the supervisor to stop its services: two stages of at most 10 s, and a sweep."""
KILLED_S_MAX: Final = 5.0
"""Time until the lock of a killed supervisor is free."""
POLL_S: Final = 0.1
LOG_TAIL_LINES: Final = 12

StateListener = Callable[[EnsembleState], None]


@dataclass(frozen=True, slots=True)
class Ended:
    """What `take_down` did."""

    was_running: bool
    ended: int
    """Number of processes that it ended."""


def start_supervisor(
    layout: Layout,
    parent_pipe: int | None = None,
    program: Sequence[str] = PROGRAM,
) -> "subprocess.Popen[bytes]":
    """Start `python -m testnet` in its own session. `parent_pipe` becomes its standard input.

    Raises Unavailable(`testnet_running`) if the folder's testnet already runs.
    """
    if is_supervised(layout):
        raise running_refusal(layout)
    layout.logs.mkdir(parents=True, exist_ok=True)
    command = [*PYTHON, *program, str(layout.root)]
    with open(layout.log("supervisor"), "ab") as log:
        return subprocess.Popen(
            [*command, *(["--watch-parent"] if parent_pipe is not None else [])],
            stdin=subprocess.DEVNULL if parent_pipe is None else parent_pipe,
            stdout=log,
            stderr=log,
            env=child_environment(),
            start_new_session=True,
        )


async def wait_ready(
    layout: Layout,
    supervisor: "subprocess.Popen[bytes]",
    on_progress: StateListener = lambda _state: None,
    limit_s: float | None = None,
) -> EnsembleState:
    """Wait until everything works. Calls `on_progress` with each new state.

    limit_s: None means a time that grows with the number of workers. It begins anew after their
    warm-up.

    Raises Unavailable: `testnet_failed`, with the last lines of the log; `testnet_slow`.
    """
    if limit_s is None:
        limit_s = READY_S_MAX + READY_WORKER_S_MAX * len(read_plan(layout).workers)
    told: EnsembleState | None = None
    with trio.move_on_after(limit_s) as waiting:
        while supervisor.poll() is None:
            state = read_state(layout)
            if state is not None and state.supervisor.pid == supervisor.pid:
                if state != told:
                    on_progress(state)
                if state.ready:
                    return state
                if any(name.startswith(WARM_UP_OF) for name in state.waiting_for):
                    waiting.deadline = trio.current_time() + limit_s
                told = state
            await trio.sleep(POLL_S)
        raise Unavailable(
            "testnet_failed",
            join_lines(
                f"the testnet did not start; last lines of {layout.log('supervisor')}:",
                *tail(layout.log("supervisor"), LOG_TAIL_LINES),
            ),
        )
    missing = ", ".join(told.waiting_for if told else ()) or "the supervisor"
    raise Unavailable(
        "testnet_slow",
        f"not ready after {limit_s:.0f} s, still waiting for {missing}; the machine may be "
        "overloaded, or else the logs have the cause",
    )


@asynccontextmanager
async def open_testnet(
    layout: Layout,
    on_progress: StateListener = lambda _state: None,
    program: Sequence[str] = PROGRAM,
) -> AsyncIterator[EnsembleState]:
    """Run a testnet while the `async with` block runs. It stops even if this process is killed.

    Raises the errors of `start_supervisor` and `wait_ready`.
    """
    reader, writer = os.pipe()
    try:
        supervisor = start_supervisor(layout, reader, program)
    except BaseException:
        os.close(writer)
        raise
    finally:
        os.close(reader)
    try:
        yield await wait_ready(layout, supervisor, on_progress)
    finally:
        os.close(writer)
        with trio.CancelScope(shield=True):
            await stop_supervisor(layout, supervisor)


async def stop_supervisor(layout: Layout, supervisor: "subprocess.Popen[bytes]") -> None:
    """As `take_down`, but also for a supervisor that is too young to have noted itself."""
    supervisor.terminate()
    with trio.move_on_after(STOP_S_MAX):
        while supervisor.poll() is None and supervisor_of(layout) is None:
            await trio.sleep(POLL_S)
    await take_down(layout)
    await trio.to_thread.run_sync(supervisor.wait)


async def take_down(layout: Layout) -> Ended:
    """Stop the testnet of a folder and all its processes, even if its supervisor is dead.

    Raises Invalid(`testnet_missing`), Unavailable(`testnet_stuck`).
    """
    plan = read_any_plan(layout)
    state = read_state(layout)
    leaders = state.leaders if state else ()
    was_running = is_supervised(layout)
    before = find_processes(plan.id, leaders=leaders)
    supervisor = supervisor_of(layout)
    try:
        if was_running and supervisor is not None:
            await _end_supervisor(layout, supervisor)
    finally:
        # Read again: the supervisor may have restarted a service before the signal arrived.
        state = read_state(layout)
        every_leader = {*leaders, *(state.leaders if state else ())}
        stuck = await sweep(plan.id, leaders=every_leader, grace_s=ORPHAN_GRACE_S)
    shutil.rmtree(runtime_folder(plan), ignore_errors=True)
    if stuck or is_supervised(layout):
        raise Unavailable(
            "testnet_stuck",
            "these processes did not stop: "
            + (", ".join(str(row.id.pid) for row in stuck) or "the supervisor"),
        )
    return Ended(was_running, len(before) + was_running)


async def _end_supervisor(layout: Layout, supervisor: ProcessId) -> None:
    signal_process(supervisor, signal.SIGTERM)
    signal_process(supervisor, signal.SIGCONT)
    begun_s = time.monotonic()
    # Wait for the lock, not for the process: a process that looks dead may still hold the lock.
    while is_supervised(layout):
        waited_s = time.monotonic() - begun_s
        if waited_s > STOP_S_MAX + KILLED_S_MAX:
            return
        if waited_s > STOP_S_MAX:
            signal_process(supervisor, signal.SIGKILL)
        await trio.sleep(POLL_S)

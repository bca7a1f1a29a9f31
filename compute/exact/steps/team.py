"""Shares the tasks of a step among threads.

Each thread walks through the operations, takes runs of tasks from an atomic counter, and spins
until all tasks of an operation are done. So a thread that comes late, or never, delays nobody. But
one that loses its core in the middle of a task stops all. If that happens too much, steps use half
as many threads for a while. Neither threads nor clocks change a bit of the result.
"""

import time
from functools import partial
from typing import Annotated, Any, Final, TypeAlias

import numba
import numpy as np
from llvmlite import ir
from numba import types
from numba.core import cgutils

from compute.exact.compiling import count_threads
from compute.exact.float32.compiled.decorators import kernel, subroutine, written
from compute.exact.float32.compiled.instructions import (
    FEATURES,
    INT32,
    INT64,
    Array,
    Code,
    Value,
    call,
)
from compute.exact.float32.compiled.threads import together
from compute.exact.float32.kernels import CACHE_LINE_BYTES
from compute.exact.steps.table import (
    GROUP_BANDS,
    OPERATION,
    SPAN_BANDS,
    STEP,
    call_task,
    hash_step_sources,
)

Operations: TypeAlias = Annotated[Any, numba.from_dtype(OPERATION)[::1]]
Steps: TypeAlias = Annotated[Any, numba.from_dtype(STEP)[::1]]
Counters: TypeAlias = Annotated[Any, types.int64[:, ::1]]

_TAKEN: Final = 0
_DONE: Final = CACHE_LINE_BYTES // 8
_SPINS_MAX: Final = 4000
"""After so many, a waiting thread offers its core to others."""
_WALL_CLOCK: Final = time.CLOCK_MONOTONIC
_THREAD_CLOCK: Final = time.CLOCK_THREAD_CPUTIME_ID


class Crowding:
    """Decides how many threads are worth it, from the time that they have spent without a core."""

    HARMLESS_SHARE: Final = 0.3
    LOSS_S_MAX: Final = 0.02
    PAUSE_FACTOR: Final = 25
    """A pause is so many times as long as the loss, so that trying again costs little."""
    PAUSE_S_MAX: Final = 30.0

    def __init__(self) -> None:
        self._loss_s, self._threads_max, self._until_s = 0.0, 1, 0.0

    def limit(self, threads: int, now_s: float) -> int:
        return min(threads, self._threads_max) if now_s < self._until_s else threads

    def note(self, threads: int, lost_s: float, start_s: float, end_s: float) -> None:
        """Count a step. lost_s: the longest time that one of its threads had no core."""
        self._loss_s = max(0, self._loss_s + lost_s - self.HARMLESS_SHARE * (end_s - start_s))
        if self._loss_s > self.LOSS_S_MAX:
            self._until_s = end_s + min(self.PAUSE_FACTOR * self._loss_s, self.PAUSE_S_MAX)
            self._loss_s, self._threads_max = 0, max(1, threads // 2)


crowding = Crowding()


def choose_threads(work: int) -> int:
    """Choose the number of threads for a step. work: as in `count_threads`."""
    return crowding.limit(count_threads(work), time.monotonic())


def run_step(operations: Operations, steps: Steps, memory: object) -> None:
    """Run all operations, with a thread for each of the `STEP` records. Raises as `check_modes`.

    memory: owns all that the addresses point to. Each thread holds it, because a second Ctrl-C
    may end the caller before them.
    """
    counters = np.zeros((len(operations), 2 * _DONE), np.int64)
    lost_ns, start_s = [], time.monotonic()

    def join(thread: int, _memory: object) -> None:
        lost_ns.append(_take_tasks(operations, steps, counters, thread))

    together([partial(join, thread, memory) for thread in range(len(steps))])
    if len(steps) > 1:
        crowding.note(len(steps), max(lost_ns) / 1e9, start_s, time.monotonic())


@partial(kernel, sources=hash_step_sources())
def _take_tasks(operations: Operations, steps: Steps, counters: Counters, thread: int) -> int:
    """Gives the nanoseconds for which this thread had no core."""
    step, before_ns = steps[thread], _time_without_core()
    for number in range(len(operations)):
        op, own = operations[number], counters[number]
        if op.band_rows == SPAN_BANDS:
            bands = step.span_count
        elif op.band_rows == GROUP_BANDS:
            bands = step.group_count
        else:
            bands = -(-step.rows // op.band_rows)
        count = bands * op.parts
        if count == 1 and thread > 0:
            # Lone tasks follow each other, so their rows should stay in the first thread's cache.
            for _ in range(_SPINS_MAX):
                if _read(own, _DONE):
                    break
                _wait(False)
        # Long runs of tasks read memory faster. With more rows, an even end matters more.
        shares = len(steps) if step.rows == 1 else 2 * len(steps)
        done = end = 0
        while end < count:
            size = max(1, (count - end) // shares)
            first = _add(own, _TAKEN, size)
            end = min(first + size, count)
            for task in range(first, end):  # Neighbouring tasks read the same weights.
                call_task(op.task, op, step, task % bands, task // bands)
                done += 1
        if done:
            _add(own, _DONE, done)
        spins = 0
        while _read(own, _DONE) < count:
            spins += 1
            _wait(spins > _SPINS_MAX)
    return _time_without_core() - before_ns


@subroutine
def _time_without_core() -> int:
    """Python cannot measure this, because it would also count the wait for its own lock."""
    return int(_read_clock(_WALL_CLOCK) - _read_clock(_THREAD_CLOCK))


@written(types.int64)
def _add(code: Code, counters: Array, index: Value, amount: Value) -> Value:
    return code.atomic_rmw("add", counters.at(index), amount, "acq_rel")


@written(types.int64)
def _read(code: Code, counters: Array, index: Value) -> Value:
    return code.load_atomic(counters.at(index), "acquire", 8)


@written()
def _wait(code: Code, is_long: Value) -> None:
    if "+sse2" in FEATURES:
        call(code, "x86.sse2.pause", ir.VoidType())
    with code.if_then(is_long):
        _call_system(code, "sched_yield")


@written(types.int64)
def _read_clock(code: Code, clock: Value) -> Value:
    moment = cgutils.alloca_once(code, INT64, 2)
    _call_system(code, "clock_gettime", code.trunc(clock, INT32), moment)
    seconds, nanoseconds = code.load(moment), code.load(code.gep(moment, [INT64(1)]))
    return code.add(code.mul(seconds, INT64(10**9)), nanoseconds)


def _call_system(code: Code, name: str, *arguments: Value) -> None:
    kind = ir.FunctionType(INT32, [argument.type for argument in arguments])
    code.call(cgutils.get_or_insert_function(code.module, kind, name), arguments)

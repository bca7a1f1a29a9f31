"""What calculates: an actor of Ray, or without Ray a process that runs this module."""

import ctypes
import os
import pickle
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from threading import Lock
from typing import Any, Final

from compute.models.overtime import dropping_when
from p2p_aios.errors import AiosError
from p2p_aios.system.process import ONE_THREAD

THREAD_VARIABLES: Final = (*ONE_THREAD, "NUMBA_NUM_THREADS")
_MALLOC_OPTIONS: Final = {-1: 128 << 20, -2: 64 << 20, -3: 32 << 20}
"""M_TRIM_THRESHOLD, M_TOP_PAD and M_MMAP_THRESHOLD of glibc."""


@dataclass(frozen=True, slots=True)
class ActorShare:
    """What an actor may use of its machine. It changes no bit of a result."""

    threads: int = 1
    """0 drops its work."""
    cpus: range = range(0)
    """Places in the cycle of the machine's CPUs, to which it must keep. Empty: any."""


class WorkActor:
    """Has one call of `run` at a time, and keeps its work. A second thread is for `steer`."""

    _work: Callable[..., object]

    def __init__(self, threads: int) -> None:
        from threadpoolctl import threadpool_limits

        os.environ.update(dict.fromkeys(THREAD_VARIABLES, str(threads)))
        threadpool_limits(threads)
        _keep_freed_memory()
        self._threads = self._blas_threads_max = threads
        self._number, self._share = 0, ActorShare()
        self._steering, self._limits = Lock(), ExitStack()
        self._cpus = sorted(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else []

    def run(self, number: int, share: ActorShare, work: Any, *arguments: object) -> bytes:
        """Call the work, or with None the last one. Returns its pickled result, or `Failure`."""
        from p2p_aios.types.gateway import failure_of

        self._work = work or self._work
        self.steer(number, share)
        self._follow_share()
        try:
            with dropping_when(self._follow_share):
                return pickle.dumps(self._work(*arguments))
        except AiosError as error:  # Ray would wrap it in an exception of its own.
            return pickle.dumps(failure_of(0, error))

    def steer(self, number: int, share: ActorShare) -> None:
        """Change its share. Calls can overtake each other, so the highest number counts."""
        with self._steering:
            if number < self._number:
                return
            if self._cpus and share.cpus != self._share.cpus:
                cpus = [self._cpus[place % len(self._cpus)] for place in share.cpus] or self._cpus
                for thread in os.listdir("/proc/self/task"):
                    with suppress(OSError):
                        os.sched_setaffinity(int(thread), cpus)
            self._number, self._share = number, share

    def _follow_share(self) -> bool:
        """Set the threads between two steps. Returns whether the work is dropped."""
        if (threads := self._share.threads) not in (0, self._threads):
            from threadpoolctl import threadpool_limits

            from compute.exact.compiling import using_threads

            self._threads = threads
            self._limits.close()
            self._limits.enter_context(using_threads(threads))
            threadpool_limits(min(threads, self._blas_threads_max))
        return threads == 0


def reserve_core(actor: Any, *arguments: tuple[object]) -> bytes:
    """Hold a core of Ray during a call, as a task. With `ray.get`, Ray would lend it to others.

    Each argument comes in a tuple of its own. So Ray fetches no stored work for this task, and puts
    no key into its object store together with large rows.
    """
    answer: bytes = actor.run.remote(*(value for (value,) in arguments)).future().result()
    return answer


def _keep_freed_memory() -> None:
    """Otherwise the arrays of each layer go back to the system, and cost page faults anew."""
    if (mallopt := getattr(ctypes.CDLL(None), "mallopt", None)) is not None:
        for option, size in _MALLOC_OPTIONS.items():
            mallopt(option, size)


if __name__ == "__main__":
    from compute.contributor.pool.pipes import serve_calls

    serve_calls(WorkActor)

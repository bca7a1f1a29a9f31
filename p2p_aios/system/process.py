"""Settings of this process: the threads of numpy, the signals that end it, garbage collection."""

import atexit
import gc
import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

WARM_UP: Final = "AIOS_WARM_UP"
"""With 0 in this variable, workers and validators leave their warm-up to the first part."""
ONE_THREAD: Final = {
    "OMP_NUM_THREADS": "1",
    "OPENBLAS_NUM_THREADS": "1",
    "MKL_NUM_THREADS": "1",
}
"""Variables for the environment of a process, which numpy reads when it is loaded. Several threads
wait for each other. On a loaded machine, this is many times slower than one thread."""
_ENDING: Final = (signal.SIGTERM, signal.SIGINT)
COLLECT_OBJECTS: Final = 20_000
"""Number of new objects between two collections. A block creates about as many."""


def use_one_thread() -> None:
    """For this process and its children, unless the user has set another number."""
    for name, count in ONE_THREAD.items():
        os.environ.setdefault(name, count)


def ending_signals() -> tuple[signal.Signals, ...]:
    """SIGTERM, SIGINT, and SIGHUP unless it is ignored, as under `nohup`."""
    if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
        return _ENDING
    return (*_ENDING, signal.SIGHUP)


@contextmanager
def ending_as_interrupt() -> Iterator[None]:
    """Inside, `kill` and a closed terminal do what Ctrl-C does."""
    before = {
        number: signal.signal(number, signal.default_int_handler) for number in ending_signals()
    }
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def collect_rarely() -> None:
    """Before a program loads its modules: collections would take a fifth of this time. At the end,
    the system frees the memory much faster than a last collection."""
    gc.set_threshold(COLLECT_OBJECTS, 10, 10)
    atexit.register(gc.freeze)


def spare_collector() -> None:
    """Make the garbage collector run less often, and skip the objects that exist now.

    Modules and types are never garbage. With the default settings, the collector delayed votes
    under load.
    """
    gc.freeze()
    gc.set_threshold(COLLECT_OBJECTS, 10, 10)

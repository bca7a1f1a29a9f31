"""Runs a stranger's graph in a process that can only calculate: see `sandbox_child`.

A crash, a timeout or a lack of memory may happen on one machine alone. As a row's result, it would
cost an honest worker its bond. So it is raised as Unavailable, and the next run starts a new child.
"""

import os
import threading
import time
import weakref
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Final

import numpy as np

from compute.exact.compiler_progress import can_keep_code, warn_of_unkept_code
from compute.exact.graph.form import COST_MAX, FORMAT_VERSION, Cost, Tensor
from compute.exact.graph.loading import loading_ceiling
from compute.exact.graph.meter import WORK_PER_S
from compute.exact.graph.program import Outcome
from compute.exact.graph.steps import row_bytes
from compute.exact.quantize import Int64s
from compute.formats.onnx.outcomes import REPLY_BYTES_MAX, decode_outcome
from compute.formats.onnx.packing import are_counts, malformed, pack
from compute.models.overtime import check_overtime
from p2p_aios.codec import cbor
from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.system.refusal import attempting
from p2p_aios.system.sandbox.dialogue import SandboxDialogue
from p2p_aios.system.sandbox.terms import STEP_S_MAX, sandbox_ended

CHILD: Final = "compute.formats.onnx.sandbox_child"
START_S_MAX: Final = 3600.0
"""The first child on a machine compiles the loops."""
SLOWNESS_MAX: Final = 50
"""A child may take so many times its charge, because it yields to all other processes."""
PROCESSOR_S_MAX: Final = 24 * 3600
WORN_S: Final = PROCESSOR_S_MAX / 2
"""A child that has worked so long is replaced. No reply may take the other half."""
MEMORY_BYTES: Final = 6 << 30
"""Address space for Python, its libraries and a group of rows."""
_MEMORY_PER_GRAPH_BYTE: Final = 24
"""Short texts take that much as Python's objects."""
_QUESTION: Final = Cost(16 * COST_MAX.work, 16 << 20)
"""What the rows of one question may cost together, and the size of their feeds."""
_QUESTION_ROWS_MAX: Final = 4096
_COST_BYTES_MAX: Final = 32
_POLL_S: Final = 0.25
_NUMBA_VARIABLES: Final = ("NUMBA_CACHE_DIR", "XDG_CACHE_HOME", "HOME")
"""They say where compiled code is kept."""
_GRAPH_FAULTS: Final = ("graph_malformed", "graph_unsupported")


class SandboxedProgram:
    """As `Program`, with `bound_outcomes`. Threads may share it, and its child ends with it."""

    def __init__(self, blobs: Sequence[bytes], version: int = FORMAT_VERSION) -> None:
        """Load a graph in this version of the format.

        Raises Invalid as `decode_graph` and `check_graph`, and Unavailable.
        """
        if not blobs:
            raise malformed("the graph has no blobs")
        self._blobs, self._version, self._lock = blobs, version, threading.Lock()
        self._child = _Child(blobs, version)
        self.loading_cost = self._child.loading_cost

    def run(self, feeds: Sequence[Tensor], ceiling: Cost = COST_MAX) -> Iterator[Outcome]:
        """Calculate rows, as `Program.run`. Raises only Unavailable."""
        count = len(feeds[0]) if feeds else 1
        by_work = _QUESTION.work // max(1, ceiling.work)
        by_size = _QUESTION.memory_bytes // max(1, sum(map(row_bytes, feeds)))
        step = max(1, min(by_work, by_size, _QUESTION_ROWS_MAX))
        for start in range(0, count, step):
            yield from self._finish(np.arange(start, min(count, start + step)), feeds, ceiling)

    def close(self) -> None:
        """End the child now. Another run would start a new one."""
        with self._lock:
            self._child.close()

    def _finish(self, rows: Int64s, feeds: Sequence[Tensor], ceiling: Cost) -> Iterator[Outcome]:
        is_open = np.ones(len(rows), bool)
        while is_open.any():
            with self._turn() as child:
                question = b""
                if child.rows is not rows:  # Also if another run has come between two replies.
                    child.rows = rows = rows[is_open]
                    is_open = np.ones(len(rows), bool)
                    question = b"".join(pack([*ceiling], [x[rows] for x in feeds]))
                wait_s = STEP_S_MAX + _allow_s(len(rows) * ceiling.work)
                outcome = decode_outcome(child.ask(question, REPLY_BYTES_MAX, wait_s), len(rows))
                if not is_open[outcome.rows].all():
                    raise sandbox_ended("it answered for a row twice")
            is_open[outcome.rows] = False
            yield outcome._replace(rows=rows[outcome.rows])

    @contextmanager
    def _turn(self) -> Iterator["_Child"]:
        while not self._lock.acquire(timeout=_POLL_S):
            check_overtime()
        try:
            check_overtime()
            with _distrusting():
                if self._child.is_spent:
                    self._child.close()
                    self._child = _Child(self._blobs, self._version)
                with self._child.closing_on_error():
                    yield self._child
        finally:
            self._lock.release()


class _Child:
    """One process, which has loaded the graph."""

    def __init__(self, blobs: Sequence[bytes], version: int) -> None:
        size_bytes = sum(map(len, blobs))
        limits = MEMORY_BYTES + _MEMORY_PER_GRAPH_BYTE * size_bytes, PROCESSOR_S_MAX
        variables = {name: os.environ[name] for name in _NUMBA_VARIABLES if name in os.environ}
        if not can_keep_code():
            warn_of_unkept_code()
        with attempting("sandbox_ended", "start the sandbox"):
            self._dialogue = SandboxDialogue(
                CHILD, len(blobs), version, *limits, NUMBA_NUM_THREADS="1", **variables
            )
        self.close = weakref.finalize(self, self._dialogue.close)
        self.rows: Int64s | None = None
        """Those of the last question."""
        self._busy_s = 0.0
        wait_s = START_S_MAX + _allow_s(loading_ceiling(size_bytes).work)
        with self.closing_on_error(), _distrusting(*_GRAPH_FAULTS):
            replies = [self.ask(blob, _COST_BYTES_MAX, wait_s) for blob in blobs]
            cost = cbor.decode(replies[-1])
            if not (are_counts(cost) and len(cost) == len(Cost._fields)):
                raise sandbox_ended("it has not loaded the graph")
        self.loading_cost = Cost(*cost)

    @property
    def is_spent(self) -> bool:
        return self._busy_s > WORN_S or self._dialogue.has_ended

    def ask(self, question: bytes, bytes_max: int, wait_s: float) -> bytes:
        start_s = time.monotonic()
        reply = self._dialogue.ask(question, bytes_max, wait_s, check_overtime)
        self._busy_s += time.monotonic() - start_s
        return reply

    @contextmanager
    def closing_on_error(self) -> Iterator[None]:
        try:
            yield
        except BaseException:
            self.close()
            raise


def _allow_s(work: int) -> float:
    return SLOWNESS_MAX * work / WORK_PER_S


@contextmanager
def _distrusting(*believed: str) -> Iterator[None]:
    """Keep a child from blaming a row or our disk. believed: the codes of Invalid that pass."""
    try:
        yield
    except Unavailable:
        raise
    except AiosError as fault:
        if isinstance(fault, Invalid) and fault.code in believed:
            raise
        raise sandbox_ended("its answer is malformed") from fault
    except (MemoryError, OSError) as error:
        raise sandbox_ended("this machine lacks memory or another resource") from error

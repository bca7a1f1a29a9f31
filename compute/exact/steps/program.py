"""Runs a table of operations on some rows."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from compute.exact.float32.cached import CachedPiece
from compute.exact.float32.compiled.products import ROOM_SHAPE
from compute.exact.float32.kernels import CACHE_LINE_BYTES, aligned
from compute.exact.quantize import Float32s
from compute.exact.quantized.activations import INPUT_BYTES_MAX
from compute.exact.steps import STEP_ROWS
from compute.exact.steps.attention import SPAN_ROWS
from compute.exact.steps.experts import ExpertRoom
from compute.exact.steps.table import SPAN, SPAN_BANDS, STEP
from compute.exact.steps.team import Operations, choose_threads, run_step
from p2p_aios.errors import invariant

LINE_COLUMNS: Final = CACHE_LINE_BYTES // 4
_READING_ROWS: Final = 8
"""Fetching weights from memory takes about as long as multiplying so many rows by them."""


@dataclass(frozen=True, slots=True)
class Program:
    """Several threads may run it at once."""

    operations: npt.NDArray[Any]
    caching: int
    """After so many operations, the caches have all their keys, values and states."""
    inputs: Sequence[slice]
    result: slice
    width: int
    """Of the states, in which these are columns."""
    row_work: int
    """Multiplications with weights, for one row."""
    constants: Sequence[object]
    """It keeps the arrays and tasks alive whose addresses the operations have."""
    experts: ExpertRoom | None = None

    def run(
        self, inputs: Sequence[Float32s], pieces: Sequence[CachedPiece] = (), unwanted: int = 0
    ) -> Float32s:
        """Calculate the result. Raises as `check_modes`.

        pieces: if it attends, the sequences to which the rows belong. No two share a cache.
        unwanted: so many first rows only fill the caches. Their results mean nothing.
        """
        count = len(inputs[0])
        are_covered = sum(piece.length for piece in pieces) == count
        attends = SPAN_BANDS in self.operations["band_rows"]
        invariant(are_covered or not attends, "each row has a cache")
        invariant(count <= STEP_ROWS or 1 not in self.operations["sees_all"], "a text is not cut")
        result = np.empty((count, self.result.stop - self.result.start), np.float32)
        room = aligned((min(count, STEP_ROWS), _spread_width(self.width)))
        for first in range(0, count, STEP_ROWS):
            rows, states = slice(first, first + STEP_ROWS), room[: count - first]
            for columns, values in zip(self.inputs, inputs, strict=True):
                states[:, columns] = values[rows]
            if (skipped := unwanted - first) <= 0:
                self._run_step(self.operations, states, pieces, rows)
            else:
                self._run_step(self.operations[: self.caching], states, pieces, rows)
                if skipped < len(states):
                    rest = slice(unwanted, rows.stop)
                    self._run_step(self.operations[self.caching :], states[skipped:], pieces, rest)
            result[rows] = states[:, self.result]
        return result

    def _run_step(
        self, operations: Operations, states: Float32s, pieces: Sequence[CachedPiece], rows: slice
    ) -> None:
        spans = np.array(list(_cut_spans(pieces, rows)), SPAN)
        threads = choose_threads((len(states) + _READING_ROWS) * self.row_work)
        widest = int(self.operations["x_width"].max())
        longest = int(spans["place"].max(initial=0)) + SPAN_ROWS
        score_width = _spread_width(max(longest, int(self.operations["head_width"].max())))
        shared = {
            "states": states,
            "spans": spans,
            "rounded": aligned((len(states), widest, INPUT_BYTES_MAX), np.uint8),
            "zeros": np.zeros(score_width, np.float32),
        }
        own = {
            "scores": aligned((threads, SPAN_ROWS, score_width)),
            "panels": aligned((threads, *ROOM_SHAPE)),
        }
        steps = np.empty(threads, STEP)
        steps["rows"], steps["width"] = states.shape
        steps["span_count"], steps["score_width"] = len(spans), score_width
        if self.experts:
            shared |= self.experts.allocate(steps, _spread_width(self.experts.width))
        for name, array in shared.items():
            steps[name] = array.ctypes.data
        for name, array in own.items():
            steps[name] = array.ctypes.data + array.strides[0] * np.arange(threads)
        run_step(operations, steps, (self, pieces, shared, own))


def _cut_spans(pieces: Sequence[CachedPiece], rows: slice) -> Iterator[tuple[int, ...]]:
    """The fields of each `SPAN` within these rows."""
    start = 0
    for heads, place, length, states, checkpoint in pieces:
        invariant(place + length <= heads.room, "the cache has room")
        end, address = min(start + length, rows.stop), heads.array.ctypes.data
        first, recurrent = max(start, rows.start), 0 if states is None else states.ctypes.data
        saved = (checkpoint.states.ctypes.data, checkpoint.place) if checkpoint else (0, 0)
        for row in range(first, end, SPAN_ROWS):
            span = row - rows.start, min(SPAN_ROWS, end - row), place + row - start, place + length
            run_rows = end - first if row == first else 0
            yield *span, address, heads.room, run_rows, recurrent, *saved
        start += length


def _spread_width(columns: int) -> int:
    """An odd number of cache lines, so that rows do not compete for the same sets of the cache."""
    return (-(-columns // LINE_COLUMNS) | 1) * LINE_COLUMNS

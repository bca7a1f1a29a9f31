"""Prepared rows as blobs: a matrix of int32, with a label for each row.

A column with few values is stored as a dictionary, and one or two bytes for each row. Nothing is
compressed, since versions of zlib give different bytes.
"""

from collections.abc import Sequence
from math import prod
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from compute.exact.quantize import Int32s, Int64s
from compute.fitting.formats import FailureCause, demand

ROWS_MAX: Final = 1 << 21
WIDTH_MAX: Final = 1 << 16
CELLS_MAX: Final = 1 << 27
PIECE_BYTES: Final = 32 << 20
_DICTIONARY_MAX: Final = 1 << 16
_BLOCK_COLUMNS: Final = 16
"""So many cells of a row share a line of the processor's cache."""


class ArrayReader:
    """Takes one array after another from a stranger's bytes. Raises TrainingFault."""

    def __init__(self, data: bytes, cause: FailureCause) -> None:
        self._rest, self._cause = memoryview(data), cause

    def take(self, kind: str, *shape: int) -> npt.NDArray[Any]:
        size = np.dtype(kind).itemsize * prod(shape)
        demand(size <= len(self._rest), self._cause)
        own, self._rest = self._rest[:size], self._rest[size:]
        return np.frombuffer(own, kind).reshape(shape).copy()

    def end(self) -> None:
        demand(not self._rest, self._cause)


def write_matrix(x: Int32s, labels: Int64s) -> list[bytes]:
    """Make the blobs. x: (rows, width). labels: within int32."""
    parts = [np.array(x.shape, "<u4").tobytes(), _write_column(labels.astype(np.int32))]
    for start in range(0, x.shape[1], _BLOCK_COLUMNS):
        parts += map(_write_column, x[:, start : start + _BLOCK_COLUMNS].copy().T)
    data = b"".join(parts)
    return [data[start : start + PIECE_BYTES] for start in range(0, len(data), PIECE_BYTES)]


def read_matrix(blobs: Sequence[bytes], *, by_columns: bool = False) -> tuple[Int32s, Int64s]:
    """Open what `write_matrix` made. by_columns: the order in memory. Raises TrainingFault."""
    reader = ArrayReader(b"".join(blobs), FailureCause.ROWS)
    rows, width = reader.take("<u4", 2).tolist()
    demand(rows and width, FailureCause.ROWS)
    demand(rows <= count_rows_max(width), FailureCause.TOO_LARGE)
    labels = _read_column(reader, rows).astype(np.int64)
    x = np.empty((rows, width), np.int32, "F" if by_columns else "C")
    for start in range(0, width, _BLOCK_COLUMNS):
        block = x[:, start : start + _BLOCK_COLUMNS]
        block[:] = np.stack([_read_column(reader, rows) for _ in range(block.shape[1])]).T
    reader.end()
    return x, labels


def count_rows_max(width: int) -> int:
    return min(ROWS_MAX, CELLS_MAX // width) if width <= WIDTH_MAX else 0


def _write_column(cells: Int32s) -> bytes:
    values = np.unique(cells)
    if len(values) > min(_DICTIONARY_MAX, len(cells) // 2):
        return bytes(4) + cells.astype("<i4").tobytes()
    places = np.searchsorted(values, cells).astype(_place_type(len(values)))
    return len(values).to_bytes(4, "little") + values.astype("<i4").tobytes() + places.tobytes()


def _read_column(reader: ArrayReader, rows: int) -> Int32s:
    if not (size := int(reader.take("<u4"))):
        return reader.take("<i4", rows)
    values, places = reader.take("<i4", size), reader.take(_place_type(size), rows)
    demand(int(places.max()) < size, FailureCause.ROWS)
    return values.take(places)


def _place_type(size: int) -> str:
    return "u1" if size <= 256 else "<u2"

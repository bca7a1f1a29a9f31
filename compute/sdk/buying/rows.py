"""Keeps the rows of a batch in a temporary file, so that its input is parsed only before the quote.

The file has no name, and only this process writes the pickles in it.
"""

import hashlib
import os
import pickle
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, BinaryIO

import numpy as np
from numpy.typing import NDArray

from compute.batch.api import ROW_WORK_PER_S, ColumnRows, PieceReader, RowBlock, RowTask, TableTask
from p2p_aios.system.refusal import attempting
from p2p_aios.types.batches import PART_ROWS_MAX


@dataclass(frozen=True, slots=True)
class _Stored:
    first: int
    """The questions before this block."""
    block: range
    estimates: range
    """Both are bytes of the file."""


class RowSpool:
    """Several threads may read it at once."""

    def __init__(self, file: BinaryIO, task: RowTask, folder: Path = Path()) -> None:
        """folder: that of the file, for errors."""
        self._file, self._task, self._folder = file, task, folder
        self.rows_max = _most_rows(task)
        """Of one part."""
        self.clear()

    def clear(self) -> None:
        self._file.truncate(0)
        self._stored: list[_Stored] = []
        self.hasher = hashlib.sha256()
        self.count = 0
        """Its questions. Rows with an error have none."""
        self.input_rows = self.file_bytes = self.result_bytes = 0
        self.has_columns = True
        """Whether its parts can be `in_columns`."""
        self._json_bytes = self._cell_bytes = 0

    def add(self, block: RowBlock, *, is_sent: bool = True) -> None:
        """Store a block with its estimates. Raises Unavailable(`file_unwritable`).

        is_sent: it also counts for the hash and the bytes, which a local run does not need.
        """
        questions = block.questions
        sizes, results, work = self._task.estimate_rows(questions).T
        estimates = np.maximum(sizes, results), work / ROW_WORK_PER_S
        self._stored.append(_Stored(self.count, self._store(block), self._store(estimates)))
        self.count += len(questions)
        self.input_rows += len(block)
        if not is_sent:
            return
        self.hasher.update(block.joined)
        self.result_bytes += int(results.sum())
        self._json_bytes += int(sizes.sum())
        if isinstance(questions, ColumnRows):
            self._cell_bytes += questions.cell_bytes
        else:
            self.has_columns = False

    def sent_bytes(self, in_columns: bool) -> int:
        """Add up its questions in one layout, without the frames of parts."""
        return self._cell_bytes if in_columns else self._json_bytes

    @property
    def value_bytes(self) -> int:
        """What its results will have at least. `result_bytes` is the most."""
        return self.count * self._task.value_bytes if isinstance(self._task, TableTask) else 0

    def blocks(self) -> Iterator[RowBlock]:
        return (self._load(stored.block) for stored in self._stored)

    def estimates(self) -> Iterator[tuple[NDArray[np.int64], NDArray[np.float64]]]:
        """For each block: the room of each question in a part, and its seconds of work."""
        return (self._load(stored.estimates) for stored in self._stored)

    def rows(self, first: int, count: int) -> Sequence[bytes]:
        """Read questions. first: how many come before them."""
        at = bisect_right(self._stored, first, key=lambda stored: stored.first) - 1
        reader = PieceReader[bytes](self._load(it.block).questions for it in self._stored[at:])
        reader.take(first - self._stored[at].first)
        return reader.take(count)

    def _store(self, value: Any) -> range:
        start, rest = self.file_bytes, memoryview(pickle.dumps(value, pickle.HIGHEST_PROTOCOL))
        with attempting("file_unwritable", f"keep a copy of the rows in {self._folder}"):
            while rest:
                written = os.pwrite(self._file.fileno(), rest, self.file_bytes)
                rest, self.file_bytes = rest[written:], self.file_bytes + written
        return range(start, self.file_bytes)

    def _load(self, place: range) -> Any:
        return pickle.loads(os.pread(self._file.fileno(), len(place), place.start))


def _most_rows(task: RowTask) -> int:
    rows = PART_ROWS_MAX
    while rows > 1 and not task.takes_rows(rows):
        rows //= 2
    return rows

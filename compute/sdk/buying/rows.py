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
    """A block: the number of questions before it, and the bytes of its two pickles in the file."""

    first: int
    block: range
    estimates: range


class RowSpool:
    """Holds the parsed rows of a batch, and their totals. Several threads may read it at once."""

    def __init__(self, file: BinaryIO, task: RowTask, folder: Path = Path()) -> None:
        """Take an open temporary file. Errors name `folder` as its place."""
        self._file, self._task, self._folder = file, task, folder
        self.rows_max = PART_ROWS_MAX
        """The largest number of rows in one part."""
        while self.rows_max > 1 and not task.takes_rows(self.rows_max):
            self.rows_max //= 2
        self.clear()

    def clear(self) -> None:
        """Forget all rows, so that the input can be read from its start."""
        self._file.truncate(0)
        self._stored: list[_Stored] = []
        self._json_bytes = self._cell_bytes = 0
        self.hasher = hashlib.sha256()
        """The hash of all questions, from which the batch gets its identity."""
        self.count = 0
        """The number of questions, which are the rows without an error."""
        self.input_rows = 0
        """The number of all rows, including those with an error."""
        self.file_bytes = 0
        """The size of the temporary file."""
        self.result_bytes = 0
        """The most bytes that all results can have."""
        self.has_columns = True
        """Whether its parts can travel in columns (`in_columns`)."""

    def add(self, block: RowBlock, *, is_sent: bool = True) -> None:
        """Store a block. Hash and count it if `is_sent`. Raises Unavailable(`file_unwritable`)."""
        questions = block.questions
        sizes, results, work = self._task.estimate_rows(questions).T
        estimates = np.maximum(sizes, results), work / ROW_WORK_PER_S
        self._stored.append(_Stored(self.count, self._store(block), self._store(estimates)))
        self.count += len(questions)
        self.input_rows += len(block)
        if is_sent:
            self.hasher.update(block.joined)
            self.result_bytes += int(results.sum())
            self._json_bytes += int(sizes.sum())
            if isinstance(questions, ColumnRows):
                self._cell_bytes += questions.cell_bytes
            else:
                self.has_columns = False

    def sent_bytes(self, in_columns: bool) -> int:
        """Add up the bytes of all questions, in columns or as JSON, without the parts' frames."""
        return self._cell_bytes if in_columns else self._json_bytes

    @property
    def value_bytes(self) -> int:
        """The fewest bytes that all results will have."""
        return self.count * self._task.value_bytes if isinstance(self._task, TableTask) else 0

    def blocks(self) -> Iterator[RowBlock]:
        """Read all blocks again, in the order of the input."""
        return (self._load(stored.block) for stored in self._stored)

    def estimates(self) -> Iterator[tuple[NDArray[np.int64], NDArray[np.float64]]]:
        """Read, block by block, the bytes and the seconds of work that each question needs."""
        return (self._load(stored.estimates) for stored in self._stored)

    def rows(self, first: int, count: int) -> Sequence[bytes]:
        """Read `count` questions, after skipping the `first` ones."""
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

"""Keeps the rows of a batch in a temporary file, and divides them into parts."""

import hashlib
import math
import struct
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import BinaryIO, Final

from compute.batch.api import ROW_WORK_PER_S, RowTask
from compute.sdk.buying.journal import PartEntry
from compute.sdk.buying.prices import PRICE_PER_S
from p2p_aios.ledger.compute.queries import BatchOffer
from p2p_aios.types.batches import (
    AUDITED_ONE_ROW_OF,
    PART_BYTES_MAX,
    PART_ROWS_MAX,
)

PART_S: Final = 5
"""Seconds of one core."""
CORES_MAX: Final = 32
"""Parts grow up to so many cores. Larger ones would have windows of a quarter of an hour."""
SLOW_PART_S: Final = 30
"""Validators repeat at least one row of each part. So slow rows get longer parts."""
_BYTES_MAX: Final = PART_BYTES_MAX // 2
_HEAD: Final = struct.Struct("<IQd")
"""Of a row: its bytes, its room in a blob, and its seconds of work."""


class RowSpool:
    def __init__(self, file: BinaryIO, task: RowTask) -> None:
        self._file, self._task, self._rows_max = file, task, _most_rows(task)
        self.clear()

    def clear(self) -> None:
        self._file.truncate(self._file.seek(0))
        self.hasher, self.count = hashlib.sha256(), 0

    def add(self, row: bytes) -> None:
        """Store a row with its estimates."""
        room = max(len(row), self._task.estimate_result_bytes(row))
        work_s = self._task.estimate_work(row) / ROW_WORK_PER_S
        self._file.write(_HEAD.pack(len(row), room, work_s) + row)
        self.hasher.update(row)
        self.count += 1

    def rows(self, part: PartEntry) -> list[bytes]:
        return [row for row, _, _ in islice(self._read(part.offset), part.rows)]

    def divide(
        self, workers: int, part_rows: int | None = None, usual_s: float = PART_S
    ) -> list[PartEntry]:
        """Make parts of equal work, equally many for each worker; or parts of `part_rows`."""
        left = sum(self._share(room, work_s, usual_s) for _, room, work_s in self._read(0))
        wanted = math.ceil(left / workers) * workers
        parts: list[PartEntry] = []
        start = end = rows = size = 0
        shares = part_s = 0.0
        for row, room, work_s in self._read(0):
            share = self._share(room, work_s, usual_s)
            is_due = not part_rows and shares + share / 2 > left / max(1, wanted - len(parts))
            is_full = rows in (part_rows, self._rows_max) or size + room > _BYTES_MAX
            if rows and (is_due or is_full):
                parts.append(PartEntry(start, rows, math.ceil(1000 * part_s)))
                start, left, rows, size, shares, part_s = end, left - shares, 0, 0, 0.0, 0.0
            end += _HEAD.size + len(row)
            rows, size, shares, part_s = rows + 1, size + room, shares + share, part_s + work_s
        return [*parts, PartEntry(start, rows, math.ceil(1000 * part_s))] if rows else []

    def _read(self, offset: int) -> Iterator[tuple[bytes, int, float]]:
        self._file.seek(offset)
        while head := self._file.read(_HEAD.size):
            size, room, work_s = _HEAD.unpack(head)
            yield self._file.read(size), room, work_s

    def _share(self, room: int, work_s: float, usual_s: float) -> float:
        """How much of a part a row fills."""
        by_work = min(work_s / usual_s, max(1 / AUDITED_ONE_ROW_OF, work_s / SLOW_PART_S))
        return min(1, max(by_work, room / _BYTES_MAX, 1 / self._rows_max))


def usual_part_s(workers: Sequence[BatchOffer]) -> float:
    """Choose the seconds of work in a part.

    It holds its place for some blocks, so short ones would leave many cores idle.
    Any of the workers may get it. So it fits the fewest cores, and half of the lowest cover.
    """
    cores = min((worker.cores for worker in workers), default=0)
    covered_s = min((worker.cover for worker in workers), default=0) / PRICE_PER_S
    return max(PART_S, min(PART_S * min(cores, CORES_MAX) / 2, covered_s / 2))


def _most_rows(task: RowTask) -> int:
    rows = PART_ROWS_MAX
    while rows > 1 and not task.takes_rows(rows):
        rows //= 2
    return rows

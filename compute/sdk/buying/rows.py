"""Keeps the rows of a batch in a temporary file, and divides them into parts."""

import hashlib
import math
import struct
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import islice
from typing import BinaryIO, Final

from compute.batch.api import ROW_WORK_PER_S, ChosenModel, image_work, result_bytes, row_work
from compute.sdk.buying.journal import PartEntry
from compute.sdk.buying.prices import PRICE_PER_S
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.parts import CHATS_MAX
from p2p_aios.ledger.compute.queries import BatchOffer
from p2p_aios.types.batches import (
    AUDITED_ONE_ROW_OF,
    PART_BYTES_MAX,
    PART_ROWS_MAX,
    BatchModel,
    BatchTask,
)
from p2p_aios.types.workload import check_evaluation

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
    def __init__(self, file: BinaryIO, chosen: ChosenModel) -> None:
        self._file, self._chosen, self._rows_max = file, chosen, _most_rows(chosen.model)
        self._image_work = image_work(chosen.image) if chosen.image else 0
        self.clear()

    def clear(self) -> None:
        self._file.truncate(self._file.seek(0))
        self.hasher, self.count = hashlib.sha256(), 0

    def add(self, row: bytes) -> None:
        room = max(len(row), result_bytes(self._chosen, row))
        work_s = (self._image_work or row_work(self._chosen.model, row)) / ROW_WORK_PER_S
        self._file.write(_HEAD.pack(len(row), room, work_s) + row)
        self.hasher.update(row)
        self.count += 1

    def rows(self, part: PartEntry) -> list[bytes]:
        return [row for row, _, _ in islice(self._read(part.offset), part.rows)]

    def divide(
        self, workers: int, part_rows: int | None = None, usual_s: float = PART_S
    ) -> list[PartEntry]:
        """Parts of equal work, and equally many for each worker; or parts of `part_rows`."""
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
    """A part holds its place for some blocks, so short ones would leave many cores idle.

    Any of the workers may get it. So it fits the fewest cores, and half of the lowest cover.
    """
    cores = min((worker.cores for worker in workers), default=0)
    covered_s = min((worker.cover for worker in workers), default=0) / PRICE_PER_S
    return max(PART_S, min(PART_S * min(cores, CORES_MAX) / 2, covered_s / 2))


def _most_rows(model: BatchModel) -> int:
    """That the chain accepts in a part."""
    rows = CHATS_MAX if model.task is BatchTask.CHAT else PART_ROWS_MAX
    while model.trained is not None and rows > 1:
        with suppress(Invalid):
            check_evaluation(model.trained.spec, rows)
            break
        rows //= 2
    return rows

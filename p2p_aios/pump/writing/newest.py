"""The newest row of each key, for a table that has grown with `--since`.

A row that changed between two runs is in the dataset twice, and later chunks are newer. All keys of
the table are held in memory, but no other columns.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from itertools import accumulate

import pyarrow as pa
import pyarrow.compute as pc

from p2p_aios.pump.dataset import DataChunk, DataTable, Omission


class NewestRows:
    """The rows of a table that no newer ones outdate."""

    def __init__(self, table: DataTable, read: Callable[[DataTable, DataChunk], pa.Table]) -> None:
        self._whole, self._read = table, read
        self._masks: Sequence[pa.ChunkedArray] = ()
        self.table = table
        """Its chunks count only these rows."""
        if table.grown_to and table.key and len(table.chunks) > 1:
            self._masks = find_newest(read(table, c).select(table.key) for c in table.chunks)
            counts = (pc.sum(mask, min_count=0).as_py() for mask in self._masks)
            pairs = zip(table.chunks, counts, strict=True)
            self.table = replace(table, chunks=tuple(replace(c, rows=rows) for c, rows in pairs))

    def read(self, number: int) -> pa.Table:
        """Those of a chunk."""
        rows = self._read(self._whole, self._whole.chunks[number])
        return rows.filter(self._masks[number]) if self._masks else rows

    @property
    def left_out(self) -> tuple[Omission, ...]:
        outdated = self._whole.rows - self.table.rows
        reason = f"{outdated} have a newer row with the same key"
        return (Omission("rows", self.table.title, reason),) if outdated else ()


def find_newest(keys: Iterable[pa.Table]) -> Sequence[pa.ChunkedArray]:
    """For each chunk, whether each of its rows is the newest. keys: the key columns of the chunks.

    Rows of one chunk never outdate each other. If they have the same key, the database says so.
    """
    numbered, sizes = [], []
    for number, chunk in enumerate(keys):
        names = [f"key{place}" for place in range(chunk.num_columns)]
        places = pa.arange(0, chunk.num_rows)
        chunks = pa.repeat(pa.scalar(number, pa.int32()), chunk.num_rows)
        numbered.append(pa.table([*chunk.columns, chunks, places], [*names, "chunk", "place"]))
        sizes.append(chunk.num_rows)
    rows = pa.concat_tables(numbered)
    latest = rows.group_by(names).aggregate([("chunk", "max")])
    ordered = rows.join(latest, names).sort_by([("chunk", "ascending"), ("place", "ascending")])
    # A key with NULL, which SQLite allows, equals no other.
    is_newest = pc.equal(ordered["chunk"], ordered["chunk_max"]).fill_null(True)
    starts = accumulate(sizes, initial=0)
    return [is_newest.slice(start, size) for start, size in zip(starts, sizes, strict=False)]

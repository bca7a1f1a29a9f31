"""Finds the rows that a growing dataset lacks, although their value is not higher than its own.

Such a row has the same date as the last one that was read, or its transaction ended late. No count
can show it, because other rows are changed and deleted meanwhile. So the source is compared with
the dataset, in two steps:

1. Of all earlier rows, only the key and the growing column. That tells the values of late rows.
2. Of the rows with these values, with the highest one or with NULL, all columns. A row can change
   twice on one day.

Rows are compared by hashes of 64 bits, which never leave this process.
"""

from collections.abc import Iterator, Sequence
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
from numpy.typing import NDArray

from p2p_aios.pump.chunk_store import ChunkStore
from p2p_aios.pump.growth import GrowingSource
from p2p_aios.pump.reading.sql import LITERAL
from p2p_aios.tables.dataset import DataChunk

LITERALS_MAX: Final = 1000
"""With more late values, all earlier rows are compared."""
_MIXER: Final = np.uint64(0x9E3779B97F4A7C15)
Hashes = NDArray[np.uint64]
Flags = NDArray[np.bool_]


class RowTally:
    """Rows that can each be matched once. A table without a key can have equal ones."""

    def __init__(self, hashes: Sequence[Hashes]) -> None:
        self._hashes = np.sort(np.concatenate([np.empty(0, np.uint64), *hashes]))
        self._matched = np.zeros(len(self._hashes) + 1, np.int64)
        """At the first of equal hashes: how many of them are used up."""

    def surplus(self, rows: pa.Table) -> Flags:
        """Which of these rows find no match."""
        hashes = _hash_rows(rows)
        order = np.argsort(hashes, kind="stable")
        asked = hashes[order]
        first, end = (np.searchsorted(self._hashes, asked, side) for side in ("left", "right"))
        turn = np.arange(len(asked)) - np.searchsorted(asked, asked)
        is_matched = first + self._matched[first] + turn < end
        np.add.at(self._matched, first[is_matched], 1)
        is_surplus = np.ones(len(asked), np.bool_)
        is_surplus[order[is_matched]] = False
        return is_surplus


def read_late_rows(
    source: GrowingSource,
    number: int,
    column: str,
    chunks: Sequence[DataChunk],
    chunk_store: ChunkStore,
) -> Iterator[pa.Table]:
    """The earlier rows of a table that these chunks lack. Raises as the source and the chunk
    store."""
    table = source.tables[number]
    marks = list(dict.fromkeys([*table.key, column]))
    held, values, is_newest = _survey(chunks, chunk_store, table.key, marks, column)
    late = _late_values(source, number, marks, RowTally(held))
    literals = [table.grown_from, *late] if len(late) <= LITERALS_MAX else None
    # The database decides which values are equal to these: it may ignore case, for example.
    pieces = source.read_earlier(number, [column], literals)
    doubted = np.concatenate([np.unique(_hash_rows(rows.select([column]))) for rows in pieces])
    known = []
    for chunk, hashes, flags in zip(chunks, values, is_newest, strict=True):
        if (is_doubted := flags & np.isin(hashes, doubted)).any():
            with pq.ParquetFile(chunk_store.fetch(chunk.cid)) as file:
                known.append(_hash_rows(file.read().filter(is_doubted)))
    tally, names = RowTally(known), [field.name for field in table.columns]
    for rows in source.read_earlier(number, names, literals):
        whole = rows.select(names)
        yield whole.filter(tally.surplus(whole))


def _survey(
    chunks: Sequence[DataChunk],
    chunk_store: ChunkStore,
    key: Sequence[str],
    marks: list[str],
    column: str,
) -> tuple[list[Hashes], list[Hashes], list[Flags]]:
    """For each chunk: the hashes of the marks of its newest rows, the hashes of `column` in all its
    rows, and which rows are the newest of their key."""
    held, values, keys, is_newest = [], [], [], []
    for chunk in chunks:
        rows = pq.ParquetFile(chunk_store.fetch(chunk.cid)).read(marks).select(marks)
        held.append(_hash_rows(rows))
        values.append(_hash_rows(rows.select([column])))
        keys.append(_hash_rows(rows.select(key)))
        # SQLite allows NULL in a primary key, in any number of rows.
        is_keyless = np.full(rows.num_rows, not key)
        for name in key:
            is_keyless |= rows[name].is_null().to_numpy()
        is_newest.append(is_keyless)
    if key and chunks:
        backwards = np.concatenate(keys)[::-1]
        is_last = np.zeros(len(backwards), np.bool_)
        is_last[np.unique(backwards, return_index=True)[1]] = True
        ends = np.cumsum([len(hashes) for hashes in keys])
        for flags, more in zip(is_newest, np.split(is_last[::-1], ends[:-1]), strict=True):
            flags |= more
    return [hashes[flags] for hashes, flags in zip(held, is_newest, strict=True)], values, is_newest


def _late_values(source: GrowingSource, number: int, marks: list[str], held: RowTally) -> list[str]:
    """As SQL literals. It stops when there are more than `LITERALS_MAX`."""
    late: set[str] = set()
    for rows in source.read_earlier(number, marks, None):
        late.update(rows[LITERAL].filter(held.surplus(rows.select(marks))).unique().to_pylist())
        if len(late) > LITERALS_MAX:
            break
    return sorted(late)


def _hash_rows(rows: pa.Table) -> Hashes:
    hashes = np.zeros(rows.num_rows, np.uint64)
    for column in rows.columns:
        cells = _as_bytes(column).to_numpy()
        hashes = hashes * _MIXER + np.fromiter(map(hash, cells), np.int64).view(np.uint64)
    return hashes


def _as_bytes(column: pa.ChunkedArray) -> pa.ChunkedArray:
    if pa.types.is_timestamp(column.type):
        column = column.cast(pa.int64())
    if "binary" not in str(column.type):
        column = column.cast(pa.string())
    return column.cast(pa.large_binary())

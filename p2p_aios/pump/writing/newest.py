"""The newest row of each key, for a table that has grown with `--since`.

A row that changed between two runs is in the dataset twice, and later chunks are newer. All keys of
the table are held in memory, but no other columns.
"""

from collections.abc import Iterable, Sequence
from itertools import accumulate

import pyarrow as pa
import pyarrow.compute as pc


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

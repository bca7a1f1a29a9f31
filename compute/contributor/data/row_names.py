"""Names by which the privacy budget finds a table again, after it was sorted or saved otherwise.

Each name is a band of MinHash (Broder, 1997) over the rows. Two tables that have the share J of all
their rows in common have a band in common with the chance J^4. So one of 16 is nearly sure from
80 % on, and hardly possible below 5 %.
"""

import zlib
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from compute.features import cells
from compute.privacy.accounts import DataNames
from p2p_aios.tables.names import column_key
from p2p_aios.tables.times import as_steps

BANDS: Final = 16
BAND_HASHES: Final = 4
DISTINCT_MIN: Final = 32

_Words = npt.NDArray[np.uint64]


def name_rows(table: pa.Table) -> DataNames:
    """The order of the columns does not count. A table whose rows mostly repeat gets no name,
    because tables of other people would have the same rows."""
    return name_parts([table])


def name_parts(parts: Iterable[pa.Table]) -> DataNames:
    """As `name_rows` for all these rows together."""
    seeds = mix_words(np.arange(BANDS * BAND_HASHES, dtype=np.uint64))
    least, hashes = ~np.zeros_like(seeds), bytearray()
    for rows in map(_hash_rows, filter(len, parts)):
        least = np.minimum(least, [mix_words(rows ^ seed).min() for seed in seeds])
        hashes += rows.tobytes()
    rows = np.frombuffer(hashes, np.uint64)
    rows.sort()
    if 1 + np.count_nonzero(rows[1:] != rows[:-1]) < max(DISTINCT_MIN, 0.9 * len(rows)):
        return frozenset()
    bands = least.reshape(BANDS, BAND_HASHES)
    return frozenset(f"rows:{int(np.bitwise_xor.reduce(band)):016x}" for band in bands)


def _hash_rows(table: pa.Table) -> _Words:
    rows = np.zeros(table.num_rows, np.uint64)
    for name, column in zip(table.column_names, table.columns, strict=True):
        with suppress(cells.CellUnfit):
            seed = np.uint64(zlib.crc32(column_key(name).encode()) << 32)
            rows += mix_words(_words_of(column) ^ seed)
    return rows


def _words_of(column: pa.ChunkedArray) -> _Words:
    """Equal for a value in all formats of files."""
    column = as_steps(column)  # Accounts of release 0.14.0 know periods as these.
    kind = column.type
    is_date = pa.types.is_date(kind) or pa.types.is_timestamp(kind)
    if is_date or pa.types.is_integer(kind) or pa.types.is_floating(kind):
        numbers = (cells.read_seconds if is_date else cells.read_numbers)(column, ())
        with np.errstate(over="ignore"):
            return np.nan_to_num(numbers).astype(np.float32).view(np.uint32).astype(np.uint64)
    distinct = cells.read_texts(column)
    words = [zlib.crc32(text.strip().casefold().encode()) for text in distinct.texts]
    return np.array(words, np.uint64)[distinct.indices]


def mix_words(words: _Words) -> _Words:
    """The output function of SplitMix64."""
    words = words + np.uint64(0x9E3779B97F4A7C15)
    words = (words ^ (words >> np.uint64(30))) * np.uint64(0xBF58476D1CE4E5B9)
    words = (words ^ (words >> np.uint64(27))) * np.uint64(0x94D049BB133111EB)
    return words ^ (words >> np.uint64(31))

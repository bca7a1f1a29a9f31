"""What a site counts in its columns to compare them, in one pass. A tally never leaves the site."""

from collections import Counter
from dataclasses import dataclass, field
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from compute.exact.quantize import Float64s, Int64s
from compute.features.cells import class_key, is_number, value_key
from compute.studies.algorithm import DataChecks
from compute.studies.rows import RowChunk, SiteRows, match_column, spell_level
from compute.studies.rules import LEVELS_MAX
from p2p_aios.tables import reader
from p2p_aios.tables.names import column_key

_NINES: Final = (9, -9, 99, -99, 999, -999, 9999, -9999, 99999, 999999)
_REFUSALS: Final = (-7, -8, -77, -88, 77, 88, 98, 777, 888, 997, 998, 7777, 8888, 9998)
"""Surveys have these for "refused" or "not applicable". Unknown, a 998 would also hide a 999."""
MISSING_CODES: Final = (0, -1, *_NINES, *_REFUSALS)
CODES_MAX: Final = 10
"""Numbers with at most so many values can be categories."""
OCTAVE: Final = 8
SIZES: Final = 48 * OCTAVE
"""Absolute values are counted in eight bins for each doubling, from 2^-16 to 2^32."""
_EDGES: Final = np.exp2(np.arange(1, SIZES) / OCTAVE - 16)
_TRUTHS: Final = {"false": "0", "true": "1"}
_EVENTS: Final = _TRUTHS | {"no": "0", "yes": "1"}


@dataclass(slots=True)
class ColumnTally:
    count: int = 0
    """The rows with a value."""
    levels: Counter[str] | None = field(default_factory=Counter)
    """None if there are too many."""
    coded: Counter[int] = field(default_factory=Counter)
    """The rows with each of `MISSING_CODES`. The next fields are about all other numbers."""
    sizes: Int64s = field(default_factory=lambda: np.zeros(SIZES, np.int64))
    negative: int = 0
    sum: float = 0.0
    squares: float = 0.0

    @property
    def varies(self) -> bool:
        return self.levels is None or len(self.levels) > 1

    def size_at(self, percent: int) -> int:
        """Find the bin of a percentile."""
        return int(self.sizes.cumsum().searchsorted(self.sizes.sum() * percent // 100, "right"))

    def add(self, other: "ColumnTally") -> None:
        self.count += other.count
        self.coded += other.coded
        self.sizes += other.sizes
        self.negative += other.negative
        self.sum += other.sum
        self.squares += other.squares
        if self.levels is None or other.levels is None:
            self.levels = None
        else:
            self.levels += other.levels
            if len(self.levels) > (CODES_MAX if self.sizes.any() else LEVELS_MAX):
                self.levels = None


def size_of(value: float) -> int:
    """Find the bin of a positive number."""
    return int(_EDGES.searchsorted(value, "right"))


def tally_columns(
    rows: SiteRows, columns: tuple[str, ...], checks: DataChecks
) -> list[ColumnTally]:
    """Count the columns, or recall them from an earlier step."""
    if (key := (ColumnTally, columns, checks)) not in rows.memo:
        totals = [ColumnTally() for _ in columns]
        for parts in rows.chunks.map(lambda chunk: _tally_chunk(chunk, columns, checks)):
            for total, part in zip(totals, parts, strict=True):
                total.add(part)
        rows.memo[key] = totals
    tallies: list[ColumnTally] = rows.memo[key]
    return tallies


def _tally_chunk(
    chunk: RowChunk, columns: tuple[str, ...], checks: DataChecks
) -> list[ColumnTally]:
    held = dict(zip(chunk.table.column_names, chunk.table.columns, strict=True))
    gaps = {"", *map(value_key, checks.missing)}
    numeric_gaps = [float(gap) for gap in gaps if is_number(gap)]
    tallies = []
    for column in columns:
        cells = held.get(match_column(column, held), pa.nulls(0))
        if pa.types.is_dictionary(cells.type):
            cells = cells.cast(cells.type.value_type)
        if reader.is_number(cells.type):
            values = cells.cast(pa.float64(), safe=False).to_numpy()
            is_known = np.isfinite(values) & ~np.isin(values, numeric_gaps)
            tallies.append(_tally_numbers(values[is_known]))
        elif cells.type in (pa.string(), pa.large_string()):
            tallies.append(_tally_texts(cells, gaps, column, checks))
        else:
            tallies.append(ColumnTally())
    return tallies


def _tally_numbers(values: Float64s) -> ColumnTally:
    numbers, rows = np.unique(values, return_counts=True)
    levels = None
    if len(numbers) <= CODES_MAX:
        levels = Counter[str]()
        for number, count in zip(numbers.tolist(), rows.tolist(), strict=True):
            # The 0.1 of a float32 is the 0.1 of a CSV file.
            levels[spell_level(number if number.is_integer() else float(f"{number:.6g}"))] += count
    is_code = np.isin(numbers, MISSING_CODES)
    coded = Counter(dict(zip(map(int, numbers[is_code]), rows[is_code].tolist(), strict=True)))
    numbers, rows = numbers[~is_code].clip(-1e100, 1e100), rows[~is_code]
    sizes = np.bincount(_EDGES.searchsorted(np.abs(numbers), "right"), rows, SIZES)
    return ColumnTally(
        len(values),
        levels,
        coded,
        sizes.astype(np.int64),
        negative=int(rows[numbers < 0].sum()),
        sum=float((rows * numbers).sum()),
        squares=float((rows * numbers**2).sum()),
    )


def _tally_texts(
    cells: pa.ChunkedArray, gaps: set[str], column: str, checks: DataChecks
) -> ColumnTally:
    texts, rows = pc.value_counts(cells.drop_null()).flatten()
    if len(texts) > LEVELS_MAX:
        return ColumnTally(len(cells) - cells.null_count, None)
    synonyms = _EVENTS if column == checks.event else _TRUTHS
    key_of = class_key if column_key(column) == column_key(checks.label or "") else value_key
    levels = Counter[str]()
    for text, count in zip(texts.to_pylist(), rows.to_pylist(), strict=True):
        if value_key(text) not in gaps:
            key = key_of(text)
            levels[synonyms.get(key, key)] += count
    return ColumnTally(levels.total(), levels)

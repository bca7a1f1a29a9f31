"""Center, scale and quantile bins of a column, from counts on ever finer grids.

The first grid has a cell for each power of two, so it needs no knowledge of the column. Each later
one divides the crowded cells. A cell with few rows, such as that of an outlier, is never divided.
"""

import math
from dataclasses import dataclass
from typing import Final

import numpy as np

from compute.exact.quantize import Float64s, Int64s
from compute.features.api import TAIL, ScaledColumn
from compute.studies.algorithm import Asking
from compute.studies.training.counting import RowScope, SiteTable
from compute.studies.training.profiles import ColumnProfile
from compute.studies.training.table import CUTS_MAX

GRID_CELLS: Final = 2048
REFINEMENTS_MAX: Final = 5
REACH_MAX: Final = 100
"""For the scale, no value is further from the middle 80 % than so many times their range."""
_POWERS: Final = np.ldexp(1.0, np.arange(-100, 101))


@dataclass(frozen=True, slots=True)
class ValueGrid:
    """The cells that have rows, in ascending order. Their lower edges stand for their values."""

    lows: Float64s
    highs: Float64s
    counts: Int64s
    gaps: int

    def inner_range(self, tail: int) -> tuple[float, float]:
        """The values at this rank, from 1, from each end."""
        ends = self.counts.cumsum()
        low, high = self.lows[np.searchsorted(ends, [tail, ends[-1] + 1 - tail])].tolist()
        return low, high

    def varies(self, least: int) -> bool:
        ends = self.counts.cumsum()
        return bool(((ends >= least) & (self.counts.sum() - ends >= least)).any())

    def moments(self, least: int) -> tuple[float, float]:
        """The winsorised mean and standard deviation."""
        if not self.varies(least):
            return 0.0, 1.0
        rows = int(self.counts.sum())
        low, high = self.inner_range(max(least, int(rows * TAIL)))
        low, high = (low, high) if low < high else self.inner_range(least)
        first, last = self.inner_range(1 + rows // 10)
        reach = REACH_MAX * (last - first) or math.inf
        values = self.lows.clip(max(low, first - reach), min(high, last + reach))
        mean = math.fsum(values * self.counts) / rows
        return mean, math.sqrt(math.fsum(np.square(values - mean) * self.counts) / rows)

    def cuts(self, least: int) -> Float64s:
        """Midway between cells."""
        size = _size_bins(self.counts, least)
        while len(starts := join_cells(self.counts, least, size)) > CUTS_MAX:
            size += 1 + size // 16
        return (self.highs[starts - 1] + self.lows[starts]) / 2


def find_grid(
    use: ScaledColumn, column: ColumnProfile, scope: RowScope, least: int
) -> Asking[ValueGrid]:
    edges = np.concatenate([-_POWERS[::-1], [0], _POWERS])
    total = yield from scope.count(len(edges), _count_cells, use, edges[:-1], edges[1:])
    lows, highs, counts = edges[:-1], edges[1:], total[1:]
    rows, is_whole = int(counts.sum()), not (column.fractions or use.notation)
    enough = min(column.distinct // 2, CUTS_MAX, rows // least // 2)
    for refinement in range(REFINEMENTS_MAX):
        is_crowded = (counts >= max(2 * least, _size_bins(counts, least) // 2)) & (lows != 0)
        is_crowded &= highs - lows > np.maximum(np.abs(lows) / (1 << 52), is_whole)
        is_fine = refinement > 1 and np.count_nonzero(counts) > enough
        if is_fine or not is_crowded.any():
            break
        # Powers of two keep whole numbers on the edges.
        shares = counts[is_crowded] * min(GRID_CELLS, 256 + rows) // counts[is_crowded].sum()
        parts = np.minimum(counts, 1)
        parts[is_crowded] = 1 << np.maximum(1, np.frexp(shares)[1] - 1)
        cell = np.repeat(np.arange(len(parts)), parts)
        place = np.arange(len(cell)) - (parts.cumsum() - parts)[cell]
        width, is_new = (highs - lows)[cell] / parts[cell], is_crowded[cell]
        lows, highs = lows[cell] + place * width, lows[cell] + (place + 1) * width
        asked, counts = (use, lows[is_new], highs[is_new]), counts[cell]
        counts[is_new] = (yield from scope.count(1 + int(is_new.sum()), _count_cells, *asked))[1:]
    highs = np.maximum(lows, highs - is_whole)
    return ValueGrid(lows[counts > 0], highs[counts > 0], counts[counts > 0], int(total[0]))


def join_cells(counts: Int64s, least: int, size: int = 0) -> Int64s:
    """The cells at which later bins begin. Each has about `size` rows, and at least `least`."""
    starts, held, rest = [], 0, int(counts.sum())
    for place, count in enumerate(counts.tolist()):
        if held + count // 2 >= size and held >= least <= rest:
            starts.append(place)
            held = 0
        held, rest = held + count, rest - count
    return np.array(starts, np.int64)


def _size_bins(counts: Int64s, least: int) -> int:
    """A frequent value takes one bin, and leaves the rest to others."""
    size = int(counts.sum())
    for _ in range(20):
        size = max(least, -(-int(np.minimum(counts, size).sum()) // CUTS_MAX))
    return size


def _count_cells(site: SiteTable, use: ScaledColumn, lows: Float64s, highs: Float64s) -> Int64s:
    values = site.once(_sort_values, use)
    gaps = len(values) - np.searchsorted(values, np.inf)
    return np.append(gaps, np.searchsorted(values, highs) - np.searchsorted(values, lows))


def _sort_values(site: SiteTable, use: ScaledColumn) -> Float64s:
    return np.sort(site.values(use).clip(-1e30, 1e30))

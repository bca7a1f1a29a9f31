"""Exact order statistics, from counts on ever finer grids.

Mean and variance bound the value at each rank (Chebyshev's inequality). Each step divides its
interval, until check sums as in `levels` show that only one value is left. Most cuts are evenly
spaced, which usually ends in three to six steps. The others divide the bit patterns of the floats
into eighths, which ends for any data.
"""

import math
import struct
from bisect import bisect_right
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from fractions import Fraction
from typing import Final

import numpy as np

from compute.studies.algorithm import COUNT_BITS, Asking
from compute.studies.descriptive.moments import Grouping, Moments, pool_moments
from compute.studies.distributions import to_decimal
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows

QUANTILE_STEPS_MAX: Final = 24
_EVEN_CUTS, _BIT_CUTS, _CHECKS = 80, 8, 5
_CUTS: Final = _EVEN_CUTS + _BIT_CUTS

GroupSet = tuple[int, ...]
"""Places of groups whose rows are taken together."""


def is_quantile_allowed(count: int, share: Fraction, cell_min: int) -> bool:
    """Whether at least `cell_min` rows lie on each side of the values that it is made of."""
    return cell_min <= (count - 1) * share <= count - 1 - cell_min


def interpolate(place: Fraction, low: float, high: float) -> Fraction:
    return Fraction(low) + place % 1 * (Fraction(high) - Fraction(low))


def search_ranks(
    column: str,
    grouping: Grouping,
    moments: Sequence[Moments],
    wanted: Mapping[GroupSet, Sequence[int]],
) -> Asking[dict[tuple[GroupSet, int], float]]:
    """wanted: ranks from 0, among the values that are not missing. moments: of each group."""
    searches = {
        (groups, *_bounds(pool_moments([moments[group] for group in groups]), ranks)): list(ranks)
        for groups, ranks in wanted.items()
        if ranks
    }
    values = {}
    while asked := searches:
        total, searches = (yield CountBelow(column, grouping, tuple(asked))), {}
        for place, ((groups, low, high), ranks) in enumerate(asked.items()):
            sums = total[place :: len(asked)]
            below, (*limbs, squares) = sums[:_CUTS], sums[_CUTS:]
            count, cuts = below[-1] - below[0], _cuts(low, high)
            for rank in ranks:
                if count * squares == sum(limb**2 for limb in limbs):
                    bits = b"".join((limb // count).to_bytes(2, "little") for limb in limbs)
                    values[groups, rank] = struct.unpack("<d", bits)[0]
                else:
                    above = bisect_right(below, rank)
                    searches.setdefault((groups, cuts[above - 1], cuts[above]), []).append(rank)
    return values


@dataclass(frozen=True, slots=True)
class CountBelow:
    """For each interval the rows below its cuts, and check sums of the bits of its values."""

    TAG = "CountBelow"

    column: str
    grouping: Grouping
    intervals: tuple[tuple[GroupSet, float, float], ...]

    @property
    def layout(self) -> SumLayout:
        return ((_CUTS * len(self.intervals), COUNT_BITS), (_CHECKS * len(self.intervals), 80))

    def measure(self, rows: SiteRows) -> list[int]:
        grids = [(groups, np.array(_cuts(low, high))) for groups, low, high in self.intervals]

        def count(chunk: RowChunk) -> list[int]:
            values, places = chunk.numbers(self.column) + 0.0, self.grouping.places(chunk)
            ordered = {groups: np.sort(values[np.isin(places, groups)]) for groups in dict(grids)}
            sums = []
            for groups, cuts in grids:
                below = np.searchsorted(ordered[groups], cuts)
                inside = ordered[groups][below[0] : below[-1]].astype("<f8")
                limbs = inside.view("<u2").reshape(-1, 4).astype(np.int64)
                sums.append(np.hstack([below, limbs.sum(axis=0), (limbs**2).sum()]))
            return list(np.transpose(sums).ravel().tolist())

        return rows.add(count)


def _bounds(moments: Moments, ranks: Sequence[int]) -> tuple[float, float]:
    tail = min(min(ranks) + 1, moments.count - max(ranks))
    mean = to_decimal(moments.mean)
    reach = moments.deviation * (Decimal(moments.count) / tail).sqrt()
    return float(mean - reach), math.nextafter(float(mean + reach), math.inf)


def _cuts(low: float, high: float) -> list[float]:
    """The cuts, with both ends. Basic arithmetic gives the same floats on every machine."""
    cuts = [low + (high - low) * cut / _EVEN_CUTS for cut in range(1, _EVEN_CUTS)]
    first, last = (
        int.from_bytes(struct.pack(">d", abs(end))) * (-1 if end < 0 else 1) for end in (low, high)
    )
    for cut in range(1, _BIT_CUTS):
        bits = first + (last - first) * cut // _BIT_CUTS
        cuts.append(math.copysign(struct.unpack(">d", abs(bits).to_bytes(8))[0], bits))
    return [low, *sorted(cut if low < cut < high else low for cut in cuts), high]

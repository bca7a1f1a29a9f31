"""The rank tests of Mann and Whitney, and of Kruskal and Wallis, with the correction for ties.

The counts of a score give exact ranks. Exact ranks of a measurement would show all its values to
the sites. So they count their rows in narrow bins, without the groups, and then add the ranks of
these bins for each group. The rows of one bin count as tied. The bins do not depend on who is in
which group, so the test keeps its level.
"""

import math
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from fractions import Fraction
from itertools import accumulate, pairwise
from operator import mul
from typing import Final

import numpy as np

from compute.studies.algorithm import COUNT_BITS, Asking
from compute.studies.descriptive.moments import Grouping
from compute.studies.descriptive.quantiles import GroupSet
from compute.studies.descriptive.significance import CountTable, Significance, level_totals
from compute.studies.distributions import chi2_p
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows

_DIVISIONS_MAX: Final = 5
RANK_STEPS_MAX: Final = _DIVISIONS_MAX + 1
_FIRST_BINS: Final = 64
"""These are about as fine as the first grid of the search for quartiles."""
_STEP_BINS_MAX: Final = 1000

Span = tuple[float, float]
"""The lower end belongs to it, and the upper one does not."""


@dataclass(frozen=True, slots=True)
class GroupRanks:
    sizes: Sequence[int]
    doubled_sums: Sequence[int]
    """Twice the sum of each group's ranks, which is a whole number."""
    ties: Sequence[int]
    """The rows that share each rank."""


@dataclass(frozen=True, slots=True)
class RankScale:
    """Spreads all numbers over the positions from −1 to 1. ±½ stands for `middle` ± `reach`."""

    middle: float
    reach: float

    def value_at(self, position: float) -> float:
        if abs(position) >= 1:
            return math.copysign(math.inf, position)
        return self.middle + min(self.reach, sys.float_info.max) * (position / (1 - abs(position)))


def compare_ranks(ranks: GroupRanks) -> Significance | None:
    """As R's `wilcox.test(exact = FALSE)` for two groups, and as `kruskal.test` for more."""
    sizes, rows = ranks.sizes, sum(ranks.sizes)
    variance = Fraction(rows**3 - sum(tied**3 for tied in ranks.ties), 12 * (rows - 1))
    if not variance:
        return None
    excesses = [
        Fraction(doubled - size * (rows + 1), 2)
        for doubled, size in zip(ranks.doubled_sums, sizes, strict=True)
    ]
    if len(sizes) == 2:
        pairs = sizes[0] * sizes[1]
        corrected = max(abs(excesses[0]) - Fraction(1, 2), Fraction(0))
        p = chi2_p(corrected**2 * rows / (pairs * variance), 1)
        return Significance(p, excesses[0] + Fraction(pairs, 2))
    between = sum(excess**2 / size for excess, size in zip(excesses, sizes, strict=True))
    statistic, df = between / variance, len(sizes) - 1
    return Significance(chi2_p(statistic, df), statistic, df)


def rank_levels(table: CountTable) -> GroupRanks:
    """Rank the rows of a table whose levels are in ascending order."""
    ties = level_totals(table)
    ranks = _doubled_ranks(ties)
    sums = [sum(map(mul, counts, ranks)) for counts in table]
    return GroupRanks([sum(counts) for counts in table], sums, ties)


def rank_in_bins(
    column: str, grouping: Grouping, sizes: dict[int, int], scale: RankScale, cell_min: int
) -> Asking[GroupRanks]:
    """Rank a measurement. A bin is divided only into parts with `cell_min` rows on average.

    sizes: the place of each group to compare, and the count of its values.
    """
    groups, rows = tuple(sizes), sum(sizes.values())
    usual = max(cell_min, rows // _STEP_BINS_MAX + 1)
    asked = [(-1.0, -0.5), *_divide((-0.5, 0.5), _FIRST_BINS), (0.5, 1.0)]
    bins: dict[Span, int] = {}
    crowded: list[Span] = []
    for _ in range(_DIVISIONS_MAX):
        ends = tuple((scale.value_at(low), scale.value_at(high)) for low, high in asked)
        counts = yield CountBetween(column, grouping, groups, ends)
        for span in crowded:
            del bins[span]
        bins |= {span: count for span, count in zip(asked, counts, strict=True) if count}
        if min(counts) < 0 or sum(bins.values()) != rows:  # They could ask for millions of bins.
            raise ValueError("no rows give these counts")
        crowded = [span for span, count in bins.items() if count >= 2 * usual]
        asked = [part for span in crowded for part in _divide(span, bins[span] // usual)]
        if not asked:
            break
    spans = sorted(bins)
    edges = tuple(scale.value_at(low) for low, _ in spans[1:])
    ties = [bins[span] for span in spans]
    sums = yield AddRanks(column, grouping, groups, edges, _doubled_ranks(ties))
    return GroupRanks(list(sizes.values()), sums, ties)


def _divide(span: Span, parts: int) -> list[Span]:
    low, high = span
    cuts = (low + (high - low) * part / parts for part in range(1, parts))
    return list(pairwise([low, *cuts, high]))


def _doubled_ranks(ties: Sequence[int]) -> tuple[int, ...]:
    return tuple(below + 1 + last for below, last in pairwise(accumulate(ties, initial=0)))


@dataclass(frozen=True, slots=True)
class CountBetween:
    """The values in each span, of all these groups together."""

    TAG = "CountBetween"

    column: str
    grouping: Grouping
    groups: GroupSet
    spans: tuple[Span, ...]

    @property
    def layout(self) -> SumLayout:
        return ((len(self.spans), COUNT_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        return rows.add(self._count)

    def _count(self, chunk: RowChunk) -> list[int]:
        is_compared = np.isin(self.grouping.places(chunk), self.groups)
        values = np.sort(chunk.numbers(self.column)[is_compared])
        starts, stops = np.searchsorted(values, np.array(self.spans)).T
        return list(stops - starts)


@dataclass(frozen=True, slots=True)
class AddRanks:
    """For each group, the sum of the ranks of the bins in which its values lie."""

    TAG = "AddRanks"

    column: str
    grouping: Grouping
    groups: GroupSet
    edges: tuple[float, ...]
    ranks: tuple[int, ...]

    @property
    def layout(self) -> SumLayout:
        return ((len(self.groups), 2 * COUNT_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        return rows.add(self._add)

    def _add(self, chunk: RowChunk) -> list[int]:
        values, places = chunk.numbers(self.column), self.grouping.places(chunk)
        ranks = np.array(self.ranks, np.int64)[np.searchsorted(self.edges, values, "right")]
        ranks[np.isnan(values)] = 0
        return [int(ranks[places == group].sum()) for group in self.groups]

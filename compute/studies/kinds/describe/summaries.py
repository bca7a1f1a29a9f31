"""The figures of one column, overall and in groups, after the disclosure rules."""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from decimal import Decimal
from fractions import Fraction
from typing import Final

import numpy as np

from compute.exact.quantize import Int64s
from compute.studies.algorithm import COUNT_BITS, Asking, together
from compute.studies.descriptive.moments import Grouping, Moments, pool_moments
from compute.studies.descriptive.quantiles import (
    GroupSet,
    interpolate,
    is_quantile_allowed,
    search_ranks,
)
from compute.studies.descriptive.suppression import (
    bound_small,
    hide_cells,
    hide_moments,
    is_small,
    merge_sparse,
    pool_small,
)
from compute.studies.distributions import round_step
from compute.studies.result import Figure
from compute.studies.ring import SumLayout
from compute.studies.rows import MISSING, UNLISTED, RowChunk, SiteRows

ALL, OTHER = "(all)", "(other)"
BINS_MAX: Final = 20
_QUARTILES: Final = {"q1": Fraction(1, 4), "median": Fraction(1, 2), "q3": Fraction(3, 4)}

FigureRow = dict[str, Figure]
"""A row of a table. What it lacks is hidden."""


@dataclass(frozen=True, slots=True)
class CountCells:
    """For each group: the sites with values, then the rows in each bin, or of each level and of
    all other values."""

    TAG = "CountCells"

    column: str
    grouping: Grouping
    levels: tuple[str, ...] = ()
    edges: tuple[float, ...] = ()

    @property
    def layout(self) -> SumLayout:
        return (((2 + len(self.levels or self.edges)) * len(self.grouping), COUNT_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        counts, groups = rows.add(self._count), len(self.grouping)
        return [*(any(counts[group::groups]) for group in range(groups)), *counts]

    def table(self) -> Asking[list[list[int]]]:
        total, groups = (yield self), len(self.grouping)
        return [total[at : at + groups] for at in range(0, len(total), groups)]

    def _count(self, chunk: RowChunk) -> Int64s:
        if self.edges:
            values = chunk.numbers(self.column)
            bins = np.where(np.isnan(values), MISSING, np.searchsorted(self.edges, values, "right"))
        elif self.levels or self.column not in chunk.table.column_names:
            bins = chunk.codes(self.column, self.levels)
            bins[bins == UNLISTED] = len(self.levels)
        else:
            bins = chunk.table[self.column].is_null().to_numpy() * MISSING
        cells = (bins * len(self.grouping) + self.grouping.places(chunk))[bins != MISSING]
        return np.bincount(cells, minlength=self.layout[0][0] - len(self.grouping))


@dataclass(frozen=True, slots=True)
class GroupedColumn:
    column: str
    grouping: Grouping
    shown: dict[str, GroupSet]
    """`ALL`, and each group whose figures may be shown."""
    parts: list[GroupSet]
    """What subtraction tells apart: each group that is shown, and all hidden ones together."""
    cell_min: int

    def categories(
        self, levels: Sequence[str], table: list[list[int]], has_bounds: bool
    ) -> dict[str, dict[str, FigureRow]]:
        """Count by group and level. The last row of `table` has the rare values.

        has_bounds: whether a level that covers a few rare rows keeps its name, and gets bounds.
        """
        cells, names = self._by_part(table), [*map(printed_name, levels), OTHER]
        totals = list(map(sum, cells))
        cover = bound_small(totals, self.cell_min) if has_bounds else None
        covering, low, high = cover or ([], 0, 0)
        pooled = pool_small(totals, self.cell_min, [*covering, len(levels)])
        rows = {name: cells[n] for n, name in enumerate(names) if n not in pooled}
        rows[OTHER] = [sum(column) for column in zip(*(cells[n] for n in pooled), strict=True)]
        rows = {level: row for level, row in rows.items() if any(row)}
        safe = dict(zip(rows, hide_cells([*rows.values()], self.cell_min), strict=True))
        shown = {}
        for name, groups in self.shown.items():
            counts = {
                level: sum(row) if name == ALL else safe[level][self.parts.index(groups)]
                for level, row in rows.items()
            }
            figures: dict[str, FigureRow] = {level: {"count": n} for level, n in counts.items()}
            if covering:
                common, figures[OTHER] = _between(low, high), _between(1, self.cell_min - 1)
                if name != ALL:
                    common, figures[OTHER] = self._divide_cover(counts[OTHER], len(covering))
                figures |= {names[place]: common for place in covering}
            shown[name] = {level: figures[level] for level in names if level in figures}
        return shown

    def _divide_cover(self, rows: int | None, levels: int) -> tuple[FigureRow, FigureRow]:
        """Bound a group's rows of a covering level, and its rare rows, from their sum alone."""
        if not rows:
            return {"count": rows}, {"count": rows}
        rare_max = self.cell_min - 1
        return _between(rows - rare_max, rows) if levels == 1 else {}, _between(0, rare_max)

    def scores(
        self, moments: list[Moments], table: list[list[int]]
    ) -> Asking[dict[str, FigureRow]]:
        """Summarise numbers with few values, in place of their counts in `table`.

        They get no histogram: together with the mean, it would divide its merged bins again.
        """
        figures, _ = yield from self.numbers(moments, has_histogram=False)
        counts, parts = [*zip(*self._by_part(table), strict=True)], [*self.parts, self.shown[ALL]]
        for equations, keys in ((2, ("mean", "std")), (3, ("std",))):
            hidden = [parts[place] for place in hide_moments(counts, equations, self.cell_min)]
            for name, groups in self.shown.items():
                if groups in hidden:
                    figures[name] |= dict.fromkeys(keys)
        return figures

    def numbers(
        self, moments: list[Moments], has_histogram: bool
    ) -> Asking[tuple[dict[str, FigureRow], list[FigureRow]]]:
        """The figures of each group, and the bins of the histograms."""
        pooled = {part: pool_moments([moments[g] for g in part]) for part in self.shown.values()}
        places = {
            groups: {
                name: (own.count - 1) * share
                for name, share in _QUARTILES.items()
                if is_quantile_allowed(own.count, share, self.cell_min)
            }
            for groups, own in pooled.items()
        }
        ranks = {
            groups: [f(place) for place in own.values() for f in (math.floor, math.ceil)]
            for groups, own in places.items()
        }
        everybody = self.shown[ALL]
        ranks[everybody].append(middle := pooled[everybody].count // 2)
        values = yield from search_ranks(self.column, self.grouping, moments, ranks)
        figures = {
            groups: {
                name: float(interpolate(p, values[groups, int(p)], values[groups, math.ceil(p)]))
                for name, p in own.items()
            }
            for groups, own in places.items()
        }
        bins: list[FigureRow] = []
        exposed: list[GroupSet] = []
        if has_histogram:
            medians = {groups: own["median"] for groups, own in figures.items() if own}
            bins, exposed = yield from together(
                self._histograms(_round_edges(figures[everybody], pooled[everybody])),
                self._exposed(values[everybody, middle], medians),
            )
        for groups, own in pooled.items():
            if own.count and groups not in exposed:
                figures[groups]["mean"] = float(own.mean)
                if own.count > 1 and math.isfinite(own.deviation):
                    figures[groups]["std"] = float(own.deviation)
        return {name: {**figures[groups]} for name, groups in self.shown.items()}, bins

    def _exposed(self, usual: float, medians: dict[GroupSet, float]) -> Asking[list[GroupSet]]:
        """If all values but one or two equal the median, mean and deviation show these."""
        middles = [medians.get(part, usual) for part in self.parts]
        edges = tuple(sorted({e for x in middles for e in (x, math.nextafter(x, math.inf))}))
        _, *table = yield from CountCells(self.column, self.grouping, (), edges).table()
        bins = zip(middles, *self._by_part(table), strict=True)
        unusual = [sum(counts) - counts[edges.index(middle) + 1] for middle, *counts in bins]
        parts = [self.parts[place] for place in pool_small(unusual, self.cell_min)]
        return [*parts, self.shown[ALL]] if is_small(sum(unusual), self.cell_min) else parts

    def _histograms(self, edges: tuple[float, ...]) -> Asking[list[FigureRow]]:
        """The groups share their bins, and each of these is a run of the overall bins."""
        _, *table = yield from CountCells(self.column, self.grouping, (), edges).table()
        ends, bins = [None, *edges, None], list[FigureRow]()
        for name, groups in self.shown.items():
            cells = self._by_part(table)
            runs = merge_sparse([[sum(c)] for c in cells] if name == ALL else cells, self.cell_min)
            table = [[*map(sum, zip(*table[run.start : run.stop], strict=True))] for run in runs]
            ends = [*(ends[run.start] for run in runs), None]
            bins += (
                {"group": name, "low": low, "high": high, "count": sum(row[g] for g in groups)}
                for row, low, high in zip(table, ends, ends[1:], strict=False)
                if len(runs) > 1
            )
        return bins

    def _by_part(self, table: list[list[int]]) -> list[list[int]]:
        return [[sum(row[group] for group in part) for part in self.parts] for row in table]


def printed_name(level: str) -> str:
    """A value that looks like `ALL` or `OTHER` gets quotes."""
    return f"'{level}'" if level.strip("'") in (ALL, OTHER) else level


def _between(low: int, high: int) -> FigureRow:
    return {"count_min": low, "count_max": high}


def _round_edges(quartiles: dict[str, float], moments: Moments) -> tuple[float, ...]:
    """Edges of bins follow from shown figures, never from the smallest or largest value."""
    low, high = (Decimal(quartiles.get(name, 0)) for name in ("q1", "q3"))
    middle, reach = (low + high) / 2, 2 * (high - low)
    if not reach:
        middle, reach = Decimal(float(moments.mean)), 3 * moments.deviation or Decimal(1)
    width = round_step(2 * reach / BINS_MAX)
    steps = range(math.ceil((middle - reach) / width), math.ceil((middle + reach) / width))
    return tuple(filter(math.isfinite, (float(step * width) for step in steps)))

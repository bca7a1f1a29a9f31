"""The AUC from sums of ranks (Mann and Whitney 1947), so that no bin shows one row's label.

1. The log odds are divided into narrow bins, whose rows are counted without their labels.
2. Neighbouring bins are joined into wide ones, and only there the classes are counted. A narrow
   bin with enough rows gets the mean and the spread of its scores.
3. From these, each site estimates the ranks of its rows among all, and sends four sums.

Only the order within a narrow bin is estimated. Equal scores get equal ranks.
"""

from collections.abc import Generator, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from itertools import accumulate, pairwise
from math import ceil, isqrt, sqrt
from operator import mul
from typing import Any, Final, NamedTuple, cast

import numpy as np

from compute.exact.quantize import ONE, Float64s, Int64s
from compute.studies.algorithm import COUNT_BITS, Asking, JointQuestion, ask, relay, together
from compute.studies.ring import SumLayout
from compute.studies.rows import SiteRows
from compute.studies.scoring.questions import ScoredBatch, ScoreQuestion, ScoreSource
from compute.studies.scoring.ranking import Ranking, ScoreBin

WIDE_ROWS_MIN: Final = 20
"""The least rows of a bin in which labels are counted, unless all rows are fewer."""
_NARROW_ROWS: Final = 8
_NARROW_BINS: Final = 500
"""A narrow bin should have so many rows, or more if there would be more bins than this."""
_SPREAD_ROWS_MIN: Final = 4
_PARTS_MAX: Final = 128
_DIVISIONS_MAX: Final = 8
_POSITIONS: Final = 1 << 16
_UNIT: Final = 1 << 40
"""Stands for 1 in a sum of shares."""
_ALL_SCORES: Final = range(-(1 << 31), 1 << 31)


class NarrowBin(NamedTuple):
    scores: range
    rows: int


def rank_classes(
    places: Iterable[int], rows: int, cell_min: int, source: ScoreSource
) -> Asking[dict[int, Ranking]]:
    """Rank the rows by the score of each of these classes."""
    parts: dict[int, Any] = {place: _rank(place, rows, cell_min) for place in places}
    asking = relay(together(*parts.values()), lambda joint: ask(InOnePass(joint, source)))
    return dict(zip(parts, (yield from asking), strict=True))


def is_rough(rows: int, cell_min: int) -> bool:
    """Tell whether there are so few narrow bins that the AUC can be off by 0.1."""
    return rows < 3 * _usual_rows(rows, cell_min)


def _usual_rows(rows: int, cell_min: int) -> int:
    return max(_NARROW_ROWS, 2 * cell_min, rows // _NARROW_BINS)


def _rank(place: int, rows: int, cell_min: int) -> Generator[Any, list[int], Ranking]:
    narrow = yield from _find_narrow_bins(place, rows, cell_min)
    runs = _join(narrow, max(WIDE_ROWS_MIN, cell_min, isqrt(rows)))
    grid = ScoreGrid(
        place,
        tuple(part.scores.start for part in narrow),
        tuple(part.scores.stop for part in narrow),
        tuple(number for number, run in enumerate(runs) for _ in run),
    )
    is_full = tuple(part.rows >= max(_SPREAD_ROWS_MIN, cell_min) for part in narrow)
    sums = iter((yield SurveyBins(grid, is_full)))
    wide = [
        ScoreBin(range(run[0].scores.start, run[-1].scores.stop), next(sums), next(sums))
        for run in runs
    ]
    _, negatives, positives = zip(*wide, strict=True)
    if min(sum(negatives), sum(positives)) < max(2, cell_min):
        return Ranking(wide, None)
    lines = tuple(line for run in runs for line in _fit_lines(run, sums))
    totals = yield SumPlacements(grid, lines, (negatives, positives))
    return Ranking(wide, _estimate_auc(negatives, positives, totals))


def _find_narrow_bins(
    place: int, rows: int, cell_min: int
) -> Generator[Any, list[int], list[NarrowBin]]:
    """Divide only bins that have rows for several parts, so that few rows end up alone."""
    usual = _usual_rows(rows, cell_min)
    crowded = max(2 * usual, min(4 * usual, rows // 10), rows // 100)
    bins = [NarrowBin(_ALL_SCORES, rows)]
    for _ in range(_DIVISIONS_MAX):
        if all(part.rows < crowded or len(part.scores) == 1 for part in bins):
            break
        spans = [
            span
            for part in bins
            for span in _divide(part.scores, min(part.rows // usual, _PARTS_MAX))
        ]
        counts = yield CountUnlabelled(place, tuple(span.start for span in spans[1:]))
        if min(counts) < 0 or sum(counts) != rows:  # False counts could ask for millions of bins.
            raise ValueError("no rows give these counts")
        bins = [part for part in map(NarrowBin, spans, counts) if part.rows]
    return bins


def _squash(score: Any) -> Any:
    """Map log odds to the range from -1 to 1, over which a usual model spreads them evenly."""
    return score / (ONE + abs(score))


def _divide(span: range, parts: int) -> list[range]:
    low, high = _squash(span.start), _squash(span.stop)
    cuts = (low + (high - low) * part / parts for part in range(1, parts))
    edges = {ceil(ONE * cut / (1 - abs(cut))) for cut in cuts}
    inner = sorted(edge for edge in edges if span.start < edge < span.stop)
    return [range(*ends) for ends in pairwise([span.start, *inner, span.stop])]


def _join(bins: Sequence[NarrowBin], least: int) -> list[list[NarrowBin]]:
    """Runs of neighbouring bins with at least so many rows each."""
    runs: list[list[NarrowBin]] = [[]]
    left = sum(part.rows for part in bins)
    for part in bins:
        if sum(other.rows for other in runs[-1]) >= least and left >= least:
            runs.append([])
        runs[-1].append(part)
        left -= part.rows
    return runs


def _fit_lines(run: Sequence[NarrowBin], sums: Iterator[int]) -> Iterator[tuple[float, float]]:
    """For each narrow bin, the line from a row's position in it to the share of the wide bin that
    lies below this row. It gives the ranks their true mean, and nearly their true spread."""
    whole, below = sum(part.rows for part in run), 0
    for _, rows in run:
        total, squares = next(sums), next(sums)
        scatter = rows * squares - total**2
        # Ranks have the variance rows² / 12, and correlate with the scores by about 0.96.
        slope = rows**2 / sqrt(13 * scatter) if scatter else 0.0
        yield (below + rows / 2 - slope * total / rows) / whole, slope / whole
        below += rows


def _estimate_auc(
    negatives: Sequence[int], positives: Sequence[int], totals: Sequence[int]
) -> tuple[Decimal, Decimal]:
    """The AUC and its standard error (DeLong, DeLong and Clarke-Pearson 1988)."""
    means, variance = [], Decimal(0)
    for rows, (total, squares) in ((sum(negatives), totals[:2]), (sum(positives), totals[2:])):
        means.append(Decimal(total) / (rows * _UNIT))
        variance += (Decimal(squares) / (rows * _UNIT) - means[-1] ** 2).max(0) / (rows - 1)
    # The AUC if all rows of a wide bin were tied. Each class's placements add a part of the rest.
    ends = zip(positives, pairwise(accumulate(negatives, initial=0)), strict=True)
    pairs = sum(rows * (low + high) for rows, (low, high) in ends)
    whole = Decimal(2 * sum(negatives) * sum(positives))
    auc = means[1] + (1 - means[0]) - pairs / whole
    # Estimated ranks can overshoot, but only pairs within a wide bin have an unknown order.
    # So an AUC of 1 may be a little less, and keeps its error.
    unknown = sum(map(mul, negatives, positives))
    auc = auc.max((pairs - unknown) / whole).min((pairs + unknown) / whole)
    return round(auc, 8), round(variance.sqrt(), 8)


@dataclass(frozen=True, slots=True)
class InOnePass:
    """Several questions, for which a site scores its rows once."""

    TAG = "InOnePass"

    joint: JointQuestion
    source: ScoreSource = field(compare=False)

    @property
    def layout(self) -> SumLayout:
        return self.joint.layout

    def measure(self, rows: SiteRows) -> list[int]:
        return self.source(self, rows)

    def add(self, batch: ScoredBatch) -> Iterator[int]:
        for part in self.joint.parts:
            yield from cast(ScoreQuestion, part).add(batch)


@dataclass(frozen=True, slots=True)
class CountUnlabelled:
    """The rows in each bin, of whatever class. The fields are those of `ScoredBatch.bins`."""

    TAG = "CountUnlabelled"

    place: int
    edges: tuple[int, ...]

    @property
    def layout(self) -> SumLayout:
        return ((len(self.edges) + 1, COUNT_BITS),)

    def add(self, batch: ScoredBatch) -> Iterator[int]:
        bins = batch.bins(self.place, self.edges)
        yield from np.bincount(bins, minlength=len(self.edges) + 1).tolist()


@dataclass(frozen=True, slots=True)
class ScoreGrid:
    """The narrow bins of one class that have rows, and the wide bin of each."""

    TAG = "ScoreGrid"

    place: int
    starts: tuple[int, ...]
    stops: tuple[int, ...]
    wide: tuple[int, ...]

    def locate(self, batch: ScoredBatch) -> tuple[Int64s, Float64s, Int64s]:
        """For each row: its narrow bin, its position there, and 1 if it has the class."""
        scores = batch.scores(self.place).astype(np.int64)
        bins = np.searchsorted(self.starts[1:], scores, "right")
        low, high = (_squash(np.array(ends))[bins] for ends in (self.starts, self.stops))
        shares = ((_squash(scores) - low) / (high - low)).clip(0, 1)
        is_positive = batch.truth == batch.chosen(self.place)
        return bins, np.floor(shares * _POSITIONS), is_positive.astype(np.int64)


@dataclass(frozen=True, slots=True)
class SurveyBins:
    """The negatives and positives of each wide bin. Then, for each narrow bin that is full, the
    sums of its positions and of their squares."""

    TAG = "SurveyBins"

    grid: ScoreGrid
    is_full: tuple[bool, ...]

    @property
    def layout(self) -> SumLayout:
        return ((2 * self.grid.wide[-1] + 2, COUNT_BITS), (2 * len(self.is_full), COUNT_BITS + 32))

    def add(self, batch: ScoredBatch) -> Iterator[int]:
        bins, positions, labels = self.grid.locate(batch)
        wide = np.array(self.grid.wide)
        yield from np.bincount(2 * wide[bins] + labels, minlength=2 * wide[-1] + 2).tolist()
        positions = np.where(np.array(self.is_full)[bins], positions, 0)
        sums = [np.bincount(bins, positions**power, len(wide)) for power in (1, 2)]
        yield from map(int, np.column_stack(sums).ravel())


@dataclass(frozen=True, slots=True)
class SumPlacements:
    """For negatives and positives, the sums of their placements and of the squares of these.

    A row's placement is the share of the other class that has a lower score.
    """

    TAG = "SumPlacements"

    grid: ScoreGrid
    lines: tuple[tuple[float, float], ...]
    counts: tuple[tuple[int, ...], tuple[int, ...]]
    """The negatives and the positives of the wide bins."""

    @property
    def layout(self) -> SumLayout:
        return ((4, 96),)

    def add(self, batch: ScoredBatch) -> Iterator[int]:
        bins, positions, labels = self.grid.locate(batch)
        intercepts, slopes = np.array(self.lines)[bins].T
        above = 1 - (intercepts + slopes * positions)
        wide = np.array(self.grid.wide)[bins]
        for label in (0, 1):
            others = np.array(self.counts[1 - label])
            placements = (others.cumsum()[wide] - others[wide] * above) / others.sum()
            own = placements[labels == label]
            for values in (own, own * own):
                yield int(np.rint(values * _UNIT).astype(np.int64).sum())

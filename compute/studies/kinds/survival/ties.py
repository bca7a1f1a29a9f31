"""Times that differ only by rounding are ties, as in `aeqSurv` of R's package survival.

Neighbouring times are tied if their gap is within a tolerance. No time is rounded, since rounding
would part two close times that lie on either side of a boundary.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from math import inf
from typing import Any, Final, TypeVar

import numpy as np

from compute.exact.quantize import Float64s
from compute.studies.algorithm import Asking, SumQuestion
from compute.studies.descriptive.moments import find_moments
from compute.studies.kinds.survival.life_table import KeyRanges, key_of, time_of
from compute.studies.ring import SumLayout
from compute.studies.rows import ChunkSource, RowChunk, SiteRows, match_column

TOLERANCE: Final = 1 / 2**26
"""The square root of the precision of float64, about 1.5e-8."""

T = TypeVar("T")


def find_tolerance(time: str) -> Asking[float]:
    """Find the largest gap within a tie: relative to the mean time, or absolute if that is below 1.

    Deviations from R: it takes the mean of the distinct times, which no site knows. And it ties
    all times if they are tiny, whereas this tolerance stays relative for a mean below 0.001.
    """
    (moments,) = yield from find_moments(time)
    mean = float(moments.mean)
    return TOLERANCE * (1.0 if 0.001 <= mean < 1 else mean)


def cut_at_ties(
    ranges: KeyRanges, grid: Sequence[float], tolerance: float
) -> tuple[dict[int, int], set[int]]:
    """Divide the life table so that each tie, also with a time of the grid, is in one line.

    Returns the key at which each line starts, in order, with the key of the time that it stands
    for. Then those of the latter whose events were not rounded down.
    """
    wanted, ties = set(grid), list[list[float]]()
    for time in sorted(wanted | {time_of(start) for start, stop, _ in ranges if stop == start + 1}):
        if not ties or time - tolerance > ties[-1][-1]:
            ties.append([])
        ties[-1].append(time)
    starts = [key_of(max(0.0, tie[0] - tolerance)) for tie in ties]
    stops = [key_of(tie[-1] + tolerance) + 1 for tie in ties]
    stops = list(map(min, stops, [*starts[1:], key_of(inf)]))
    keys = [key_of(min(wanted.intersection(tie) or tie)) for tie in ties]
    cuts = {0, *(stop for stop, key in zip(stops, keys, strict=True) if time_of(key) in wanted)}
    for start, stop, _ in ranges:
        if stop > start + 1:
            earlier = bisect_right(starts, start)
            cuts.add(max(start, stops[earlier - 1]) if earlier else start)
    lines = {cut: cut for cut in cuts} | dict(zip(starts, keys, strict=True))
    return dict(sorted(lines.items())), set(keys)


@dataclass(frozen=True, slots=True)
class OnTiedTimes:
    """A question for rows by descending time, where each tie has the time of its first row."""

    TAG = "OnTiedTimes"

    question: SumQuestion
    time: str
    tolerance: float

    @property
    def layout(self) -> SumLayout:
        return self.question.layout

    def measure(self, rows: SiteRows) -> Sequence[int]:
        key = self.TAG, self.time, self.tolerance
        if key not in rows.memo:
            rows.memo[key] = self._find_firsts(rows.chunks) if rows.count else []
        if firsts := rows.memo[key]:
            rows = replace(rows, chunks=_TiedChunks(rows.chunks, self, firsts))
        return self.question.measure(rows)

    def on_chunk(self, work: Callable[..., T], chunk: RowChunk, first: float, *more: Any) -> T:
        """Call `work` with tied times. first: that of the tie with which the chunk begins."""
        times, names = self._tie(chunk.numbers(self.time)), chunk.table.column_names
        times[times == times[0]] = first
        name = match_column(self.time, names)
        return work(RowChunk(chunk.table.set_column(names.index(name), name, [times])), *more)

    def _find_firsts(self, chunks: ChunkSource) -> list[float]:
        """A tie may span chunks. Find each chunk's first time, or nothing if no time changes."""
        firsts, last_time, last_tie, has_changes = [], inf, inf, False
        for start, end, end_tie, is_changed in chunks.map(self._outline):
            firsts.append(last_tie if last_time - start <= self.tolerance else start)
            has_changes |= is_changed or firsts[-1] != start
            last_time, last_tie = end, firsts[-1] if end_tie == start else end_tie
        return firsts if has_changes else []

    def _outline(self, chunk: RowChunk) -> tuple[float, float, float, bool]:
        tied = self._tie(times := chunk.numbers(self.time))
        return times[0], times[-1], tied[-1], bool((tied != times).any())

    def _tie(self, times: Float64s) -> Float64s:
        is_first = -np.diff(times, prepend=inf) > self.tolerance
        return np.asarray(times[is_first][is_first.cumsum() - 1])


@dataclass(frozen=True, slots=True)
class _TiedChunks:
    chunks: ChunkSource
    ties: OnTiedTimes
    firsts: Sequence[float]

    def map(self, function: Callable[..., T], *arguments: Iterable[Any]) -> Iterator[T]:
        return self.chunks.map(partial(self.ties.on_chunk, function), self.firsts, *arguments)

"""A site's risk sets: who is at risk at each event time of each stratum. They never leave it.

The event times are numbered by stratum and then by time, so a row is at risk for one range of
these numbers. Rows pass in chunks, and only tables with a column for each event time are held.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from compute.exact.quantize import Float64s, Int64s
from compute.studies.kinds.survival.cox_ranges import PrefixRanges, RangeSums, SegmentTree, add_at
from compute.studies.kinds.survival.cox_strata import CoxStrata
from compute.studies.kinds.survival.follow_up import FollowUp
from compute.studies.regression.design import Design
from compute.studies.regression.irls import RowWeights
from compute.studies.regression.robust import person_keys
from compute.studies.rows import RowChunk, SiteRows


@dataclass(frozen=True, slots=True)
class CoxModel:
    TAG = "CoxModel"

    follow_up: FollowUp
    design: Design
    tolerance: float
    """The largest gap within a tie."""
    start: str | None
    strata: CoxStrata
    weights: RowWeights | None
    person: str | None
    ignores_time: bool = False
    """For a check that must not depend on outcomes: all rows have an event at one time."""

    @property
    def width(self) -> int:
        return len(self.design.names)

    @property
    def is_plain(self) -> bool:
        return not (self.start or self.strata.levels or self.weights or self.person)


class _Spells(NamedTuple):
    """Each row is at risk in its stratum during (start, stop]."""

    strata: Int64s
    starts: Float64s | None
    stops: Float64s
    events: NDArray[np.bool_]


class RowsAtRisk(NamedTuple):
    """Those rows of a chunk that are in a risk set."""

    places: Int64s
    """Within the chunk."""
    x: Float64s
    """(width, rows), about a centre of each stratum."""
    weights: Float64s
    events: NDArray[np.bool_]
    first: Int64s
    stop: Int64s
    """The range of event times. A row's own event is at the last of them."""
    persons: Int64s | None

    @property
    def event_times(self) -> Int64s:
        return self.stop[self.events] - 1

    def with_ones(self) -> Float64s:
        return np.vstack([np.ones(len(self.places)), self.x])


class RiskSets:
    """Use `risk_sets_of`, which makes them once for a study."""

    def __init__(self, model: CoxModel, rows: SiteRows) -> None:
        self._model, self._chunks = model, rows.chunks
        self._centres = np.full((model.width, model.strata.count), np.nan)
        found: dict[int, list[Float64s]] = {}
        for outlines in rows.chunks.map(partial(_outline_strata, model)):
            for stratum, centre, times in outlines:
                if stratum not in found:
                    self._centres[:, stratum] = centre
                found.setdefault(stratum, []).append(times)
        by_stratum = {stratum: np.concatenate(found[stratum]) for stratum in sorted(found)}
        times = np.sort(np.concatenate([np.zeros(0), *by_stratum.values()]))
        self._ties = times[np.diff(times, prepend=-np.inf) > model.tolerance]
        keys = [np.unique(self._key(stratum, own)) for stratum, own in by_stratum.items()]
        self._keys = np.concatenate([np.zeros(0, np.int64), *keys])
        self.count = len(self._keys)
        bounds = tuple(np.cumsum([0, *map(len, keys)]).tolist())
        self.ranges: RangeSums = SegmentTree(self.count) if model.start else PrefixRanges(bounds)

    def times(self) -> Float64s:
        """Give the time of each risk set."""
        return np.asarray(self._ties[self._keys % (len(self._ties) + 1) - 1])

    def read(self, with_persons: bool = False) -> Iterator[RowsAtRisk]:
        person = self._model.person if with_persons else None
        reading = partial(_read_chunk, self._model, self._centres, person)
        for spells, x, weights, persons in self._chunks.map(reading):
            stop = self._count_until(spells.strata, spells.stops)
            if spells.starts is None:
                strata = np.arange(self._model.strata.count)
                first = self._count_until(strata, np.full(len(strata), -np.inf))[spells.strata]
            else:
                first = self._count_until(spells.strata, spells.starts)
                # A chain of near ties could otherwise take a row out of its own risk set.
                first = np.minimum(first, stop - spells.events)
            kept = np.flatnonzero(first < stop)
            yield RowsAtRisk(
                kept,
                x.take(kept, axis=1),
                weights[kept],
                spells.events[kept],
                first[kept],
                stop[kept],
                None if persons is None else persons[kept],
            )

    def add_up(
        self, size: int, values_of: Callable[[RowsAtRisk], Float64s]
    ) -> tuple[Float64s, Float64s]:
        """Sum values, (size, rows), over each risk set, and over its events."""
        nodes, tied = np.zeros((size, self.ranges.nodes)), np.zeros((size, self.count))
        for part in self.read():
            values = values_of(part)
            add_at(tied, part.event_times, values.compress(part.events, axis=1))
            for rows, covered in self.ranges.cover((part.first, part.stop)):
                add_at(nodes, covered, values[:, rows])
        return self.ranges.to_times(nodes), tied

    def while_at_risk(self, table: Float64s) -> Callable[[RowsAtRisk], Float64s]:
        """Make the function that sums a table over the event times of each row."""
        nodes = self.ranges.to_nodes(table)

        def add(part: RowsAtRisk) -> Float64s:
            sums = np.zeros((len(nodes), len(part.places)))
            for rows, covered in self.ranges.cover((part.first, part.stop)):
                sums[:, rows] += nodes.take(covered, axis=1)
            return sums

        return add

    def _count_until(self, strata: Int64s, times: Float64s) -> Int64s:
        return self._keys.searchsorted(self._key(strata, times), "right")

    def _key(self, strata: Int64s | int, times: Float64s) -> Int64s:
        """Make a number that sorts by stratum, and then by the ties that a time has reached."""
        reached = self._ties.searchsorted(times + self._model.tolerance, "right")
        return strata * (len(self._ties) + 1) + reached


def risk_sets_of(model: CoxModel, rows: SiteRows) -> RiskSets:
    if model not in rows.memo:
        rows.memo[model] = RiskSets(model, rows)
    sets: RiskSets = rows.memo[model]
    return sets


def _read_spells(model: CoxModel, chunk: RowChunk) -> _Spells:
    strata, follow_up = model.strata.of(chunk), model.follow_up
    if model.ignores_time:
        return _Spells(strata, None, np.zeros(len(chunk)), np.ones(len(chunk), bool))
    starts = chunk.numbers(model.start) if model.start else None
    return _Spells(strata, starts, chunk.numbers(follow_up.time), follow_up.events(chunk))


def _outline_strata(model: CoxModel, chunk: RowChunk) -> list[tuple[int, Float64s, Float64s]]:
    """List each stratum with a centre of its terms, and its distinct event times."""
    spells, matrix, outlines = _read_spells(model, chunk), model.design.matrix(chunk), []
    for stratum in np.unique(spells.strata).tolist():
        is_member = spells.strata == stratum
        # A shift changes nothing in a stratum. This one makes a constant column exactly zero.
        centre = np.median(matrix[np.flatnonzero(is_member)[:9]], axis=0)
        outlines.append((stratum, centre, np.unique(spells.stops[is_member & spells.events])))
    return outlines


def _read_chunk(
    model: CoxModel, centres: Float64s, person: str | None, chunk: RowChunk
) -> tuple[_Spells, Float64s, Float64s, Int64s | None]:
    spells, x = _read_spells(model, chunk), model.design.matrix(chunk).T
    x -= centres.take(spells.strata, axis=1)
    weights = model.weights.of(chunk) if model.weights else np.ones(len(chunk))
    return spells, x, weights, person_keys(person, chunk) if person else None

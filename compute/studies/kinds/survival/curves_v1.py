"""The Kaplan–Meier curves of version 1: on a grid whose sparse intervals are merged."""

from collections.abc import Iterator, Mapping, Sequence, Set
from dataclasses import dataclass
from decimal import Decimal
from itertools import accumulate, pairwise
from math import inf
from typing import Final

from compute.studies.algorithm import Asking
from compute.studies.descriptive.suppression import is_small
from compute.studies.kinds.survival import life_table, ties
from compute.studies.kinds.survival.estimators import log_log_interval
from compute.studies.kinds.survival.follow_up import FollowUp
from compute.studies.kinds.survival.life_table import key_of
from compute.studies.kinds.survival.log_rank import log_rank
from compute.studies.kinds.survival.settings import SurvivalSettings, read_times
from compute.studies.regression.design import Design
from compute.studies.result import Figure, ResultTable, StudyResult

_CURVES: Final = "group time at_risk events censored survival conf_low conf_high"
_GROUPS: Final = "group rows events median_after median"

Exits = Mapping[int, tuple[int, int]]
"""A group's censored rows and events, by ascending key."""


@dataclass(frozen=True, slots=True)
class CurvePoint:
    time: float = 0.0
    events: int = 0
    censored: int = 0
    """Events and censored rows are counted up to and including this time."""
    survival: Decimal = Decimal(1)
    greenwood: Decimal = Decimal(0)
    """The variance of the logarithm of `survival`."""
    error: Decimal = Decimal(0)
    """The estimate from exact times is at most so much lower."""

    def since(self, start: "CurvePoint") -> tuple[int, int]:
        return self.events - start.events, self.censored - start.censored

    def interval(self) -> list[float]:
        """The 95 % confidence interval, calculated on the scale of log(−log)."""
        if self.survival in (0, 1):
            return [float(self.survival)] * 2
        return log_log_interval(self.survival, self.greenwood)


def estimate_curves(
    settings: SurvivalSettings, follow_up: FollowUp, design: Design, cell_min: int
) -> Asking[StudyResult]:
    groups = dict(design.levels)[settings.by] if settings.by else ("all",)
    times_max = life_table.limit_times(len(groups))
    ranges = yield from life_table.find_event_times(follow_up, times_max)
    grid = read_times(settings) or life_table.round_times(ranges, cell_min, tolerance=0)
    # Each time of the grid gets a range to itself, so counts up to it are exact in any case.
    keys, _ = ties.cut_at_ties(ranges, grid, tolerance=0)
    exact = {start for start, stop, _ in ranges if stop == start + 1}
    by = settings.by.column if settings.by else None
    counts = iter((yield life_table.CountExits(follow_up, tuple(keys), by, groups)))
    exits = {
        group: {key: (next(counts), next(counts)) for key in keys.values()} for group in groups
    }
    curves = {group: list(trace_curve(exits[group], exact, grid, cell_min)) for group in groups}
    tables, warnings = _tabulate(exits, curves, cell_min, read_times(settings))
    if len(groups) > 1:
        lines = [list(table.values()) for table in exits.values()]
        at_risk = [[*accumulate(lost + died for lost, died in own[::-1])][::-1] for own in lines]
        tables["log_rank"] = log_rank([[died for _, died in own] for own in lines], at_risk)
    bound = 0.0
    if len(exact) < len(ranges):
        error = max([Decimal("1e-16"), *(p.error for points in curves.values() for p in points)])
        bound = float(f"1e{error.adjusted() + 1}")
        warnings.append(
            "Events have too many distinct times, so the curves and the log-rank test use times "
            f"rounded down to a fine grid. No estimate of survival is off by more than {bound:g}."
        )
    return StudyResult(tables, {"survival_error_max": bound}, warnings)


def _tabulate(
    exits: Mapping[str, Exits],
    curves: Mapping[str, list[CurvePoint]],
    cell_min: int,
    wanted: Sequence[float],
) -> tuple[dict[str, ResultTable], list[str]]:
    lines, groups, warnings = list[list[Figure]](), list[list[Figure]](), []
    for group, points in curves.items():
        censored, events = map(sum, zip(*exits[group].values(), strict=True))
        rows, end = events + censored, CurvePoint(inf, events, censored, Decimal(0))
        shown, has_total = merge_intervals(points, end, cell_min, prefers_total=not wanted)
        digits, counts = max(2, len(str(rows)) - 1), {}
        for last, point in pairwise([*shown, end]):
            counts[point] = rows - point.events - point.censored, *point.since(last)
            if wanted or point.events - last.events > max(events // 4, 6 * cell_min):
                shown += fill_gap(points, last, point, cell_min, digits)
        shown.sort(key=lambda point: point.time)
        median: list[Figure] = [shown[-1].time, None]
        for last, point in pairwise(shown):
            figures = [float(point.survival), *point.interval()]
            figures = figures if point in counts else [round(x, digits) for x in figures]
            lines.append([group, point.time, *counts.get(point, [None] * 3), *figures])
            if float(point.survival) <= 0.5 < float(last.survival):
                median = [last.time, point.time]
        groups.append([group, rows, events if has_total else None, *median])
        if len(shown) <= (len(wanted) or 2):
            warnings.append(
                f"The curve of '{group}' is shown at only {len(shown) - 1} of the times: the "
                "others have too few events, censored rows or rows at risk."
            )
    return {
        "curves": ResultTable(_CURVES.split(), lines),
        "groups": ResultTable(_GROUPS.split(), groups),
    }, warnings


def trace_curve(
    exits: Exits, exact: Set[int], grid: Sequence[float], cell_min: int
) -> Iterator[CurvePoint]:
    """The curve at the times of the grid that at least `cell_min` rows have reached.

    exact: the keys whose events were not rounded down.
    """
    times, at_risk = {key_of(time): time for time in grid}, sum(map(sum, exits.values()))
    events, censored, survival, lowest, greenwood = 0, 0, Decimal(1), Decimal(1), Decimal(0)
    for key, (lost, died) in exits.items():
        events, censored = events + died, censored + lost
        if died:
            survival *= 1 - Decimal(died) / at_risk
            lowest *= 1 - Decimal(died) / (at_risk if key in exact else at_risk - lost)
            greenwood += Decimal(died) / (at_risk * (at_risk - died)) if survival else 0
        if key in times and at_risk >= cell_min:
            yield CurvePoint(times[key], events, censored, survival, greenwood, survival - lowest)
        at_risk -= died + lost


def merge_intervals(
    points: Sequence[CurvePoint], end: CurvePoint, cell_min: int, prefers_total: bool
) -> tuple[list[CurvePoint], bool]:
    """The origin and as many points as can be shown, and whether the counts of `end` can be, too.

    Empty intervals are merged as well: where they end, the first event would show.
    prefers_total: give up at most a third of the points, if `end` can then be shown.
    """

    def is_safe(start: CurvePoint, stop: CurvePoint) -> bool:
        return not any(is_small(count, cell_min) for count in stop.since(start))

    def merit(chain: list[CurvePoint]) -> tuple[int, bool]:
        has_total = is_safe(chain[-1], end)
        return (len(chain) - 1) * (3 if has_total and prefers_total else 2), has_total

    chains = [[CurvePoint()]]
    for point in points:
        before = [c for c in chains if any(point.since(c[-1])) and is_safe(c[-1], point)]
        if before and not is_small(sum(end.since(point)), cell_min):
            chains.append([*max(before, key=len), point])
    best = max(reversed(chains), key=merit)
    return best, is_safe(best[-1], end)


def fill_gap(
    points: Sequence[CurvePoint], start: CurvePoint, stop: CurvePoint, cell_min: int, digits: int
) -> Iterator[CurvePoint]:
    """Points between these two with enough events on each side, but perhaps few censored rows.

    They get no counts, and only so many digits, since exact estimates would give the counts back.
    """
    for point in points:
        has_events = start.events + cell_min <= point.events <= stop.events - cell_min
        if has_events and start.survival > round(point.survival, digits) >= stop.survival:
            yield (start := point)

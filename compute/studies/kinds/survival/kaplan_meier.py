"""Kaplan–Meier curves, the times at which they may be shown, and the log-rank test."""

from collections.abc import Iterator, Mapping, Sequence, Set
from dataclasses import dataclass
from decimal import Decimal
from itertools import accumulate
from operator import mul

from compute.studies.descriptive.suppression import is_small
from compute.studies.distributions import Z_95, chi2_p
from compute.studies.kinds.survival.life_table import key_of
from compute.studies.regression.newton import SymmetricSolver, dot
from compute.studies.result import ResultTable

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
        log = self.survival.ln()
        factor = (Z_95 * self.greenwood.sqrt() / log).exp()
        return [float((log / factor).exp()), float((log * factor).exp())]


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


def count_at_risk(
    exits: Exits, start: CurvePoint, point: CurvePoint, has_counts: bool, cell_min: int
) -> int | None:
    """Count the rows at risk at a time, with those that leave at that time, as R's `n.risk` does.

    This divides the interval since `start`, the last point with counts. So it is hidden if either
    part has a small count. A point without counts can only repeat the number after `start`.
    """
    lost, died = exits[key_of(point.time)]
    events, censored = point.since(start)
    earlier = events - died, censored - lost
    is_sparse = any(is_small(count, cell_min) for count in (*earlier, died, lost))
    if any(earlier) and (is_sparse or not has_counts):
        return None
    return sum(map(sum, exits.values())) - start.events - start.censored - sum(earlier)


def log_rank(groups: Sequence[Exits]) -> ResultTable:
    deaths = [[died for _, died in exits.values()] for exits in groups]
    risks = [[*accumulate(Decimal(sum(n)) for n in [*e.values()][::-1])][::-1] for e in groups]
    hazards, spreads, everybody = [], [], [Decimal(sum(n) or 1) for n in zip(*risks, strict=True)]
    for died, at_risk in zip(map(sum, zip(*deaths, strict=True)), everybody, strict=True):
        hazards.append(died / at_risk)
        spreads.append(died * (at_risk - died) / (at_risk**2 * (at_risk - 1 or 1)))
    excess, covariance = [], []
    for place, risk in enumerate(risks):
        excess.append(sum(deaths[place]) - dot(risk, hazards))
        weights = list(map(mul, risk, spreads))
        covariance.append([-dot(weights, other) for other in risks[: place + 1]])
        covariance[place][place] += dot(weights, everybody)
    solver = SymmetricSolver(covariance, [Decimal("1e-30")] * len(groups))
    statistic = round(solver.square(excess), 30)
    p = float(chi2_p(statistic, solver.rank)) if solver.rank else None
    return ResultTable(("statistic", "df", "p_value"), [(float(statistic), solver.rank, p)])

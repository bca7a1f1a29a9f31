"""Gray's test of equal cumulative incidence, with ρ = 0.

Source: Gray (1988), Annals of Statistics 16, 1141–1154, section 2. Ties are treated as in `cuminc`
of R's package cmprsk.
"""

from collections.abc import Iterator, Sequence
from decimal import Decimal
from typing import Final, NamedTuple

from compute.studies.kinds.survival.estimators import CurveLine, correct_for_ties
from compute.studies.kinds.survival.log_rank import tabulate_test
from compute.studies.result import ResultTable

GROUPS_MAX: Final = 10
"""The work grows with the cube of the groups."""
_ZERO: Final = Decimal(0)


class _GrayTime(NamedTuple):
    lines: Sequence[CurveLine]
    sizes: list[Decimal]
    """Gray's h: a group's rows at risk, divided by its chance of no event before this time."""
    total: Decimal
    events: int
    spared: Decimal
    """One minus the common incidence after this time, if all groups are alike."""


def gray_test(curves: Sequence[Sequence[CurveLine]]) -> ResultTable:
    """curves: the cumulative incidence of each group, without delayed entry."""
    times, places = list(_trace_null(curves)), range(len(curves))
    excess = [_ZERO for _ in places]
    for time in times:
        # Rows with a competing event stay in these risk sets.
        risks = [
            size * (1 - line.estimate) + line.events
            for size, line in zip(time.sizes, time.lines, strict=True)
        ]
        for group in places:
            excess[group] += time.lines[group].events - time.events * risks[group] / sum(risks)
    covariance = [[_ZERO] * (place + 1) for place in places]
    for group in places:
        for variance, effects in _find_influences(times, group):
            for row, effect in zip(covariance, effects, strict=True):
                for column in range(len(row)):
                    row[column] += variance * effect * effects[column]
    return tabulate_test(excess, covariance)


def _trace_null(curves: Sequence[Sequence[CurveLine]]) -> Iterator[_GrayTime]:
    event_free, spared = [Decimal(1)] * len(curves), Decimal(1)
    for lines in zip(*curves, strict=True):
        if not any(line.events or line.competing for line in lines):
            continue
        sizes = [_ZERO] * len(curves)
        for group, line in enumerate(lines):
            if line.before.at_risk:
                sizes[group] = line.before.at_risk / event_free[group]
                event_free[group] = line.survivors / sizes[group]
        events, total = sum(line.events for line in lines), sum(sizes, _ZERO)
        spared -= events / total
        yield _GrayTime(lines, sizes, total, events, spared)


def _find_influences(
    times: Sequence[_GrayTime], group: int
) -> Iterator[tuple[Decimal, list[Decimal]]]:
    """For each jump of a group's two incidences: its variance, and its effect on each excess."""
    later = [_ZERO] * len(times[0].lines)
    for lines, sizes, total, events, spared in reversed(times):
        line, size = lines[group], sizes[group]
        if not size:
            continue
        ratio = spared * size / line.survivors if line.survivors else _ZERO
        if line.competing:
            variance = correct_for_ties(line.competing, line.before.at_risk) / size**2
            yield variance, [ratio * effect for effect in later]
        if events:
            direct = [-size * other / total for other in sizes]
            direct[group] += size
            pairs = list(zip(direct, later, strict=True))
            variance = correct_for_ties(events, total * line.before.at_risk / size) / (total * size)
            yield variance, [now + (1 - ratio) * then for now, then in pairs]
            hazard = events / (total * spared + events or Decimal(1))
            later = [then + now * hazard for now, then in pairs]

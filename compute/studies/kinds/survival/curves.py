"""The curves of a survival study, with their medians and tests, as the tables of the result."""

from collections.abc import Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, replace
from decimal import Decimal
from typing import Final

from compute.studies.algorithm import Asking, StudyFacts, together
from compute.studies.kinds.survival import gray, life_table, ties
from compute.studies.kinds.survival.cox_strata import STRATA_STEPS_MAX, find_strata
from compute.studies.kinds.survival.curve_tables import tabulate_curves, tabulate_groups
from compute.studies.kinds.survival.estimators import (
    CurveLine,
    bound_error,
    trace_incidence,
    trace_survival,
)
from compute.studies.kinds.survival.follow_up import CompetingFollowUp
from compute.studies.kinds.survival.log_rank import log_rank, stratified_log_rank
from compute.studies.kinds.survival.moves import CountMoves, add_moves, count_moves
from compute.studies.kinds.survival.settings import SurvivalSettingsV2, read_times
from compute.studies.kinds.survival.showing import CurveGrid, ShownCurve
from compute.studies.result import StudyResult, in_quotes

CURVE_STEPS_MAX: Final = max(life_table.SEARCH_STEPS_MAX, STRATA_STEPS_MAX) + 2
_EXACT_STEPS_MAX: Final = 20_000
"""Many more would not fit into a result."""
_TICKS_MAX: Final = 7
_FEW_AT_RISK: Final = 10

_Curves = Mapping[str, Sequence[CurveLine]]


@dataclass(frozen=True, slots=True)
class EstimatedCurves:
    result: StudyResult
    pooled: Sequence[CurveLine]
    """Kaplan–Meier of all groups together, which only the sites see."""


def estimate_curves(
    settings: SurvivalSettingsV2,
    ends: CompetingFollowUp,
    groups: tuple[str, ...],
    study: StudyFacts,
    tolerance: float,
    has_curves: bool,
    has_tests: bool,
) -> Asking[EstimatedCurves]:
    """has_curves: false if events repeat. Then the result only counts rows and events."""
    cell_min, asked = study.rules.cell_min, read_times(settings)
    ranges, strata = yield from together(
        life_table.find_event_times(ends, life_table.limit_times(len(groups))),
        # The Cox model gives the same warnings about the strata.
        find_strata(settings.strata, replace(study, warnings=[])),
    )
    rounds = life_table.round_times(ranges, cell_min, tolerance)
    # Each time of the grid gets a line to itself, so counts up to it are exact in any case.
    keys, exact = ties.cut_at_ties(ranges, [*asked, *rounds], tolerance)
    by = settings.by.column if settings.by else None
    question = CountMoves(ends, settings.start, tuple(keys), by, groups)
    tables = yield from count_moves(question)
    times = [0.0, *map(life_table.time_of, keys.values())]
    pooled = list(trace_survival(times, map(add_moves, *tables.values())))
    curves = {group: list(trace_survival(times, table)) for group, table in tables.items()}
    if settings.competing:
        curves = {group: list(trace_incidence(curve)) for group, curve in curves.items()}
    steps = sum(bool(line.events or line.competing) for own in tables.values() for line in own)
    has_exact_steps = cell_min == 1 and steps <= _EXACT_STEPS_MAX
    grid = CurveGrid(asked if has_curves else (), rounds, (), tolerance, has_exact_steps)
    grid = replace(grid, ticks=_choose_ticks(curves, grid, cell_min))
    shown = {group: ShownCurve(curve, grid, cell_min) for group, curve in curves.items()}
    result = tabulate_groups(shown, bool(settings.competing), has_curves)
    if not has_curves:
        return EstimatedCurves(result, pooled)
    result = tabulate_curves(shown, grid, bool(settings.competing), cell_min).joined(result)
    if len(groups) > 1 and has_tests:
        stratified = yield from stratified_log_rank(question, strata)
        result = result.joined(_compare_pooled(settings, list(curves.values())))
        result = result.joined(StudyResult({"log_rank_stratified": stratified}))
    unstable = list(_warn_of_early_events(curves, cell_min))
    result = result.joined(StudyResult({}, {"survival_error_max": 0.0}, unstable))
    if any(stop > start + 1 for start, stop, _ in ranges):
        result = result.joined(_warn_of_rounding(settings, shown, exact))
    return EstimatedCurves(result, pooled)


def _choose_ticks(curves: _Curves, grid: CurveGrid, cell_min: int) -> Sequence[float]:
    """Find a few round times that span those at which some group has enough rows at risk."""
    reached = [
        number
        for number, time in enumerate(grid.rounds, 1)
        if any(grid.line_at(curve, time).before.at_risk >= cell_min for curve in curves.values())
    ] or [1]
    stride = next(n for n in (1, 2, 3, 5, 10, 20) if reached[-1] - reached[0] < n * _TICKS_MAX)
    return grid.rounds[stride - 1 : reached[-1] : stride]


def _compare_pooled(
    settings: SurvivalSettingsV2, curves: Sequence[Sequence[CurveLine]]
) -> StudyResult:
    deaths = [[line.events for line in curve] for curve in curves]
    at_risk = [[line.before.at_risk for line in curve] for curve in curves]
    tables = {"log_rank": log_rank(deaths, at_risk)}
    if not settings.competing:
        return StudyResult(tables)
    if settings.start or len(curves) > gray.GROUPS_MAX:
        why = f"Gray's test is left out: it takes at most {gray.GROUPS_MAX} groups, and no --start."
        return StudyResult(tables, {}, [why])
    return StudyResult({**tables, "gray": gray.gray_test(curves)})


def _warn_of_early_events(curves: _Curves, cell_min: int) -> Iterator[str]:
    """With delayed entry, one event among the first few rows can halve the whole curve."""
    few = max(_FEW_AT_RISK, cell_min)
    for group, curve in curves.items():
        early = (line for line in curve if curve[-1].after.entered - line.before.entered >= few)
        if any(line.survivors < line.before.at_risk < few for line in early):
            yield (
                f"The curve of {in_quotes(group)} is unreliable: it has events while fewer than "
                f"{few} rows are at risk and others have yet to enter. Begin at a later time."
            )


def _warn_of_rounding(
    settings: SurvivalSettingsV2, shown: Mapping[str, ShownCurve], exact: Set[int]
) -> StudyResult:
    warning = (
        "Events have too many distinct times, so the curves, their medians and their tests use "
        "times rounded down to a fine grid."
    )
    if settings.start or settings.competing:
        return StudyResult({}, {"survival_error_max": None}, [warning])
    tabled = (group for group in shown.values() if group.lines)
    errors = (bound_error(group.curve, exact, group.lines[-1].time) for group in tabled)
    bound = float(f"1e{max([Decimal('1e-16'), *errors]).adjusted() + 1}")
    warning += f" No estimate in the table of survival is off by more than {bound:g}."
    return StudyResult({}, {"survival_error_max": bound}, [warning])

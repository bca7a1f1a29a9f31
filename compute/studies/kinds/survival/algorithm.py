"""Kaplan–Meier curves and the log-rank test of the pooled rows, and Cox stratified by site."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from itertools import accumulate, pairwise
from math import inf
from typing import Annotated, Final

from compute.studies.algorithm import (
    Algorithm,
    Asking,
    DataChecks,
    Repeatability,
    StudyFacts,
    together,
)
from compute.studies.descriptive.levels import LEVEL_STEPS_MAX
from compute.studies.distributions import round_step
from compute.studies.kinds.survival import life_table, ties
from compute.studies.kinds.survival.cox import LEVERAGE_STEPS, SumCox, check_cox_leverage
from compute.studies.kinds.survival.follow_up import (
    FollowUp,
    find_outcomes,
    name_outcomes,
    read_follow_up,
    require_clear_event,
)
from compute.studies.kinds.survival.kaplan_meier import (
    CurvePoint,
    Exits,
    count_at_risk,
    fill_gap,
    log_rank,
    merge_intervals,
    trace_curve,
)
from compute.studies.kinds.survival.options import SurvivalOptions
from compute.studies.options import as_tuple
from compute.studies.regression import newton
from compute.studies.regression.design import DESIGN_STEPS_MAX, Design, plan_design
from compute.studies.regression.formula import parse_terms
from compute.studies.regression.terms import (
    CATEGORY,
    TRANSFORMS,
    Factor,
    ModelTerms,
    check_width,
    columns_of,
)
from compute.studies.result import Figure, ResultTable, StudyResult
from compute.studies.rows import RowNeeds
from compute.studies.rules import DisclosureRules
from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid
from p2p_aios.types.studies import StudyKind

GRID_MAX: Final = 100
EVENT_TIMES_MAX: Final = 10_000
CELLS_MAX: Final = 50_000
"""Event times × groups. Beyond either limit, times are rounded."""
_CURVES: Final = "group time at_risk events censored survival conf_low conf_high n_risk"
_GROUPS: Final = "group rows events median_after median"
_Text = Annotated[str, Size(1, 256)]


@dataclass(frozen=True, slots=True)
class SurvivalSettings:
    time: _Text
    event: _Text
    event_value: _Text | None
    by: Factor | None
    terms: ModelTerms
    """The terms of the Cox model, including `by`."""
    times: Annotated[tuple[_Text, ...], Size(0, GRID_MAX)]


def make_settings(options: SurvivalOptions) -> SurvivalSettings:
    """Read the options.

    Raises Invalid: `formula_malformed`, `study_events_unclear`, `study_malformed`,
    `study_too_large`.
    """
    by, times, text = options.by, options.times, " + ".join(as_tuple(options.adjust))
    terms, group = parse_terms(text) if text else (), None
    if by:
        coded = (f for term in terms for f in term if f.column == by and f.form not in TRANSFORMS)
        group = next(coded, Factor(by, CATEGORY))
        recoded = (tuple(group if f == Factor(by) else f for f in term) for term in terms)
        terms = tuple(dict.fromkeys([(group,), *recoded]))
    listed = times.replace(",", " ").split() if isinstance(times, str) else times
    grid = () if listed is None else tuple(map(str, listed))
    value = None if options.event_value is None else str(options.event_value)
    require_clear_event(options.event, value)
    needs(settings := SurvivalSettings(options.time, options.event, value, group, terms, grid))
    return settings


def needs(settings: SurvivalSettings) -> RowNeeds:
    _read_times(settings)
    check_width(len(settings.terms))
    columns = (settings.time, settings.event, *columns_of(settings.terms))
    if len(set(columns)) < len(columns):
        raise Invalid("study_malformed", "time and event need two columns that no term uses")
    if (by := settings.by) and (by.form in TRANSFORMS or (by,) not in settings.terms):
        raise Invalid("study_malformed", "the groups must be a category among the terms")
    return RowNeeds(columns, columns, settings.time if settings.terms else None)


def _read_times(settings: SurvivalSettings) -> list[float]:
    try:
        times = [float(time.encode()) for time in settings.times]
    except ValueError:
        times = [inf]
    if len(times) > GRID_MAX or not all(0 <= time < inf for time in times):
        why = f"--times takes up to {GRID_MAX} numbers, none negative, such as 12,24,60"
        raise Invalid("study_malformed", why)
    return sorted(set(times) - {0})


def conduct(settings: SurvivalSettings, study: StudyFacts) -> Asking[StudyResult]:
    reading = read_follow_up(settings.time, settings.event, settings.event_value, study)
    (follow_up, events, notes), design, outcomes, tolerance = yield from together(
        reading,
        plan_design(settings.terms, study),
        find_outcomes(settings.event, study),
        ties.find_tolerance(settings.time),
    )
    named, doubts = name_outcomes(follow_up, outcomes, study.rows - events, study.rules.cell_min)
    result = yield from analyse(settings, follow_up, design, events, study, tolerance)
    return StudyResult(
        result.tables, {**result.facts, **named}, [*notes, *doubts, *result.warnings]
    )


def analyse(
    settings: SurvivalSettings,
    follow_up: FollowUp,
    design: Design,
    events: int,
    study: StudyFacts,
    tolerance: float,
) -> Asking[StudyResult]:
    """Estimate the curves, and fit the Cox model. tolerance: the largest gap within a tie."""
    fitting = _fit_cox(follow_up, design, events, study)
    curves, model = yield from together(
        _estimate_curves(settings, follow_up, design, study.rules.cell_min, tolerance),
        ties.with_ties(fitting, settings.time, tolerance) if tolerance else fitting,
    )
    facts = {**curves.facts, "event_value": follow_up.event_value, "references": design.references}
    warnings = [*curves.warnings, *model.warnings]
    return StudyResult({**curves.tables, **model.tables}, facts, warnings)


def _fit_cox(
    follow_up: FollowUp, design: Design, events: int, study: StudyFacts
) -> Asking[StudyResult]:
    if not design.names:
        return StudyResult({})
    yield from check_cox_leverage(design, study)
    sizes: dict[str, float] = {}

    def question_at(coefficients: tuple[float, ...]) -> SumCox:
        sizes.update(zip(design.names, map(abs, coefficients), strict=True))
        return SumCox(follow_up, design, coefficients)

    try:
        fit = yield from newton.maximise(question_at, len(design.names), events)
    except Invalid:
        # If a number puts all events in order, the weights overflow long before the limit.
        names = [f"'{name}'" for name, size in sizes.items() if 10 * size >= max(sizes.values())]
        why = "The Cox model has not converged. Look for a monotone likelihood or extreme values in"
        table = ResultTable(newton.COEFFICIENT_COLUMNS, [[name, *[None] * 5] for name in sizes])
        return StudyResult({"coefficients": table}, {}, [f"{why}: {', '.join(names)}."])
    table, warnings = newton.tabulate(design, fit)
    if any(estimate is None for _, estimate, *_ in table.rows):
        warnings.append(
            "The Cox model compares rows within sites, so a term that is constant in each site is "
            "collinear. A separated term has a monotone likelihood, as a group without events does."
        )
    return StudyResult({"coefficients": table}, {}, warnings)


def _estimate_curves(
    settings: SurvivalSettings, follow_up: FollowUp, design: Design, cell_min: int, tolerance: float
) -> Asking[StudyResult]:
    groups = dict(design.levels)[settings.by] if settings.by else ("all",)
    times_max = min(EVENT_TIMES_MAX, CELLS_MAX // len(groups))
    ranges = yield from life_table.find_event_times(follow_up, times_max)
    grid = _read_times(settings) or _round_times(ranges, cell_min, tolerance)
    # Each time of the grid gets a range to itself, so counts up to it are exact in any case.
    keys, exact = ties.cut_at_ties(ranges, grid, tolerance)
    unrounded = {start for start, stop, _ in ranges if stop == start + 1}
    exact = exact if tolerance else unrounded
    by = settings.by.column if settings.by else None
    counts = iter((yield life_table.CountExits(follow_up, tuple(keys), by, groups)))
    exits = {
        group: {key: (next(counts), next(counts)) for key in keys.values()} for group in groups
    }
    curves = {group: list(trace_curve(exits[group], exact, grid, cell_min)) for group in groups}
    tables, warnings = _tabulate(exits, curves, cell_min, _read_times(settings))
    if len(groups) > 1:
        tables["log_rank"] = log_rank(list(exits.values()))
    bound = 0.0
    if len(unrounded) < len(ranges):
        error = max([Decimal("1e-16"), *(p.error for points in curves.values() for p in points)])
        bound = float(f"1e{error.adjusted() + 1}")
        warnings.append(
            "Events have too many distinct times, so the curves and the log-rank test use times "
            f"rounded down to a fine grid. No estimate of survival is off by more than {bound:g}."
        )
    return StudyResult(tables, {"survival_error_max": bound}, warnings)


def _round_times(ranges: life_table.KeyRanges, cell_min: int, tolerance: float) -> list[float]:
    """A grid whose first 20 times cover 95 % of the events. The last events do not affect it."""
    later = list(accumulate(count for _, _, count in reversed(ranges)))
    skipped = sum(count < max(cell_min, later[-1] // 20) for count in later)
    reach = max(0.0, life_table.time_of(ranges[-1 - skipped][0]) - tolerance)
    step = round_step(Decimal(repr(reach or 20)) / 20)
    return [float(step * n) for n in range(1, GRID_MAX + 1)]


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
        start = shown[0]
        for last, point in pairwise(shown):
            start = last if last in counts else start
            n_risk = count_at_risk(exits[group], start, point, point in counts, cell_min)
            figures = [float(point.survival), *point.interval()]
            figures = figures if point in counts else [round(x, digits) for x in figures]
            lines.append([group, point.time, *counts.get(point, [None] * 3), *figures, n_risk])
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


def _discloses(settings: SurvivalSettings, rules: DisclosureRules) -> str:
    said = analysis_discloses(settings, rules)
    if settings.terms:
        said += " They may learn how many sites have such a row."
    return (
        f"{said} They see the mean and variance of all times, and the count of each value of the "
        "event's column. The result names its common values."
    )


def analysis_discloses(settings: SurvivalSettings, _rules: DisclosureRules) -> str:
    """Tell a site's owner what `analyse` shows."""
    said = [
        "The other sites see the time of every event, with its group, and how many rows are "
        "censored between these times. Whoever knows when a person left the study can tell "
        "whether it was by the event."
    ]
    if settings.terms:
        said.append(
            "They also see the sums of the Cox model, where a rare value can show a person."
        )
    return " ".join(said)


ALGORITHM: Final = Algorithm(
    StudyKind("survival", 2),
    SurvivalSettings,
    make_settings,
    needs,
    conduct,
    steps_max=LEVEL_STEPS_MAX
    + DESIGN_STEPS_MAX
    + max(LEVERAGE_STEPS + newton.NEWTON_STEPS_MAX, life_table.SEARCH_STEPS_MAX + 1),
    discloses=_discloses,
    options=SurvivalOptions,
    checks=lambda settings: DataChecks(event=settings.event),
    title="a survival analysis",
    repeats=Repeatability.ALWAYS,
    terms=lambda settings: settings.terms,
)

"""Writes the figures that `showing` has chosen into the tables of the result."""

from collections.abc import Iterator, Mapping
from itertools import pairwise
from operator import sub
from typing import Final

from compute.studies.kinds.survival.estimators import CurveLine, find_median
from compute.studies.kinds.survival.moves import Moves
from compute.studies.kinds.survival.showing import CurveGrid, ShownCurve
from compute.studies.result import Figure, ResultTable, StudyResult, in_quotes
from compute.studies.rows import spell_level

MEDIAN_COLUMNS: Final = ("median_time", "median_low", "median_high")
_CURVES: Final = "group time at_risk events censored survival conf_low conf_high n_risk"
_INCIDENCE: Final = f"{_CURVES.replace('survival', 'incidence')} competing std_error"


def tabulate_groups(
    shown: Mapping[str, ShownCurve], has_competing: bool, has_curves: bool
) -> StudyResult:
    columns = ["group", "rows", "events", "median_after", "median", *MEDIAN_COLUMNS, "hidden"]
    columns += ["competing"] if has_competing else []
    rows = []
    for name, group in shown.items():
        total = group.curve[-1].after
        figures = _find_medians(group) if has_curves and not has_competing else {}
        figures |= {"group": name, "rows": total.entered}
        figures["events"] = total.events if group.has_events else None
        figures["competing"] = total.competing if group.has_competing else None
        rows.append([figures.get(column) for column in columns])
    return StudyResult({"groups": ResultTable(columns, rows)})


def _find_medians(group: ShownCurve) -> dict[str, Figure]:
    lines, hidden = [group.curve[0], *group.lines], []
    figures: dict[str, Figure] = {"median_after": lines[-1].time}
    for last, line in pairwise(lines):
        if float(line.estimate) <= 0.5 < float(last.estimate):
            figures = {"median_after": last.time, "median": line.time}
    for figure, column in enumerate(MEDIAN_COLUMNS):
        crossing = find_median(group.curve, figure)
        if not all(map(group.allows_quantile, crossing)):
            hidden.append(column)
        elif crossing:
            figures[column] = (crossing[0].time + crossing[-1].time) / 2
    return {**figures, "hidden": " ".join(hidden) or None}


def tabulate_curves(
    shown: Mapping[str, ShownCurve], grid: CurveGrid, has_competing: bool, cell_min: int
) -> StudyResult:
    lines, steps, numbers = list[list[Figure]](), list[list[Figure]](), list[list[Figure]]()
    warnings = list[str]()
    for name, group in shown.items():
        lines += ([name, *figures] for figures in _list_lines(group))
        for line in group.steps:
            figures = line.figures() if grid.has_exact_steps else _round(line, group.digits)
            steps.append([name, line.time, *figures])
        numbers += ([name, time, group.at_risk[time]] for time in (0.0, *grid.ticks))
        warnings += _warn_of_gaps(name, group, grid)
    tables = {"incidence": ResultTable(_INCIDENCE.split(), lines)}
    if not has_competing:
        tables = {"curves": ResultTable(_CURVES.split(), [line[:-2] for line in lines])}
    estimate = "incidence" if has_competing else "survival"
    tables["steps"] = ResultTable(("group", "time", estimate, "conf_low", "conf_high"), steps)
    tables["at_risk"] = ResultTable(("group", "time", "n_risk"), numbers)
    facts = {"step_events_min": None if grid.has_exact_steps else cell_min}
    return StudyResult(tables, facts, warnings)


def _list_lines(group: ShownCurve) -> Iterator[list[Figure]]:
    counted, last = [line for line in group.lines if line.time in group.counted], Moves()
    for line in group.lines:
        n_risk = group.at_risk[line.time]
        if line.time in group.counted:
            since, last = Moves(*map(sub, line.after, last)), line.after
            counts = last.at_risk, since.events, since.censored
            std_error = float(line.variance.sqrt())
            yield [line.time, *counts, *line.figures(), n_risk, since.competing, std_error]
            continue
        estimate, *interval = _round(line, group.digits)
        # Rounding must not carry an estimate past an exact one, or the curve would turn back.
        for other in counted:
            if other.estimate >= line.estimate:
                estimate = min(estimate, float(other.estimate))
            if other.estimate <= line.estimate:
                estimate = max(estimate, float(other.estimate))
        yield [line.time, None, None, None, estimate, *interval, n_risk, None, None]


def _round(line: CurveLine, digits: int) -> list[float]:
    return [round(figure, digits) for figure in line.figures()]


def _warn_of_gaps(name: str, group: ShownCurve, grid: CurveGrid) -> Iterator[str]:
    if lost := sorted(set(grid.asked) - {line.time for line in group.lines}):
        times = ", ".join(map(spell_level, lost[:8])) + (" and more" if lost[8:] else "")
        yield (
            f"The curve of {in_quotes(name)} is shown at only {len(group.lines)} of the times, and "
            f"not at {times}. Too few rows are at risk there, or too few events lie between the "
            "times or before them."
        )
    elif not group.steps:
        yield f"The curve of {in_quotes(name)} is not shown: it has too few events or rows at risk."

"""A fairness report in words and tables, for commands and the model card. It needs no numpy.

The texts of users are not escaped here: a terminal and Markdown each need their own way.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from p2p_aios.ledger.fairness.intervals import Estimate
from p2p_aios.ledger.fairness.report import ColumnFigures, FairnessReport, make_report
from p2p_aios.ledger.fairness.words import GAPS, number_text
from p2p_aios.types.fairness import REST, FairnessTerms, GroupTally, Mitigation
from p2p_aios.types.learning import METRIC_ONE, SubmitTask
from p2p_aios.types.model import Objective
from p2p_aios.units import FIXED_ONE

RATES: Final = {
    "selection_rate": "selected",
    "true_positive_rate": "true positive rate",
    "false_positive_rate": "false positive rate",
    "error": "error",
}
"""The fields of `GroupFigures`, and their titles."""
Course = Mapping[int, FairnessReport]
"""The report of each settled round of a task, by its number."""


def report_round(task: SubmitTask, tallies: Sequence[GroupTally]) -> FairnessReport | None:
    """None if the task names no sensitive columns, or the round has no model."""
    if task.fairness is None or not tallies:
        return None
    return make_report(task.fairness, task.model.objective, tallies)


def estimate_text(estimate: Estimate | None) -> str:
    if estimate is None:
        return "unknown"
    value, low, high = map(number_text, (estimate.value, estimate.low, estimate.high))
    return f"{value} ({low}–{high})"


def describe_selection(objective: Objective, positive: str) -> str:
    return f"{positive} or more" if objective is Objective.REGRESSION else positive


def summarise(report: FairnessReport) -> dict[str, str]:
    """What holds for all rows, by title."""
    raw = "unknown" if report.f_raw is None else number_text(report.f_raw)
    if report.f_raw is not None and report.objective is Objective.CLASSIFICATION:
        raw = f"{report.f_raw // METRIC_ONE:,} decisions are not the ideal ones"
    unit = ", the mean absolute error in the unit of the label"
    return {
        "rows": f"{report.rows:,}",
        "selected": describe_selection(report.objective, report.positive),
        "F": raw,
        "F per row": estimate_text(report.f_normalised)
        + (unit if report.objective is Objective.REGRESSION else ""),
    }


def group_table(column: ColumnFigures) -> list[list[str]]:
    """The first row has the titles."""
    rows = [[column.name, "rows", *RATES.values()]]
    for group in column.groups:
        cells = [estimate_text(getattr(group, name)) for name in RATES]
        if group.selection_rate is None:
            cells = ["too few rows", *[""] * (len(RATES) - 1)]
        rows.append([group.name, f"{group.rows:,}", *cells])
    return rows


def gap_table(report: FairnessReport) -> list[list[str]]:
    gaps = ([c.name, *(estimate_text(getattr(c, name)) for name in GAPS)] for c in report.columns)
    return [["column", *GAPS.values()], *gaps]


def course_table(course: Course) -> list[list[str]]:
    """A row for each round."""
    columns = next(iter(course.values())).columns
    names = list(GAPS)[:2]
    titles = [f"{column.name}: {GAPS[name]}" for column in columns for name in names]
    rows = [["round", "F per row", *titles]]
    for number, report in course.items():
        gaps = (getattr(column, name) for column in report.columns for name in names)
        rows.append([str(number), *map(_value_text, (report.f_normalised, *gaps))])
    return rows


def describe_gaps(report: FairnessReport) -> str:
    """Such as `parity gap 0.176 (sex)`, for the line of a round."""
    gaps = (f"{_value_text(c.parity_difference)} ({c.name})" for c in report.columns)
    return f"parity gap {', '.join(gaps)}"


def describe_left_out(report: FairnessReport) -> list[str]:
    """A sentence for each column with groups that are in no gap."""
    sentences = []
    for column in report.columns:
        small = [g.name for g in column.groups if not g.is_compared and g.name != REST]
        if small:
            sentences.append(
                f"{column.name}: not compared, because they have fewer than "
                f"{report.group_rows_min} rows: {', '.join(small)}"
            )
    return sentences


def describe_no_choice(report: FairnessReport) -> list[str]:
    """A sentence if the model decides the same for all rows. Its gaps then only look good."""
    groups = (group for column in report.columns for group in column.groups if group.is_compared)
    rates = {group.selection_rate.value for group in groups if group.selection_rate}
    if rates not in ({0}, {METRIC_ONE}):
        return []
    selection = describe_selection(report.objective, report.positive)
    return [
        f"the model selects {'nobody' if 0 in rates else 'everybody'} in the compared groups as "
        f"{selection!r}, so a gap of 0 does not show that it is fair"
    ]


def describe_groups(terms: FairnessTerms) -> str:
    return "; ".join(f"{column.name}: {', '.join(column.titles[:-1])}" for column in terms.columns)


def describe_mitigation(mitigation: Mitigation | None) -> str:
    parts = ["reweighing"] if mitigation and mitigation.weights else []
    if mitigation and mitigation.penalty:
        parts.append(f"penalty={mitigation.penalty / FIXED_ONE:g}")
    return ",".join(parts) or "none"


def _value_text(estimate: Estimate | None) -> str:
    return "unknown" if estimate is None else number_text(estimate.value)

"""The table of a cohort as papers print it, with histograms."""

from collections.abc import Iterator
from decimal import Decimal
from itertools import pairwise
from typing import Any, Final

from compute.studies.kinds.describe.algorithm import DescribeSettings
from compute.studies.kinds.describe.comparisons_report import (
    OF_COUNTS,
    OF_MEANS,
    OF_RANKS,
    ComparisonCells,
)
from compute.studies.kinds.describe.summaries import ALL, OTHER
from compute.studies.quality.differences import DIFFERENCES
from compute.studies.regression.terms import NUMERAL
from compute.studies.reports.blocks import (
    NO_FIGURE,
    BarPlot,
    ReportBlock,
    StudyReport,
    TextTable,
    show_figure,
    show_interval,
)
from compute.studies.reports.labels import label_of
from compute.studies.result import StudyResult
from compute.studies.rows import spell_level
from p2p_aios.tables.names import column_key

METHODS: Final = (
    "Numbers are given as mean and sample standard deviation (SD), and as median and quartiles, "
    "interpolated linearly between the order statistics of the pooled rows. Categories are given "
    "as counts and as percentages of the values that are not missing. Rare categories and sparse "
    "bins were merged. Small cells were suppressed, together with complementary cells."
)
_NOTE: Final = (
    f"{NO_FIGURE} is hidden by a disclosure rule, or not defined. {OTHER} holds the rare values, "
    "and also the smallest category if those are too few."
)

Records = list[dict[str, Any]]


def present(settings: DescribeSettings, result: StudyResult) -> StudyReport:
    tables: dict[str, Records] = {name: table.records() for name, table in result.tables.items()}
    by = label_of(settings.by, result) if settings.by else ""
    title = f"The cohort by {by}" if by else "The cohort"
    comparisons = ComparisonCells(result) if settings.has_tests else None
    blocks: list[ReportBlock] = [_characteristics(settings, result, tables, comparisons)]
    if odd := tables["differences"]:
        lines = [[row["site"], row["column"], DIFFERENCES[row["difference"]]] for row in odd]
        head = ["Site", "Column", "Difference"]
        blocks.append(TextTable("Sites that differ", head, lines, is_printed=False))
    if shares := tables.get("reference"):
        head = ["Column", "Level", "Cohort", "Population", "Ratio"]
        lines = [[label_of(row["column"], result), *_compared(row)] for row in shares]
        blocks.append(TextTable("Cohort and population", head, lines))
    for column, bins in _split(tables["histograms"], "column").items():
        label, groups = label_of(column, result), _split(bins, "group")
        blocks.append(_histogram(label, {ALL: groups.pop(ALL)}))
        if groups := {_titled(name, by): own for name, own in groups.items()}:
            blocks.append(_histogram(f"{label} by {by}", groups))
    methods = f"{METHODS} {comparisons.methods()}" if comparisons else METHODS
    return StudyReport(title, blocks, methods)


def _characteristics(
    settings: DescribeSettings,
    result: StudyResult,
    tables: dict[str, Records],
    comparisons: ComparisonCells | None,
) -> TextTable:
    categories = _split(tables["categories"], "column")
    has_bounds = "count_min" in result.tables["categories"].columns
    scores = _find_scores(categories, settings) if has_bounds else []
    lines = []
    for column, summary in _split(tables["summary"], "column").items():
        label = label_of(column, result)
        for cells, tests in _lines(label, summary, categories.get(column, []), column in scores):
            lines.append(cells + comparisons.take(column, tests) if comparisons else cells)
    note = _explain(tables, scores) if has_bounds else _NOTE
    by = label_of(settings.by or "", result)
    groups = [group["group"] for group in tables["groups"]]
    sizes = ["Rows", *(show_figure(group["rows"]) for group in tables["groups"])]
    if comparisons is None:
        head = ["", *(_titled(group, by) for group in groups)]
        return TextTable("Characteristics", head, [sizes, *lines], note)
    # The title names the column of the groups, which leaves room for p and SMD.
    head, note = ["", *groups, "p", "SMD"], f"{note} {comparisons.note()}"
    return TextTable(f"Characteristics by {by}", head, [[*sizes, "", ""], *lines], note)


def _find_scores(categories: dict[str, Records], settings: DescribeSettings) -> list[str]:
    """Numbers with three or more values may be scores, unless the user has called them codes."""
    coded = set(map(column_key, settings.categorical))
    return [
        column
        for column, cells in categories.items()
        if column_key(column) not in coded and len(levels := _split(cells, "level")) > 2
        if all(level == OTHER or NUMERAL.fullmatch(level) for level in levels)
    ]


def _explain(tables: dict[str, Records], scores: list[str]) -> str:
    note = f"{NO_FIGURE} is hidden by a disclosure rule, or not defined."
    if any(row["level"] == OTHER for row in tables["categories"]):
        note += (
            f" {OTHER} holds the rare values. If they are too few, the smallest category is given "
            "as a range, or joins them."
        )
    if any(row["mean"] is None for row in tables["summary"] if row["column"] in scores):
        note += (
            " A mean is left out where it would show a hidden count; --numeric gives it in place "
            "of the counts."
        )
    return note


def _titled(group: str, by: str) -> str:
    return group if group in (ALL, OTHER) else f"{by} = {group}"


def _lines(
    label: str, summary: Records, categories: Records, is_score: bool
) -> Iterator[tuple[list[str], tuple[str, ...]]]:
    """The cells of each line, and the tests that can stand in it."""
    if categories:
        yield [f"{label}, n (%)", *[""] * len(summary)], OF_COUNTS
        for level, cells in _split(categories, "level").items():
            yield [f"  {level}", *map(_count_or_bounds, cells, summary)], ()
        if is_score and summary[0]["mean"] is not None:
            yield ["  mean (SD)", *map(_mean, summary)], OF_MEANS
    elif summary[0]["mean"] is not None or summary[0]["kind"] == "number":
        yield [f"{label}, mean (SD)", *map(_mean, summary)], OF_MEANS
        medians = (
            show_interval(row["median"], row["q1"], row["q3"], _digits(row)) for row in summary
        )
        yield ["  median (quartiles)", *medians], OF_RANKS
    else:
        counts = (show_figure(row["count"]) for row in summary)
        yield [f"{label} ({summary[0]['kind']}), n", *counts], ()
    if summary[0]["missing"]:
        yield ["  missing", *(show_figure(row["missing"]) for row in summary)], ()


def _mean(row: dict[str, Any]) -> str:
    deviation = f" ({show_figure(row['std'])})" if row["std"] is not None else ""
    return show_figure(row["mean"], _digits(row)) + deviation


def _digits(row: dict[str, Any]) -> int:
    """Down to the second digit of the deviation, as for a pH of 7.412 (0.031)."""
    if not (row["mean"] and row["std"]):
        return 3
    return max(3, 2 + Decimal(row["mean"]).adjusted() - Decimal(row["std"]).adjusted())


def _count_or_bounds(cell: dict[str, Any], group: dict[str, Any]) -> str:
    if cell.get("count_max") is None:
        return _counted(cell)
    low, high, rows = cell["count_min"], cell["count_max"], group["count"]
    if cell["level"] == OTHER:
        return f"< {high + 1:,}"
    return f"{low:,}–{high:,} ({100 * low / rows:.1f}–{high / rows:.1%})"


def _counted(row: dict[str, Any]) -> str:
    return show_figure(row["count"]) + ("" if row["share"] is None else f" ({row['share']:.1%})")


def _compared(row: dict[str, Any]) -> list[str]:
    population = f"{row['reference_share']:.1%}"
    return [row["level"], _counted(row), population, show_figure(row["ratio"])]


def _histogram(title: str, groups: dict[str, Records]) -> BarPlot:
    edges = [spell_level(row["low"]) for row in next(iter(groups.values()))[1:]]
    labels = [f"< {edges[0]}", *map("{} to < {}".format, edges, edges[1:]), f"≥ {edges[-1]}"]
    series = [(name, [row["count"] for row in bins]) for name, bins in groups.items()]
    widths = {high - low for low, high in pairwise(map(Decimal, edges))}
    axis = "Rows (bins differ in width)" if len(widths) > 1 else "Rows"
    return BarPlot(title, axis, labels, series)


def _split(rows: Records, key: str) -> dict[str, Records]:
    parts: dict[str, Records] = {}
    for row in rows:
        parts.setdefault(row[key], []).append(row)
    return parts

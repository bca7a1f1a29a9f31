"""The table of a cohort as papers print it, with histograms."""

from collections.abc import Iterator
from decimal import Decimal
from itertools import pairwise
from typing import Any, Final

from compute.studies.descriptive.differences import DIFFERENCES
from compute.studies.kinds.describe.algorithm import DescribeSettings
from compute.studies.kinds.describe.summaries import ALL, OTHER
from compute.studies.reports.blocks import (
    NO_FIGURE,
    BarPlot,
    ReportBlock,
    StudyReport,
    TextTable,
    show_figure,
    show_interval,
)
from compute.studies.result import StudyResult
from compute.studies.rows import spell_level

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
    categories = _split(tables["categories"], "column")
    lines = [["Rows", *(show_figure(group["rows"]) for group in tables["groups"])]]
    for column, summary in _split(tables["summary"], "column").items():
        lines += _lines(column, summary, categories.get(column, []))
    title = f"The cohort by {settings.by}" if settings.by else "The cohort"
    head = ["", *(_titled(group["group"], settings) for group in tables["groups"])]
    blocks: list[ReportBlock] = [TextTable("Characteristics", head, lines, _NOTE)]
    if odd := tables["differences"]:
        lines = [[row["site"], row["column"], DIFFERENCES[row["difference"]]] for row in odd]
        head = ["Site", "Column", "Difference"]
        blocks.append(TextTable("Sites that differ", head, lines, is_printed=False))
    if shares := tables.get("reference"):
        head = ["Column", "Level", "Cohort", "Population", "Ratio"]
        blocks.append(TextTable("Cohort and population", head, [*map(_compared, shares)]))
    for column, bins in _split(tables["histograms"], "column").items():
        groups = _split(bins, "group")
        blocks.append(_histogram(column, {ALL: groups.pop(ALL)}))
        if groups := {_titled(name, settings): own for name, own in groups.items()}:
            blocks.append(_histogram(f"{column} by {settings.by}", groups))
    return StudyReport(title, blocks, METHODS)


def _titled(group: str, settings: DescribeSettings) -> str:
    return group if group in (ALL, OTHER) else f"{settings.by} = {group}"


def _lines(column: str, summary: Records, categories: Records) -> Iterator[list[str]]:
    if categories:
        yield [f"{column}, n (%)", *[""] * len(summary)]
        for level, cells in _split(categories, "level").items():
            yield [f"  {level}", *map(_counted, cells)]
    elif summary[0]["mean"] is not None or summary[0]["kind"] == "number":
        yield [f"{column}, mean (SD)", *map(_mean, summary)]
        medians = (
            show_interval(row["median"], row["q1"], row["q3"], _digits(row)) for row in summary
        )
        yield ["  median (quartiles)", *medians]
    else:
        yield [f"{column} ({summary[0]['kind']}), n", *(show_figure(r["count"]) for r in summary)]
    if summary[0]["missing"]:
        yield ["  missing", *(show_figure(row["missing"]) for row in summary)]


def _mean(row: dict[str, Any]) -> str:
    deviation = f" ({show_figure(row['std'])})" if row["std"] is not None else ""
    return show_figure(row["mean"], _digits(row)) + deviation


def _digits(row: dict[str, Any]) -> int:
    """Down to the second digit of the deviation, as for a pH of 7.412 (0.031)."""
    if not (row["mean"] and row["std"]):
        return 3
    return max(3, 2 + Decimal(row["mean"]).adjusted() - Decimal(row["std"]).adjusted())


def _counted(row: dict[str, Any]) -> str:
    return show_figure(row["count"]) + ("" if row["share"] is None else f" ({row['share']:.1%})")


def _compared(row: dict[str, Any]) -> list[str]:
    population = f"{row['reference_share']:.1%}"
    return [row["column"], row["level"], _counted(row), population, show_figure(row["ratio"])]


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

"""The report of version 1: curves, numbers at risk, the log-rank test and hazard ratios."""

from typing import Any

from compute.studies.kinds.survival.settings import SurvivalSettings
from compute.studies.reports.blocks import (
    LinePlot,
    PlotLine,
    ReportBlock,
    StudyReport,
    TextTable,
    show_figure,
    show_interval,
    show_p,
)
from compute.studies.reports.coefficients import present_coefficients
from compute.studies.result import StudyResult
from compute.studies.rows import spell_level


def present(settings: SurvivalSettings, result: StudyResult) -> StudyReport:
    tables: dict[str, Any] = {name: table.rows for name, table in result.tables.items()}
    groups, lines, numbers = [], [], list[tuple[str, ...]]()
    for group, rows, events, after, median in tables["groups"]:
        name = f"{settings.by.column} = {group}" if settings.by else "All rows"
        span = spell_level(after)
        span = f"{span} or later" if median is None else f"between {span} and {spell_level(median)}"
        groups.append((name, *map(show_figure, (rows, events)), span))
        numbers.append((name, show_figure(rows), "", "", ""))
        points, band = [(0.0, 1.0)], [(1.0, 1.0)]
        for line in (line for line in tables["curves"] if line[0] == group):
            _, time, *counts, share, low, high = line
            points.append((time, share))
            band.append((low, high))
            if None in counts:  # These are rounded already.
                share, low, high = map(spell_level, (share, low, high))
            cells = *map(show_figure, counts), show_interval(share, low, high)
            numbers.append((f"  {spell_level(time)}", *cells))
        lines.append(PlotLine(name, points, band))
    head = (settings.time, "At risk", "Events", "Censored", "Survival (95 % CI)")
    note = _explain_numbers(tables["curves"])
    event = "The median is placed between times of the grid; this is no confidence interval."
    event = f"An event is {settings.event} = {result.facts['event_value']}. {event}"
    blocks: list[ReportBlock] = [
        TextTable("Groups", ("Group", "Rows", "Events", "Median survival"), groups, event),
        LinePlot("Kaplan–Meier estimates", settings.time, "Survival", lines),
        TextTable("Numbers at risk", head, numbers, note, is_printed=bool(settings.times)),
    ]
    methods = (
        "Survival was estimated by the Kaplan–Meier method from the complete rows of all sites, "
        "with 95 % log-log intervals from Greenwood's variance. It is shown on a grid of times "
        "whose sparse intervals were merged, and the plot joins these points by straight lines."
    )
    for statistic, df, p in tables.get("log_rank", ()):
        test = [("Equal survival", show_figure(statistic), str(df), show_p(p))]
        blocks.append(TextTable("Log-rank test", ("Hypothesis", "χ²", "df", "p"), test))
        methods += " Groups were compared by the log-rank test, without strata or adjustment."
    if "coefficients" in tables:
        blocks += present_coefficients(result, "Hazard ratio")
        methods += (
            " Hazard ratios are from one Cox model with all listed terms, stratified by site, with "
            "Efron's method for ties and Wald intervals. Proportional hazards were not tested."
        )
    title = f"Survival by {settings.by.column}" if settings.by else "Survival"
    return StudyReport(title, blocks, methods)


def _explain_numbers(curves: list[list[Any]]) -> str:
    note = "At risk after each time; events and censored rows since the last line with counts."
    if any(None in line for line in curves):
        note += " Where too few rows were censored, counts are hidden and estimates are rounded."
    return note

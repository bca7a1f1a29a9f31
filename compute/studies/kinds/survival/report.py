"""The report of a survival study: curves, numbers at risk, the log-rank test and hazard ratios."""

from typing import Any

from compute.studies.kinds.survival.algorithm import SurvivalSettings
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
    has_n_risk = "n_risk" in result.tables["curves"].columns
    groups, lines, numbers = [], [], list[tuple[str, ...]]()
    for group, rows, events, after, median in tables["groups"]:
        name = f"{settings.by.column} = {group}" if settings.by else "All rows"
        span = spell_level(after)
        span = f"{span} or later" if median is None else f"between {span} and {spell_level(median)}"
        groups.append((name, *map(show_figure, (rows, events)), span))
        numbers.append((name, show_figure(rows), "", "", ""))
        points, band = [(0.0, 1.0)], [(1.0, 1.0)]
        for line in (line for line in tables["curves"] if line[0] == group):
            _, time, *counts, share, low, high = line[:8]
            points.append((time, share))
            band.append((low, high))
            if None in counts:  # These are rounded already.
                share, low, high = map(spell_level, (share, low, high))
            if has_n_risk:
                counts[0] = _at_risk(line[8], counts[0])
            cells = *map(show_figure, counts), show_interval(share, low, high)
            numbers.append((f"  {spell_level(time)}", *cells))
        lines.append(PlotLine(name, points, band))
    head = (settings.time, "At risk", "Events", "Censored", "Survival (95 % CI)")
    note = _explain_numbers(tables["curves"], has_n_risk)
    event = "The median is placed between times of the grid; this is no confidence interval."
    if "event_values" not in result.facts:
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
    if "event_values" in result.facts:
        title += f" (event: {settings.event} = {result.facts['event_values']})"
        blocks.insert(0, _outcomes(settings, result))
        methods += " Times that differ only by rounding errors were treated as ties."
    return StudyReport(title, blocks, methods)


def _outcomes(settings: SurvivalSettings, result: StudyResult) -> TextTable:
    rows = [(name.title(), str(result.facts[f"{name}_values"])) for name in ("event", "censored")]
    head = ("Counted as", f"Values of {settings.event}")
    return TextTable("Outcome", head, rows, "--event-value chooses another event.")


def _at_risk(at_time: int | None, after: int | None) -> str:
    return f"≥ {after:,}" if at_time is None and after else show_figure(at_time)


def _explain_numbers(curves: list[list[Any]], has_n_risk: bool) -> str:
    note = "At risk at each time; events and censored rows since the last line with counts."
    if not has_n_risk:
        note = "At risk after each time; events and censored rows since the last line with counts."
    if has_n_risk and any(line[8] is None and line[2] for line in curves):
        note += " A number with ≥ is counted just after the time, to hide a small count."
    if any(None in line[:8] for line in curves):
        note += " Where too few rows were censored, counts are hidden and estimates are rounded."
    return note

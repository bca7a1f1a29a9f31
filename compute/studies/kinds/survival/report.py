"""The report of a survival study: curves with numbers at risk, their tests, and hazard ratios."""

from typing import Any

from compute.studies.kinds.survival import report_v1
from compute.studies.kinds.survival.cox_report import present_cox
from compute.studies.kinds.survival.curve_tables import MEDIAN_COLUMNS
from compute.studies.kinds.survival.settings import SurvivalSettings, SurvivalSettingsV2
from compute.studies.propensity.report import present_balance
from compute.studies.reports.blocks import (
    NO_FIGURE,
    PlotLine,
    ReportBlock,
    StepPlot,
    StudyReport,
    TextTable,
    show_figure,
    show_interval,
    show_p,
)
from compute.studies.reports.labels import label_of
from compute.studies.result import StudyResult, in_quotes
from compute.studies.rows import spell_level

_Record = dict[str, Any]


def present(settings: SurvivalSettings, result: StudyResult) -> StudyReport:
    if not isinstance(settings, SurvivalSettingsV2):
        return report_v1.present(settings, result)
    blocks: list[ReportBlock] = [_outcomes(settings, result), _groups(settings, result)]
    methods = ["No curves were estimated, since a person may have had several events."]
    title = "Events"
    if "steps" in result.tables:
        blocks += _plot(settings, result), _estimates(settings, result)
        title, methods = _measure(settings), _describe_curves(settings, result)
    if "log_rank" in result.tables:
        blocks.append(_tests(settings, result))
        methods.append(_describe_tests(settings, result))
    parts = [present_cox(settings, result)] if settings.terms else []
    if settings.propensity:
        parts.append(present_balance(settings.propensity, result))
        parts.append(([], "Only the Cox model was weighted."))
    for more, sentences in parts:
        blocks += more
        methods.append(sentences)
    methods.append("Times that differ only by rounding errors were treated as ties.")
    if settings.by:
        title += f" by {label_of(settings.by.column, result)}"
    title += f" (event: {label_of(settings.event, result)} = {result.facts['event_values']})"
    return StudyReport(title, blocks, " ".join(filter(None, methods)))


def _outcomes(settings: SurvivalSettingsV2, result: StudyResult) -> TextTable:
    rows = [(name.title(), str(result.facts[f"{name}_values"])) for name in ("event", "censored")]
    if settings.competing:
        rows.insert(1, ("Competing event", ", ".join(map(in_quotes, settings.competing))))
    head = ("Counted as", f"Values of {label_of(settings.event, result)}")
    return TextTable("Outcome", head, rows, "--event-value chooses another event.")


def _groups(settings: SurvivalSettingsV2, result: StudyResult) -> TextTable:
    head = [label_of(settings.by.column, result) if settings.by else "Group", "Rows", "Events"]
    has_median = "curves" in result.tables
    if settings.competing or has_median:
        head.append("Median survival (95 % CI)" if has_median else "Competing events")
    rows, notes = [], []
    for group in result.tables["groups"].records():
        counts = (show_figure(group[n]) for n in ("rows", "events", "competing") if n in group)
        rows.append([_name(settings, group), *counts, *([_median(group)] if has_median else [])])
    figures = " ".join(cell for row in rows for cell in row[1:])
    if "NR" in figures:
        notes.append("NR: not reached.")
    if NO_FIGURE in figures:
        notes.append("A dash hides a figure that would tell of too few rows.")
    if has_median and result.facts["step_events_min"]:
        notes.append("The plot joins events into steps, so it can reach 0.5 after the median.")
    return TextTable(_title("Groups", settings), head, rows, " ".join(notes))


def _median(group: _Record) -> str:
    cells = []
    for column in MEDIAN_COLUMNS:
        absent = NO_FIGURE if column in (group["hidden"] or "") else "NR"
        cells.append(absent if group[column] is None else _show_time(group[column]))
    return "{} ({} to {})".format(*cells)


def _show_time(time: float) -> str:
    return f"{time:.4g}" if time < 1000 else show_figure(time)


def _plot(settings: SurvivalSettingsV2, result: StudyResult) -> StepPlot:
    numbers: list[_Record] = result.tables["at_risk"].records()
    ticks = sorted({number["time"] for number in numbers})
    # On a scale such as age, the axis begins shortly before the first entry.
    occupied = [number["time"] for number in numbers if number["n_risk"] != 0]
    steps: list[_Record] = result.tables["steps"].records()
    first = min([*occupied, *(step["time"] for step in steps)], default=0)
    skipped = sum(time < first for time in ticks[1:])
    origin, lines, at_risk = 0.0 if settings.competing else 1.0, [], []
    for group in result.tables["groups"].records():
        steps = _records_of(group, "steps", result)
        points = [(0.0, origin), *((step["time"], _estimate(step)) for step in steps)]
        band = [(origin, origin), *((step["conf_low"], step["conf_high"]) for step in steps)]
        lines.append(PlotLine(_heading(settings, group, result), points, band))
        counted = _records_of(group, "at_risk", result)[skipped:]
        at_risk.append([show_figure(number["n_risk"]) for number in counted])
    title = "Cumulative incidence" if settings.competing else "Kaplan–Meier estimates"
    axes = label_of(settings.time, result), _title(_measure(settings), settings)
    return StepPlot(_title(title, settings), *axes, lines, ticks[skipped:], at_risk)


def _estimates(settings: SurvivalSettingsV2, result: StudyResult) -> TextTable:
    counts = ["events", *(["competing"] if settings.competing else []), "censored"]
    table = "incidence" if settings.competing else "curves"
    rows, notes = (
        [],
        {"At risk at each time; the other counts are since the last line with counts."},
    )
    for group in result.tables["groups"].records():
        at_first = _records_of(group, "at_risk", result)[0]["n_risk"]
        heading = _heading(settings, group, result)
        rows.append([heading, show_figure(at_first), *[""] * len(counts), ""])
        for line in _records_of(group, table, result):
            at_risk = show_figure(line["n_risk"])
            if line["n_risk"] is None and line["at_risk"] and not settings.start:
                at_risk = f"≥ {line['at_risk']:,}"
                notes.add("Numbers with ≥ are counted just after the time, to hide a small count.")
            figures = [_estimate(line), line["conf_low"], line["conf_high"]]
            if line["events"] is None:
                figures = [f"{figure:.3g}" for figure in figures]
                notes.add("Where a count would be small, all are hidden and estimates are rounded.")
            cells = at_risk, *(show_figure(line[name]) for name in counts), show_interval(*figures)
            rows.append([f"  {spell_level(line['time'])}", *cells])
    head = [label_of(settings.time, result), "At risk", *map(str.title, counts)]
    head.append(f"{_measure(settings)} (95 % CI)")
    title = _title(f"{_measure(settings)} over time", settings)
    return TextTable(title, head, rows, " ".join(sorted(notes)), is_printed=bool(settings.times))


def _tests(settings: SurvivalSettingsV2, result: StudyResult) -> TextTable:
    log_rank = "Cause-specific log-rank test" if settings.competing else "Log-rank test"
    names = {
        "gray": "Gray's test of cumulative incidence",
        "log_rank": log_rank,
        "log_rank_stratified": f"{log_rank}, stratified by {_strata(settings, result)}",
    }
    rows, note = [], ""
    for table in filter(result.tables.__contains__, names):
        statistic, df, p = result.tables[table].rows[0]
        rows.append((names[table], show_figure(statistic if df else None), str(df), show_p(p)))
        if not df:
            note = "A test has no figures if no event has rows of two groups to compare."
    return TextTable(_title("Tests of the groups", settings), ("Test", "χ²", "df", "p"), rows, note)


def _describe_curves(settings: SurvivalSettingsV2, result: StudyResult) -> list[str]:
    said = [
        "Survival was estimated by the Kaplan–Meier method from the complete rows of all sites, "
        "with pointwise 95 % log-log intervals from Greenwood's variance. The interval of the "
        "median follows from these (Brookmeyer and Crowley), as in R's survfit with conf.type "
        '"log-log".'
    ]
    if settings.competing:
        said = [
            "Cumulative incidence in the presence of competing events was estimated by the "
            "Aalen–Johansen method from the complete rows of all sites, with pointwise 95 % "
            "log-log intervals from Aalen's variance."
        ]
    if settings.start:
        start = label_of(settings.start, result)
        said.append(f"In the curves, a row was at risk only after {start} (delayed entry).")
    if (least := result.facts["step_events_min"]) == 1:
        said.append("The plotted steps have rounded times and heights, since there are so many.")
    elif least:
        said.append(
            f"To protect single persons, each plotted step joins at least {least} events and is "
            "drawn after the last of them, with rounded time and height. So the plot lags behind "
            "the exact curve, and it ends when few events or rows remain. A dash replaces a number "
            "at risk that would give a small count."
        )
    return said


def _describe_tests(settings: SurvivalSettingsV2, result: StudyResult) -> str:
    compared = "Cause-specific hazards" if settings.competing else "Groups"
    said = (
        f"{compared} were compared by the log-rank test, both without strata and stratified by "
        f"{_strata(settings, result)}."
    )
    if "gray" in result.tables:
        said += " Cumulative incidences were compared by Gray's test, without strata."
    return said


def _records_of(group: _Record, table: str, result: StudyResult) -> list[_Record]:
    return [line for line in result.tables[table].records() if line["group"] == group["group"]]


def _estimate(line: _Record) -> Any:
    return line["survival"] if "survival" in line else line["incidence"]


def _name(settings: SurvivalSettingsV2, group: _Record) -> str:
    return str(group["group"]) if settings.by else "All rows"


def _heading(settings: SurvivalSettingsV2, group: _Record, result: StudyResult) -> str:
    """A level such as 0 needs its column's label, unless that would crowd out the levels."""
    label = f"{label_of(settings.by.column, result)}: " if settings.by else ""
    longest = max(len(str(row[0])) for row in result.tables["groups"].rows)
    return (label if longest < 4 or len(label) + longest <= 30 else "") + _name(settings, group)


def _measure(settings: SurvivalSettingsV2) -> str:
    return "Cumulative incidence" if settings.competing else "Survival"


def _title(text: str, settings: SurvivalSettingsV2) -> str:
    return f"{text} (unweighted)" if settings.propensity else text


def _strata(settings: SurvivalSettingsV2, result: StudyResult) -> str:
    return " and ".join(["site", *(label_of(column, result) for column in settings.strata)])

"""The table and the forest plot of a regression or a Cox model."""

from decimal import Decimal

from compute.studies.course import DECIMALS
from compute.studies.reports.blocks import (
    ForestPlot,
    ReportBlock,
    TextTable,
    show_figure,
    show_interval,
    show_p,
)
from compute.studies.result import Figure, StudyResult


def present_coefficients(result: StudyResult, measure: str) -> list[ReportBlock]:
    """measure: such as "Hazard ratio". A ratio is the exponential of a coefficient."""
    is_ratio, rows, plotted, notes = measure.endswith("ratio"), [], [], set()
    for term, estimate, _, low, high, p in result.tables["coefficients"].rows:
        value, *ends = (_ratio(figure) if is_ratio else figure for figure in (estimate, low, high))
        # A ratio for one dollar or one day lies so near 1 that three digits would hide it.
        digits = next((n for n in range(3, 9) if len({show_figure(e, n) for e in ends}) > 1), 9)
        rows.append((str(term), show_interval(value, ends[0], ends[1], digits), show_p(p)))
        if "[T." in str(term):
            notes.add(f"[T.x] compares level x with the reference: {result.facts['references']}.")
        if str(term).partition("[")[0] == "Intercept":
            notes.add("An intercept is the baseline, where all other terms are 0.")
        elif estimate is not None and low is not None and high is not None:
            plotted.append((str(term), float(estimate), float(low), float(high)))
    head = ("Term", f"{measure} (95 % CI)", "p")
    text = TextTable(f"{measure}s", head, rows, " ".join(sorted(notes)))
    return [text, ForestPlot("Forest plot", measure, plotted, is_ratio)] if plotted else [text]


def _ratio(value: Figure) -> Figure:
    if value is None:
        return None
    if abs(float(value)) > 700:
        return f"exp({show_figure(value)})"
    return float(DECIMALS.exp(Decimal(value)))

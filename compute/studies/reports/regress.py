"""The report of a regression: coefficients or ratios, a forest plot, and measures of fit."""

from decimal import Decimal
from typing import Final

from compute.studies.algorithms.regress import RegressSettings
from compute.studies.course import DECIMALS
from compute.studies.reports.blocks import (
    ForestPlot,
    ReportBlock,
    StudyReport,
    TextTable,
    show_figure,
    show_interval,
    show_p,
)
from compute.studies.result import Figure, StudyResult

_MEASURES: Final = {"linear": "Coefficient", "logistic": "Odds ratio", "poisson": "Rate ratio"}
_FACTS: Final = {
    "rows": "Rows used",
    "rows_incomplete": "Rows left out for missing values",
    "parameters": "Parameters",
    "r_squared": "R²",
    "r_squared_adjusted": "Adjusted R²",
    "residual_deviation": "Residual standard deviation",
    "deviance": "Deviance",
    "dispersion": "Dispersion (Pearson's χ² / df)",
    "log_likelihood": "Log-likelihood",
    "aic": "AIC",
}


def present(settings: RegressSettings, result: StudyResult) -> StudyReport:
    model, facts, is_linear = settings.formula, result.facts, settings.family == "linear"
    outcome = model.outcome.name + (f" = {facts['positive']}" if "positive" in facts else "")
    title = f"{settings.family.capitalize()} regression of {outcome}"
    parts = [":".join(factor.name for factor in term) for term in model.terms]
    parts += (f"the offset {factor.name}" for factor in model.offsets)
    common = "an intercept" if model.has_intercept else "no intercept"
    parts.append("an intercept for each site" if settings.site_intercepts else common)
    method, test = ("least squares", "t") if is_linear else ("maximum likelihood", "Wald")
    methods = (
        f"{title} was fitted by {method} to the complete rows of all sites. The model has: "
        f"{', '.join(parts)}. The 95 % confidence intervals and two-sided p-values are those of "
        f"{test} tests, without adjustment for multiple comparisons."
    )
    fit = [(label, show_figure(facts[name], 4)) for name, label in _FACTS.items() if name in facts]
    blocks = present_coefficients(result, _MEASURES[settings.family])
    return StudyReport(title, [*blocks, TextTable("Fit", ("Measure", "Value"), fit)], methods)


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

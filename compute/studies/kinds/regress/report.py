"""The report of a regression: coefficients or ratios, a forest plot, and measures of fit."""

from typing import Final

from compute.studies.kinds.regress.algorithm import RegressSettings
from compute.studies.reports.blocks import (
    StudyReport,
    TextTable,
    show_figure,
)
from compute.studies.reports.coefficients import present_coefficients
from compute.studies.result import StudyResult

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
    "aic_with_variance": "AIC as in R, which counts the variance",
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
    if bound := facts.get("rows_incomplete_below"):
        facts = {**facts, "rows_incomplete": f"fewer than {bound:,}"}
    fit = [(label, show_figure(facts[name], 4)) for name, label in _FACTS.items() if name in facts]
    blocks = present_coefficients(result, _MEASURES[settings.family])
    if (other := facts.get("positive_alternative")) is not None:
        title += f" (to model the other value, give --positive '{other}')"
    return StudyReport(title, [*blocks, TextTable("Fit", ("Measure", "Value"), fit)], methods)

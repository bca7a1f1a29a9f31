"""The report of a regression: coefficients or ratios, a forest plot, and measures of fit."""

from typing import Final

from compute.studies.kinds.regress.settings import RegressSettingsV2
from compute.studies.meta.report import present_meta
from compute.studies.mixed.report import present_mixed
from compute.studies.propensity.report import present_balance
from compute.studies.regression.irls import RegressSettings
from compute.studies.regression.terms import Factor
from compute.studies.reports.blocks import (
    StudyReport,
    TextTable,
    show_figure,
)
from compute.studies.reports.coefficients import present_coefficients
from compute.studies.reports.labels import label_of
from compute.studies.reports.terms import describe_terms, label_term
from compute.studies.result import StudyResult

_MEASURES: Final = {"linear": "Coefficient", "logistic": "Odds ratio", "poisson": "Rate ratio"}
_OF_RISKS: Final = {
    "linear": ("Linear probability regression", "Risk difference"),
    "poisson": ("Modified Poisson regression", "Risk ratio"),
}
_FACTS: Final = {
    "rows": "Rows used",
    "rows_incomplete": "Rows left out for missing values",
    "persons": "Persons",
    "events": "Events",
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
    if not isinstance(settings, RegressSettingsV2):
        return _present_v1(settings, result)
    facts = result.facts
    name, measure = f"{settings.family.capitalize()} regression", _MEASURES[settings.family]
    if settings.robust and settings.can_give_risks and "positive" in facts:
        name, measure = _OF_RISKS[settings.family]
    title = f"{name} of {_word_outcome(settings.formula.outcome, result)}"
    blocks = present_coefficients(result, measure)
    methods = [f"{title} {_word_fit(settings, result)}"]
    if measure != "Coefficient" and settings.formula.terms:
        methods.append(f"Effects are given as {measure.lower()}s.")
    if settings.robust:
        methods.append(_word_errors(settings, result))
    if settings.meta:
        parts = [present_meta(result, measure)]
    elif settings.random_intercept:
        parts = [present_mixed(result)]
    else:
        parts = [([], _word_tests(settings, result))]
    parts.append(([], describe_terms(result)))
    if settings.propensity:
        parts.append(present_balance(settings.propensity, result))
        if len(settings.formula.terms) > 1 or settings.site_intercepts:
            parts.append(([], "The treatment's effect is conditional on the rest of the model."))
        if not (settings.site_intercepts or settings.meta):
            parts.append(([], "Beyond these terms, there was no adjustment for the site."))
    for more_blocks, sentences in parts:
        blocks += more_blocks
        methods.append(sentences)
    blocks.append(_present_fit(result, _word_omissions(settings, result)))
    if settings.meta:
        title += ": a meta-analysis of the sites"
    if settings.propensity:
        title += ", with propensity weights"
    if (other := facts.get("positive_alternative")) is not None:
        title += f" (to model the other value, give --positive '{other}')"
    return StudyReport(title, blocks, " ".join(filter(None, methods)))


def _word_outcome(outcome: Factor, result: StudyResult) -> str:
    """A condition such as `w < 2500` names the event by itself."""
    label, positive = label_term((outcome,), result), result.facts.get("positive")
    if positive is None:
        return label
    if outcome.column != f"I({label})":
        return f"{label} = {positive}"
    return label if positive == "1" else f"({label}) = {positive}"


def _word_fit(settings: RegressSettingsV2, result: StudyResult) -> str:
    parts = [label_term(term, result) for term in settings.formula.terms]
    parts += (f"the offset {label_term((f,), result)}" for f in settings.formula.offsets)
    parts.append(_word_intercepts(settings))
    method = "least squares" if settings.family == "linear" else "maximum likelihood"
    if settings.propensity:
        method = f"weighted {method}"
    fitted = "was fitted" if settings.random_intercept else f"was fitted by {method}"
    sites = "each site alone" if settings.meta else "all sites"
    return f"{fitted} to the complete rows of {sites}. The model has: {', '.join(parts)}."


def _word_intercepts(settings: RegressSettings) -> str:
    if settings.site_intercepts:
        return "an intercept for each site"
    return "an intercept" if settings.formula.has_intercept else "no intercept"


def _word_errors(settings: RegressSettingsV2, result: StudyResult) -> str:
    whose = "Each site's standard errors" if settings.meta else "Standard errors"
    said = f"{whose} are robust (sandwich estimator, HC0)"
    if not settings.person:
        return f"{said}."
    return (
        f"{said} and clustered by {label_of(settings.person, result)} within sites, with the "
        "variance multiplied by G / (G - 1) for G persons."
    )


def _word_tests(settings: RegressSettings, result: StudyResult) -> str:
    test = "t" if settings.family == "linear" else "Wald"
    said = (
        f"The 95 % confidence intervals and two-sided p-values are those of {test} tests, without "
        "adjustment for multiple comparisons."
    )
    if test == "t" and "persons" in result.facts:
        said += " They have G - 1 degrees of freedom."
    return said


def _word_omissions(settings: RegressSettingsV2, result: StudyResult) -> str:
    if settings.meta:
        return "These counts include any site that gave no estimate."
    if settings.propensity:
        return "Counts are not weighted. Measures such as the AIC do not hold under weights."
    if settings.robust and "aic" not in result.facts:
        return "There is no AIC, because the model's likelihood does not describe these rows."
    return ""


def _present_fit(result: StudyResult, note: str = "") -> TextTable:
    facts = result.facts
    if bound := facts.get("rows_incomplete_below"):
        facts = {**facts, "rows_incomplete": f"fewer than {bound:,}"}
    labels = _FACTS | ({"rows": "Complete rows of all sites"} if "meta_method" in facts else {})
    fit = [(label, show_figure(facts[name], 4)) for name, label in labels.items() if name in facts]
    return TextTable("Fit", ("Measure", "Value"), fit, note)


def _present_v1(settings: RegressSettings, result: StudyResult) -> StudyReport:
    model, facts, is_linear = settings.formula, result.facts, settings.family == "linear"
    outcome = model.outcome.name + (f" = {facts['positive']}" if "positive" in facts else "")
    title = f"{settings.family.capitalize()} regression of {outcome}"
    parts = [":".join(factor.name for factor in term) for term in model.terms]
    parts += (f"the offset {factor.name}" for factor in model.offsets)
    parts.append(_word_intercepts(settings))
    method, test = ("least squares", "t") if is_linear else ("maximum likelihood", "Wald")
    methods = (
        f"{title} was fitted by {method} to the complete rows of all sites. The model has: "
        f"{', '.join(parts)}. The 95 % confidence intervals and two-sided p-values are those of "
        f"{test} tests, without adjustment for multiple comparisons."
    )
    blocks = present_coefficients(result, _MEASURES[settings.family])
    return StudyReport(title, [*blocks, _present_fit(result)], methods)

"""Linear, logistic and Poisson regression, by iteratively reweighted least squares (IRLS)."""

from dataclasses import replace
from typing import Final

from compute.studies.algorithm import (
    Algorithm,
    Asking,
    DataChecks,
    Repeatability,
    StudyFacts,
)
from compute.studies.kinds.regress.measures import judge_glm, judge_linear
from compute.studies.kinds.regress.options import RegressOptions
from compute.studies.kinds.regress.preparing import prepare
from compute.studies.regression import newton
from compute.studies.regression.design import (
    DESIGN_STEPS_MAX,
)
from compute.studies.regression.formula import parse_factor, parse_formula
from compute.studies.regression.glm import fit_glm, restore_units
from compute.studies.regression.irls import RegressSettings
from compute.studies.regression.terms import PLAIN, TRANSFORMS, check_width, columns_of
from compute.studies.result import StudyResult
from compute.studies.rows import RowNeeds
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed
from p2p_aios.types.studies import StudyKind

FAMILIES: Final = ("linear", "logistic", "poisson")


def make_settings(options: RegressOptions) -> RegressSettings:
    """Raises Invalid: `formula_malformed`, `study_malformed`, `study_too_large`."""
    model = parse_formula(options.formula)
    if options.offset and (factor := parse_factor(options.offset)) not in model.offsets:
        model = replace(model, offsets=(*model.offsets, factor))
    level = None if options.positive is None else str(options.positive)
    needs(settings := RegressSettings(options.family, model, level, options.site_intercepts))
    return settings


def needs(settings: RegressSettings) -> RowNeeds:
    model, is_logistic = settings.formula, settings.family == "logistic"
    if settings.family not in FAMILIES:
        raise Invalid("study_malformed", f"the family must be one of {listed(FAMILIES)}")
    if settings.positive is not None and not is_logistic:
        raise Invalid("study_malformed", "--positive needs --family logistic")
    if any(factor.form not in TRANSFORMS for factor in (model.outcome, *model.offsets)):
        raise Invalid("formula_malformed", "write the outcome and an offset without C()")
    if settings.family != "linear" and model.outcome.form != PLAIN:
        raise Invalid("formula_malformed", "only a linear model can transform its outcome")
    if model.outcome.column in columns_of(model.terms):
        raise Invalid("formula_malformed", "the outcome cannot be a term, too")
    check_width(width := len(model.terms) + (model.has_intercept or settings.site_intercepts))
    if not width:
        raise Invalid("formula_malformed", "the formula has neither a term nor an intercept")
    columns = columns_of([(model.outcome,), *model.terms, model.offsets])
    return RowNeeds(columns, columns)


def conduct(settings: RegressSettings, study: StudyFacts) -> Asking[StudyResult]:
    prepared = yield from prepare(settings, study)
    question, variance, outcome = prepared.question, prepared.variance, prepared.positive
    design, fit = question.design, (yield from fit_glm(question, study))
    residual, df = None, study.rows - fit.rank
    if settings.family == "linear":
        fit, squares = restore_units(fit, question, study.rows)
        facts, notes = judge_linear(question, squares, variance, study.rows, df)
        residual = squares / df, df
        if study.version > 1 and isinstance(aic := facts.get("aic"), float):
            facts["aic_with_variance"] = aic + 2
    else:
        facts, notes = judge_glm(question, fit, df)
    is_hidden = settings.site_intercepts and not study.rules.allows_site_figures
    table, warnings = newton.tabulate(design, fit, residual, is_hidden * len(design.intercepts))
    if is_hidden:
        notes.append("The sites' intercepts are not shown: not all sites allow their own figures.")
    facts |= {"parameters": fit.rank, "df_residual": df, "references": design.references}
    if outcome and outcome.alternative is not None:
        facts["positive_alternative"] = outcome.alternative
    return StudyResult({"coefficients": table}, facts, warnings + notes)


def _discloses(settings: RegressSettings, rules: DisclosureRules) -> str:
    said = ["The other sites see the sums of products of all terms and the outcome."]
    if rules.cell_min > 1:
        said.append(
            "A fit in which one row has nearly all the leverage or weight gives no result. By "
            "then the other sites have seen its sums, and how many sites have such a row."
        )
    said.append(
        "If a person has a rare value of a term, the sums or coefficients can show that person's "
        "outcome. So can many regressions on the same few rows."
    )
    if settings.formula.offsets:
        said.append("An offset can show the largest value of its column.")
    return " ".join(said)


ALGORITHM: Final = Algorithm(
    StudyKind("regress", 2),
    RegressSettings,
    make_settings,
    needs,
    conduct,
    steps_max=2 + DESIGN_STEPS_MAX + newton.NEWTON_STEPS_MAX,
    discloses=_discloses,
    options=RegressOptions,
    checks=lambda _: DataChecks(),
    title="a regression",
    repeats=Repeatability.ALWAYS,
    terms=lambda settings: settings.formula.terms,
)

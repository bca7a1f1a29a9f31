"""Measures of fit: R², deviance, likelihood and dispersion."""

from decimal import Decimal

from compute.studies.distributions import LN_2_PI, chi2_p
from compute.studies.kinds.regress.preparing import PreparedModel
from compute.studies.regression import newton
from compute.studies.regression.glm import COLLINEAR_DIGITS, restore_units
from compute.studies.regression.irls import SumIrls
from compute.studies.result import Figure, StudyResult


def judge_fit(prepared: PreparedModel, fit: newton.NewtonFit, rows: int) -> StudyResult:
    """Find the measures that hold if the rows are independent and follow the model's family."""
    # A nearly collinear column can return later. Release 0.13.0 counts at the first step.
    rank = newton.take_first_step(fit.first, rows, COLLINEAR_DIGITS).rank
    question, df = prepared.question, rows - rank
    if question.settings.family == "linear":
        _, squares = restore_units(fit, question, rows)
        facts, notes = _judge_linear(question, squares, prepared.variance, rows, df)
    else:
        facts, notes = _judge_glm(question, fit, df)
    facts |= {"parameters": fit.rank, "df_residual": df, "references": question.design.references}
    return StudyResult({}, facts, notes)


def _judge_linear(
    question: SumIrls, squares: Decimal, variance: Decimal, rows: int, df: int
) -> tuple[dict[str, Figure], list[str]]:
    if not squares:
        return {"r_squared": 1.0}, ["The fit is perfect, so there are no standard errors."]
    categories = dict(question.design.levels).keys()
    has_constant = bool(question.design.intercepts) or any(
        categories >= set(term) for term in question.settings.formula.terms
    )
    unexplained = squares / rows / (variance + Decimal(0 if has_constant else question.mean) ** 2)
    likelihood = -rows * (LN_2_PI + (squares / rows).ln() + 1) / 2
    return {
        "r_squared": float(1 - unexplained),
        "r_squared_adjusted": float(1 - unexplained * (rows - has_constant) / df),
        "residual_deviation": float((squares / df).sqrt()),
        **_likelihood_facts(likelihood, rows - df),
    }, []


def _judge_glm(
    question: SumIrls, fit: newton.NewtonFit, df: int
) -> tuple[dict[str, Figure], list[str]]:
    facts = _likelihood_facts(fit.last.likelihood + fit.first.extras[0], fit.rank)
    facts["deviance"] = float(-2 * fit.last.likelihood)
    if question.settings.family == "logistic":
        return {**facts, "positive": question.settings.positive}, []
    pearson, _ = fit.last.extras
    facts["dispersion"] = float(pearson / df)
    if pearson / df < Decimal("1.2") or chi2_p(pearson, df) > Decimal("0.01"):
        return facts, []
    return facts, [
        f"Overdispersion: the counts vary {float(pearson / df):.3g} times as much as the Poisson "
        "model assumes, so its intervals are too narrow and its p-values too small."
    ]


def _likelihood_facts(likelihood: Decimal, parameters: int) -> dict[str, Figure]:
    return {"log_likelihood": float(likelihood), "aic": float(2 * (parameters - likelihood))}

"""Fits a linear, logistic or Poisson model from the totals of `SumIrls`."""

from dataclasses import replace
from decimal import Decimal
from typing import Final

from compute.studies.algorithm import (
    Asking,
    StudyFacts,
    together,
)
from compute.studies.regression import leverage, newton
from compute.studies.regression.irls import SumIrls
from p2p_aios.errors import Invalid

COLLINEAR_DIGITS: Final = 17
GLM_STEPS_MAX: Final = newton.NEWTON_STEPS_MAX + 1


def fit_glm(question: SumIrls, study: StudyFacts) -> Asking[newton.NewtonFit]:
    """Fit the model, and check the leverage. A linear fit is that of the standardised outcome.

    Raises Invalid: `study_overflow`, `model_disclosive`, `model_not_converged`.
    """
    first = newton.read_derivatives((yield question), len(question.design.names))
    if first.likelihood.is_infinite():
        raise Invalid("study_overflow", "the outcome or the offset is too large")
    start = newton.take_first_step(first, study.rows, COLLINEAR_DIGITS)
    if start.rank >= study.rows:
        raise Invalid("model_disclosive", "the model has as many parameters as rows; use fewer")
    fit = yield from _finish_fit(question, start, study)
    _, rows_beyond = fit.last.extras
    if rows_beyond:
        raise Invalid("model_not_converged", "fitted counts are far too large; add an intercept")
    return fit


def _finish_fit(
    question: SumIrls, start: newton.NewtonFit, study: StudyFacts
) -> Asking[newton.NewtonFit]:
    """Go on from the first step, unless one row has nearly all the leverage or weight."""
    family, is_limited = question.settings.family, leverage.limits_leverage(study)
    if family == "linear":
        if is_limited:
            yield from leverage.check_leverage(question, start.solver)
        return start
    fitting = newton.maximise(question.at, len(start.coefficients), study.rows, start)
    if not is_limited:
        return (yield from fitting)
    # Separation takes all weight off an isolated row, so only the first step shows it. The first
    # logistic weights are equal, but Poisson's follow the counts, of which one may well stand out.
    most = leverage.ISOLATED if family == "poisson" else leverage.LEVERAGE_MAX
    results = yield from together(leverage.check_leverage(question, start.solver, most), fitting)
    fit: newton.NewtonFit = results[1]
    if family == "poisson":
        yield from leverage.check_leverage(replace(question, coefficients=fit.point), fit.solver)
    return fit


def restore_units(
    fit: newton.NewtonFit, question: SumIrls, rows: int
) -> tuple[newton.NewtonFit, Decimal]:
    """The fit in the outcome's units, and the residual sum of squares (0 if only rounding)."""
    scale, mean = Decimal(question.scale), Decimal(question.mean)
    squares = fit.last.extras[0] - newton.dot(fit.coefficients, fit.last.gradient)
    coefficients = [
        value * scale + mean * (place < len(question.design.intercepts))
        for place, value in enumerate(fit.coefficients)
    ]
    is_rounding = squares < rows * Decimal("1e-29")
    return replace(fit, coefficients=coefficients), squares * scale**2 * (not is_rounding)

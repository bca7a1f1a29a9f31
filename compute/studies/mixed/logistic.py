"""The logistic mixed model by maximum likelihood, with Newton's method in few steps.

In the sites' deviation σ the likelihood is not concave, and at zero it is always flat. So the last
parameter is the *spread* t = ln(1 + σ²/v), where v is the sampling variance of a site's log odds.
For sites of one size the likelihood is about −t − c·exp(−t), which is concave everywhere.

Separation is met as in `compute.studies.regression.newton`, with one long stride.
"""

from dataclasses import replace
from decimal import Decimal
from typing import Final

from compute.studies.algorithm import Asking
from compute.studies.mixed.moments import FixedEffects, MixedMoments
from compute.studies.mixed.quadrature import SumMarginalLikelihood
from compute.studies.regression.estimates import Estimates, estimates_of
from compute.studies.regression.newton import (
    Derivatives,
    NewtonFit,
    SymmetricSolver,
    dot,
    read_derivatives,
)
from compute.studies.result import Figure
from p2p_aios.errors import Invalid

ITERATIONS_MAX: Final = 25
_LATENT_VARIANCE: Final = Decimal("3.289868133696452872944830")
"""π²/3, that of the logistic distribution."""
_SPREAD_MIN: Final = Decimal("1e-6")
"""It stands for zero, where the derivatives by σ would not give those by the spread."""
_SPREAD_STEP_MAX: Final = Decimal("1.5")
_CONVERGED: Final = Decimal("1e-9")
"""The squared length of the next step, in standard errors."""
_QUADRATURE_ERROR: Final = Decimal("0.01")
"""By so much, a good step may seem to lower the log-likelihood."""
_STRIDE: Final = 32
_HALF: Final = Decimal("0.5")


def fit_logistic(
    model: FixedEffects, moments: MixedMoments, ordinary: NewtonFit
) -> Asking[tuple[Estimates, dict[str, Figure]]]:
    """ordinary: the fit by least squares. Raises Invalid(`model_not_converged`)."""
    (*coefficients, spread), sampling = _guess(moments, ordinary)
    # The guess counts as a step from zero, so that it is shortened if it goes too far.
    base, step = [*(Decimal(0) for _ in coefficients), spread], [*coefficients, Decimal(0)]
    best, length, stride_below = Decimal("-1e60"), Decimal(1), Decimal(1)
    for _ in range(ITERATIONS_MAX):
        point = [b + length * s for b, s in zip(base, step, strict=True)]
        point[-1] = base[-1] + min(length, Decimal(1)) * step[-1]
        here = yield from _evaluate(model, point, sampling)
        fit, spread = _step_from(point, here, ordinary.floors)
        if here.likelihood < best - _QUADRATURE_ERROR or fit.unseen(here.gradient) > 1:
            length = Decimal(1) if length > 1 else length / 3
            continue
        previous = step
        step = [a - p for a, p in zip([*fit.coefficients, spread], point, strict=True)]
        decrement = dot(step, here.gradient)
        base, best, length = point, here.likelihood, Decimal(1)
        if decrement < stride_below and _repeats(step[:-1], previous[:-1]):
            length, stride_below = Decimal(_STRIDE), decrement / 5
        elif decrement < _CONVERGED:
            return _conclude(model, fit, spread, sampling)
    raise Invalid(
        "model_not_converged",
        "the mixed model has not converged; use fewer terms, or --site-intercepts if the outcome "
        "has only one value at most sites",
    )


def _guess(moments: MixedMoments, ordinary: NewtonFit) -> tuple[list[Decimal], Decimal]:
    """Make a first point from the sites' log odds and the slopes within them. Also find v."""
    sites, informations = [], []
    for site in moments.sites:
        share = (site.rows * site.outcome + _HALF) / (site.rows + 1)
        sites.append(replace(site, outcome=(share / (1 - share)).ln() - site.offset))
        informations.append(site.rows * share * (1 - share))
    of_all = sum(informations, Decimal(0))
    sampling, weight = len(sites) / of_all, of_all / moments.rows
    within = replace(moments.within, gradient=[g / weight for g in moments.within.gradient])
    variance = sampling
    for _ in range(3):
        sums = MixedMoments(within, sites).least_squares(variance * weight)
        coefficients = SymmetricSolver(sums.information, ordinary.floors).solve(sums.gradient)
        excess = total = Decimal(0)
        for site, information in zip(sites, informations, strict=True):
            precision = 1 / (variance + 1 / information) ** 2
            residual = site.outcome - dot(site.terms, coefficients)
            excess += precision * (residual**2 - 1 / information)
            total += precision
        variance = max(excess / total, sampling / 2)
    return [*coefficients, (1 + variance / sampling).ln()], sampling


def _evaluate(model: FixedEffects, point: list[Decimal], sampling: Decimal) -> Asking[Derivatives]:
    """Ask for the derivatives, and turn those by σ into those by the spread."""
    deviation = (sampling * (point[-1].exp() - 1)).sqrt()
    total = yield SumMarginalLikelihood(model, tuple(map(float, point[:-1])), float(deviation))
    here = read_derivatives(total, len(point))
    slope = (sampling + deviation**2) / (2 * deviation)
    bend = slope - slope**2 / deviation
    last = [value * slope for value in here.information[-1]]
    last[-1] = last[-1] * slope - here.gradient[-1] * bend
    gradient = [*here.gradient[:-1], here.gradient[-1] * slope]
    return replace(here, gradient=gradient, information=[*here.information[:-1], last])


def _step_from(
    point: list[Decimal], here: Derivatives, floors: list[Decimal]
) -> tuple[NewtonFit, Decimal]:
    """Take a bounded step uphill in the spread, and find the best coefficients for it."""
    solver = SymmetricSolver(here.information[:-1], floors)
    *crossed, own = here.information[-1]
    ahead, drift = solver.solve(here.gradient[:-1]), solver.solve(crossed)
    slope, curvature = here.gradient[-1] - dot(crossed, ahead), own - dot(crossed, drift)
    move = slope / max(curvature, abs(slope) / _SPREAD_STEP_MAX, _CONVERGED)
    spread = max(point[-1] + move, _SPREAD_MIN)
    parts = zip(point[:-1], ahead, drift, strict=True)
    coefficients = [p + a - d * (spread - point[-1]) for p, a, d in parts]
    return NewtonFit(coefficients, here, here, solver, floors), spread


def _repeats(step: list[Decimal], previous: list[Decimal]) -> bool:
    """Tell whether two steps are nearly the same, as they are for ever under separation."""
    change = [a - b for a, b in zip(step, previous, strict=True)]
    return 100 * dot(change, change) < dot(step, step)


def _conclude(
    model: FixedEffects, fit: NewtonFit, spread: Decimal, sampling: Decimal
) -> tuple[Estimates, dict[str, Figure]]:
    variance = Decimal(0)
    *rows, (*crossed, own) = fit.last.information
    if spread > _SPREAD_MIN:
        variance = sampling * (spread.exp() - 1)
        # As in glmer, the errors of the coefficients allow for that of the variance.
        rest = [
            [value - crossed[place] * crossed[other] / own for other, value in enumerate(row)]
            for place, row in enumerate(rows)
        ]
        fit = replace(fit, solver=SymmetricSolver(rest, fit.floors))
    return estimates_of(model.design, fit), {
        "site_deviation": float(variance.sqrt()),
        "icc": float(variance / (variance + _LATENT_VARIANCE)),
        "log_likelihood": float(fit.last.likelihood),
        "aic": float(2 * (fit.rank + 1 - fit.last.likelihood)),
    }

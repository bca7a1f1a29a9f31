"""The steps of a mixed model, from its design to its result."""

from decimal import Decimal
from typing import Final

from compute.studies.algorithm import Asking, StudyFacts, together
from compute.studies.mixed.linear import fit_linear
from compute.studies.mixed.logistic import ITERATIONS_MAX, fit_logistic
from compute.studies.mixed.moments import (
    COLLINEAR_DIGITS,
    FixedEffects,
    MixedMoments,
    check_leverage_within,
    find_moments,
)
from compute.studies.regression.estimates import tabulate_estimates
from compute.studies.regression.newton import NewtonFit, take_first_step
from compute.studies.result import StudyResult
from p2p_aios.errors import Invalid

STEPS_MAX: Final = 1 + ITERATIONS_MAX
_SITES_ENOUGH: Final = 10
_DEVIATION_LARGE: Final = 2.5
"""Beyond it, the posterior of a site without events is too skewed for four exact digits."""


def fit_mixed(model: FixedEffects, is_logistic: bool, study: StudyFacts) -> Asking[StudyResult]:
    """Fit the model, once `check_sites` has passed.

    Raises Invalid: `model_disclosive`, `model_not_converged`, `study_column_unfit`.
    """
    moments = yield from find_moments(model, study)
    ordinary = take_first_step(moments.least_squares(Decimal(0)), study.rows, COLLINEAR_DIGITS)
    _check_identified(moments, ordinary)
    checking = check_leverage_within(model, moments, study)
    if is_logistic:
        _, (estimates, facts) = yield from together(
            checking, fit_logistic(model, moments, ordinary)
        )
    else:
        yield from checking
        estimates, facts = fit_linear(model, moments, ordinary)
    sites, warnings = len(moments.sites), []
    deviation = float(facts["site_deviation"] or 0)
    if is_logistic and deviation > _DEVIATION_LARGE:
        warnings.append(
            "The sites' odds differ extremely. Check that all code the outcome alike. If it has "
            "only one value at some, the quadrature is less exact, above all for the intercept."
        )
    if not deviation:
        warnings.append(
            "The variance between the sites is estimated as zero (a singular fit), so the "
            "coefficients are those of the model without (1 | site). That does not show that the "
            "sites are alike."
        )
    if sites < _SITES_ENOUGH:
        warnings.append(
            f"With only {sites} sites, their variance and the ICC are very uncertain. Intervals "
            "are too narrow for the intercept, and for terms that vary mostly between sites. "
            "Compare with --site-intercepts."
        )
    facts |= {"sites_fitted": sites, "parameters": ordinary.rank}
    facts["references"] = model.design.references
    return tabulate_estimates(model.design, estimates).joined(StudyResult({}, facts, warnings))


def _check_identified(moments: MixedMoments, ordinary: NewtonFit) -> None:
    """The terms must leave something to explain, both between the sites and within them."""
    within = take_first_step(moments.within, moments.rows, COLLINEAR_DIGITS)
    if ordinary.rank - within.rank >= len(moments.sites):
        why = "the terms already tell all sites apart; leave out either these or (1 | site)"
        raise Invalid("study_column_unfit", why)
    squares = moments.within.likelihood - within.solver.square(moments.within.gradient)
    if squares * 10**COLLINEAR_DIGITS < moments.rows:
        why = "the site and the terms give the outcome exactly, so (1 | site) cannot be fitted"
        raise Invalid("study_column_unfit", why)

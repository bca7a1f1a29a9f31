"""The linear mixed model by restricted maximum likelihood (REML), without any further step.

Z marks each row's site, H is the hat matrix of ordinary least squares, e its residuals, and g the
sites' variance over the residual one. With M = Zᵀ(I − H)Z and r = Zᵀe, REML minimises

    ln |I + gM| + (n − p) ln(eᵀe − g rᵀ(I + gM)⁻¹r).

M has only one row for each site, so the search for g costs little, however wide the model is.
"""

from dataclasses import dataclass, replace
from decimal import Decimal
from math import prod

from compute.studies.distributions import LN_2_PI
from compute.studies.mixed.moments import FixedEffects, MixedMoments
from compute.studies.regression.estimates import Estimates, estimates_of
from compute.studies.regression.newton import NewtonFit, SymmetricSolver, dot
from compute.studies.regression.variance_ratio import find_ratio
from compute.studies.result import Figure


@dataclass(frozen=True, slots=True)
class RemlProfile:
    between: list[list[Decimal]]
    """The lower triangle of M."""
    residuals: list[Decimal]
    squares: Decimal
    df: int

    def criterion(self, ratio: Decimal) -> Decimal:
        matrix = [[ratio * value for value in row] for row in self.between]
        for row in matrix:
            row[-1] += 1
        solver = SymmetricSolver(matrix, [Decimal(0)] * len(matrix))
        squares = self.squares - ratio * solver.square(self.residuals)
        return Decimal(prod(solver.pivots)).ln() + self.df * squares.ln()


def fit_linear(
    model: FixedEffects, moments: MixedMoments, ordinary: NewtonFit
) -> tuple[Estimates, dict[str, Figure]]:
    """ordinary: the fit by least squares. The rows must vary about it within their sites."""
    profile = _make_profile(moments, ordinary)
    ratio = find_ratio(profile.criterion)
    sums = moments.least_squares(ratio)
    floors = [floor if floor.is_infinite() else Decimal("1e-40") for floor in ordinary.floors]
    solver, scale = SymmetricSolver(sums.information, floors), Decimal(model.scale)
    variance = (sums.likelihood - solver.square(sums.gradient)) * scale**2 / profile.df
    coefficients = [value * scale for value in solver.solve(sums.gradient)]
    if model.design.intercepts:
        coefficients[0] += Decimal(model.mean)
    fit = NewtonFit(coefficients, sums, sums, solver, floors)
    estimates = replace(estimates_of(model.design, fit, (variance, profile.df)), df=0)
    determinant = _determinant(model, solver) * prod(1 + s.rows * ratio for s in moments.sites)
    return estimates, {
        "site_deviation": float((ratio * variance).sqrt()),
        "residual_deviation": float(variance.sqrt()),
        "icc": float(ratio / (1 + ratio)),
        "reml_criterion": float(determinant.ln() + profile.df * (1 + LN_2_PI + variance.ln())),
    }


def _make_profile(moments: MixedMoments, ordinary: NewtonFit) -> RemlProfile:
    sums = [[site.rows * mean for mean in site.terms] for site in moments.sites]
    between, residuals = [], []
    for place, site in enumerate(moments.sites):
        solved = ordinary.solver.solve(sums[place])
        between.append([-dot(solved, other) for other in sums[: place + 1]])
        between[place][place] += site.rows
        residuals.append(site.rows * (site.outcome - dot(site.terms, ordinary.coefficients)))
    squares = ordinary.last.likelihood - dot(ordinary.coefficients, ordinary.last.gradient)
    return RemlProfile(between, residuals, squares, moments.rows - ordinary.rank)


def _determinant(model: FixedEffects, solver: SymmetricSolver) -> Decimal:
    """|XᵀV⁻¹X| in the data's units, without the collinear columns."""
    scales = [*(1.0 for _ in model.design.intercepts), *model.design.scales]
    pairs = zip(solver.pivots, scales, strict=True)
    return Decimal(prod(pivot * Decimal(scale) ** 2 for pivot, scale in pairs if pivot))

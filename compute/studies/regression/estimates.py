"""Coefficients with their covariance, whichever model gave them, and the tables made of both."""

from collections.abc import Sequence
from dataclasses import dataclass
from decimal import Decimal
from itertools import islice
from typing import Final

from compute.studies.distributions import Z_95, chi2_p, f_p, normal_p, t_95, t_p
from compute.studies.regression.design import Design
from compute.studies.regression.newton import COEFFICIENT_COLUMNS, NewtonFit, SymmetricSolver, dot
from compute.studies.regression.terms import name_term
from compute.studies.result import Figure, ResultTable, StudyResult, in_quotes

_TEST_COLUMNS: Final = ("term", "test", "statistic", "df", "df_residual", "p_value")
_SINGULAR: Final = Decimal("1e-12")
"""A coefficient with a smaller share of variance of its own follows from the others of its term."""

DecimalRows = Sequence[Sequence[Decimal]]


@dataclass(frozen=True, slots=True)
class Estimates:
    """In the data's units, and in the order of `Design.names`."""

    coefficients: list[Decimal]
    covariance: list[list[Decimal]]
    """The whole square."""
    collinear: frozenset[int]
    separated: frozenset[int]
    """The places in these two have no estimate."""
    df: int = 0
    """The degrees of freedom of t and F. With 0, tests use z and χ²."""

    @property
    def reach(self) -> Decimal:
        """Half the width of a 95 % interval, in standard errors."""
        return t_95(self.df) if self.df else Z_95

    def part(self, places: Sequence[int]) -> tuple[list[Decimal], list[list[Decimal]]]:
        """Select some coefficients, and their covariance."""
        covariance = [[self.covariance[row][column] for column in places] for row in places]
        return [self.coefficients[place] for place in places], covariance


def estimates_of(
    design: Design,
    fit: NewtonFit,
    residual: tuple[Decimal, int] | None = None,
    meat: DecimalRows | None = None,
) -> Estimates:
    """Turn a fit of the centred and scaled columns into the data's units.

    residual: variance and degrees of freedom, for t in place of z.
    meat: for a sandwich, the rows of Σ score scoreᵀ up to the diagonal, for the columns of
    `Design.matrix`. It takes the place of the residual variance.
    """
    dispersion, df = residual or (Decimal(1), 0)
    places = range(len(design.names))
    contrasts = [design.contrast(place) for place in places]
    bread = _weigh(contrasts, fit.solver.inverse())
    covariance = _weigh(contrasts, bread)
    collinear = frozenset(place for place in places if fit.floors[place].is_infinite())
    doubtful = set(places) - collinear if fit.solver.rank < fit.rank else set()
    separated = frozenset(n for n in doubtful if fit.unseen(contrasts[n]) > covariance[n][n])
    if meat is None:
        covariance = [[value * dispersion for value in row] for row in covariance]
    else:
        covariance = _sandwich(bread, _mirror(meat))
    coefficients = [dot(contrast, fit.coefficients) for contrast in contrasts]
    return Estimates(coefficients, covariance, collinear, separated, df)


def _weigh(contrasts: DecimalRows, matrix: DecimalRows) -> list[list[Decimal]]:
    """C Mᵀ. Only an intercept's contrast has more than one weight, so zeros are skipped."""
    product = []
    for contrast in contrasts:
        places = [place for place, weight in enumerate(contrast) if weight]
        weights = [contrast[place] for place in places]
        product.append([dot(weights, (row[place] for place in places)) for row in matrix])
    return product


def _sandwich(bread: DecimalRows, meat: DecimalRows) -> list[list[Decimal]]:
    """B M Bᵀ."""
    triangle = []
    for place, row in enumerate(bread):
        half = [dot(row, column) for column in meat]
        triangle.append([dot(half, other) for other in bread[: place + 1]])
    return _mirror(triangle)


def _mirror(triangle: DecimalRows) -> list[list[Decimal]]:
    places = range(len(triangle))
    return [[triangle[max(row, column)][min(row, column)] for column in places] for row in places]


def tabulate_estimates(
    design: Design, estimates: Estimates, hidden: int = 0, tests_terms: bool = True
) -> StudyResult:
    """Make the tables of a model, and their warnings.

    hidden: so many first coefficients. tests_terms: false if only the variances are known.
    """
    coefficients, warnings = tabulate_coefficients(design, estimates, hidden)
    tables = {"coefficients": coefficients}
    if tests_terms:
        tests = [[name_term(t), *_test_term(design.places(t), estimates)] for t in design.terms]
        tables["term_tests"] = ResultTable(_TEST_COLUMNS, tests)
    return StudyResult(tables, {}, warnings)


def tabulate_coefficients(
    design: Design, estimates: Estimates, hidden: int = 0
) -> tuple[ResultTable, list[str]]:
    """Make the table `coefficients` and its warnings, which is all that version 1 has."""
    df, reach = estimates.df, estimates.reach
    rows, collinear, separated = [], [], []
    for place, name in islice(enumerate(design.names), hidden, None):
        estimate, variance = estimates.coefficients[place], estimates.covariance[place][place]
        figures = list[Figure]([None] * 5)
        if place in estimates.collinear:
            collinear.append(name)
        elif place in estimates.separated:
            separated.append(name)
        elif variance > 0:
            error = variance.sqrt()
            p = t_p(estimate / error, df) if df else normal_p(estimate / error)
            interval = estimate - reach * error, estimate + reach * error
            figures = [float(value) for value in (estimate, error, *interval, p)]
        else:
            figures[0] = float(estimate)
        rows.append([name, *figures])
    notes = (
        ("Collinear terms are constant, or follow from earlier ones, and were left out", collinear),
        ("Separated terms predict some rows perfectly, and have no finite estimate", separated),
    )
    warnings = [f"{note}: {', '.join(map(in_quotes, names))}." for note, names in notes if names]
    warnings += [
        f"The column {in_quotes(factor.column)} has only one level in the rows used."
        for factor, levels in design.levels
        if len(levels) == 1
    ]
    return ResultTable(COEFFICIENT_COLUMNS, rows), warnings


def _test_term(places: Sequence[int], estimates: Estimates) -> list[Figure]:
    """Wald's test that all coefficients of a term are 0. Collinear ones do not count."""
    kept = [place for place in places if place not in estimates.collinear]
    coefficients, covariance = estimates.part(kept)
    floors = [abs(row[place]) * _SINGULAR for place, row in enumerate(covariance)]
    solver, count, df = SymmetricSolver(covariance, floors), len(kept), estimates.df
    test = "F" if df else "chi2"
    if not kept or solver.rank < count or estimates.separated.intersection(kept):
        return [test, None, count, df or None, None]
    statistic = solver.square(coefficients) / (count if df else 1)
    p = f_p(statistic, count, df) if df else chi2_p(statistic, count)
    return [test, float(statistic), count, df or None, float(p)]

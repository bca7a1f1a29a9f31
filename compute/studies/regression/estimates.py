"""Coefficients with their covariance, whichever model gave them, and the tables made of both."""

from collections.abc import Sequence
from dataclasses import dataclass
from decimal import Decimal
from itertools import islice
from typing import Final

import numpy as np

from compute.studies.distributions import Z_95, chi2_p, f_p, normal_p, t_95, t_p
from compute.studies.regression.design import Design
from compute.studies.regression.newton import COEFFICIENT_COLUMNS, NewtonFit, SymmetricSolver, dot
from compute.studies.regression.splines import SplinePiece
from compute.studies.regression.terms import Factor, find_reference, name_term
from compute.studies.result import Figure, ResultTable, StudyResult, in_quotes

_TEST_COLUMNS: Final = ("term", "test", "statistic", "df", "df_residual", "p_value")
_CODING_COLUMNS: Final = ("term", "coefficient", "column", "form", "level", "reference")
_CURVE_COLUMNS: Final = ("term", "value", "reference", "estimate", "conf_low", "conf_high")
_CURVE_STEPS: Final = 60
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
    tables = {"coefficients": coefficients, **tabulate_coding(design).tables}
    if tests_terms:
        tests = [[name_term(t), *_test_term(design.places(t), estimates)] for t in design.terms]
        tables["term_tests"] = ResultTable(_TEST_COLUMNS, tests)
        if curves := [row for f in design.splines for row in _trace_spline(f, design, estimates)]:
            tables["spline_curves"] = ResultTable(_CURVE_COLUMNS, curves)
    return StudyResult(tables, {}, warnings)


def tabulate_coding(design: Design) -> StudyResult:
    """Say what the coefficients stand for: a row for each of their factors, and for each knot."""
    references = {factor: find_reference(factor, levels) for factor, levels in design.levels}
    rows: list[list[Figure]] = []
    for column in sorted(design.columns, key=lambda column: design.terms.index(column.term)):
        for factor, part in column.parts:
            level = part.place + 1 if isinstance(part, SplinePiece) else part
            names = name_term(column.term), column.name, factor.column
            rows.append([*names, factor.form, level, references.get(factor)])
    tables = {"term_coding": ResultTable(_CODING_COLUMNS, rows)}
    knots: list[list[Figure]] = [
        [factor.name, factor.column, "inner" if 0 < place < len(spline) else "boundary", knot]
        for factor, spline in design.splines.items()
        for place, knot in enumerate(spline.knots)
    ]
    if knots:
        tables["spline_knots"] = ResultTable(("term", "column", "knot", "value"), knots)
    return StudyResult(tables)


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


def _trace_spline(factor: Factor, design: Design, estimates: Estimates) -> list[list[Figure]]:
    """Compare values between the boundary knots with the middle knot, with pointwise intervals.

    There is no curve if it would be only a part of the column's effect.
    """
    places, spline = design.places((factor,)), design.splines[factor]
    is_shared = any(f != factor and f.column == factor.column for t in design.terms for f in t)
    if not places or is_shared or (estimates.collinear | estimates.separated).intersection(places):
        return []
    low, middle, high = spline.knots[0], spline.knots[len(spline) // 2], spline.knots[-1]
    grid = (low + (high - low) * step / _CURVE_STEPS for step in range(_CURVE_STEPS))
    values = sorted({*grid, middle, high})
    differences = spline.basis(np.array(values)) - spline.basis(np.array([middle]))
    (coefficients, covariance), reach = estimates.part(places), estimates.reach
    rows: list[list[Figure]] = []
    for value, difference in zip(values, differences.T.tolist(), strict=True):
        contrast = list(map(Decimal, difference))
        variance = dot(contrast, (dot(contrast, row) for row in covariance))
        estimate, margin = dot(contrast, coefficients), reach * abs(variance).sqrt()
        figures = map(float, (estimate, estimate - margin, estimate + margin))
        rows.append([factor.name, value, middle, *figures])
    return rows

"""Places the knots of a spline at quantiles of the pooled rows, and checks those that are given.

R puts the boundary knots at the minimum and the maximum, which are the values of single persons.
Unless all sites allow such figures, they lie at the 5th and the 95th percentile.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from fractions import Fraction
from math import ceil, floor
from typing import Final, NoReturn

import numpy as np

from compute.studies.algorithm import COUNT_BITS, Asking, StudyFacts
from compute.studies.descriptive.moments import EVERYBODY, find_moments
from compute.studies.descriptive.quantiles import (
    QUANTILE_STEPS_MAX,
    interpolate,
    is_quantile_allowed,
    search_ranks,
)
from compute.studies.regression.splines import NaturalSpline, is_rising, read_spline
from compute.studies.regression.terms import SPLINE, Factor, ModelTerm
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted

KNOT_STEPS_MAX: Final = QUANTILE_STEPS_MAX + 3
_TAIL: Final = Fraction(1, 20)


def place_knots(factor: Factor, study: StudyFacts) -> Asking[NaturalSpline]:
    """Raises Invalid: `model_disclosive`, `study_column_unfit`."""
    given, cell_min = read_spline(factor.reference), study.rules.cell_min
    below = above = 0
    ranks = []
    if given.boundary:
        below, _, _, above = yield CountBeyondKnots(factor.column, given.boundary)
    else:
        tail = max(_TAIL * (study.rows - 1), Fraction(cell_min)) if cell_min > 1 else Fraction(0)
        ranks = [tail, study.rows - 1 - tail]
    inside = study.rows - below - above
    has_room = is_quantile_allowed(inside, Fraction(1, max(2, given.df)), cell_min)
    if not has_room or 0 < below < cell_min or 0 < above < cell_min:
        _refuse(factor, cell_min)
    if not given.inner:
        ranks += (below + (inside - 1) * Fraction(n, given.df) for n in range(1, given.df))
    quantiles = yield from _find_quantiles(factor.column, ranks)
    low, high, *inner = *given.boundary, *quantiles, *given.inner
    if not is_rising(knots := (low, *inner, high)):
        raise Invalid(
            "study_column_unfit",
            f"{quoted(factor.name)} would have equal knots, or one beyond its boundary knots; use "
            "fewer knots, or give both knots and Boundary.knots",
        )
    if cell_min > 1:
        yield from _check_intervals(factor, knots, study)
    return NaturalSpline(knots)


def _find_quantiles(column: str, ranks: Sequence[Fraction]) -> Asking[list[float]]:
    """Ranks count from 0. Between two rows, they are interpolated as by R's `quantile`."""
    if not ranks:
        return []
    moments = yield from find_moments(column)
    wanted = sorted({*map(floor, ranks), *map(ceil, ranks)})
    searched = yield from search_ranks(column, EVERYBODY, moments, {(0,): wanted})
    values = {rank: value for (_, rank), value in searched.items()}
    return [float(interpolate(rank, values[floor(rank)], values[ceil(rank)])) for rank in ranks]


def _check_intervals(factor: Factor, knots: tuple[float, ...], study: StudyFacts) -> Asking[None]:
    """An empty interval is refused too, so that a refusal does not say that somebody is in it."""
    total = yield CountBeyondKnots(factor.column, knots)
    below, above = total[: len(knots)], total[len(knots) :]
    between = [study.rows - low - high for low, high in zip(below[:-1], above[1:], strict=True)]
    if min(between + below[1:-1] + above[1:-1]) < study.rules.cell_min:
        _refuse(factor, study.rules.cell_min)


def _refuse(factor: Factor, cell_min: int) -> NoReturn:
    raise Invalid(
        "model_disclosive",
        f"{quoted(factor.name)} has too few rows between two knots or beyond one, where the sites "
        f"demand {cell_min}; use fewer knots, or move them",
    )


@dataclass(frozen=True, slots=True)
class CountBeyondKnots:
    """The rows below each knot, and then those above each."""

    TAG = "CountBeyondKnots"

    column: str
    knots: tuple[float, ...]

    @property
    def layout(self) -> SumLayout:
        return ((2 * len(self.knots), COUNT_BITS),)

    def measure(self, rows: SiteRows) -> list[int]:
        return rows.add(self._count)

    def _count(self, chunk: RowChunk) -> list[int]:
        values, knots = chunk.numbers(self.column), np.array(self.knots)[:, None]
        return [*(values < knots).sum(axis=1), *(values > knots).sum(axis=1)]


def spline_discloses(terms: Sequence[ModelTerm], rules: DisclosureRules) -> str:
    """Tell the owner of a site what the splines of a model add. Without any, that is nothing."""
    splines = [read_spline(f.reference) for term in terms for f in term if f.form == SPLINE]
    said = ["The other sites see how many rows lie between the knots of a spline."]
    if not all(spline.inner and spline.boundary for spline in splines):
        ends = ", or its smallest and largest value" if rules.cell_min == 1 else ""
        said.append(
            f"Knots that are not given are quantiles of the column{ends}. The result has them, and "
            "each can be one person's value. In the search for them, the other sites see fine "
            "histograms of the column, which can show single values."
        )
    return " ".join(said) if splines else ""

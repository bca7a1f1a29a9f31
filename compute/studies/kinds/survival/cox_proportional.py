"""The score test of proportional hazards, as `cox.zph` of R's package survival 3 has it.

Source: Grambsch and Therneau (1994). The model gains the terms x g(t), whose coefficients are 0
if hazards are proportional. g is the pooled Kaplan–Meier estimate just before t.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Final

import numpy as np

from compute.studies.algorithm import Asking
from compute.studies.distributions import chi2_p
from compute.studies.kinds.survival.cox_likelihood import EfronSums, avoids_tables
from compute.studies.kinds.survival.cox_risk_sets import CoxModel
from compute.studies.regression import newton
from compute.studies.regression.terms import name_term
from compute.studies.result import Figure, ResultTable, StudyResult
from compute.studies.ring import SumLayout, layout_values
from compute.studies.rows import SiteRows

GLOBAL: Final = "GLOBAL"
_SINGULAR: Final = Decimal("1e-8")
"""With a smaller share of information of its own, x g(t) follows from the other terms."""

PooledSurvival = Sequence[tuple[float, float]]
"""Each event time in ascending order, and the estimate just after it."""


def assess_proportionality(
    model: CoxModel, fit: newton.NewtonFit, survival: PooledSurvival
) -> Asking[StudyResult]:
    """Test each term, and all together."""
    point, width, design = tuple(map(float, fit.coefficients)), model.width, model.design
    total = yield SumTimeTrends(model, point, tuple(survival))
    if total[0]:
        why = "a site has too many distinct event times"
        return StudyResult({}, {"proportional_hazards_omitted": why})
    once = newton.read_derivatives(total, width)
    squares = iter(once.extras)
    twice = [[next(squares) for _ in range(place + 1)] for place in range(width)]
    variance = _adjust(twice, once.information, fit.solver)
    tested = [(name_term(term), design.places(term)) for term in design.terms]
    rows: list[list[Figure]] = []
    for name, places in [*tested, (GLOBAL, range(width))]:
        kept = sorted(place for place in places if fit.solver.pivots[place])
        block = [[variance[row][column] for column in kept if column <= row] for row in kept]
        floors = [max(twice[place][place] * _SINGULAR, fit.floors[place] / 1000) for place in kept]
        solver = newton.SymmetricSolver(block, floors)
        if kept and solver.rank == len(kept):
            statistic = solver.square([once.gradient[place] for place in kept])
            rows.append([name, float(statistic), len(kept), float(chi2_p(statistic, len(kept)))])
        else:
            rows.append([name, None, len(kept), None])
    table = ResultTable(("term", "statistic", "df", "p_value"), rows)
    return StudyResult({"proportional_hazards": table})


def _adjust(
    twice: list[list[Decimal]], once: list[list[Decimal]], solver: newton.SymmetricSolver
) -> list[list[Decimal]]:
    """Find the variance of the new scores, given that β was estimated: I(g²) − I(g) I⁻¹ I(g)."""
    places = range(len(once))
    square = [[once[max(row, column)][min(row, column)] for column in places] for row in places]
    solved = [solver.solve(row) for row in square]
    return [
        [value - newton.dot(square[row], solved[column]) for column, value in enumerate(twice[row])]
        for row in places
    ]


@dataclass(frozen=True, slots=True)
class SumTimeTrends:
    """Gradient and information with the factor g(t), and then the information with its square."""

    TAG = "SumTimeTrends"

    model: CoxModel
    coefficients: tuple[float, ...]
    survival: tuple[tuple[float, float], ...]

    @property
    def layout(self) -> SumLayout:
        width = self.model.width
        return newton.derivatives_layout(width, extras=width * (width + 1) // 2)

    @np.errstate(all="ignore")
    def measure(self, rows: SiteRows) -> list[int]:
        if avoids_tables(self.model, rows):
            return [1, *[0] * (layout_values(self.layout) - 1)]
        sums = EfronSums(self.model, self.coefficients, rows)
        times, after = np.array(self.survival).T
        lines = times.searchsorted(sums.sets.times() + self.model.tolerance, "right") - 1
        # The test is the same for any origin and unit of g. These keep its digits.
        g = (1 - np.append(1.0, after)[lines.clip(0)]) / (1 - after[-1])
        _, gradient, once = sums.derivatives(g)
        _, _, twice = sums.derivatives(g * g)
        lower = np.tril_indices(self.model.width)
        return newton.pack_floats([0.0, *gradient, *once[lower], *twice[lower]])

"""Refuses a fit that rests on one row, since its coefficients would show that person.

A row's leverage (hat value) is h = w xᵀ(XᵀWX)⁻¹x: the share that its own outcome has in its fitted
value. With an intercept, h is at least the row's share of all weights. XᵀWX is a total, so each
site can judge its rows at home, and adds only a flag.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final, Protocol

import numpy as np

from compute.exact.quantize import Float64s
from compute.studies.algorithm import Asking, StudyFacts
from compute.studies.regression.newton import SymmetricSolver
from compute.studies.ring import SumLayout
from compute.studies.rows import SiteRows
from p2p_aios.errors import Invalid

LEVERAGE_MAX: Final = 0.99
"""Beyond it, a fitted value gives the row's outcome to a tenth of the residual deviation."""
ISOLATED: Final = 0.999999
"""A leverage of 1, but for rounding. A row that has it has it under any weights."""


class WeightedRows(Protocol):
    def leverages(self, rows: SiteRows, whitening: Float64s) -> Iterator[float]:
        """Find the `largest_leverage` of each chunk."""


def limits_leverage(study: StudyFacts) -> bool:
    """Tell whether the rule holds. Sites that allow a cell of one row allow such a fit, too."""
    return study.version > 1 and study.rules.cell_min > 1


def check_leverage(
    source: WeightedRows, solver: SymmetricSolver, most: float = LEVERAGE_MAX
) -> Asking[None]:
    """Ask the sites whether a row has too much leverage. solver: of the total XᵀWX of `source`.

    Raises Invalid(`model_disclosive`).
    """
    (sites,) = yield FlagLeverage(source, most, solver)
    if sites:
        raise Invalid(
            "model_disclosive",
            "one row has nearly all the leverage or weight, so the fit would show that person; "
            "use fewer powers or interactions, take log() of an exposure or a skewed column, or "
            "leave out extreme values with --where",
        )


@dataclass(frozen=True, slots=True)
class FlagLeverage:
    TAG = "FlagLeverage"

    source: WeightedRows
    most: float
    solver: SymmetricSolver = field(compare=False)

    @property
    def layout(self) -> SumLayout:
        return ((1, 8),)

    def measure(self, rows: SiteRows) -> list[int]:
        return [max(self.source.leverages(rows, self.solver.whitening())) > self.most]


def largest_leverage(weighted: Float64s, whitening: Float64s) -> float:
    """Judge rows √w x, (rows, width), by the `SymmetricSolver.whitening` of their total."""
    return float(np.square(weighted @ whitening.T).sum(axis=1).max(initial=0))

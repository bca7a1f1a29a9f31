"""The shared noise of a study. `docs/reference/training.md` derives it.

The sums of a study can have any width. So the noise has a fixed deviation, and the cost of a sum
decides how many *levels* one row may add to it. No number here depends on the size of a table.
"""

from dataclasses import dataclass
from fractions import Fraction
from functools import lru_cache
from math import isqrt
from typing import Annotated

from p2p_aios.codec.limits import Range
from p2p_aios.types.privacy import COST_ONE, DELTA_ONE, Guarantee, cost_of, least_noise
from p2p_aios.types.protection import Protection
from p2p_aios.types.shared_noise import DEVIATION_MAX, DEVIATION_MIN
from p2p_aios.types.studies import SITES_MAX
from p2p_aios.units import FIXED_ONE

_least_noise = lru_cache(least_noise)


@dataclass(frozen=True, slots=True)
class StudyPrivacy:
    guarantee: Guarantee
    colluders: Annotated[int, Range(1, SITES_MAX)] = 1
    """So many sites may subtract their noise. Each site knows its own, so one always can."""

    def __str__(self) -> str:
        epsilon, delta = self.guarantee.epsilon / FIXED_ONE, self.guarantee.delta / DELTA_ONE
        return f"ε = {epsilon:g} at δ = {delta:g} for a row, against {self.colluders} of the sites"

    @property
    def cost(self) -> int:
        """Of the whole study."""
        return cost_of(Protection(1, _least_noise(self.guarantee, 1)), 1)

    def row_levels(self, share: Fraction, sites: int, size: int, *, is_signed: bool) -> int:
        """The largest norm of a row in a sum of `size` values that takes this share of the cost.

        Two rows are at most 2 norms apart, or √2 without negative values. Rounding the sum moves
        each value of a difference by less than 1.
        """
        variance = max(1, sites - self.colluders) * DEVIATION_MAX**2 - DEVIATION_MIN**2
        reach = isqrt(2 * share * self.cost * variance // COST_ONE) - 2 * (isqrt(size) + 1)
        return isqrt(max(0, reach) ** 2 // (4 if is_signed else 2))

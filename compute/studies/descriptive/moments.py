"""Count, mean and variance in one step, exact at every scale.

Each float64 is a whole multiple of 2^-1126. Sites add these integers and their squares, so nothing
is rounded, and the division of the rows among sites and chunks does not matter.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from decimal import Decimal
from fractions import Fraction
from itertools import combinations_with_replacement
from typing import Final

import numpy as np

from compute.exact.quantize import Int64s
from compute.studies.algorithm import COUNT_BITS, Asking
from compute.studies.distributions import to_decimal
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows

_FRACTION_BITS: Final = 1126
_VALUE_BITS: Final = 2152
_LIMB_BITS: Final = 18
"""Products of two limbs, added over a chunk, stay below 2^53."""


@dataclass(frozen=True, slots=True)
class Grouping:
    """A group for each level, and a last one for all other rows."""

    TAG = "Grouping"

    column: str = ""
    levels: tuple[str, ...] = ()

    def __len__(self) -> int:
        return len(self.levels) + 1

    def places(self, chunk: RowChunk) -> Int64s:
        codes = chunk.codes(self.column, self.levels) if self.levels else np.full(len(chunk), -1)
        return np.where(codes < 0, len(self.levels), codes)


EVERYBODY: Final = Grouping()


@dataclass(frozen=True, slots=True)
class Moments:
    count: int
    sum: Fraction
    squares: Fraction

    @property
    def mean(self) -> Fraction:
        return self.sum / max(1, self.count)

    @property
    def variance(self) -> Fraction:
        """With n − 1 degrees of freedom. Zero for fewer than two values."""
        return (self.squares - self.sum * self.mean) / max(1, self.count - 1)

    @property
    def deviation(self) -> Decimal:
        return to_decimal(self.variance).sqrt()


def pool_moments(parts: Sequence[Moments]) -> Moments:
    counts, sums, squares = zip(*((p.count, p.sum, p.squares) for p in parts), strict=True)
    return Moments(sum(counts), sum(sums, Fraction()), sum(squares, Fraction()))


def find_moments(column: str, grouping: Grouping = EVERYBODY) -> Asking[list[Moments]]:
    """The moments of each group, without its missing values."""
    total, one = (yield AddPowers(column, grouping)), 1 << _FRACTION_BITS
    groups = (total[place :: len(grouping)] for place in range(len(grouping)))
    return [Moments(n, Fraction(sum_, one), Fraction(square, one**2)) for n, sum_, square in groups]


@dataclass(frozen=True, slots=True)
class AddPowers:
    TAG = "AddPowers"

    column: str
    grouping: Grouping

    @property
    def layout(self) -> SumLayout:
        return tuple((len(self.grouping), power * _VALUE_BITS + COUNT_BITS) for power in range(3))

    def measure(self, rows: SiteRows) -> list[int]:
        return rows.add(self._add)

    def _add(self, chunk: RowChunk) -> list[int]:
        values, groups = chunk.numbers(self.column), len(self.grouping)
        known = ~np.isnan(values)
        mantissas, exponents = np.frexp(values[known])
        cells = (exponents + _FRACTION_BITS - 53) * groups + self.grouping.places(chunk)[known]
        whole, mask = (mantissas * 2.0**53).astype(np.int64), (1 << _LIMB_BITS) - 1
        limbs = [whole & mask, whole >> _LIMB_BITS & mask, whole >> 2 * _LIMB_BITS]
        terms = [(0, 0, None), *((1, place, limb) for place, limb in enumerate(limbs))]
        for a, b in combinations_with_replacement(range(3), 2):
            terms.append((2, a + b, limbs[a] * limbs[b] << (a != b)))
        total = [0] * (3 * groups)
        for power, place, weights in terms:
            sums = np.bincount(cells, weights)
            for cell in np.flatnonzero(sums).tolist():
                shift = power * (cell // groups) + place * _LIMB_BITS
                total[power * groups + cell % groups] += int(sums[cell]) << shift
        return total

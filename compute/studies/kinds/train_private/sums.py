"""The only way in which rows leave a site under an ε: as a clipped sum with noise."""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from fractions import Fraction
from typing import Final

import numpy as np

from compute.exact.quantize import Float64s, Int32s, Int64s
from compute.privacy.discrete import discrete_normals
from compute.studies.algorithm import Asking
from compute.studies.kinds.train_private.reading import PrivateReader
from compute.studies.ring import SumLayout
from compute.studies.rows import SiteRows
from p2p_aios.errors import invariant
from p2p_aios.types.shared_noise import DEVIATION_MAX

FACTOR_BITS: Final = 15
BLOCK_ROWS: Final = 4096

RowFactor = Float64s | Sequence[Float64s]
RowTerm = Callable[[Int32s, Float64s], tuple[RowFactor, RowFactor]]
"""From codes and labels to two factors, (values, rows). Each row adds their outer product, which
must follow from that row, the settings and earlier totals alone."""


@dataclass(frozen=True, slots=True)
class NoisySum:
    TAG = "NoisySum"

    size: int
    levels: int
    is_signed: bool
    is_held: bool
    reader: PrivateReader = field(compare=False)
    term: RowTerm = field(compare=False)

    @property
    def layout(self) -> SumLayout:
        return ((self.size, 72),)

    def measure(self, rows: SiteRows) -> list[int]:
        coded, total = self.reader.read(rows), np.zeros(self.size, np.int64)
        used = np.flatnonzero((coded.folds == 0) == self.is_held)
        for start in range(0, len(used), BLOCK_ROWS):
            block = used[start : start + BLOCK_ROWS]
            left, right = map(self._clip, self.term(coded.codes[:, block], coded.labels[block]))
            total += (left @ right.T).ravel()
        noise = discrete_normals(self.size, DEVIATION_MAX, rows.chance)
        return list((total.astype(object) * self.levels >> 2 * FACTOR_BITS) + noise.astype(object))

    def _clip(self, factor: RowFactor) -> Int64s:
        """Each row gets a norm of at most 2^FACTOR_BITS, whatever the term has made of it."""
        values = np.fmin(np.fmax(factor, -1e9 * self.is_signed), 1e9)
        norms = np.sqrt(np.maximum(1, sum(values * values)))
        whole: Int64s = (values * ((1 << FACTOR_BITS) / norms)).astype(np.int64)
        return whole


@dataclass(slots=True)
class NoisyRows:
    """The rows that train, or those held back. No row is in both, so each has the whole cost."""

    reader: PrivateReader
    sites: int
    is_held: bool = False
    unspent: Fraction = Fraction(1)

    def add(
        self, share: Fraction, size: int, term: RowTerm, *, is_signed: bool = True
    ) -> Asking[tuple[Float64s, float]]:
        """The total, and the standard deviation of the noise in each of its values."""
        self.unspent -= share
        invariant(self.unspent >= 0, "a study spends no more than its sites are charged")
        privacy = self.reader.settings.privacy
        levels = privacy.row_levels(share, self.sites, size, is_signed=is_signed)
        total = yield NoisySum(size, levels, is_signed, self.is_held, self.reader, term)
        noise = math.sqrt(self.sites) * DEVIATION_MAX / levels
        return np.array([value / levels for value in total]), noise


def alone(values: RowFactor) -> tuple[RowFactor, RowFactor]:
    """A term that is no product."""
    return [np.ones(len(values[0]))], values

"""Harrell's concordance within strata, as `concordance` of R's package survival has it.

An event is paired with each row that is at risk then and has no event at that time. Somers' D is
(concordant − discordant) / pairs, and the concordance is (D + 1) / 2. Its variance is that of the
infinitesimal jackknife: Σ (a − D b)² / (2 pairs)², where a person has b pairs with the balance a.
"""

from dataclasses import dataclass
from decimal import Decimal
from typing import Final

import numpy as np

from compute.exact.quantize import Float64s, Int64s
from compute.studies.algorithm import Asking
from compute.studies.kinds.survival.cox_risk_sets import CoxModel, RowsAtRisk, risk_sets_of
from compute.studies.regression.newton import FRACTION_BITS, NewtonFit, pack_floats
from compute.studies.result import StudyResult
from compute.studies.ring import SumLayout
from compute.studies.rows import SiteRows

CONCORDANCE_ROWS_MAX: Final = 1_000_000
"""At one site, which must hold some numbers for each row to rank them."""


def find_concordance(model: CoxModel, fit: NewtonFit) -> Asking[StudyResult]:
    too_large, *total = yield SumConcordance(model, tuple(map(float, fit.coefficients)))
    if too_large:
        why = f"a site has more than {CONCORDANCE_ROWS_MAX:,} rows"
        return StudyResult({}, {"concordance_omitted": why})
    # Each pair is in these sums twice.
    a, b, aa, ab, bb = (Decimal(value) / 2**FRACTION_BITS for value in total)
    if b < Decimal("1e-6"):
        return StudyResult({}, {"concordance_omitted": "no two rows can be compared"})
    somers = a / b
    error = abs(aa - 2 * somers * ab + somers**2 * bb).sqrt() / b
    facts = {"concordance": float((somers + 1) / 2), "concordance_std_error": float(error)}
    return StudyResult({}, facts)


@dataclass(frozen=True, slots=True)
class SumConcordance:
    """A flag for too many rows, and the sums of a, b, a², ab and b²."""

    TAG = "SumConcordance"

    model: CoxModel
    coefficients: tuple[float, ...]

    @property
    def layout(self) -> SumLayout:
        return ((6, 320),)

    def measure(self, rows: SiteRows) -> list[int]:
        if rows.count > CONCORDANCE_ROWS_MAX:
            return [1, 0, 0, 0, 0, 0]
        parts = map(self._outline, risk_sets_of(self.model, rows).read(with_persons=True))
        predictors, weights, events, first, stop, *persons = map(
            np.concatenate, zip(*parts, strict=True)
        )
        ranks = np.unique(predictors, return_inverse=True)[1]
        times, own = stop[events], ranks[events]
        # A row should rank below the events that it outlives, and an event above those at risk.
        pairs = _RankedRows(times, own, weights[events]).compare(ranks, first, stop)
        pairs[0] *= -1
        later = times + 1, np.full_like(times, stop.max(initial=0) + 1)
        pairs[:, events] += _RankedRows(stop, ranks, weights).compare(own, *later)
        if first.any():
            pairs[:, events] -= _RankedRows(first, ranks, weights).compare(own, *later)
        a, b = pairs * weights
        if persons:
            owners = np.unique(persons[0], return_inverse=True)[1]
            a, b = np.bincount(owners, a), np.bincount(owners, b)
        return pack_floats([float(values.sum()) for values in (a, b, a * a, a * b, b * b)])

    def _outline(self, part: RowsAtRisk) -> list[np.ndarray]:
        """Keep what pairs need. Here a row's range ends before its own event."""
        # BLAS could round equal rows differently, and so break their tie.
        predictors = np.zeros(len(part.places))
        for coefficient, values in zip(self.coefficients, part.x, strict=True):
            predictors += coefficient * values
        first, stop = part.first.astype(np.int32), (part.stop - part.events).astype(np.int32)
        persons = [] if part.persons is None else [part.persons]
        return [predictors, part.weights, part.events, first, stop, *persons]


class _RankedRows:
    """Weighted rows in the order of a time."""

    def __init__(self, times: Int64s, ranks: Int64s, weights: Float64s) -> None:
        order = times.argsort(kind="stable")
        self._times, self._ranks, self._weights = times[order], ranks[order], weights[order]

    def compare(self, asked: Int64s, first: Int64s, stop: Int64s) -> Float64s:
        """For each asked rank, weigh the rows in [first, stop): lower minus higher ones, and all.

        This is a wavelet matrix (Claude and Navarro, 2012). For each bit from the highest, rows
        with a 0 move to the front, and each range follows the rows that agree with its rank.
        """
        ranks, weights = self._ranks, self._weights
        left, right = self._times.searchsorted(first), self._times.searchsorted(stop)
        whole, lower = _sum_between(weights, left, right), np.zeros(len(asked))
        highest = int(max(ranks.max(initial=0), asked.max(initial=0)))
        for bit in reversed(range(highest.bit_length())):
            is_zero, asks_one = ranks >> bit & 1 == 0, asked >> bit & 1 == 1
            lower += asks_one * _sum_between(weights * is_zero, left, right)
            zeros = np.append(0, is_zero.cumsum())
            left, right = _follow(left, zeros, asks_one), _follow(right, zeros, asks_one)
            order = np.append(np.flatnonzero(is_zero), np.flatnonzero(~is_zero))
            ranks, weights = ranks[order], weights[order]
        higher = whole - lower - _sum_between(weights, left, right)
        return np.array([lower - higher, whole])


def _sum_between(values: Float64s, left: Int64s, right: Int64s) -> Float64s:
    running = np.append(0.0, values.cumsum())
    return np.asarray(running[right] - running[left])


def _follow(places: Int64s, zeros: Int64s, asks_one: np.typing.NDArray[np.bool_]) -> Int64s:
    """Move places between rows along with the zeros or the ones. zeros: how many precede each."""
    before = zeros[places]
    return np.where(asks_one, zeros[-1] + places - before, before)

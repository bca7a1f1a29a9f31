"""The plain Cox model by running sums, for version 1 and for a site with very many event times.

Rows come by descending time, so the sum over a risk set is a running sum. With z = (1, x) and
w = exp(xβ), R is Σ wz over the rows at risk and D over the d tied events. Event number l of them
has the denominator R₀ − D₀ l/d. A chunk's first and last time may go on in other chunks, so these
ties are put together afterwards.

`sums` has the log-likelihood and the gradient in its first row, and below it the information of z.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial, reduce
from itertools import accumulate, chain, groupby, pairwise
from operator import add, itemgetter
from typing import Any

import numpy as np

from compute.exact.quantize import Float64s
from compute.studies.algorithm import Asking, SumQuestion
from compute.studies.kinds.survival.follow_up import FollowUp
from compute.studies.regression import newton
from compute.studies.regression.design import Design
from compute.studies.regression.estimates import estimates_of, tabulate_coefficients
from compute.studies.result import ResultTable, StudyResult
from compute.studies.ring import SumLayout
from compute.studies.rows import CHUNK_ROWS, RowChunk, SiteRows
from p2p_aios.errors import Invalid

Piece = tuple[Any, ...]
"""Of a run of rows: its first time, its `sums`, and the hazard that they put on all earlier runs;
Σ wzzᵀ of its rows; that of its events that are not yet in `sums`, and their number."""


def fit_first_version(follow_up: FollowUp, design: Design, events: int) -> Asking[StudyResult]:
    """Fit the model as version 1 of `survival` does."""
    if not design.names:
        return StudyResult({})
    fit = yield from maximise_cox(partial(SumCox, follow_up, design), design, events)
    if isinstance(fit, StudyResult):
        return fit
    table, warnings = tabulate_coefficients(design, estimates_of(design, fit))
    return StudyResult({"coefficients": table}, {}, [*warnings, *explain_gaps(table)])


def maximise_cox(
    question_at: Callable[[tuple[float, ...]], SumQuestion], design: Design, events: int
) -> Asking[newton.NewtonFit | StudyResult]:
    """Find the maximum, or else give a result without estimates, so that the curves remain."""
    sizes: dict[str, float] = {}

    def watch(coefficients: tuple[float, ...]) -> SumQuestion:
        sizes.update(zip(design.names, map(abs, coefficients), strict=True))
        return question_at(coefficients)

    try:
        return (yield from newton.maximise(watch, len(design.names), events))
    except Invalid:
        # If a number puts all events in order, the weights overflow long before the limit.
        names = [f"'{name}'" for name, size in sizes.items() if 10 * size >= max(sizes.values())]
        why = "The Cox model has not converged. Look for a monotone likelihood or extreme values in"
        table = ResultTable(newton.COEFFICIENT_COLUMNS, [[name, *[None] * 5] for name in sizes])
        return StudyResult({"coefficients": table}, {}, [f"{why}: {', '.join(names)}."])


def explain_gaps(coefficients: ResultTable) -> list[str]:
    """Say why a term of a Cox model can lack an estimate, if one does."""
    if all(estimate is not None for _, estimate, *_ in coefficients.rows):
        return []
    return [
        "The Cox model compares rows within sites, so a term that is constant in each site is "
        "collinear. A separated term has a monotone likelihood, as a group without events does."
    ]


@dataclass(frozen=True, slots=True)
class SumCox:
    TAG = "SumCox"

    follow_up: FollowUp
    design: Design
    coefficients: tuple[float, ...]

    @property
    def layout(self) -> SumLayout:
        return newton.derivatives_layout(len(self.coefficients))

    @np.errstate(all="ignore")
    def measure(self, rows: SiteRows) -> list[int]:
        size = 1 + len(self.coefficients)
        sums, risk = np.zeros((1 + size, size)), np.zeros((size, size))
        for _, run in groupby(self._pieces(rows) if rows.count else (), itemgetter(0)):
            _, known, hazard, square, tied, count = reduce(lambda a, b: (*map(add, a, b),), run)
            sums += known
            sums[1:] += hazard * risk
            risk += square
            for start in range(0, count, CHUNK_ROWS):
                shares = np.arange(start, min(count, start + CHUNK_ROWS)) / count
                known, hazard, relief = _efron(risk[:1], tied[:1], [len(shares)], shares)
                sums += known
                sums[1:] += hazard * risk - relief * tied
        return newton.pack_derivatives(sums[0, 0], sums[0, 1:], sums[2:, 1:])

    def _pieces(self, rows: SiteRows) -> Iterator[Piece]:
        # A shift changes nothing in a stratum. This one makes a constant column exactly zero.
        (centre,) = rows.chunks.map(self._median_of_first, [9])
        weights = rows.chunks.map(lambda chunk: np.matmul(*self._weigh(centre, chunk)))
        carries = list(accumulate(weights, initial=np.zeros(1 + len(centre))))
        return chain.from_iterable(rows.chunks.map(partial(self._split, centre), carries[:-1]))

    def _median_of_first(self, chunk: RowChunk, rows: int) -> Float64s:
        return np.asarray(np.median(self.design.matrix(RowChunk(chunk.table[:rows])), axis=0))

    @np.errstate(all="ignore")
    def _weigh(self, centre: Float64s, chunk: RowChunk) -> tuple[Float64s, Float64s]:
        x = self.design.matrix(chunk) - centre
        return np.exp(x @ self.coefficients), np.insert(x, 0, 1, axis=1)

    @np.errstate(all="ignore")
    def _split(self, centre: Float64s, chunk: RowChunk, carry: Float64s) -> list[Piece]:
        """The first tie, all in between, and the last. carry: R of the earlier chunks."""
        (weights, matrix), times = self._weigh(centre, chunk), chunk.numbers(self.follow_up.time)
        events, pieces = self.follow_up.events(chunk), []
        cuts = {0, (times == times[0]).sum(), (times > times[-1]).sum(), len(times)}
        for start, stop in pairwise(sorted(cuts)):
            t, w, z = (column[start:stop] for column in (times, weights, matrix))
            e = events[start:stop]
            wz, observed = w[:, None] * z, e @ z[:, 1:]
            sums, hazard = np.zeros((1 + len(carry), len(carry))), 0.0
            if start > 0 and stop < len(times) and e.any():
                (sums, hazard), e = _sum_whole_ties(t, e, z, wz, carry), np.zeros_like(e)
            sums[0] += [observed @ self.coefficients, *observed]
            pieces.append((t[0], sums, hazard, wz.T @ z, wz[e].T @ z[e], e.sum()))
            carry = carry + wz.sum(axis=0)
        return pieces


def _sum_whole_ties(
    times: Float64s, events: np.typing.NDArray[np.bool_], z: Float64s, wz: Float64s, carry: Float64s
) -> tuple[Float64s, float]:
    ties, firsts, counts = np.unique(-times[events], return_index=True, return_counts=True)
    ends = np.searchsorted(-times, ties, "right") - 1
    shares = (np.arange(counts.sum()) - firsts.repeat(counts)) / counts.repeat(counts)
    risk, tied = carry + wz.cumsum(axis=0)[ends], np.add.reduceat(wz[events], firsts)
    sums, hazards, reliefs = _efron(risk, tied, counts, shares)
    exposure = np.bincount(ends, hazards, len(times))[::-1].cumsum(dtype=float)[::-1]
    exposure[events] -= reliefs.repeat(counts)
    sums[1:] += (wz.T * exposure) @ z
    return sums, hazards.sum()


def _efron(
    risk: Float64s, tied: Float64s, counts: Any, shares: Float64s
) -> tuple[Float64s, Float64s, Float64s]:
    """risk, tied: R and D of each tie. shares: l/d, `counts` of them for each tie.

    Returns the denominators' part of `sums`, except for Σ wzzᵀ. Then, for each tie, the factor of
    that sum over the rows at risk, and by how much it is smaller for the events.
    """
    scale, tie = risk[:, 0], np.arange(len(risk)).repeat(counts)
    r, d = risk.T / scale, tied.T / scale
    q = 1 / (1 - shares * d[0, tie])
    s = shares * q
    q1, s1, qq, qs, ss = (np.bincount(tie, terms) for terms in (q, s, q * q, q * s, s * s))
    slope = d @ s1 - r @ q1
    slope[0] = np.log(q / scale[tie]).sum()
    outer = (r * qq - d * qs) @ r.T + (d * ss - r * qs) @ d.T
    return np.vstack([slope, -outer]), q1 / scale, s1 / scale

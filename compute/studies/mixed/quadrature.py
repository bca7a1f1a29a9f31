"""A site integrates its own intercept out of the logistic likelihood, by adaptive Gauss-Hermite
quadrature (Liu and Pierce, 1994).

The linear predictor is xβ + σu, with a standard normal u. Given u, that is a logistic model with
the further column u. The gradient is the posterior mean of its gradient, and the information is the
mean of its information less the variance of its gradient (Louis, 1982).
"""

from dataclasses import dataclass
from functools import partial
from math import pi, sqrt
from typing import Final

import numpy as np
from numpy.polynomial.hermite_e import hermegauss

from compute.exact.quantize import Float64s
from compute.studies.mixed.moments import FixedEffects
from compute.studies.regression.newton import derivatives_layout, pack_derivatives
from compute.studies.ring import SumLayout, layout_values
from compute.studies.rows import RowChunk, SiteRows

POINTS: Final = 25
_MODE_PASSES_MAX: Final = 80


@dataclass(frozen=True, slots=True)
class SumMarginalLikelihood:
    """The log-likelihood, and its derivatives by the coefficients and, last, by the deviation."""

    TAG = "SumMarginalLikelihood"

    model: FixedEffects
    coefficients: tuple[float, ...]
    deviation: float

    @property
    def layout(self) -> SumLayout:
        return derivatives_layout(len(self.coefficients) + 1)

    def measure(self, rows: SiteRows) -> list[int]:
        if not rows.count:
            return [0] * layout_values(self.layout)
        mode, spread = self._find_mode(rows)
        standard, weights = hermegauss(POINTS)
        nodes = mode + spread * standard
        at_mode, *gains = np.asarray(sum(rows.chunks.map(partial(self._sum_likelihoods, nodes))))
        logs = np.log(weights * spread / sqrt(2 * pi)) + (standard**2 - nodes**2) / 2 + gains
        integral = np.logaddexp.reduce(logs)
        posterior = np.exp(logs - integral)
        sums = np.asarray(sum(rows.chunks.map(partial(self._sum_derivatives, nodes, posterior))))
        gradient = posterior @ sums[:POINTS]
        centred = sums[:POINTS] - gradient
        information = sums[POINTS:] - (centred.T * posterior) @ centred
        return pack_derivatives(at_mode + integral, gradient, information)

    def _find_mode(self, rows: SiteRows) -> tuple[float, float]:
        """Find the most likely u and its deviation, by Newton's method within a bracket."""
        high = 2 * self.deviation * rows.count
        low, mode, last_step = -high, 0.0, high
        for _ in range(_MODE_PASSES_MAX):
            residual, weight = np.asarray(sum(rows.chunks.map(partial(self._sum_slope, mode))))
            curvature = self.deviation**2 * weight + 1
            step = (self.deviation * residual - mode) / curvature
            if step**2 * curvature < 1e-10:
                break
            low, high = (mode, high) if step > 0 else (low, mode)
            swings_back = step / last_step < -0.5
            if swings_back or not low < mode + step < high:
                step = (low + high) / 2 - mode
            mode, last_step = mode + step, step
        return mode + step, 1 / sqrt(curvature)

    def _sum_slope(self, node: float, chunk: RowChunk) -> Float64s:
        _, sign, eta = self._read(chunk)
        return np.asarray(np.sum(_differentiate(sign, eta + self.deviation * node), axis=1))

    def _sum_likelihoods(self, nodes: Float64s, chunk: RowChunk) -> Float64s:
        """That at the middle node, and then each node's gain over it, which keeps more digits."""
        _, sign, eta = self._read(chunk)

        def losses(node: float) -> Float64s:
            return np.asarray(np.logaddexp(0, -sign * (eta + self.deviation * node)))

        middle = losses(nodes[POINTS // 2])
        return np.array([-middle.sum(), *((middle - losses(node)).sum() for node in nodes)])

    def _sum_derivatives(self, nodes: Float64s, posterior: Float64s, chunk: RowChunk) -> Float64s:
        """(POINTS + width + 1, width + 1): each node's gradient, above the mean information."""
        x, sign, eta = self._read(chunk)
        gradients, by_power = [], np.zeros((3, len(x)))
        for node, share in zip(nodes, posterior, strict=True):
            residuals, weights = _differentiate(sign, eta + self.deviation * node)
            gradients.append([*(residuals @ x), node * residuals.sum()])
            by_power += np.outer([share, share * node, share * node**2], weights)
        crossed = by_power[1] @ x
        of_terms = np.column_stack([(x.T * by_power[0]) @ x, crossed])
        return np.vstack([gradients, of_terms, [*crossed, by_power[2].sum()]])

    def _read(self, chunk: RowChunk) -> tuple[Float64s, Float64s, Float64s]:
        """The terms, the outcome as ±1, and the linear predictor without the site's part."""
        x, (y, offset) = self.model.design.matrix(chunk), self.model.outcome(chunk)
        return x, 2 * y - 1, x @ np.array(self.coefficients) + offset


def _differentiate(sign: Float64s, eta: Float64s) -> tuple[Float64s, Float64s]:
    """Find each row's residual and weight."""
    odds = np.exp((sign * eta).clip(-300, 300))
    wrong = 1 / (1 + odds)
    return sign * wrong, odds * wrong**2

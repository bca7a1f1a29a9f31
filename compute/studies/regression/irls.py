"""A site's sums for one step of iteratively reweighted least squares (IRLS)."""

from collections.abc import Iterator
from dataclasses import dataclass, fields, replace
from functools import partial
from math import lgamma, log
from typing import Annotated, Protocol

import numpy as np

from compute.exact.quantize import Float64s
from compute.studies.regression import leverage, newton
from compute.studies.regression.cross_products import cross_products
from compute.studies.regression.design import (
    Design,
)
from compute.studies.regression.formula import ModelFormula
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows
from p2p_aios.codec.limits import Size


@dataclass(frozen=True, slots=True)
class RegressSettings:
    TAG = "RegressSettings"

    family: Annotated[str, Size(1, 16)]
    formula: ModelFormula
    positive: Annotated[str, Size(1, 256)] | None
    """The value of a two-valued outcome that counts as 1. None: see `find_positive`."""
    site_intercepts: bool


class RowWeights(Protocol):
    """A part of a question that gives each row a positive weight."""

    def of(self, chunk: RowChunk) -> Float64s: ...


def read_outcome(settings: RegressSettings, chunk: RowChunk) -> tuple[Float64s, Float64s]:
    """The outcome and the offset. From a linear outcome, the offset is already subtracted."""
    model = settings.formula
    offset = sum((factor.numbers(chunk) for factor in model.offsets), np.zeros(len(chunk)))
    if settings.positive is not None:
        return 1.0 * (chunk.codes(model.outcome.column, [settings.positive]) == 0), offset
    return model.outcome.numbers(chunk) - offset * (settings.family == "linear"), offset


@dataclass(frozen=True, slots=True)
class SumIrls:
    """The derivatives of -deviance / 2, and two further sums. For Poisson, these are Pearson's χ²
    (at first the saturated log-likelihood) and the rows beyond `eta_max`. A linear model needs only
    the first step, and sends yᵀy."""

    TAG = "SumIrls"

    settings: RegressSettings
    design: Design
    places: tuple[int, ...]
    """The column of each site's intercept."""
    mean: float = 0.0
    scale: float = 1.0
    """`mean` and `scale` are those of the outcome."""
    eta_max: float = 0.0
    """With an intercept, no fitted count exceeds the sum of all. A little beyond that, exp goes on
    as a parabola, which does not overflow, and from which Newton's method returns at once."""
    coefficients: tuple[float, ...] | None = None
    """None: start from fitted values near each row's outcome, which no offset can mislead."""

    @property
    def layout(self) -> SumLayout:
        return newton.derivatives_layout(len(self.design.names), extras=2)

    def at(self, coefficients: tuple[float, ...]) -> "SumIrls":
        return replace(self, coefficients=coefficients)

    def outcome(self, chunk: RowChunk) -> tuple[Float64s, Float64s]:
        return read_outcome(self.settings, chunk)

    def measure(self, rows: SiteRows) -> list[int]:
        return rows.add(partial(self._sum, self.places[rows.site]))

    @np.errstate(all="ignore")
    def _sum(self, intercept: int, chunk: RowChunk) -> list[int]:
        x, (y, offset) = self.design.matrix(chunk, intercept), self.outcome(chunk)
        prior = self.prior_weights(chunk)
        if self.settings.family == "linear":
            columns = np.column_stack([x, self._standardise(y)])
            columns *= np.sqrt(prior)[:, None]
            products, last = cross_products(columns), -x.shape[1] - 1
            return [0, 0, *products[last:-1], *products[:last], products[-1], 0]
        is_poisson = self.settings.family == "poisson"
        eta, loss, residual, weight = self._evaluate(x, y, offset, prior)
        if self.coefficients is None:
            residual += weight * (eta - offset)
        extras = [0.0, 0.0]
        if is_poisson and self.coefficients is None:
            extras[0] = _saturated_likelihood(y)
        elif is_poisson:
            beyond = int((eta > self.eta_max).sum())
            extras = [np.nansum((residual**2 / weight).clip(0, 1e40)), beyond]
        sums = newton.pack_floats([-loss.sum(), *(residual @ x), *extras])
        x *= 0 if sums[0] else np.sqrt(weight)[:, None]
        return [*sums[:-2], *cross_products(x), *sums[-2:]]

    def leverages(self, rows: SiteRows, whitening: Float64s) -> Iterator[float]:
        return rows.chunks.map(partial(self._leverage, rows.site, whitening))

    def _leverage(self, site: int, whitening: Float64s, chunk: RowChunk) -> float:
        x, weight = self.weighted_rows(site, chunk)
        x *= np.sqrt(weight)[:, None]
        return leverage.largest_leverage(x, whitening)

    @np.errstate(all="ignore")
    def weighted_rows(self, site: int, chunk: RowChunk) -> tuple[Float64s, Float64s]:
        """Find X, and the diagonal of W, of this step's XᵀWX."""
        x, weight = self.design.matrix(chunk, self.places[site]), self.prior_weights(chunk)
        if self.settings.family != "linear":
            *_, weight = self._evaluate(x, *self.outcome(chunk), weight)
        return x, weight

    @np.errstate(all="ignore")
    def scores(self, site: int, chunk: RowChunk) -> Float64s:
        """Find each row's part of the gradient, (rows, width); if linear, in units of `scale`."""
        x, prior = self.design.matrix(chunk, self.places[site]), self.prior_weights(chunk)
        y, offset = self.outcome(chunk)
        if self.settings.family == "linear":
            residual = prior * (self._standardise(y) - x @ np.array(self.coefficients))
        else:
            _, _, residual, _ = self._evaluate(x, y, offset, prior)
        x *= residual[:, None]
        return x

    def prior_weights(self, chunk: RowChunk) -> Float64s:
        return np.ones(len(chunk))

    def _standardise(self, y: Float64s) -> Float64s:
        return (y - self.mean * bool(self.design.intercepts)) / self.scale

    def _evaluate(
        self, x: Float64s, y: Float64s, offset: Float64s, prior: Float64s
    ) -> tuple[Float64s, ...]:
        """Find each row's linear predictor, half its deviance, its residual and its weight."""
        is_poisson = self.settings.family == "poisson"
        if self.coefficients is None:
            eta = np.log(y + 0.1) if is_poisson else log(3) * (2 * y - 1)
        else:
            eta = x @ np.array(self.coefficients) + offset
        loss, residual, weight = self._poisson(y, eta) if is_poisson else _logistic(y, eta)
        return eta, prior * loss, prior * residual, prior * weight

    def _poisson(self, y: Float64s, eta: Float64s) -> tuple[Float64s, Float64s, Float64s]:
        beyond, eta = (eta - self.eta_max).clip(0), eta.clip(None, self.eta_max)
        mu, error = np.exp(eta), eta - np.log(y)
        loss = np.where(y > 0, y * (np.expm1(error) - error), mu)
        return loss + beyond * (mu - y + mu * beyond / 2), y - mu - mu * beyond, mu


@dataclass(frozen=True, slots=True, kw_only=True)
class SumWeightedIrls(SumIrls):
    TAG = "SumWeightedIrls"

    weights: RowWeights

    def prior_weights(self, chunk: RowChunk) -> Float64s:
        return self.weights.of(chunk)


def weigh_rows(question: SumIrls, weights: RowWeights) -> SumWeightedIrls:
    given = {field.name: getattr(question, field.name) for field in fields(question)}
    return SumWeightedIrls(**given, weights=weights)


def _logistic(y: Float64s, eta: Float64s) -> tuple[Float64s, Float64s, Float64s]:
    """For each row: half its deviance, its residual and its weight."""
    sign = 2 * y - 1
    loss = np.logaddexp(0, -sign * eta)
    wrong = -np.expm1(-loss)
    return loss, sign * wrong, wrong * np.exp(-loss)


def _saturated_likelihood(y: Float64s) -> float:
    counts = zip(*np.unique(y[y > 0], return_counts=True), strict=True)
    return float(sum(rows * (k * log(k) - k - lgamma(k + 1)) for k, rows in counts))

"""Noisy gradient descent with momentum, and the noisy moments that it needs."""

import math
from dataclasses import replace
from decimal import Context, Decimal
from fractions import Fraction
from typing import Any, Final

import numpy as np

from compute.exact.margins import margins_of
from compute.exact.quantize import ONE, Float64s, Int32s
from compute.exact.tabular import GAP, LinearModel, TableGoal
from compute.features.api import ScaledColumn, input_columns
from compute.features.cells import value_key
from compute.studies.algorithm import Asking, together
from compute.studies.kinds.train_private.settings import shape_of
from compute.studies.kinds.train_private.sums import NoisyRows, RowFactor, alone
from compute.studies.training.losses import expected_labels

PERCENT: Final = Fraction(1, 100)
SCALING_STEPS: Final = 3
WINDOW: Final = 3
"""Moments are taken within so many scales of the center. At first, that is a schema's range."""
MOMENTUM: Final = 0.9
NUMBER_WEIGHT: Final = 0.5
"""It gives a number the spread of a one-hot input."""
SPREAD: Final = 0.1
"""The usual variance of an input."""
PRIOR: Final = 0.5
"""How far a weight is expected to be from its start."""
RESIDUAL_MAX: Final = {
    TableGoal.BINARY: 1.0,
    TableGoal.MULTICLASS: math.sqrt(2),
    TableGoal.REGRESSION: 1.5,
    TableGoal.POISSON: 3.0,
}
LEVEL_NOISE: Final = 0.03
"""The last step of a regression clips so widely that its mean has this noise, in scales."""


def refine_scales(rows: NoisyRows, count: float) -> Asking[None]:
    """Move each center and scale to the mean and deviation within the window."""
    features = rows.reader.features
    uses: list[Any] = [features.label, *features.features]
    places = [place for place, use in enumerate(uses) if isinstance(use, ScaledColumn)]
    if not places:
        return
    root = math.sqrt(2 * len(places))

    def term(codes: Int32s, labels: Float64s) -> tuple[RowFactor, RowFactor]:
        own = np.vstack([labels * ONE, codes])[places]
        values = np.clip(own / (WINDOW * ONE), -1, 1) * (own != GAP)
        return alone(np.vstack([own == GAP, values, values * values]) / root)

    total, noise = yield from rows.add(4 * PERCENT, 3 * len(places), term)
    noise *= root
    for place, (gaps, first, second) in zip(places, total.reshape(3, -1).T * root, strict=True):
        use, present = uses[place], max(count - gaps, 4 * noise)
        mean, window = min(max(first / present, -1), 1), WINDOW * float(use.scale)
        spread = math.sqrt(min(max(second / present - mean * mean, 0) + noise / present, 1))
        if place == 0 and rows.reader.settings.counts:
            mean, spread = 0, max(mean, 0) + noise / present
        scale = Context(prec=2).create_decimal(spread * window)
        center = round(Decimal(use.center) + Decimal(mean * window), 1 - scale.adjusted())
        uses[place] = replace(use, center=value_key(f"{center:f}"), scale=value_key(f"{scale:f}"))
    features = replace(features, label=uses[0], features=tuple(uses[1:]))
    rows.reader = replace(rows.reader, features=features)


class NoisyDescent:
    """Weights are (outputs, 1 + inputs), with the bias first."""

    def __init__(self, rows: NoisyRows, count: float) -> None:
        self._rows, self._count, features = rows, count, rows.reader.features
        self._goal, self._outputs = shape_of(features, rows.reader.settings.counts)
        self._has_classes = self._goal in (TableGoal.BINARY, TableGoal.MULTICLASS)
        self._columns = input_columns(features)
        marks = (not (c.categories or n) for c in self._columns for n in range(c.width))
        self._is_number = np.array([False, *marks])
        self._units = np.where(self._is_number, NUMBER_WEIGHT, 1)
        self._centers, self._radius = np.zeros(len(self._units)), 1.0

    def fit(self, start: Float64s | None) -> Asking[list[LinearModel]]:
        """The best constant, the start, and the fitted model."""
        (constant, curvature), _ = yield from together(self._find_constant(), self._find_centers())
        rounds, start = self._rows.reader.settings.rounds, constant if start is None else start
        share = (self._rows.unspent - 20 * PERCENT * (not self._has_classes)) / rounds
        unit = RESIDUAL_MAX[self._goal] * self._radius / self._count
        trace = curvature * self._radius * self._radius
        bends = curvature * np.where(np.arange(len(self._units)), SPREAD, 1)
        # A public row counts as a quarter, since it may be unlike those of the sites.
        precision = 1 / PRIOR**2 + bends * self._rows.reader.settings.start.public_rows / 4
        change = velocity = mean = np.zeros_like(start)
        for step in range(rounds):
            total, noise = yield from self._gradient(share, self._moved(start, change))
            # It holds the model at its start in directions in which noise outweighs the rows.
            doubt = noise * unit / math.sqrt(rounds)
            penalty = precision * (doubt * doubt / bends + 1 / self._count)
            gradient = total.reshape(start.shape) * unit + penalty * change
            # The trace of the Hessian bounds its largest eigenvalue. Under much noise, the steps
            # are shorter still, so that the model does not stray before it is averaged.
            move = gradient / (trace / 3 + (penalty + doubt / PRIOR) * rounds / 2)
            velocity = MOMENTUM * velocity - move
            change = change + velocity
            mean = mean + (change - mean) * (2 / (step + 2))
        weights = self._moved(start, mean)
        if not self._has_classes:
            bound = LEVEL_NOISE * self._count / (noise * math.sqrt(share / self._rows.unspent))
            weights[0, 0] += yield from self._level(
                weights, self._rows.unspent, min(max(bound, 3), 64)
            )
        return [*map(self._model, (constant, start, weights))]

    def _find_constant(self) -> Asking[tuple[Float64s, float]]:
        """Its weights, and a bound for the mean second derivative of the loss."""
        weights, size = np.zeros((self._outputs, len(self._units))), max(2, self._outputs)
        if not self._has_classes:
            weights[0, 0] = yield from self._level(weights, 6 * PERCENT, WINDOW)
            return weights, 1.0
        total, noise = yield from self._rows.add(
            4 * PERCENT, size, lambda _, y: alone(y == np.arange(size)[:, None]), is_signed=False
        )
        counts = np.maximum(total, noise)
        weights[:, 0] = [Decimal(own / counts[0]).ln() for own in counts[-self._outputs :]]
        shares = (counts + noise) / math.fsum(counts + noise)
        return weights, max(shares * (1 - shares)) * min(2, self._outputs)

    def _find_centers(self) -> Asking[None]:
        """Centered one-hot inputs make a row shorter, and so the noise smaller."""
        root, is_mark = math.sqrt(1 + len(self._columns)), ~self._is_number[:, None]
        total, noise = yield from self._rows.add(
            3 * PERCENT,
            len(is_mark),
            lambda codes, _: alone(self._inputs(codes) * is_mark / root),
            is_signed=False,
        )
        self._centers[1:] = np.minimum(total * (total > 3 * noise) * root / self._count, 1)[1:]
        ones = sum(1 if c.categories else NUMBER_WEIGHT**2 for c in self._columns)
        self._radius = math.sqrt(1 + max(0.25, ones - math.fsum(np.square(self._centers))))

    def _gradient(self, share: Fraction, weights: Float64s) -> Asking[tuple[Float64s, float]]:
        """Inputs and residuals are clipped apart, and those of classes never reach their bound.
        So a row's weight does not depend on its class, and rare classes are not underrated."""
        model = self._model(weights)

        def term(codes: Int32s, labels: Float64s) -> tuple[RowFactor, RowFactor]:
            means = expected_labels(self._goal, margins_of(model, codes))
            errors = means - (
                labels == np.arange(len(means))[:, None] if len(means) > 1 else labels
            )
            if self._goal is TableGoal.POISSON:  # Otherwise its curvature would have no bound.
                errors /= np.maximum(means / RESIDUAL_MAX[self._goal], 1)
            inputs = (self._inputs(codes).T - self._centers) * (self._units / self._radius)
            return errors / RESIDUAL_MAX[self._goal], inputs.T

        return self._rows.add(share, weights.size, term)

    def _level(self, weights: Float64s, share: Fraction, bound: float) -> Asking[float]:
        """What the bias lacks, because clipped residuals underrate a skewed label."""
        model = self._model(weights)

        def term(codes: Int32s, labels: Float64s) -> tuple[RowFactor, RowFactor]:
            means = expected_labels(self._goal, margins_of(model, codes))[0]
            return alone([(labels - means) / bound])

        (lack,), noise = yield from self._rows.add(share, 1, term)
        lack *= 1 - noise * noise / max(lack * lack, noise * noise)
        # For Poisson it is a step of Newton's method, since the scale is about the label's mean.
        return float(np.clip(lack / max(self._count / bound, 8 * noise), -1, 1))

    def _inputs(self, codes: Int32s) -> Float64s:
        parts = [np.ones(codes.shape[1])]
        for column, own in zip(self._columns, codes, strict=True):
            if column.categories:
                parts.append(own == np.arange(column.categories)[:, None])
            else:
                parts += [own / ONE * (own != GAP), own == GAP][: column.width]
        return np.vstack(parts)

    def _moved(self, start: Float64s, change: Float64s) -> Float64s:
        change = change * self._units
        change[:, 0] -= [math.fsum(own * self._centers) for own in change]
        return start + change

    def _model(self, weights: Float64s) -> LinearModel:
        whole = np.rint(np.clip(weights, -127, 127) * ONE).astype(np.int32)
        return LinearModel(self._goal, self._columns, whole[:, 0].copy(), whole[:, 1:].copy())

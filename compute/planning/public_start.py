"""Fits a linear model to public rows, as the start of a task with a guarantee.

That costs no privacy, and the noisy rounds then need to find only what the public rows miss. The
fit is a ridge regression or a logistic one, whose penalty is chosen by cross-validation.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

import numpy as np
import pyarrow as pa

from compute.exact.layout import join_layers
from compute.exact.parameters import write_parameters
from compute.exact.quantize import Float32s, Float64s, Int64s, quantize
from compute.features.api import transform_labelled
from compute.features.document import FeaturesDocument
from compute.models.local_data import Labels
from compute.planning.split import hold_back, locating, person_in, spread_over
from p2p_aios.tables.reader import LoadedTable
from p2p_aios.types.model import ModelKind, ModelSpec, Objective, count_parameters

START_ROWS_MIN: Final = 40
"""Fewer public rows are not divided."""
RIDGES: Final = (512, 128, 32, 8, 2)
"""Penalties on half the squared weights, beside the summed loss of the rows."""
BIAS_RIDGE: Final = 0.01
"""It keeps the bias of a class finite that no row has."""
FOLDS: Final = 5
FIT_WORK: Final = 1 << 25
SEARCH_WORK: Final = 1 << 22
"""Rows times parameters, of the fit and of the searches. More rows are left out."""
PARAMETERS_MAX: Final = 1 << 16
_STEPS: Final = 100
_WEIGHT_MAX: Final = 100


def is_fittable(model: ModelSpec) -> bool:
    is_linear = model.kind in (ModelKind.LINEAR, ModelKind.LOGISTIC)
    return is_linear and count_parameters(model) <= PARAMETERS_MAX


@dataclass(frozen=True, slots=True)
class LinearRows:
    """Rows for a model that `is_fittable`. Its weights have the shape (outputs, inputs + 1)."""

    model: ModelSpec
    x: Float64s
    """With a last column of ones, for the bias."""
    y: Labels

    @property
    def is_regression(self) -> bool:
        return self.model.objective is Objective.REGRESSION

    def zeros(self) -> Float64s:
        return np.zeros((self.model.layers[1], self.x.shape[1]))

    def take(self, places: Int64s) -> "LinearRows":
        return LinearRows(self.model, self.x[places], self.y[places])

    def at_most(self, work: int) -> "LinearRows":
        most = min(len(self.y), work // max(1024, self.zeros().size))
        return self.take(spread_over(self.y, most))

    def truth(self) -> Float64s:
        """The labels in the form of `predict`."""
        if self.is_regression:
            return self.y[np.newaxis].astype(np.float64)
        classes = np.arange(max(2, self.model.layers[1]))
        return np.equal.outer(classes, self.y).astype(np.float64)

    def predict(self, weights: Float64s) -> Float64s:
        """Numbers, (1, rows), or probabilities, (classes, rows)."""
        z: Float64s = weights @ self.x.T
        if self.is_regression:
            return z
        if self.model.kind is ModelKind.LOGISTIC:
            z = np.concatenate([np.zeros_like(z), z])
        z = np.exp(np.maximum(z - z.max(axis=0), -60))
        z /= z.sum(axis=0)
        return z

    def losses(self, predicted: Float64s, truth: Float64s) -> Float64s:
        """Of each row: half the squared error, or the cross-entropy."""
        parts = (predicted - truth) ** 2 / 2 if self.is_regression else -truth * np.log(predicted)
        summed: Float64s = parts.sum(axis=0)
        return summed


def linear_rows(model: ModelSpec, x: Float32s, y: Labels) -> LinearRows:
    places = spread_over(y, min(len(y), FIT_WORK // count_parameters(model)))
    return LinearRows(model, np.column_stack([x[places], np.ones(len(places))]), y[places])


@dataclass(frozen=True, slots=True)
class PublicStart:
    base: bytes
    rows: int
    unseen: pa.Table | LoadedTable
    """The other public rows. Only they can tell whether a round is better than the start."""


def fit_start(
    features: FeaturesDocument,
    model: ModelSpec,
    public: pa.Table | LoadedTable,
    share: float,
    person: str | None = None,
) -> PublicStart:
    """share: of the rows, for the fit. person: a column by which rows stay together.
    Raises Invalid as `hold_back` and `transform_labelled`."""
    person = person_in(public, person)
    parts = hold_back(public, features.label.name, round(min(share, 1 - share), 9), person=person)
    given, unseen = parts if share >= 0.5 else parts[::-1]
    with locating(given, "the test rows") as cells:
        labelled = transform_labelled(features, cells)
    rows = linear_rows(model, labelled.x, labelled.y)
    weights = fit_linear(rows, choose_ridge(rows)).clip(-_WEIGHT_MAX, _WEIGHT_MAX)
    base = quantize(join_layers([(weights[:, :-1], weights[:, -1])]).astype(np.float32))
    return PublicStart(write_parameters(base), len(rows.y), unseen)


def choose_ridge(rows: LinearRows) -> float:
    """The last of `RIDGES`, unless another is better by more than a standard error. With a few
    rows of a rare class, the plain winner is often one that learns nothing."""
    rows = rows.at_most(SEARCH_WORK)
    order, losses = np.argsort(rows.y, kind="stable"), np.zeros((len(RIDGES), len(rows.y)))
    for fold in range(FOLDS):
        held = rows.take(order[fold::FOLDS])
        rest, weights = rows.take(np.delete(order, slice(fold, None, FOLDS))), rows.zeros()
        for place, ridge in enumerate(RIDGES):
            weights = fit_linear(rest, ridge, weights)
            losses[place, fold::FOLDS] = held.losses(held.predict(weights), held.truth())
    excess = losses - losses[-1]
    return RIDGES[int(np.argmin(excess.mean(axis=1) + excess.std(axis=1) / len(rows.y) ** 0.5))]


def fit_linear(
    rows: LinearRows,
    ridge: float,
    guess: Float64s | None = None,
    chance: np.random.Generator | None = None,
) -> Float64s:
    """chance: draw one of the models that could have given these rows, in place of the best. Rows
    then get random weights, and the penalty a random centre (Newton et al., arXiv:1803.04559)."""
    centre, counts, truth = rows.zeros(), np.ones(len(rows.y)), rows.truth()
    if chance is not None:
        centre, counts = chance.normal(centre, ridge**-0.5), chance.exponential(counts)
    ridges = np.append(np.full(centre.shape[1] - 1, ridge), BIAS_RIDGE)

    def objective(weights: Float64s) -> tuple[float, Float64s]:
        predicted, pull = rows.predict(weights), ridges * (weights - centre)
        loss = rows.losses(predicted, truth) @ counts + np.vdot(pull, weights - centre) / 2
        return float(loss), ((predicted - truth) * counts)[-len(weights) :] @ rows.x + pull

    return _minimize(objective, rows.zeros() if guess is None else guess)


def _minimize(objective: Callable[[Float64s], tuple[float, Float64s]], point: Float64s) -> Float64s:
    """L-BFGS for a strictly convex function (Nocedal and Wright, algorithm 7.4)."""
    memory: deque[tuple[Float64s, Float64s, float]] = deque(maxlen=8)
    value, gradient = objective(point)
    scale = 1 / (1 + float(np.linalg.norm(gradient)))
    for _ in range(_STEPS):
        step, parts = -gradient, []
        for moved, change, product in reversed(memory):
            parts.append(np.vdot(moved, step) / product)
            step = step - parts[-1] * change
        step = scale * step
        for moved, change, product in memory:
            step = step + (parts.pop() - np.vdot(change, step) / product) * moved
        while (hoped := -np.vdot(gradient, step)) > 1e-6 * (1 + value):
            lower, following = objective(point + step)
            if lower <= value - 1e-4 * hoped:
                break
            step = step / 2
        else:
            break
        change = following - gradient
        memory.append((step, change, float(np.vdot(step, change))))
        scale = memory[-1][2] / float(np.vdot(change, change))
        point, value, gradient = point + step, lower, following
    return point

"""Scores on the rows that were held back, each with the size of its noise."""

import math
from collections.abc import Callable
from fractions import Fraction
from itertools import accumulate
from typing import Final

import numpy as np

from compute.exact.margins import margins_of
from compute.exact.quantize import ONE, Float64s, Int32s
from compute.exact.tabular import LinearModel, TableGoal
from compute.features.document import NumberLabel
from compute.studies.algorithm import Asking, together
from compute.studies.kinds.train_private.sums import NoisyRows, RowFactor, alone
from compute.studies.result import Figure, ResultTable
from compute.studies.scoring.figures import METRIC
from compute.studies.training.losses import expected_labels, row_losses

ERROR_MAX: Final = 3
"""In scales of the label. A squared error, and a log loss, count up to its square."""
EDGES: Final = np.array([-1.5, -1, -0.5, 0, 0.5, 1, 2]) * ONE
"""Of the bins for the AUC, as log odds beside those of the best constant."""
_SHARE: Final = Fraction(1, 8)


def is_worse(held: NoisyRows, model: LinearModel, start: LinearModel) -> Asking[bool]:
    """Whether its loss is higher than that of the start, by more than the noise explains."""

    def term(codes: Int32s, labels: Float64s) -> tuple[RowFactor, RowFactor]:
        new, old = (row_losses(m.goal, margins_of(m, codes), labels) for m in (model, start))
        return alone([(new - old) / ERROR_MAX])

    (excess,), noise = yield from held.add(_SHARE, 1, term)
    return bool(excess > 2 * noise)


def score_noisily(
    held: NoisyRows, model: LinearModel, constant: LinearModel
) -> Asking[ResultTable]:
    label, most = held.reader.features.label, ERROR_MAX**2
    if isinstance(label, NumberLabel):
        unit = ERROR_MAX * float(label.scale)
        own, base, error = yield from together(
            *(_mean(held, 3, each, _squared_error) for each in (model, constant)),
            _mean(held, 1, model, lambda *row: np.sqrt(_squared_error(*row))),
        )
        both = np.concatenate([own[0], base[0]]), own[1]
        rows = [
            ("rmse", *_estimate(own, _part, lambda mean: unit * math.sqrt(mean), base)),
            ("mae", *_estimate(error, _part, lambda mean: unit * mean)),
            ("r2", *_estimate(both, lambda n: 1 - _part(n) / max(_part(n[2:]), 1e-3), least=-9)),
        ]
    else:
        is_binary = model.goal is TableGoal.BINARY
        parts = 1 if is_binary else 3
        own, base, right, *ranks = yield from together(
            *(_mean(held, parts, each, _log_loss) for each in (model, constant)),
            _mean(held, 1, model, _is_right),
            *([_count_ranks(held, model, constant)] if is_binary else []),
        )
        loss = _estimate(own, _part, lambda mean: most * mean, base)
        if loss[1] == 0:  # The interval reaches 0, so noise could make the model look perfect.
            loss = [None] * len(loss)
        rows = [
            *(("auc", *_estimate(counts, _auc)) for counts in ranks),
            ("log_loss", *loss),
            ("accuracy", *_estimate(right, _part)),
        ]
        if (rule := held.reader.features.decision) and rule.threshold:
            rows.pop()  # That is the accuracy of the most probable class.
    return ResultTable((*METRIC, "baseline", "noise"), rows)


def _estimate(
    total: tuple[Float64s, float],
    figure: Callable[[Float64s], float],
    show: Callable[[float], float] = float,
    baseline: tuple[Float64s, float] | None = None,
    least: float = 0,
) -> list[Figure]:
    """The delta method, for the noise and for Poisson counts. No figure exceeds 1."""
    counts, noise = total
    # A total that noise alone could give says nothing. For the AUC, that of each class counts.
    groups = counts.reshape(2 if len(counts) > 2 else 1, -1)
    if min(map(math.fsum, groups)) < 4 * noise * math.sqrt(groups.shape[1]):
        return [None] * 5
    steps = np.eye(len(counts)) * noise
    squares = np.square([(figure(counts + step) - figure(counts - step)) / 2 for step in steps])
    reach = 1.96 * math.sqrt(math.fsum(squares * (1 + np.maximum(counts, 0) / (noise * noise))))
    interval = np.clip(figure(counts) + np.array([0, -reach, reach]), least, 1).tolist()
    trivial = min(max(figure(baseline[0]), 0), 1) if baseline else None
    value, deviation = interval[0], math.sqrt(math.fsum(squares))
    shown = [None if own is None else show(own) for own in (*interval, trivial)]
    return [*shown, show(value + deviation) - show(value)]


def _mean(
    held: NoisyRows, parts: int, model: LinearModel, score: Callable[..., Float64s]
) -> Asking[tuple[Float64s, float]]:
    """The sums of a score from 0 to 1, and of what it lacks to 1."""

    def term(codes: Int32s, labels: Float64s) -> tuple[RowFactor, RowFactor]:
        values = np.clip(score(model, codes, labels), 0, 1)
        return alone([values, 1 - values])

    return held.add(parts * _SHARE, 2, term, is_signed=False)


def _count_ranks(
    held: NoisyRows, model: LinearModel, constant: LinearModel
) -> Asking[tuple[Float64s, float]]:
    def term(codes: Int32s, labels: Float64s) -> tuple[RowFactor, RowFactor]:
        bins = np.searchsorted(EDGES + constant.bias, margins_of(model, codes)[0])
        return [1 - labels, labels], bins == np.arange(len(EDGES) + 1)[:, None]

    return held.add(4 * _SHARE, 2 * len(EDGES) + 2, term, is_signed=False)


def _squared_error(model: LinearModel, codes: Int32s, labels: Float64s) -> Float64s:
    errors: Float64s = expected_labels(model.goal, margins_of(model, codes))[0] - labels
    return np.square(errors / ERROR_MAX)


def _log_loss(model: LinearModel, codes: Int32s, labels: Float64s) -> Float64s:
    return row_losses(model.goal, margins_of(model, codes), labels) / ERROR_MAX**2


def _is_right(model: LinearModel, codes: Int32s, labels: Float64s) -> Float64s:
    margins = margins_of(model, codes)
    return np.where(labels == (margins.argmax(0) if len(margins) > 1 else margins[0] > 0), 1.0, 0)


def _part(sums: Float64s) -> float:
    return float(sums[0] / max(sums[0] + sums[1], 1))


def _auc(counts: Float64s) -> float:
    negatives, positives = counts.reshape(2, -1)
    below = np.array([*accumulate(negatives)]) - negatives / 2
    return math.fsum(positives * below) / (math.fsum(positives) * math.fsum(negatives))

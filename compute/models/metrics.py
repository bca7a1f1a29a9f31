"""Figures of a model on test rows, in integers: accuracy, F1 and AUC, RMSE and R², or a hit rate.

They have the definitions of `sklearn.metrics`. With two classes, F1 and AUC are those of class 1.
With more, they are means over the classes that occur ("macro", each class against the rest). A
figure that is not defined on the rows, or too large for a `Metric`, is left out.

Accuracy and F1 take the likeliest class as the decision. If a positive class is named, `precision`,
`recall` and `positive_f1` are those of that class at its threshold, and so is `decided_accuracy`.
"""

from collections.abc import Callable, Mapping, Sequence
from fractions import Fraction
from math import isqrt
from typing import Final

import numpy as np
import numpy.typing as npt

from compute.exact import arithmetic as exact
from compute.exact.products import inner_products
from compute.exact.quantize import ONE, Float64s, Int32s, Int64s, saturate
from compute.exact.shard import Shard
from compute.exact.top_items import TOP, count_hits
from compute.models.decision import PositiveClass, choose_classes
from compute.models.evaluate import evaluate
from compute.models.opening import family_of
from p2p_aios.types.learning import METRIC_ONE, Metric, Score
from p2p_aios.types.model import ModelSpec, Objective, count_classes

AUC_CLASSES_MAX: Final = 10
"""With more classes, there is no AUC: it keeps and sorts a number for each row and class."""
CELLS_MAX: Final = 1 << 20
"""Largest number of outputs that a model gives at once, if it is not exact."""
HIT_RATE: Final = f"hit_rate_{TOP}"
METRIC_MAX: Final = 1 << 62
_FINE_ONE: Final = 1 << 64
"""Unit of figures before they are rounded."""
_UNSCALED: Final = Fraction(1)


def score_model(
    spec: ModelSpec,
    parameters: Int32s,
    shards: Sequence[Shard],
    scale: Fraction = _UNSCALED,
    on_progress: Callable[[float], None] = lambda _: None,
    *,
    positive: PositiveClass | None = None,
    on_decided: Callable[[Int64s], None] = lambda _: None,
) -> tuple[Score, tuple[Metric, ...]]:
    """Score and metrics on the rows of all shards. An exact model needs one forward pass.

    scale: for a regression, the units of the label that 1 in a shard stands for.
    on_decided: gets the class that a classifier chooses for each row. Raises as `evaluate`.
    """
    classes = count_classes(spec)
    predictions: list[Int32s] = []
    ranks: list[Int32s] = []
    choices: list[Int64s] = []

    def watch(outputs: Int32s) -> None:
        (z,) = outputs
        predictions.append(z.argmax(axis=1).astype(np.int32) if classes else z[:, 0])
        if classes:
            choices.append(choose_classes(z, positive))
        if 0 < classes <= AUC_CLASSES_MAX:
            ranks.append(np.stack([log_odds(z, k) for k in range(classes)], axis=1))

    scores = []
    for shard in shards:
        scores.append(evaluate(spec, parameters, shard, watch))
        on_progress(len(scores) / len(shards))
    score = add_scores(scores)
    if spec.objective is Objective.CHAT:
        return score, measure_chats(score)
    if not predictions:  # a family that is not exact need not call `watch`
        family, step = family_of(spec), max(1, CELLS_MAX // max(1, classes))
        for shard in shards:
            for start in range(0, len(shard.labels), step):
                watch(family.outputs(parameters, shard.features[start : start + step])[np.newaxis])
    labels = np.concatenate([shard.labels for shard in shards])
    predicted = np.concatenate(predictions)
    if not classes:
        return score, _rounded(_regression_figures(predicted, labels.astype(np.int32), scale))
    figures = {
        "accuracy": _FINE_ONE * score.correct // score.rows,
        "f1": _f1(predicted, labels, classes),
        "auc": _auc(np.concatenate(ranks), labels) if ranks else None,
    }
    on_decided(decided := np.concatenate(choices))
    if positive is not None:
        figures |= _decision_figures(decided, labels, positive)
    return score, _rounded(figures)


def measure_chats(score: Score) -> tuple[Metric, ...]:
    """Find the metrics of chats. Free answers are hardly ever correct, so people need the loss."""
    accuracy = _FINE_ONE * score.correct // score.rows
    return _rounded({"accuracy": accuracy, "loss": _FINE_ONE * score.loss // (ONE * score.rows)})


def measure_outputs(
    outputs: Int32s, predicted: Int32s, labels: Int64s, scale: Fraction
) -> tuple[Metric, ...]:
    """Find the metrics of `score_model` from outputs, and the classes or numbers that they mean."""
    if (classes := outputs.shape[1]) == 1:
        return _rounded(_regression_figures(predicted, labels.astype(np.int32), scale))
    accuracy = _FINE_ONE * int((predicted == labels).sum()) // len(labels)
    figures = {"accuracy": accuracy, "f1": _f1(predicted, labels, classes)}
    if classes <= AUC_CLASSES_MAX:
        figures["auc"] = _auc(np.stack([log_odds(outputs, k) for k in range(classes)], 1), labels)
    return _rounded(figures)


def measure_classes(
    decided: Int64s, scores: Float64s, labels: Int64s, classes: int, positive: PositiveClass | None
) -> tuple[Metric, ...]:
    """Find the metrics of any classifier's decisions. scores: (rows, classes), or no columns."""
    figures: dict[str, int | None] = {}
    if positive is None or positive.threshold is None:
        figures["accuracy"] = _FINE_ONE * int((decided == labels).sum()) // len(labels)
    if scores.size:
        ranks = np.unique(scores, return_inverse=True)[1].reshape(scores.shape)
        figures["auc"] = _auc(ranks.astype(np.int32), labels)
    return _rounded(figures) + score_decisions(decided, labels, classes, positive)


def score_recommender(
    spec: ModelSpec,
    parameters: Int32s,
    shards: Sequence[Shard],
    unlisted: int = 0,
    on_progress: Callable[[float], None] = lambda _: None,
) -> tuple[Score, tuple[Metric, ...]]:
    """As `score_model`, with the share of the held-out items that are among the first TOP.

    unlisted: further held-out items, which count as misses. Raises as `evaluate`.
    """
    family, step = family_of(spec), max(1, CELLS_MAX // spec.layers[0])
    scores, hits = [], 0
    for shard in shards:
        scores.append(evaluate(spec, parameters, shard))
        for start in range(0, len(shard.labels), step):
            part = shard.select(slice(start, start + step))
            hits += count_hits(
                part.features, family.outputs(parameters, part.features), part.labels
            )
        on_progress(len(scores) / len(shards))
    score = add_scores(scores)
    right = {HIT_RATE: hits, "accuracy": score.correct}
    return score, _rounded({k: _FINE_ONE * n // (score.rows + unlisted) for k, n in right.items()})


def score_decisions(
    decided: Int64s, labels: Int64s, classes: int, positive: PositiveClass | None
) -> tuple[Metric, ...]:
    """The metrics of `score_model` that follow from the decisions alone, but for `accuracy`."""
    figures = {} if positive is None else _decision_figures(decided, labels, positive)
    if positive is None or positive.threshold is None:
        figures["f1"] = _f1(decided.astype(np.int32), labels, classes)
    return _rounded(figures)


def add_scores(scores: Sequence[Score]) -> Score:
    """The score on the rows of several shards."""
    return Score(
        sum(score.loss for score in scores),
        sum(score.correct for score in scores),
        sum(score.rows for score in scores),
    )


def _regression_figures(
    predicted: Int32s, labels: Int32s, scale: Fraction
) -> dict[str, int | None]:
    """predicted, labels: (rows,), 24 fractional bits."""
    both, rows = np.stack([predicted, labels]), len(labels)
    (pp, py), (_, yy) = inner_products(both, both)
    error = pp - 2 * py + yy
    spread = rows * yy - int(labels.sum(dtype=np.int64)) ** 2
    return {
        "rmse": isqrt(error * (scale * _FINE_ONE / ONE) ** 2 // rows),
        "r2": _FINE_ONE - _FINE_ONE * rows * error // spread if spread else None,
    }


def _decision_figures(
    decided: Int64s, labels: Int64s, positive: PositiveClass
) -> dict[str, int | None]:
    is_said, is_real = decided == positive.place, labels == positive.place
    hits, said, real = (int(rows.sum()) for rows in (is_said & is_real, is_said, is_real))
    shares = {"precision": (hits, said), "recall": (hits, real)}
    shares["positive_f1"] = 2 * hits, said + real
    if positive.threshold is not None:
        shares = {"decided_accuracy": (int((decided == labels).sum()), len(labels))} | shares
    return {name: _FINE_ONE * part // whole for name, (part, whole) in shares.items() if whole}


def _f1(predicted: Int32s, labels: Int64s, classes: int) -> int | None:
    hits, said, real = (
        np.bincount(numbers, minlength=classes).tolist()
        for numbers in (labels[predicted == labels], predicted, labels)
    )
    counted = (1,) if classes == 2 else range(classes)
    return _mean(
        [2 * _FINE_ONE * hits[k] // (said[k] + real[k]) for k in counted if said[k] + real[k]]
    )


def _auc(ranks: Int32s, labels: Int64s) -> int | None:
    """ranks: (rows, classes), higher where a class is more probable."""
    classes = ranks.shape[1]
    counted = (1,) if classes == 2 else range(classes)
    present = [k for k in counted if 0 < np.count_nonzero(labels == k) < len(labels)]
    return _mean([_share_in_order(ranks[:, k], labels == k) for k in present])


def _share_in_order(ranks: Int32s, is_positive: npt.NDArray[np.bool_]) -> int:
    """Of all pairs of a positive and a negative row. A tie counts half (Mann-Whitney U)."""
    positives, negatives = np.sort(ranks[is_positive]), np.sort(ranks[~is_positive])
    below = negatives.searchsorted(positives, "left").sum(dtype=np.int64)
    not_above = negatives.searchsorted(positives, "right").sum(dtype=np.int64)
    return _FINE_ONE * int(below + not_above) // (2 * len(positives) * len(negatives))


def log_odds(z: Int32s, place: int) -> Int32s:
    """ln(p / (1 - p)) of one class, halved so that it fits; z: (rows, classes); result: (rows,).

    It orders rows as p does. But near 0 and 1, the p of many rows would be rounded to one value.
    """
    others = np.delete(z, place, axis=1).astype(np.int64)
    top = others.max(axis=1)
    total = exact.exp_negative(top[:, np.newaxis] - others).sum(axis=1)
    return saturate((z[:, place] - top - exact.ln(total)) >> 1)


def _mean(figures: Sequence[int]) -> int | None:
    return sum(figures) // len(figures) if figures else None


def _rounded(figures: Mapping[str, int | None]) -> tuple[Metric, ...]:
    metrics = (
        Metric(name, (figure * METRIC_ONE + _FINE_ONE // 2) // _FINE_ONE)
        for name, figure in figures.items()
        if figure is not None
    )
    return tuple(metric for metric in metrics if abs(metric.value) <= METRIC_MAX)

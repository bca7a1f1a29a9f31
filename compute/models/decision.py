"""From the logits of a classifier to its probabilities and its decision.

Predictions, scores, fairness tallies and agents all decide here. Every machine gets the same.
"""

from dataclasses import dataclass

import numpy as np

from compute.exact.arithmetic import exp_negative
from compute.exact.quantize import Float64s, Int32s, Int64s


@dataclass(frozen=True, slots=True)
class PositiveClass:
    """The class that a model is meant to find."""

    place: int
    """Among the classes, from 0."""
    threshold: float | None = None
    """It is chosen if its probability is at least this. None: if it is the likeliest."""


def choose_classes(logits: Int32s, positive: PositiveClass | None = None) -> Int64s:
    """The place of each row's class. logits: (rows, classes).

    Below a threshold, it is the likeliest of the other classes. Of equal ones, the first wins.
    """
    if positive is None or positive.threshold is None:
        return np.asarray(logits.argmax(axis=1))
    others = np.delete(logits, positive.place, axis=1).argmax(axis=1)
    is_positive = softmax(logits)[:, positive.place] >= positive.threshold
    return np.where(is_positive, positive.place, others + (others >= positive.place))


def softmax(logits: Int32s) -> Float64s:
    """Probabilities from logits with 24 fractional bits; both (rows, classes).

    The powers are integers, so only the last division rounds, and IEEE 754 says how.
    """
    wide = logits.astype(np.int64)
    powers = exp_negative(wide.max(axis=1, keepdims=True) - wide)
    probabilities: Float64s = powers / powers.sum(axis=1, keepdims=True)
    return probabilities

"""Logistic regression for two classes: the probability of class 1 is σ(f(x)), with f of eq. (5).

σ(f) is the softmax of the two logits (0, f) at class 1. So the loss, its gradient and the exact
evaluation are those of all other models.
"""

import numpy as np
import numpy.typing as npt


def class_logits[Scalar: (np.float32, np.int32)](f: npt.NDArray[Scalar]) -> npt.NDArray[Scalar]:
    """The logits of both classes; f: (…, rows, 1), result: (…, rows, 2)."""
    return np.concatenate([np.zeros_like(f), f], axis=-1)

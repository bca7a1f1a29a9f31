"""Turns features into scores, and scores into probabilities.

Sums are made in float64. A product of two float32 is exact there and never subnormal, so a tiny
coefficient of a huge feature counts, and takes no longer than any other.
"""

from typing import Final, Literal, TypeAlias

import numpy as np

from compute.exact.compiling import compiled
from compute.exact.graph import floats
from compute.exact.graph.calls import Call
from compute.exact.graph.casting import cast
from compute.exact.graph.form import Tensor
from compute.exact.graph.meter import CALL_WORK, PRODUCT_WORK, VALUE_WORK, check

Transform: TypeAlias = Literal["NONE", "SOFTMAX", "LOGISTIC"]

_TERM_WORK: Final = 16


def as_samples(x: Tensor) -> Tensor:
    """Give features the shape (hidden axis, samples, features)."""
    check(x.ndim in (2, 3), "the features must have one or two axes")
    return x if x.ndim == 3 else x[:, None]


def as_matrix(x: Tensor, dtype: type) -> Tensor:
    """Stack the samples of all rows, in the only layout for which the loops are compiled."""
    matrix: Tensor = np.ascontiguousarray(x, dtype).reshape(len(x) * x.shape[1], x.shape[2])
    return matrix if matrix.flags.carray else matrix.copy()


def check_transform(name: Transform, targets: int) -> None:
    """ONNX Runtime does not transform a single value as ONNX says."""
    check(name == "NONE" or targets > 1, f"{name} does not run for a single target")


def transform(call: Call, name: Transform, scores: Tensor) -> Tensor:
    """Apply a `post_transform` in float32."""
    call.make(scores.shape[1:], 4, PRODUCT_WORK)
    scores = scores.astype(np.float32, copy=False)
    if name == "SOFTMAX":
        return floats.softmax(call, scores, -1)
    return floats.apply(call, "sigmoid", scores) if name == "LOGISTIC" else scores


def best_labels(call: Call, labels: Tensor, scores: Tensor) -> Tensor:
    """Choose the first class with the highest score."""
    call.make_like(scores)
    call.make(scores.shape[1:-1], 16, floats.LINE_WORK)
    best: Tensor = labels[scores.argmax(axis=-1)]
    return best


class Vectors:
    """Coefficients or support vectors, which each sample is compared with."""

    def __init__(self, call: Call, values: Tensor, count: int) -> None:
        """values: so many vectors of float32, one after the other."""
        check(count > 0 and values.size and not values.size % count, "the coefficients do not fit")
        call.make((values.size,), 12, 4 * VALUE_WORK)
        call.spend(20 * CALL_WORK)
        check(np.isfinite(values).all(), "a coefficient is not finite")
        self._columns = values.reshape(count, -1).T.astype(np.float64, order="C")

    def products(self, call: Call, x: Tensor) -> Tensor:
        """Calculate the dot products with samples, which are rounded to float32 first."""
        samples, sums = self._begin(call, x)
        if call.loops.IS_COMPILED:
            _add_products(samples, self._columns, sums)
        else:
            sums = call.loops.matmul_doubles(samples[None].astype(np.float64), self._columns[None])
        return sums.reshape(*x.shape[:2], sums.shape[-1])

    def distances(self, call: Call, x: Tensor) -> Tensor:
        """Calculate the squared distances, likewise."""
        samples, sums = self._begin(call, x)
        if call.loops.IS_COMPILED:
            _add_distances(samples, self._columns, sums)
        else:
            for values, column in zip(samples.T, self._columns, strict=True):
                sums += np.square(values[:, None] - column)
        return sums.reshape(*x.shape[:2], sums.shape[-1])

    def _begin(self, call: Call, x: Tensor) -> tuple[Tensor, Tensor]:
        features, count = self._columns.shape
        check(x.shape[2] == features, f"the model takes {features:,} features")
        call.make(x.shape[1:], 12, 2 * PRODUCT_WORK + _TERM_WORK * count)
        call.make((x.shape[1], count), 24, 2 * PRODUCT_WORK)
        call.spend(4 * CALL_WORK)
        samples = as_matrix(cast(x, np.float32), np.float32)
        return samples, np.zeros((len(samples), count))


@compiled
def _add_products(x: Tensor, columns: Tensor, sums: Tensor) -> None:
    """Most counts of words are zero. Leaving them out changes no bit, as the columns are finite."""
    for sample in range(len(x)):
        for feature in range(len(columns)):
            value = x[sample, feature]
            if value != 0:
                for vector in range(columns.shape[1]):
                    sums[sample, vector] += value * columns[feature, vector]


@compiled
def _add_distances(x: Tensor, columns: Tensor, sums: Tensor) -> None:
    for sample in range(len(x)):
        for feature in range(len(columns)):
            value = x[sample, feature]
            for vector in range(columns.shape[1]):
                difference = value - columns[feature, vector]
                sums[sample, vector] += difference * difference

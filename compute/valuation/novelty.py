"""Takes out of each part what contributors could copy from the previous round.

All updates of a round are published at its end. A contributor without data could submit the best of
them again, and it would often still help. So only the component of a part that is orthogonal to all
published updates counts as new work.

The projection is a ridge regression of the parts on the published vectors, in integers. Each vector
has its own ridge, relative to its own length. So a very long vector cannot hide the others.
"""

from collections.abc import Sequence
from itertools import pairwise
from typing import Any, Final

import numpy as np

from compute.exact.arithmetic import affine, limbs_of
from compute.exact.products import Integers, inner_products
from compute.exact.quantize import FRACTION_BITS, INT32_MAX, INT32_MIN, Int32s, saturate

RIDGE_SHIFT: Final = 12
"""The ridge of a vector is its squared length / 2^12."""
_PRECISION_BITS: Final = 128
_COLUMNS: Final = 1 << 16
"""Number of components that are in memory as limbs. It does not change the result."""


def published_directions(updates: Sequence[Int32s], models: Sequence[Int32s]) -> list[Int32s]:
    """The updates of the previous round, and the changes between earlier models, newest first."""
    changes = [saturate(new.astype(np.int64) - old) for new, old in pairwise(models)]
    return [*updates, *changes]


def remove_known(parts: Sequence[Int32s], known: Sequence[Int32s]) -> list[Int32s]:
    """Each part minus its projection on the span of the known vectors; int32 of equal shape."""
    directions = [vector for vector in known if vector.any()]
    if not directions or not parts:
        return list(parts)
    span, found = np.stack(directions), np.stack(parts)
    coefficients = limbs_of(solve_ridge(inner_products(span, span), inner_products(span, found)))
    nothing = np.zeros(len(found), np.int32)
    for start in range(0, found.shape[1], _COLUMNS):
        columns = slice(start, start + _COLUMNS)
        projection = affine(span[:, columns].T, coefficients, nothing)
        found[:, columns] = saturate(found[:, columns].astype(np.int64) - projection.T)
    return list(found)


def solve_ridge(gram: Integers, targets: Integers) -> Int32s:
    """The transposed X that solves (G + ridge) X = T, by Gauss-Jordan elimination in fixed point.

    gram: (m, m), with a positive diagonal; targets: (m, n); result: (n, m), 24 fractional bits.
    """
    count = len(gram)
    rows: Any = np.concatenate([gram, targets], axis=1) << _PRECISION_BITS
    for k in range(count):
        rows[k, k] += rows[k, k] >> RIDGE_SHIFT
    for k in range(count):
        pivot = (rows[k, k:] << _PRECISION_BITS) // rows[k, k]
        factors = rows[:, k].copy()
        factors[k] = 0
        rows[:, k:] -= np.outer(factors, pivot) >> _PRECISION_BITS
        rows[k, k:] = pivot
    found = rows[:, count:].T >> (_PRECISION_BITS - FRACTION_BITS)
    clipped: Int32s = np.clip(found, INT32_MIN, INT32_MAX).astype(np.int32)
    return clipped

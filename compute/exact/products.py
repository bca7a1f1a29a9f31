"""Exact inner products of long int32 vectors, with the speed of float64 BLAS.

Two vectors of d int32 have an inner product of up to 2^62 d. It is calculated block by block. In a
block, all partial sums are exact if the squared length of each vector is below 2^53: by Cauchy and
Schwarz, no partial sum of products is larger than that. This holds for usual updates. The computed
lengths prove it, because rounding never moves a sum from above 2^53 to below. In any other block,
each value is split into two limbs of 16 bits first.
"""

from typing import Any, Final

import numpy as np
import numpy.typing as npt

from compute.exact.arithmetic import limbs_of
from compute.exact.quantize import Float64s, Int32s, Int64s

Integers = npt.NDArray[np.object_]
"""An array of Python integers of any size."""
BLOCK_COLUMNS: Final = 2048
"""Blocks of 100 vectors fit in the cache. The result does not depend on this number."""
_EXACT_MAX: Final = float(1 << 53)
_WORD_BITS: Final = 32


def inner_products(a: Int32s, b: Int32s) -> Integers:
    """a·bᵀ, exact; a: (m, d), b: (k, d), d <= 2^24; result: (m, k)."""
    # Sums of words of 32 bits, and of products of limbs. With d <= 2^24 they stay below 2^57.
    high, middle, low = (np.zeros((len(a), len(b)), np.int64) for _ in range(3))
    for start in range(0, a.shape[1], BLOCK_COLUMNS):
        left = a[:, start : start + BLOCK_COLUMNS]
        right = left if b is a else b[:, start : start + BLOCK_COLUMNS]
        whole = _multiply_whole(left, right)
        if whole is not None:
            high += whole >> _WORD_BITS
            low += whole & ((1 << _WORD_BITS) - 1)
            continue
        a_high, a_low = limbs_of(left)
        b_high, b_low = (a_high, a_low) if b is a else limbs_of(right)
        crossed = (a_high @ b_low.T).astype(np.int64)
        high += (a_high @ b_high.T).astype(np.int64)
        middle += crossed + (crossed.T if b is a else (a_low @ b_high.T).astype(np.int64))
        low += (a_low @ b_low.T).astype(np.int64)
    found: Any = high.astype(object)
    result: Integers = (((found << 16) + middle) << 16) + low
    return result


def weighted_sums(coefficients: Int64s, rows: Int32s) -> Int64s:
    """coefficients · rows, exact; coefficients: (m, n), rows: (n, d), result: (m, d), below 2^62.

    The absolute values in a row of coefficients must add up to less than 2^37.
    """
    factors = coefficients.astype(np.float64)
    high, low = ((factors @ limb).astype(np.int64) for limb in limbs_of(rows))
    return (high << 16) + low


def _multiply_whole(a: Int32s, b: Int32s) -> Int64s | None:
    """a·bᵀ in one product of float64 matrices, or None if it may not be exact."""
    left = a.astype(np.float64)
    if a is b:
        products: Float64s = left @ left.T
        is_exact = bool(products.diagonal().max() < _EXACT_MAX)
    else:
        right = b.astype(np.float64)
        products = left @ right.T
        is_exact = max(_longest(left), _longest(right)) < _EXACT_MAX
    return products.astype(np.int64) if is_exact else None


def _longest(rows: Float64s) -> float:
    """Largest squared length of a row."""
    return float(np.einsum("ij,ij->i", rows, rows).max())

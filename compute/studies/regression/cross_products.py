"""XᵀX in exact integers, so that a total depends on the pooled rows and not on their sites.

In floats it would lose twice the digits that nearly collinear columns cost. The RᵀR of a site's QR
decomposition would keep them, but a total of two such products can be split into its factors.
"""

import math
from typing import Final

import numpy as np

from compute.exact.quantize import Float64s
from compute.studies.regression.newton import FRACTION_BITS

_POINT: Final = 60
"""Each value is rounded to so many bits behind the point. Columns are standardised."""
_LIMB_BITS: Final = 22
"""With the sign."""
_BLOCK_ROWS: Final = 2048
"""So many products of two limbs add up to at most 2^53, which a float64 holds."""
_ROWS_MAX: Final = 1 << 20
"""So many add up within an int64."""


def cross_products(x: Float64s) -> list[int]:
    """The lower triangle of XᵀX, with `FRACTION_BITS`. x: (rows, width), finite."""
    if len(x) > _ROWS_MAX:
        halves = map(cross_products, np.array_split(x, 2))
        return [*map(sum, zip(*halves, strict=True))]
    width, largest = x.shape[1], max(x.max(initial=0), -x.min(initial=0))
    limbs = (math.ceil(largest).bit_length() + _POINT) // _LIMB_BITS + 1
    products = np.zeros((limbs * width, limbs * width), np.int64)
    for start in range(0, len(x), _BLOCK_ROWS):
        block = _split_limbs(x[start : start + _BLOCK_ROWS], limbs)
        products += (block @ block.T).astype(np.int64)
    rows, columns = np.tril_indices(width)
    total = np.zeros(len(rows), object)
    for left, right in np.ndindex(limbs, limbs):
        part = products[left * width + rows, right * width + columns].astype(object)
        total += part << (left + right) * _LIMB_BITS + FRACTION_BITS - 2 * _POINT
    return [*total]


def _split_limbs(x: Float64s, limbs: int) -> Float64s:
    """Returns (limbs × width, rows), with the lowest limbs first."""
    rest = np.multiply(x.T, 2.0 ** (_POINT - (limbs - 1) * _LIMB_BITS), order="C")
    split = np.empty((limbs, *rest.shape))
    for limb in split[::-1]:
        rest -= np.rint(rest, out=limb)
        rest *= 1 << _LIMB_BITS
    return split.reshape(-1, len(x))

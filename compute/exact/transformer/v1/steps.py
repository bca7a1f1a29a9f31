"""Each step of a pass of version 1.

Unless a step says otherwise, it takes a contiguous matrix with one row for each token, may
overwrite it, and gives rounded rows.
"""

from typing import Final

import numpy as np
import numpy.typing as npt

from compute.exact.quantize import Float32s, Float64s
from compute.exact.transformer.architecture import BOUND_MIN
from compute.exact.transformer.functions import EXP, TWO_PI, exp, tabulate

Shorts = npt.NDArray[np.int16]
BITS: Final = 20
"""A rounded row holds integers of at most 2^BITS, times one power of two."""
SHORT_MAX: Final = (1 << 15) - 1
"""A short row holds integers of at most this size, times one unit."""
SPAN: Final = 128
SPAN_NORM_MAX: Final = 46_330
"""Euclidean norm of each SPAN integers of a short row, before they are rounded. Rounding adds less
than 6, so it stays below √2^31. By Cauchy and Schwarz, all sums over a span then fit into int32."""


def _normal_cdf(x: Float64s) -> Float64s:
    term, total, square = x, x, x * x
    for n in range(3, 240, 2):
        term = term * square / n
        total = total + term
    result: Float64s = 0.5 + total * exp(-square / 2) / np.sqrt(TWO_PI)
    return result


NORMAL_CDF: Final = tabulate(_normal_cdf, -7, 7)
SIGMOID: Final = tabulate(lambda x: 1 / (1 + exp(-x)), -25, 25)


def weight_bits(length: int) -> int:
    """The bits that a row of weights keeps, so that its product with a rounded row is exact."""
    return min(BITS, 53 - BITS - (length - 1).bit_length())


def bounds(x: Float64s) -> Float64s:
    """For each row, the lowest power of two above all its absolute values: (rows,)."""
    top = np.maximum(x.max(-1, initial=BOUND_MIN), -x.min(-1))
    result: Float64s = np.ldexp(1.0, np.frexp(top)[1])
    return result


def round_rows(x: Float64s, bits: int = BITS) -> Float64s:
    """Round each row to multiples of its bound / 2^bits, ties to even."""
    # The last bit of this number is that multiple, so the addition rounds.
    shift = bounds(x)[..., np.newaxis] * (3 << (51 - bits))
    x += shift
    x -= shift
    return x


def shorten(x: Float64s) -> tuple[Shorts, Float64s]:
    """Rounded rows as 16-bit integers, as large as they may be, and the unit of each row.

    It leaves x as it is.
    """
    top = np.abs(x).max(-1, initial=BOUND_MIN)
    spans = np.add.reduceat(x * x, range(0, x.shape[-1], SPAN), axis=-1)
    squares = spans.max(-1, initial=BOUND_MIN * BOUND_MIN)
    factors = np.minimum(SHORT_MAX / top, SPAN_NORM_MAX / np.sqrt(squares))
    return np.rint(x * factors[:, np.newaxis]).astype(np.int16), 1 / factors


def multiply_short(x: Float64s, weights: Float64s, units: Float64s, bias: Float64s) -> Float64s:
    """x · weightsᵀ + bias, after x was shortened. The sums are exact, and are not rounded."""
    shorts, x_units = shorten(x)
    y = shorts.astype(np.float64) @ weights.T
    y *= x_units[:, np.newaxis]
    y *= units
    y += bias
    return y


def layer_norm(x: Float64s, gain: Float64s, bias: Float64s, epsilon: float) -> Float64s:
    x = round_rows(x)
    mean = x.sum(-1) / x.shape[-1]
    variance = np.maximum(np.vecdot(x, x) / x.shape[-1] - mean * mean, 0.0)
    x -= mean[:, np.newaxis]
    x *= (1 / np.sqrt(variance + epsilon))[:, np.newaxis]
    x *= gain
    x += bias
    return round_rows(x)


def rms_norm(x: Float64s, gain: Float64s, epsilon: float) -> Float64s:
    """It leaves x as it is."""
    y = round_rows(x.copy())
    factor = 1 / np.sqrt(np.vecdot(y, y) / x.shape[-1] + epsilon)
    np.multiply(x, factor[:, np.newaxis], out=y)
    y *= gain
    return round_rows(y)


def gelu(x: Float64s) -> Float64s:
    x *= NORMAL_CDF.at(x)
    return round_rows(x)


def swiglu(x: Float64s) -> Float64s:
    """SiLU of the first half of each row, times its second half."""
    gate, up = np.split(x, 2, axis=-1)
    y = SIGMOID.at(gate)
    y *= gate
    y *= up
    return round_rows(y)


def rotate(x: Float64s, heads: int, cos: Float64s, sin: Float64s) -> None:
    """Turn the first heads of each token in place, without rounding.

    x: (tokens, all heads, head width); cos, sin: (tokens, head width / 2).
    """
    a, b = np.split(x[:, :heads], 2, axis=-1)
    cos, sin = cos[:, np.newaxis], sin[:, np.newaxis]
    a[:], b[:] = a * cos - b * sin, b * cos + a * sin


def softmax(x: Float64s, factor: float, scales: Float64s, seen: int) -> Float64s:
    """Overwrite x with the rounded rows of exp((x - max) · factor) · scales. Gives the sums of
    these exponentials, by which the caller divides.

    x: (groups, heads, queries, keys); scales: (groups, keys); result: (groups, heads, queries).
    seen: the keys that the first query sees. Each further query sees one more.
    """
    queries, keys = x.shape[-2:]
    if seen < keys:
        np.copyto(x, -np.inf, where=np.arange(keys) >= seen + np.arange(queries)[:, np.newaxis])
    x -= x.max(-1, keepdims=True)
    x *= factor
    weights = EXP.at(x)
    round_rows(np.multiply(weights, scales[:, np.newaxis, np.newaxis], out=x))
    totals: Float64s = weights.sum(-1)
    return totals


def attend_last(x: Float64s, keys: Float32s, values: Float32s, scales: Float32s, seen: int) -> None:
    """`layers.attend` for one token, which sees so many of a cache. x: (groups, heads, width)."""
    weights, factor = x @ keys[:, :seen].mT, 1 / np.sqrt(x.shape[-1])
    totals = softmax(weights[:, :, np.newaxis], factor, scales[:, :seen].astype(np.float64), seen)
    x[:] = weights @ values[:, :seen] * (1 / totals)

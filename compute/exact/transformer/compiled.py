"""The steps of `reference`, compiled by Numba for this processor. They give the same bits.

They pass over a row while it is in the cache, and keep weights in 16 or 32 bits. That loses
nothing, because rounding only takes bits away from a bfloat16 or a float32.
"""

from collections.abc import Callable
from typing import Any, Final, TypeVar

import numpy as np
import numpy.typing as npt

from compute.exact.compiling import compiled
from compute.exact.quantize import Float32s, Float64s
from compute.exact.transformer import compiled_short
from compute.exact.transformer.architecture import BITS, BOUND_MIN
from compute.exact.transformer.functions import EXP, NORMAL_CDF, SIGMOID, STEPS, LookupTable

_F = TypeVar("_F", bound=Callable[..., Any])
Words = npt.NDArray[np.int16 | np.int32]
"""The bits of bfloat16 or of float32 values."""
_Four = tuple[float, float, float, float]
FEW_TOKENS: Final = 40
"""For more, it pays to convert the weights for BLAS. The result does not depend on this number."""
_EXPONENT: Final = 0x7FF << 52
_WEIGHT_BITS: Final = ~(7 << 60)
"""The exponent of a float64 has three more bits."""
_LIFT: Final = float(1 << (1023 - 127) // 2)
"""Its square makes up for the other bias of that exponent. With one factor before a product and one
after it, nothing overflows or becomes subnormal."""
shorten = compiled_short.shorten
store_short = compiled_short.store_short
multiply_short = compiled_short.multiply_short


def _any_order(function: _F) -> _F:
    """Only for exact sums and maxima: the compiler may reorder and fuse the operations."""
    return compiled(function, fastmath=True)


def round_rows(x: Float64s, bits: int = BITS) -> Float64s:
    return _round_rows(x, bits)


def store(weights: Float64s) -> Words:
    words = weights.astype(np.float32).view(np.int32)
    return words if np.bitwise_or.reduce(words, None) & 0xFFFF else (words >> 16).astype(np.int16)


def multiply(x: Float64s, weights: Words, out: Float64s) -> None:
    if len(x) <= FEW_TOKENS:
        product = _multiply_one if len(x) == 1 else _multiply_few
        np.multiply(product(x * _LIFT, weights), _LIFT, out=out)
    else:
        np.matmul(x, _widen(weights, np.empty(weights.shape)).T, out=out)


def gelu(x: Float64s) -> Float64s:
    return _gelu(x, NORMAL_CDF)


def swiglu(x: Float64s) -> Float64s:
    return _swiglu(x, SIGMOID, np.empty((len(x), x.shape[1] // 2)))


def softmax(x: Float64s, factor: float, scales: Float64s, seen: int) -> Float64s:
    return _softmax(x, factor, np.ascontiguousarray(scales), seen, EXP)


def attend_last(x: Float64s, keys: Float32s, values: Float32s, scales: Float32s, seen: int) -> None:
    _attend_last(x, keys, values, scales[:, :seen].astype(np.float64), *EXP)


@compiled
def bounds(x: Float64s) -> Float64s:
    found = np.empty(len(x))
    for token in range(len(x)):
        found[token] = _bound(x[token])
    return found


@compiled
def layer_norm(x: Float64s, gain: Float64s, bias: Float64s, epsilon: float) -> Float64s:
    for token in range(len(x)):
        row = x[token]
        _round(row, BITS)
        mean = _sum(row) / len(row)
        factor = 1 / np.sqrt(max(_sum_squares(row) / len(row) - mean * mean, 0.0) + epsilon)
        for i in range(len(row)):
            row[i] = (row[i] - mean) * factor * gain[i] + bias[i]
        _round(row, BITS)
    return x


@compiled
def rms_norm(x: Float64s, gain: Float64s, epsilon: float) -> Float64s:
    y = x.copy()
    for token in range(len(x)):
        given, row = x[token], y[token]
        _round(row, BITS)
        factor = 1 / np.sqrt(_sum_squares(row) / len(row) + epsilon)
        for i in range(len(row)):
            row[i] = given[i] * factor * gain[i]
        _round(row, BITS)
    return y


@compiled
def rotate(x: Float64s, heads: int, cos: Float64s, sin: Float64s) -> None:
    half = x.shape[2] // 2
    for token in range(len(x)):
        c, s = cos[token], sin[token]
        for head in range(heads):
            a, b = x[token, head, :half], x[token, head, half:]
            for i in range(half):
                a[i], b[i] = a[i] * c[i] - b[i] * s[i], b[i] * c[i] + a[i] * s[i]


@compiled
def _round_rows(x: Float64s, bits: int) -> Float64s:
    for token in range(len(x)):
        _round(x[token], bits)
    return x


@compiled
def _gelu(x: Float64s, table: LookupTable) -> Float64s:
    for token in range(len(x)):
        row = x[token]
        for i in range(len(row)):
            row[i] *= table.values[_place(row[i], table.low, table.high)]
        _round(row, BITS)
    return x


@compiled
def _swiglu(x: Float64s, table: LookupTable, y: Float64s) -> Float64s:
    half = y.shape[1]
    for token in range(len(x)):
        gate, up, row = x[token, :half], x[token, half:], y[token]
        for i in range(half):
            row[i] = table.values[_place(gate[i], table.low, table.high)] * gate[i] * up[i]
        _round(row, BITS)
    return y


@compiled
def _softmax(
    x: Float64s, factor: float, scales: Float64s, seen: int, table: LookupTable
) -> Float64s:
    totals = np.empty(x.shape[:3])
    for group, head, query in np.ndindex(totals.shape):
        whole, scale = x[group, head, query], scales[group]
        row = whole[: seen + query]
        top, total = _largest(row), 0.0
        for i in range(len(row)):
            weight = table.values[_place((row[i] - top) * factor, table.low, table.high)]
            row[i] = weight * scale[i]
            total += weight
        _round(row, BITS)
        whole[len(row) :] = 0.0
        totals[group, head, query] = total
    return totals


@compiled
def _attend_last(
    x: Float64s, keys: Float32s, values: Float32s, scales: Float64s, *exp: Any
) -> None:
    """exp: the fields of its table. Numba is slow to take a named tuple from Python."""
    (groups, heads, width), seen = x.shape, scales.shape[1]
    for group in range(groups):
        weights = _multiply_few(x[group] * _LIFT, keys[group][:seen].view(np.int32)) * _LIFT
        shaped = weights.reshape(1, heads, 1, seen)
        totals = _softmax(shaped, 1 / np.sqrt(width), scales[group:], seen, LookupTable(*exp))
        mixed = _mix(weights, values[group][:seen])
        for head, i in np.ndindex(heads, width):
            x[group, head, i] = mixed[head, i] * (1 / totals[0, head, 0])


@_any_order
def _mix(weights: Float64s, values: Float32s) -> Float64s:
    y = np.zeros((len(weights), values.shape[1]))
    for token in range(len(values)):
        for head in range(len(y)):
            weight = weights[head, token]
            for i in range(y.shape[1]):
                y[head, i] += weight * values[token, i]
    return y


@compiled
def _place(value: float, low: float, high: float) -> np.uint32:
    return np.uint32(np.int32(min(max(value, low), high) * STEPS + (0.5 - low * STEPS)))


@compiled
def _round(row: Float64s, bits: int) -> None:
    shift = _bound(row) * (3 << (51 - bits))
    for i in range(len(row)):
        row[i] = (row[i] + shift) - shift


@compiled
def _bound(row: Float64s) -> float:
    """It compares bits: the compiler uses vectors for a maximum of integers, but not of floats."""
    top = np.float64(BOUND_MIN).view(np.int64)
    for i in range(len(row)):
        top = max(top, np.float64(row[i]).view(np.int64) & _EXPONENT)
    return 2 * float(np.int64(top).view(np.float64))


@_any_order
def _largest(row: Float64s) -> float:
    top: float = row[0]
    for i in range(len(row)):
        top = max(top, row[i])
    return top


@_any_order
def _sum(row: Float64s) -> float:
    total = 0.0
    for i in range(len(row)):
        total += row[i]
    return total


@_any_order
def _sum_squares(row: Float64s) -> float:
    total = 0.0
    for i in range(len(row)):
        total += row[i] * row[i]
    return total


@_any_order
def _multiply_one(x: Float64s, weights: Words) -> Float64s:
    """The memory is the limit, and it delivers more if two places are read in turns."""
    y, half = np.empty((len(x), len(weights))), len(weights) // 2
    for first in range(len(weights) - half):
        a, b = weights[first], weights[first + half]
        row, sum_a, sum_b = x[0], 0.0, 0.0
        for i in range(len(row)):
            sum_a += row[i] * _shrunk(a[i], weights)
            sum_b += row[i] * _shrunk(b[i], weights)
        y[0, first], y[0, first + half] = sum_a, sum_b
    return y


@_any_order
def _multiply_few(x: Float64s, weights: Words) -> Float64s:
    """Four tokens by four outputs at a time, so that each value that is read serves four sums."""
    y = np.empty((len(x), len(weights)))
    for first in range((len(weights) + 3) // 4):
        outputs = _quarters(first, len(weights))
        a, b = weights[outputs[0]], weights[outputs[1]]
        c, d = weights[outputs[2]], weights[outputs[3]]
        for token in range((len(x) + 3) // 4):
            t0, t1, t2, t3 = _quarters(token, len(x))
            x0, x1, x2, x3 = x[t0], x[t1], x[t2], x[t3]
            y0 = y1 = y2 = y3 = (0.0, 0.0, 0.0, 0.0)
            for i in range(len(a)):
                w = _shrunk(a[i], a), _shrunk(b[i], b), _shrunk(c[i], c), _shrunk(d[i], d)
                y0, y1 = _add_times(y0, x0[i], w), _add_times(y1, x1[i], w)
                y2, y3 = _add_times(y2, x2[i], w), _add_times(y3, x3[i], w)
            for n in range(4):
                at = outputs[n]
                y[t0, at], y[t1, at], y[t2, at], y[t3, at] = y0[n], y1[n], y2[n], y3[n]
    return y


@compiled
def _quarters(first: int, count: int) -> tuple[int, int, int, int]:
    """A row of each quarter. Unless four divides the count, the quarters overlap."""
    return first, first + count // 4, first + count // 2, first + 3 * count // 4


@_any_order
def _add_times(sums: _Four, x: float, w: _Four) -> _Four:
    return sums[0] + x * w[0], sums[1] + x * w[1], sums[2] + x * w[2], sums[3] + x * w[3]


@compiled
def _widen(weights: Words, wide: Float64s) -> Float64s:
    for output in range(len(weights)):
        words, row = weights[output], wide[output]
        for i in range(len(row)):
            row[i] = _shrunk(words[i], weights) * (_LIFT * _LIFT)
    return wide


@compiled
def _shrunk(word: int, words: Words) -> np.float64:
    """The weight / _LIFT². Moving its bits into a float64 is quicker than converting it."""
    return np.int64(np.int64(word) << (61 - np.iinfo(words.dtype).bits) & _WEIGHT_BITS).view(
        np.float64
    )

"""The functions of single values, without the C library, whose last bits differ between machines.

They are written once: the reference runs them on arrays, and the compiled kernels on vectors. Each
operation is rounded to float32, and so is each constant. Subnormal numbers are slow on many
processors, so values that tend to zero are cut off by a comparison.

`x - x` stands for a zero that hides no overflow: it is NaN unless x is finite.
"""

from typing import Any, Final, TypeAlias

import numpy as np

Values: TypeAlias = Any
"""An array of float32, a vector of compiled code, or one number that stands for all of them."""

_EXP_MIN: Final = -40.0
_LN2: Final = 0.6931471805599453
_LN2_HIGH: Final = 177 / 256
"""It has so few bits that its multiples are exact."""
_ROUNDER: Final = float((3 << 22) + 127)
"""Adding it rounds to a whole number n, and leaves the exponent field of 2^n in the lowest bits."""
_EXP_SERIES: Final = (1 / 5040, 1 / 720, 1 / 120, 1 / 24, 1 / 6, 1 / 2, 1.0, 1.0)
_LOG_SERIES: Final = (2 / 9, 2 / 7, 2 / 5, 2 / 3, 2.0)
_NORMAL_TAIL: Final = (
    -0.0936414827,
    0.350574035,
    -0.283001314,
    0.295940738,
    0.0174412159,
    0.114045843,
    0.0986409466,
)
"""A fitted P: the normal distribution's tail is exp(-x²/2) · t · P(t), with t = 1 / (1 + x/4)."""
_NORMAL_PEAK: Final = 0.3989422804014327
_GELU_LINEAR: Final = 4 * _NORMAL_PEAK
_GELU_CUBIC: Final = 0.044715 * _GELU_LINEAR
_ATANH_SERIES: Final = (2 / 15, 2 / 13, 2 / 11, *_LOG_SERIES)


def fma(a: Values, b: Values, c: Values) -> Values:
    """a × b + c with a single rounding.

    The product is exact in float64. The sum is rounded to odd there, so that rounding it again
    does no harm (Boldo and Melquiond 2008), also if the result is subnormal.
    """
    a, b, c = (np.asarray(x, np.float32).astype(np.float64) for x in (a, b, c))
    product = a * b
    total = product + c
    part = total - product
    lost = (product - (total - part)) + (c - part)
    toward_zero = total.view(np.int64) - (lost * total < 0)
    return (toward_zero | (abs(lost) > 0)).view(np.float64).astype(np.float32)


def polynomial(coefficients: tuple[float, ...], x: Values) -> Values:
    """Horner's rule, from the highest power down."""
    total = coefficients[0]
    for coefficient in coefficients[1:]:
        total = fma(total, x, coefficient)
    return total


def where(condition: Values, a: Values, b: Values) -> Values:
    return np.where(condition, a, b)


def sqrt(x: Values) -> Values:
    return np.sqrt(x)


def shift_to_exponent(x: Values) -> Values:
    """The power of two whose exponent field is in the lowest bits of x."""
    return (x.view(np.uint32) << 23).view(np.float32)


def exp(x: Values) -> Values:
    """For x ≤ 0. It is zero below -40."""
    rounded = fma(x, 1 / _LN2, _ROUNDER)
    twos = rounded - _ROUNDER
    rest = fma(twos, _LN2_HIGH - _LN2, fma(twos, -_LN2_HIGH, x))
    return where(x < _EXP_MIN, x - x, polynomial(_EXP_SERIES, rest) * shift_to_exponent(rounded))


def log(x: Values) -> Values:
    """For arrays of x ≥ 1. A loss needs just one for a row, so it is never compiled."""
    _, twos = np.frexp(x * 0.7071068)
    near_one = np.ldexp(x, -twos)
    z = (near_one - 1) / (near_one + 1)
    square, total = z * z, _LOG_SERIES[0]
    for coefficient in _LOG_SERIES[1:]:
        total = total * square + coefficient
    return z * total + twos.astype(np.float32) * _LN2


def norm_factor(variance: Values, epsilon: Values) -> Values:
    return 1.0 / sqrt(variance + epsilon) + (variance - variance)


def relu(x: Values) -> Values:
    return where(x > 0.0, x, x - x)


def relu_gradient(x: Values, g: Values) -> Values:
    return g * where(x > 0.0, 1.0, x - x)


def normal_distribution(x: Values) -> tuple[Values, Values]:
    """Its share below x, and its density at x."""
    bell = exp(-0.5 * x * x)
    t = 1.0 / fma(abs(x), 0.25, 1.0)
    tail = bell * (t * polynomial(_NORMAL_TAIL, t))
    return where(x < 0.0, tail, 1.0 - tail), bell * _NORMAL_PEAK


def gelu(x: Values) -> Values:
    share, _ = normal_distribution(x)
    return x * share


def gelu_gradient(x: Values, g: Values) -> Values:
    share, density = normal_distribution(x)
    return g * fma(x, density, share)


def sigmoid(x: Values) -> Values:
    small = exp(-abs(x))
    return where(x < 0.0, small, 1.0) / (1.0 + small)


def swiglu(gate: Values, up: Values) -> Values:
    return gate * sigmoid(gate) * up


def swiglu_gradient(gate: Values, up: Values, g: Values) -> tuple[Values, Values]:
    share = sigmoid(gate)
    return g * up * (share * fma(gate, 1.0 - share, 1.0)), g * (gate * share)


def geglu(gate: Values, up: Values) -> Values:
    """With the approximation of GELU by tanh, which Gemma was trained with."""
    return gate * sigmoid(gate * fma(gate * gate, _GELU_CUBIC, _GELU_LINEAR)) * up


def glu(gate: Values, up: Values) -> Values:
    return sigmoid(gate) * up


def soft_cap(x: Values, limit: Values) -> Values:
    """limit × tanh(x / limit)."""
    return fma(sigmoid((x + x) / limit), 2.0, -1.0) * limit


def softplus(x: Values) -> Values:
    """log(1 + exp(x))."""
    small = exp(-abs(x))
    z = small / (small + 2.0)
    return fma(z, polynomial(_ATANH_SERIES, z * z), relu(x))


def rotate(a: Values, b: Values, cos: Values, sin: Values) -> tuple[Values, Values]:
    return a * cos - b * sin, b * cos + a * sin


def cut_off(x: Values, least: float) -> Values:
    return where(abs(x) < least, 0.0, x)


def adamw(
    w: Values, m: Values, v: Values, g: Values, step: tuple[float, ...]
) -> tuple[Values, Values, Values]:
    """The next weight and moments (Loshchilov and Hutter 2019). step: an `AdamStep`."""
    clip, shrink, rate, correction = step
    g = cut_off(g * clip, 1e-15)
    m = cut_off(fma(m, 0.9, 0.1 * g), 1e-20)
    v = cut_off(fma(v, 0.999, 0.001 * g * g), 1e-35)
    return fma(w, shrink, v - v) - rate * m / fma(sqrt(v), correction, 1e-8), m, v

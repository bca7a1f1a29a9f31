"""Functions of single values, for arrays and for the vectors of compiled code alike.

They build on `float32.formulas`, but take infinities, which graphs use as masks. They keep tiny
values out of their products, because subnormal numbers can be a hundred times slower.
"""

from typing import Final

from compute.exact.float32 import formulas
from compute.exact.float32.formulas import Values, cut_off, polynomial, where

FACTOR_MIN: Final = 2.0**-40
"""A sum of products of such numbers is a multiple of 2^-126, and so is never subnormal."""
_FAR: Final = 41.0
"""From here on, `formulas.exp` gives zero."""
_NEGLIGIBLE: Final = 2.0**-30
_SERIES_MAX: Final = 0.25
_TANH_SERIES: Final = (62 / 2835, -17 / 315, 2 / 15, -1 / 3, 1.0)
_ERF_SERIES: Final = tuple(1.1283791670955126 * c for c in (1 / 216, -1 / 42, 1 / 10, -1 / 3, 1))


def factor(x: Values) -> Values:
    """What a matrix product or a convolution takes in place of x."""
    return cut_off(x, FACTOR_MIN)


def clip(x: Values, low: Values, high: Values) -> Values:
    """NaN stays, and so does the sign of a zero."""
    raised = where(x < low, low, x)
    return where(raised > high, high, raised)


def tamed(x: Values, most: float) -> Values:
    return clip(cut_off(x, _NEGLIGIBLE), -most, most)


def relu(x: Values) -> Values:
    return where(x < 0.0, 0.0, x)


def sigmoid(x: Values) -> Values:
    return formulas.sigmoid(tamed(x, _FAR))


def tanh(x: Values) -> Values:
    t = tamed(x, 10.0)
    near = x * polynomial(_TANH_SERIES, t * t)
    return where(abs(t) < _SERIES_MAX, near, 2.0 * formulas.sigmoid(t + t) - 1.0)


def erf(x: Values) -> Values:
    t = tamed(x, 5.0)
    share, _ = formulas.normal_distribution(t * 1.4142135623730951)
    return where(abs(t) < _SERIES_MAX, x * polynomial(_ERF_SERIES, t * t), 2.0 * share - 1.0)


def gelu(x: Values) -> Values:
    share, _ = formulas.normal_distribution(tamed(x, 9.0))
    return x * share


def softmax_weight(x: Values, largest: Values) -> Values:
    below = cut_off(x - largest, _NEGLIGIBLE)
    return formulas.exp(where(below < -_FAR, -_FAR, below))

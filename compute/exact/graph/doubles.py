"""Functions of float64 arrays that give the same bits on every machine.

numpy's own depend on the processor and the C library. These use only operations that IEEE 754
defines exactly: each reduces its argument, and sums a Taylor series. Their relative errors are
below 1e-14. Callers ignore numpy's warnings, and charge `FUNCTION_WORK` and 12 copies of the array.
"""

from collections.abc import Callable, Sequence
from fractions import Fraction
from functools import wraps
from math import factorial
from typing import Any, Final

import numpy as np

from compute.exact.graph.form import Tensor

FUNCTION_WORK: Final = 1_200
"""For each value."""
FUNCTION_CALLS: Final = 50
"""About so many calls of numpy, however few the values are."""
ANGLE_MAX: Final = 2.0**30
"""Larger angles have no sine here, but NaN."""

_BLOCK: Final = 1 << 13
_NEGLIGIBLE: Final = 2.0**-60
_LN_2: Final = Fraction("0.69314718055994530941723212145817656807550013436")
_HALF_PI: Final = Fraction("1.57079632679489661923132169163975144209858469969")
_EXPM1: Final = [1 / factorial(n) for n in range(1, 14)]
_ATANH: Final = [1 / (2 * n + 1) for n in range(12)]
_SIN: Final = [1 / factorial(2 * n + 1) for n in range(9)]
_COS: Final = [1 / factorial(2 * n) for n in range(9)]
_ERF_STEPS: Final = 64
_ERF_END: Final = 6


def _pieces(number: Fraction, bits: int, count: int) -> list[float]:
    """Split a constant, so that multiples of all but the last piece are exact (Cody and Waite)."""
    pieces = []
    for place in range(1, count):
        unit = Fraction(1, 1 << bits * place)
        multiple, number = divmod(number, unit)
        pieces.append(float(multiple * unit))
    return [*pieces, float(number)]


_LN_2_HIGH, _LN_2_LOW = _pieces(_LN_2, 32, 2)
_HALF_PI_PIECES: Final = _pieces(_HALF_PI, 22, 5)


def _in_blocks(function: Callable[[Tensor], Any]) -> Callable[[Tensor], Tensor]:
    """Keep the many passes of a function within the processor's cache."""

    @wraps(function)
    def calculate(x: Tensor) -> Tensor:
        y = np.array(x, np.float64, order="K")
        values = y.ravel("K")
        for start in range(0, len(values), _BLOCK):
            values[start : start + _BLOCK] = function(values[start : start + _BLOCK])
        return y

    return calculate


@_in_blocks
def exp(x: Tensor) -> Any:
    twos, rest = _split_exp(x)
    return _scaled(rest + 1, twos)


@_in_blocks
def expm1(x: Tensor) -> Any:
    twos, rest = _split_exp(x)
    return np.where(twos == 0, rest, _scaled(rest + 1, twos) - 1)


@_in_blocks
def log(x: Tensor) -> Any:
    fraction, twos = np.frexp(abs(x))
    is_low = fraction < 0.7071067811865476
    fraction, twos = fraction + fraction * is_low, twos - is_low
    s = (fraction - 1) / (fraction + 1)
    y = twos * _LN_2_HIGH + (2 * s * _series(_ATANH, s * s) + twos * _LN_2_LOW)
    y[x == np.inf], y[x == 0], y[x < 0] = np.inf, -np.inf, np.nan
    return y


@_in_blocks
def log1p(x: Tensor) -> Any:
    rounded = 1 + x
    return np.where((rounded == 1) | (x == np.inf), x, log(rounded) * (x / (rounded - 1)))


@_in_blocks
def sigmoid(x: Tensor) -> Any:
    small = exp(-abs(x))
    return np.where(x < 0, small, 1) / (1 + small)


@_in_blocks
def tanh(x: Tensor) -> Any:
    below = expm1(-2 * abs(x))
    return np.copysign(below / (below + 2), x)


@_in_blocks
def erf(x: Tensor) -> Any:
    size = np.minimum(abs(x), _ERF_END)
    steps = np.rint(np.where(size > _NEGLIGIBLE, size, 0) * _ERF_STEPS)
    rest, places = size - steps / _ERF_STEPS, steps.astype(np.intp)
    slope, tamed = np.zeros_like(x), _tamed(rest)
    for coefficients in _ERF_SERIES[:0:-1]:
        slope = slope * tamed + coefficients[places]
    return np.copysign(_ERF_SERIES[0][places] + slope * rest, x)


@_in_blocks
def sin(x: Tensor) -> Any:
    return _sine(x, 0)


@_in_blocks
def cos(x: Tensor) -> Any:
    return _sine(x, 1)


@_in_blocks
def atan(x: Tensor) -> Any:
    size = _tamed(np.minimum(abs(x), 1 / _NEGLIGIBLE))
    tangent = np.minimum(size, 1 / size)
    for _ in range(2):
        tangent /= 1 + np.sqrt(1 + tangent * tangent)
    angle = 4 * tangent * _series(_ATANH, -tangent * tangent)
    return np.where(size == 0, x, np.copysign(np.where(size > 1, np.pi / 2 - angle, angle), x))


def _tamed(x: Tensor) -> Tensor:
    """Keep subnormal numbers, which are slow, out of a series."""
    return np.where(abs(x) < _NEGLIGIBLE, 0, x)


def _series(coefficients: Sequence[float], x: Tensor) -> Tensor:
    y: Tensor = x * coefficients[-1]
    for coefficient in coefficients[-2:0:-1]:
        y += coefficient
        y *= x
    y += coefficients[0]
    return y


def _split_exp(x: Tensor) -> tuple[Tensor, Tensor]:
    """Find k and r with exp(x) = 2^k · (1 + r)."""
    x = np.minimum(np.maximum(x, -800), 800)
    twos = np.rint(np.where(abs(x) > _NEGLIGIBLE, x, 0) * 1.4426950408889634)
    rest = x - twos * _LN_2_HIGH - twos * _LN_2_LOW
    return twos.astype(np.int64), rest * _series(_EXPM1, _tamed(rest))


def _scaled(x: Tensor, twos: Tensor) -> Tensor:
    """Multiply by a power of two, which may itself be beyond float64."""
    half = twos >> 1
    for exponent in (half, twos - half):
        x = x * ((exponent + 1023) << 52).view(np.float64)
    return x


def _sine(x: Tensor, further_quarters: int) -> Tensor:
    is_near = abs(x) <= ANGLE_MAX
    rest = np.where(is_near, x, 0)
    quarters = np.rint(rest * (2 / np.pi)) + 0.0
    for piece in _HALF_PI_PIECES:
        rest -= quarters * piece
    quadrant, square = quarters.astype(np.int64) + further_quarters, -np.square(_tamed(rest))
    y = np.where(quadrant & 1, _series(_COS, square), rest * _series(_SIN, square))
    return np.where(is_near, np.where(quadrant & 2, -y, y), np.nan)


def _tabulate_erf() -> list[Tensor]:
    """Calculate its Taylor coefficients at each step. Hermite polynomials give the derivatives."""
    x = np.arange(_ERF_END * _ERF_STEPS + 1) / _ERF_STEPS
    slope, series = 1.1283791670955126 * exp(-x * x), np.ones_like(x)
    for n in range(120, 0, -1):
        series = 1 + series * 2 * x * x / (2 * n + 1)
    table = [np.where(x < _ERF_END, np.minimum(slope * x * series, 1), 1)]
    earlier, hermite = np.zeros_like(x), np.ones_like(x)
    for n in range(7):
        table.append(slope * hermite / factorial(n + 1))
        earlier, hermite = hermite, -2 * (x * hermite + n * earlier)
    return table


_ERF_SERIES: Final = _tabulate_erf()

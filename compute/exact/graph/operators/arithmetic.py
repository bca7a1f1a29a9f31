"""Arithmetic of two or more tensors, value by value. Integers wrap around."""

from collections.abc import Sequence
from functools import reduce
from typing import Final

import numpy as np

from compute.exact.graph import doubles
from compute.exact.graph.calls import Call
from compute.exact.graph.casting import cast
from compute.exact.graph.form import Tensor
from compute.exact.graph.hidden import (
    agreed,
    aligned,
    check_rows,
    joint_shape,
)
from compute.exact.graph.meter import (
    CALL_WORK,
    PRODUCT_WORK,
)
from compute.exact.graph.operands import (
    charge_functions,
    paired,
)
from compute.exact.graph.registry import (
    Flag,
    Floats,
    Numbers,
    operator,
)

_FMOD_WORK: Final = {4: 8_000, 8: 60_000}
"""By the size of a float. Its remainder is exact, and may take a step for each power of two."""
_QUICK_EXPONENTS: Final = (0.5, 1, 2, 3)
_EXPONENT_BITS: Final = 7
"""Whole exponents of this size are multiplied out, so that 10³ is exactly 1000."""


@operator("Add")
def add(call: Call, a: Numbers, b: Numbers) -> Tensor:
    y: Tensor = np.add(*paired(call, a, b))
    return y


@operator("Sub")
def sub(call: Call, a: Numbers, b: Numbers) -> Tensor:
    y: Tensor = np.subtract(*paired(call, a, b))
    return y


@operator("Mul")
def mul(call: Call, a: Numbers, b: Numbers) -> Tensor:
    y: Tensor = np.multiply(*paired(call, a, b, PRODUCT_WORK))
    return y


@operator("Div")
def div(call: Call, a: Numbers, b: Numbers) -> Tensor:
    """Integers are rounded toward zero."""
    y: Tensor
    if a.dtype.kind == "f":
        y = np.divide(*paired(call, a, b, PRODUCT_WORK))
    else:
        a, b = _divisible(call, a, b)
        y = (a - np.fmod(a, b)) // b
    return y


@operator("Mod")
def mod(call: Call, a: Numbers, b: Numbers, *, fmod: Flag = 0) -> Tensor:
    is_float = a.dtype.kind == "f"
    a, b = paired(call, a, b, _FMOD_WORK[a.itemsize]) if is_float else _divisible(call, a, b)
    y: Tensor = np.fmod(a, b) if fmod else np.remainder(a, b)
    return y


@operator("Sum")
def sum_(call: Call, *xs: Numbers) -> Tensor:
    return _fold(call, np.add, xs)


@operator("Mean")
def mean(call: Call, *xs: Floats) -> Tensor:
    y = _fold(call, np.add, xs)
    call.make_like(y, PRODUCT_WORK)
    return y / len(xs)


@operator("Min")
def min_(call: Call, *xs: Numbers) -> Tensor:
    return _with_one_zero(call, _fold(call, np.minimum, xs))


@operator("Max")
def max_(call: Call, *xs: Numbers) -> Tensor:
    return _with_one_zero(call, _fold(call, np.maximum, xs))


@operator("Pow")
def pow_(call: Call, x: Numbers, exponent: Numbers) -> Tensor:
    x, exponent = aligned(x, exponent)
    if x.dtype.kind == "f" and exponent.size == len(exponent):
        keys = [it if it in _QUICK_EXPONENTS else None for it in exponent.ravel().tolist()]
        if quick := agreed(keys):
            call.make_like(x, PRODUCT_WORK * (2 if quick == 3 else 1), copies=2)
            y: Tensor = np.sqrt(x) if quick == 0.5 else reduce(np.multiply, [x] * int(quick))
            return y
    charge_functions(call, joint_shape(x.shape[1:], exponent.shape[1:]), 4)
    if "f" in (x.dtype.kind, exponent.dtype.kind):
        return cast(_power(x.astype(np.float64), exponent.astype(np.float64)), x.dtype)
    check_rows((x != 0) | (exponent >= 0), "an integer is divided by zero")
    y = np.power(x.astype(np.uint64), exponent.astype(np.uint64)).astype(x.dtype)
    return np.where((exponent < 0) & (abs(x) != 1), 0, y)


def _power(x: Tensor, exponent: Tensor) -> Tensor:
    """Calculate it for float64, with the special cases of C's `pow`."""
    size, is_whole = abs(x), np.floor(exponent) == exponent
    y = doubles.exp(exponent * doubles.log(size))
    is_small = is_whole & (abs(exponent) < 1 << _EXPONENT_BITS)
    bits = np.where(is_small, abs(exponent), 0).astype(np.uint8)
    square, exact = size, np.ones_like(y)
    for bit in range(_EXPONENT_BITS):
        exact *= np.where(bits & (1 << bit), square, 1)
        square = square * square
    y = np.where(is_small, np.where(exponent < 0, 1 / exact, exact), np.where(size == 1, 1, y))
    is_odd = is_whole & (np.floor(exponent / 2) * 2 != exponent)
    y = np.where(is_odd, np.copysign(y, x), y)
    return np.where((x < 0) & (x > -np.inf) & ~is_whole, np.nan, y)


def _divisible(call: Call, a: Tensor, b: Tensor) -> tuple[Tensor, Tensor]:
    a, b = paired(call, a, b, 4 * PRODUCT_WORK, copies=3)
    check_rows(b != 0, "an integer is divided by zero")
    return a, b


def _fold(call: Call, function: np.ufunc, xs: Sequence[Tensor]) -> Tensor:
    y = xs[0]
    for x in xs[1:]:
        with call.passing():
            call.spend(2 * CALL_WORK)
            y = function(*paired(call, y, x, copies=2))
    return y


def _with_one_zero(call: Call, x: Tensor) -> Tensor:
    """Turn -0 into +0, because processors differ in which of them is the larger."""
    call.make_like(x, copies=2)
    return x + 0

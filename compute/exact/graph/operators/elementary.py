"""Elementary functions. Those that IEEE 754 does not fix are calculated in float64, and rounded."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final, TypeAlias

import numpy as np

from compute.exact.graph import doubles
from compute.exact.graph.calls import Call
from compute.exact.graph.form import Tensor
from compute.exact.graph.hidden import (
    check_rows,
)
from compute.exact.graph.meter import (
    PRODUCT_WORK,
    VALUE_WORK,
)
from compute.exact.graph.operands import (
    charge_functions,
)
from compute.exact.graph.registry import (
    Floats,
    Numbers,
    operator,
)

_Function: TypeAlias = Callable[[Any], Tensor]
_HUGE: Final = 2.0**30
"""From here on, x² ± 1 is x²."""


def _of_numbers(function: _Function, call: Call, x: Numbers) -> Tensor:
    call.make_like(x, 2 * VALUE_WORK, copies=2)
    return function(x)


def _of_floats(function: _Function, call: Call, x: Floats) -> Tensor:
    call.make_like(x, PRODUCT_WORK)
    return function(x)


def _by_series(function: _Function, series: int, call: Call, x: Floats) -> Tensor:
    charge_functions(call, x.shape[1:], series)
    return function(x.astype(np.float64, copy=False)).astype(x.dtype, copy=False)


def _of_angles(function: _Function, series: int, call: Call, x: Floats) -> Tensor:
    y = _by_series(function, series, call, x)
    check_rows((abs(x) <= doubles.ANGLE_MAX) | ~np.isfinite(x), "an angle is beyond 2^30")
    return y


def _asin(x: Tensor) -> Tensor:
    return doubles.atan(x / np.sqrt((1 - x) * (1 + x)))


def _acos(x: Tensor) -> Tensor:
    return 2 * doubles.atan(np.sqrt((1 - x) / (1 + x)))


def _cosh(x: Tensor) -> Tensor:
    root = doubles.exp(abs(x) / 2)
    y: Tensor = root / 2 * root + 0.5 / (root * root)
    return y


def _asinh(x: Tensor) -> Tensor:
    size = abs(x)
    near = doubles.log1p(size + x * x / (1 + np.sqrt(1 + x * x)))
    y: Tensor = np.copysign(np.where(size < _HUGE, near, _log_of_twice(size)), x)
    return y


def _acosh(x: Tensor) -> Tensor:
    near = doubles.log1p(x - 1 + np.sqrt(x - 1) * np.sqrt(x + 1))
    return np.where(x < _HUGE, near, _log_of_twice(x))


def _atanh(x: Tensor) -> Tensor:
    y: Tensor = (doubles.log1p(x) - doubles.log1p(-x)) / 2
    return y


def _log_of_twice(x: Tensor) -> Tensor:
    return doubles.log(x) + 0.6931471805599453


operator("Abs")(partial(_of_numbers, np.abs))
operator("Neg")(partial(_of_numbers, np.negative))
operator("Sign")(partial(_of_numbers, lambda x: np.sign(x) + 0))
operator("Floor")(partial(_of_floats, np.floor))
operator("Ceil")(partial(_of_floats, np.ceil))
operator("Round")(partial(_of_floats, np.rint))
operator("Sqrt")(partial(_of_floats, np.sqrt))
operator("Reciprocal")(partial(_of_floats, lambda x: 1 / x))
operator("Exp")(partial(_by_series, doubles.exp, 1))
operator("Log")(partial(_by_series, doubles.log, 1))
operator("Sin")(partial(_of_angles, doubles.sin, 1))
operator("Cos")(partial(_of_angles, doubles.cos, 1))
operator("Tan")(partial(_of_angles, lambda x: doubles.sin(x) / doubles.cos(x), 2))
operator("Asin")(partial(_by_series, _asin, 2))
operator("Acos")(partial(_by_series, _acos, 2))
operator("Atan")(partial(_by_series, doubles.atan, 1))
operator("Sinh")(partial(_by_series, lambda x: doubles.tanh(x) * _cosh(x), 3))
operator("Cosh")(partial(_by_series, _cosh, 2))
operator("Asinh")(partial(_by_series, _asinh, 3))
operator("Acosh")(partial(_by_series, _acosh, 3))
operator("Atanh")(partial(_by_series, _atanh, 3))

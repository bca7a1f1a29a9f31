"""The activations that networks use most, which have compiled loops for float32."""

from collections.abc import Callable
from typing import Final, Literal

import numpy as np

from compute.exact.graph import doubles, floats
from compute.exact.graph.calls import Call
from compute.exact.graph.form import Tensor
from compute.exact.graph.hidden import axis_of, check_one_type, known
from compute.exact.graph.loops import Function, functions
from compute.exact.graph.meter import CALL_WORK, PRODUCT_WORK, VALUE_WORK, check
from compute.exact.graph.registry import Floats, Numbers, Singles, operator, types_of

_GELU_SLOPE: Final = 1.5957691216057308
"""2 · √(2 / π)."""
_LIMITS: Final = {
    **{it: (np.iinfo(it).min, np.iinfo(it).max) for it in types_of("iu")},
    **{it: (float(np.finfo(it).min), float(np.finfo(it).max)) for it in types_of("f")},
}


@operator("Relu")
def relu(call: Call, x: Numbers) -> Tensor:
    if x.dtype == np.float32:
        return floats.apply(call, "relu", x)
    call.make_like(x, 2 * VALUE_WORK, copies=2)
    return np.where(x < 0, 0, x)


@operator("Clip")
def clip(call: Call, x: Numbers, low: Numbers | None = None, high: Numbers | None = None) -> Tensor:
    check_one_type(x, low, high)
    least, most = _LIMITS[x.dtype]
    least = least if low is None else known(low).item()
    most = most if high is None else known(high).item()
    if x.dtype == np.float32:
        call.make_like(x)
        return call.loops.clip(x, least, most)
    call.make_like(x, 4 * VALUE_WORK, copies=3)
    y: Tensor = functions.clip(x, x.dtype.type(least), x.dtype.type(most))
    return y


@operator("Sigmoid")
def sigmoid(call: Call, x: Floats) -> Tensor:
    return _apply(call, x, "sigmoid", doubles.sigmoid)


@operator("Tanh")
def tanh(call: Call, x: Floats) -> Tensor:
    return _apply(call, x, "tanh", doubles.tanh)


@operator("Erf")
def erf(call: Call, x: Floats) -> Tensor:
    return _apply(call, x, "erf", doubles.erf)


@operator("Gelu")
def gelu(call: Call, x: Singles, *, approximate: Literal["none", "tanh"] = "none") -> Tensor:
    if approximate == "none":
        return floats.apply(call, "gelu", x)
    call.make_like(x, 4 * PRODUCT_WORK, copies=3)
    y: Tensor = x * floats.apply(call, "sigmoid", _GELU_SLOPE * (x + 0.044715 * x * x * x))
    return y


@operator("Softmax")
def softmax(call: Call, x: Floats, *, axis: int = -1) -> Tensor:
    axis = axis_of(x, axis)
    if x.dtype == np.float32:
        return floats.softmax(call, x, axis)
    check(x.shape[axis], "the input is empty")
    call.make_like(x, doubles.FUNCTION_WORK + 2 * PRODUCT_WORK, copies=12)
    call.spend(doubles.FUNCTION_CALLS * CALL_WORK)
    weights = doubles.exp(x - x.max(axis=axis, keepdims=True))
    y: Tensor = weights / floats.total(call, weights, [axis])
    return y


def _apply(call: Call, x: Tensor, single: Function, double: Callable[[Tensor], Tensor]) -> Tensor:
    if x.dtype == np.float32:
        return floats.apply(call, single, x)
    call.make_like(x, doubles.FUNCTION_WORK, copies=12)
    call.spend(doubles.FUNCTION_CALLS * CALL_WORK)
    return double(x)

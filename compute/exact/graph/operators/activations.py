"""The activations without a compiled loop of their own."""

import numpy as np

from compute.exact.graph import doubles, floats
from compute.exact.graph.calls import Call
from compute.exact.graph.floats import LINE_WORK, total
from compute.exact.graph.form import Tensor
from compute.exact.graph.hidden import (
    axis_of,
)
from compute.exact.graph.meter import (
    PRODUCT_WORK,
    VALUE_WORK,
)
from compute.exact.graph.operands import (
    charge_functions,
    lying_along,
    paired,
)
from compute.exact.graph.registry import (
    Floats,
    Numbers,
    Singles,
    operator,
)


@operator("LeakyRelu")
def leaky_relu(call: Call, x: Floats, *, alpha: float = 0.01) -> Tensor:
    return prelu(call, x, np.array([alpha], x.dtype))


@operator("PRelu")
def prelu(call: Call, x: Numbers, slope: Numbers) -> Tensor:
    x, slope = paired(call, x, slope, PRODUCT_WORK + 3 * VALUE_WORK, copies=3)
    # That is several times faster than a choice, whose branches the processor cannot foresee.
    y: Tensor = np.minimum(x, 0) * slope
    y += np.maximum(x, 0)
    y += 0
    return y


@operator("ThresholdedRelu")
def thresholded_relu(call: Call, x: Floats, *, alpha: float = 1.0) -> Tensor:
    call.make_like(x, 3 * VALUE_WORK, copies=2)
    return np.where(x > alpha, x, 0)


@operator("Shrink")
def shrink(call: Call, x: Floats, *, bias: float = 0.0, lambd: float = 0.5) -> Tensor:
    call.make_like(x, 6 * VALUE_WORK, copies=4)
    return np.where(x < -lambd, x + bias, np.where(x > lambd, x - bias, 0))


@operator("HardSigmoid")
def hard_sigmoid(call: Call, x: Floats, *, alpha: float = 0.2, beta: float = 0.5) -> Tensor:
    call.make_like(x, PRODUCT_WORK + 2 * VALUE_WORK)
    y: Tensor = x * alpha
    y += beta
    y.clip(0, 1, out=y)
    y += 0
    return y


@operator("HardSwish")
def hard_swish(call: Call, x: Floats) -> Tensor:
    call.make_like(x, PRODUCT_WORK, copies=0)
    y = hard_sigmoid(call, x, alpha=1 / 6)
    y *= x
    return y


@operator("Swish")
def swish(call: Call, x: Singles, *, alpha: float = 1.0) -> Tensor:
    call.make_like(x, 2 * PRODUCT_WORK, copies=2)
    y: Tensor = x * floats.apply(call, "sigmoid", x * alpha)
    return y


@operator("Softsign")
def softsign(call: Call, x: Floats) -> Tensor:
    call.make_like(x, 2 * PRODUCT_WORK, copies=2)
    y: Tensor = x / (1 + abs(x))
    return y


@operator("Elu")
def elu(call: Call, x: Floats, *, alpha: float = 1.0) -> Tensor:
    charge_functions(call, x.shape[1:])
    return np.where(x < 0, (alpha * doubles.expm1(x)).astype(x.dtype), x)


@operator("Selu")
def selu(
    call: Call, x: Floats, *, alpha: float = 1.6732631921768188, gamma: float = 1.0507010221481323
) -> Tensor:
    call.make_like(x, PRODUCT_WORK)
    return gamma * elu(call, x, alpha=alpha)


@operator("Celu")
def celu(call: Call, x: Floats, *, alpha: float = 1.0) -> Tensor:
    charge_functions(call, x.shape[1:], 2)
    return np.where(x < 0, (alpha * doubles.expm1(x / alpha)).astype(x.dtype), x)


@operator("Softplus")
def softplus(call: Call, x: Floats) -> Tensor:
    charge_functions(call, x.shape[1:], 2)
    y: Tensor = np.maximum(x, 0) + doubles.log1p(doubles.exp(-abs(x)))
    return y.astype(x.dtype)


@operator("Mish")
def mish(call: Call, x: Floats) -> Tensor:
    """With e = exp(x), tanh(softplus(x)) is e(e + 2) / (e(e + 2) + 2), and from 40 on it is 1."""
    charge_functions(call, x.shape[1:], 2)
    e = doubles.exp(np.minimum(x, 40))
    e *= e + 2
    y: Tensor = x * (e / (e + 2))
    return y.astype(x.dtype)


@operator("LogSoftmax")
def log_softmax(call: Call, x: Floats, *, axis: int = -1) -> Tensor:
    axis = axis_of(x, axis)
    charge_functions(call, x.shape[1:], 2)
    below = x - (x.max(axis, keepdims=True, initial=-np.inf) + 0)
    y: Tensor = below - doubles.log(total(call, doubles.exp(below), [axis]))
    return y.astype(x.dtype)


@operator("Hardmax")
def hardmax(call: Call, x: Floats, *, axis: int = -1) -> Tensor:
    axis = axis_of(x, axis)
    call.make(x.shape[1:], 24, LINE_WORK)
    places = lying_along(np.arange(x.shape[axis]), axis, x.ndim)
    y: Tensor = places == x.argmax(axis, keepdims=True)
    return y.astype(x.dtype)

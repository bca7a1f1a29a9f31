"""Normalizations, for inference."""

from math import prod
from typing import Literal

import numpy as np

from compute.exact.graph.calls import Call
from compute.exact.graph.floats import LINE_WORK, mean, total
from compute.exact.graph.form import Tensor
from compute.exact.graph.hidden import axis_of, shared
from compute.exact.graph.meter import PRODUCT_WORK, VALUE_WORK, check
from compute.exact.graph.registry import Floats, Singles, operator

# ruff: noqa: ARG001  Some attributes have one choice, or matter only in training.


@operator("LayerNormalization", outputs_max=3)
def layer_normalization(
    call: Call,
    x: Singles,
    scale: Singles,
    b: Singles | None = None,
    *,
    axis: int = -1,
    epsilon: float = 1e-5,
    stash_type: Literal[1] = 1,
) -> tuple[Tensor, ...]:
    axes = range(axis_of(x, axis), x.ndim)
    y = _normalize(call, x, axes[0], shared(scale), 0.0 if b is None else shared(b), epsilon)
    if call.outputs == 1:
        return (y,)
    call.make_like(x, 3 * PRODUCT_WORK, copies=4)
    middle = mean(call, x, axes)
    return y, middle, 1 / np.sqrt(mean(call, np.square(x - middle), axes) + epsilon)


@operator("RMSNormalization")
def rms_normalization(
    call: Call,
    x: Singles,
    scale: Singles,
    *,
    axis: int = -1,
    epsilon: float = 1e-5,
    stash_type: Literal[1] = 1,
) -> Tensor:
    return _normalize(call, x, axis_of(x, axis), shared(scale), None, epsilon)


@operator("BatchNormalization")
def batch_normalization(
    call: Call,
    x: Floats,
    scale: Floats,
    b: Floats,
    middle: Floats,
    variance: Floats,
    *,
    epsilon: float = 1e-5,
    momentum: float = 0.9,
    training_mode: Literal[0] = 0,
) -> Tensor:
    scale, b, middle, variance = (_by_channel(own, x) for own in (scale, b, middle, variance))
    call.make(scale.shape, 3 * x.itemsize, 2 * PRODUCT_WORK)
    call.make_like(x, PRODUCT_WORK + VALUE_WORK)
    y: Tensor = x - middle
    y *= scale / np.sqrt(variance + epsilon)
    y += b
    return y


@operator("GroupNormalization")
def group_normalization(
    call: Call,
    x: Singles,
    scale: Singles,
    b: Singles,
    *,
    num_groups: int,
    epsilon: float = 1e-5,
    stash_type: Literal[1] = 1,
) -> Tensor:
    scale, b = _by_channel(scale, x), _by_channel(b, x)
    check(x.size and num_groups > 0 and len(b) % num_groups == 0, "the groups do not fit")
    call.make_like(x, PRODUCT_WORK + VALUE_WORK)
    groups = x.reshape(*x.shape[:2], num_groups, -1)
    y = _normalize(call, groups, 3, 1.0, 0.0, epsilon).reshape(x.shape)
    y *= scale
    y += b
    return y


@operator("InstanceNormalization")
def instance_normalization(
    call: Call, x: Singles, scale: Singles, b: Singles, *, epsilon: float = 1e-5
) -> Tensor:
    check(x.ndim > 3, "the input has no spatial axis")
    return group_normalization(call, x, scale, b, num_groups=x.shape[2], epsilon=epsilon)


@operator("LpNormalization")
def lp_normalization(call: Call, x: Floats, *, axis: int = -1, p: Literal[1, 2] = 2) -> Tensor:
    axes = [axis_of(x, axis)]
    call.make_like(x, 3 * PRODUCT_WORK, copies=4)
    length = total(call, abs(x), axes) if p == 1 else np.sqrt(total(call, x * x, axes))
    return np.where(length == 0, 0, x / length)


def _normalize(
    call: Call,
    x: Tensor,
    axis: int,
    gain: Tensor | float,
    bias: Tensor | float | None,
    epsilon: float,
) -> Tensor:
    """Normalize along all axes from this one on. Without a bias, the mean is not taken off."""
    shape = x.shape[axis:]
    check(prod(shape), "the input is empty")
    call.make_like(x, PRODUCT_WORK, copies=2)
    call.make(x.shape[1:axis], 0, 2 * LINE_WORK)
    call.make(shape, 2 * x.itemsize)
    gains, biases = _spread(gain, shape), None if bias is None else _spread(bias, shape)
    return call.loops.norm(x.reshape(-1, len(gains)), gains, biases, epsilon).reshape(x.shape)


def _spread(values: Tensor | float, shape: tuple[int, ...]) -> Tensor:
    return np.full(shape, values, np.float32).ravel()


def _by_channel(vector: Tensor, x: Tensor) -> Tensor:
    """Shape a vector so that it is broadcast along the channels of x."""
    fits = x.ndim > 2 and vector.shape[1:] == x.shape[2:3] and vector.dtype == x.dtype
    check(fits, "a vector does not fit the channels")
    return shared(vector).reshape(x.shape[2], *[1] * (x.ndim - 3))

"""Comparisons, truth values and bits."""

from collections.abc import Callable
from functools import partial
from typing import Literal

import numpy as np

from compute.exact.graph.calls import Call
from compute.exact.graph.form import Tensor
from compute.exact.graph.hidden import (
    aligned,
    check_one_type,
    joint_shape,
)
from compute.exact.graph.meter import (
    VALUE_WORK,
)
from compute.exact.graph.operands import (
    charge_copy,
    comparing_work,
    paired,
)
from compute.exact.graph.registry import (
    Bools,
    Flag,
    Floats,
    Integers,
    Numbers,
    operator,
)


@operator("Equal")
def equal(call: Call, a: Tensor, b: Tensor) -> Tensor:
    y: Tensor = np.equal(*paired(call, a, b, comparing_work(call, a)))
    return y


@operator("Where")
def where(call: Call, condition: Bools, a: Tensor, b: Tensor) -> Tensor:
    check_one_type(a, b)
    condition, a, b = aligned(condition, a, b)
    shape = joint_shape(condition.shape[1:], a.shape[1:], b.shape[1:])
    charge_copy(call, a, shape, 3 * VALUE_WORK)
    if b.shape[1:] == shape and not condition.any():
        return b  # PyTorch guards each attention against NaN in this way.
    return np.where(condition, a, b)


@operator("Not")
def not_(call: Call, x: Bools) -> Tensor:
    call.make_like(x)
    return ~x


@operator("BitwiseNot")
def bitwise_not(call: Call, x: Integers) -> Tensor:
    call.make_like(x)
    return ~x


@operator("BitShift")
def bit_shift(
    call: Call, x: Integers, bits: Integers, *, direction: Literal["LEFT", "RIGHT"]
) -> Tensor:
    x, bits = paired(call, x, bits, 6 * VALUE_WORK, copies=5)
    last = 8 * x.itemsize - 1
    is_within = (bits >= 0) & (bits <= last)
    if direction == "LEFT":
        return np.where(is_within, x << (bits & last), 0)
    return np.where(is_within, x >> (bits & last), x >> last >> 1)


@operator("IsNaN")
def is_nan(call: Call, x: Floats) -> Tensor:
    call.make_like(x)
    y: Tensor = np.isnan(x)
    return y


@operator("IsInf")
def is_inf(
    call: Call, x: Floats, *, detect_negative: Flag = 1, detect_positive: Flag = 1
) -> Tensor:
    call.make_like(x, 2 * VALUE_WORK)
    y: Tensor = (x == -np.inf) & bool(detect_negative) | (x == np.inf) & bool(detect_positive)
    return y


def _of_numbers(function: Callable[..., Tensor], call: Call, a: Numbers, b: Numbers) -> Tensor:
    return function(*paired(call, a, b))


def _of_truths(function: Callable[..., Tensor], call: Call, a: Bools, b: Bools) -> Tensor:
    return function(*paired(call, a, b))


def _of_bits(function: Callable[..., Tensor], call: Call, a: Integers, b: Integers) -> Tensor:
    return function(*paired(call, a, b))


operator("Less")(partial(_of_numbers, np.less))
operator("LessOrEqual")(partial(_of_numbers, np.less_equal))
operator("Greater")(partial(_of_numbers, np.greater))
operator("GreaterOrEqual")(partial(_of_numbers, np.greater_equal))
operator("And")(partial(_of_truths, np.logical_and))
operator("Or")(partial(_of_truths, np.logical_or))
operator("Xor")(partial(_of_truths, np.logical_xor))
operator("BitwiseAnd")(partial(_of_bits, np.bitwise_and))
operator("BitwiseOr")(partial(_of_bits, np.bitwise_or))
operator("BitwiseXor")(partial(_of_bits, np.bitwise_xor))

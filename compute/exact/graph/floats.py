"""Sums, softmax and functions of tensors, with their charges, for several operators."""

from collections.abc import Sequence
from math import prod
from typing import Final

import numpy as np

from compute.exact.graph.calls import Call
from compute.exact.graph.form import Tensor
from compute.exact.graph.loops import Function
from compute.exact.graph.meter import PRODUCT_WORK, VALUE_WORK, check

LINE_WORK: Final = 400
"""What a compiled loop needs for each row of its matrix, however short."""


def apply(call: Call, function: Function, x: Tensor) -> Tensor:
    """Calculate a function of each value of float32."""
    charge_function(call, function, x)
    return call.loops.apply(function, x)


def charge_function(call: Call, function: Function, x: Tensor) -> None:
    """Charge for `apply`, where a loop calculates the function on its way."""
    call.make_like(x, VALUE_WORK if function in ("factor", "relu") else PRODUCT_WORK, copies=2)


def reduced_shape(x: Tensor, axes: Sequence[int]) -> list[int]:
    """Give these axes of numpy the length 1."""
    return [1 if axis in axes else length for axis, length in enumerate(x.shape)]


def as_lines(x: Tensor, axes: Sequence[int]) -> Tensor:
    """Make a matrix with a row for each result of a reduction along these axes."""
    others = [axis for axis in range(x.ndim) if axis not in axes]
    length = prod(x.shape[axis] for axis in axes)
    return x.transpose(*others, *axes).reshape(prod(reduced_shape(x, axes)), length)


def total(call: Call, x: Tensor, axes: Sequence[int]) -> Tensor:
    """Add up numbers along ascending axes of numpy, which stay with the length 1."""
    shape = reduced_shape(x, axes)
    call.make_like(x, 2 * VALUE_WORK, copies=2)
    call.make(shape[1:], x.itemsize, LINE_WORK)
    lines = as_lines(x, axes)
    sums: Tensor
    if x.dtype.kind != "f" or not x.size:
        sums = lines.sum(axis=1, dtype=x.dtype)
    elif x.dtype == np.float64:
        sums = np.add.accumulate(lines, axis=1)[:, -1]
    else:
        sums = call.loops.sum(lines)
    return sums.reshape(shape)


def mean(call: Call, x: Tensor, axes: Sequence[int]) -> Tensor:
    """Divide the `total` of floats by the number of its terms."""
    means: Tensor = total(call, x, axes) / prod(x.shape[axis] for axis in axes)
    return means


def extreme(function: np.ufunc, call: Call, x: Tensor, axes: Sequence[int]) -> Tensor:
    """Reduce as `total` does, with `np.maximum` or `np.minimum`."""
    shape = reduced_shape(x, axes)
    call.make_like(x, 4 * VALUE_WORK, copies=2)
    call.make(shape[1:], 2 * x.itemsize, 2 * LINE_WORK)
    if x.dtype.kind in "iu":
        limits: tuple[float, float] = np.iinfo(x.dtype).min, np.iinfo(x.dtype).max
    else:
        limits = (-np.inf, np.inf) if x.dtype.kind == "f" else (False, True)
    initial = limits[0] if function is np.maximum else limits[1]
    # In any other layout, numpy may start a loop for every second value.
    lines = np.ascontiguousarray(as_lines(x, axes))
    y: Tensor = function.reduce(lines, 1, initial=initial).reshape(shape)
    # Processors differ in the larger of -0 and +0.
    return y + 0 if x.dtype.kind == "f" else y


def softmax(call: Call, x: Tensor, axis: int) -> Tensor:
    """Calculate it for float32, along an axis of numpy."""
    check(axis % x.ndim, "there is no such axis")
    x = x.swapaxes(axis, -1)
    call.make_like(x, 2 * VALUE_WORK, copies=2)
    call.make(x.shape[1:-1], 0, LINE_WORK)
    y = call.loops.softmax(x.reshape(-1, x.shape[-1])).reshape(x.shape) if x.size else x
    return y.swapaxes(axis, -1)

"""Matrix products of tensors, with their charges.

Tiny factors count as zero (`functions.factor`). Without that, subnormal sums could make a product
a hundred times slower than its charge.
"""

from math import prod
from typing import Final

import numpy as np

from compute.exact.float32.kernels import Packed
from compute.exact.graph.calls import Call
from compute.exact.graph.floats import charge_function
from compute.exact.graph.form import Tensor
from compute.exact.graph.hidden import aligned, joint_shape
from compute.exact.graph.meter import CALL_WORK, VALUE_WORK, check

_DOUBLE_FACTOR_MIN: Final = 2.0**-459
_DOUBLE_SLOWNESS: Final = 8


def product_work(height: int, depth: int, width: int) -> int:
    """Thin factors fill no tile, and are read from memory for little use."""
    return (height + 8) * (depth + 8) * (width + 16)


def pack(call: Call, b: Tensor, for_windows: bool = False) -> Tensor | Packed:
    """Lay out a matrix of weights, for `Call.prepared`."""
    return call.loops.pack(call.loops.apply("factor", b), for_windows)


def by_weights(call: Call, a: Tensor, b: Tensor | Packed, bias: Tensor | None = None) -> Tensor:
    """Multiply the last axis of a tensor by what `pack` has made."""
    depth, width = b.shape
    check(a.ndim > 1 and a.shape[-1] == depth > 0, "the factors do not fit each other")
    call.make((*a.shape[1:-1], width), a.itemsize, 0)
    call.spend(product_work(prod(a.shape[1:-1]), depth, width) + 4 * CALL_WORK)
    charge_function(call, "factor", a)
    return call.loops.matmul(a.reshape(-1, depth), b, bias).reshape(*a.shape[:-1], width)


def by_stacks(call: Call, a: Tensor, b: Tensor) -> Tensor:
    """Multiply the matrices in the last two axes, of one type. The other axes are broadcast."""
    a, b = aligned(a, b)
    (height, depth), width = a.shape[-2:], b.shape[-1]
    check(depth == b.shape[-2], "the factors do not fit each other")
    stack = joint_shape(a.shape[:-2], b.shape[:-2])
    call.make((*stack[1:], height, width), a.itemsize, 0)
    call.make((*stack[1:], height + width, depth), 3 * a.itemsize)
    slowness = {"f": 1, "d": _DOUBLE_SLOWNESS}.get(a.dtype.char, VALUE_WORK)
    call.spend(prod(stack[1:]) * product_work(height, depth, width) * slowness + 8 * CALL_WORK)
    if not (a.size and b.size):
        return np.zeros((*stack, height, width), a.dtype)
    if a.dtype == np.float32:
        a, b = (_stacked(x, stack, (-1, stack[-1])) for x in (a, b))
        c = call.loops.matmul_stacks(a, b)
    elif a.dtype == np.float64:
        a, b = (np.where(abs(x) < _DOUBLE_FACTOR_MIN, 0.0, x) for x in (a, b))
        if b.size == depth * width:
            c = call.loops.matmul_doubles(a.reshape(1, -1, depth), b.reshape(1, depth, width))
        else:
            c = call.loops.matmul_doubles(_stacked(a, stack, (-1,)), _stacked(b, stack, (-1,)))
    else:
        c = np.ascontiguousarray(a) @ np.ascontiguousarray(b.mT).mT
    return c.reshape(*stack, height, width)


def _stacked(x: Tensor, stack: tuple[int, ...], merged: tuple[int, ...]) -> Tensor:
    if x.shape[:-2] != stack:
        x = np.broadcast_to(x, stack + x.shape[-2:])
    return x.reshape(merged + x.shape[-2:])

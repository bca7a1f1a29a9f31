"""Operators that make new tensors, or fill the borders or a triangle of one."""

from math import ceil, isfinite
from typing import Literal, TypeAlias

import numpy as np

from compute.exact.graph.calls import Call
from compute.exact.graph.casting import CAST_BYTES, cast
from compute.exact.graph.form import TEXT, TYPES, Tensor
from compute.exact.graph.hidden import (
    aligned,
    axis_of,
    check_one_type,
)
from compute.exact.graph.meter import (
    CALL_WORK,
    PRODUCT_WORK,
    VALUE_WORK,
    check,
)
from compute.exact.graph.operands import (
    FETCH_WORK,
    along,
    axes_of,
    charge_copy,
    listed,
    lying_along,
    single,
)
from compute.exact.graph.registry import (
    Flag,
    Indices,
    Numbers,
    operator,
)

_NumberType: TypeAlias = Literal[1, 2, 3, 4, 5, 6, 7, 9, 11, 12, 13]


@operator("ConstantOfShape")
def constant_of_shape(call: Call, shape: Indices, *, value: Tensor | None = None) -> Tensor:
    lengths, value = listed(shape), np.zeros(1, np.float32) if value is None else value
    check(value.size == 1, "the value must be a single one")
    charge_copy(call, value, lengths)
    return np.full((1, *lengths), value.reshape(1), value.dtype)


@operator("Range")
def range_(
    call: Call,
    start: Numbers,
    limit: Numbers,
    delta: Numbers,
    *,
    stash_type: int = 1,  # noqa: ARG001  It matters only for types that do not run.
) -> Tensor:
    check_one_type(start, limit, delta)
    first, end, step = single(start), single(limit), single(delta)
    check(step and all(map(isfinite, (first, end, step))), "the range has no end")
    count = ceil((end - first) / step) if start.dtype.kind == "f" else -((first - end) // step)
    count = max(count, 0)
    call.make((count,), 24, 2 * PRODUCT_WORK)
    y: Tensor = first + np.arange(count).astype(start.dtype) * step
    return y[None]


@operator("EyeLike")
def eye_like(call: Call, x: Numbers, *, dtype: _NumberType | None = None, k: int = 0) -> Tensor:
    check(x.ndim == 3, "it takes a matrix")
    y: Tensor = _diagonals(call, x) == k
    return y.astype(x.dtype if dtype is None else TYPES[dtype])[None]


@operator("Trilu")
def trilu(call: Call, x: Tensor, k: Indices | None = None, *, upper: Flag = 1) -> Tensor:
    check(x.ndim >= 3, "it takes matrices")
    border, diagonals = 0 if k is None else single(k), _diagonals(call, x)
    charge_copy(call, x, x.shape[1:], 2 * VALUE_WORK)
    return np.where(diagonals >= border if upper else diagonals <= border, x, _blank(x))


@operator("OneHot")
def one_hot(
    call: Call, indices: Numbers, depth: Numbers, values: Tensor, *, axis: int = -1
) -> Tensor:
    axis, count = axis_of(indices, axis, 1), int(single(depth))
    check(count > 0 and values.shape[1:] == (2,), "it takes a positive depth and two values")
    call.make(indices.shape[1:], 2 * CAST_BYTES, 8 * VALUE_WORK)
    call.make((*indices.shape[1:], count), 9)
    charge_copy(call, values, (*indices.shape[1:], count), 2 * VALUE_WORK)
    call.spend(20 * CALL_WORK)
    places = np.expand_dims(cast(indices, np.int64), axis)
    is_hot = places + count * (places < 0) == lying_along(np.arange(count), axis, places.ndim)
    is_hot, off, on = aligned(is_hot, values[:, 0], values[:, 1])
    return np.where(is_hot, on, off)


@operator("Pad")
def pad(
    call: Call,
    x: Tensor,
    pads: Indices,
    value: Tensor | None = None,
    axes: Indices | None = None,
    *,
    mode: Literal["constant", "reflect", "edge", "wrap"] = "constant",
) -> Tensor:
    """Negative pads cut values off, before the others are added."""
    check_one_type(x, value)
    widths = listed(pads)
    named = range(1, x.ndim) if axes is None else axes_of(x, listed(axes))
    check(len(widths) == 2 * len(named), "each axis needs two pads")
    call.spend(4 * CALL_WORK * x.ndim)
    shape, inside = list(x.shape), [slice(0, None)] * x.ndim
    for axis, before, after in zip(named, widths, widths[len(named) :], strict=False):
        start, end = max(-before, 0), x.shape[axis] - max(-after, 0)
        check(start <= end, "the pads cut off more than there is")
        x = x[along(axis, slice(start, end))]
        shape[axis] += before + after
        inside[axis] = slice(before + start, before + end)
    if mode != "constant":
        for axis in named:
            if shape[axis] != x.shape[axis]:
                x = _continue(call, x, axis, inside[axis].start, shape[axis], mode)
        charge_copy(call, x, shape[1:])
        return x
    value = _blank(x) if value is None or not value.size else value
    check(value.size == len(value), "an input must be a single value")
    charge_copy(call, x, shape[1:], 2 * VALUE_WORK)
    if not any(widths):
        return x
    y = np.empty_like(x, shape=(max(len(x), len(value)), *shape[1:]))
    rest, value = y, lying_along(value.ravel(), 0, y.ndim)
    for axis in named:
        if shape[axis] != x.shape[axis]:
            rest[along(axis, slice(inside[axis].start))] = value
            rest[along(axis, slice(inside[axis].stop, None))] = value
            rest = rest[along(axis, inside[axis])]
    rest[...] = x
    return y


def _continue(call: Call, x: Tensor, axis: int, before: int, length: int, mode: str) -> Tensor:
    """Lengthen an axis with its own values."""
    last = x.shape[axis] - 1
    check(last >= 0, "the input is empty")
    call.make((length,), 32, 3 * PRODUCT_WORK)
    call.spend(10 * CALL_WORK)
    charge_copy(call, x, (*x.shape[1:axis], length, *x.shape[axis + 1 :]), FETCH_WORK)
    places = np.arange(length) - before
    if mode == "edge" or not last:
        places = places.clip(0, last)
    elif mode == "wrap":
        places %= last + 1
    else:
        places = last - abs(places % (2 * last) - last)
    y: Tensor = x[along(axis, places)]
    return y


def _diagonals(call: Call, x: Tensor) -> Tensor:
    """Say for each place in a matrix how far it is above the main diagonal."""
    call.make(x.shape[-2:], 24, 3 * VALUE_WORK)
    return np.arange(x.shape[-1]) - np.arange(x.shape[-2])[:, None]


def _blank(x: Tensor) -> Tensor:
    return np.array(["" if x.dtype == TEXT else 0], x.dtype)

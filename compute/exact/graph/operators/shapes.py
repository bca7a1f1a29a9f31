"""Operators that rearrange, join or divide tensors."""

from itertools import accumulate, pairwise
from math import prod
from typing import Literal

import numpy as np

from compute.exact.graph.calls import Call
from compute.exact.graph.form import NODE_VALUES_MAX, Tensor
from compute.exact.graph.hidden import (
    axis_of,
    check_one_type,
    for_all_rows,
    joint_shape,
)
from compute.exact.graph.meter import (
    CALL_WORK,
    VALUE_WORK,
    check,
)
from compute.exact.graph.operands import (
    along,
    axes_of,
    charge_copy,
    listed,
)
from compute.exact.graph.registry import (
    Flag,
    Indices,
    Ints,
    operator,
)


@operator("Shape")
def shape_of(_: Call, x: Tensor, *, start: int = 0, end: int | None = None) -> Tensor:
    return np.array([x.shape[1:][start:end]], np.int64)


@operator("Size")
def size_of(_: Call, x: Tensor) -> Tensor:
    return np.array([x.size // len(x)], np.int64)


@operator("Reshape")
def reshape(call: Call, x: Tensor, shape: Indices, *, allowzero: Flag = 0) -> Tensor:
    lengths = listed(shape)
    if 0 in lengths and not allowzero:
        lengths = [length or x.shape[axis] for axis, length in enumerate(lengths, 1)]
    check(not lengths or min(lengths) >= -1, "a length is negative")
    charge_copy(call, x, x.shape[1:])
    return x.reshape(len(x), *lengths)


@operator("Flatten")
def flatten(call: Call, x: Tensor, *, axis: int = 1) -> Tensor:
    shape = x.shape[1:]
    check(abs(axis) <= len(shape), "there is no such axis")
    charge_copy(call, x, shape)
    return x.reshape(len(x), prod(shape[:axis]), prod(shape[axis:]))


@operator("Squeeze")
def squeeze(_: Call, x: Tensor, axes: Indices | None = None) -> Tensor:
    named = [] if axes is None else axes_of(x, listed(axes))
    return x.squeeze(tuple(named or (axis for axis in range(1, x.ndim) if x.shape[axis] == 1)))


@operator("Unsqueeze")
def unsqueeze(_: Call, x: Tensor, axes: Indices) -> Tensor:
    named, shape = listed(axes), list(x.shape)
    for axis in sorted(axes_of(x, named, len(named))):
        shape.insert(axis, 1)
    return x.reshape(shape)


@operator("Transpose")
def transpose(call: Call, x: Tensor, *, perm: Ints | None = None) -> Tensor:
    """It gives a view, and pays for the misses of the cache that the next reader will have."""
    call.make_like(x, copies=0)
    order = range(x.ndim - 2, -1, -1) if perm is None else perm
    check(sorted(order) == list(range(x.ndim - 1)), "perm does not name each axis once")
    return x.transpose(0, *[axis + 1 for axis in order])


@operator("Concat")
def concat(call: Call, *xs: Tensor, axis: int) -> Tensor:
    check_one_type(*xs)
    axis, shape = axis_of(xs[0], axis), list(xs[0].shape)
    shape[axis] = sum(x.shape[axis] or 1 for x in xs)
    charge_copy(call, xs[0], shape[1:], 2 * VALUE_WORK)
    call.spend(2 * CALL_WORK * len(xs))
    return np.concatenate(for_all_rows(*xs), axis)


@operator("Split", outputs_max=NODE_VALUES_MAX)
def split(
    call: Call,
    x: Tensor,
    lengths: Indices | None = None,
    *,
    axis: int = 0,
    num_outputs: int | None = None,
) -> tuple[Tensor, ...]:
    axis = axis_of(x, axis)
    whole = x.shape[axis]
    if lengths is None:
        count = call.outputs if num_outputs is None else num_outputs
        check(0 < count <= NODE_VALUES_MAX, "the parts do not fit the axis")
        most = -(-whole // count)
        parts = [most] * (count - 1) + [whole - most * (count - 1)]
    else:
        parts = listed(lengths, NODE_VALUES_MAX)
    call.spend(2 * CALL_WORK * len(parts))
    check(parts and min(parts) >= 0 and sum(parts) == whole, "the parts do not fit the axis")
    charge_copy(call, x, x.shape[1:], 2 * VALUE_WORK)
    return tuple(x[along(axis, slice(*ends))] for ends in pairwise(accumulate(parts, initial=0)))


@operator("Slice")
def slice_(
    call: Call,
    x: Tensor,
    starts: Indices,
    ends: Indices,
    axes: Indices | None = None,
    steps: Indices | None = None,
) -> Tensor:
    firsts, index = listed(starts), [slice(None)] * x.ndim
    named = axes_of(x, range(len(firsts)) if axes is None else listed(axes))
    strides = [1] * len(firsts) if steps is None else listed(steps)
    for axis, start, end, step in zip(named, firsts, listed(ends), strides, strict=True):
        most = x.shape[axis] or 1
        index[axis] = slice(max(start, -most), end, max(-most, min(step, most)))
    y = x[tuple(index)]
    charge_copy(call, x, y.shape[1:], 2 * VALUE_WORK)
    return y


@operator("Expand")
def expand(call: Call, x: Tensor, shape: Indices) -> Tensor:
    lengths = listed(shape)
    further = len(lengths) - (x.ndim - 1)
    own = (1,) * further + x.shape[1:]
    joint = joint_shape(own, (1,) * -further + tuple(lengths))
    charge_copy(call, x, joint)
    y = np.empty((len(x), *joint), x.dtype)
    y[...] = x.reshape(len(x), *own)
    return y


@operator("Tile")
def tile(call: Call, x: Tensor, repeats: Indices) -> Tensor:
    pairs = list(zip(listed(repeats), x.shape[1:], strict=True))
    tiles = [length for pair in pairs for length in pair]
    charge_copy(call, x, tiles, 2 * VALUE_WORK)
    y = np.empty((len(x), *tiles), x.dtype)
    y[...] = x[(slice(None), *[None, slice(None)] * len(pairs))]
    return y.reshape(len(x), *map(prod, pairs))


@operator("DepthToSpace")
def depth_to_space(
    call: Call, x: Tensor, *, blocksize: int, mode: Literal["DCR", "CRD"] = "DCR"
) -> Tensor:
    check(x.ndim == 5 and blocksize > 0, "it takes images and a positive size of blocks")
    charge_copy(call, x, (2, *x.shape[1:]), 2 * VALUE_WORK)
    rows, images, channels, height, width = x.shape
    depth = channels // blocksize**2
    if mode == "DCR":
        blocks = x.reshape(rows, images, blocksize, blocksize, depth, height, width)
        y = blocks.transpose(0, 1, 4, 5, 2, 6, 3)
    else:
        blocks = x.reshape(rows, images, depth, blocksize, blocksize, height, width)
        y = blocks.transpose(0, 1, 2, 5, 3, 6, 4)
    return y.reshape(rows, images, depth, height * blocksize, width * blocksize)


@operator("SpaceToDepth")
def space_to_depth(
    call: Call, x: Tensor, *, blocksize: int, mode: Literal["DCR", "CRD"] = "DCR"
) -> Tensor:
    check(x.ndim == 5 and blocksize > 0, "it takes images and a positive size of blocks")
    charge_copy(call, x, (2, *x.shape[1:]), 2 * VALUE_WORK)
    height, width = x.shape[3] // blocksize, x.shape[4] // blocksize
    blocks = x.reshape(*x.shape[:3], height, blocksize, width, blocksize)
    y = blocks.transpose((0, 1, 4, 6, 2, 3, 5) if mode == "DCR" else (0, 1, 2, 4, 6, 3, 5))
    return y.reshape(*x.shape[:2], x.shape[2] * blocksize**2, height, width)

"""The largest value or the mean of windows."""

from math import prod

import numpy as np

from compute.exact.graph import windows
from compute.exact.graph.calls import Call
from compute.exact.graph.floats import extreme, mean
from compute.exact.graph.form import Tensor
from compute.exact.graph.meter import CALL_WORK, PRODUCT_WORK, VALUE_WORK, check
from compute.exact.graph.registry import Flag, Floats, Ints, Numbers, operator
from compute.exact.graph.windows import AutoPad, Axis


@operator("MaxPool")
def max_pool(
    call: Call,
    x: Numbers,
    *,
    kernel_shape: Ints,
    auto_pad: AutoPad = "NOTSET",
    ceil_mode: Flag = 0,
    dilations: Ints = (),
    pads: Ints = (),
    storage_order: Flag = 0,  # noqa: ARG001  It orders the indices, which are no output here.
    strides: Ints = (),
) -> Tensor:
    axes = windows.read_axes(x, kernel_shape, strides, dilations, pads)
    axes = [axis.with_auto_pad(auto_pad) for axis in axes]
    axes = [axis.rounded_up() if ceil_mode else axis for axis in axes]
    least = -np.inf if x.dtype.kind == "f" else np.iinfo(x.dtype).min
    y = _combine(call, x, axes, np.maximum, least)
    y += 0  # Processors differ in the larger of 0 and -0.
    return windows.channels_first(y)


@operator("AveragePool")
def average_pool(
    call: Call,
    x: Floats,
    *,
    kernel_shape: Ints,
    auto_pad: AutoPad = "NOTSET",
    ceil_mode: Flag = 0,
    count_include_pad: Flag = 0,
    dilations: Ints = (),
    pads: Ints = (),
    strides: Ints = (),
) -> Tensor:
    given = windows.read_axes(x, kernel_shape, strides, dilations, pads)
    given = [axis.with_auto_pad(auto_pad) for axis in given]
    axes = [axis.rounded_up() if ceil_mode else axis for axis in given]
    y, counts = _combine(call, x, axes, np.add, 0), np.ones((), np.int64)
    call.make_like(y, PRODUCT_WORK, copies=0)
    call.make(y.shape[2:-1], 48, 4 * VALUE_WORK)
    for axis, places in zip(given, y.shape[2:-1], strict=True):
        counts = counts[..., None] * _count_taps(axis, places, bool(count_include_pad))
    y /= counts[..., None].astype(y.dtype)
    return windows.channels_first(y)


@operator("GlobalAveragePool")
def global_average_pool(call: Call, x: Floats) -> Tensor:
    check(x.ndim > 3, "the input has no spatial axis")
    return mean(call, x, range(3, x.ndim))


@operator("GlobalMaxPool")
def global_max_pool(call: Call, x: Floats) -> Tensor:
    check(x.ndim > 3 and x.size, "the input has no spatial axis")
    return extreme(np.maximum, call, x, range(3, x.ndim))


def _combine(call: Call, x: Tensor, axes: list[Axis], combine: np.ufunc, fill: float) -> Tensor:
    places, taps = windows.count_places(axes), prod(axis.taps for axis in axes)
    call.make((*x.shape[1:3], *places), x.itemsize, VALUE_WORK * taps)
    call.make((taps,), 128, CALL_WORK)
    views = windows.view_taps(windows.pad(call, windows.channels_last(x), axes, fill), axes, places)
    y = next(views).copy()
    for view in views:
        combine(y, view, out=y)
    return y


def _count_taps(axis: Axis, places: int, counts_pads: bool) -> Tensor:
    """Count the taps of each window that its mean covers."""
    starts = np.arange(places) * axis.stride
    ends = (0, axis.padded) if counts_pads else (axis.before, axis.before + axis.length)
    before, within = ((-((starts - end) // axis.dilation)).clip(0, axis.taps) for end in ends)
    counts: Tensor = within - before
    return counts

"""Convolutions. The terms of a sum go tap by tap, and within a tap by channel."""

from math import prod
from typing import Final, TypeAlias

import numpy as np

from compute.exact.float32.kernels import Packed
from compute.exact.graph import windows
from compute.exact.graph.calls import Call
from compute.exact.graph.factors import by_weights, pack, product_work
from compute.exact.graph.floats import charge_function
from compute.exact.graph.form import Tensor
from compute.exact.graph.hidden import shared
from compute.exact.graph.meter import CALL_WORK, NODE_WORK, VALUE_WORK, check
from compute.exact.graph.registry import Ints, Singles, operator
from compute.exact.graph.windows import AutoPad, Axis

_STRIP_PLACES: Final = 96
_STRIP_VALUES: Final = 1 << 17
"""A row is charged for the windows of so many places, or for about so many of their values."""
_PACKED_VALUES_MIN: Final = 256
_Factors: TypeAlias = Tensor | list[Tensor | Packed]
"""A matrix for each group of channels."""


@operator("Conv", weights=(1,))
def conv(
    call: Call,
    x: Singles,
    w: Singles,
    b: Singles | None = None,
    *,
    auto_pad: AutoPad = "NOTSET",
    dilations: Ints = (),
    group: int = 1,
    kernel_shape: Ints = (),
    pads: Ints = (),
    strides: Ints = (),
) -> Tensor:
    w = windows.read_weights(w, group, kernel_shape)
    axes = windows.read_axes(x, w.shape[2:], strides, dilations, pads)
    axes = [axis.with_auto_pad(auto_pad) for axis in axes]
    check(x.shape[2] == group * w.shape[1], "the channels do not fit the weights")
    shape = (x.shape[1], *windows.count_places(axes), len(w))
    places, taps = prod(shape[:-1]), prod(w.shape[2:])
    call.make(shape, 2 * x.itemsize, VALUE_WORK if group > 1 else 0)
    call.make((places + taps,), 32)
    bias = _read_bias(b, len(w))
    charge_function(call, "factor", x)
    padded = windows.pad(call, windows.channels_last(x), axes, 0)
    if w.shape[1] == 1 and group == len(w):
        call.spend(places * taps * (VALUE_WORK + 4 * group))
        y = _by_channels(call, padded, axes, w, bias)
    else:
        depth = taps * w.shape[1]
        call.make((min(places, _strip_places(depth)), taps), 4 * w.shape[1] + 8, 0)
        copying = places * (VALUE_WORK * taps + 4 * depth)
        call.spend(group * (product_work(places, depth, len(w) // group) + copying + NODE_WORK))
        y = _by_products(call, padded, axes, w, bias)
    return windows.channels_first(y.reshape(len(x), *shape))


@operator("ConvTranspose", weights=(1,))
def conv_transpose(
    call: Call,
    x: Singles,
    w: Singles,
    b: Singles | None = None,
    *,
    auto_pad: AutoPad = "NOTSET",
    dilations: Ints = (),
    group: int = 1,
    kernel_shape: Ints = (),
    output_padding: Ints = (),
    output_shape: Ints = (),
    pads: Ints = (),
    strides: Ints = (),
) -> Tensor:
    w = windows.read_weights(w, group, kernel_shape)
    axes = windows.read_axes(x, w.shape[2:], strides, dilations, pads)
    check(x.shape[2] == len(w), "the channels do not fit the weights")
    extras, lengths = output_padding or (0,) * len(axes), output_shape or (None,) * len(axes)
    axes = [_transpose(*own, auto_pad) for own in zip(axes, extras, lengths, strict=True)]
    width, taps = w.shape[1], prod(w.shape[2:])
    shape = (x.shape[1], *(axis.padded for axis in axes), group * width)
    call.make(shape, 2 * x.itemsize, 2 * VALUE_WORK)
    call.make((taps + 4 * group,), 128, 0)
    call.spend(group * (2 * NODE_WORK + taps * CALL_WORK))
    bias, y = _read_bias(b, shape[-1]), np.zeros((len(x), *shape), np.float32)

    def prepare() -> _Factors:
        return _pack_groups(call, np.moveaxis(w, 1, -1).reshape(group, -1, taps * width))

    sources, targets = np.split(windows.channels_last(x), group, -1), np.split(y, group, -1)
    for source, target, own in zip(sources, targets, call.prepared(w.size, prepare), strict=True):
        terms = by_weights(call, source, own)
        call.make(terms.shape[1:], 0)
        for tap, view in enumerate(windows.view_taps(target, axes, x.shape[3:])):
            np.add(view, terms[..., tap * width : (tap + 1) * width], out=view)
    inside = [slice(axis.before, axis.before + axis.length) for axis in axes]
    return windows.channels_first(y[:, :, *inside] + bias)


def _read_bias(b: Tensor | None, channels: int) -> Tensor:
    check(b is None or b.shape[1:] == (channels,), "the bias does not fit")
    return np.zeros(channels, np.float32) if b is None else shared(b)


def _by_channels(call: Call, padded: Tensor, axes: list[Axis], w: Tensor, bias: Tensor) -> Tensor:
    """Calculate a depthwise convolution."""
    own = call.prepared(w.size, lambda: call.loops.apply("factor", w.reshape(len(w), -1).T.copy()))
    starts, taps = windows.number_taps(prod(padded.shape[:2]), axes)
    return call.loops.weigh_taps(padded.reshape(-1, len(w)), starts, taps, own, bias)


def _by_products(call: Call, padded: Tensor, axes: list[Axis], w: Tensor, bias: Tensor) -> Tensor:
    groups, depth = padded.shape[-1] // w.shape[1], w[0].size

    def prepare() -> _Factors:
        matrices = np.moveaxis(w, 1, -1).reshape(groups, -1, depth).mT
        return _pack_groups(call, matrices, for_windows=True)

    factors, values = call.prepared(w.size, prepare), padded.ravel()
    starts, taps = windows.number_taps(prod(padded.shape[:2]), axes)
    starts *= padded.shape[-1]
    taps *= padded.shape[-1]
    if groups == 1:
        # Without gaps between them, the taps along the last axis are one run.
        runs = taps[:: axes[-1].taps] if axes[-1].dilation == 1 else taps
        return call.loops.matmul_windows(values, starts, runs, factors[0], bias)
    y = np.empty((len(starts), groups, len(w) // groups), np.float32)
    for group, own in enumerate(bias.reshape(groups, -1)):
        channels = values[group * w.shape[1] :]
        y[:, group] = call.loops.matmul_windows(channels, starts, taps, factors[group], own)
    return y


def _pack_groups(call: Call, matrices: Tensor, for_windows: bool = False) -> _Factors:
    """Lay out the weights. Tiny matrices share one array, as an object for each would be larger."""
    if matrices[0].size < _PACKED_VALUES_MIN:
        return call.loops.apply("factor", np.ascontiguousarray(matrices))
    return [pack(call, own, for_windows) for own in matrices]


def _strip_places(depth: int) -> int:
    return _STRIP_PLACES * (1 + _STRIP_VALUES // (_STRIP_PLACES * depth))


def _transpose(axis: Axis, extra: int, length: int | None, auto_pad: AutoPad) -> Axis:
    """Describe the output, over which the windows of a transposed convolution lie."""
    whole = (axis.length - 1) * axis.stride + axis.span + extra
    if length is None and auto_pad.startswith("SAME"):
        length = min(whole, axis.length * axis.stride)
    if length is None:
        axis = axis.with_auto_pad(auto_pad)
        axis = axis._replace(length=whole - axis.before - axis.after)
    else:
        cut = max(0, whole - length)
        before = (cut + (auto_pad != "SAME_UPPER")) // 2
        axis = axis._replace(length=length, before=before, after=cut - before)
    check(extra >= 0 and axis.length > 0, "the output has no size")
    return axis

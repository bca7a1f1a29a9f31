"""Quantized layers: exact products and convolutions of 8-bit integers, and their inputs.

Sums wrap around at 32 bits, so their order changes nothing.
"""

from collections.abc import Iterable
from functools import partial
from math import prod
from typing import Final, NamedTuple

import numpy as np

from compute.exact.graph import windows
from compute.exact.graph.calls import PREPARING_WORK, Call
from compute.exact.graph.factors import by_stacks, product_work
from compute.exact.graph.form import Tensor
from compute.exact.graph.hidden import aligned, check_one_type, for_all_rows, joint_shape, shared
from compute.exact.graph.loops import STRIP_VALUES, OctetWeights
from compute.exact.graph.meter import CALL_WORK, NODE_WORK, PRODUCT_WORK, VALUE_WORK, check
from compute.exact.graph.registry import Ints, Octets, Singles, operator
from compute.exact.graph.windows import AutoPad

_CHARGED_TERMS: Final = 256
"""A product is charged as one of floats, in blocks of so many terms. Some machines need that."""
_KEPT_VALUES_MIN: Final = 1024
"""Fewer weights of a group are laid out for each use, as their objects would be larger."""
_GROUP_WORK: Final = 8 * NODE_WORK


class _Windows(NamedTuple):
    """A left factor, as `OctetWeights.multiply` takes it."""

    pixels: Tensor
    zeros: Tensor
    starts: Tensor
    taps: Tensor


@operator("DynamicQuantizeLinear", outputs_max=3)
def dynamic_quantize_linear(call: Call, x: Singles) -> tuple[Tensor, ...]:
    """Each row has its own scale. The result has the same order in memory."""
    call.make_like(x, 2 * VALUE_WORK)
    call.spend(30 * CALL_WORK)
    call.make_like(x, PRODUCT_WORK + 4 * VALUE_WORK, copies=3)
    call.spend(10 * CALL_WORK)
    order = [0, *sorted(range(1, x.ndim), key=lambda axis: -x.strides[axis])]
    x = x.transpose(order)
    y, scales, zeros = call.loops.quantize(x.reshape(len(x), -1))
    return y.reshape(x.shape).transpose([*map(order.index, range(x.ndim))]), scales, zeros


@operator("MatMulInteger", weights=(1, 3))
def matmul_integer(
    call: Call, a: Octets, b: Octets, a_zero: Octets | None = None, b_zero: Octets | None = None
) -> Tensor:
    check(a.ndim > 2 and b.ndim > 2 and b.size, "a factor is no matrix")
    check(a.shape[-1] == b.shape[-2], "the factors do not fit each other")
    call.make(a.shape[1:], 8)
    a_zero = _read_zero(a, a_zero[..., None] if a_zero is not None and a_zero.ndim == 2 else a_zero)
    if call.kept is None or b.ndim > 3:
        call.make(b.shape[1:], 12)
        right = np.subtract(b, _read_zero(b, b_zero), dtype=np.int32)
        return by_stacks(call, np.subtract(a, a_zero, dtype=np.int32), right)

    def prepare() -> OctetWeights:
        zeros = _read_zero(b, b_zero)[0]
        return call.loops.pack_octets(b, np.broadcast_to(zeros, (len(zeros), b.shape[-1])))

    call.make((*a.shape[1:-1], b.shape[-1]), 8)
    weights = call.prepared(b.size, prepare)
    _charge_blocks(call, a.shape[1:-1], *b.shape[1:])
    a, a_zero = for_all_rows(a, a_zero)
    if not a.size:
        return np.zeros((*a.shape[:-1], b.shape[-1]), np.int32)
    if a_zero.shape[-1] == 1:
        return _multiply(a, a_zero, weights)
    # A zero point that differs between the terms is a second left factor.
    nothing = np.zeros(1, a.dtype)
    y = _multiply(a, nothing, weights)
    y -= _multiply(np.broadcast_to(a_zero, a.shape), nothing, weights)
    return y


@operator("ConvInteger", weights=(1, 3), since=2)
def conv_integer(
    call: Call,
    x: Octets,
    w: Octets,
    x_zero: Octets | None = None,
    w_zero: Octets | None = None,
    *,
    auto_pad: AutoPad = "NOTSET",
    dilations: Ints = (),
    group: int = 1,
    kernel_shape: Ints = (),
    pads: Ints = (),
    strides: Ints = (),
) -> Tensor:
    """The input is padded with its zero point. The weights may have one for each output channel."""
    w = windows.read_weights(w, group, kernel_shape)
    axes = windows.read_axes(x, w.shape[2:], strides, dilations, pads)
    axes = [axis.with_auto_pad(auto_pad) for axis in axes]
    check(x.shape[2] == group * w.shape[1], "the channels do not fit the weights")
    x, x_zero = for_all_rows(x, _read_channel_zeros(x, x_zero, 1))
    w_zeros = shared(_read_channel_zeros(w, w_zero, len(w)))
    shape = (x.shape[1], *windows.count_places(axes), len(w))
    places, tap_count = prod(shape[:-1]), prod(w.shape[2:])
    call.make(shape, 16, 2 * VALUE_WORK)
    call.make((places + tap_count,), 48)
    padded = windows.pad(call, windows.channels_last(x), axes, aligned(x, x_zero[:, 0])[1])
    call.make(padded.shape[1:], 8, 4 * VALUE_WORK)
    starts, taps = windows.number_taps(prod(padded.shape[:2]), axes)
    left = _Windows(padded.reshape(-1, x.shape[2]), x_zero.repeat(places), starts, taps)
    w = w.reshape(len(w), -1, tap_count).T
    if w.shape[1] == 1 and group == len(w_zeros):
        call.spend(places * tap_count * (4 * VALUE_WORK + 8 * group))
        own = call.prepared(w.size, lambda: np.subtract(w[:, 0], w_zeros, dtype="i4", order="C"))
        y = call.loops.weigh_octets(*left, own)
    else:
        _charge_groups(call, places, w.shape, group)
        y = _by_groups(call, left, w, w_zeros, group)
    return windows.channels_first(y.reshape(len(x), *shape))


def _read_zero(x: Tensor, zero: Tensor | None) -> Tensor:
    """Give a zero point the rank of its factor."""
    zero = np.zeros(1, x.dtype) if zero is None else zero
    check_one_type(x, zero)
    _, zero = aligned(x, zero)
    check(joint_shape(x.shape, zero.shape)[1:] == x.shape[1:], "a zero point does not fit")
    return zero


def _multiply(a: Tensor, zero: Tensor, weights: OctetWeights) -> Tensor:
    zeros = np.empty((*a.shape[:-1], 1), a.dtype)
    zeros[...] = zero
    starts, taps = np.arange(zeros.size), np.zeros(1, np.int64)
    y = weights.multiply(a.reshape(zeros.size, -1), zeros.ravel(), starts, taps)
    return y.reshape(*a.shape[:-1], -1)


def _charge_blocks(call: Call, lines: tuple[int, ...], depth: int, width: int) -> None:
    for first in range(0, depth, _CHARGED_TERMS):
        terms = min(_CHARGED_TERMS, depth - first)
        with call.passing():
            call.make((*lines, width), 4, 0)
            call.spend(product_work(prod(lines), terms, width) + 4 * CALL_WORK)
            call.make((*lines, terms), 8)


def _read_channel_zeros(x: Tensor, zero: Tensor | None, channels: int) -> Tensor:
    """Give zero points the shape (rows, channels)."""
    zero = np.zeros(1, x.dtype) if zero is None else zero
    check_one_type(x, zero)
    check(zero.shape[1:] in ((), (1,), (channels,)), "a zero point does not fit")
    return np.broadcast_to(zero.reshape(len(zero), -1), (len(zero), channels))


def _charge_groups(call: Call, places: int, shape: tuple[int, ...], groups: int) -> None:
    """Charge for the slowest way: windows are copied in strips, and multiplied as floats."""
    taps, channels, width = shape[0], shape[1], shape[2] // groups
    depth = taps * channels
    strip_places = min(places, max(1, STRIP_VALUES // depth))
    call.make((strip_places, taps), 12 * channels + 16, 0)
    strips, blocks = -(-places // strip_places), -(-depth // _CHARGED_TERMS)
    products = strips * (product_work(strip_places, depth, width) + blocks * NODE_WORK)
    copying = places * (2 * VALUE_WORK * taps + 16 * depth + VALUE_WORK * blocks * width)
    preparing = PREPARING_WORK * min(depth * width, _KEPT_VALUES_MIN)
    call.spend(groups * (products + copying + preparing + _GROUP_WORK))


def _by_groups(call: Call, left: _Windows, w: Tensor, zeros: Tensor, groups: int) -> Tensor:
    """w: (taps, channels of a group, outputs of all groups)."""
    channels, width = w.shape[1], len(zeros) // groups

    def pack(group: int) -> OctetWeights:
        outputs = slice(group * width, (group + 1) * width)
        return call.loops.pack_octets(w[..., outputs], zeros[None, outputs])

    if groups == 1:
        return call.prepared(w.size, lambda: pack(0)).multiply(*left)
    factors: Iterable[OctetWeights] = map(pack, range(groups))
    if w.size // groups >= _KEPT_VALUES_MIN:
        factors = call.prepared(w.size, partial(list, factors))
    y = np.empty((len(left.starts), groups, width), np.int32)
    for group, factor in enumerate(factors):
        own = left.pixels[:, group * channels : (group + 1) * channels]
        y[:, group] = factor.multiply(*left._replace(pixels=own))
    return y

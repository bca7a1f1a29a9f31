"""Where the windows of a convolution or a pool lie. Their tensors have the channels last."""

from collections.abc import Iterator, Sequence
from itertools import product
from typing import Final, Literal, NamedTuple, TypeAlias

import numpy as np

from compute.exact.graph.calls import Call
from compute.exact.graph.form import Tensor
from compute.exact.graph.hidden import shared
from compute.exact.graph.meter import CALL_WORK, check
from compute.exact.graph.registry import Ints

AutoPad: TypeAlias = Literal["NOTSET", "", "VALID", "SAME_UPPER", "SAME_LOWER"]
_DISTANCE_MAX: Final = 1 << 30


class Axis(NamedTuple):
    """The windows along one spatial axis."""

    length: int
    taps: int
    stride: int
    dilation: int
    before: int
    after: int

    @property
    def span(self) -> int:
        return (self.taps - 1) * self.dilation + 1

    @property
    def padded(self) -> int:
        return self.before + self.length + self.after

    @property
    def places(self) -> int:
        return (self.padded - self.span) // self.stride + 1

    def with_auto_pad(self, auto_pad: AutoPad) -> "Axis":
        if auto_pad == "VALID":
            return self._replace(before=0, after=0)
        if not auto_pad.startswith("SAME"):
            return self
        lack = max(0, (self.length - 1) // self.stride * self.stride + self.span - self.length)
        before = (lack + (auto_pad == "SAME_LOWER")) // 2
        return self._replace(before=before, after=lack - before)

    def rounded_up(self) -> "Axis":
        """Pad for a last window that reaches over the end, if that begins inside the input."""
        more = (self.span - self.padded) % self.stride
        begins_inside = self.padded + more - self.span < self.before + self.length
        return self._replace(after=self.after + more) if begins_inside else self


def read_weights(w: Tensor, group: int, kernel_shape: Ints) -> Tensor:
    """Check the weights of a convolution, and take their hidden axis off. Raises Apart."""
    check(w.ndim > 3 and w.size and kernel_shape in ((), w.shape[3:]), "the weights do not fit")
    check(group > 0 and w.shape[1] % group == 0, "the groups do not divide the channels")
    return shared(w)


def read_axes(x: Tensor, kernel: Ints, strides: Ints, dilations: Ints, pads: Ints) -> list[Axis]:
    """Check the attributes for a tensor of (rows, batch, channels, *space)."""
    rank = len(kernel)
    check(0 < rank == x.ndim - 3 and x.size, "the input does not fit the kernel")
    strides, dilations = strides or (1,) * rank, dilations or (1,) * rank
    pads = pads or (0, 0) * rank
    distances = kernel + strides + dilations
    is_in_range = min(distances) > 0 and min(pads) >= 0 and max(distances + pads) < _DISTANCE_MAX
    check(is_in_range, "a size of the window is out of range")
    fields = zip(x.shape[3:], kernel, strides, dilations, pads[:rank], pads[rank:], strict=True)
    return [Axis(*own) for own in fields]


def channels_last(x: Tensor) -> Tensor:
    return x.transpose(0, 1, *range(3, x.ndim), 2)


def channels_first(x: Tensor) -> Tensor:
    """Give a view in ONNX's order. In memory, the channels stay last for the next convolution."""
    return x.transpose(0, 1, -1, *range(2, x.ndim - 1))


def pad(call: Call, x: Tensor, axes: Sequence[Axis], fill: float | Tensor) -> Tensor:
    """Give a contiguous tensor in which all windows lie."""
    shape = (*x.shape[:2], *(axis.padded for axis in axes), x.shape[-1])
    call.make(shape[1:], x.itemsize)
    call.spend(8 * CALL_WORK * len(axes))
    if shape == x.shape:
        return np.ascontiguousarray(x)
    padded, inside = np.empty(shape, x.dtype), [slice(None), slice(None)]
    for axis in axes:
        padded[(*inside, slice(axis.before))] = fill
        padded[(*inside, slice(axis.before + axis.length, None))] = fill
        inside.append(slice(axis.before, axis.before + axis.length))
    padded[tuple(inside)] = x
    return padded


def count_places(axes: Sequence[Axis]) -> Ints:
    places = tuple(axis.places for axis in axes)
    check(min(places) > 0, "the window is larger than the input")
    return places


def view_taps(padded: Tensor, axes: Sequence[Axis], places: Ints) -> Iterator[Tensor]:
    """Give for each tap the values that it meets at all places."""
    cuts = [
        [
            slice(first, first + (count - 1) * axis.stride + 1, axis.stride)
            for first in range(0, axis.span, axis.dilation)
        ]
        for axis, count in zip(axes, places, strict=True)
    ]
    for cut in product(*cuts):
        yield padded[:, :, *cut]


def number_taps(images: int, axes: Sequence[Axis]) -> tuple[Tensor, Tensor]:
    """Give the first pixel of each window in the padded tensor, and the distances of its taps."""
    starts, taps = np.arange(images), np.arange(1)
    for axis in axes:
        starts = (starts[:, None] * axis.padded + np.arange(axis.places) * axis.stride).ravel()
        taps = (taps[:, None] * axis.padded + np.arange(axis.taps) * axis.dilation).ravel()
    return starts, taps

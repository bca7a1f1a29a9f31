"""The `Loops` in machine code. This file checks the shapes that `kernels` trust."""

from collections.abc import Callable
from typing import Final

import numpy as np

from compute.exact.compiling import count_threads
from compute.exact.float32 import compiled
from compute.exact.float32.compiled.products import scratch
from compute.exact.float32.compiled.threads import spread
from compute.exact.float32.compiled.tiles import PANEL_WIDTH, TILE_ROWS
from compute.exact.float32.kernels import CHAINS, Packed, aligned
from compute.exact.graph.form import Tensor
from compute.exact.graph.loops import Function, gathering, integers, kernels
from p2p_aios.errors import invariant

IS_COMPILED = True

_THREAD_ROWS_MIN: Final = 128
"""For fewer rows, it does not pay that each thread reads all of a wide right factor."""

norm = compiled.norm
pack_octets = integers.pack_octets
weigh_octets = integers.weigh_octets
quantize = integers.quantize


def apply(function: Function, x: Tensor) -> Tensor:
    return _for_each_value(kernels.FUNCTIONS[function], x)


def clip(x: Tensor, low: float, high: float) -> Tensor:
    return _for_each_value(kernels.clip, x, low, high)


def sum(x: Tensor) -> Tensor:
    sums = np.empty(len(x), np.float32)
    kernels.sum_rows(sums, _adjacent(x))
    return sums


def softmax(x: Tensor) -> Tensor:
    y = np.empty(x.shape, np.float32)
    kernels.softmax(y, _adjacent(x))
    return y


def pack(b: Tensor, for_windows: bool = False) -> Tensor | Packed:
    """A narrow factor stays as it is: its panel would take many times its memory."""
    if b.shape[1] < PANEL_WIDTH:
        return np.ascontiguousarray(b)
    packed = compiled.pack(b)
    if not for_windows or packed.panels.dtype == np.float32:
        return packed
    panels = aligned(packed.panels.shape)
    panels[...] = packed.panels
    return Packed(panels, packed.shape)


def matmul(a: Tensor, b: Tensor | Packed, bias: Tensor | None = None) -> Tensor:
    is_short = isinstance(b, Packed) and b.panels.dtype != np.float32
    if is_short or len(a) <= TILE_ROWS or a.shape[1] < CHAINS:
        return compiled.matmul(apply("factor", a), b, bias)
    bias = np.zeros(b.shape[1], np.float32) if bias is None else bias
    starts = np.arange(0, a.size, a.shape[1])
    return matmul_windows(a.ravel(), starts, starts[:1], b, bias)


def matmul_windows(
    x: Tensor, starts: Tensor, runs: Tensor, b: Tensor | Packed, bias: Tensor
) -> Tensor:
    height, (depth, width) = len(starts), b.shape
    length, rest = divmod(depth, len(runs))
    is_inside = starts.min() + runs.min() >= 0 and starts.max() + runs.max() + length <= len(x)
    invariant(is_inside and x.flags.c_contiguous and not rest, "the windows fit")
    invariant(bias.shape == (width,), "the bias fits")
    starts, runs = np.ascontiguousarray(starts), np.ascontiguousarray(runs)
    c, start = aligned((height, width)), _adjacent(bias)[None]
    is_packed = isinstance(b, Packed)
    right = b.panels if isinstance(b, Packed) else _adjacent(b)[None]

    def multiply(rows: slice, columns: slice) -> None:
        own = right[columns.start // PANEL_WIDTH :] if is_packed else right[:, :, columns]
        left = x, starts[rows], runs
        gathering.multiply_windows(
            c[rows, columns], start[:, columns], *left, own, is_packed, *_find_room()
        )

    work = height * depth * width
    if height > min(width, count_threads(work) * _THREAD_ROWS_MIN):
        spread(lambda rows: multiply(rows, slice(0, width)), height, work, TILE_ROWS)
    else:
        spread(lambda columns: multiply(slice(0, height), columns), width, work, PANEL_WIDTH)
    return c


def matmul_stacks(a: Tensor, b: Tensor) -> Tensor:
    invariant(a.shape[:2] == b.shape[:2] and a.shape[3] == b.shape[2] > 0, "the factors fit")
    c = aligned((*a.shape[:3], b.shape[3]))
    a = a if a.strides[3] == a.itemsize and a.flags.aligned else a.copy()
    b = b if b.itemsize in b.strides[2:] else b.copy()
    starts = np.arange(a.shape[2]) * (a.strides[2] // a.itemsize)
    zeros = np.zeros((1, b.shape[3]), np.float32)
    gathering.multiply_stacks(c, zeros, a, starts, b, *_find_room())
    return c


def matmul_doubles(a: Tensor, b: Tensor) -> Tensor:
    invariant(len(a) == len(b) and a.shape[2] == b.shape[1], "the factors fit")
    c = np.zeros((*a.shape[:2], b.shape[2]))
    kernels.multiply_doubles(c, np.ascontiguousarray(a), np.ascontiguousarray(b))
    return c


def weigh_taps(x: Tensor, starts: Tensor, taps: Tensor, w: Tensor, b: Tensor) -> Tensor:
    is_inside = starts.min() + taps.min() >= 0 and starts.max() + taps.max() < len(x)
    invariant(is_inside and w.shape == (len(taps), len(b)) and x.shape[1] == len(b), "taps fit")
    y = np.empty((len(starts), len(b)), np.float32)
    kernels.weigh_taps(y, starts, _adjacent(x), taps, _adjacent(w), _adjacent(b))
    return y


def _find_room() -> tuple[Tensor, Tensor]:
    """Give this thread's memory for a block of a right factor, and for a strip of a left one."""
    return scratch.room, np.ndarray(gathering.STRIP_SHAPE, np.float32, scratch.room[-1])


def _for_each_value(loop: Callable[..., None], x: Tensor, *further: float) -> Tensor:
    """The result has the same order in memory."""
    if x.flags.c_contiguous:
        y = np.empty(x.shape, np.float32)
        loop(y.reshape(1, -1), x.reshape(1, -1), *further)
        return y
    y = np.empty_like(x)
    if y.strides != x.strides:
        y[...] = x
        x = y
    loop(y.ravel("K")[None], x.ravel("K")[None], *further)
    return y


def _adjacent(x: Tensor) -> Tensor:
    return x if x.strides[-1] == x.itemsize else x.copy()

"""The `Loops` in machine code. This file checks the shapes that `kernels` trust."""

from collections.abc import Callable

import numpy as np

from compute.exact.float32 import compiled
from compute.exact.float32.compiled.products import scratch
from compute.exact.float32.compiled.tiles import PANEL_WIDTH
from compute.exact.float32.kernels import Packed
from compute.exact.graph.form import Tensor
from compute.exact.graph.loops import Function, integers, kernels
from p2p_aios.errors import invariant

IS_COMPILED = True

norm = compiled.norm
matmul = compiled.matmul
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


def pack(b: Tensor) -> Tensor | Packed:
    """A narrow factor stays as it is: its panel would take many times its memory."""
    return compiled.pack(b) if b.shape[1] >= PANEL_WIDTH else np.ascontiguousarray(b)


def matmul_stacks(a: Tensor, b: Tensor) -> Tensor:
    invariant(a.shape[:2] == b.shape[:2] and a.shape[3] == b.shape[2] > 0, "the factors fit")
    c = np.empty((*a.shape[:3], b.shape[3]), np.float32)
    b = b if b.itemsize in b.strides[2:] else b.copy()
    kernels.multiply_stacks(c, a, b, np.zeros((1, b.shape[3]), np.float32), scratch.room)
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

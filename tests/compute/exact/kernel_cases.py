"""Seeded calls of all float32 kernels, at the edges of tiles, of float32, and of mapped memory."""

import ctypes
import mmap
import platform
import sys
from collections.abc import Callable
from contextlib import contextmanager
from math import prod

import numpy as np
import pytest

from compute.exact.float32.kernels import AdamStep, Kernels

SIZES = (1, 2, 3, 4, 5, 6, 7, 8, 9, 13, 15, 16, 17, 31, 32, 33, 47, 48, 49, 63, 64, 65, 97)
LONG_SIZES = (191, 192, 193, 383, 384, 385, 401, 769)
EXTREMES = (0.0, -0.0, 1e-45, -1e-39, 1.2e-38, 3.4e38, -3.4e38, 2e19, -40, np.inf, -np.inf, np.nan)

on_x86 = pytest.mark.skipif(
    (sys.platform, platform.machine()) != ("linux", "x86_64"), reason="it sets up an x86 processor"
)
MXCSR_BITS = {"ftz": 0x8000, "daz": 0x40, "down": 0x2000, "up": 0x4000, "toward zero": 0x6000}
_libc = ctypes.CDLL(None)


@contextmanager
def switched(mode: str):
    """Set a mode of the calling thread, as a library would."""
    libm, before = ctypes.CDLL("libm.so.6"), (ctypes.c_uint32 * 8)()
    libm.fegetenv(before)
    libm.fesetenv((ctypes.c_uint32 * 8)(*before[:7], before[7] | MXCSR_BITS[mode]))
    try:
        yield
    finally:
        libm.fesetenv(before)


def fenced(shape: tuple[int, ...], dtype=np.float32, is_at_end: bool = True) -> np.ndarray:
    """An array beside a page whose use ends the process. It is full of NaN."""
    size, page = prod(shape) * np.dtype(dtype).itemsize, mmap.PAGESIZE
    room = np.frombuffer(mmap.mmap(-1, size + -size % page + 2 * page), np.uint8)
    room[:] = 255
    for fence in (room[:page], room[-page:]):
        assert _libc.mprotect(ctypes.c_void_p(fence.ctypes.data), ctypes.c_size_t(page), 0) == 0
    start = len(room) - page - size if is_at_end else page
    return room[start : start + size].view(dtype).reshape(shape)


def bits(x) -> np.ndarray:
    """They tell the two zeros apart, but no NaN from another."""
    assert x.dtype == np.float32
    return np.where(np.isnan(x), np.float32("nan"), x).view(np.uint32)


class Draw:
    """Five seeds in a row give plain, spread, underflowing, subnormal and extreme values."""

    def __init__(self, seed: int) -> None:
        self.random, self.kind = np.random.default_rng(seed), seed % 5

    def one_of(self, choices):
        return choices[self.random.integers(len(choices))]

    def array(self, *shape: int) -> np.ndarray:
        x = fenced(shape, is_at_end=self.one_of((True, True, False)))
        low, high = ((0, 1), (-20, 8), (-80, -60), (-152, -124), (0, 3))[self.kind]
        if self.kind == 3 and self.one_of((True, False)):
            low, high = -2, 2
        x[:] = np.ldexp(self.random.normal(size=shape), self.random.integers(low, high, shape))
        if self.kind == 4:
            x.flat[self.random.integers(x.size, size=2)] = self.random.choice(EXTREMES, 2)
        return x

    def view(self, rows: int, columns: int) -> np.ndarray:
        match self.random.integers(6):
            case 0 | 1:
                return self.array(columns, rows).T
            case 2:
                return self.array(rows, columns + 3)[::-1, 3:]
            case 3:
                return self.array(rows, 2 * columns)[:, 1::2]
        return self.array(rows, columns)


def products(kernels: Kernels, draw: Draw) -> list:
    sizes = [draw.one_of(SIZES), draw.one_of(SIZES[:13]), draw.one_of(LONG_SIZES)]
    height, depth, width = draw.random.permutation(sizes)
    if draw.one_of(range(12)) == 0:
        height, depth, width = draw.one_of((1, 7, 65)), 387, 389
    a, b = draw.view(height, depth), draw.view(depth, width)
    if draw.one_of((True, False)):
        b.view(np.uint32)[:] &= 0xFFFF0000
    right = draw.one_of((b, kernels.pack(b), kernels.pack(b.T).T))
    if draw.one_of((True, False)):
        return [kernels.matmul(a, right, draw.one_of((None, draw.array(width))))]
    total = draw.array(height, width + 2)
    kernels.add_product(total[:, 2:], a, right)
    return [total]


def loops(kernels: Kernels, draw: Draw) -> list:
    height, width = draw.one_of(SIZES[:9]), draw.one_of(SIZES + LONG_SIZES)
    x, g, both = draw.view(height, width), draw.view(height, width), draw.view(height, 2 * width)
    gain, bias, epsilon = draw.array(width), draw.array(width), draw.one_of((1e-12, 1e-5))
    rotated, state = draw.array(height, 4 * width + 1), draw.array(3, height, width)
    kernels.rotate(rotated[:, 1:], x, g)
    state[2] = abs(state[2])
    kernels.adamw(*state, g, AdamStep(0.7, 0.9999, 0.003, 3.3))
    return [
        rotated,
        state,
        np.float32(kernels.dot(x, g)),
        kernels.sum_rows(x, [height // 2, height - height // 2]),
        kernels.norm(x, gain, bias, epsilon),
        kernels.norm(x, gain, None, epsilon),
        kernels.norm_gradient(x, g, gain, True, epsilon),
        kernels.norm_gradient(x, g, gain, False, epsilon),
        kernels.relu(x),
        kernels.relu_gradient(x, g),
        kernels.gelu(x),
        kernels.gelu_gradient(x, g),
        kernels.swiglu(both),
        kernels.swiglu_gradient(both, g),
        *kernels.softmax(x),
        *kernels.cross_entropy(x, draw.random.integers(width, size=height)),
    ]


def attention(kernels: Kernels, draw: Draw) -> list:
    lengths = [draw.one_of(SIZES) for _ in range(draw.one_of((1, 2)))]
    tokens, cached = sum(lengths), draw.one_of((0, 0, 5, 380))
    width, (heads, groups) = draw.one_of((1, 6, 17, 64)), draw.one_of(((1, 1), (3, 1), (4, 2)))
    q, g = (draw.view(tokens, heads * width) for _ in "qg")
    k, v = (draw.view(cached + tokens, groups * width) for _ in "kv")
    layout = lengths, width, draw.one_of((True, True, False))
    gradients = [] if cached else [kernels.attention_gradient(q, k, v, g, *layout)]
    return [kernels.attention(q, k, v, *layout), *gradients]


def halfway_sums(draw: Draw) -> list[np.ndarray]:
    """a, b and c for which a × b + c is so near the middle of two float32 that float64 hits it."""
    powers, nudges = np.r_[[-149] * 20, -149:100:4], draw.random.integers(1, 9, 83) * 2.0**-23
    a = np.ldexp(1 + nudges, powers // 2) * draw.random.choice((-1, 1), 83)
    b = np.ldexp(1 - nudges, powers - powers // 2 - 1)
    c = np.ldexp(draw.random.integers(1, 1 << 23, 83) + (powers > -149) * 2.0**23, powers)
    return [x.astype(np.float32) for x in (a, b, c)]


def roundings(kernels: Kernels, draw: Draw) -> list:
    a, b, c = halfway_sums(draw)
    return [kernels.matmul(np.stack([c, a], axis=1), np.stack([np.ones_like(b), b]))]


CASES = {roundings: 3, products: 150, loops: 60, attention: 30}
"""With the number of seeds for each."""


def run(case: Callable, kernels: Kernels, seed: int) -> list[bytes]:
    return [bits(result).tobytes() for result in case(kernels, Draw(seed))]

"""The compiled `Loops` for integers of 8 bits. This file checks the shapes that kernels trust.

A product is exact in every layout of its weights, so a machine takes the quickest one that gives
the results of the reference there.
"""

from collections.abc import Callable
from functools import cache
from typing import Final, NamedTuple

import numpy as np

from compute.exact.float32 import compiled
from compute.exact.float32.compiled.instructions import PROCESSOR
from compute.exact.float32.compiled.integers import HAS_VNNI
from compute.exact.float32.compiled.tiles import PANEL_WIDTH
from compute.exact.float32.kernels import CHAINS, aligned
from compute.exact.graph.form import Tensor
from compute.exact.graph.loops import STRIP_VALUES, OctetWeights, integer_kernels, reference
from compute.exact.graph.loops.integer_kernels import LANES
from compute.exact.transformer.seeded import seeded_octets
from p2p_aios.errors import invariant

_WEIGHT_BYTES_MAX: Final = 4
"""What loading charges for a prepared weight."""
_EXACT_TERMS: Final = 256
"""So many products of 255 × 255 add up exactly in float32."""


class WordFormat(NamedTuple):
    """What a kernel finds in the words of its factors."""

    multiply: Callable[..., None]
    left: type[np.integer]
    right: type[np.integer]


QUADS: Final = WordFormat(integer_kernels.multiply_quads, np.uint8, np.int8)
PAIRS: Final = WordFormat(integer_kernels.multiply_pairs, np.int16, np.int16)


class WordWeights:
    """Weights in strips of words, without their zero points.

    Σ (a - α)(b - β) is Σ ab - α Σ (b - β) - β Σ a, also where sums wrap around.
    """

    def __init__(self, words: WordFormat, w: Tensor, zeros: Tensor) -> None:
        w, zeros = _shifted(w, np.int8), _shifted(zeros[0], np.int8).astype(np.int32)
        self._words, self._shape = words, w.shape
        self._strips = _lay_out_strips(w, words.right)
        self._column_terms = np.zeros((2, len(self._strips) * LANES), np.int32)
        sums = w.sum(axis=(0, 1), dtype=np.int32) - zeros * (w.size // len(zeros))
        self._column_terms[:, : len(zeros)] = sums, zeros
        self._has_zeros = bool(zeros.any())

    def multiply(self, x: Tensor, zeros: Tensor, starts: Tensor, taps: Tensor) -> Tensor:
        _check_windows(x, zeros, starts, taps, self._shape[:2])
        x, row_terms = _shifted(x, np.uint8), np.zeros((2, len(starts)), np.int32)
        row_terms[0] = _shifted(zeros, np.uint8)
        if self._has_zeros:
            integer_kernels.sum_windows(row_terms[1:], np.ascontiguousarray(x), starts, taps)
        c = aligned((len(starts), self._shape[2]), np.int32)
        left = _as_words(x, self._words.left), starts, taps
        self._words.multiply(c.view(np.float32), *left, self._strips, row_terms, self._column_terms)
        return c


class FloatWeights:
    """Weights for the product of floats, in blocks whose sums are exact."""

    def __init__(self, w: Tensor, zeros: Tensor) -> None:
        self._shape = w.shape
        centered = np.subtract(w, zeros, dtype=np.float32, order="C").reshape(-1, w.shape[2])
        blocks = [centered[at : at + _EXACT_TERMS] for at in range(0, len(centered), _EXACT_TERMS)]
        is_wide = w.shape[2] >= PANEL_WIDTH
        self._blocks = [compiled.pack(block) if is_wide else block for block in blocks]

    def multiply(self, x: Tensor, zeros: Tensor, starts: Tensor, taps: Tensor) -> Tensor:
        _check_windows(x, zeros, starts, taps, self._shape[:2])
        c, depth = np.zeros((len(starts), self._shape[2]), np.int32), len(taps) * x.shape[1]
        step = max(1, STRIP_VALUES // depth)
        for first in range(0, len(starts), step):
            own = slice(first, first + step)
            strip = x[starts[own, None] + taps].reshape(-1, depth)
            for at, block in zip(range(0, depth, _EXACT_TERMS), self._blocks, strict=True):
                a = np.subtract(strip[:, at : at + _EXACT_TERMS], zeros[own, None], dtype="f4")
                sums = c[own]
                np.add(sums, compiled.matmul(a, block), out=sums, dtype="i4", casting="unsafe")
        return c


def pack_octets(w: Tensor, zeros: Tensor) -> OctetWeights:
    """Thin weights become floats: their strips would take many times their memory."""
    invariant(w.size > 0 and zeros.shape[1:] == w.shape[2:], "each column has a zero point")
    if len(zeros) == 1 and (words := choose_words()):
        taps, channels, width = w.shape
        column_bytes = 4 * (taps * _count_words(channels, words.right) + 2)
        if column_bytes * (width + -width % LANES) <= _WEIGHT_BYTES_MAX * w.size:
            return WordWeights(words, w, zeros)
    return FloatWeights(w, zeros)


def weigh_octets(x: Tensor, zeros: Tensor, starts: Tensor, taps: Tensor, w: Tensor) -> Tensor:
    _check_windows(x, zeros, starts, taps, w.shape)
    y = np.zeros((len(starts), x.shape[1]), np.int32)
    x, zeros = (np.ascontiguousarray(_shifted(own, np.uint8)) for own in (x, zeros[:, None]))
    integer_kernels.weigh_bytes(y, x, zeros, starts, taps, np.ascontiguousarray(w))
    return y


def quantize(x: Tensor) -> tuple[Tensor, Tensor, Tensor]:
    y = np.empty(x.size + CHAINS, np.uint8)[: x.size].reshape(x.shape)
    scales, zeros = np.empty(len(x), np.float32), np.empty(len(x), np.float32)
    integer_kernels.quantize(y, scales, zeros, np.ascontiguousarray(x))
    return y, scales, zeros.astype(np.uint8)


@cache
def choose_words() -> WordFormat | None:
    """Find the quickest kernel that is right on this machine. None stands for that of floats.

    On ARM, the portable form of pairs takes more instructions than floats do.
    """
    formats = [QUADS, PAIRS] if HAS_VNNI else [] if PROCESSOR.name == "NEON" else [PAIRS]
    return next(filter(_agrees_with_reference, formats), None)


def _agrees_with_reference(words: WordFormat) -> bool:
    """Try whole tiles and their edges."""
    x, w = seeded_octets("x", (20, 37)), seeded_octets("w", (3, 37, 5 * LANES + 3))
    windows = x, x[:13, 0], np.arange(13), np.array([0, 2, 7])
    expected = reference.pack_octets(w, w[0, :1]).multiply(*windows)
    return np.array_equal(WordWeights(words, w, w[0, :1]).multiply(*windows), expected)


def _check_windows(
    x: Tensor, zeros: Tensor, starts: Tensor, taps: Tensor, shape: tuple[int, ...]
) -> None:
    invariant(shape == (len(taps), x.shape[1]) and zeros.shape == starts.shape, "the factors fit")
    is_inside = starts.min() + taps.min() >= 0 and starts.max() + taps.max() < len(x)
    invariant(is_inside and starts.flags.c_contiguous and taps.flags.c_contiguous, "taps fit")


def _shifted(x: Tensor, dtype: type[np.integer]) -> Tensor:
    """Move octets by 128 if they have the other type. With their zero point, nothing changes."""
    return x if x.dtype == dtype else (x.view(np.uint8) ^ 0x80).view(dtype)


def _count_words(channels: int, dtype: type[np.integer]) -> int:
    return -(-channels * np.dtype(dtype).itemsize // 4)


def _as_words(x: Tensor, dtype: type[np.integer]) -> Tensor:
    """Convert the rows of a matrix, and fill their last word with zeros."""
    if x.shape[1] % 4 == 0:
        return np.require(x, dtype, "C").view(np.int32)
    words = np.zeros((len(x), _count_words(x.shape[1], dtype)), np.int32)
    words.view(dtype)[:, : x.shape[1]] = x
    return words


def _lay_out_strips(w: Tensor, dtype: type[np.integer]) -> Tensor:
    taps, channels, width = w.shape
    per_word, count = 4 // np.dtype(dtype).itemsize, -(-width // LANES)
    terms = taps * _count_words(channels, dtype)
    padded = np.zeros((taps, terms // taps * per_word, count * LANES), np.int8)
    padded[:, :channels, :width] = w
    strips, parts = aligned((count, terms, LANES, per_word), dtype), padded.reshape(terms, -1)
    for place, part in enumerate(np.split(parts, per_word, axis=1)):
        strips[..., place] = part.reshape(terms, count, LANES).swapaxes(0, 1)
    return strips.view(np.int32)[..., 0]

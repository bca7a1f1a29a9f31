"""The keys and values of one sequence, in the order in which attention reads them."""

import mmap
from contextlib import suppress
from typing import Any, Final, NamedTuple

import numpy as np
import numpy.typing as npt

from compute.exact.float32.kernels import FLOAT_TYPES, aligned
from compute.exact.quantize import Float32s

BLOCK_TOKENS: Final = 64
_HUGE_ROOM_MAX: Final = 512
"""Huge pages are faster, but the first token touches them all, however short the text stays."""
VALUES: Final = 0
KEYS: Final = 1
"""They follow the values, because a vector may be read beyond the last value."""


class CacheLayout(NamedTuple):
    layers: int
    key_heads: int
    head_width: int
    type_name: str
    """F32 or F16."""


class CachedHeads:
    """A head's values are (tokens, width). Its keys are (blocks, width, BLOCK_TOKENS)."""

    def __init__(self, layout: CacheLayout, tokens: int) -> None:
        """Make room for so many tokens."""
        self.layout, self.room = layout, cache_room(tokens)
        shape = layout.layers, layout.key_heads, 2, self.room * layout.head_width
        # Tiles also multiply unused keys, and would be slow if those were subnormal.
        zeros = np.zeros if self.room <= _HUGE_ROOM_MAX else _zeros_in_small_pages
        self.array = aligned(shape, FLOAT_TYPES[layout.type_name], zeros)

    def copy(self, length: int, tokens: int) -> "CachedHeads":
        """Copy the first `length` tokens, with room for so many in all."""
        other = CachedHeads(self.layout, max(length, tokens))
        used = cache_room(length) * self.layout.head_width
        other.array[..., :used] = self.array[..., :used]
        return other

    @np.errstate(over="ignore")
    def extend(self, layer: int, place: int, k: Float32s, v: Float32s) -> tuple[Float32s, Float32s]:
        """Store tokens from this place on, and read all up to their end. They are rounded.

        k, v, and the results: (tokens, key heads × width).
        """
        _, heads, width, _ = self.layout
        keys = self.array[layer, :, KEYS].reshape(heads, -1, width, BLOCK_TOKENS, copy=False)
        values = self.array[layer, :, VALUES].reshape(heads, -1, width, copy=False).swapaxes(0, 1)
        end = place + len(k)
        blocks, lanes = np.divmod(np.arange(end), BLOCK_TOKENS)
        keys[:, blocks[place:], :, lanes[place:]] = k.reshape(-1, heads, width)
        values[place:end] = v.reshape(-1, heads, width)
        return _as_rows(keys[:, blocks, :, lanes]), _as_rows(values[:end])


class CachedPiece(NamedTuple):
    """New tokens of a sequence."""

    heads: CachedHeads
    place: int
    """Of the first."""
    length: int


def cache_room(tokens: int) -> int:
    """Round a number of tokens up to what a cache takes memory for."""
    return -(-tokens // BLOCK_TOKENS) * BLOCK_TOKENS


def _zeros_in_small_pages(size: int, dtype: npt.DTypeLike) -> npt.NDArray[Any]:
    try:
        pages = mmap.mmap(-1, size * np.dtype(dtype).itemsize, mmap.MAP_PRIVATE)
    except OSError as error:
        raise MemoryError from error
    with suppress(AttributeError, OSError):  # This system has no huge pages.
        pages.madvise(mmap.MADV_NOHUGEPAGE)
    return np.frombuffer(pages, dtype)


def _as_rows(heads: npt.NDArray[Any]) -> Float32s:
    return heads.astype(np.float32, order="C").reshape(len(heads), -1)

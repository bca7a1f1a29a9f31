"""What a decoder keeps of one sequence: keys and values, and the states of recurrent layers."""

import mmap
from contextlib import suppress
from itertools import accumulate, pairwise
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


class KeyHeads(NamedTuple):
    """Of one layer."""

    number: int
    width: int


class CacheLayout(NamedTuple):
    layers: tuple[KeyHeads, ...]
    """Those that keep keys and values."""
    type_name: str
    """F32 or F16."""
    state_size: int = 0
    """The floats in the states of all recurrent layers."""

    @property
    def starts(self) -> list[int]:
        """For one token, the values before each layer, and then those of all layers."""
        return list(accumulate((2 * heads * width for heads, width in self.layers), initial=0))

    @property
    def token_bytes(self) -> int:
        return self.starts[-1] * int(np.dtype(FLOAT_TYPES[self.type_name]).itemsize)


class Attention(NamedTuple):
    """How the queries of one layer attend."""

    layer: int
    """Whose keys and values they see, among the layers of the `CacheLayout`."""
    has_keys: bool = True
    """Whether keys and values follow the queries, or an earlier layer has cached them."""
    is_causal: bool = True
    scale: float | None = None
    """Of the scores. None: 1 / √width."""
    window: int = 0
    """A query sees only so many tokens, with its own. 0: all."""
    limit: float = 0.0
    """The `soft_cap` of the scores before they are scaled. 0: none."""


class CachedHeads:
    """A head's values are (tokens, width). Its keys are (blocks, width, BLOCK_TOKENS)."""

    def __init__(self, layout: CacheLayout, tokens: int) -> None:
        """Make room for so many tokens."""
        self.layout, self.room = layout, cache_room(tokens)
        # Tiles also multiply unused keys, and would be slow if those were subnormal.
        zeros = np.zeros if self.room <= _HUGE_ROOM_MAX else _zeros_in_small_pages
        self.array = aligned((layout.starts[-1] * self.room,), FLOAT_TYPES[layout.type_name], zeros)

    def list_layers(self) -> list[npt.NDArray[Any]]:
        """Each is a view of (key heads, values and keys, room × width)."""
        return [
            self.array[start * self.room : end * self.room].reshape(heads.number, 2, -1)
            for heads, (start, end) in zip(
                self.layout.layers, pairwise(self.layout.starts), strict=True
            )
        ]

    def copy(self, length: int, tokens: int) -> "CachedHeads":
        """Copy the first `length` tokens, with room for so many in all."""
        other = CachedHeads(self.layout, max(length, tokens))
        layers = zip(self.layout.layers, self.list_layers(), other.list_layers(), strict=True)
        for heads, source, target in layers:
            used = cache_room(length) * heads.width
            target[..., :used] = source[..., :used]
        return other

    @np.errstate(over="ignore")
    def write(self, layer: int, place: int, k: Float32s, v: Float32s) -> None:
        """Round tokens, and store them from this place on. k, v: (tokens, key heads × width)."""
        keys, values = self._split(layer)
        blocks, lanes = np.divmod(np.arange(place, place + len(k)), BLOCK_TOKENS)
        keys[:, blocks, :, lanes] = k.reshape(-1, *values.shape[1:])
        values[place : place + len(v)] = v.reshape(-1, *values.shape[1:])

    def read(self, layer: int, end: int) -> tuple[Float32s, Float32s]:
        """The keys and the values of the first tokens, as `write` takes them."""
        keys, values = self._split(layer)
        blocks, lanes = np.divmod(np.arange(end), BLOCK_TOKENS)
        return _as_rows(keys[:, blocks, :, lanes]), _as_rows(values[:end])

    def _split(self, layer: int) -> tuple[npt.NDArray[Any], npt.NDArray[Any]]:
        (heads, width), held = self.layout.layers[layer], self.list_layers()[layer]
        keys = held[:, KEYS].reshape(heads, -1, width, BLOCK_TOKENS, copy=False)
        return keys, held[:, VALUES].reshape(heads, -1, width, copy=False).swapaxes(0, 1)


class Checkpoint(NamedTuple):
    """The states of all recurrent layers after so many tokens."""

    place: int
    states: Float32s


class CachedPiece(NamedTuple):
    """New tokens of a sequence."""

    heads: CachedHeads
    place: int
    """Of the first."""
    length: int
    states: Float32s | None = None
    """Of the recurrent layers, before the first token. A pass advances them."""
    checkpoint: Checkpoint | None = None
    """A pass fills it, when it has read so many tokens of the sequence."""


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

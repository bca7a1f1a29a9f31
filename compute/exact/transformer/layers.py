"""What encoders and decoders are made of: weights, linear maps, attention, and batches.

The tokens of a batch follow each other without padding, one row for each.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import accumulate, groupby, pairwise, starmap
from math import sqrt
from typing import Any, Final, Protocol

import numpy as np
import numpy.typing as npt

from compute.exact.quantize import Float64s
from compute.exact.transformer.architecture import (
    BITS,
    BOUND_MIN,
    WEIGHT_MAX,
    unsupported,
    weight_bits,
)

Tokens = Sequence[int]
Shorts = npt.NDArray[np.int16]
Tensors = Callable[[str], npt.NDArray[Any]]
"""Gives each tensor of `Architecture.shapes` by its name, as float32, float16 or bfloat16."""

# No result depends on these three.
BATCH_TOKENS: Final = 1024
BLOCK_WEIGHTS: Final = 1 << 21
BLOCK_QUERIES: Final = 64


class Kernels(Protocol):
    """The module `reference`, which describes these steps, or the module `compiled`."""

    def bounds(self, x: Float64s) -> Float64s: ...
    def round_rows(self, x: Float64s, bits: int = BITS) -> Float64s: ...
    def store(self, weights: Float64s) -> Any: ...
    def multiply(self, x: Float64s, weights: Any, out: Float64s) -> None: ...
    def shorten(self, x: Float64s) -> tuple[Shorts, Float64s]: ...
    def store_short(self, weights: Shorts) -> Any: ...
    def multiply_short(
        self, x: Float64s, weights: Any, units: Float64s, bias: Float64s
    ) -> Float64s: ...
    def rms_norm(self, x: Float64s, gain: Float64s, epsilon: float) -> Float64s: ...
    def gelu(self, x: Float64s) -> Float64s: ...
    def swiglu(self, x: Float64s) -> Float64s: ...
    def rotate(self, x: Float64s, heads: int, cos: Float64s, sin: Float64s) -> None: ...
    def softmax(self, x: Float64s, factor: float, scales: Float64s, seen: int) -> Float64s: ...
    def attend_last(self, x: Float64s, keys: Any, values: Any, scales: Any, seen: int) -> None: ...
    def layer_norm(
        self, x: Float64s, gain: Float64s, bias: Float64s, epsilon: float
    ) -> Float64s: ...


@dataclass(frozen=True, slots=True)
class Linear:
    kernels: Kernels
    blocks: tuple[Any, ...]
    """Some rows of the weights each, as the kernels store them."""
    bias: Float64s | None
    places: Mapping[str, slice]
    """The outputs of each map of which it consists."""
    added: tuple[tuple[slice, Float64s, Float64s], ...] = ()
    """Outputs to which LoRA adds, with its rounded A and B."""

    def __call__(self, x: Float64s) -> Float64s:
        """x · Wᵀ + b, for rounded rows."""
        y, start = np.empty((len(x), sum(map(len, self.blocks)))), 0
        for block in self.blocks:
            self.kernels.multiply(x, block, y[:, start : start + len(block)])
            start += len(block)
        if self.bias is not None:
            y += self.bias
        for outputs, a, b in self.added:
            y[:, outputs] += self.kernels.round_rows(x @ a.T) @ b.T
        return y


@dataclass(frozen=True, slots=True)
class ShortLinear:
    """As `Linear`, but both factors are shortened to 16 bits: less precise, and much faster."""

    kernels: Kernels
    weights: Any
    """As the kernels store them."""
    units: Float64s
    bias: Float64s

    def __call__(self, x: Float64s) -> Float64s:
        return self.kernels.multiply_short(x, self.weights, self.units, self.bias)


@dataclass(frozen=True, slots=True)
class WeightReader:
    """Turns tensors into the parts of a model. Raises Invalid(`pretrained_unsupported`)."""

    kernels: Kernels
    tensors: Tensors

    def linear(self, *names: str, has_bias: bool = False) -> Linear:
        """One map that gives the outputs of all these, side by side."""
        parts = [self._checked(f"{name}.weight") for name in names]
        parts = [part.reshape(len(part), -1) for part in parts]  # a convolution over whole patches
        weights = parts[0] if len(parts) == 1 else np.concatenate(parts, dtype=np.float32)
        bits = weight_bits(weights.shape[1])
        blocks = [
            self.kernels.store(self.kernels.round_rows(block.astype(np.float64), bits))
            for block in _blocks(weights)
        ]
        biases = [self.vector(f"{name}.bias") for name in names if has_bias]
        ends = starmap(slice, pairwise(accumulate(map(len, parts), initial=0)))
        bias = np.concatenate(biases) if biases else None
        return Linear(self.kernels, tuple(blocks), bias, dict(zip(names, ends, strict=True)))

    def short_linear(self, *names: str, has_bias: bool = True, gain: str = "") -> ShortLinear:
        """As `linear`. gain: a vector by which the outputs are multiplied."""
        weights = np.concatenate([self._checked(f"{n}.weight") for n in names], dtype=np.float64)
        shorts, units = self.kernels.shorten(self.kernels.round_rows(weights))
        biases = [self.unrounded(f"{name}.bias") for name in names if has_bias]
        bias = np.concatenate(biases) if biases else np.zeros(len(units))
        gains = self.unrounded(gain) if gain else 1.0
        stored = self.kernels.store_short(shorts)
        return ShortLinear(self.kernels, stored, units * gains, bias * gains)

    def vector(self, name: str) -> Float64s:
        return self.kernels.round_rows(self._checked(name).astype(np.float64)[np.newaxis]).ravel()

    def unrounded(self, name: str) -> Float64s:
        """For what enters no sum of products. Values below BOUND_MIN count as 0."""
        values = self._checked(name).astype(np.float64)
        return np.where(np.abs(values) < BOUND_MIN, 0.0, values)

    def embedding(self, name: str) -> npt.NDArray[Any]:
        """It stays as it is. Whoever takes rows from it rounds them."""
        return self._checked(f"{name}.weight")

    def _checked(self, name: str) -> npt.NDArray[Any]:
        tensor = self.tensors(name)
        for block in _blocks(tensor):
            if not np.abs(block.astype(np.float32, copy=False)).max() <= WEIGHT_MAX:
                raise unsupported(f"{name} has a weight that is NaN, or beyond ±{WEIGHT_MAX:g}")
        return tensor


def _blocks(tensor: npt.NDArray[Any]) -> list[npt.NDArray[Any]]:
    return np.array_split(tensor, -(-tensor.size // BLOCK_WEIGHTS))


@dataclass(frozen=True, slots=True)
class KeyValues:
    """What attention needs of the tokens that it sees. Groups are sequences × heads of keys."""

    keys: Float64s
    """(…groups, tokens, head width), rounded."""
    values: Float64s
    """(…groups, tokens, head width), rounded, and divided by their scales."""
    scales: Float64s
    """(…groups, tokens), powers of two. A scale moves into the weight of its value, so that the sum
    over tokens has one unit, although each token was rounded by itself."""


def round_heads(kernels: Kernels, heads: Float64s, first_value: int) -> Float64s:
    """Round the queries, keys and values of tokens in place. Gives the scales of the values.

    heads: (tokens, heads, head width); result: (tokens, heads - first_value).
    """
    rows = heads.reshape(-1, heads.shape[-1])
    scales = kernels.bounds(rows).reshape(heads.shape[:2])[:, first_value:]
    kernels.round_rows(rows)
    heads[:, first_value:] *= (1 / scales)[..., np.newaxis]
    return scales


def attend(kernels: Kernels, queries: Float64s, seen: KeyValues, is_causal: bool) -> None:
    """Overwrite rounded queries with what they attend to. They belong to the last of the tokens.

    queries: (…groups, heads of a group, tokens, head width).
    """
    count, width = queries.shape[-2:]
    total = seen.scales.shape[-1]
    keys, values = seen.keys[..., np.newaxis, :, :], seen.values[..., np.newaxis, :, :]
    scales = seen.scales.reshape(-1, total)
    for start in range(0, count, BLOCK_QUERIES):
        block = queries[..., start : start + BLOCK_QUERIES, :]
        first = total - count + start + 1 if is_causal else total
        end = min(total, first + block.shape[-2] - 1)
        weights = np.matmul(block, keys[..., :end, :].mT, order="C")
        grouped = weights.reshape(-1, *weights.shape[-3:])
        totals = kernels.softmax(grouped, 1 / sqrt(width), scales[:, :end], first)
        np.matmul(weights, values[..., :end, :], out=block)
        block *= (1 / totals).reshape(*block.shape[:-1], 1)


def attend_within(kernels: Kernels, x: Float64s, lengths: Sequence[int], count: int) -> Float64s:
    """Each token attends to all of its sequence. Neighbours of equal length go together.

    x: (tokens, 3 · width): `count` heads each of queries, keys and values. It is overwritten.
    """
    width = x.shape[1] // (3 * count)
    scales = round_heads(kernels, x.reshape(len(x), -1, width), 2 * count)
    start = 0
    for length, equals in groupby(lengths):
        own = slice(start, start := start + length * len(list(equals)))
        heads = x[own].reshape(-1, length, 3, count, width)
        queries, keys, values = heads.transpose(2, 0, 3, 1, 4)
        seen = KeyValues(keys, values, scales[own].reshape(-1, length, count).mT)
        attend(kernels, queries[:, :, np.newaxis], seen, is_causal=False)
    return kernels.round_rows(x[:, : count * width].copy())


def batches(sequences: Sequence[Tokens]) -> Iterator[list[int]]:
    """The numbers of the sequences, from short to long, about BATCH_TOKENS tokens at a time."""
    batch: list[int] = []
    tokens = 0
    for number in sorted(range(len(sequences)), key=lambda number: len(sequences[number])):
        batch.append(number)
        tokens += len(sequences[number])
        if tokens >= BATCH_TOKENS:
            yield batch
            batch, tokens = [], 0
    if batch:
        yield batch

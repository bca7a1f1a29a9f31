"""What the networks of version 1 are made of: rounded weights, linear maps and attention."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, fields, replace
from itertools import groupby
from math import sqrt
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from compute.exact.quantize import Float64s
from compute.exact.transformer.architecture import BOUND_MIN
from compute.exact.transformer.layers import Tensors, read_tensor, read_weights
from compute.exact.transformer.lora import LoraFactors
from compute.exact.transformer.v1 import steps

Norm = tuple[Float64s, Float64s]
"""Gain and bias."""
BLOCK_QUERIES: Final = 64
"""No result depends on it."""


@dataclass(frozen=True, slots=True)
class Linear:
    weights: Float64s
    """Rounded."""
    bias: Float64s | None
    places: Mapping[str, slice]
    """The outputs of each map of which it consists."""
    added: tuple[tuple[slice, Float64s, Float64s], ...] = ()
    """Outputs to which LoRA adds, with its rounded A and B."""

    def __call__(self, x: Float64s) -> Float64s:
        """x · Wᵀ + b, for rounded rows."""
        y = x @ self.weights.T
        if self.bias is not None:
            y += self.bias
        for outputs, a, b in self.added:
            y[:, outputs] += steps.round_rows(x @ a.T) @ b.T
        return y


@dataclass(frozen=True, slots=True)
class ShortLinear:
    """As `Linear`, but both factors are shortened to 16 bits."""

    weights: Float64s
    """Whole numbers."""
    units: Float64s
    bias: Float64s

    def __call__(self, x: Float64s) -> Float64s:
        return steps.multiply_short(x, self.weights, self.units, self.bias)


@dataclass(frozen=True, slots=True)
class WeightReader:
    """Turns tensors into the parts of a model. Raises Invalid(`pretrained_unsupported`)."""

    tensors: Tensors

    def linear(self, *names: str, has_bias: bool = False) -> Linear:
        """One map that gives the outputs of all these, side by side."""
        stacked, places = read_weights(self.tensors, names)
        weights = steps.round_rows(stacked.astype(np.float64), steps.weight_bits(stacked.shape[1]))
        biases = [self.vector(f"{name}.bias") for name in names if has_bias]
        bias = np.concatenate(biases) if biases else None
        return Linear(weights, bias, places)

    def short_linear(self, *names: str, has_bias: bool = True, gain: str = "") -> ShortLinear:
        """As `linear`. gain: a vector by which the outputs are multiplied."""
        weights = read_weights(self.tensors, names)[0].astype(np.float64)
        shorts, units = steps.shorten(steps.round_rows(weights))
        biases = [self.unrounded(f"{name}.bias") for name in names if has_bias]
        bias = np.concatenate(biases) if biases else np.zeros(len(units))
        gains = self.unrounded(gain) if gain else 1.0
        return ShortLinear(shorts.astype(np.float64), units * gains, bias * gains)

    def vector(self, name: str) -> Float64s:
        return steps.round_rows(
            read_tensor(self.tensors, name).astype(np.float64)[np.newaxis]
        ).ravel()

    def unrounded(self, name: str) -> Float64s:
        """For what enters no sum of products. Values below BOUND_MIN count as 0."""
        values = read_tensor(self.tensors, name).astype(np.float64)
        return np.where(np.abs(values) < BOUND_MIN, 0.0, values)

    def embedding(self, name: str) -> npt.NDArray[Any]:
        """It stays as it is. Whoever takes rows from it rounds them."""
        return read_tensor(self.tensors, f"{name}.weight")

    def norm(self, name: str) -> Norm:
        return self.vector(f"{name}.weight"), self.vector(f"{name}.bias")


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


def round_heads(heads: Float64s, first_value: int) -> Float64s:
    """Round the queries, keys and values of tokens in place. Gives the scales of the values.

    heads: (tokens, heads, head width); result: (tokens, heads - first_value).
    """
    rows = heads.reshape(-1, heads.shape[-1])
    scales = steps.bounds(rows).reshape(heads.shape[:2])[:, first_value:]
    steps.round_rows(rows)
    heads[:, first_value:] *= (1 / scales)[..., np.newaxis]
    return scales


def attend(queries: Float64s, seen: KeyValues, is_causal: bool) -> None:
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
        totals = steps.softmax(grouped, 1 / sqrt(width), scales[:, :end], first)
        np.matmul(weights, values[..., :end, :], out=block)
        block *= (1 / totals).reshape(*block.shape[:-1], 1)


def attend_within(x: Float64s, lengths: Sequence[int], count: int) -> Float64s:
    """Each token attends to all of its sequence. Neighbours of equal length go together.

    x: (tokens, 3 · width): `count` heads each of queries, keys and values. It is overwritten.
    """
    width = x.shape[1] // (3 * count)
    scales = round_heads(x.reshape(len(x), -1, width), 2 * count)
    start = 0
    for length, equals in groupby(lengths):
        own = slice(start, start := start + length * len(list(equals)))
        heads = x[own].reshape(-1, length, 3, count, width)
        queries, keys, values = heads.transpose(2, 0, 3, 1, 4)
        seen = KeyValues(keys, values, scales[own].reshape(-1, length, count).mT)
        attend(queries[:, :, np.newaxis], seen, is_causal=False)
    return steps.round_rows(x[:, : count * width].copy())


def adapt_layers[L](layers: Sequence[L], factors: LoraFactors) -> list[L]:
    """layers: dataclasses. The result shares their weights."""
    return [_adapt_layer(layer, factors) for layer in layers]


def _adapt_layer(layer: Any, factors: LoraFactors) -> Any:
    parts = {field.name: getattr(layer, field.name) for field in fields(layer)}
    maps = {name: part for name, part in parts.items() if isinstance(part, Linear)}
    return replace(layer, **{name: _adapt(linear, factors) for name, linear in maps.items()})


def _adapt(linear: Linear, factors: LoraFactors) -> Linear:
    rounded = steps.round_rows
    added = tuple(
        (outputs, factors[name][0], rounded(factors[name][1].copy()))
        for name, outputs in linear.places.items()
        if name in factors
    )
    return replace(linear, added=added)

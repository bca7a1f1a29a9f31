"""BERT (Devlin et al. 2019), and those with its layers: MiniLM and DistilBERT."""

from collections.abc import Sequence
from copy import copy
from dataclasses import dataclass
from typing import Final, Self

import numpy as np

from compute.exact.quantize import Float64s
from compute.exact.transformer.architecture import BOUND_MIN, Architecture
from compute.exact.transformer.layers import (
    Kernels,
    Linear,
    Tensors,
    Tokens,
    WeightReader,
    attend_within,
    batches,
)
from compute.exact.transformer.lora import LoraFactors, adapt_layers
from p2p_aios.types.pretrained import Pooling

POOLING_EPSILON: Final = 1e-12
_Norm = tuple[Float64s, Float64s]
"""Gain and bias."""


@dataclass(frozen=True, slots=True)
class _EncoderLayer:
    heads: Linear
    """Queries, keys and values."""
    mix: Linear
    mix_norm: _Norm
    up: Linear
    down: Linear
    down_norm: _Norm


class Encoder:
    def __init__(self, architecture: Architecture, tensors: Tensors, kernels: Kernels) -> None:
        """Raises Invalid(`pretrained_unsupported`)."""
        self.architecture, self._kernels = architecture, kernels
        read = WeightReader(kernels, tensors)
        self._words = read.embedding("embeddings.word_embeddings")
        self._places = read.embedding("embeddings.position_embeddings").astype(np.float64)
        if architecture.token_types:
            self._places += read.embedding("embeddings.token_type_embeddings")[0].astype(np.float64)
        self._norm = _read_norm(read, "embeddings")
        self._layers = [
            _read_layer(read, f"encoder.layer.{number}") for number in range(architecture.layers)
        ]

    def adapted(self, factors: LoraFactors) -> Self:
        other = copy(self)
        other._layers = adapt_layers(self._layers, factors)
        return other

    def embed(
        self, sequences: Sequence[Tokens], pooling: Pooling = Pooling.MEAN, normalizes: bool = True
    ) -> Float64s:
        """For each sequence, its pooled last layer, by default of length 1: (sequences, width).

        Raises as `Architecture.check_tokens`.
        """
        for tokens in sequences:
            self.architecture.check_tokens(tokens)
        sums = np.empty((len(sequences), self.architecture.width))
        for batch in batches(sequences):
            states = self.through([sequences[number] for number in batch], range(len(self._layers)))
            if pooling is Pooling.MEAN:
                counts = 1 if normalizes else np.array([[len(own)] for own in states])
                sums[batch] = self._sums(states) / counts
            else:
                sums[batch] = [own[0] if pooling is Pooling.CLS else own.max(0) for own in states]
        if not normalizes:
            return sums + 0.0
        sums = self._kernels.round_rows(sums)
        norms = np.maximum(np.sqrt(np.vecdot(sums, sums)), BOUND_MIN)
        result: Float64s = sums / norms[:, np.newaxis] + 0.0  # the sum turns -0.0 into 0.0
        return result

    def through(
        self, sequences: Sequence[Tokens], layers: range, states: Sequence[Float64s] | None = None
    ) -> list[Float64s]:
        """For each sequence its states after these layers: (tokens, width).

        states: those before them; None before the first layer. The tokens are not checked.
        """
        results: dict[int, Float64s] = {}
        for batch in batches(sequences):
            lengths = [len(sequences[number]) for number in batch]
            if states is None:
                x = self._embedded([sequences[number] for number in batch])
            else:
                x = np.concatenate([states[number] for number in batch])
            parts = np.split(self._run(x, lengths, layers), np.cumsum(lengths[:-1]))
            results |= zip(batch, parts, strict=True)
        return [results[number] for number in range(len(sequences))]

    def classify(self, states: Sequence[Float64s], weight: Float64s, bias: Float64s) -> Float64s:
        """A linear head on the mean of the last states, with mean 0 and variance 1."""
        means = self._sums(states) / np.array([[len(own)] for own in states])
        plain = np.ones(means.shape[1]), np.zeros(means.shape[1])
        pooled = self._kernels.layer_norm(means, *plain, POOLING_EPSILON)
        result: Float64s = pooled @ self._kernels.round_rows(weight.copy()).T + bias
        return result

    def _sums(self, states: Sequence[Float64s]) -> Float64s:
        return np.array([self._kernels.round_rows(own.T.copy()).sum(-1) for own in states])

    def _embedded(self, sequences: Sequence[Tokens]) -> Float64s:
        x = self._words[np.concatenate(sequences)].astype(np.float64)
        x += np.concatenate([self._places[: len(tokens)] for tokens in sequences])
        return self._kernels.layer_norm(x, *self._norm, self.architecture.epsilon)

    def _run(self, x: Float64s, lengths: Sequence[int], layers: range) -> Float64s:
        kernels, epsilon = self._kernels, self.architecture.epsilon
        for layer in self._layers[layers.start : layers.stop]:
            y = layer.mix(attend_within(kernels, layer.heads(x), lengths, self.architecture.heads))
            y += x
            x = kernels.layer_norm(y, *layer.mix_norm, epsilon)
            y = layer.down(kernels.gelu(layer.up(x)))
            y += x
            x = kernels.layer_norm(y, *layer.down_norm, epsilon)
        return x


def _read_layer(read: WeightReader, at: str) -> _EncoderLayer:
    heads = (f"{at}.attention.self.{name}" for name in ("query", "key", "value"))
    return _EncoderLayer(
        read.linear(*heads, has_bias=True),
        read.linear(f"{at}.attention.output.dense", has_bias=True),
        _read_norm(read, f"{at}.attention.output"),
        read.linear(f"{at}.intermediate.dense", has_bias=True),
        read.linear(f"{at}.output.dense", has_bias=True),
        _read_norm(read, f"{at}.output"),
    )


def _read_norm(read: WeightReader, at: str) -> _Norm:
    return read.vector(f"{at}.LayerNorm.weight"), read.vector(f"{at}.LayerNorm.bias")

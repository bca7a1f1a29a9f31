"""BERT in version 1: an `EncoderNetwork`."""

from collections.abc import Sequence
from copy import copy
from dataclasses import dataclass
from typing import Self

import numpy as np

from compute.exact.quantize import Float64s
from compute.exact.transformer.architecture import BOUND_MIN, Architecture
from compute.exact.transformer.encoder import POOLING_EPSILON
from compute.exact.transformer.layers import Tensors, Tokens
from compute.exact.transformer.lora import LoraFactors
from compute.exact.transformer.v1 import steps
from compute.exact.transformer.v1.layers import (
    Linear,
    Norm,
    WeightReader,
    adapt_layers,
    attend_within,
)
from p2p_aios.errors import invariant


@dataclass(frozen=True, slots=True)
class _EncoderLayer:
    heads: Linear
    """Queries, keys and values."""
    mix: Linear
    mix_norm: Norm
    up: Linear
    down: Linear
    down_norm: Norm


class Bert:
    def __init__(self, architecture: Architecture, tensors: Tensors) -> None:
        """Raises Invalid(`pretrained_unsupported`)."""
        self.architecture = architecture
        read = WeightReader(tensors)
        self._words = read.embedding("embeddings.word_embeddings")
        self._places = read.embedding("embeddings.position_embeddings").astype(np.float64)
        if architecture.token_types:
            self._places += read.embedding("embeddings.token_type_embeddings")[0].astype(np.float64)
        self._norm = read.norm("embeddings.LayerNorm")
        self._layers = [
            _read_layer(read, f"encoder.layer.{number}") for number in range(architecture.layers)
        ]

    def adapted(self, factors: LoraFactors) -> Self:
        other = copy(self)
        other._layers = adapt_layers(self._layers, factors)
        return other

    def classify(self, states: Sequence[Float64s], weight: Float64s, bias: Float64s) -> Float64s:
        means = self.sums(states) / np.array([[len(own)] for own in states])
        plain = np.ones(means.shape[1]), np.zeros(means.shape[1])
        pooled = steps.layer_norm(means, *plain, POOLING_EPSILON)
        result: Float64s = pooled @ steps.round_rows(weight.copy()).T + bias
        return result

    def sums(self, states: Sequence[Float64s]) -> Float64s:
        return np.array([steps.round_rows(own.T.copy()).sum(-1) for own in states])

    def normalized(self, x: Float64s) -> Float64s:
        x = steps.round_rows(x)
        result: Float64s = x / np.maximum(np.sqrt(np.vecdot(x, x)), BOUND_MIN)[:, np.newaxis]
        return result

    def embedded(self, sequences: Sequence[Tokens], types: Sequence[Tokens] = ()) -> Float64s:
        invariant(not types, "pairs of texts came with version 2")
        x = self._words[np.concatenate(sequences)].astype(np.float64)
        x += np.concatenate([self._places[: len(tokens)] for tokens in sequences])
        return steps.layer_norm(x, *self._norm, self.architecture.epsilon)

    def run(self, x: Float64s, lengths: Sequence[int], layers: range) -> Float64s:
        epsilon = self.architecture.epsilon
        for layer in self._layers[layers.start : layers.stop]:
            y = layer.mix(attend_within(layer.heads(x), lengths, self.architecture.heads))
            y += x
            x = steps.layer_norm(y, *layer.mix_norm, epsilon)
            y = layer.down(steps.gelu(layer.up(x)))
            y += x
            x = steps.layer_norm(y, *layer.down_norm, epsilon)
        return x


def _read_layer(read: WeightReader, at: str) -> _EncoderLayer:
    heads = (f"{at}.attention.self.{name}" for name in ("query", "key", "value"))
    return _EncoderLayer(
        read.linear(*heads, has_bias=True),
        read.linear(f"{at}.attention.output.dense", has_bias=True),
        read.norm(f"{at}.attention.output.LayerNorm"),
        read.linear(f"{at}.intermediate.dense", has_bias=True),
        read.linear(f"{at}.output.dense", has_bias=True),
        read.norm(f"{at}.output.LayerNorm"),
    )

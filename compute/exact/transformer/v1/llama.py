"""Llama in version 1: a `DecoderNetwork`."""

from collections.abc import Sequence
from copy import copy
from dataclasses import dataclass
from typing import Self

import numpy as np

from compute.exact.quantize import Float64s
from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.decoder import Caches, token_places
from compute.exact.transformer.functions import cos_sin, log, rope_speeds
from compute.exact.transformer.layers import Tensors, Tokens
from compute.exact.transformer.lora import LoraFactors
from compute.exact.transformer.v1 import steps
from compute.exact.transformer.v1.layers import (
    KeyValues,
    Linear,
    WeightReader,
    adapt_layers,
    attend,
    round_heads,
)
from p2p_aios.errors import require


@dataclass(frozen=True, slots=True)
class _DecoderLayer:
    heads_norm: Float64s
    heads: Linear
    """Queries, keys and values."""
    mix: Linear
    up_norm: Float64s
    up: Linear
    """The gate, and what it lets through."""
    down: Linear


class Llama:
    """A cache in float32 loses nothing: values have 20 bits, and are 0 or from 2^-79 to 2^100."""

    def __init__(self, architecture: Architecture, tensors: Tensors) -> None:
        """Raises Invalid(`pretrained_unsupported`)."""
        self.architecture = architecture
        read = WeightReader(tensors)
        rope = require(architecture.rope, "a decoder has rotary positions")
        self._speeds = rope_speeds(rope, architecture.head_width)
        self._output = read.linear(
            "lm_head" if architecture.has_own_output else "model.embed_tokens"
        )
        self._words = read.embedding("model.embed_tokens")
        self._norm = read.vector("model.norm.weight")
        self._layers = [
            _read_layer(read, f"model.layers.{number}") for number in range(architecture.layers)
        ]

    @property
    def token_bytes(self) -> int:
        sizes = self.architecture
        return 4 * sizes.layers * sizes.key_heads * (2 * sizes.head_width + 1)

    def adapted(self, factors: LoraFactors) -> Self:
        other = copy(self)
        other._layers = adapt_layers(self._layers, factors)
        return other

    def cross_entropy(self, logits: Float64s, labels: np.ndarray) -> Float64s:
        gaps = logits.max(-1) - logits[np.arange(len(labels)), labels]
        size = logits.shape[1]
        totals = steps.softmax(logits[None, None], 1.0, np.ones((1, size)), size)
        result: Float64s = log(totals.ravel()) + gaps
        return result

    def logits(self, x: Float64s) -> Float64s:
        return self._output(steps.rms_norm(x, self._norm, self.architecture.epsilon))

    def embedded(self, sequences: Sequence[Tokens]) -> Float64s:
        return steps.round_rows(self._words[np.concatenate(sequences)].astype(np.float64))

    def run(
        self, x: Float64s, lengths: Sequence[int], layers: range, caches: Caches, _unwanted: int = 0
    ) -> Float64s:
        sizes = self.architecture
        places = token_places(lengths, caches)
        cos, sin = cos_sin(places[:, np.newaxis] * self._speeds)
        for number in layers:
            layer = self._layers[number]
            heads = layer.heads(steps.rms_norm(x, layer.heads_norm, sizes.epsilon))
            heads = heads.reshape(len(x), -1, sizes.head_width)
            steps.rotate(heads, sizes.heads + sizes.key_heads, cos, sin)
            x += layer.mix(self._attention(heads, lengths, caches, number))
            gated = layer.up(steps.rms_norm(x, layer.up_norm, sizes.epsilon))
            x += layer.down(steps.swiglu(gated))
        return x

    def _attention(
        self, heads: Float64s, lengths: Sequence[int], caches: Caches, layer: int
    ) -> Float64s:
        first_key, groups = self.architecture.heads, self.architecture.key_heads
        first_value = first_key + groups
        scales = round_heads(heads, first_value)
        start = 0
        for number, length in enumerate(lengths):
            own = slice(start, start := start + length)
            x = heads[own].swapaxes(0, 1)
            queries = x[:first_key].reshape(groups, -1, *x.shape[1:], copy=False)
            seen = [x[first_key:first_value], x[first_value:], scales[own].T]
            if caches:
                held, end = caches[number].extend(layer, seen), len(caches[number].tokens) + length
                if length == 1:
                    steps.attend_last(queries[:, :, 0], held[0], held[1], held[2], end)
                    continue
                seen = [whole[:, :end].astype(np.float64) for whole in held]
            attend(queries, KeyValues(*seen), is_causal=True)
        return steps.round_rows(heads[:, :first_key].copy().reshape(len(heads), -1))


def _read_layer(read: WeightReader, at: str) -> _DecoderLayer:
    return _DecoderLayer(
        read.vector(f"{at}.input_layernorm.weight"),
        read.linear(*(f"{at}.self_attn.{name}_proj" for name in "qkv")),
        read.linear(f"{at}.self_attn.o_proj"),
        read.vector(f"{at}.post_attention_layernorm.weight"),
        read.linear(f"{at}.mlp.gate_proj", f"{at}.mlp.up_proj"),
        read.linear(f"{at}.mlp.down_proj"),
    )

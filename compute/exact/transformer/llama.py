"""Llama (Touvron et al. 2023), with grouped keys and the stretched positions of Llama 3.1.

Qwen2 (arXiv:2407.10671) adds a bias to queries, keys and values. Qwen3 (arXiv:2505.09388) instead
normalizes each head of queries and keys.
"""

from collections.abc import Sequence
from copy import copy
from dataclasses import dataclass
from typing import Self

import numpy as np

from compute.exact.float32.kernels import Kernels
from compute.exact.float32.tape import Node, Tape, split_heads
from compute.exact.quantize import Float32s, Int64s
from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.decoder import Caches, token_places
from compute.exact.transformer.frozen import (
    Adapters,
    FrozenLinear,
    FrozenNorm,
    FrozenReader,
    constant_adapters,
)
from compute.exact.transformer.functions import cos_sin, rope_speeds
from compute.exact.transformer.layers import Tensors, Tokens
from compute.exact.transformer.lora import LoraFactors
from p2p_aios.errors import require


@dataclass(frozen=True, slots=True)
class _LlamaLayer:
    heads_norm: FrozenNorm
    heads: FrozenLinear
    """Queries, keys and values."""
    head_gains: Sequence[tuple[slice, Float32s]]
    """For Qwen3: the columns of the queries and of the keys, each with the gain of their norm."""
    mix: FrozenLinear
    up_norm: FrozenNorm
    up: FrozenLinear
    """The gate, and what it lets through."""
    down: FrozenLinear


class Llama:
    """A `DecoderNetwork`. A training calls `forward` and `head` with its own tape."""

    def __init__(self, architecture: Architecture, tensors: Tensors, kernels: Kernels) -> None:
        """Raises Invalid(`pretrained_unsupported`)."""
        self.architecture, self._kernels = architecture, kernels
        read = FrozenReader(kernels, tensors, architecture.epsilon)
        rope = require(architecture.rope, "a decoder has rotary positions")
        self._speeds = rope_speeds(rope, architecture.head_width)
        self._words = self._output = read.linear("model.embed_tokens", has_bias=False)
        if architecture.has_own_output:
            self._output = read.linear("lm_head", has_bias=False)
        self._norm = read.rms_norm("model.norm")
        self._layers = [
            _read_layer(read, architecture, f"model.layers.{number}")
            for number in range(architecture.layers)
        ]
        self._adapters: Adapters = {}

    def embedded(self, sequences: Sequence[Tokens]) -> Float32s:
        return self._words.weights.columns(np.concatenate(sequences))

    def forward(
        self,
        tape: Tape,
        x: Node,
        lengths: Sequence[int],
        layers: range,
        adapters: Adapters,
        caches: Caches = (),
    ) -> Node:
        """As `Bert.forward`. Caches are only for inference: no gradient passes through them."""
        sizes = self.architecture
        angles = token_places(lengths, caches)[:, np.newaxis] * self._speeds
        cos, sin = (values.astype(np.float32) for values in cos_sin(angles))
        for number in layers:
            layer = self._layers[number]
            heads = layer.heads(tape, layer.heads_norm(tape, x), adapters)
            for columns, gain in layer.head_gains:
                heads = tape.norm_heads(heads, columns, gain, sizes.epsilon)
            heads = tape.rotate(heads, sizes.heads + sizes.key_heads, cos, sin)
            if caches:
                attended = Node(self._attend_cached(heads.value, lengths, caches, number))
            else:
                attended = tape.attention(
                    heads, lengths, sizes.heads, sizes.head_width, is_causal=True
                )
            x = tape.add(x, layer.mix(tape, attended, adapters))
            inner = tape.swiglu(layer.up(tape, layer.up_norm(tape, x), adapters))
            x = tape.add(x, layer.down(tape, inner, adapters))
        return x

    def head(self, tape: Tape, x: Node) -> Node:
        """The logits of what follows each token: (tokens, vocabulary)."""
        return self._output(tape, self._norm(tape, x))

    def adapted(self, factors: LoraFactors) -> Self:
        other = copy(self)
        other._adapters = constant_adapters(factors)
        return other

    def run(self, x: Float32s, lengths: Sequence[int], layers: range, caches: Caches) -> Float32s:
        tape = Tape(self._kernels)
        return self.forward(tape, Node(x), lengths, layers, self._adapters, caches).value

    def logits(self, x: Float32s) -> Float32s:
        return self.head(Tape(self._kernels), Node(x)).value

    def cross_entropy(self, logits: Float32s, labels: Int64s) -> Float32s:
        return self._kernels.cross_entropy(logits, labels)[0]

    @property
    def token_bytes(self) -> int:
        sizes = self.architecture
        return 8 * sizes.layers * sizes.key_heads * sizes.head_width

    def _attend_cached(
        self, heads: Float32s, lengths: Sequence[int], caches: Caches, layer: int
    ) -> Float32s:
        width, attended, start = self.architecture.head_width, [], 0
        for length, cache in zip(lengths, caches, strict=True):
            own = heads[start : (start := start + length)]
            q, k, v = split_heads(own, self.architecture.heads * width)
            held = cache.extend(layer, [k[np.newaxis], v[np.newaxis]])
            k, v = (whole[0, : len(cache.tokens) + length] for whole in held)
            attended.append(self._kernels.attention(q, k, v, [length], width, is_causal=True))
        return np.concatenate(attended)


def _read_layer(read: FrozenReader, sizes: Architecture, at: str) -> _LlamaLayer:
    stems = [f"{at}.self_attn.{name}" for name in "qkv"]
    heads = read.linear(*(f"{stem}_proj" for stem in stems), has_bias=sizes.has_head_bias)
    normed = stems[:2] if sizes.has_head_norms else []
    return _LlamaLayer(
        read.rms_norm(f"{at}.input_layernorm"),
        heads,
        [(heads.places[f"{stem}_proj"], read.array(f"{stem}_norm.weight")) for stem in normed],
        read.linear(f"{at}.self_attn.o_proj", has_bias=False),
        read.rms_norm(f"{at}.post_attention_layernorm"),
        read.linear(f"{at}.mlp.gate_proj", f"{at}.mlp.up_proj", has_bias=False),
        read.linear(f"{at}.mlp.down_proj", has_bias=False),
    )

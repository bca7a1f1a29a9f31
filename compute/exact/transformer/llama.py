"""Llama (Touvron et al. 2023), with grouped keys and the stretched positions of Llama 3.1.

Qwen2 (arXiv:2407.10671) adds a bias to queries, keys and values. Qwen3 (arXiv:2505.09388) instead
normalizes each head of queries and keys.
"""

from collections.abc import Callable, Sequence
from copy import copy
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Self

import numpy as np

from compute.exact.float32.cached import CacheLayout
from compute.exact.float32.kernels import Kernels
from compute.exact.float32.tape import Node, Operations, Tape, split_heads
from compute.exact.quantize import Float32s, Int64s
from compute.exact.quantized.layouts import PLAIN_LAYOUT, Layout
from compute.exact.transformer.architecture import ROPE_DIVISORS, Architecture, unsupported
from compute.exact.transformer.decoder import Caches, KeyValueCache, token_places
from compute.exact.transformer.frozen import (
    ADAPTER_TYPES,
    Adapters,
    Arranged,
    FrozenLinear,
    FrozenNorm,
    FrozenReader,
    constant_adapters,
)
from compute.exact.transformer.functions import cos_sin, rope_speeds
from compute.exact.transformer.layers import Tensors, Tokens
from compute.exact.transformer.lora import LoraFactors
from p2p_aios.errors import require

if TYPE_CHECKING:
    from compute.exact.steps.program import Program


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


@dataclass(frozen=True, slots=True)
class _Programs:
    layers: "Program"
    head: "Program"


class Llama:
    """A `DecoderNetwork`. A training calls `forward` and `head` with its own tape."""

    def __init__(
        self,
        architecture: Architecture,
        tensors: Tensors,
        kernels: Kernels,
        has_steps: Callable[[str], bool] = lambda _: False,
        layouts: Callable[[str], Layout] = lambda _: PLAIN_LAYOUT,
        arranged: Arranged | None = None,
    ) -> None:
        """Read the weights. Raises Invalid(`pretrained_unsupported`).

        has_steps: whether weights of this type may run in compiled steps, in place of a tape.
        layouts, arranged: as in `FrozenReader`.
        """
        self.architecture, self._kernels = architecture, kernels
        arranged = {} if arranged is None else arranged
        read = FrozenReader(kernels, tensors, architecture.epsilon, layouts, arranged)
        rope = require(architecture.rope, "a decoder has rotary positions")
        self._speeds = rope_speeds(rope, architecture.head_width)
        if rope.has_divisors:
            divisors = read.array(ROPE_DIVISORS)
            if divisors.min() < 0.5:
                raise unsupported("the factors of its rotary positions (rope_freqs) are below 0.5")
            self._speeds /= divisors
        self._words = self._output = read.linear("model.embed_tokens", has_bias=False)
        if architecture.has_own_output:
            self._output = read.linear("lm_head", has_bias=False)
        self._norm = read.rms_norm("model.norm")
        self._layers = [
            _read_layer(read, architecture, f"model.layers.{number}")
            for number in range(architecture.layers)
        ]
        self._adapters: Adapters = {}
        self.type_names = sorted(read.type_names)
        """Of its matrices."""
        self._layout = CacheLayout(
            architecture.layers,
            architecture.key_heads,
            architecture.head_width,
            "F16" if architecture.is_gguf else "F32",
        )
        self._has_steps = has_steps
        self._programs: _Programs | None = None

    def __getstate__(self) -> dict[str, object]:
        """A copy records its own steps, because these have addresses of this process."""
        return self.__dict__ | {"_programs": None}

    def embedded(self, sequences: Sequence[Tokens]) -> Float32s:
        return self._words.weights[0].columns(np.concatenate(sequences))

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
        sizes, (cos, sin) = self.architecture, np.hsplit(self._turns(lengths, caches), 2)

        def attend(heads: Node, layer: int) -> Node:
            heads = tape.rotate(heads, sizes.heads + sizes.key_heads, cos, sin)
            if caches:
                return Node(self._attend_cached(heads.value, lengths, caches, layer))
            return tape.attention(heads, lengths, sizes.heads, sizes.head_width, is_causal=True)

        return self._pass_layers(tape, x, layers, adapters, attend)

    def head(self, tape: Operations, x: Node) -> Node:
        """The logits of what follows each token: (tokens, vocabulary)."""
        return self._output(tape, self._norm(tape, x))

    def final_states(self, x: Float32s) -> Float32s:
        """Apply the last norm."""
        return self._norm(Tape(self._kernels), Node(x)).value

    def adapted(self, factors: LoraFactors) -> Self:
        other = copy(self)
        other._adapters = constant_adapters(factors)
        return other

    def run(
        self, x: Float32s, lengths: Sequence[int], layers: range, caches: Caches, unwanted: int = 0
    ) -> Float32s:
        if self.architecture.is_gguf and not caches:
            # Version 3 rounds keys and values as its cache does, so it always has one.
            sequences = np.split(x, np.cumsum(lengths[:-1], dtype=int))
            states = [self.run(own, [len(own)], layers, [KeyValueCache()]) for own in sequences]
            return np.concatenate(states)
        has_own_caches = len(set(caches)) == len(lengths)
        if has_own_caches and len(layers) == len(self._layers) and (steps := self._find_steps()):
            sized = zip(caches, lengths, strict=True)
            pieces = [cache.reserve(self._layout, length) for cache, length in sized]
            return steps.layers.run([x, self._turns(lengths, caches)], pieces, unwanted)
        tape = Tape(self._kernels)
        return self.forward(tape, Node(x), lengths, layers, self._adapters, caches).value

    def logits(self, x: Float32s) -> Float32s:
        steps = self._find_steps() if self.architecture.is_gguf else self._programs
        return steps.head.run([x]) if steps else self.head(Tape(self._kernels), Node(x)).value

    def cross_entropy(self, logits: Float32s, labels: Int64s) -> Float32s:
        return self._kernels.cross_entropy(logits, labels)[0]

    @property
    def token_bytes(self) -> int:
        return self.architecture.token_bytes

    def _pass_layers(
        self,
        tape: Operations,
        x: Node,
        layers: range,
        adapters: Adapters,
        attend: Callable[[Node, int], Node],
    ) -> Node:
        """Apply the layers. attend: rotates the heads of a numbered layer, and attends."""
        for number in layers:
            layer = self._layers[number]
            heads = layer.heads(tape, layer.heads_norm(tape, x), adapters)
            for columns, gain in layer.head_gains:
                heads = tape.norm_heads(heads, columns, gain, self.architecture.epsilon)
            x = tape.add(x, layer.mix(tape, attend(heads, number), adapters))
            inner = tape.swiglu(layer.up(tape, layer.up_norm(tape, x), adapters))
            x = tape.add(x, layer.down(tape, inner, adapters))
        return x

    def _find_steps(self) -> _Programs | None:
        """They are recorded on first use, so a training or a scoring compiles none."""
        if self._programs is None:
            adapter_types = ADAPTER_TYPES if self._adapters else ()
            if all(map(self._has_steps, (*self.type_names, *adapter_types))):
                self._programs = self._record()
        return self._programs

    def _record(self) -> _Programs:
        from compute.exact.steps.recording import Recorder

        sizes, layers, head = self.architecture, Recorder(), Recorder()
        x, turns = layers.input(sizes.width), layers.input(sizes.head_width)
        attend = partial(layers.attend, self._layout, turns)
        states = self._pass_layers(layers, x, range(sizes.layers), self._adapters, attend)
        logits = self.head(head, head.input(sizes.width))
        return _Programs(layers.finish(states), head.finish(logits))

    def _turns(self, lengths: Sequence[int], caches: Caches) -> Float32s:
        """For each token, the cosines and then the sines of its angles."""
        angles = token_places(lengths, caches)[:, np.newaxis] * self._speeds
        return np.hstack(cos_sin(angles)).astype(np.float32)

    def _attend_cached(
        self, heads: Float32s, lengths: Sequence[int], caches: Caches, layer: int
    ) -> Float32s:
        width, attended, start = self.architecture.head_width, [], 0
        for length, cache in zip(lengths, caches, strict=True):
            own = heads[start : (start := start + length)]
            q, k, v = split_heads(own, self.architecture.heads * width)
            held, place, _ = cache.reserve(self._layout, length)
            k, v = held.extend(layer, place, k, v)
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

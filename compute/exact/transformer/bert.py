"""BERT (Devlin et al. 2019), and those with its layers: MiniLM and DistilBERT.

RoBERTa (arXiv:1907.11692) and XLM-RoBERTa count positions from their token of padding. MPNet
(arXiv:2004.09297) does so too, and its attention has a bias for the distance of two tokens.
"""

from collections.abc import Callable, Sequence
from copy import copy
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final, Self

import numpy as np

from compute.exact.float32.cached import Attention, CachedHeads, CachedPiece, CacheLayout, KeyHeads
from compute.exact.float32.kernels import Kernels
from compute.exact.float32.tape import Node, Operations, Tape, constant
from compute.exact.quantize import Float32s, Float64s, Int64s
from compute.exact.steps import STEP_ROWS
from compute.exact.transformer.architecture import BOUND_MIN, RELATIVE_BIAS, Architecture
from compute.exact.transformer.encoder import POOLING_EPSILON
from compute.exact.transformer.frozen import (
    ADAPTER_TYPES,
    Adapters,
    FrozenLinear,
    FrozenNorm,
    FrozenReader,
    constant_adapters,
)
from compute.exact.transformer.layers import Tensors, Tokens, read_tensor
from compute.exact.transformer.lora import LoraFactors

if TYPE_CHECKING:
    from compute.exact.steps.program import Program

_BUCKET_STARTS: Final = (*range(8), 8, 12, 16, 23, 32, 46, 64, 91)
"""The least distance in each of MPNet's buckets. From 8 on they are 8 × √2^n, rounded up."""


@dataclass(frozen=True, slots=True)
class _BertLayer:
    heads: FrozenLinear
    """Queries, keys and values."""
    mix: FrozenLinear
    mix_norm: FrozenNorm
    up: FrozenLinear
    down: FrozenLinear
    down_norm: FrozenNorm


class Bert:
    """An `EncoderNetwork`. A training calls `forward` and `head` with its own tape."""

    def __init__(
        self,
        architecture: Architecture,
        tensors: Tensors,
        kernels: Kernels,
        has_steps: Callable[[str], bool] = lambda _: False,
    ) -> None:
        """Read the weights, as `Llama` does. Raises Invalid(`pretrained_unsupported`)."""
        self.architecture, self._kernels = architecture, kernels
        read = FrozenReader(kernels, tensors, architecture.epsilon)
        self._words = read_tensor(tensors, "embeddings.word_embeddings.weight")
        self._places = read.array("embeddings.position_embeddings.weight")
        self._types: Float32s | None = None
        if architecture.token_types:
            self._types = read.array("embeddings.token_type_embeddings.weight")
        self._biases: Float32s | None = None
        if architecture.has_relative_bias:
            offsets = np.arange(1 - architecture.context, architecture.context)
            self._biases = read.array(RELATIVE_BIAS)[relative_buckets(offsets)].T.copy()
        self._norm = read.layer_norm("embeddings.LayerNorm")
        self._layers = [
            _read_layer(read, f"encoder.layer.{number}") for number in range(architecture.layers)
        ]
        self._adapters: Adapters = {}
        self._type_names, self._has_steps = sorted(read.type_names), has_steps
        self._layout = CacheLayout((KeyHeads(architecture.heads, architecture.head_width),), "F32")
        """All layers of a step use the same room for their keys and values."""
        self._program: Program | None = None

    def __getstate__(self) -> dict[str, object]:
        """A copy records its own steps, because these have addresses of this process."""
        return self.__dict__ | {"_program": None}

    def embedded(self, sequences: Sequence[Tokens], types: Sequence[Tokens] = ()) -> Float32s:
        padding = self.architecture.padding
        x = self._places[np.concatenate([_positions(tokens, padding) for tokens in sequences])]
        if self._types is not None:
            x += self._types[np.concatenate(types) if types else 0]
        x += self._words[np.concatenate(sequences)].astype(np.float32, copy=False)
        return self._norm(Tape(self._kernels), Node(x)).value

    def forward(
        self, tape: Tape, x: Node, lengths: Sequence[int], layers: range, adapters: Adapters
    ) -> Node:
        """The states after these layers. x: (tokens, width), of sequences with these lengths."""
        sizes = self.architecture

        def attend(heads: Node) -> Node:
            if self._biases is None:
                return tape.attention(heads, lengths, sizes.heads, sizes.head_width)
            return tape.relative_attention(heads, lengths, sizes.head_width, self._biases)

        return self._pass_layers(tape, x, layers, adapters, attend)

    def head(self, tape: Tape, x: Node, lengths: Sequence[int], weight: Node, bias: Node) -> Node:
        """As `Encoder.classify`: (sequences, outputs)."""
        ones = np.ones(self.architecture.width, np.float32)
        pooled = tape.norm(tape.means(x, lengths), ones, np.zeros_like(ones), POOLING_EPSILON)
        return tape.linear(pooled, weight, bias)

    def adapted(self, factors: LoraFactors) -> Self:
        other = copy(self)
        other._adapters = constant_adapters(factors)
        return other

    def run(self, x: Float32s, lengths: Sequence[int], layers: range) -> Float32s:
        # With more tokens, each kernel is long enough for the tape and its threads.
        is_one_step = len(x) <= STEP_ROWS and len(layers) == len(self._layers)
        if is_one_step and (program := self._find_program()):
            pieces = [CachedPiece(CachedHeads(self._layout, own), 0, own) for own in lengths]
            return program.run([x], pieces)
        return self.forward(Tape(self._kernels), Node(x), lengths, layers, self._adapters).value

    def classify(self, states: Sequence[Float32s], weight: Float64s, bias: Float64s) -> Float32s:
        x, lengths = Node(np.concatenate(states)), [len(own) for own in states]
        return self.head(Tape(self._kernels), x, lengths, constant(weight), constant(bias)).value

    def sums(self, states: Sequence[Float32s]) -> Float32s:
        return self._kernels.sum_rows(np.concatenate(states), [len(own) for own in states])

    def normalized(self, x: Float64s) -> Float64s:
        squares = np.cumsum(x * x, axis=1)[:, -1:]  # unlike `sum`, it has a defined order
        result: Float64s = x / np.maximum(np.sqrt(squares), BOUND_MIN)
        return result

    def _pass_layers(
        self,
        tape: Operations,
        x: Node,
        layers: range,
        adapters: Adapters,
        attend: Callable[[Node], Node],
    ) -> Node:
        for layer in self._layers[layers.start : layers.stop]:
            attended = attend(layer.heads(tape, x, adapters))
            x = layer.mix_norm(tape, tape.add(x, layer.mix(tape, attended, adapters)))
            inner = tape.gelu(layer.up(tape, x, adapters))
            x = layer.down_norm(tape, tape.add(x, layer.down(tape, inner, adapters)))
        return x

    def _find_program(self) -> "Program | None":
        """It is recorded on first use. Steps have no relative biases."""
        types = (*self._type_names, *(ADAPTER_TYPES if self._adapters else ()))
        if self._program is None and self._biases is None and all(map(self._has_steps, types)):
            from compute.exact.steps.recording import Recorder

            recorder, sizes = Recorder(self._layout), self.architecture
            attend = partial(recorder.attend, turns=None, how=Attention(0, is_causal=False))
            x = recorder.input(sizes.width)
            states = self._pass_layers(recorder, x, range(sizes.layers), self._adapters, attend)
            self._program = recorder.finish(states)
        return self._program


def relative_buckets(offsets: Int64s) -> Int64s:
    """MPNet's bucket for each position of a key minus that of its query."""
    buckets = np.searchsorted(_BUCKET_STARTS, np.abs(offsets), side="right") - 1
    return np.where(offsets > 0, buckets + len(_BUCKET_STARTS), buckets)


def _positions(tokens: Tokens, padding: int | None) -> Int64s:
    if padding is None:
        return np.arange(len(tokens))
    is_counted = np.asarray(tokens) != padding
    return np.where(is_counted, padding + np.cumsum(is_counted), padding)


def _read_layer(read: FrozenReader, at: str) -> _BertLayer:
    return _BertLayer(
        read.linear(*(f"{at}.attention.self.{name}" for name in ("query", "key", "value"))),
        read.linear(f"{at}.attention.output.dense"),
        read.layer_norm(f"{at}.attention.output.LayerNorm"),
        read.linear(f"{at}.intermediate.dense"),
        read.linear(f"{at}.output.dense"),
        read.layer_norm(f"{at}.output.LayerNorm"),
    )

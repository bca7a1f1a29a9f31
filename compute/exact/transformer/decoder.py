"""Llama (Touvron et al. 2023), with grouped keys and the stretched positions of Llama 3.1."""

from collections.abc import Iterator, Sequence
from copy import copy
from dataclasses import dataclass
from itertools import accumulate, chain
from typing import Final, Self

import numpy as np
import numpy.typing as npt

from compute.exact.quantize import Float32s, Float64s, Int64s
from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.functions import cos_sin, log, rope_speeds
from compute.exact.transformer.layers import (
    BATCH_TOKENS,
    Kernels,
    KeyValues,
    Linear,
    Tensors,
    Tokens,
    WeightReader,
    attend,
    batches,
    round_heads,
)
from compute.exact.transformer.lora import LoraFactors, adapt_layers
from p2p_aios.errors import require

LOGITS_MAX: Final = 1 << 24
"""Most logits that are in memory at once. The result does not depend on this number."""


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


class KeyValueCache:
    """What one decoder has calculated for the beginning of a sequence. It changes no result.

    float32 loses nothing here: the values have 20 bits, and are 0 or between 2^-79 and 2^100.
    """

    def __init__(self, room: int = 0) -> None:
        """room: for so many tokens. It grows if more come."""
        self.tokens: list[int] = []
        self._room = room
        self._layers: dict[int, list[Float32s]] = {}

    def known(self, tokens: Tokens) -> int:
        """How many of the first tokens it holds. The last never counts: its logits are needed."""
        return shared_length([[*self.tokens, 0], tokens])

    def fork(self, length: int, room: int) -> "KeyValueCache":
        """A copy of its first tokens."""
        other = KeyValueCache(room)
        for layer, held in self._layers.items():
            other.extend(layer, [whole[:, :length] for whole in held])
        other.tokens = self.tokens[:length]
        return other

    def extend(self, layer: int, parts: Sequence[Float64s | Float32s]) -> list[Float32s]:
        """Store the fields of the `KeyValues` that follow `tokens`. Gives all, and unused room."""
        start = len(self.tokens)
        end = start + parts[0].shape[1]
        held = self._layers.get(layer) or [part[:, :0].astype(np.float32) for part in parts]
        if held[0].shape[1] < end:
            room = self._room if end <= self._room else 2 * end
            grown = [np.empty((len(part), room, *part.shape[2:]), np.float32) for part in parts]
            for larger, old in zip(grown, held, strict=True):
                larger[:, :start] = old[:, :start]
            held = self._layers[layer] = grown
        for whole, part in zip(held, parts, strict=True):
            whole[:, start:end] = part
        return held


_Caches = Sequence[KeyValueCache]


class Decoder:
    """Its methods raise as `Architecture.check_tokens`."""

    def __init__(self, architecture: Architecture, tensors: Tensors, kernels: Kernels) -> None:
        """Raises Invalid(`pretrained_unsupported`)."""
        self.architecture, self._kernels = architecture, kernels
        read = WeightReader(kernels, tensors)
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
        """What a token takes in a cache."""
        sizes = self.architecture
        return 4 * sizes.layers * sizes.key_heads * (2 * sizes.head_width + 1)

    def adapted(self, factors: LoraFactors) -> Self:
        other = copy(self)
        other._layers = adapt_layers(self._layers, factors)
        return other

    def next_logits(self, tokens: Tokens, cache: KeyValueCache) -> Float64s:
        """The logits of the token after these: (vocabulary,). The cache then holds the tokens."""
        self.architecture.check_tokens(tokens)
        del cache.tokens[cache.known(tokens) :]
        while new := list(tokens[len(cache.tokens) :][:BATCH_TOKENS]):
            x = self._hidden([new], [cache])
            cache.tokens += new
        return next(self._logits(x[-1:])).ravel()

    def extend(
        self, pieces: Sequence[Tokens], caches: _Caches, wanted: Sequence[int]
    ) -> Iterator[Float64s]:
        """Add a piece to each cache, in one pass. The tokens are not checked.

        Gives the logits after the last tokens of each piece, as many as are wanted: (vocabulary,).
        """
        x = self._hidden(pieces, caches)
        for piece, cache in zip(pieces, caches, strict=True):
            cache.tokens += piece
        ends = zip(accumulate(map(len, pieces)), wanted, strict=True)
        rows = [row for end, count in ends for row in range(end - count, end)]
        return chain.from_iterable(self._logits(x[rows]))

    def logits(self, tokens: Tokens, first: int = 0) -> Iterator[Float64s]:
        """The logits of what follows each token from `first` on, some rows at a time."""
        self.architecture.check_tokens(tokens)
        return self._logits(self._hidden([tokens])[first:])

    def losses(self, sequences: Sequence[Tokens]) -> list[Float64s]:
        """For each sequence, the cross-entropy of each token but the first."""
        for tokens in sequences:
            self.architecture.check_tokens(tokens)
        found: dict[int, Float64s] = {}
        for batch in batches(sequences):
            chosen = [sequences[number] for number in batch]
            losses, _ = self.judge(self._hidden(chosen), np.roll(np.concatenate(chosen), -1))
            parts = np.split(losses, np.cumsum([len(own) for own in chosen])[:-1])
            found |= {number: part[:-1] for number, part in zip(batch, parts, strict=True)}
        return [found[number] for number in range(len(sequences))]

    def through(
        self, sequences: Sequence[Tokens], layers: range, states: Sequence[Float64s] | None = None
    ) -> list[Float64s]:
        """As `Encoder.through`. What all sequences begin with is calculated once."""
        shared, cache = shared_length(sequences), KeyValueCache()

        def run(numbers: Sequence[int], part: slice) -> list[Float64s]:
            chosen = [sequences[number][part] for number in numbers]
            if states is None:
                x = self._embedded(chosen)
            else:
                x = np.concatenate([states[number][part] for number in numbers])
            lengths = [len(tokens) for tokens in chosen]
            x = self._run(x, lengths, layers, [cache] * len(chosen))
            return np.split(x, np.cumsum(lengths[:-1]))

        beginning = run([0], slice(shared)) if shared else []
        cache.tokens += list(sequences[0][:shared])
        results: dict[int, Float64s] = {}
        for batch in batches([tokens[shared:] for tokens in sequences]):
            for number, rest in zip(batch, run(batch, slice(shared, None)), strict=True):
                results[number] = np.concatenate([*beginning, rest])
        return [results[number] for number in range(len(sequences))]

    def judge(self, states: Float64s, following: Int64s) -> tuple[Float64s, npt.NDArray[np.bool_]]:
        """For last states: the cross-entropy of the token that follows each, and whether it is the
        likeliest one."""
        losses, hits, start = np.empty(len(states)), np.empty(len(states), np.bool_), 0
        for logits in self._logits(states):
            own = slice(start, start := start + len(logits))
            hits[own] = logits.argmax(-1) == following[own]
            losses[own] = self._cross_entropy(logits, following[own])
        return losses, hits

    def _cross_entropy(self, logits: Float64s, labels: np.ndarray) -> Float64s:
        gaps = logits.max(-1) - logits[np.arange(len(labels)), labels]
        size = logits.shape[1]
        totals = self._kernels.softmax(logits[None, None], 1.0, np.ones((1, size)), size)
        result: Float64s = log(totals.ravel()) + gaps
        return result

    def _logits(self, x: Float64s) -> Iterator[Float64s]:
        x = self._kernels.rms_norm(x, self._norm, self.architecture.epsilon)
        step = LOGITS_MAX // self.architecture.vocabulary
        return (self._output(x[start : start + step]) for start in range(0, len(x), step))

    def _hidden(self, sequences: Sequence[Tokens], caches: _Caches = ()) -> Float64s:
        lengths = [len(tokens) for tokens in sequences]
        return self._run(self._embedded(sequences), lengths, range(len(self._layers)), caches)

    def _embedded(self, sequences: Sequence[Tokens]) -> Float64s:
        return self._kernels.round_rows(self._words[np.concatenate(sequences)].astype(np.float64))

    def _run(self, x: Float64s, lengths: Sequence[int], layers: range, caches: _Caches) -> Float64s:
        """Each sequence follows the tokens of its cache, if there are caches."""
        kernels, sizes = self._kernels, self.architecture
        places = np.concatenate([np.arange(length) for length in lengths])
        places += np.repeat([len(cache.tokens) for cache in caches], lengths) if caches else 0
        cos, sin = cos_sin(places[:, np.newaxis] * self._speeds)
        for number in layers:
            layer = self._layers[number]
            heads = layer.heads(kernels.rms_norm(x, layer.heads_norm, sizes.epsilon))
            heads = heads.reshape(len(x), -1, sizes.head_width)
            kernels.rotate(heads, sizes.heads + sizes.key_heads, cos, sin)
            x += layer.mix(self._attention(heads, lengths, caches, number))
            gated = layer.up(kernels.rms_norm(x, layer.up_norm, sizes.epsilon))
            x += layer.down(kernels.swiglu(gated))
        return x

    def _attention(
        self, heads: Float64s, lengths: Sequence[int], caches: _Caches, layer: int
    ) -> Float64s:
        first_key, groups = self.architecture.heads, self.architecture.key_heads
        first_value = first_key + groups
        scales = round_heads(self._kernels, heads, first_value)
        start = 0
        for number, length in enumerate(lengths):
            own = slice(start, start := start + length)
            x = heads[own].swapaxes(0, 1)
            queries = x[:first_key].reshape(groups, -1, *x.shape[1:], copy=False)
            seen = [x[first_key:first_value], x[first_value:], scales[own].T]
            if caches:
                held, end = caches[number].extend(layer, seen), len(caches[number].tokens) + length
                if length == 1:
                    self._kernels.attend_last(queries[:, :, 0], held[0], held[1], held[2], end)
                    continue
                seen = [whole[:, :end].astype(np.float64) for whole in held]
            attend(self._kernels, queries, KeyValues(*seen), is_causal=True)
        return self._kernels.round_rows(heads[:, :first_key].copy().reshape(len(heads), -1))


def shared_length(sequences: Sequence[Tokens]) -> int:
    """Number of the tokens with which all begin. Each keeps at least one of its own."""
    most = min(map(len, sequences)) - 1
    beginnings = np.array([tokens[:most] for tokens in sequences])
    return int(np.cumprod((beginnings == beginnings[0]).all(axis=0)).sum())


def _read_layer(read: WeightReader, at: str) -> _DecoderLayer:
    return _DecoderLayer(
        read.vector(f"{at}.input_layernorm.weight"),
        read.linear(*(f"{at}.self_attn.{name}_proj" for name in "qkv")),
        read.linear(f"{at}.self_attn.o_proj"),
        read.vector(f"{at}.post_attention_layernorm.weight"),
        read.linear(f"{at}.mlp.gate_proj", f"{at}.mlp.up_proj"),
        read.linear(f"{at}.mlp.down_proj"),
    )

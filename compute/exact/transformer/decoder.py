"""Reads and continues texts with an attention cache, with a network of any version."""

from collections.abc import Iterator, Sequence
from itertools import accumulate, chain
from typing import Final, Protocol, Self

import numpy as np
import numpy.typing as npt

from compute.exact.float32.cached import CachedHeads, CachedPiece, CacheLayout
from compute.exact.float32.cached import cache_room as cache_room
from compute.exact.quantize import Float32s, Float64s, Int64s
from compute.exact.transformer import VERSION
from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.checkpoints import STATES_MAX, NextPass, RecurrentStates
from compute.exact.transformer.layers import BATCH_TOKENS, States, Tokens, batches, finite, widened
from compute.exact.transformer.lora import LoraFactors
from p2p_aios.errors import invariant

LOGITS_MAX: Final = 1 << 24
"""Most logits that are in memory at once. The result does not depend on this number."""


class KeyValueCache:
    """What one decoder has calculated for the beginning of a sequence. It changes no result."""

    def __init__(self, room: int = 0) -> None:
        """room: for so many tokens. It grows if more come."""
        self.tokens: list[int] = []
        self._room = room
        self._layers: dict[int, list[Float32s]] = {}
        """Version 1 uses these, and later ones the heads."""
        self._heads: CachedHeads | None = None
        self._states: RecurrentStates | None = None
        self._next_pass = NextPass()

    def known(self, tokens: Tokens) -> int:
        """How many of the first tokens it can go on from. The last never counts: its logits are
        needed."""
        length = shared_length([[*self.tokens, 0], tokens])
        return self._states.find_start(length) if self._states else length

    def fork(self, length: int, room: int) -> "KeyValueCache":
        """A copy of its first tokens."""
        other = KeyValueCache(room)
        for layer, held in self._layers.items():
            other.extend(layer, [whole[:, :length] for whole in held])
        other._heads = self._heads and self._heads.copy(length, room)
        other._states = self._states and self._states.fork(length)
        other.tokens = self.tokens[:length]
        return other

    def begin_pass(self, piece: Tokens, wanted: int) -> list[int]:
        """Give the tokens that a pass must read to add these. wanted: as in `Decoder.extend`.

        If recurrent layers have to go back to a checkpoint, the tokens since then come first.
        """
        start = self._states.find_start(len(self.tokens)) if self._states else len(self.tokens)
        repeated = self.tokens[start:]
        del self.tokens[start:]
        self._next_pass = NextPass(len(piece), wanted, bool(repeated))
        return [*repeated, *piece]

    def end_pass(self, tokens: Tokens) -> None:
        """The pass has read what `begin_pass` gave."""
        self.tokens += tokens
        if self._states:
            self._states.end()

    def reserve(self, layout: CacheLayout, length: int) -> CachedPiece:
        """Make room for so many tokens after `tokens`."""
        start = len(self.tokens)
        end = start + length
        if self._heads is None:
            self._heads = CachedHeads(layout, max(end, self._room))
        elif self._heads.room < end:
            self._heads = self._heads.copy(start, end + end // 2)
        invariant(self._heads.layout == layout, "a cache serves one decoder")
        if not layout.state_size:
            return CachedPiece(self._heads, start, length)
        self._states = self._states or RecurrentStates()
        states, checkpoint = self._states.begin(start, end, layout.state_size, self._next_pass)
        return CachedPiece(self._heads, start, length, states, checkpoint)

    def extend(self, layer: int, parts: Sequence[States]) -> list[Float32s]:
        """Store the keys and values of version 1 that follow `tokens`. Gives all, and unused room.

        parts: arrays with the tokens along their second axis.
        """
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


Caches = Sequence[KeyValueCache]


class DecoderNetwork(Protocol):
    """The weights and the arithmetic: a `PlannedNetwork`, or the `Llama` of version 1."""

    architecture: Architecture

    def adapted(self, factors: LoraFactors) -> Self:
        """With these adapters. It shares the weights."""

    def embedded(self, sequences: Sequence[Tokens]) -> States:
        """The states before the first layer."""

    def run(
        self, x: States, lengths: Sequence[int], layers: range, caches: Caches, unwanted: int = 0, /
    ) -> States:
        """The states after these layers. Each sequence follows its cache, if there are caches.

        unwanted: so many first tokens only have to reach the caches. Their states may be any.
        """

    def logits(self, x: States) -> States:
        """From the states after the last layer."""

    def cross_entropy(self, logits: States, labels: Int64s) -> States:
        """Of each row. It may overwrite the logits."""

    @property
    def token_bytes(self) -> int:
        """What a token takes in a cache."""


class WeightGuard(Protocol):
    """Watches weights that lie in a file. Its methods raise Unavailable(`weights_damaged`)."""

    def check(self) -> None:
        """Raise if the file was changed. It takes no time to speak of."""

    def verify(self) -> None:
        """Raise unless all weights are still right. It reads all of them."""


class Decoder:
    """Its methods raise Invalid(`pass_overflow`), and as `Architecture.check_tokens`.

    With a guard they also raise as that does. Then this decoder and its caches are of no more use.
    """

    def __init__(self, network: DecoderNetwork, guard: WeightGuard | None = None) -> None:
        self.network, self.architecture = network, network.architecture
        self.token_bytes, self._guard = network.token_bytes, guard
        self.state_bytes = 4 * STATES_MAX * self.architecture.outline.state_size
        """What a cache takes at most for recurrent layers, however short its text is."""

    def __getstate__(self) -> dict[str, object]:
        """A copy has weights of its own."""
        self.verify_weights()
        return self.__dict__ | {"_guard": None}

    def cache_bytes(self, tokens: int) -> int:
        """The most memory that a cache with room for so many tokens takes."""
        return cache_room(tokens) * self.token_bytes + self.state_bytes

    def adapted(self, factors: LoraFactors) -> "Decoder":
        return Decoder(self.network.adapted(factors), self._guard)

    def verify_weights(self) -> None:
        """Call it after the last pass for a result, before that result leaves the process."""
        if self._guard is not None:
            self._guard.verify()

    def next_logits(self, tokens: Tokens, cache: KeyValueCache) -> Float64s:
        """The logits of the token after these: (vocabulary,). The cache then holds the tokens."""
        self.architecture.check_tokens(tokens)
        del cache.tokens[cache.known(tokens) :]
        while new := list(tokens[len(cache.tokens) :][:BATCH_TOKENS]):
            new = cache.begin_pass(new, 1)
            x = self._hidden([new], [cache], len(new) - 1)
            cache.end_pass(new)
        return widened(next(self._logits(x[-1:]))).ravel()

    def extend(
        self, pieces: Sequence[Tokens], caches: Caches, wanted: Sequence[int]
    ) -> Iterator[Float64s]:
        """Add a piece to each cache, in one pass. The tokens are not checked.

        Gives the logits after the last tokens of each piece, as many as are wanted: (vocabulary,).
        If one row raises `pass_overflow`, the following ones can still be taken.
        """
        pieces = list(map(KeyValueCache.begin_pass, caches, pieces, wanted))
        ends = zip(accumulate(map(len, pieces)), wanted, strict=True)
        rows = [row for end, count in ends for row in range(end - count, end)]
        x = self._hidden(pieces, caches, rows[0] if rows else sum(map(len, pieces)))
        for piece, cache in zip(pieces, caches, strict=True):
            cache.end_pass(piece)
        return map(widened, chain.from_iterable(self._logits(x[rows])))

    def logits(self, tokens: Tokens, first: int = 0) -> Iterator[Float64s]:
        """The logits of what follows each token from `first` on, some rows at a time."""
        self.architecture.check_tokens(tokens)
        return map(widened, self._logits(self._hidden([tokens])[first:]))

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
        self, sequences: Sequence[Tokens], layers: range, states: Sequence[States] | None = None
    ) -> list[States]:
        """As `Encoder.through`. What all sequences begin with is calculated once."""
        is_plain = self.architecture.oldest_arithmetic <= VERSION
        invariant(is_plain, "only fine-tunings stop between layers")
        shared, cache = shared_length(sequences), KeyValueCache()

        def run(numbers: Sequence[int], part: slice) -> list[States]:
            chosen = [sequences[number][part] for number in numbers]
            if states is None:
                x = self.network.embedded(chosen)
            else:
                x = np.concatenate([states[number][part] for number in numbers])
            lengths = [len(tokens) for tokens in chosen]
            x = finite(self.network.run(x, lengths, layers, [cache] * len(chosen)))
            return np.split(x, np.cumsum(lengths[:-1]))

        beginning = run([0], slice(shared)) if shared else []
        cache.tokens += list(sequences[0][:shared])
        results: dict[int, States] = {}
        for batch in batches([tokens[shared:] for tokens in sequences]):
            for number, rest in zip(batch, run(batch, slice(shared, None)), strict=True):
                results[number] = np.concatenate([*beginning, rest])
        return [results[number] for number in range(len(sequences))]

    def judge(self, states: States, following: Int64s) -> tuple[Float64s, npt.NDArray[np.bool_]]:
        """For last states: the cross-entropy of the token that follows each, and whether it is the
        likeliest one."""
        losses, hits, start = np.empty(len(states)), np.empty(len(states), np.bool_), 0
        for logits in self._logits(states):
            own = slice(start, start := start + len(logits))
            hits[own] = logits.argmax(-1) == following[own]
            losses[own] = self.network.cross_entropy(logits, following[own])
        return finite(losses), hits

    def _logits(self, x: States) -> Iterator[States]:
        step = LOGITS_MAX // self.architecture.vocabulary
        for start in range(0, len(x), step):
            self._check_weights()
            logits = self.network.logits(x[start : start + step])
            self._check_weights()
            yield logits

    def _hidden(
        self, sequences: Sequence[Tokens], caches: Caches = (), unwanted: int = 0
    ) -> States:
        self._check_weights()
        x, lengths = self.network.embedded(sequences), [len(tokens) for tokens in sequences]
        return self.network.run(x, lengths, range(self.architecture.layers), caches, unwanted)

    def _check_weights(self) -> None:
        """Reading a file that was cut would end the process."""
        if self._guard is not None:
            self._guard.check()


def token_places(lengths: Sequence[int], caches: Caches) -> Int64s:
    """The position of each token of a batch in its sequence."""
    places = np.concatenate([np.arange(length) for length in lengths])
    places += np.repeat([len(cache.tokens) for cache in caches], lengths) if caches else 0
    return places


def shared_length(sequences: Sequence[Tokens]) -> int:
    """Number of the tokens with which all begin. Each keeps at least one of its own."""
    most = min(map(len, sequences)) - 1
    beginnings = np.array([tokens[:most] for tokens in sequences])
    return int(np.cumprod((beginnings == beginnings[0]).all(axis=0)).sum())

"""Choosing tokens by a seed, and repeating an answer in one pass."""

import hashlib
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import chain
from typing import Final

import numpy as np
from numpy.typing import NDArray

from compute.exact.quantize import Float64s
from compute.exact.transformer.decoder import Decoder, KeyValueCache
from compute.exact.transformer.functions import EXP, log
from compute.exact.transformer.layers import Tokens
from p2p_aios.errors import Invalid

SEED_MAX: Final = (1 << 53) - 1
"""A number of JSON holds it in every language."""
TEMPERATURE_MAX: Final = 100
_GREEDY_BELOW: Final = 1e-6
_DRAW_BYTES: Final = 6
_BLOCK_TOKENS: Final = 128


@dataclass(frozen=True, slots=True)
class TokenSampling:
    """Raises Invalid(`sampling_malformed`)."""

    temperature: float = 0.0
    """At 0, the token with the largest logit is taken, and the first of equal ones."""
    top_p: float = 1.0
    """Draw among the likeliest tokens that have this probability together, and their equals."""
    seed: int = 0

    def __post_init__(self) -> None:
        for name, value, highest in (
            ("temperature", self.temperature, TEMPERATURE_MAX),
            ("top_p", self.top_p, 1),
            ("seed", self.seed, SEED_MAX),
        ):
            if not 0 <= value <= highest:
                raise Invalid("sampling_malformed", f"{name} must be from 0 to {highest}")
        if not isinstance(self.seed, int):
            raise Invalid("sampling_malformed", "seed must be an int")

    @property
    def is_greedy(self) -> bool:
        return self.temperature < _GREEDY_BELOW

    def choose(self, logits: Float64s, position: int) -> int:
        """position: of the token in its sequence."""
        if self.is_greedy:
            return int(logits.argmax())
        weights = EXP.at((logits - logits.max()) / self.temperature)
        self.keep_likeliest(weights)
        return _find_drawn(weights, self.draw(position))

    def keep_likeliest(self, weights: Float64s) -> None:
        """Set the weights that `top_p` leaves out to 0."""
        if self.top_p < 1:
            ranked = np.sort(weights)[::-1]
            sums = np.cumsum(ranked)
            weights[weights < ranked[np.searchsorted(sums, self.top_p * sums[-1])]] = 0

    def draw(self, position: int) -> float:
        """The number from 0 to below 1 that chooses the token at this position."""
        named = b"aios/sampling" + self.seed.to_bytes(8, "big") + position.to_bytes(4, "big")
        draw = int.from_bytes(hashlib.sha256(named).digest()[:_DRAW_BYTES], "big")
        return draw / (1 << 8 * _DRAW_BYTES)


@dataclass(frozen=True, slots=True)
class ChosenToken:
    token: int
    digest: bytes
    """SHA-256 of the logits of the answer up to this token, as little-endian float64."""


def generate(
    decoder: Decoder, prompt: Tokens, sampling: TokenSampling, cache: KeyValueCache
) -> Iterator[ChosenToken]:
    """The tokens after the prompt, until the context is full. Raises as the decoder."""
    decoder.architecture.check_tokens(prompt, before=1)
    tokens = list(prompt)
    places = range(len(prompt), decoder.architecture.context)
    for chosen in choose_all(
        (decoder.next_logits(tokens, cache) for _ in places), places, sampling
    ):
        tokens.append(chosen.token)
        yield chosen


def repeat(
    decoder: Decoder, prompt: Tokens, answer: Tokens, sampling: TokenSampling
) -> list[ChosenToken]:
    """What `generate` chooses at each place of the answer, from one pass over all tokens.

    The answer is the model's if these are its tokens. Raises as the decoder.
    """
    decoder.architecture.check_tokens(prompt)
    decoder.architecture.check_tokens(answer, before=len(prompt))
    logits = chain.from_iterable(decoder.logits([*prompt, *answer[:-1]], len(prompt) - 1))
    return list(choose_all(logits, range(len(prompt), len(prompt) + len(answer)), sampling))


def choose_all(
    logits: Iterator[Float64s], places: range, sampling: TokenSampling
) -> Iterator[ChosenToken]:
    """Choose the token at each place from its logits, which are taken only when they are due."""
    trail = hashlib.sha256()
    for row, place in zip(logits, places, strict=True):
        trail.update(canonical(row))
        yield ChosenToken(sampling.choose(row, place), trail.digest())


def _find_drawn(weights: Float64s, draw: float) -> int:
    """The first token with which the weights exceed this share of their sum.

    Their sums are exact in any order. So it finds a block first, which is faster than one `cumsum`.
    """
    ends = np.cumsum(np.add.reduceat(weights, np.arange(0, len(weights), _BLOCK_TOKENS)))
    drawn = ends[-1] * draw
    block = int(np.searchsorted(ends, drawn, side="right"))
    first, before = block * _BLOCK_TOKENS, ends[block - 1] if block else 0.0
    sums = before + np.cumsum(weights[first : first + _BLOCK_TOKENS])
    return first + int(np.searchsorted(sums, drawn, side="right"))


def restrict(logits: Float64s, allowed: NDArray[np.bool_]) -> Float64s:
    """Logits with which every other token has a probability of exactly 0, at any temperature."""
    return np.where(allowed, logits, -np.inf)


def log_probabilities(logits: Float64s, decimals: int) -> Float64s:
    """Of all tokens, at temperature 1."""
    gaps, unit = logits - logits.max(), 10**decimals
    result: Float64s = np.rint((gaps - log(EXP.at(gaps).sum())) * unit) / unit + 0.0
    return result


def likeliest(logits: Float64s, count: int) -> list[int]:
    """So many tokens, by falling logits. Of equal ones, the lower number comes first."""
    rank = -min(max(1, count), len(logits))
    tokens = np.flatnonzero(logits >= np.partition(logits, rank)[rank])
    return list(map(int, tokens[np.argsort(-logits[tokens], kind="stable")[:count]]))


def canonical(values: Float64s) -> bytes:
    """The bytes to hash. An exact sum may be 0.0 or -0.0, and the addition makes both 0.0."""
    return (values + 0.0).astype("<f8", copy=False).tobytes()

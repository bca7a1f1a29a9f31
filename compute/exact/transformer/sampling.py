"""Choosing tokens by a seed, and repeating an answer in one pass.

The samplers have the order and the meaning of llama.cpp's (`src/llama-sampler.cpp`): the bias, the
penalties, `top_k`, `top_p`, `min_p`, and then the temperature. As the only one beside the
temperature, `top_p` comes after it: receipts depend on that.
"""

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, fields, replace
from itertools import chain
from typing import Final, Protocol

import numpy as np
from numpy.typing import NDArray

from compute.exact.quantize import Float64s, Int64s
from compute.exact.transformer.decoder import Decoder, KeyValueCache
from compute.exact.transformer.functions import EXP, log
from compute.exact.transformer.layers import Tokens
from p2p_aios.errors import Invalid

SEED_MAX: Final = (1 << 53) - 1
"""A number of JSON holds it in every language."""
TEMPERATURE_MAX: Final = 100
BIAS_MAX: Final = 1000
SAMPLER_RANGES: Final[Mapping[str, tuple[float, float]]] = {
    "top_k": (0, 1 << 31),
    "min_p": (0.0, 1.0),
    "repeat_penalty": (0.01, 100.0),
    "presence_penalty": (-100.0, 100.0),
    "frequency_penalty": (-100.0, 100.0),
    "repeat_last_n": (0, 1 << 31),
}
"""The least and the most of the numbers that version 5 of answers adds, in their types."""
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
    top_k: int = 0
    """Draw among so many of the likeliest tokens. 0 is all. Of equal ones, the first stay."""
    min_p: float = 0.0
    """Draw among the tokens that have at least this share of the largest probability."""
    repeat_penalty: float = 1.0
    """It divides the positive logit of a recent token, and multiplies a negative one."""
    presence_penalty: float = 0.0
    frequency_penalty: float = 0.0
    """They are then subtracted from that logit: once, and for each time that the token came."""
    repeat_last_n: int = 64
    """So many tokens are recent. Those of the prompt count, too."""
    logit_bias: tuple[tuple[int, float], ...] = ()
    """Pairs of a token and what is added to its logit. Minus infinity bans it."""

    def __post_init__(self) -> None:
        ranges = {"temperature": (0, TEMPERATURE_MAX), "top_p": (0, 1), "seed": (0, SEED_MAX)}
        for name, (least, most) in {**ranges, **SAMPLER_RANGES}.items():
            if not least <= getattr(self, name) <= most:
                raise Invalid("sampling_malformed", f"{name} must be from {least} to {most}")
        for name in ("seed", "top_k", "repeat_last_n"):
            if not isinstance(getattr(self, name), int):
                raise Invalid("sampling_malformed", f"{name} must be an int")
        if not isinstance(self.logit_bias, tuple) or not all(map(_is_bias, self.logit_bias)):
            why = f"a token, and a bias from -{BIAS_MAX} to {BIAS_MAX} or minus infinity"
            raise Invalid("sampling_malformed", f"logit_bias must be a tuple of pairs: {why}")

    @property
    def is_greedy(self) -> bool:
        return self.temperature < _GREEDY_BELOW

    @property
    def added(self) -> dict[str, float | tuple[tuple[int, float], ...]]:
        """The settings that differ from their defaults, of those that version 5 of answers adds."""
        values = {name: getattr(self, name) for name in _ADDED_DEFAULTS}
        return {name: value for name, value in values.items() if value != _ADDED_DEFAULTS[name]}

    def banning(self, tokens: Iterable[int]) -> "TokenSampling":
        """The same sampling, which never chooses one of these tokens."""
        bans = ((token, -np.inf) for token in tokens)
        return replace(self, logit_bias=(*self.logit_bias, *bans))

    def adjust(self, logits: Float64s, tokens: Tokens | Int64s) -> Float64s:
        """The logits after these tokens, with the bias and the penalties.

        Raises Invalid(`sampling_malformed`) if no token is left.
        """
        if not self.added:
            return logits
        logits = logits.copy()
        if self.logit_bias:
            biased, biases = (np.array(column) for column in zip(*self.logit_bias, strict=True))
            is_known = biased < len(logits)
            np.add.at(logits, biased[is_known], biases[is_known])
            if logits.max() == -np.inf:
                raise Invalid("sampling_malformed", "`logit_bias` bans every token that may come")
        window = np.array(tokens[max(0, len(tokens) - self.repeat_last_n) :], np.int64)
        recent, counts = np.unique(window[window < len(logits)], return_counts=True)
        plain = logits[recent]
        scaled = np.where(plain > 0, plain / self.repeat_penalty, plain * self.repeat_penalty)
        logits[recent] = scaled - (counts * float(self.frequency_penalty) + self.presence_penalty)
        return logits

    def choose(self, logits: Float64s, position: int) -> int:
        """logits: as `adjust` gives them. position: of the token in its sequence."""
        if self.is_greedy:
            return int(logits.argmax())
        logits = self.narrow(logits)
        weights = EXP.at((logits - logits.max()) / self.temperature)
        self.keep_likeliest(weights)
        return _find_drawn(weights, self.draw(position))

    def narrow(self, logits: Float64s) -> Float64s:
        """Leave out tokens before the temperature, by `top_k`, `top_p` and `min_p`."""
        if not (self.added and (self.top_k or self.top_p < 1 or self.min_p)):
            return logits
        ranked = np.sort(logits)[::-1][: self.top_k or None]
        if self.top_p < 1:
            sums = np.cumsum(EXP.at(ranked - ranked[0]))
            ranked = ranked[: np.searchsorted(sums, self.top_p * sums[-1]) + 1]
        if self.min_p:
            gap = min(0.0, log(np.array([self.min_p], np.float64))[0])
            ranked = ranked[ranked >= ranked[0] + gap]
        is_kept = logits > ranked[-1]
        is_kept[np.flatnonzero(logits == ranked[-1])[: len(ranked) - is_kept.sum()]] = True
        return restrict(logits, is_kept)

    def keep_likeliest(self, weights: Float64s) -> None:
        """Set the weights to 0 that `top_p` leaves out after the temperature."""
        if self.top_p < 1 and not self.added:
            ranked = np.sort(weights)[::-1]
            sums = np.cumsum(ranked)
            weights[weights < ranked[np.searchsorted(sums, self.top_p * sums[-1])]] = 0

    def draw(self, position: int) -> float:
        """The number from 0 to below 1 that chooses the token at this position."""
        named = b"aios/sampling" + self.seed.to_bytes(8, "big") + position.to_bytes(4, "big")
        draw = int.from_bytes(hashlib.sha256(named).digest()[:_DRAW_BYTES], "big")
        return draw / (1 << 8 * _DRAW_BYTES)


_ADDED_DEFAULTS: Final = {
    own.name: own.default
    for own in fields(TokenSampling)
    if own.name in (*SAMPLER_RANGES, "logit_bias")
}


class Steering(Protocol):
    """Limits the choice of each token, before any sampler."""

    def force(self, tokens: Tokens) -> int | None:
        """The token that must follow these, if there is one."""

    def bar(self, logits: Float64s) -> Float64s:
        """The logits without the tokens that must not follow those which `force` has got."""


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
    logits = (decoder.next_logits(tokens, cache) for _ in places)
    for chosen in choose_all(logits, prompt, sampling):
        tokens.append(chosen.token)
        yield chosen


def repeat(
    decoder: Decoder,
    prompt: Tokens,
    answer: Tokens,
    sampling: TokenSampling,
    steering: Steering | None = None,
) -> list[ChosenToken]:
    """What `generate` chooses at each place of the answer, from one pass over all tokens.

    The answer is the model's if these are its tokens. Raises as the decoder.
    """
    decoder.architecture.check_tokens(prompt)
    decoder.architecture.check_tokens(answer, before=len(prompt))
    logits = chain.from_iterable(decoder.logits([*prompt, *answer[:-1]], len(prompt) - 1))
    return list(choose_all(logits, prompt, sampling, steering))


def choose_all(
    logits: Iterator[Float64s],
    prompt: Tokens,
    sampling: TokenSampling,
    steering: Steering | None = None,
) -> Iterator[ChosenToken]:
    """Choose each token after the prompt from its logits, which are taken only when due."""
    trail, tokens = hashlib.sha256(), list(prompt)
    for row in logits:
        trail.update(canonical(row))
        if (token := steering.force(tokens) if steering else None) is None:
            open_row = steering.bar(row) if steering else row
            token = sampling.choose(sampling.adjust(open_row, tokens), len(tokens))
        tokens.append(token)
        yield ChosenToken(token, trail.digest())


def _is_bias(pair: object) -> bool:
    match pair:
        case (int(token), int(bias) | float(bias)) if not isinstance(bias, bool):
            return 0 <= token < 1 << 31 and (abs(bias) <= BIAS_MAX or bias == -np.inf)
    return False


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
    total = EXP.at(gaps).sum(keepdims=True)
    result: Float64s = np.rint((gaps - log(total)) * unit) / unit + 0.0
    return result


def likeliest(logits: Float64s, count: int) -> list[int]:
    """So many tokens, by falling logits. Of equal ones, the lower number comes first."""
    rank = -min(max(1, count), len(logits))
    tokens = np.flatnonzero(logits >= np.partition(logits, rank)[rank])
    return list(map(int, tokens[np.argsort(-logits[tokens], kind="stable")[:count]]))


def canonical(values: Float64s) -> bytes:
    """The bytes to hash. An exact sum may be 0.0 or -0.0, and the addition makes both 0.0."""
    return (values + 0.0).astype("<f8", copy=False).tobytes()

"""A draft model: a small decoder with the same tokens guesses what the large one will choose."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np

from compute.answers.caches import KeptCaches
from compute.answers.drafts.drafter import Draft, Guess
from compute.exact.quantize import Float64s, Int64s
from compute.exact.transformer.decoder import Decoder, KeyValueCache
from compute.exact.transformer.sampling import TokenSampling, restrict
from p2p_aios.errors import Invalid
from p2p_aios.system import memory

READ_STEP: Final = 512
"""The most tokens with which it catches up in one step, for all texts together."""
BEHIND_MAX: Final = 32
"""So many unread tokens are read in the pass that makes a guess."""
READ_PER_TOKEN_MAX: Final = 16
"""It leaves a text alone if it would have to read more for each token that can still come."""
CACHE_ONE_OF: Final = 4
"""The cache of a text takes at most one part in so many of the free memory."""
_GREEDY_PRIORS: Final = (0.15, 0.3, 0.4, 0.55, 0.6, 0.7, 0.85, 0.95)
_DRAWN_PRIORS: Final = (0.05, 0.1, 0.15, 0.25, 0.35, 0.45, 0.6, 0.9)
"""By its own confidence, in equal steps: at temperature 0, and with a draw."""
_GRADES: Final = len(_GREEDY_PRIORS)
_NEGLIGIBLE: Final = 10.0
"""A token whose logit lies so far below the largest, after the temperature, is left out."""
_BLUR: Final = 0.2
"""About how far the cumulative probabilities of the two models lie apart."""


@dataclass(frozen=True, slots=True)
class _Followed:
    cache: KeyValueCache
    caller: bytes | None
    beginning: list[int]
    """The prompt, without its end, which a next turn may write differently."""


class ModelDrafter:
    """A `ReadingDrafter`. It need not be exact, and uses the C library freely."""

    priors = _GREEDY_PRIORS + _DRAWN_PRIORS

    def __init__(self, decoder: Decoder, vocabulary: int) -> None:
        """vocabulary: of the large model. Either may have some tokens that the other lacks."""
        self._decoder, self._sizes = decoder, decoder.architecture
        self._vocabulary = min(vocabulary, self._sizes.vocabulary)
        self.token_bytes = decoder.token_bytes
        decoder.next_logits([0], KeyValueCache())  # It compiles now, and not inside an answer.
        self.clear()

    def clear(self) -> None:
        self._followed: dict[int, _Followed] = {}
        self._kept = KeptCaches(KeyValueCache(), self.token_bytes, self._decoder.state_bytes)

    def release(self, number: int) -> None:
        if followed := self._followed.pop(number, None):
            self._kept.keep(followed.caller, followed.beginning, followed.cache)

    def catch_up(self, drafts: Sequence[Draft]) -> None:
        left = READ_STEP
        for draft in drafts:
            if not (left and (cache := self._open_cache(draft))):
                continue
            unread = self._find_unread(draft, cache)
            if BEHIND_MAX < len(unread) <= READ_PER_TOKEN_MAX * (draft.end - len(draft.tokens)):
                piece = unread[:-1][:left]
                self._decoder.extend([piece], [cache], [0])
                left -= len(piece)

    def guess(self, drafts: Sequence[Draft]) -> list[Guess | None]:
        ready, pieces, caches = [], [], []
        for draft in drafts:
            if draft.number in self._followed and len(draft.tokens) <= self._sizes.context:
                cache = self._followed[draft.number].cache
                if len(unread := self._find_unread(draft, cache)) <= BEHIND_MAX:
                    ready.append(draft)
                    pieces.append(unread)
                    caches.append(cache)
        guesses = {}
        if ready:
            rows = self._decoder.extend(pieces, caches, [1] * len(ready))
            for draft, logits in zip(ready, rows, strict=True):
                guesses[draft.number] = _choose(draft, logits[: self._vocabulary])
        return [guesses.get(draft.number) for draft in drafts]

    def _open_cache(self, draft: Draft) -> KeyValueCache | None:
        """None if the text is too long for this model, or for the memory."""
        if len(draft.tokens) > self._sizes.context:
            return None
        if draft.number not in self._followed:
            room = min(draft.end, self._sizes.context)
            if CACHE_ONE_OF * self._decoder.cache_bytes(room) > memory.free_bytes():
                return None
            tokens = self._own_tokens(draft.tokens)
            cache = self._kept.resume(draft.caller, tokens, room)
            self._followed[draft.number] = _Followed(cache, draft.caller, tokens[:-BEHIND_MAX])
        return self._followed[draft.number].cache

    def _find_unread(self, draft: Draft, cache: KeyValueCache) -> list[int]:
        """It takes the guesses that were wrong out of the cache."""
        tokens = self._own_tokens(draft.tokens)
        known = min(len(cache.tokens), len(tokens) - 1)
        if cache.tokens[:known] != tokens[:known]:
            known = cache.known(tokens)
        del cache.tokens[known:]
        return tokens[known:]

    def _own_tokens(self, tokens: Int64s) -> list[int]:
        own: list[int] = np.minimum(tokens, self._sizes.vocabulary - 1).tolist()
        return own


def _choose(draft: Draft, logits: Float64s) -> Guess | None:
    if draft.allowed is not None:
        logits = restrict(logits, draft.allowed[: len(logits)])
    sampling = draft.sampling
    try:
        logits = sampling.adjust(logits, draft.tokens)
    except Invalid:
        return None
    if not sampling.is_greedy:
        logits = sampling.narrow(logits)
    largest = logits.max()
    temperature = 1.0 if sampling.is_greedy else sampling.temperature
    tokens = np.flatnonzero(logits > largest - _NEGLIGIBLE * temperature)
    if not len(tokens):
        return None
    weights = np.exp((logits[tokens] - largest) / temperature)
    if sampling.is_greedy:
        chances = weights / weights.sum()
    else:
        chances = _estimate_chances(weights, sampling, len(draft.tokens))
    best = chances.argmax()
    grade = min(int(chances[best] * _GRADES), _GRADES - 1)
    return Guess(int(tokens[best]), grade if sampling.is_greedy else _GRADES + grade)


def _estimate_chances(weights: Float64s, sampling: TokenSampling, position: int) -> Float64s:
    """For each token, the chance that the large model's draw will hit it.

    The draw is known, but the large model's intervals lie a little elsewhere. So a guess is sure
    only if its interval reaches far to both sides of the draw.
    """
    sampling.keep_likeliest(weights)
    edges = np.concatenate([[0], np.cumsum(weights)]) / weights.sum()
    below = np.tanh((edges - sampling.draw(position)) / _BLUR)
    chances: Float64s = np.diff(below) / (below[-1] - below[0])
    return chances

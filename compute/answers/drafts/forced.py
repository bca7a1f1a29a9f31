"""Guesses the text that a grammar forces, such as the name of a property or of a tool."""

from collections.abc import Callable, Sequence
from typing import Final

import numpy as np

from compute.answers.drafts.drafter import Draft, Guess

CHOICES_MAX: Final = 32
"""If a grammar allows more tokens, it says too little about the next one."""


class ForcedDrafter:
    """The model chooses how a forced text is cut into tokens. Mostly it takes the longest one."""

    priors = (0.99, 0.8, 0.25)
    """If one token is allowed, if all allowed ones begin the same text, and if they do not."""

    def __init__(self, spell: Callable[[int], bytes]) -> None:
        self._spell = spell

    def guess(self, drafts: Sequence[Draft]) -> list[Guess | None]:
        return [self._guess_one(draft) for draft in drafts]

    def _guess_one(self, draft: Draft) -> Guess | None:
        if draft.allowed is None or not 0 < np.count_nonzero(draft.allowed) <= CHOICES_MAX:
            return None
        texts = {token: self._spell(token) for token in np.flatnonzero(draft.allowed).tolist()}
        longest = max(texts, key=lambda token: len(texts[token]))
        if len(texts) == 1:
            return Guess(longest, 0)
        is_forced = all(map(texts[longest].startswith, texts.values()))
        return Guess(longest, 1 if is_forced else 2)

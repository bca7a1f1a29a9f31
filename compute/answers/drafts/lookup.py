"""Prompt lookup: a text goes on as it did where its last tokens stood before.

Source: https://github.com/apoorvumang/prompt-lookup-decoding
"""

from bisect import bisect_right
from collections.abc import Sequence
from typing import Final

import numpy as np

from compute.answers.drafts.drafter import Draft, Guess

PLACES_MAX: Final = 256
"""So many of the latest places of the last token are compared."""
_LENGTHS: Final = (1, 2, 3, 4, 6, 10, 20)
"""The shortest match of each grade, in tokens."""
_AGREED: Final = (0.15, 0.3, 0.5, 0.7, 0.8, 0.85, 0.9)
_DISPUTED: Final = (0.1, 0.1, 0.15, 0.2, 0.25, 0.3, 0.4)
"""The priors if all longest matches go on alike, and if they do not."""
_BACK: Final = np.arange(1, _LENGTHS[-1] + 1)


class LookupDrafter:
    """It keeps nothing, so no text can draft for another one."""

    priors = _AGREED + _DISPUTED

    def guess(self, drafts: Sequence[Draft]) -> list[Guess | None]:
        return [_look_up(draft) for draft in drafts]


def _look_up(draft: Draft) -> Guess | None:
    tokens = draft.tokens
    following = np.flatnonzero(tokens[:-1] == tokens[-1])[-PLACES_MAX:] + 1
    if draft.allowed is not None:
        following = following[draft.allowed[tokens[following]]]
    if not len(following):
        return None
    before = following[:, np.newaxis] - _BACK
    ending = tokens.take(len(tokens) - _BACK, mode="clip")
    are_equal = (tokens.take(before, mode="clip") == ending) & (before >= 0)
    lengths = are_equal.cumprod(axis=1).sum(axis=1)
    longest = int(lengths.max())
    candidates: list[int] = tokens[following[lengths == longest]].tolist()
    # Of equally frequent ones, the latest wins.
    distinct = dict.fromkeys(reversed(candidates))
    grade = bisect_right(_LENGTHS, longest) - 1
    if len(distinct) > 1:
        grade += len(_AGREED)
    return Guess(max(distinct, key=candidates.count), grade)

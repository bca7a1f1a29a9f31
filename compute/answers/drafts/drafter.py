"""What a drafter is given, and what it gives."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol, runtime_checkable

import numpy as np
from numpy.typing import NDArray

from compute.exact.quantize import Int64s
from compute.exact.transformer.sampling import TokenSampling


@dataclass(frozen=True, slots=True)
class Draft:
    """A text whose next token is to be guessed. It shares nothing changeable with the answer."""

    number: int
    """It names the answer, until that is released."""
    tokens: Int64s
    """The prompt, the answer so far, and what has been guessed in this step."""
    end: int
    """The most tokens that the text can have."""
    sampling: TokenSampling
    allowed: NDArray[np.bool_] | None = None
    """For each token, whether the grammar lets it come next. None without a grammar."""
    caller: bytes | None = None
    """The only one whose later answers may gain from this text."""


@dataclass(frozen=True, slots=True)
class Guess:
    token: int
    grade: int = 0
    """How sure the drafter is, as a place in its `priors`."""


class Drafter(Protocol):
    """Guesses tokens. If it fails, or guesses nonsense, only time is lost."""

    @property
    def priors(self) -> Sequence[float]:
        """For each grade, the share of right guesses that is assumed until it is measured."""

    def guess(self, drafts: Sequence[Draft], /) -> Sequence[Guess | None]:
        """Guess the next token of each text, if it can."""


@runtime_checkable
class ReadingDrafter(Drafter, Protocol):
    """One that takes time and memory to follow a text. It is asked only where that pays."""

    @property
    def token_bytes(self) -> int:
        """The memory that it takes for each token of a text."""

    def catch_up(self, drafts: Sequence[Draft], /) -> None:
        """Read a bounded part of what it has missed. In each step, this comes before `guess`."""

    def release(self, number: int, /) -> None:
        """Forget an answer, whether it has followed it or not."""

    def clear(self) -> None:
        """Free the memory of all texts."""

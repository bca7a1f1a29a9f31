"""What the benchmark of drafts asks of a contender, and what comes back."""

from dataclasses import dataclass
from enum import StrEnum


@dataclass(frozen=True, slots=True)
class AnswerOrder:
    """An answer to the prompt that was read last."""

    temperature: float
    seed: int
    tokens_max: int
    stops: frozenset[int]
    """The tokens that end it."""


@dataclass(frozen=True, slots=True)
class WrittenAnswer:
    tokens: tuple[int, ...]
    """With the token that has ended it."""
    steps: int
    """The passes of the large model."""


class OurDrafts(StrEnum):
    NONE = "no"
    DEFAULT = "default"
    MODEL = "model"


@dataclass(frozen=True, slots=True)
class PeerDrafts:
    """Options of llama.cpp, with its defaults."""

    n_max: int = 3
    """`--spec-draft-n-max`: the most tokens of the draft model in a step. 0: it does not run."""
    p_min: float = 0.0
    """`--spec-draft-p-min`: a draft ends where its likeliest token is less likely than this."""
    is_sampled: bool = False
    """`--spec-draft-sampling probabilistic`, for temperatures above 0."""
    lookup: int = 0
    """`--spec-ngram-simple-size-m`: so many tokens are first looked up in the text so far."""

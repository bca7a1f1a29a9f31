"""Which of two values is the event: known pairs such as dead/alive, and names that turn them round.

All sites must choose alike, so other words here need new versions of the algorithms.
"""

import re
from collections.abc import Collection
from typing import Final

from compute.features.cells import class_key

_ANSWERS: Final = ("1 yes y true t checked ja oui si sí", "0 -1 no n false f unchecked nein non")
_PAIRS: Final = (
    _ANSWERS,
    ("dead died death deceased expired", "alive living lived survived survivor censored"),
    ("event failure failed relapse recurrence progression", "censored none"),
    ("case cases", "control controls"),
    ("positive pos +", "negative neg -"),
    ("present", "absent"),
    ("ill sick disease diseased", "healthy well"),
    ("abnormal", "normal"),
    ("malignant", "benign"),
    ("exposed", "unexposed"),
    ("treated treatment intervention active drug", "untreated control placebo sham"),
)
"""Words for an event or exposure, and words for its absence."""
_ABSENCES: Final = frozenset(word for _, absences in _PAIRS for word in absences.split())
_CODE: Final = re.compile(r"^[0-9][ _:=.,)-]+(?=[a-z])")
"""What stands before the label in `1_yes` or `0: alive`."""
_NEGATION: Final = "(?:no|not|non)[ _-]?"
_CENSORING: Final = re.compile(r"[a-z]*cnsr|(?:is|os|pfs)?censor(?:ed|ing)?")
_SURVIVING: Final = re.compile(r"alive|living|survived|survivor")


def known_positive(values: Collection[str]) -> str | None:
    """Pick the event of a known pair, in any case. None for all other values, also for 1 and 2."""
    if len(values) != 2:
        return None
    first, second = values
    for event, other in ((first, second), (second, first)):
        word, opposite = _word_of(event), _word_of(other)
        if any(word in yes.split() and opposite in no.split() for yes, no in _PAIRS):
            return event
        if re.fullmatch(_NEGATION + re.escape(word), opposite):
            return other if word in _ABSENCES else event
    return None


def is_yes(value: str) -> bool:
    """Tell whether a value such as 1 or `Checked` only affirms the name of its column."""
    return _word_of(value) in _ANSWERS[0].split()


def names_censoring(column: str) -> bool:
    """Tell whether a yes in a column such as `CNSR` seems to mean that there was no event.

    `cens` does not count: well-known tables use it for the event.
    """
    return _has_word(column, _CENSORING)


def names_surviving(column: str) -> bool:
    """Recognise a name such as `alive`: a sound outcome of a regression, but no event in time."""
    return _has_word(column, _SURVIVING)


def _word_of(value: str) -> str:
    return _CODE.sub("", class_key(value))


def _has_word(column: str, pattern: re.Pattern[str]) -> bool:
    words = {word.lower() for word in re.findall("[A-Z]?[a-z]+|[A-Z]+(?![a-z])", column)}
    return any(map(pattern.fullmatch, words)) and words.isdisjoint(("no", "not", "non"))

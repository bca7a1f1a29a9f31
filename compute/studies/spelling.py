"""Which spellings are one level of a category, and the natural order of levels.

Both are the same on every Python, since all sites must agree on them.
"""

import re
from collections.abc import Sequence
from math import inf
from typing import Final

from p2p_aios.tables.names import column_key

_GENOTYPE: Final = re.compile(r"(?:([a-hj-z])[/|]?\1 ?)+")
"""Pairs of one letter, such as Aa, B/b or AaBb. II is a Roman numeral."""
_FRACTION: Final = re.compile(r"(-?[0-9]+\.[0-9]*[1-9])(0*)")
_BELOW: Final = ("<", "under", "below", "less than", "<=", "≤", "up to")
_ABOVE: Final = (">=", "≥", "at least", ">", "over", "above", "more than")
_RELATIONS: Final = (*_BELOW, "", *_ABOVE)
_QUANTITY: Final = re.compile(
    rf"({'|'.join(_RELATIONS)})[ $€£]*((?:(?<![^ <=>≤≥])-)?\d+(?:\.\d+)?(?:e[-+]\d+)?|^-inf\b)",
    re.ASCII,
)


class FoldedLevel(str):
    """A level in its usual spelling, which stands for all spellings with the same `level_key`.

    A plain `str`, as version 1 of the algorithms has it, stands only for itself.
    """

    __slots__ = ()


def level_key(label: str) -> str:
    """Ignore case and spare blanks. Genotypes keep their case, because it names the alleles."""
    key = column_key(label)
    return label.strip() if _GENOTYPE.fullmatch(key) else key


def split_zeros(label: str) -> tuple[str, int]:
    """Part 1.100 into 1.1 and its 2 last zeros. What is no fraction gives an empty text."""
    match = _FRACTION.fullmatch(label.strip())
    return (match[1], len(match[2])) if match else ("", 0)


def place_labels(labels: Sequence[str], levels: Sequence[str], unlisted: int) -> list[int]:
    """Find the place in `levels` of each label, or else give `unlisted`."""
    exact = {level: place for place, level in enumerate(levels)}
    folded = {level_key(name): n for name, n in exact.items() if isinstance(name, FoldedLevel)}
    if not folded:
        return [exact.get(label, unlisted) for label in labels]
    return [exact.get(label, folded.get(level_key(label), unlisted)) for label in labels]


def match_level(label: str, levels: Sequence[str]) -> str | None:
    """Find the level that a user or a cell means."""
    (place,) = place_labels([label], levels, -1)
    return levels[place] if place >= 0 else None


def natural_order(level: str) -> tuple[list[tuple[str, float, int]], str]:
    """Sort words without case, and numbers by size: <50, 50-64, >=65; 5 mg, 10 mg."""
    text = column_key(level).replace("\N{MINUS SIGN}", "-")
    if text.startswith(("(", "[")):  # In an interval such as (50,100], the comma parts two numbers.
        text = text[1:]
    else:
        text = re.sub(r"(?a)(?<=\d)(?<!\b0),(?=\d{3}(?!\d))", "", text).replace(",", ".")
    *parts, end = _QUANTITY.split(text)
    quantities = [
        (words.strip(), float(number), _RELATIONS.index(relation))
        for words, relation, number in zip(parts[::3], parts[1::3], parts[2::3], strict=True)
    ]
    return [*quantities, (end.strip(), -inf, 0)], level

"""Regular expressions (RE2) with which `model.onnx` finds a category in its other spellings.

ONNX cannot replace characters, and its lower case depends on the machine's locale. So a pattern
lists what `compute.features.cells.value_key` takes for the same: blanks and control characters,
case, wide and decomposed letters, and needless zeros. It lacks exponents, other notations of a
date, and rare forms of Unicode, such as mathematical letters.

`aios verify model` makes the patterns again, so they must never change.
"""

import re
from functools import cache
from itertools import chain
from typing import Final
from unicodedata import ucd_3_2_0

from compute.features.cells import is_number, tidy, value_key
from p2p_aios.tables.names import fold_letters

_BLANK: Final = r"[\x00-\x20\x7f-\xa0\x{2000}-\x{200b}\x{2028}-\x{202f}\x{2066}-\x{2069}\x{3000}]"
_LETTERS: Final = (range(0x3400), range(0xF900, 0x10450))
"""The other code points of Unicode 3.2 have no case."""


def spelling_pattern(text: str) -> str:
    """The pattern of texts that have the `value_key` of this one."""
    key = value_key(text)
    forms = [
        _spell(form, text)
        for form in dict.fromkeys((key, fold_letters(tidy(text))))
        if form == tidy(form) and value_key(form) == key
    ]
    if not forms:
        forms.append(f"{_BLANK}+".join(map(_escape, tidy(text).split(" "))))
    elif is_number(text):
        forms.append(_spell_number(key))
    return f"{_BLANK}*(?:{'|'.join(forms)}){_BLANK}*"


def _spell(folded: str, text: str) -> str:
    """One letter can stand for several: by its case, as ß for ss, or as in `text`, ℃ for °c."""
    runs = {run for run in (*_case_runs(), *map(fold_letters, text)) if run[1:] and run in folded}
    longest_first = sorted(runs, key=lambda run: (-len(run), run))
    parts = re.findall("|".join([*map(re.escape, longest_first), "."]), folded)
    return "".join(map(_spell_part, parts))


def _spell_part(part: str) -> str:
    """The pattern of what one letter is folded to."""
    letters = _letters_by_fold().get(part, "" if len(part) > 1 else part)
    forms = [f"[{_escape(letters)}]"] if letters else []
    pieces = part if len(part) > 1 else ucd_3_2_0.normalize("NFD", part)
    if part == " ":
        forms.append(f"{_BLANK}+")
    elif len(pieces) > 1:
        forms.append("".join(map(_spell_part, pieces)))
    return forms[0] if len(forms) == 1 else f"(?:{'|'.join(forms)})"


def _spell_number(key: str) -> str:
    if key == "0":
        return r"[+-]?(?:0+\.?0*|\.0+)"
    whole, _, fraction = key.lstrip("-0").partition(".")
    sign = "-" if key.startswith("-") else r"\+?"
    return f"{sign}0*{whole}" + (rf"\.{fraction}0*" if fraction else r"(?:\.0*)?")


@cache
def _letters_by_fold() -> dict[str, str]:
    """For each folded text that another letter has: all letters that have it."""
    letters: dict[str, str] = {}
    for letter in filter(tidy, map(chr, chain(*_LETTERS))):
        if (folded := fold_letters(letter)) != letter:
            letters[folded] = letters.get(folded, "" if len(folded) > 1 else folded) + letter
    return letters


@cache
def _case_runs() -> list[str]:
    return [
        folded
        for folded, letters in _letters_by_fold().items()
        if len(folded) > 1 and folded in map(str.casefold, letters)
    ]


def _escape(text: str) -> str:
    return "".join(rf"\x{ord(c):02x}" if c.isascii() and not c.isalnum() else c for c in text)

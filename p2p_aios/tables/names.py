"""Names of columns: when two are the same, and what a column without one is called."""

import re
from collections import Counter
from collections.abc import Sequence
from itertools import groupby
from typing import Final
from unicodedata import ucd_3_2_0

from p2p_aios.errors import Invalid

SHOWN_CHARS_MAX: Final = 60
SHOWN_NAMES_MAX: Final = 20
_INVISIBLE: Final = dict.fromkeys(map(ord, "\ufeff\u200b\u2060"))


def column_key(name: str) -> str:
    """Equal for names that differ only in case, Unicode form, or blanks around their words."""
    folded = compose(fold_letters(name))
    return " ".join(folded.translate(_INVISIBLE).split())


def fold_letters(text: str) -> str:
    """Without case and compatibility forms, in the same way on every machine.

    Letters are compared by Unicode 3.2, whose tables every Python has. Later ones stay as they are.
    """
    if text.isascii():
        return text.lower()
    return "".join(c if _is_later(c) else c.casefold() for c in compose(text))


def compose(text: str) -> str:
    """NFKC of Unicode 3.2. Python would sort later marks by its own, newer tables."""
    if text.isascii():
        return text
    runs = ((is_later, "".join(run)) for is_later, run in groupby(text, _is_later))
    return "".join(run if is_later else ucd_3_2_0.normalize("NFKC", run) for is_later, run in runs)


def _is_later(letter: str) -> bool:
    return ucd_3_2_0.category(letter) == "Cn"


def default_name(place: int) -> str:
    """Name of a column that has none. place: from 0."""
    return f"column_{place + 1}"


def number_repeats(names: Sequence[str]) -> list[str]:
    """Tell equal names apart, as `Complete? (1 of 2)` and `Complete? (2 of 2)`.

    None keeps the bare name, which would choose it in silence. The total keeps a column from being
    matched with one of a file that has more or fewer of them.
    """
    repeated = {column_key(name) for name, count in Counter(names).items() if name and count > 1}
    if not repeated:
        return list(names)
    keys = list(map(column_key, names))
    totals, seen, numbered = Counter(keys), Counter[str](), []
    for name, key in zip(names, keys, strict=True):
        seen[key] += 1
        numbered.append(f"{name} ({seen[key]} of {totals[key]})" if key in repeated else name)
    return numbered


def unnumbered(name: str) -> str:
    """Undo `number_repeats`."""
    return re.sub(r" \(\d+ of \d+\)$", "", name)


def find_columns(names: Sequence[str], wanted: Sequence[str], owner: object) -> list[str]:
    """The names that are meant, as `names` spells them. An exact spelling goes first.

    owner: the file or table, for messages. Raises Invalid(`unknown_column`).
    """
    spellings: dict[str, list[str]] = {}
    for name in names if wanted else ():
        spellings.setdefault(column_key(name), []).append(name)
    meant = []
    for name in wanted:
        alike = spellings.get(column_key(name), [])
        if name not in alike and len(alike) != 1:
            alike = alike or [
                own for own in names if column_key(unnumbered(own)) == column_key(name)
            ]
            raise Invalid(
                "unknown_column",
                f"{owner} has no column {quoted(name)}; columns: {listed(alike or names)}",
            )
        meant.append(name if name in alike else alike[0])
    return meant


def quoted(name: str) -> str:
    """A name for a message: short, and without codes that a terminal would obey."""
    return repr(name[:SHOWN_CHARS_MAX]) + ("…" if len(name) > SHOWN_CHARS_MAX else "")


def listed(names: Sequence[str]) -> str:
    """The first names, for a message."""
    more = ", …" if len(names) > SHOWN_NAMES_MAX else ""
    return ", ".join(map(quoted, names[:SHOWN_NAMES_MAX])) + more

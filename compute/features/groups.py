"""Chooses the groups of the sensitive columns, from what a user has written and from a summary.

sex               a group for each value
race=White,Black  only these values; all others are the rest
age:30,50         bands of numbers: under 30, 30 to under 50, 50 and over
"""

import csv
import re
from collections.abc import Sequence
from typing import Final

from compute.features.cells import is_number, tidy, value_key
from compute.features.columns import TableColumns
from compute.features.document import AnswerLabel, ClassLabel, FeatureLabel
from compute.features.levels import level_key
from compute.features.summary import ordered
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, listed, quoted
from p2p_aios.types.fairness import (
    GROUPS_MAX,
    NAME_BYTES_MAX,
    REST,
    FairnessTerms,
    SensitiveColumn,
    check_terms,
)

NUMBERS_MAX: Final = 12
"""With more distinct numbers, a column holds amounts, and needs bands."""


def fit_terms(
    table: TableColumns,
    wishes: Sequence[str],
    label: FeatureLabel,
    positive: str | None,
    rows_min: int = 1,
    groups_max: int = GROUPS_MAX,
) -> FairnessTerms:
    """table: of a summary. wishes: one for each sensitive column. rows_min: rarer values are not
    listed, and belong to the rest.

    Raises Invalid: `groups_malformed`, `column_missing`, `column_ambiguous`, `cell_unfit`.
    """
    if not wishes:
        raise _wrong("name a sensitive column with --group, such as --group sex")
    wishes = [wishes] if isinstance(wishes, str) else wishes
    columns = tuple(_fit_column(table, wish, rows_min) for wish in wishes)
    names = [column_key(column.name) for column in (label, *columns)]
    if len({*names}) < len(names):
        raise _wrong("name each sensitive column once, and not the label")
    terms = FairnessTerms(columns, choose_positive(label, positive))
    check_terms(terms, not isinstance(label, ClassLabel), groups_max)
    for text in (terms.positive, *(text for c in columns for text in (c.name, *c.values))):
        if len(text.encode()) > NAME_BYTES_MAX:
            raise _wrong(f"{quoted(text)} is too long: at most {NAME_BYTES_MAX} bytes are allowed")
    return terms


def choose_positive(label: FeatureLabel, wish: str | None) -> str:
    """By default the second of two classes, or the center of a number.

    Raises Invalid(`groups_malformed`).
    """
    if isinstance(label, AnswerLabel):
        raise Invalid("groups_malformed", "a chat makes no decisions that groups could compare")
    if not isinstance(label, ClassLabel):
        return label.center if wish is None else value_key(wish)
    if wish is None and len(label.classes) == 2:
        return label.classes[1]
    key_of = level_key(label)
    for name in label.classes:
        if wish is not None and key_of(name) == key_of(wish):
            return name
    why = (
        "name the class whose rates are compared" if wish is None else f"{quoted(wish)} is no class"
    )
    raise _wrong(f"{why}; --positive takes one of {listed(label.classes)}")


def split_listing(listing: str) -> list[str]:
    """The values after the mark of a wish. One with a comma stands in quotes."""
    return [tidy(text) for text in next(csv.reader([tidy(listing)]), []) if tidy(text)]


def _fit_column(table: TableColumns, wish: str, rows_min: int) -> SensitiveColumn:
    name, mark, listing = _divide(table, wish)
    if not table.spelling(name) and all(map(table.spelling, wish.split(","))):
        raise _wrong("repeat --group for each sensitive column")
    (column,), name = table.require([name]), tidy(table.spelling(name) or name)
    named = split_listing(listing)
    with column.naming():
        if mark == ":":
            if not named or not all(map(is_number, named)):
                raise _wrong("bands begin at ascending numbers, as in age:30,50")
            column.numbers()
            return SensitiveColumn(name, tuple(map(value_key, named)), has_bands=True)
        counts = column.holders()
    if mark:
        spellings = {value_key(text): text for text in counts}
        if absent := [text for text in named if value_key(text) not in spellings]:
            known = listed([text for text, rows in counts.items() if rows >= rows_min])
            raise _wrong(f"no row of {quoted(name)} has {listed(absent)}; it has {known}")
        chosen = tuple(dict.fromkeys(spellings[value_key(text)] for text in named))
    elif len(counts) > NUMBERS_MAX and all(map(is_number, counts)):
        raise _wrong(f"{quoted(name)} holds many numbers; name bands, as in --group {name}:30,50")
    else:
        chosen = ordered([t for t, rows in counts.items() if rows >= rows_min and t != REST])
    if len(chosen) < 2:
        raise _wrong(f"{quoted(name)} gives fewer than two groups, so nothing can be compared")
    return SensitiveColumn(name, chosen)


def _divide(table: TableColumns, wish: str) -> tuple[str, str, str]:
    """Name, mark and listing. The name of a column may itself contain a mark."""
    places = [*(match.start() for match in re.finditer("[=:]", wish)), len(wish)]
    place = max((p for p in places if table.spelling(wish[:p])), default=places[0])
    return wish[:place], wish[place : place + 1], wish[place + 1 :]


def _wrong(why: str) -> Invalid:
    return Invalid("groups_malformed", why)

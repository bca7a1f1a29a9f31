"""Reads amounts and dates in the notation that a features document gives to their column.

Each cell is read by itself, and becomes the plain spelling that `cells` knows. A column that
already has a type, because its file or the user has settled it, keeps its values.

These rules are a part of version 2 of the document. So they share no pattern with the reader of
tables, which may learn further ones.
"""

import re
from collections.abc import Collection
from datetime import datetime
from typing import Final

import pyarrow as pa

from compute.exact.quantize import Float64s
from compute.features import cells
from compute.features.cells import CellUnfit, is_number, tidy, value_key
from compute.features.document import (
    AmountNotation,
    DateFeature,
    DateNotation,
    NumberFeature,
    NumberLabel,
)
from p2p_aios.tables.names import fold_letters

CellNotation = AmountNotation | DateNotation
ScaledColumn = NumberFeature | DateFeature | NumberLabel

CELL_CHARS_MAX: Final = 80
_CURRENCY: Final = re.compile(
    r"(?:us|[acr])?\$|[£¥\u20a0-\u20bf]|zł|kč|aed|ars|aud|brl|cad|chf|clp|cny|cop|czk|dkk|egp|eur"
    r"|gbp|hkd|huf|idr|ils|inr|jpy|kes|krw|mxn|myr|ngn|nok|nzd|php|pkr|pln|ron|rub|sar|sek|sgd|thb"
    r"|try|twd|uah|usd|vnd|zar|kr\.?"
)
_CURRENCY_CODES: Final = {"€": "EUR", "£": "GBP", "₹": "INR", "us$": "USD", "kr.": "KR"}
_SIGNED: Final = re.compile(r"\((.+)\)|-(.+)|(.+)-|\+?(.+)")
_BOUND: Final = re.compile(r"^(?:[<>]=?|[≤≥])")
_DIGITS: Final = {
    mark: re.compile(
        rf"(0|[1-9][0-9]*|[1-9][0-9]{{0,2}}(?:[{gap} '\u2019][0-9]{{3}})+"
        rf"|[1-9][0-9]?(?:[{gap}][0-9]{{2}})+[{gap}][0-9]{{3}}|(?=.[0-9]))"
        rf"(?:[{mark}]([0-9]*))?(e[+-]?[0-9]{{1,3}})?"
    )
    for mark, gap in (".,", ",.")
}
_LIKE_THOUSANDS: Final = re.compile(r"[+-]?[1-9][0-9]{0,2}\.[0-9]{3}")
_MONTHS: Final = (
    *("january", "february", "march", "april", "may", "june", "july", "august", "september"),
    *("october", "november", "december"),
)
_CLOCK: Final = r"(?:(?:,? |t)(\d\d?):(\d\d)(?::(\d\d))? ?([ap]m)?)?"
_DATES: Final = tuple(
    (order, re.compile(pattern, re.ASCII))
    for order, pattern in (
        ("ymd", r"(\d{4})(\d\d)(\d\d)(?:[t ]?(\d\d)(\d\d)(\d\d)?())?"),
        ("ymd", r"(\d{4})[-/.](\d\d?)[-/.](\d\d?)" + _CLOCK),
        ("dmy", r"(\d\d?)[- ]?([a-z]{3,9})[- ]?(\d{4})" + _CLOCK),
        ("mdy", r"([a-z]{3,9})\.? (\d\d?),? (\d{4})" + _CLOCK),
        ("dmy", r"(\d\d?)\.(\d\d?)\.(\d{4})" + _CLOCK),
        ("", r"(\d\d?)[-/](\d\d?)[-/](\d{4})" + _CLOCK),
    )
)


class NotationUnfit(Exception):
    """A cell is an amount or a date, but the notation of its column does not settle its value."""


def read_values(use: ScaledColumn, column: pa.ChunkedArray, missing: Collection[str]) -> Float64s:
    """Numbers, or seconds since 1970, before they are scaled. As `cells.read_numbers`."""
    if use.notation is not None:
        return read_written(use.notation, column, missing)
    read = cells.read_seconds if isinstance(use, DateFeature) else cells.read_numbers
    return read(column, missing)


def read_written(
    notation: CellNotation, column: pa.ChunkedArray, missing: Collection[str]
) -> Float64s:
    """As `read_values`."""
    plain, fault = spell_plainly(notation, column, missing)
    if fault is not None:
        raise fault
    read = cells.read_seconds if isinstance(notation, DateNotation) else cells.read_numbers
    return read(plain, missing)


def spell_plainly(
    notation: CellNotation, column: pa.ChunkedArray, missing: Collection[str] = ()
) -> tuple[pa.ChunkedArray, CellUnfit | None]:
    """The column in plain spelling, with nulls where `spell_cell` raises, and the first such fault.

    Raises CellUnfit for lists, records and bytes.
    """
    kind = column.type.value_type if pa.types.is_dictionary(column.type) else column.type
    is_typed = pa.types.is_primitive(kind) or pa.types.is_decimal(kind)
    if pa.types.is_temporal(kind) or (is_typed and isinstance(notation, AmountNotation)):
        return column, None
    distinct, fault = cells.read_texts(column), None
    texts: list[str | None] = []
    for index, text in enumerate(distinct.texts):
        try:
            is_gap = value_key(text) in missing
            texts.append(None if is_gap else spell_cell(notation, text) or text)
        except NotationUnfit as why:
            texts.append(None)
            fault = fault or distinct.unfit(index, str(why))
    return pa.chunked_array([pa.array(texts, pa.string()).take(distinct.indices)]), fault


def spell_cell(notation: CellNotation, text: str) -> str | None:
    """None if it has none of the forms of this module. Raises NotationUnfit."""
    if len(text := tidy(text)) > CELL_CHARS_MAX:
        return None
    if isinstance(notation, DateNotation):
        return _spell_date(notation, value_key(text))
    return _spell_amount(notation, fold_letters(text))


def spell_number(plain: str) -> str:
    """A plain number in a spelling that each notation reads as this number: 1.234 is 1.2340."""
    return plain + "0" if _LIKE_THOUSANDS.fullmatch(plain) else plain


def currency_of(text: str) -> str | None:
    match = _CURRENCY.search(fold_letters(text))
    return None if match is None else _CURRENCY_CODES.get(match[0], match[0].upper())


def _spell_amount(notation: AmountNotation, text: str) -> str | None:
    if is_number(text):
        if notation.decimal == "," and _LIKE_THOUSANDS.fullmatch(text):
            raise NotationUnfit(
                "the column has decimal commas, so this point may stand before decimals or between "
                "thousands; write the number without it"
            )
        return text
    # Two blanks, because one between digits would join them as thousands.
    bare = _CURRENCY.sub("  ", _BOUND.sub("", text), count=1).replace("\u2212", "-").strip()
    if (signed := _SIGNED.fullmatch(bare)) is None:
        return None
    sign, digits = "" if signed[4] else "-", "".join(signed.groups("")).strip()
    readings = {
        mark: f"{sign}{re.sub('[^0-9]', '', parts[1])}.{parts[2] or 0}{parts[3] or ''}"
        for mark, pattern in _DIGITS.items()
        if (parts := pattern.fullmatch(digits))
    }
    if not readings:
        return None
    if currency_of(text) not in (None, notation.currency):
        raise NotationUnfit(
            f"this has another currency than the column, which has {notation.currency or 'none'}; "
            "convert all amounts to one currency"
        )
    numbers = {number for mark, number in readings.items() if notation.decimal in (None, mark)}
    if not numbers:
        raise NotationUnfit(f"the decimal mark of the column is {notation.decimal!r}, unlike here")
    if len(numbers) > 1:
        raise NotationUnfit("this mark may stand before decimals or between thousands")
    return spell_number(numbers.pop())


def _spell_date(notation: DateNotation, key: str) -> str | None:
    for order, pattern in _DATES:
        if match := pattern.fullmatch(key):
            if not order and notation.day_first is None:
                raise NotationUnfit("the day or the month may come first")
            return _moment(order or ("dmy" if notation.day_first else "mdy"), match.groups(""))
    return None


def _moment(order: str, parts: tuple[str, ...]) -> str | None:
    """parts: three of the date, three of the time, and `am`, `pm` or nothing."""
    year, month, day = (parts[order.index(letter)] for letter in "ymd")
    hour, minute, second = (int(part or 0) for part in parts[3:6])
    if parts[6] and hour <= 12:
        hour = hour % 12 + 12 * (parts[6] == "pm")
    named = (number for number, name in enumerate(_MONTHS, 1) if name.startswith(month))
    try:
        number = next(named, 0) or int(month)
        return str(datetime(int(year), number, int(day), hour, minute, second))
    except ValueError:
        return None

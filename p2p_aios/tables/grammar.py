"""The grammar of cells: how people write numbers, amounts and dates.

The reader of tables applies it to whole columns (`notations`). Contributors with a privacy budget,
and features of version 2, apply it to each cell by itself. Stored models rely on it, so a further
form needs a new version of the features.

Public patterns are read by Python and by Arrow (RE2), so they use only what both know. No pattern
of a number allows zeros in front: `00123` is a code.
"""

import re
from contextlib import suppress
from datetime import datetime
from functools import cache
from typing import Final

from p2p_aios.tables.names import fold_letters

WHOLE: Final = r"(0|[1-9]\d*)"
EXPONENT: Final = r"0*(\d{1,2}|[12]\d\d|30[0-7])"
POWER: Final = f"([eE][-+]?{EXPONENT})?"
LIKE_THOUSANDS: Final = r"^-?[1-9]\d{0,2}\.\d{3}$"
YEAR_FIRST_DATE: Final = r"\d{4}[-/.]\d\d?[-/.]\d\d?"
NAMED_DATE: Final = r"(\d\d?[- ][A-Za-z]{3,9}[- ]|[A-Za-z]{3,9}\.? \d\d?,? )\d{4}"
DOTTED_DATE: Final = r"\d\d?\.\d\d?\.\d{4}"
"""Who writes points puts the day first."""
YEAR_LAST_DATE: Final = r"(\d\d?)[-/.](\d\d?)[-/.](\d{4})"
CLOCK: Final = r",? \d\d?:\d\d(:\d\d)?( ?[AaPp][Mm])?"
_ORDERS: Final = (
    (YEAR_FIRST_DATE, "ymd"),
    (f"{NAMED_DATE}|{DOTTED_DATE}", "dmy"),
    (YEAR_LAST_DATE, ""),
)
_DATES: Final = [(re.compile(f"({day})({CLOCK})?", re.ASCII), order) for day, order in _ORDERS]
_COMPACT: Final = re.compile(r"(\d{4})(\d\d)(\d\d)(?: ?(\d\d)(\d\d)(\d\d)?)?", re.ASCII)
_JOINT: Final = re.compile(r"(?<=\d)t(?=\d)|(?<=\d)(?=[a-z]{3})|(?<=[a-z]{3})(?=\d{4})")
"""Where 05jan2021 and 20210105t1200 lack a blank."""
_MONTHS: Final = (
    *("january", "february", "march", "april", "may", "june", "july", "august", "september"),
    *("october", "november", "december"),
)
_CURRENCY: Final = re.compile(
    r"(?:us|[acr])?\$|[£¥\u20a0-\u20bf]|zł|kč|aed|ars|aud|brl|cad|chf|clp|cny|cop|czk|dkk|egp|eur"
    r"|gbp|hkd|huf|idr|ils|inr|jpy|kes|krw|mxn|myr|ngn|nok|nzd|php|pkr|pln|ron|rub|sar|sek|sgd|thb"
    r"|try|twd|uah|usd|vnd|zar|kr\.?"
)
_CURRENCY_CODES: Final = {"€": "EUR", "£": "GBP", "₹": "INR", "us$": "USD", "kr.": "KR"}
_SIGNED: Final = re.compile(r"\((.+)\)|-(.+)|(.+)-|\+?(.+)")
_BOUND: Final = re.compile(r"^(?:[<>]=?|[≤≥])")


class NotationUnfit(Exception):
    """A cell is an amount or a date, but the notation of its column does not settle its value."""


def thousands_marks(decimal: str) -> str:
    """The pattern of what may stand between thousands, beside this decimal mark."""
    return f"[ '\u00a0\u202f\u2019{'.' if decimal == ',' else ','}]"


@cache
def grouped_digits(decimal: str, *, has_lakhs: bool = False) -> str:
    """The pattern of a number without a sign. has_lakhs: also 1,23,456, as in India."""
    groups, gap = rf"[1-9]\d{{0,2}}({thousands_marks(decimal)}\d{{3}})+", ".,".strip(decimal)
    if has_lakhs:
        groups += rf"|[1-9]\d?([{gap}]\d\d)+[{gap}]\d{{3}}"
    return rf"(({WHOLE}|{groups})([{decimal}]\d*)?|[{decimal}]\d+){POWER}"


def spell_number(plain: str) -> str:
    """A plain number in a spelling that each notation reads as this number: 1.234 is 1.2340."""
    return plain + "0" if re.match(LIKE_THOUSANDS, plain.lstrip("+"), re.ASCII) else plain


def currency_of(text: str) -> str | None:
    match = _CURRENCY.search(fold_letters(text))
    return None if match is None else _CURRENCY_CODES.get(match[0], match[0].upper())


def spell_amount(text: str, decimal: str | None, currency: str | None) -> str | None:
    """The plain number in a text of lower case, or None if it has none. Raises NotationUnfit."""
    # Two blanks, because one between digits would join them as thousands.
    bare = _CURRENCY.sub("  ", _BOUND.sub("", text), count=1).replace("\u2212", "-").strip()
    if (signed := _SIGNED.fullmatch(bare)) is None:
        return None
    sign, digits = "" if signed[4] else "-", "".join(signed.groups("")).strip()
    readings = {
        mark: sign + re.sub(thousands_marks(mark), "", digits).replace(mark, ".")
        for mark in ".,"
        if re.fullmatch(grouped_digits(mark, has_lakhs=True), digits, re.ASCII)
    }
    if not readings:
        return None
    if currency_of(text) not in (None, currency):
        raise NotationUnfit(
            f"this has another currency than the column, which has {currency or 'none'}; "
            "convert all amounts to one currency"
        )
    numbers = {number for mark, number in readings.items() if decimal in (None, mark)}
    if not numbers:
        raise NotationUnfit(f"the decimal mark of the column is {decimal!r}, unlike here")
    if len(numbers) > 1:
        raise NotationUnfit("this mark may stand before decimals or between thousands")
    return spell_number(numbers.pop())


def spell_date(text: str, day_first: bool | None) -> str | None:
    """As `spell_amount`, for a date, which becomes 2024-03-31 14:30:00."""
    text = _JOINT.sub(" ", text)
    with suppress(ValueError):
        if compact := _COMPACT.fullmatch(text):
            return str(read_moment("ymd", " ".join(compact.groups(""))))
        for pattern, order in _DATES:
            if pattern.fullmatch(text):
                if not order and day_first is None:
                    raise NotationUnfit("the day or the month may come first")
                return str(read_moment(order or ("dmy" if day_first else "mdy"), text))
    return None


def read_moment(order: str, text: str) -> datetime:
    """order: of day, month and year, such as `dmy`. The name of a month tells its own place."""
    parts = re.findall(r"\d+|[a-z]+", text.lower())
    date = dict(zip("mdy" if parts[0].isalpha() else order, parts, strict=False))
    if date["m"].isalpha():
        (month,) = (n for n, name in enumerate(_MONTHS, 1) if name.startswith(date["m"]))
    else:
        month = int(date["m"])
    hour, minute, second = [*(int(part) for part in parts[3:] if part.isdigit()), 0, 0, 0][:3]
    if parts[-1] in ("am", "pm") and hour <= 12:
        hour = hour % 12 + (12 if parts[-1] == "pm" else 0)
    return datetime(int(date["y"]), month, int(date["d"]), hour, minute, second)

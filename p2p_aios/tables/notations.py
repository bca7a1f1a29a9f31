"""The ways in which numbers, dates and times are written, and how each becomes a value.

A pattern is read by Python and by Arrow (RE2), so it uses only what both know. No pattern of a
number allows zeros in front: `00123` is a code.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from functools import partial
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

SAFE_DIGITS: Final = 15
"""A float holds every decimal number with so many digits."""
PRINTED_FLOATS_ENOUGH: Final = 1000
"""If so many long numbers of a column are floats, digit for digit, a program printed floats."""
PRINTED_DIGITS: Final = 17
CENTS_SAFE_MAX: Final = 1e11
_WHOLE: Final = r"(0|[1-9]\d*)"
_POWER: Final = r"([eE][-+]?0*(\d{1,2}|[12]\d\d|30[0-7]))?"
_NOT_FINITE: Final = "NaN|nan|NAN|inf|Inf|INF|infinity|Infinity|INFINITY"
_GAPS: Final = " '\u00a0\u202f\u2019"
_DAY: Final = r"\d{4}-\d\d-\d\d"
_CLOCK: Final = r"[T ]\d\d(:\d\d(:\d\d(\.\d{1,6})?)?)?"
_FINE_CLOCK: Final = _CLOCK.replace("{1,6}", "{1,9}")
_SPOKEN_CLOCK: Final = r",? \d\d?:\d\d(:\d\d)?( ?[AaPp][Mm])?"
_MONTHS: Final = (
    *("january", "february", "march", "april", "may", "june", "july", "august", "september"),
    *("october", "november", "december"),
)
_TOO_LONG: Final = r"^-?(\d{16,}(\.\d*)?|[0.]*[1-9](\.?\d){16,}\.?[1-9]0*)$"
LIKE_THOUSANDS: Final = r"^-?[1-9]\d{0,2}\.\d{3}$"

ConvertTexts = Callable[[pa.ChunkedArray], pa.ChunkedArray]
"""Makes of texts what Arrow can cast. Raises ValueError."""


@dataclass(frozen=True, slots=True)
class Notation:
    """One way to write values of one type."""

    kind: pa.DataType
    pattern: str
    convert: ConvertTexts | None = None

    def allows(self, text: str) -> bool:
        return re.fullmatch(self.pattern, text, re.ASCII) is not None

    def read(self, texts: pa.ChunkedArray) -> pa.ChunkedArray | None:
        """The values, or None if one of the texts is not written in this way."""
        if self.pattern and pc.all(matches(texts, f"^({self.pattern})$")).as_py() is False:
            return None
        try:
            return (self.convert(texts) if self.convert else texts).cast(self.kind)
        except ValueError:
            return None

    def first_misfit(self, texts: pa.ChunkedArray) -> int:
        """Place of the first text that `read` refuses. There must be one."""
        low, high = 0, len(texts)
        while high - low > 1:
            middle = (low + high) // 2
            low, high = (low, middle) if self.read(texts[low:middle]) is None else (middle, high)
        return low


def matches(texts: pa.ChunkedArray, pattern: str) -> pa.ChunkedArray:
    return pc.match_substring_regex(texts, pattern)


def loses_digits(written: str) -> bool:
    """Whether the nearest float, printed with as many digits, is another number."""
    number, nearest = Decimal(written), float(written)
    if number == Decimal(repr(nearest)):
        return False
    return number != Decimal(f"{nearest:.{min(len(number.as_tuple().digits), 800) - 1}e}")


def _whole_floats(texts: pa.ChunkedArray) -> pa.ChunkedArray:
    """Floats, if no digit is lost."""
    numbers = texts.cast(pa.float64())
    is_long = pc.greater(pc.binary_length(texts), SAFE_DIGITS)
    if not pc.any(is_long).as_py():
        return numbers
    # More digits than a printed float has, or so large that cents can be lost.
    has_many = pc.greater(pc.binary_length(pc.ascii_ltrim(texts, "-0.")), PRINTED_DIGITS)
    is_large = pc.and_(is_long, pc.greater(pc.abs(numbers), CENTS_SAFE_MAX))
    if pc.any(matches(texts.filter(pc.or_(has_many, is_large)), _TOO_LONG)).as_py():
        raise ValueError("a float has fewer digits")
    for long in (texts.filter(is_long)[:PRINTED_FLOATS_ENOUGH], texts.filter(is_large)):
        doubtful = long.filter(pc.not_equal(long.cast(pa.float64()).cast(pa.string()), long))
        if any(map(loses_digits, doubtful[:PRINTED_FLOATS_ENOUGH].to_pylist())):
            raise ValueError("a float would lose digits")
    return numbers


def _floats_unlike_thousands(texts: pa.ChunkedArray) -> pa.ChunkedArray:
    if pc.any(matches(texts, LIKE_THOUSANDS)).as_py():
        raise ValueError("a point may stand between thousands")
    return _whole_floats(texts)


def _unsigned(texts: pa.ChunkedArray) -> pa.ChunkedArray:
    return pc.ascii_ltrim(texts, "+")


def _plain_number(mark: str, is_exact: bool, texts: pa.ChunkedArray) -> pa.ChunkedArray:
    bare = pc.replace_substring_regex(texts, f"[{_GAPS}{'.' if mark == ',' else ','}]", "")
    plain = pc.replace_substring(pc.replace_substring(bare, mark, "."), "\u2212", "-")
    return _whole_floats(plain) if is_exact else plain


def grouped_number(mark: str, *, is_exact: bool = False) -> Notation:
    """Numbers with this decimal mark, and perhaps marks between their thousands."""
    groups = rf"[1-9]\d{{0,2}}([{_GAPS}{'.' if mark == ',' else ','}]\d{{3}})+"
    digits = rf"(({_WHOLE}|{groups})([{mark}]\d*)?|[{mark}]\d+){_POWER}"
    pattern = f"[-\u2212{'' if is_exact else '+'}]?({digits}|{_NOT_FINITE})"
    return Notation(pa.float64(), pattern, partial(_plain_number, mark, is_exact))


def _clock(texts: pa.ChunkedArray) -> pa.ChunkedArray:
    return pc.utf8_replace_slice(texts, 0, 0, "1970-01-01T").cast(pa.timestamp("us"))


def _microseconds(texts: pa.ChunkedArray) -> pa.ChunkedArray:
    return pc.replace_substring_regex(texts, r"(\.\d{6})\d+", r"\1")


def _spoken_moment(order: str, text: str) -> datetime:
    """order: of day, month and year, such as `dmy`. The name of a month tells its own place."""
    parts = re.findall(r"\d+|[a-z]+", text.lower())
    date = dict(zip("mdy" if parts[0].isalpha() else order, parts, strict=False))
    if date["m"].isalpha():
        (month,) = (n for n, name in enumerate(_MONTHS, 1) if name.startswith(date["m"]))
    else:
        month = int(date["m"])
    hour, minute, second = [*(int(part) for part in parts[3:] if part.isdigit()), 0, 0, 0][:3]
    if parts[-1] in ("am", "pm") and hour <= 12:
        hour = hour % 12 + 12 * (parts[-1] == "pm")
    return datetime(int(date["y"]), month, int(date["d"]), hour, minute, second)


def _spoken_moments(order: str, texts: pa.ChunkedArray) -> pa.ChunkedArray:
    distinct = pc.unique(texts).drop_null()
    moments = [_spoken_moment(order, text) for text in distinct.to_pylist()]
    return pc.take(pa.array(moments, pa.timestamp("us")), pc.index_in(texts, value_set=distinct))


def _spoken(order: str, day: str) -> tuple[Notation, Notation]:
    """Dates, and dates with a time."""
    convert = partial(_spoken_moments, order)
    return (
        Notation(pa.date32(), day, convert),
        Notation(pa.timestamp("us"), f"({day})({_SPOKEN_CLOCK})?", convert),
    )


TEXT: Final = Notation(pa.string(), "")
INTEGER: Final = Notation(pa.int64(), f"-?{_WHOLE}")
SIGNED_INTEGER: Final = Notation(pa.int64(), rf"-?{_WHOLE}|\+(0|[1-9]\d{{0,5}})", _unsigned)
"""Longer numbers with a plus are those of telephones."""
_FLOAT: Final = rf"(({_WHOLE}(\.\d*)?|\.\d+){_POWER}|{_NOT_FINITE})"
FLOAT: Final = Notation(pa.float64(), f"[-+]?{_FLOAT}")
EXACT_FLOAT: Final = Notation(pa.float64(), f"-?{_FLOAT}", _whole_floats)
WARY_FLOAT: Final = Notation(pa.float64(), f"-?{_FLOAT}", _floats_unlike_thousands)
"""For files with semicolons, which are usual in countries where 1.234 means 1234."""
BOOLEAN: Final = Notation(pa.bool_(), "true|True|TRUE|false|False|FALSE|0|1")
EXACT_TIMES: Final = (
    Notation(pa.date32(), _DAY),
    Notation(pa.time64("us"), r"\d\d:\d\d(:\d\d)?", _clock),
    Notation(pa.timestamp("us"), f"{_DAY}({_CLOCK})?"),
    Notation(pa.timestamp("us", "UTC"), f"{_DAY}{_CLOCK}(Z|[-+]00(:?00)?)"),
)
"""ISO 8601. A timestamp would lose another offset than that of UTC, and a seventh decimal."""
ROUNDED_TIMES: Final = (
    Notation(pa.timestamp("us"), f"{_DAY}({_FINE_CLOCK})?", _microseconds),
    Notation(
        pa.timestamp("us", "UTC"), rf"{_DAY}{_FINE_CLOCK}(Z|[-+]\d\d(:?\d\d)?)", _microseconds
    ),
)
CLEAR_DATES: Final = (
    *_spoken("ymd", r"\d{4}[-/.]\d\d?[-/.]\d\d?"),
    *_spoken("dmy", r"(\d\d?[- ][A-Za-z]{3,9}[- ]|[A-Za-z]{3,9}\.? \d\d?,? )\d{4}"),
)
DOTTED_DATES: Final = _spoken("dmy", r"\d\d?\.\d\d?\.\d{4}")
"""Who writes points puts the day first."""
DAY_FIRST: Final = _spoken("dmy", r"\d\d?[-/.]\d\d?[-/.]\d{4}")
MONTH_FIRST: Final = _spoken("mdy", r"\d\d?[-/.]\d\d?[-/.]\d{4}")

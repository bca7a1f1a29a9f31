"""Refuses values that a column of the target would take, but change without a word.

Databases round digits that a column has no room for, and drop the time from a date and the offset
from a time. SQLite turns the text `007` into the number 7. What they refuse by themselves, such as
a text that is too long, is left to them.

PostgreSQL and MySQL also guess what a value of another type than its column means. They would read
`03.04.2024` as a day in March or in the year 2003, `12,50` as 1250, and 2 as the second member of
an ENUM. So only spellings that have one meaning are sent.
"""

import re
from decimal import Decimal
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc
from pyarrow import types

from p2p_aios.pump.writing.values import DIGITS, ValueUnfit, as_text, has_match, is_text

OTHER_TYPE: Final = "give the column another type in the target"
AS_TEXT: Final = f"{OTHER_TYPE}, or use --as-text for a new table"
NUMBER: Final = r"[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d{1,4})?"
_DECLARED: Final = re.compile(r"([\w.]*)(?:\((?:(\d+)|\d+, ?(-?\d+))\))?")
"""The first word of a type, with its one number or the second of two."""
_NUMBER: Final = rf"^\s*{NUMBER}\s*$"
_WHOLE: Final = ("tinyint", "smallint", "mediumint", "int", "integer", "bigint", "year")
_FRACTIONS: Final = ("numeric", "decimal", "real", "float", "double", "money")
_TIMES: Final = ("time", "timestamp", "datetime")
_TEXTS: Final = ("char", "clob", "text")
_INT64: Final = range(-(2**63), 2**63)
LEADING_ZERO: Final = r"^\s*[+-]?0\d"
_NOT_FINITE: Final = r"[+-]?(nan|inf|infinity)"
_DOLLARS: Final = r"-?\$\d{1,3}(,?\d{3})*(\.\d\d)?"
"""As PostgreSQL writes `money`."""
_DAY: Final = (
    r"(\d{4,6}[-/.]\d\d?[-/.]\d\d?|\d{8}|(\d\d?[- ][a-z]{3,9}[- ]|[a-z]{3,9} \d\d?,? )\d{4})"
)
"""The year comes first, or the month has its name."""
_CLOCK: Final = r"\d{1,3}:\d\d(:\d\d(\.\d+)?)?( ?[ap]m)?"
_MOMENT: Final = rf"{_DAY}([T ]({_CLOCK}|\d\d)|T?\d{{6}})?"
_OFFSET: Final = r"z|utc|gmt|[+-]\d\d?(:?\d\d){0,2}"
_ZONE: Final = rf"{_OFFSET}|[a-z]{{3,}}[a-z/_]*"
_MEMBER: Final = re.compile(r"'((?:[^']|'')*)'")


def fit_values(values: pa.ChunkedArray, declared: str, dialect: str) -> pa.ChunkedArray:
    """Plain values as a column of the declared type needs them. Raises ValueUnfit."""
    declared = declared.lower()
    if types.is_large_binary(values.type):
        if dialect == "postgresql" and declared != "bytea":
            raise ValueUnfit("bytes, but not the type bytea: use --as-text to write Base64")
    elif declared == "bytea":
        return as_text(values).cast(pa.large_binary())  # Backslashes in a text would be codes.
    elif dialect == "mysql" and declared.startswith(("enum(", "set(")):
        return _fit_members(values, declared)
    elif any(mark in declared for mark in _TEXTS):
        return as_text(values) if types.is_floating(values.type) else values
    elif dialect == "sqlite":
        _check_affinity(values, declared)
    elif not types.is_boolean(values.type):
        return _fit_declared(values, declared, is_postgres=dialect == "postgresql")
    return values


def _fit_declared(values: pa.ChunkedArray, declared: str, *, is_postgres: bool) -> pa.ChunkedArray:
    parts = _DECLARED.match(declared)
    assert parts is not None, "the pattern matches the empty text"
    word, length, scale = parts.groups()
    is_array = declared.endswith("]")
    if word in (*_WHOLE, *_FRACTIONS) and not is_array:
        _check_numbers(values, declared)
    if word in _WHOLE or word == "money":
        _check_scale(values, 2 if word == "money" else 0)
    elif word in ("real", "float", "double"):
        _check_float(values, pa.float64() if word == "double" else pa.float32())
    if word in ("numeric", "decimal", "float", "double") and scale is not None:
        _check_scale(values, int(scale))
    elif word in _TIMES:
        _check_fraction(values, int(length or (6 if is_postgres else 0)))
        has_offset = is_text(values) and has_match(
            values, r":\d\d(\.\d+)? ?[+-](0?0:?)?[0-9]*[1-9]"
        )
        if has_offset and "with time zone" not in declared:
            raise ValueUnfit(f"a time with an offset, which {declared} would drop: {AS_TEXT}")
        if word == "time" and types.is_timestamp(values.type):
            raise ValueUnfit(f"a date, which {declared} would drop: {AS_TEXT}")
    is_cut = word == "date" and not types.is_date(values.type)
    if is_cut and has_match(as_text(values), r"\d[ T][0:.]*[1-9]"):
        raise ValueUnfit(f"a time of day, which a date would drop: {AS_TEXT}")
    if word in ("date", *_TIMES) and not is_array:
        return _fit_times(values, has_day=word != "time", has_zone="with time zone" in declared)
    return values


def _check_scale(values: pa.ChunkedArray, scale: int) -> None:
    """scale: digits after the point that the column keeps."""
    kind = values.type
    if (types.is_integer(kind) and scale >= 0) or (types.is_decimal(kind) and kind.scale <= scale):
        return
    texts = as_text(values)
    if scale >= 0:
        texts = texts.filter(pc.match_substring_regex(texts, rf"[eE]|\.\d{{{scale}}}\d*[1-9]"))
    for text in _numbers(texts).to_pylist():
        _, digits, exponent = Decimal(text).as_tuple()
        surplus = -int(exponent) - scale
        if surplus > 0 and any(digits[-surplus:]):
            raise ValueUnfit(f"a number with more than {scale} digits after the point: {AS_TEXT}")


def _check_fraction(values: pa.ChunkedArray, digits: int) -> None:
    """digits: after the seconds, that the column keeps."""
    if types.is_date(values.type) or DIGITS.get(getattr(values.type, "unit", ""), 99) <= digits:
        return
    if has_match(as_text(values), rf":\d\d\.\d{{{digits}}}\d*[1-9]"):
        raise ValueUnfit(f"a time with more than {digits} digits after its seconds: {AS_TEXT}")


def _check_float(values: pa.ChunkedArray, kind: pa.DataType) -> None:
    """A number fits if it is such a floating-point number, or the shortest text of one."""
    if types.is_floating(values.type) and values.type.bit_width <= kind.bit_width:
        return
    texts = _numbers(as_text(values))
    stored = pc.utf8_trim_whitespace(texts).cast(pa.float64()).cast(kind)
    shortest = stored.cast(texts.type)
    rows = pa.table([texts, shortest, stored], ["given", "shortest", "stored"])
    for row in rows.filter(pc.not_equal(texts, shortest)).to_pylist():
        forms = (Decimal(row["shortest"]), Decimal(repr(row["stored"])), Decimal(row["stored"]))
        if Decimal(row["given"]) not in forms:
            raise ValueUnfit(f"a number that a floating-point number would round: {AS_TEXT}")


def _check_affinity(values: pa.ChunkedArray, declared: str) -> None:
    """For a column of SQLite that is not declared as text (datatype3.html, section 3)."""
    kind = values.type
    is_whole = "int" in declared
    if not is_whole and (not declared or "blob" in declared):
        return
    if not is_whole and any(mark in declared for mark in ("real", "floa", "doub")):
        _check_float(values, pa.float64())
    elif is_text(values) or types.is_decimal(kind):
        texts = _numbers(as_text(values))
        is_rounded = [not (_is_digits(text) and int(text) in _INT64) for text in texts.to_pylist()]
        _check_float(texts.filter(pa.array(is_rounded, pa.bool_())), pa.float64())
    if is_text(values) and has_match(_numbers(values), LEADING_ZERO):
        raise ValueUnfit(f"a text such as 007, which SQLite would turn into a number: {AS_TEXT}")


def _is_digits(text: str) -> bool:
    return len(text) <= 20 and text.strip().lstrip("+-").isdigit()


def _numbers(texts: pa.ChunkedArray) -> pa.ChunkedArray:
    return texts.filter(pc.match_substring_regex(texts, _NUMBER))


def _check_numbers(values: pa.ChunkedArray, declared: str) -> None:
    """For a column of numbers. Raises ValueUnfit."""
    if declared.startswith("year") and has_match(as_text(values), r"^\s*[1-9]\d?(\.0*)?\s*$"):
        raise ValueUnfit(f"a year without its century, which the target would guess: {OTHER_TYPE}")
    if not is_text(values):
        return
    if not _all_match(values, f"{NUMBER}|{_DOLLARS if declared == 'money' else _NOT_FINITE}"):
        raise ValueUnfit(
            "a text that is no plain number: for numbers such as 12,50 in a file, say "
            f"`--decimal ,` at `pump in`; or {OTHER_TYPE}"
        )
    if "zerofill" not in declared and has_match(values, LEADING_ZERO):
        raise ValueUnfit(f"a text such as 007, which would lose its zeros: {OTHER_TYPE}")


def _fit_times(values: pa.ChunkedArray, *, has_day: bool, has_zone: bool) -> pa.ChunkedArray:
    """For a column of dates or times. If only the column has a zone, the values get that of UTC.

    Raises ValueUnfit.
    """
    kind = values.type
    is_alike = types.is_date(kind) or types.is_timestamp(kind) if has_day else types.is_time(kind)
    if is_alike and (not has_zone or getattr(kind, "tz", None)):
        return values
    texts, local = as_text(values), _MOMENT if has_day else f"-?{_CLOCK}"
    zone = _ZONE if has_zone else _OFFSET
    if not _all_match(texts, f"{local}( ?({zone}))?( bc)?|-?infinity"):
        if has_day:
            raise ValueUnfit(
                "a value that is no date such as 2024-12-31: for dates such as 31.12.2024 in a "
                f"file, say --day-first or --month-first at `pump in`; or {OTHER_TYPE}"
            )
        raise ValueUnfit(f"a value that is no time such as 23:59:00: {OTHER_TYPE}")
    if not has_zone:
        return values
    # Not by the zone of the session, on which the defaults and triggers of the target depend.
    return pc.replace_substring_regex(texts, rf"(?i)^\s*({local}( bc)?)\s*$", r"\1 UTC")


def _fit_members(values: pa.ChunkedArray, declared: str) -> pa.ChunkedArray:
    """For ENUM and SET of MySQL. Even as text, a number that is no member counts as a position.

    Raises ValueUnfit.
    """
    texts = as_text(values)
    numbers = texts.filter(pc.match_substring_regex(texts, r"^\s*[+-]?\d+\s*$"))
    if set(pc.unique(numbers).to_pylist()) - set(_MEMBER.findall(declared)):
        raise ValueUnfit(f"a number that is no member of its ENUM or SET: {OTHER_TYPE}")
    return texts


def _all_match(texts: pa.ChunkedArray, pattern: str) -> bool:
    fits = pc.match_substring_regex(texts, rf"(?i)^\s*({pattern})\s*$")
    return pc.all(fits).as_py() is not False

"""Keeps PostgreSQL and MySQL from guessing what a value of another type than its column means.

They would read `03.04.2024` as a day in March or in the year 2003, `12,50` as 1250, and 2 as the
second member of an ENUM. So only spellings that have one meaning are sent.
"""

import re
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc
from pyarrow import types

from p2p_aios.pump.writing.values import ValueUnfit, as_text, has_match, is_text

OTHER_TYPE: Final = "give the column another type in the target"
NUMBER: Final = r"[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d{1,4})?"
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


def check_numbers(values: pa.ChunkedArray, declared: str) -> None:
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


def fit_times(values: pa.ChunkedArray, *, has_day: bool, has_zone: bool) -> pa.ChunkedArray:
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


def fit_members(values: pa.ChunkedArray, declared: str) -> pa.ChunkedArray:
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

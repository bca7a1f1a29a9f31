"""What the cells of a column mean: a number, a moment, a category, or words.

The meaning follows from the value, not from the type that a file gave it: 3, 3.0 and " 3" are one
number and one category. It does not follow from the machine either.

Python looks only at the distinct values of a column. All that is done for each row is vectorised.
"""

import re
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from decimal import Context, Decimal
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from compute.exact.quantize import Float64s, Int64s
from p2p_aios.tables.names import compose, fold_letters

TEXT_CHARS_MAX: Final = 4096
"""The rest of a longer text is ignored."""
_NUMBER_FORM: Final = r"[+-]?(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:e[+-]?[0-9]{1,3})?"
_NUMBER: Final = re.compile(_NUMBER_FORM)
GAP_KEYS: Final = frozenset(
    {"", "nan", "-nan", "nat", "none", "<na>", "n.a.", "\\n", "-", "--", ".", "\u2013", "\u2014"}
    | {"#div/0!", "#value!", "#num!", "#ref!", "#name?", "#null!"}
)
"""Among numbers and dates, these are always missing values. Among categories, they are names."""
_NAMED_NUMBERS: Final = {
    "true": 1.0,
    "false": 0.0,
    **dict.fromkeys(("inf", "+inf", "infinity"), np.inf),
    **dict.fromkeys(("-inf", "-infinity"), -np.inf),
}
_MOMENT: Final = re.compile(
    r"(?:([0-9]{4})[-/]([0-9]{1,2})[-/]([0-9]{1,2})|([0-9]{1,2})\.([0-9]{1,2})\.([0-9]{4}))"
    r"(?:[t ]([0-9]{1,2}):([0-9]{2})(?::([0-9]{2})(?:[.,][0-9]+)?)?"
    r" ?(?:z|utc|([+-])([0-9]{2}):?([0-9]{2})?)?)?"
)
_BLANKS: Final = re.compile(r"[\x00-\x20\x7f-\xa0\u2000-\u200b\u2028-\u202f\u2066-\u2069\u3000]+")
_WORD: Final = re.compile(r"[0-9a-z\u00c0-\u1fff\u2070-\u2fff\u3040-\U0010ffff]+")
_DIGITS: Final = Context(prec=80)
_EPOCH: Final = datetime(1970, 1, 1)
_TICKS: Final = {"s": 1, "ms": 10**3, "us": 10**6, "ns": 10**9}


class CellUnfit(Exception):
    """A cell is not of the kind that was asked for."""

    def __init__(self, row: int, why: str) -> None:
        self.row = row
        """From 0."""
        self.why = why
        """It never repeats the value, which may be private."""


@dataclass(frozen=True, slots=True)
class DistinctTexts:
    """A column as text."""

    texts: list[str]
    """Each text once. An empty one stands for a null or a NaN."""
    indices: Int64s
    """(rows,), places in `texts`."""

    def unfit(self, index: int, why: str) -> CellUnfit:
        """The fault of the first row with this text."""
        return CellUnfit(int(np.argmax(self.indices == index)), why)


def tidy(text: str) -> str:
    """The text with single blanks between its words, and without control characters."""
    return _BLANKS.sub(" ", text[:TEXT_CHARS_MAX]).strip(" ")


def value_key(text: str) -> str:
    """Equal for all spellings of a value. Empty for a blank one."""
    text = fold_letters(tidy(text))
    if _NUMBER.fullmatch(text):
        number = Decimal(text)
        return f"{number.normalize(_DIGITS):f}" if number else "0"
    seconds = _parse_moment(text)
    return text if seconds is None else (_EPOCH + timedelta(seconds=seconds)).isoformat(" ")


def class_key(text: str) -> str:
    """As `value_key`, and a full stop at the end does not count: some files end rows with one."""
    key = value_key(text)
    return value_key(key.rstrip(".")) or key


def literal_key(text: str) -> str:
    """Equal only for texts that look the same."""
    return compose(tidy(text))


def is_number(text: str) -> bool:
    return _NUMBER.fullmatch(value_key(text)) is not None


def reads_as_number(text: str) -> bool:
    return is_number(text) or value_key(text) in _NAMED_NUMBERS


def reads_as_moment(text: str) -> bool:
    return _parse_moment(value_key(text)) is not None


def words_of(key: str) -> list[str]:
    """The runs of letters and digits in a `value_key`."""
    return _WORD.findall(key)


def read_texts(column: pa.ChunkedArray) -> DistinctTexts:
    """Raises CellUnfit if the cells are lists, records, or bytes that are no text."""
    if coded := _split_dictionary(column):
        distinct = read_texts(coded[0])
        return DistinctTexts(distinct.texts, distinct.indices[coded[1]])
    encoded = as_text(column).combine_chunks().dictionary_encode()
    return DistinctTexts(
        encoded.dictionary.to_pylist(), encoded.indices.to_numpy().astype(np.int64)
    )


def map_cells(column: pa.ChunkedArray, number_of: Callable[[str], int]) -> Int64s:
    """(rows,). The function gets each distinct text once. Raises as `read_texts`."""
    distinct = read_texts(column)
    return np.array([*map(number_of, distinct.texts)], np.int64)[distinct.indices]


def read_numbers(column: pa.ChunkedArray, missing: Collection[str]) -> Float64s:
    """(rows,), NaN where a value is missing. missing: `value_key`s. Raises CellUnfit."""
    if coded := _split_dictionary(column):
        with suppress(CellUnfit):  # The long way finds its row.
            return read_numbers(coded[0], missing)[coded[1]]
    if pa.types.is_integer(column.type) or pa.types.is_float64(column.type):
        numbers = _floats(column)
    else:
        # Also float32 goes through its shortest text: its 0.1 must equal the 0.1 of a CSV file.
        texts = pc.ascii_lower(pc.ascii_trim_whitespace(as_text(column)))
        if not pc.all(is_plain := pc.ascii_is_decimal(texts)).as_py():
            is_plain = pc.match_substring_regex(texts, f"^{_NUMBER_FORM}$")
        numbers = _floats(pc.if_else(is_plain, texts, None))
        rows = np.flatnonzero(np.isnan(numbers))
        if len(rows):
            try:
                numbers[rows] = _other_numbers(read_texts(column.take(rows)), missing)
            except CellUnfit as fault:
                raise CellUnfit(int(rows[fault.row]), fault.why) from None
    if marks := [float(key) for key in missing if _NUMBER.fullmatch(key)]:
        numbers[np.isin(numbers, marks)] = np.nan
    return numbers


def read_seconds(column: pa.ChunkedArray, missing: Collection[str]) -> Float64s:
    """Whole seconds since 1970, (rows,), NaN where a date is missing. A time without a zone is UTC.

    missing: `value_key`s. Raises CellUnfit.
    """
    if pa.types.is_timestamp(column.type):
        ticks = column.cast(pa.int64()).fill_null(0).to_numpy()
        seconds: Float64s = (ticks // _TICKS[column.type.unit]).astype(np.float64)
        marks = [mark for mark in map(_parse_moment, missing) if mark is not None]
        seconds[column.is_null().to_numpy() | np.isin(seconds, marks)] = np.nan
        return seconds
    distinct = read_texts(column)
    seconds = np.full(len(distinct.texts), np.nan)
    for index, key in enumerate(map(value_key, distinct.texts)):
        if key not in GAP_KEYS and key not in missing:
            moment = _parse_moment(key)
            if moment is None:
                raise distinct.unfit(
                    index, "this is no date such as 2024-03-31 or 2024-03-31 14:30"
                )
            seconds[index] = moment
    return seconds[distinct.indices]


def number_users(users: DistinctTexts, missing: Collection[str]) -> Int64s:
    """(rows,), -1 where the user is missing. Case counts: `aB3` and `Ab3` are two identifiers."""
    places: dict[str, int] = {}
    numbers = [
        places.setdefault(name, len(places)) if name and value_key(name) not in missing else -1
        for name in map(literal_key, users.texts)
    ]
    return np.array(numbers, np.int64)[users.indices]


def _split_dictionary(column: pa.ChunkedArray) -> tuple[pa.ChunkedArray, Int64s] | None:
    """The texts of a dictionary in the order of their first use, and the place of each row's."""
    if column.type != pa.dictionary(pa.int32(), pa.string()) or column.num_chunks != 1:
        return None
    (chunk,) = column.chunks
    if len(chunk) and not chunk.null_count:
        places = chunk.indices.to_numpy()
        if np.diff(np.maximum.accumulate(places), prepend=-1).max() == 1:  # It has that order.
            return pa.chunked_array([chunk.dictionary[: places.max() + 1]]), places
    used = chunk.indices.dictionary_encode("encode")
    return pa.chunked_array([chunk.dictionary.take(used.dictionary)]), used.indices.to_numpy()


def _other_numbers(distinct: DistinctTexts, missing: Collection[str]) -> Float64s:
    numbers = np.full(len(distinct.texts), np.nan)
    for index, key in enumerate(map(value_key, distinct.texts)):
        if key not in GAP_KEYS and key not in missing:
            if key not in _NAMED_NUMBERS and not _NUMBER.fullmatch(key):
                raise distinct.unfit(index, "this is no number")
            numbers[index] = _NAMED_NUMBERS[key] if key in _NAMED_NUMBERS else float(key)
    return numbers[distinct.indices]


def _floats(column: pa.ChunkedArray) -> Float64s:
    if not pa.types.is_float64(column.type):
        column = column.cast(pa.float64(), safe=False)
    return np.array(column.to_numpy(), np.float64)


def as_text(column: pa.ChunkedArray) -> pa.ChunkedArray:
    try:
        if pa.types.is_dictionary(column.type):
            column = column.cast(column.type.value_type)
        if pa.types.is_floating(column.type):
            column = pc.if_else(pc.is_nan(column), None, column)
        return column.cast(pa.large_string()).fill_null("")
    except pa.ArrowNotImplementedError, pa.ArrowInvalid:
        raise CellUnfit(0, "this is no number, date or text") from None


def _parse_moment(text: str) -> int | None:
    """Seconds since 1970. 03/04/2024 is no moment, because countries read it in two ways."""
    match = _MOMENT.fullmatch(text)
    if match is None:
        return None
    date = match.group(1, 2, 3) if match[1] else match.group(6, 5, 4)
    year, month, day, hour, minute, second = (int(n or 0) for n in (*date, *match.group(7, 8, 9)))
    zone = timedelta(hours=int(match[11] or 0), minutes=int(match[12] or 0))
    try:
        moment = datetime(year, month, day, hour, minute, second)
        moment += zone if match[10] == "-" else -zone
    except ValueError, OverflowError:
        return None
    return (moment - _EPOCH) // timedelta(seconds=1)

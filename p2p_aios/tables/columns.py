"""Gives columns of text their types. A type is used only if all values of the column have it.

Where a column can be read in two ways, such as `1,234` or `01/02/2024`, the other columns of the
file decide. If they cannot, it is refused. With `TableOptions.exact` it stays text, with a note.
"""

import re
import unicodedata
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

from p2p_aios.tables import notations
from p2p_aios.tables.faults import ambiguous, as_argument, unfit_value
from p2p_aios.tables.habits import Habit
from p2p_aios.tables.names import column_key
from p2p_aios.tables.notations import TEXT, Notation, grouped_number, matches
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.serials import SERIAL_NOTE, find_serial

MISSING_WORDS: Final = (
    *("NA", "N/A", "n/a", "na", "n.a.", "#N/A", "<NA>", "NaN", "nan", "NAN", "-nan", "NaT"),
    *("NULL", "null", "Null", "None", "none", "\\N", "?", "-", "--", ".", "\u2013", "\u2014"),
    *("#DIV/0!", "#VALUE!", "#NUM!", "#REF!", "#NAME?", "#NULL!"),
)
"""Among numbers and dates, these stand for a missing value. Among words, NA may be Namibia."""
STRAY_SAMPLE: Final = 200
"""So many first values tell whether a column of text was meant to hold numbers."""
_BLANKS: Final = " \t\r\n\0\u00a0\u2009\u202f\u3000\ufeff\u200b"
_LIKE_NUMBER: Final = r"^[-+(\p{Sc} ]*[\pN.,]*\pN( ?[-)%\p{Sc}]| \pL{1,3})?$"
"""Also with a currency or a unit, and as accountants write it."""
_NO_WORD: Final = "^[^A-Za-z]"
"""It spares most columns of text the 3 ms in which Arrow compiles `_LIKE_NUMBER`."""
_LIKE_DATE: Final = r"\d\d?\.\d\d?\.(\d\d){1,2}"
_VERSION: Final = re.compile(r"(?<![a-z])(version|release)", re.IGNORECASE)
_PLAIN_DATE: Final = r"^(\d{4}[-/]\d+[-/]\d+|\d\d?\.\d+\.\d{4})( [\d:]+)?$"
_DATE_HABITS: Final = {
    **dict.fromkeys((*notations.CLEAR_DATES, *notations.DOTTED_DATES), Habit.CLEAR_DATE),
    **dict.fromkeys(notations.DAY_FIRST, Habit.DAY_FIRST),
    **dict.fromkeys(notations.MONTH_FIRST, Habit.MONTH_FIRST),
}
_CHOICES: Final = {
    "decimal": "this mark may stand before decimals or between thousands: say --decimal . or "
    "--decimal ,",
    "day": "the day or the month may come first: say --day-first or --month-first",
}
Locate = Callable[[int, str], str]
"""Names file, line and column, for a row (from 0) and the name of a column."""


@dataclass(frozen=True, slots=True)
class ColumnReading:
    """A column in one notation."""

    notation: Notation
    values: pa.ChunkedArray
    choice: tuple[str, str] | None = None
    """What it assumes of the file, such as `("decimal", ",")`."""
    habit: Habit = Habit.PLAIN


def guess_types(
    columns: Mapping[str, pa.ChunkedArray],
    options: TableOptions,
    locate: Locate,
    notes: list[str],
    settled: Collection[str] = (),
    *,
    keeps_apart: bool = True,
) -> dict[str, ColumnReading]:
    """How each column of text is to be read. Raises Invalid(`data_file_ambiguous`).

    options: with the separator that the file has, and with `text` as the file spells it.
    settled: `column_key`s of columns that stay text if they are ambiguous.
    keeps_apart: as for `load_cells`.
    """
    kept = set(options.text)
    texts = {name: clean_texts(column, options) for name, column in columns.items()}
    readings = {
        name: [] if name in kept else _readings(name, column, options, keeps_apart)
        for name, column in texts.items()
    }
    proven = {ways[0].choice for ways in readings.values() if len(ways) == 1}
    marks = [mark for mark in ".," if ("decimal", mark) in proven]
    usual = Habit(options.decimal or (marks[0] if len(marks) == 1 else ""))
    chosen = {}
    for name, ways in readings.items():
        way = _settle(ways, proven, options) if len(ways) > 1 else next(iter(ways), None)
        is_open = name not in kept and column_key(name) not in settled
        serial = find_serial(name, texts[name], is_text=not ways) if is_open else None
        if serial is not None:
            notes.append(f"{locate(serial, name)}: {SERIAL_NOTE}")
        if way is not None:
            chosen[name] = replace(way, habit=_find_habit(way, texts[name], options))
            continue
        chosen[name] = ColumnReading(TEXT, texts[name], habit=usual)
        if not is_open:
            continue
        if ways:
            assert ways[0].choice is not None, "two ways differ in a choice"
            raise ambiguous(
                locate(_first_difference(ways), name),
                f"{_CHOICES[ways[0].choice[0]]}, or keep the column with "
                f"--text {as_argument(name)}",
            )
        if serial is None:
            notes.extend(_why_text(name, texts[name], options, locate))
    return chosen


def read_column(
    name: str, column: pa.ChunkedArray, notation: Notation, options: TableOptions, locate: Locate
) -> pa.ChunkedArray:
    """Later rows of a column whose type is settled. Raises Invalid(`value_unfit`)."""
    texts = clean_texts(column, options)
    if notation == TEXT:
        return texts
    if (values := notation.read(texts)) is not None:
        return values
    texts = bare_values(texts, options)
    if (values := notation.read(texts)) is None:
        row = notation.first_misfit(texts)
        is_fraction = pa.types.is_decimal(notation.kind) or notation.kind == pa.float64()
        is_number = notations.EXACT_FLOAT.read(texts[row : row + 1]) is not None
        other = ", or as floats, with --decimal ." if is_fraction and is_number else ""
        raise unfit_value(locate(row, name), name, "" if options.decimal else other)
    return values


def clean_texts(texts: pa.ChunkedArray, options: TableOptions) -> pa.ChunkedArray:
    """The cells as a column of text holds them."""
    if options.exact:
        return _without(texts, options.missing)
    texts = _without(trimmed(texts), options.missing)
    if pc.all(pc.string_is_ascii(texts)).as_py() is not False:
        return texts
    distinct = pc.unique(texts).drop_null()
    composed = [unicodedata.normalize("NFC", text) for text in distinct.to_pylist()]
    return pc.take(pa.array(composed, pa.string()), pc.index_in(texts, value_set=distinct))


def trimmed(texts: pa.ChunkedArray) -> pa.ChunkedArray:
    """Without blanks around them. What is empty then is missing."""
    return _without(pc.utf8_trim(texts, characters=_BLANKS), ("",))


def bare_values(texts: pa.ChunkedArray, options: TableOptions) -> pa.ChunkedArray:
    """Clean texts as a column of another type sees them."""
    return pc.ascii_trim(texts, " \t") if options.exact else _without(texts, MISSING_WORDS)


def _without(texts: pa.ChunkedArray, words: Sequence[str]) -> pa.ChunkedArray:
    if not words:
        return texts
    is_missing = pc.is_in(texts, value_set=pa.array(words, pa.string()))
    return pc.if_else(is_missing, None, texts) if pc.any(is_missing).as_py() else texts


def _readings(
    name: str, texts: pa.ChunkedArray, options: TableOptions, keeps_apart: bool
) -> list[ColumnReading]:
    """The ways to read a column: none for text, two if it is ambiguous."""
    values = bare_values(texts, options)
    if values.null_count == len(values):
        return []
    first = values[pc.index(pc.is_valid(values), True).as_py() if values.null_count else 0].as_py()

    def read(
        candidates: Iterable[Notation], choice: tuple[str, str] | None = None
    ) -> list[ColumnReading]:
        for notation in candidates:
            if notation.allows(first) and (typed := notation.read(values)) is not None:
                return [ColumnReading(notation, typed, choice)]
        return []

    if options.exact:
        whole = (notations.PLAIN_INTEGER, notations.PLAIN_BOOLEAN)
    else:
        whole = (notations.SIGNED_INTEGER, notations.BOOLEAN)
    if plain := read((*whole, *notations.EXACT_TIMES)):
        return plain
    marks = _numbers(options, len(first.partition(".")[2]))
    if numbers := [way for mark, ways in marks.items() for way in read(ways, ("decimal", mark))]:
        is_words = options.exact and not pc.any(matches(values, r"\d")).as_py()  # Such as Inf.
        is_long = keeps_apart and not options.exact and _are_integers(values)
        return [] if is_words or is_long or _is_code(name, values) else _distinct(numbers)
    if not options.exact and (clear := read((*notations.ROUNDED_TIMES, *notations.CLEAR_DATES))):
        return clear
    if options.day_first is not None:
        return read(notations.DAY_FIRST if options.day_first else notations.MONTH_FIRST)
    if options.exact:
        return []
    return read(notations.DOTTED_DATES) or _distinct(
        read(notations.DAY_FIRST, ("day", "first")) + read(notations.MONTH_FIRST, ("day", "second"))
    )


def _numbers(options: TableOptions, decimals: int = 0) -> dict[str, tuple[Notation, ...]]:
    """Notations of numbers with fractions, by their decimal mark. decimals: of the first value."""
    if options.exact and not options.decimal:
        fixed = [notations.fixed_point(decimals)] if 0 < decimals < notations.SAFE_DIGITS else []
        lossless = (notations.PLAIN_FLOAT, *fixed)
        return {".": tuple(map(notations.wary, lossless)) if options.separator == ";" else lossless}
    plain = notations.EXACT_FLOAT if options.exact else notations.FLOAT
    ways = {
        ".": (plain, grouped_number(".", is_exact=options.exact)),
        ",": (grouped_number(",", is_exact=options.exact),),
    }
    return {options.decimal: ways[options.decimal]} if options.decimal else ways


def _distinct(ways: list[ColumnReading]) -> list[ColumnReading]:
    """Two ways that give the same values are one, which proves nothing about the file."""
    if len(ways) == 2 and _first_difference(ways) < 0:
        return [ColumnReading(ways[0].notation, ways[0].values)]
    return ways


def _first_difference(ways: Sequence[ColumnReading]) -> int:
    return int(pc.index(pc.not_equal(ways[0].values, ways[1].values), True).as_py())


def _is_code(name: str, values: pa.ChunkedArray) -> bool:
    """Whether what could be floats are articles (12E3), versions (1.10) or long identifiers."""
    if _VERSION.search(name) and pc.any(matches(values, r"\.\d+0$")).as_py():
        return True
    code = r"^\+?\d+([eE]\d+)?$"
    if any(pc.all(matches(part, code)).as_py() is False for part in (values[:9], values)):
        return False
    # Whoever means a power writes 1e5, not 10e4.
    return bool(pc.any(matches(values, r"^\+|^\d\d+[eE]|^\d{16}")).as_py())


def _are_integers(values: pa.ChunkedArray) -> bool:
    """Whether floats would only stand in for integers that are too long for 64 bits."""
    return all(
        pc.all(matches(part, r"^-?\d+$")).as_py() is not False for part in (values[:9], values)
    )


def _settle(
    ways: Sequence[ColumnReading], proven: set[tuple[str, str] | None], options: TableOptions
) -> ColumnReading | None:
    """One of two ways, if the file decides."""
    backed = [way for way in ways if way.choice in proven]
    if ways[0].notation == notations.FLOAT:
        # 1.234 has decimals, unless the file gives a reason for doubt.
        is_doubted = options.separator == ";" or (options.separator and backed == [ways[1]])
        backed = backed if is_doubted else [ways[0]]
    return backed[0] if len(backed) == 1 else None


def _find_habit(way: ColumnReading, texts: pa.ChunkedArray, options: TableOptions) -> Habit:
    notation = way.notation
    if options.exact:
        return Habit.PLAIN
    if notation.kind == pa.float64() and notation != notations.FLOAT:
        return Habit(way.choice[1]) if way.choice else Habit.PLAIN
    if notation not in _DATE_HABITS:
        return Habit.PLAIN
    is_plain = pc.all(matches(bare_values(texts, options), _PLAIN_DATE)).as_py()
    return Habit.PLAIN if is_plain else _DATE_HABITS[notation]


def _why_text(
    name: str, texts: pa.ChunkedArray, options: TableOptions, locate: Locate
) -> list[str]:
    """A note if a column is text although most of its values look like numbers."""
    values = bare_values(texts, options)
    for pattern in (_NO_WORD, _LIKE_NUMBER):
        if (pc.mean(matches(values[:STRAY_SAMPLE], pattern)).as_py() or 0) <= 0.5:
            return []
    ways = [way for group in _numbers(options).values() for way in group]
    if any(way.read(values) is not None for way in ways):
        return []
    row = max(way.first_misfit(values) for way in ways)
    value, is_open = values[row].as_py(), options.exact and not options.decimal
    reason, advice = "this is no plain number", ""
    if re.fullmatch(_LIKE_DATE, value):
        reason = "this looks like a date, but not like 2024-12-31"
        if options.day_first is None and notations.DAY_FIRST[0].allows(value):
            advice = "; for dates, say --day-first or --month-first"
    elif notations.FLOAT.allows(value) and notations.loses_digits(value):
        reason = "this has more digits than a float holds"
    elif is_open and re.search(r"\d[.,]\d{3}$|\d,\d", value):
        reason = "this mark may stand before decimals or between thousands"
        advice = "; for numbers, name their decimal mark with --decimal"
    elif notations.EXACT_FLOAT.allows(value):
        reason = "no type of numbers keeps this and the other values as they are written"
    if is_open and not advice and notations.EXACT_FLOAT.read(values) is not None:
        advice = "; for floats, in which 1.10 becomes 1.1, say --decimal ."
    return [f"{locate(row, name)}: {reason}, so the column is text{advice}"]

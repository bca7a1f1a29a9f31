"""Gives a variable of SPSS, Stata or SAS its meaning: dates, categories or numbers.

These programs store all three as numbers. The display format marks a date. Value labels may name
all categories (1 male, 2 female), or only some points of a scale (0 no pain, 10 worst pain).
Categories are read by their labels, since two sites may have given them opposite codes.
"""

import re
from dataclasses import dataclass
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from p2p_aios.tables.codebooks import Codebook, ValueLabels, name_codes, spell_code
from p2p_aios.tables.names import column_key
from p2p_aios.tables.options import TableOptions

_SAS_UNITS: Final = {
    r"(DATETIME|DATEAMPM|MDYAMPM|DT(DATE|MONYY|WKDATX|YEAR|YYQC)|(E|B|IS)8601D[NTXZ]|NLDATM[A-Z]*"
    r"|EURDFDT)[\d.]*": "second",
    r"(DATE|(DDMMYY|MMDDYY|YYMMDD|MMYY|YYMM|YYQR?)[BCDNPS]?|(WEEK|WORD)DAT[EX]|MONYY|YYMON|JULIAN"
    r"|YEAR|(E|B|IS)8601DA|NLDATE[A-Z]*|(EUR|DEU|FRA)DF(DD|DE|MY|WDX|WKX))[\d.]*": "day",
}
_UNITS: Final = {
    "spss": {
        r"(DATETIME|YMDHMS)[\d.]*": "second",
        r"([AEJS]?DATE|QYR|MOYR|WKYR)[\d.]*": "day in seconds",
    },
    "stata": {
        "%-?TC.*": "millisecond",
        "%-?T?D.*": "day",
        "%-?TW.*": "week",
        "%-?TM.*": "month",
        "%-?TQ.*": "quarter",
        "%-?TH.*": "half-year",
    },
    "sas": _SAS_UNITS,
    "xpt": _SAS_UNITS,
}
_SECONDS: Final = {"millisecond": 0.001, "second": 1, "day in seconds": 1, "day": 86_400}
_MONTHS: Final = {"month": 1, "quarter": 3, "half-year": 6}
_SPSS_EPOCH_S, _1960_S = -12_219_379_200, -315_619_200
_YEAR_1_S, _YEAR_10000_S = -62_135_596_800, 253_402_300_800
_NO_ANSWER: Final = re.compile(
    r"missing( data| value)?|unknown|refused|refusal|skipped|n/?a|(do not|don['’]?t) know"
    r"|no (answer|data|response)|inapplicable"
    r"|not (known|applicable|available|answered|asked|assessed|done|measured|recorded|stated)"
    r"|fehlend|unbekannt|keine angabe|inconnu|manquant|desconocido|onbekend"
)
_LABELS: Final = (
    "the value labels are read, so options must name a label and not its code; for the codes, use "
    "as.numeric() in a study of this file, or else save the column without labels"
)
_STRAYS: Final = "some codes have no label, and are categories of their own"
_SHARED: Final = "several codes have the same label, so each is read as `label (code)`"
_MERGED: Final = "several codes have the same label, and are read as one value"
_NUMBERS: Final = (
    "the numbers are read and not their value labels; if one stands for a missing value, name it "
    "or its label with --missing, and for categories say --text COLUMN"
)
_GAPS: Final = "numbers whose label says that there is no value are read as missing"
_ROUNDED: Final = "dates are finer than their format, so some that differ are read as one"
_NO_DATES: Final = "dates outside the years 1 to 9999 are read as missing"


@dataclass(frozen=True, slots=True)
class StoredVariable:
    """A column as its file has it."""

    name: str
    form: str
    """The format of the file, such as `spss`."""
    storage: str
    """ReadStat's name of its type, such as `string`, `float` or `double`."""
    width: int
    """Bytes of one value."""
    display: str
    """Its display format, such as `DATE9.` or `%td`."""
    values: pa.Array
    """Texts or doubles."""
    labels: ValueLabels

    @property
    def is_ascii(self) -> bool:
        texts = pc.unique(self.values).drop_null().to_pylist() if self.storage == "string" else []
        return all(text.isascii() for text in (self.name, *self.labels.values(), *texts))


def read_variable(
    variable: StoredVariable, options: TableOptions, *, is_strict: bool, keeps_apart: bool = True
) -> tuple[pa.Array, list[str], Codebook | None]:
    """Make a column, remarks for the user, and a codebook if its labels are read.

    is_strict, keeps_apart: as for `load_cells`.
    """
    is_text = variable.storage == "string"
    values = _as_typed(variable.values) if variable.storage == "float" else variable.values
    labels = {
        code: label.strip()
        for code, label in variable.labels.items()
        # Among numbers, a letter is the tag of a missing value.
        if isinstance(code, str) == is_text and label.strip() not in ("", spell_code(code))
    }
    gaps = [code for code, label in labels.items() if label in options.missing]
    gaps += [code for code, text in name_codes(labels, ())[0].items() if text in options.missing]
    numbers = [float(word) for word in options.missing if re.fullmatch(r"-?\d+(\.\d*)?", word)]
    values = _without(values, [*gaps, *(options.missing if is_text else numbers)])
    unit = date_unit(variable)
    if labels and not unit:
        codes = pc.unique(values).drop_null()
        present = codes.to_pylist()
        is_wanted = is_text or column_key(variable.name) in map(column_key, options.text)
        if is_wanted or _are_categories(labels, None if is_strict else present):
            named, book = name_codes(labels, present)
            texts = [named[code] for code in present]
            remarks = [_LABELS] if is_strict or {*present} <= {*labels} else [_LABELS, _STRAYS]
            if any(named[code] in book.shared for code in (labels if is_strict else present)):
                remarks.append(_SHARED if keeps_apart else _MERGED)
            texts = texts if keeps_apart else [book.shared.get(text, text) for text in texts]
            column = pa.array(texts, pa.string()).take(pc.index_in(values, codes))
            return column, remarks, book if keeps_apart else None
    if is_text:
        return values, [], None
    known = _without(values, [code for code in labels if means_missing(labels[code])])
    remarks = [_GAPS] if known.null_count > values.null_count else []
    if _without(known, [*labels]).null_count > known.null_count:
        remarks.append(_NUMBERS)
    if unit:
        column = _read_dates(known, unit, _SPSS_EPOCH_S if variable.form == "spss" else _1960_S)
        remarks += [_NO_DATES] if column.null_count > known.null_count else []
        if len(pc.unique(column.drop_null())) < len(pc.unique(known.filter(column.is_valid()))):
            remarks.append(_ROUNDED)
    else:
        is_whole = pc.and_(pc.equal(pc.floor(known), known), pc.less(pc.abs(known), 2.0**53))
        column = known.cast(pa.int64()) if not is_strict and pc.all(is_whole).as_py() else known
    if is_strict:
        remarks = [_NUMBERS] if labels else []
    return column, remarks, None


def date_unit(variable: StoredVariable) -> str:
    """Find what the numbers of a date count. Empty for other variables."""
    units = {} if variable.storage == "string" else _UNITS[variable.form]
    display = variable.display.upper()
    return next((unit for pattern, unit in units.items() if re.fullmatch(pattern, display)), "")


def _are_categories(labels: ValueLabels, present: list[float] | None) -> bool:
    """Tell categories from a scale. present: the distinct values, if they may have a say."""
    named = {code for code, label in labels.items() if not means_missing(label)}
    is_list = {0, 1} <= named or {1, 2} <= named
    if present is None:
        return is_list
    strays = sum(code not in labels for code in present)
    return strays < len(named) if is_list else bool(named) and not strays


def means_missing(label: str) -> bool:
    """Whether a value label says that there is no value, as `refused` does."""
    return _NO_ANSWER.fullmatch(column_key(label)) is not None


def _without(values: pa.Array, codes: list[object]) -> pa.Array:
    if not codes:
        return values
    return pc.if_else(pc.is_in(values, pa.array(codes, values.type)), None, values)


def _as_typed(floats: pa.Array) -> pa.Array:
    """Undo Stata's 32 bits, in which 34.4 is 34.400001525, so that it equals 34.4 in CSV."""
    shortest = floats.cast(pa.float32()).cast(pa.string()).cast(pa.float64())
    return pc.if_else(pc.equal(pc.floor(floats), floats), floats, shortest)


def _read_dates(values: pa.Array, unit: str, epoch_s: int) -> pa.Array:
    """Convert counts since the epoch. A week or a longer period becomes its first day."""
    counts = values.fill_null(np.inf).to_numpy().clip(-1e15, 1e15)
    if unit in _SECONDS:
        seconds = counts * _SECONDS[unit] + epoch_s
    else:
        periods = np.floor(counts.clip(-1e6, 1e6)).astype(np.int64)
        # Each of Stata's years has 52 weeks, the first of which begins on 1 January.
        months = periods // 52 * 12 if unit == "week" else periods * _MONTHS[unit]
        seconds = (np.datetime64("1960-01") + months.astype("m8[M]")).astype("M8[s]").astype(float)
        seconds += periods % 52 * 7 * 86_400 if unit == "week" else 0
    is_gap = (seconds < _YEAR_1_S) | (seconds >= _YEAR_10000_S)
    seconds[is_gap] = 0
    if unit in ("second", "millisecond"):
        microseconds = np.rint(seconds * 1000).astype(np.int64) * 1000
        return pa.array(microseconds, pa.timestamp("us"), mask=is_gap)
    return pa.array((seconds // 86_400).astype(np.int32), pa.date32(), mask=is_gap)

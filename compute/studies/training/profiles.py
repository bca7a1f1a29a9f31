"""What a column holds at all sites: numbers, dates or words, in which notation, and how many."""

import re
from contextlib import suppress
from dataclasses import dataclass
from typing import Final
from zlib import crc32

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from compute.exact.quantize import Int64s
from compute.features.api import MISSING_KEYS, POINT_CURRENCIES, PRIVATE_SHAPE, read_values
from compute.features.cells import GAP_KEYS, CellUnfit, read_numbers, reads_as_number, value_key
from compute.features.document import AmountNotation, DateFeature, DateNotation, NumberFeature
from compute.studies.algorithm import Asking, together
from compute.studies.training.counting import RowScope, SiteTable, estimate_distinct, sketch_values
from p2p_aios.tables.grammar import currency_of
from p2p_aios.tables.texts import is_text

ScaledFeature = NumberFeature | DateFeature
_SHAPES: Final = (
    r"[-+(<>\p{Sc} ]*[.,]?\d[-\d.,/: ]*(\)|\p{Sc}|usd|eur|gbp|chf)?",
    r"0\d{4,}",
    PRIVATE_SHAPE.pattern,
)
_SIGN: Final = re.compile(r"[\d@]")
_FIRST_COMPACT_DATE, _LAST_COMPACT_DATE = 1900_01_01, 2099_12_31
_READINGS, _CURRENCY_BYTES = 8, 8


@dataclass(frozen=True, slots=True)
class ColumnProfile:
    name: str
    reading: ScaledFeature | None
    """The way in which all cells are numbers or dates, if there is just one. It has no scale."""
    distinct: int
    """An estimate."""
    filled: int
    fractions: int
    numeric: int
    padded: int
    private: int
    """Rows with a value, with a fraction, and with each of `_SHAPES`."""


def profile_column(name: str, scope: RowScope) -> Asking[ColumnProfile]:
    shapes, fits = yield from together(
        scope.count(5 + scope.sketch_size, _count_shapes, name, scope.sketch_size),
        scope.count(_READINGS + 8 * _CURRENCY_BYTES, _try_readings, name),
    )
    bits, reading = fits[_READINGS:], None
    if len(np.unique(bits[bits > 0])) < 2:  # Otherwise the sites have different currencies.
        currency = np.packbits(bits > 0).tobytes().rstrip(b"\0").decode() or None
        is_fit = fits[:_READINGS] == 0
        is_fit[[5, 7]] &= not (is_fit[6] and currency in POINT_CURRENCIES)
        for first in (2, 6):
            is_fit[first : first + 2] &= is_fit[first] != is_fit[first + 1]
        reading = _list_readings(name, currency)[is_fit.argmax()] if is_fit.any() else None
    return ColumnProfile(name, reading, estimate_distinct(shapes[5:]), *shapes[:5].tolist())


def _list_readings(name: str, currency: str | None) -> list[ScaledFeature]:
    """For dates, then for numbers: plain, unambiguous, and two ways that exclude each other."""
    dates = (None, *(DateNotation(first, True) for first in (None, True, False)))
    amounts = (None, *(AmountNotation(mark, currency, True) for mark in (None, ".", ",")))
    return [
        *(DateFeature(name, "0", "1", False, (), way) for way in dates),
        *(NumberFeature(name, "0", "1", False, way) for way in amounts),
    ]


def _count_shapes(site: SiteTable, name: str, size: int) -> Int64s:
    column, values, shapes = site.column(name), None, [0, 0, 0]
    if not _has_word(site, name):
        with suppress(CellUnfit):
            values = read_numbers(column, MISSING_KEYS) + 0.0
            shapes[0] = int((~np.isnan(values)).sum())
    if values is None:
        values = np.array([*map(_stand_in, site.texts(name).texts)])[site.texts(name).indices]
    if (is_text(column.type) or not shapes[0]) and any(map(_SIGN.search, site.texts(name).texts)):
        texts = pa.array(site.texts(name).texts)
        matches = (pc.match_substring_regex(texts, f"(?i)^({shape})$") for shape in _SHAPES)
        shapes = [np.asarray(match)[site.texts(name).indices].sum() for match in matches]
    values = values[~np.isnan(values)]
    counts = [len(values), np.count_nonzero(values != np.floor(values)), *shapes]
    return np.concatenate([counts, sketch_values(values.view(np.int64), size)])


def _has_word(site: SiteTable, name: str) -> bool:
    """A quick proof that a column has neither numbers nor dates."""
    keys = map(value_key, site.texts(name).texts[:8] if is_text(site.column(name).type) else ())
    return not all(_SIGN.search(key) or key in GAP_KEYS or reads_as_number(key) for key in keys)


def _stand_in(text: str) -> float:
    """A code among words must count as it does at a site that has only numbers."""
    try:
        return float({"": "nan", "true": "1", "false": "0"}.get(text, text))
    except ValueError:
        return crc32(text.encode())


def _try_readings(site: SiteTable, name: str) -> Int64s:
    """1 for each reading that fails, and then the bits of the currency."""
    column, fails = site.column(name), np.ones(_READINGS, np.int64)
    if _has_word(site, name):
        return fails
    if pa.types.is_integer(column.type) or pa.types.is_floating(column.type):
        low, high = (end or 0 for end in pc.min_max(column).as_py().values())
        is_empty = column.null_count == len(column)
        if not (is_empty or _FIRST_COMPACT_DATE <= low <= high <= _LAST_COMPACT_DATE):
            return fails[: _READINGS // 2]
    texts = site.texts(name).texts if is_text(column.type) else ()
    currency = next(filter(None, map(currency_of, texts)), None)
    for place, reading in enumerate(_list_readings(name, currency)):
        with suppress(CellUnfit):
            # Most readings fail at once. Both ways of a notation follow from the unambiguous one.
            for part in (column[:8], column) if place % 4 < 2 or fails[place & 4 | 1] else ():
                read_values(reading, part, MISSING_KEYS)
            fails[place] = 0
    spelled = currency.encode() if currency and not fails[-2:].all() else b""
    return np.concatenate([fails, np.unpackbits(np.frombuffer(spelled, np.uint8))])

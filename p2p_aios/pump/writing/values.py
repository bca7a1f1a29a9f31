"""Columns of Arrow in the few types that databases take. No value changes on the way."""

from collections.abc import Callable
from decimal import Decimal
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc
from pyarrow import types

from p2p_aios.tables.texts import cell_texts
from p2p_aios.tables.times import find_frequency, plain_times, with_periods

DIGITS: Final = {"s": 0, "ms": 3, "us": 6, "ns": 9}
"""After the seconds, by the unit of a time."""


class ValueUnfit(Exception):
    """A column has a value that the target would change. The text says which, and what to do."""


def plain_values(values: pa.ChunkedArray) -> pa.ChunkedArray:
    """As numbers, truth values, dates, times (in UTC if they have a zone), bytes or text.

    values: of `spell_times`.
    """
    kind = values.type
    if types.is_dictionary(kind):
        return plain_values(values.cast(kind.value_type))
    if types.is_nested(kind) or isinstance(kind, pa.BaseExtensionType):
        return cell_texts(values)
    if types.is_timestamp(kind) and kind.tz:
        return values.cast(pa.timestamp(kind.unit, "UTC"))
    if types.is_float16(kind):
        return values.cast(pa.float32())
    if "binary" in str(kind):
        return values.cast(pa.large_binary())
    if types.is_null(kind) or types.is_string_view(kind):
        return values.cast(pa.large_string())
    return values


def spell_times(rows: pa.Table) -> pa.Table:
    """Write durations and periods as texts, since their stored integers do not tell their unit."""
    columns = (
        plain_times(column) if find_frequency(column.type) else _spell_durations(column)
        for column in with_periods(rows).columns
    )
    return pa.table([*columns], rows.column_names)


def _spell_durations(values: pa.ChunkedArray) -> pa.ChunkedArray:
    """Write durations as in ISO 8601, such as PT120S, also those in lists, maps and structures."""
    if not _has_durations(values.type):
        return values
    # The copy begins at offset 0, which the arrays that are built with a mask need.
    return pa.chunked_array(
        [_spell_array(pa.concat_arrays(values.chunks or [pa.nulls(0, values.type)]))]
    )


def _has_durations(kind: pa.DataType) -> bool:
    if types.is_dictionary(kind):
        return _has_durations(kind.value_type)
    inner = (kind.field(place).type for place in range(kind.num_fields))
    return types.is_duration(kind) or any(map(_has_durations, inner))


def _spell_array(values: pa.Array) -> pa.Array:
    kind, is_null = values.type, values.is_null()
    if not _has_durations(kind):
        return values
    if types.is_dictionary(kind):
        return _spell_array(values.dictionary_decode())
    if types.is_duration(kind):
        digits, ticks = DIGITS[kind.unit], pa.chunked_array([values.cast(pa.int64())])
        return map_texts(ticks, lambda n: f"PT{Decimal(n).scaleb(-digits).normalize():f}S").chunk(0)
    if types.is_struct(kind):
        members = map(_spell_array, values.flatten())
        return pa.StructArray.from_arrays([*members], kind.names, mask=is_null)
    if types.is_map(kind):
        keys, items = _spell_array(values.keys), _spell_array(values.items)
        return pa.MapArray.from_arrays(values.offsets, keys, items, mask=is_null)
    lists = values.cast(pa.large_list(kind.value_type))
    return pa.LargeListArray.from_arrays(lists.offsets, _spell_array(lists.values), mask=is_null)


def as_text(values: pa.ChunkedArray) -> pa.ChunkedArray:
    """Plain values with all their digits; bytes as Base64. Raises ValueUnfit."""
    if is_text(values):
        return values
    if not types.is_temporal(values.type):
        return cell_texts(values)
    # With all digits of their unit, also zeros: so texts are in the order of their times.
    texts = values.cast(pa.large_string())
    if pc.any(pc.starts_with(texts, "<")).as_py():  # Arrow writes `<value out of range: …>`.
        raise ValueUnfit("a time that is in no calendar: write the table into a .parquet file")
    return texts


def is_text(values: pa.ChunkedArray) -> bool:
    return bool(types.is_string(values.type) or types.is_large_string(values.type))


def has_match(texts: pa.ChunkedArray, pattern: str) -> bool:
    return bool(pc.any(pc.match_substring_regex(texts, pattern)).as_py())


def without_nan(values: pa.ChunkedArray) -> pa.ChunkedArray:
    """NULL in the place of NaN."""
    return pc.if_else(pc.is_nan(values), None, values) if types.is_floating(values.type) else values


def map_texts(values: pa.ChunkedArray, write: Callable[[Any], str]) -> pa.ChunkedArray:
    """A text for each value but NULL."""
    texts = [None if value is None else write(value) for value in values.to_pylist()]
    return pa.chunked_array([pa.array(texts, pa.large_string())])

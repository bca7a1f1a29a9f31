"""Columns of Arrow in the few types that databases take. No value changes on the way."""

from collections.abc import Callable
from decimal import Decimal
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc
from pyarrow import types

from p2p_aios.tables.texts import cell_texts

DIGITS: Final = {"s": 0, "ms": 3, "us": 6, "ns": 9}
"""After the seconds, by the unit of a time."""


class ValueUnfit(Exception):
    """A column has a value that the target would change. The text says which, and what to do."""


def plain_values(values: pa.ChunkedArray) -> pa.ChunkedArray:
    """As numbers, truth values, dates, times (in UTC if they have a zone), bytes or text."""
    kind = values.type
    if types.is_dictionary(kind):
        return plain_values(values.cast(kind.value_type))
    if types.is_nested(kind) or isinstance(kind, pa.BaseExtensionType):
        return cell_texts(values)
    if types.is_duration(kind):
        digits = DIGITS[kind.unit]
        return map_texts(values.cast(pa.int64()), lambda n: f"PT{Decimal(n).scaleb(-digits):f}S")
    if types.is_timestamp(kind) and kind.tz:
        return values.cast(pa.timestamp(kind.unit, "UTC"))
    if types.is_float16(kind):
        return values.cast(pa.float32())
    if "binary" in str(kind):
        return values.cast(pa.large_binary())
    if types.is_null(kind) or types.is_string_view(kind):
        return values.cast(pa.large_string())
    return values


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

"""Values of any type as text, for CSV and JSON. No digit is lost.

Binary values become Base64. JSON has no NaN and no infinity, so it gets them as texts.
"""

import base64
import json
import math
from collections.abc import Callable
from json.encoder import encode_basestring
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc

from p2p_aios.errors import Invalid

NOT_FINITE: Final = {"nan": "NaN", "inf": "Infinity", "-inf": "-Infinity"}
"""How Arrow and Python print them, and how most languages read them."""
_TEXT: Final = pa.large_string()


def cell_texts(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """The values as a cell of CSV holds them. Lists, maps and structures become JSON.

    Raises Invalid(`value_unfit`).
    """
    column = _decoded(column)
    kind = column.type
    if pa.types.is_nested(kind):
        return _mapped(_json, column.cast(_times_as_text(kind)))
    if _is_binary(kind):
        return _mapped(_base64, column)
    if pa.types.is_decimal(kind):
        return _decimal_texts(column)
    texts = column.cast(_TEXT)
    # Arrow writes `<value out of range: …>`.
    if pa.types.is_temporal(kind) and pc.any(pc.starts_with(texts, "<")).as_py():
        raise Invalid("value_unfit", "a time is in no calendar: write the table as .parquet")
    if pa.types.is_floating(kind):
        # Without its point, 2.0 would be read back as an integer.
        texts = pc.replace_substring_regex(texts, r"^-?\d+$", r"\0.0")
        if pc.all(pc.is_finite(column.cast(pa.float64()))).as_py() is False:
            texts = _mapped(lambda text: NOT_FINITE.get(text, text), texts)
    elif pa.types.is_timestamp(kind) or pa.types.is_time(kind):
        texts = pc.replace_substring_regex(texts, r"\.0+($|[-+Z])", r"\1")
    return texts


def json_texts(column: pa.ChunkedArray, *, is_decimal_bare: bool) -> list[str]:
    """The values as JSON. is_decimal_bare: decimals are numbers, although readers may round."""
    column = _decoded(column)
    kind, texts = column.type, cell_texts(column)
    if pa.types.is_floating(kind):
        texts = pc.replace_substring_regex(texts, "^(NaN|-?Infinity)$", r'"\0"')
    elif pa.types.is_timestamp(kind) and kind.tz:
        texts = pc.replace_substring_regex(texts, "Z$", "+0000")
        texts = pc.replace_substring_regex(texts, r"(\d\d)$", r":\1")
    elif pa.types.is_duration(kind) and kind.unit != "ns":
        texts = _mapped(str, column)
    if pa.types.is_decimal(kind):
        is_bare = is_decimal_bare
    else:
        tests = (pa.types.is_integer, pa.types.is_floating, pa.types.is_boolean, pa.types.is_nested)
        is_bare = any(test(kind) for test in tests)
    write = str if is_bare else encode_basestring
    return ["null" if text is None else write(text) for text in texts.to_pylist()]


def is_text(kind: pa.DataType) -> bool:
    """Whether values of this type are written with any characters, unlike numbers and times."""
    if pa.types.is_dictionary(kind):
        return is_text(kind.value_type)
    is_plain = pa.types.is_primitive(kind) or pa.types.is_decimal(kind)
    return not is_plain


def _decoded(column: pa.ChunkedArray) -> pa.ChunkedArray:
    kind = column.type
    if kind == pa.uuid():
        return _mapped(str, column)
    if isinstance(kind, pa.BaseExtensionType):
        return column.cast(kind.storage_type)
    return column.cast(kind.value_type) if pa.types.is_dictionary(kind) else column


def _decimal_texts(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Arrow writes small ones with an exponent."""
    if 0 <= column.type.scale <= 6:
        return column.cast(_TEXT)
    return _mapped("{:f}".format, column)


def _times_as_text(kind: pa.DataType) -> pa.DataType:
    """Python has no nanoseconds, and no year above 9999."""
    if pa.types.is_struct(kind):
        return pa.struct([field.with_type(_times_as_text(field.type)) for field in kind])
    if pa.types.is_map(kind):
        return pa.map_(_times_as_text(kind.key_type), _times_as_text(kind.item_type))
    if pa.types.is_list(kind) or pa.types.is_large_list(kind) or pa.types.is_fixed_size_list(kind):
        return pa.large_list(_times_as_text(kind.value_type))
    return pa.string() if pa.types.is_temporal(kind) else kind


def _is_binary(kind: pa.DataType) -> bool:
    return "binary" in str(kind)


def _mapped(write: Callable[[Any], str], column: pa.ChunkedArray) -> pa.ChunkedArray:
    texts = [None if value is None else write(value) for value in column.to_pylist()]
    return pa.chunked_array([texts], _TEXT)


def _base64(value: bytes) -> str:
    return base64.b64encode(value).decode()


def _other(value: Any) -> str:
    return _base64(value) if isinstance(value, bytes) else str(value)


_ENCODER: Final = json.JSONEncoder(ensure_ascii=False, allow_nan=False, default=_other)


def _json(value: Any) -> str:
    try:
        return _ENCODER.encode(value)
    except ValueError:
        return _ENCODER.encode(_finite(value))


def _finite(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _finite(inner) for key, inner in value.items()}
    if isinstance(value, list | tuple):
        return list(map(_finite, value))
    is_odd = isinstance(value, float) and not math.isfinite(value)
    return NOT_FINITE[repr(value)] if is_odd else value

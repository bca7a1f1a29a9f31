"""Opens the Parquet files of Polars that have integers of 128 bits, which Arrow lacks.

Polars writes such a value as 16 bytes, the lowest first. The file's footer also has a schema for
Arrow, as a FlatBuffer in Base64, and Arrow refuses the whole file if that names such a type.
Without the schema, the other columns would lose their zones and units. So only the width in it is
changed, and only in memory.
"""

import re
import struct
from base64 import b64decode, b64encode
from collections.abc import Iterator, Mapping
from functools import partial
from typing import Final

import pyarrow as pa
import pyarrow.parquet as pq

from p2p_aios.tables.unpacking import PlainFile

FIELDS_MAX: Final = 1 << 20
"""In a damaged schema, a field can be its own child."""
_SCHEMA: Final = re.compile(rb"ARROW:schema\x18[\x80-\xff]*[\0-\x7f]([A-Za-z0-9+/=]+)")
"""A key, and the header and length of its value, in Thrift's compact protocol."""
_MAGIC: Final = b"PAR1"
# The slots of tables in Arrow's Message.fbs and Schema.fbs.
_MESSAGE_HEADER, _SCHEMA_FIELDS, _INT_WIDTH, _INT_IS_SIGNED = 2, 1, 0, 1
_FIELD_NAME, _FIELD_KIND, _FIELD_TYPE, _FIELD_CHILDREN = 0, 2, 3, 5
_KIND_INT: Final = 2


def narrow_metadata(file: PlainFile) -> tuple[pq.FileMetaData | None, dict[str, bool]]:
    """Give a footer that Arrow takes, and for each wide column whether it has a sign.

    The footer is None if such integers are not what is wrong with the file.
    """
    try:
        (length,) = struct.unpack("<I", file.read(file.size - 8, file.size - 4))
        footer = file.read(max(0, file.size - 8 - length), file.size)
        found = _SCHEMA.search(footer)
        if found is None:
            return None, {}
        schema = bytearray(b64decode(found[1]))
        signs = _narrow_schema(memoryview(schema)[8:])  # After the marker and the length.
        footer = footer[: found.start(1)] + b64encode(schema) + footer[found.end(1) :]
        return pq.read_metadata(pa.BufferReader(_MAGIC + footer)), signs
    except struct.error, ValueError, IndexError, OSError, pa.ArrowException:
        return None, {}


def spell_wide(table: pa.Table, signs: Mapping[str, bool]) -> pa.Table:
    """Write these columns as their digits, as all integers beyond 64 bits are."""
    for place, field in enumerate(table.schema):
        if field.name in signs and pa.types.is_fixed_size_binary(field.type):
            read = partial(int.from_bytes, byteorder="little", signed=signs[field.name])
            digits = [
                None if cell is None else str(read(cell)) for cell in table[place].to_pylist()
            ]
            table = table.set_column(place, field.name, pa.array(digits, pa.string()))
    return table


def _narrow_schema(data: memoryview) -> dict[str, bool]:
    schema = _follow(data, _slot(data, _follow(data, 0), _MESSAGE_HEADER))
    columns = set(_tables(data, _slot(data, schema, _SCHEMA_FIELDS)))
    fields, signs = sorted(columns), {}
    for field in fields:
        if len(fields) > FIELDS_MAX:
            raise ValueError("the schema has no end")
        fields += _tables(data, _slot(data, field, _FIELD_CHILDREN))
        if data[_slot(data, field, _FIELD_KIND)] != _KIND_INT:
            continue
        kind = _follow(data, _slot(data, field, _FIELD_TYPE))
        width, sign = _slot(data, kind, _INT_WIDTH), _slot(data, kind, _INT_IS_SIGNED)
        if data[width] == 128:
            data[width] = 64
            if field in columns:
                signs[_text(data, _slot(data, field, _FIELD_NAME))] = bool(sign and data[sign])
    return signs


def _slot(data: memoryview, table: int, slot: int) -> int:
    """Find a value of a table by its vtable. 0 if it is absent."""
    vtable = table - struct.unpack_from("<i", data, table)[0]
    entry = 4 + 2 * slot
    if entry >= struct.unpack_from("<H", data, vtable)[0]:
        return 0
    offset: int = struct.unpack_from("<H", data, vtable + entry)[0]
    return table + offset if offset else 0


def _follow(data: memoryview, place: int) -> int:
    return place + int.from_bytes(data[place : place + 4], "little")


def _tables(data: memoryview, place: int) -> Iterator[int]:
    if place:
        vector = _follow(data, place)
        count = min(struct.unpack_from("<I", data, vector)[0], len(data) // 4)
        yield from (_follow(data, vector + 4 + 4 * number) for number in range(count))


def _text(data: memoryview, place: int) -> str:
    start = _follow(data, place) + 4
    return str(data[start : start + struct.unpack_from("<I", data, start - 4)[0]], "utf-8")

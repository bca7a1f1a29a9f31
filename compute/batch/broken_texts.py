"""Finds the cells of Parquet, Arrow or JSON whose text is no Unicode, as with half an emoji.

Such a cell becomes empty, and an added column names it. So it fails only its own row, and only in
a job that reads or keeps its column.
"""

import json
import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from p2p_aios.errors import require
from p2p_aios.tables.names import column_key

BROKEN_TEXTS: Final = " broken texts"
"""The added column, with a list of `column_key`s for each row. Only parts with such a cell have it.
The names of a file's own columns never begin with a blank."""
_DECODER: Final = json.JSONDecoder()
_NEXT_KEY: Final = re.compile(r'\s*[{,]\s*(?=")')
_COLON: Final = re.compile(r"\s*:\s*")
_BYTES_OF: Final = {
    pa.string(): pa.binary(),
    pa.large_string(): pa.large_binary(),
    pa.string_view(): pa.binary_view(),
}


def mark_broken_texts(part: pa.Table) -> pa.Table:
    """Validate a part whose columns are named. Raises ArrowInvalid if it is damaged."""
    with suppress(pa.ArrowInvalid):
        part.validate(full=True)
        return part
    keys: list[list[str]] = [[] for _ in range(len(part))]
    for place, name in enumerate(part.column_names):
        if (cells := _read_bytes(part[place].combine_chunks())) is None:
            continue
        texts = [*map(_decode, cells)]
        for row, (cell, text) in enumerate(zip(cells, texts, strict=True)):
            if cell is not None and text is None:
                keys[row].append(column_key(name))
        part = part.set_column(place, name, pa.array(texts, pa.string()))
    part.validate(full=True)
    return with_marks(part, keys)


def with_marks(part: pa.Table, keys: Sequence[Sequence[str]]) -> pa.Table:
    """Add the column that names the broken cells of each row."""
    return part.append_column(BROKEN_TEXTS, pa.array(keys, pa.list_(pa.string())))


def mend_line(line: bytes) -> tuple[bytes, list[str]]:
    """Empty the values of a line of JSON that have half a surrogate pair, and list their keys.

    Any other line stays as it is, also a malformed one.
    """
    if b"\\ud" not in line.lower():
        return line, []
    try:
        text = line.decode().strip()
        spans = [*_list_values(text)]
    except ValueError, RecursionError:
        return line, []
    keys = []
    for key, value, start, end in reversed(spans):
        if not _is_unicode(value):
            text = f"{text[:start]}null{text[end:]}"
            keys.append(key)
    return (text.encode(), [*map(column_key, keys)]) if keys else (line, [])


def find_broken_texts(part: pa.Table, names: Collection[str]) -> NDArray[np.bool_]:
    """(rows,), whether one of these columns has had such a cell."""
    is_broken = np.zeros(len(part), np.bool_)
    if BROKEN_TEXTS in part.column_names:
        keys = part[BROKEN_TEXTS].combine_chunks()
        is_wanted = pc.is_in(keys.flatten(), pa.array(map(column_key, names), pa.string()))
        is_broken[pc.list_parent_indices(keys).filter(is_wanted).to_numpy()] = True
    return is_broken


def _list_values(text: str) -> Iterator[tuple[str, Any, int, int]]:
    """The members of an object, each with the place of its value, so that others keep their digits.

    Raises ValueError, also for a key that is no Unicode.
    """
    if not isinstance(json.loads(text), dict):
        raise ValueError("it is no object")
    end = 0
    while found := _NEXT_KEY.match(text, end):
        key, end = _DECODER.raw_decode(text, found.end())
        key.encode()
        start = require(_COLON.match(text, end), "the object is valid").end()
        value, end = _DECODER.raw_decode(text, start)
        yield key, value, start, end


def _is_unicode(value: Any) -> bool:
    try:
        json.dumps(value, ensure_ascii=False).encode()
    except UnicodeEncodeError:
        return False
    return True


def _read_bytes(column: pa.Array) -> list[bytes | None] | None:
    """The cells of a column of texts, or None if it has another type."""
    if pa.types.is_dictionary(column.type):
        values = _read_bytes(column.dictionary)
        if values is None:
            return None
        column = pa.array(values, pa.large_binary()).take(column.indices)
        return list(column.to_pylist())
    if column.type not in _BYTES_OF:
        return None
    column = column.view(_BYTES_OF[column.type])
    column.validate(full=True)
    return list(column.to_pylist())


def _decode(cell: bytes | None) -> str | None:
    with suppress(UnicodeDecodeError):
        return None if cell is None else cell.decode()
    return None

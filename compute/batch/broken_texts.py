"""Finds the cells of a typed table whose text is no Unicode, such as one with half an emoji.

Such a cell becomes empty, and an added column names it. So it fails only its own row, and only in
a job that reads or keeps its column.
"""

from collections.abc import Collection
from contextlib import suppress
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from p2p_aios.tables.names import column_key

BROKEN_TEXTS: Final = " broken texts"
"""The added column, with a list of `column_key`s for each row. Only parts with such a cell have it.
The names of a file's own columns never begin with a blank."""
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
    return part.append_column(BROKEN_TEXTS, pa.array(keys, pa.list_(pa.string())))


def find_broken_texts(part: pa.Table, names: Collection[str]) -> NDArray[np.bool_]:
    """(rows,), whether one of these columns has had such a cell."""
    is_broken = np.zeros(len(part), np.bool_)
    if BROKEN_TEXTS in part.column_names:
        keys = part[BROKEN_TEXTS].combine_chunks()
        is_wanted = pc.is_in(keys.flatten(), pa.array(map(column_key, names), pa.string()))
        is_broken[pc.list_parent_indices(keys).filter(is_wanted).to_numpy()] = True
    return is_broken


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

"""Refuses JSON that would take Arrow too much stack or memory, before Arrow sees it.

Each key becomes a column with a cell in each row, and a key inside a list gets a cell in each
element. So few bytes can ask for many cells.
"""

import re
from collections import Counter
from typing import Final

import pyarrow as pa

from p2p_aios.tables.faults import COLUMNS_MAX, TableFault

DEPTH_MAX: Final = 48
CELLS_PER_BYTE_MAX: Final = 8
CELLS_FREE: Final = 1 << 23
"""So many cells are accepted, however few bytes they have."""
CELLS_MAX: Final = 1 << 25
"""Of one part."""
_TOKEN: Final = re.compile(rb'"([^"]*)"\s*(:)\s*(?:"[^"]*")?|"[^"]*"|([][{}]|null)')
_Place = tuple[int, bytes | None]
"""Number of a column, and a key in it; None for the elements of a list. 0 is the file."""


def check_shape(data: bytes, schema: pa.Schema | None = None) -> None:
    """schema: the columns that earlier records have given. Raises TableFault."""
    cells_max = min(max(CELLS_FREE, CELLS_PER_BYTE_MAX * len(data)), CELLS_MAX)
    full = b"" if schema is None else _full_record(pa.struct(schema))
    if full and full.count(b":") * (data.count(b"{") + data.count(b"null")) <= cells_max:
        return  # With a schema, Arrow adds no column and no level.
    if data.lstrip()[:1] != b"{":
        raise TableFault("each line must be one JSON object; a .json table may be one array")
    keys, cells = _count(full + _unescaped(data))
    if keys > COLUMNS_MAX or cells > cells_max:
        told = f"more than {COLUMNS_MAX}" if keys > COLUMNS_MAX else keys
        why = (
            f"the records from here on have {told} different keys, too many for a table of their "
            "size: keep what varies as values, not as keys"
        )
        raise TableFault(why, code="data_file_too_large")


def _unescaped(data: bytes) -> bytes:
    """Each quote that is left begins or ends a text."""
    return data.replace(b"\\\\", b"\\u005c").replace(b'\\"', b"\\u0022")


def _count(data: bytes) -> tuple[int, int]:
    """The keys, each once for each place that it has; and their cells. Raises TableFault."""
    columns: dict[_Place, int] = {(0, None): 1}
    rows_of = {0: 1, 1: 1}
    """For each column, the innermost elements in which it has a cell."""
    rows: Counter[int] = Counter()
    keys: Counter[int] = Counter()
    around: list[tuple[int, int]] = []
    parent, column, key_count = 0, 1, 0
    for token in _TOKEN.finditer(data):
        key, colon, mark = token.groups()
        if mark in (b"}", b"]"):
            parent, column = around.pop() if around else (0, 1)
            continue
        if mark:
            rows[column] += 1
            if mark == b"null":
                continue
            if len(around) == DEPTH_MAX:
                why = f"values are nested more than {DEPTH_MAX} deep, or brackets are not closed"
                raise TableFault(why, data.count(b"\n", 0, token.start()), "data_file_too_large")
            around.append((parent, column))
            parent = column
        if colon or mark == b"[":
            column = columns.setdefault((parent, key), len(columns) + 1)
            if column not in rows_of:
                rows_of[column] = rows_of[parent] if colon else column
                keys[rows_of[column]] += bool(colon)
                key_count += bool(colon)
                if key_count > COLUMNS_MAX:
                    break
    return key_count, sum(count * rows[elements] for elements, count in keys.items())


def _full_record(kind: pa.DataType) -> bytes:
    """JSON with all keys of a type."""
    if pa.types.is_struct(kind):
        members = (
            b'"%s":%s' % (field.name.encode().replace(b'"', b"\\u0022"), _full_record(field.type))
            for field in kind
        )
        return b"{%s}" % b",".join(members)
    return b"[%s]" % _full_record(kind.value_type) if pa.types.is_list(kind) else b"0"

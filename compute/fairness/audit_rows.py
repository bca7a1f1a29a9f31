"""The blob of a standard: a table, and the ideal decision for each of its rows.

    [version, rows, ideal, columns]      a column is [name, texts, places]

Each model has features of its own, so the rows are cells, not inputs. A column lists its distinct
texts, and for each row the place of its text, as little-endian uint32. So validators parse no file
format. The ideal decisions are no column of the table, and no model can take them as an input.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Annotated, Final
from unicodedata import ucd_3_2_0

import numpy as np
import pyarrow as pa

from compute.exact.quantize import Int64s
from compute.features.api import naming_cell
from compute.features.cells import TEXT_CHARS_MAX, read_texts
from compute.features.document import COLUMNS_MAX, TEXT_BYTES_MAX
from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted
from p2p_aios.tables.times import plain_times
from p2p_aios.types.standards import AUDIT_BYTES_MAX, AUDIT_ROWS_MAX

VERSION: Final = 1
CHARS_MAX: Final = 1 << 27
WIDE_CHARS_MAX: Final = 1 << 22
MARKS_MAX: Final = 30
"""As in the stream-safe text of Unicode."""
_PLACE: Final = np.dtype("<u4")


@dataclass(frozen=True, slots=True)
class AuditColumn:
    name: Annotated[str, Size(0, TEXT_BYTES_MAX)]
    texts: Annotated[
        tuple[Annotated[str, Size(0, 4 * TEXT_CHARS_MAX)], ...], Size(1, AUDIT_ROWS_MAX)
    ]
    places: Annotated[bytes, Size(1, AUDIT_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class AuditBlob:
    version: Annotated[int, Range(VERSION, VERSION)]
    rows: Annotated[int, Range(1, AUDIT_ROWS_MAX)]
    ideal: AuditColumn
    columns: Annotated[tuple[AuditColumn, ...], Size(1, COLUMNS_MAX)]


def write_audit_rows(table: pa.Table, ideal_name: str, ideal: pa.ChunkedArray) -> bytes:
    """Raises Invalid: `audit_rows_too_large`, `audit_rows_malformed`, `cell_unfit`."""
    size = _PLACE.itemsize * table.num_rows * (table.num_columns + 1)
    if size <= AUDIT_BYTES_MAX and table.num_rows <= AUDIT_ROWS_MAX:
        columns = tuple(map(_pack, table.column_names, table.columns))
        blob = schema.encode(AuditBlob(VERSION, table.num_rows, _pack(ideal_name, ideal), columns))
        if len(blob) <= AUDIT_BYTES_MAX:
            read_audit_rows(blob, table.num_rows)
            return blob
    raise Invalid(
        "audit_rows_too_large",
        f"a standard has at most {AUDIT_ROWS_MAX:,} rows in {AUDIT_BYTES_MAX >> 20} MiB, where a "
        "cell takes 4 bytes, and each different text its own; use fewer rows or columns",
    )


def read_audit_rows(blob: bytes, rows: int) -> tuple[pa.Table, pa.ChunkedArray]:
    """The table with so many rows, and the ideal decisions.

    Raises Invalid: `audit_rows_malformed`, `audit_rows_too_large`.
    """
    try:
        record = schema.decode(AuditBlob, blob, AUDIT_BYTES_MAX)
    except Invalid as fault:
        raise _malformed(fault.message) from None
    if record.rows != rows:
        raise _malformed(f"there are {record.rows} rows, but the standard says {rows}")
    packed = (record.ideal, *record.columns)
    places = [_places_of(column, rows) for column in packed]
    _check_texts(packed, places)
    ideal, *columns = (
        pa.chunked_array([pa.array(column.texts, pa.large_string()).take(own)])
        for column, own in zip(packed, places, strict=True)
    )
    return pa.table(columns, [column.name for column in record.columns]), ideal


def _pack(name: str, column: pa.ChunkedArray) -> AuditColumn:
    with naming_cell(name):
        distinct = read_texts(plain_times(column))
    texts = tuple(text[:TEXT_CHARS_MAX] for text in distinct.texts)
    return AuditColumn(name, texts, distinct.indices.astype(_PLACE).tobytes())


def _places_of(column: AuditColumn, rows: int) -> Int64s:
    if len(column.places) != rows * _PLACE.itemsize:
        raise _malformed("a column has another number of rows")
    places = np.frombuffer(column.places, _PLACE).astype(np.int64)
    if places.max() >= len(column.texts):
        raise _malformed("a cell has no text")
    return places


def _check_texts(columns: Sequence[AuditColumn], places: Sequence[Int64s]) -> None:
    """A few bytes must not stand for gigabytes of text, or for minutes of normalising it."""
    totals = np.zeros(2, np.int64)
    for column, own in zip(columns, places, strict=True):
        sizes = [(len(t), len(t) - len(t.encode("ascii", "ignore"))) for t in column.texts]
        totals += np.array(sizes, np.int64)[own].sum(axis=0)
        if (totals > (CHARS_MAX, WIDE_CHARS_MAX)).any() or any(map(_piles_marks, column.texts)):
            raise Invalid(
                "audit_rows_too_large",
                f"the texts are too long, from the column {quoted(column.name)} on: all cells may "
                f"have {CHARS_MAX:,} characters, {WIDE_CHARS_MAX:,} of them beyond ASCII, and a "
                f"letter {MARKS_MAX} accents",
            )


def _piles_marks(text: str) -> bool:
    """Normalising sorts the marks of a letter, in quadratic time. Some letters turn into marks."""
    return (
        len(text) > MARKS_MAX
        and not text.isascii()
        and (b"\1" * (MARKS_MAX + 1) in bytes(map(_is_mark, text)))
    )


@lru_cache(1 << 16)
def _is_mark(letter: str) -> bool:
    return bool(ucd_3_2_0.combining(ucd_3_2_0.normalize("NFKD", letter)[0]))


def _malformed(why: str) -> Invalid:
    return Invalid("audit_rows_malformed", f"these are no audit rows: {why}")

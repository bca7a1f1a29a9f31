"""Rows of texts that are held as Arrow columns, and the blob that names each column once.

Such a row means exactly what its JSON object means. Only code that asks for single rows pays for
making those.
"""

import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from json.encoder import encode_basestring
from typing import Annotated, Any, Final, Self

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from compute.batch.sequences import PackedSequence
from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid
from p2p_aios.tables.scanning import map_values
from p2p_aios.types.batches import PART_BYTES_MAX

COLUMNS_MAX: Final = 1 << 16
PACKED_COLUMNS_MAX: Final = 1 << 9
"""A part with more is read as single rows. Arrow would spend its time on the calls for columns."""
SEPARATOR: Final = b"\xff"
"""No text in UTF-8 has this byte."""
_TEXT_TYPES: Final = (pa.string(), pa.dictionary(pa.int32(), pa.string()))
_MARKS: Final = len('"":"",')
"""What JSON adds to the name and the text of a cell."""


@dataclass(frozen=True, slots=True)
class PartColumn:
    name: Annotated[bytes, Size(0, PART_BYTES_MAX)]
    cells: Annotated[bytes, Size(0, PART_BYTES_MAX)]
    """With `SEPARATOR` between them."""


_Columns = Annotated[tuple[PartColumn, ...], Size(1, COLUMNS_MAX)]


class ColumnRows(PackedSequence[bytes]):
    def __init__(self, table: pa.Table) -> None:
        self.table = table

    @classmethod
    def of(cls, table: pa.Table) -> Self | None:
        """None unless its columns are strings or dictionaries of them, without nulls."""
        are_texts = all(
            column.type in _TEXT_TYPES and not pc.count(column, "only_null").as_py()
            for column in table.columns
        )
        return cls(table) if are_texts and 0 < table.num_columns <= COLUMNS_MAX else None

    def __len__(self) -> int:
        return len(self.table)

    def __iter__(self) -> Iterator[bytes]:
        rows: list[bytes] = self._objects.to_pylist()
        return iter(rows)

    def __reduce__(self) -> tuple[Any, ...]:
        columns = [*map(copy_cells, self.table.columns)]
        return ColumnRows, (pa.table(columns, self.table.column_names),)

    def item(self, place: int) -> bytes:
        return bytes(self._objects[place].as_py())

    def stretch(self, start: int, stop: int) -> Self:
        return type(self)(self.table.slice(start, stop - start))

    def extended(self, others: Sequence[Self]) -> Self | None:
        if any(other.table.schema != self.table.schema for other in others):
            return None
        return type(self)(pa.concat_tables(rows.table for rows in (self, *others)))

    @cached_property
    def sizes(self) -> NDArray[np.int64]:
        """The bytes of each row, as JSON."""
        names = sum(len(encode_basestring(it)[1:-1].encode()) for it in self.table.column_names)
        sizes = np.full(len(self), 1 + names + _MARKS * self.table.num_columns)
        for column in self.table.columns:
            sizes += _measure(map_values(column, _escape))
        return sizes

    @property
    def joined(self) -> bytes:
        """All rows as JSON, one after the other."""
        return bytes(_view_cells(self._objects))

    @property
    def cell_bytes(self) -> int:
        """Its room in a blob, without the names."""
        return sum(int(_measure(column).sum()) + len(self) for column in self.table.columns)

    @cached_property
    def _objects(self) -> pa.Array:
        width, members = self.table.num_columns, []
        for place, name in enumerate(self.table.column_names):
            before = ("{" if place == 0 else ",") + encode_basestring(name) + ':"'
            after = '"}' if place == width - 1 else '"'
            texts = map_values(self.table[place], _escape)
            members.append(_enclose(texts, before.encode(), after.encode()))
        return _interleave(members, 1)


def copy_cells(column: pa.ChunkedArray) -> pa.Array:
    """Copy a slice, whose pickle would otherwise hold the whole column."""
    return pa.concat_arrays(column.chunks) if column.num_chunks else column.combine_chunks()


def encode_columns(rows: Sequence[bytes]) -> bytes:
    """Write the blob of a part. Raises Invalid(`part_malformed`) for other rows than these."""
    return schema.encode_as(_Columns, _make_columns(rows))


def decode_columns(blob: bytes, count: int) -> Sequence[bytes]:
    """Read a blob that a stranger may have made. Raises Invalid(`part_malformed`)."""
    try:
        columns: tuple[PartColumn, ...] = schema.decode_as(_Columns, blob, PART_BYTES_MAX)
    except Invalid as fault:
        raise _malformed(fault.message) from None
    return _read_columns(columns, count)


def encode_groups(rows: Sequence[bytes], group_rows: int) -> tuple[tuple[bytes, ...], list[bytes]]:
    """Write the names of the columns, and for each group its cells, row by row."""
    table = _as_table(rows)
    groups = _interleave([_enclose(column, b"", SEPARATOR) for column in table.columns], group_rows)
    names = tuple(name.encode() for name in table.column_names)
    return names, [group.removesuffix(SEPARATOR) for group in groups.to_pylist()]


def decode_groups(names: Sequence[bytes], groups: Sequence[tuple[bytes, int]]) -> Sequence[bytes]:
    """Read groups, each with its number of rows. Raises Invalid(`part_malformed`)."""
    width = len(names)
    if any(group.count(SEPARATOR) + 1 != count * width for group, count in groups):
        raise _malformed("a group has too many or too few cells")
    cells = SEPARATOR.join(group for group, _ in groups).split(SEPARATOR)
    columns = [PartColumn(name, SEPARATOR.join(cells[at::width])) for at, name in enumerate(names)]
    return _read_columns(columns, len(cells) // width)


def _make_columns(rows: Sequence[bytes]) -> tuple[PartColumn, ...]:
    table = _as_table(rows)
    return tuple(
        PartColumn(name.encode(), _join_cells(column))
        for name, column in zip(table.column_names, table.columns, strict=True)
    )


def _read_columns(columns: Sequence[PartColumn], count: int) -> Sequence[bytes]:
    if any(column.cells.count(SEPARATOR) != count - 1 for column in columns):
        raise _malformed(f"a column does not have {count:,} cells")
    if len({column.name for column in columns}) < len(columns):
        raise _malformed("two columns have one name")
    if sum(count * (len(it.name) + _MARKS) + len(it.cells) for it in columns) > PART_BYTES_MAX:
        raise _malformed(f"with their names, its rows have more than {PART_BYTES_MAX >> 20} MiB")
    try:
        if len(columns) > PACKED_COLUMNS_MAX:
            return _write_objects(columns, count)
        return ColumnRows(pa.table({it.name.decode(): _split_cells(it.cells) for it in columns}))
    except UnicodeError, pa.ArrowInvalid:
        raise _malformed("a text is not UTF-8") from None


def _write_objects(columns: Sequence[PartColumn], count: int) -> list[bytes]:
    rows = [bytearray() for _ in range(count)]
    for column in columns:
        key = encode_basestring(column.name.decode())
        for row, cell in zip(rows, column.cells.split(SEPARATOR), strict=True):
            row.extend(f",{key}:{encode_basestring(cell.decode())}".encode())
    return [b"{%b}" % bytes(row[1:]) for row in rows]


def _measure(column: pa.ChunkedArray) -> NDArray[np.int32]:
    if not len(column):
        return np.zeros(0, np.int32)
    return np.asarray(map_values(column, pc.binary_length).cast(pa.int32()))


def _escape(texts: pa.ChunkedArray) -> pa.ChunkedArray:
    codes = np.frombuffer(b"".join(map(_view_cells, texts.chunks)), np.uint8)
    if not ((codes < ord(" ")) | (codes == ord('"')) | (codes == ord("\\"))).any():
        return texts
    escaped = [encode_basestring(text)[1:-1] for text in texts.to_pylist()]
    return pa.chunked_array([escaped], pa.string())


def _view_cells(cells: pa.Array) -> memoryview:
    """The bytes of all cells, without a copy. Arrow holds them one after the other."""
    if not len(cells):
        return memoryview(b"")
    _, offsets, data = cells.buffers()
    bounds = np.frombuffer(offsets, np.int32, cells.offset + len(cells) + 1)
    return memoryview(data or b"")[bounds[cells.offset] : bounds[-1]]


def _enclose(column: pa.ChunkedArray, before: bytes, after: bytes) -> pa.ChunkedArray:
    """Put these bytes around each cell. A dictionary needs that only once for each value."""
    start, end, nothing = (pa.scalar(it, pa.binary()) for it in (before, after, b""))
    return map_values(
        column,
        lambda cells: pc.binary_join_element_wise(start, cells.cast(pa.binary()), end, nothing),
    )


def _interleave(columns: Sequence[pa.ChunkedArray], group_rows: int) -> pa.Array:
    """Join the cells of each group of rows, row by row.

    One `take` from the values of all columns does that, and expands no dictionary on its way.
    """
    count, width = len(columns[0]), len(columns)
    if not count:
        return pa.array([], pa.binary())
    places = np.empty((count, width), np.int32)
    values, known = [], 0
    for number, column in enumerate(columns):
        row = 0
        for chunk in column.chunks:
            is_coded = pa.types.is_dictionary(chunk.type)
            indices = chunk.indices.to_numpy() if is_coded else np.arange(len(chunk))
            values.append(chunk.dictionary if is_coded else chunk)
            places[row : row + len(chunk), number] = known + indices
            row += len(chunk)
            known += len(values[-1])
    _, offsets, data = pa.concat_arrays(values).take(places.ravel()).buffers()
    cell_starts = np.frombuffer(offsets, np.int32, places.size + 1)
    starts = np.append(cell_starts[: -1 : group_rows * width], cell_starts[-1])
    return pa.Array.from_buffers(pa.binary(), len(starts) - 1, [None, pa.py_buffer(starts), data])


def _join_cells(cells: pa.ChunkedArray) -> bytes:
    bounds = pa.array([0, len(cells)], pa.int32())
    as_list = pa.ListArray.from_arrays(bounds, cells.cast(pa.binary()).combine_chunks())
    return bytes(pc.binary_join(as_list, pa.scalar(SEPARATOR, pa.binary()))[0].as_py())


def _split_cells(cells: bytes) -> pa.Array:
    return pc.split_pattern(pa.array([cells], pa.binary()), SEPARATOR).values.cast(pa.string())


def _as_table(rows: Sequence[bytes]) -> pa.Table:
    if isinstance(rows, ColumnRows):
        return rows.table
    try:
        records = [json.loads(row) for row in rows]
        columns = {name: [record[name] for record in records] for name in records[0]}
        table = pa.table({name: pa.array(cells, pa.string()) for name, cells in columns.items()})
        if ColumnRows.of(table) == rows:
            return table
    except LookupError, TypeError, ValueError:
        pass
    raise _malformed("its rows are not texts under the same names")


def _malformed(why: str) -> Invalid:
    return Invalid("part_malformed", f"this is no part in columns: {why}")

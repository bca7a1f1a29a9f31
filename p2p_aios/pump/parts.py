"""Reads parts of tables as Parquet files."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from p2p_aios.pump.ranges import Bound
from p2p_aios.pump.source import DataSource

if TYPE_CHECKING:
    import pyarrow as pa

FILE_BYTES_MAX: Final = 64 << 20
"""Largest file. Larger ones could not be sent as a blob."""
_LEVEL: Final = 1
"""Of zstd: higher levels take much more time for little space."""
_DELTA: Final = "DELTA_BINARY_PACKED"
"""Encoding for integers: only differences are stored. So keys and times need little space."""
_INTEGER_DIGITS: Final = 18
"""Decimal numbers with so many digits are stored as integers."""
_LONG_ROW_BYTES: Final = 1 << 20
"""Longer rows get no statistics, for which the writer would keep several copies of a value."""


@dataclass(frozen=True, slots=True)
class DatasetPart:
    """A range of a table."""

    table: int
    number: int
    low: Bound | None
    high: Bound | None


@dataclass(frozen=True, slots=True)
class RowFile:
    """A Parquet file."""

    rows: int
    data: memoryview | bytes


PartReader = Callable[[DataSource, DatasetPart], Iterable[RowFile]]
"""Reads a part. Several threads call it at the same time."""


def read_part(source: DataSource, part: DatasetPart) -> Iterator[RowFile]:
    """A `PartReader` on this machine."""
    for rows in source.read(part.table, part.low, part.high):
        yield from files_of(rows)


def files_of(rows: "pa.Table") -> Iterator[RowFile]:
    """One file, or several if it would be too large."""
    if not rows.num_rows:
        return
    data = encode_rows(rows)
    if len(data) > FILE_BYTES_MAX and rows.num_rows > 1:
        half = rows.num_rows // 2
        yield from files_of(rows.slice(0, half))
        yield from files_of(rows.slice(half))
        return
    yield RowFile(rows.num_rows, data)


def encode_rows(rows: "pa.Table") -> memoryview:
    """A Parquet file. Equal rows give equal bytes."""
    import pyarrow as pa
    import pyarrow.parquet as pq

    output = pa.BufferOutputStream()
    pq.write_table(
        rows,
        output,
        compression="zstd",
        compression_level=_LEVEL,
        use_dictionary=False,
        column_encoding={each.name: _DELTA for each in rows.schema if _is_integer(each.type)},
        store_decimal_as_integer=True,
        write_statistics=rows.nbytes < _LONG_ROW_BYTES * max(1, rows.num_rows),
    )
    return memoryview(output.getvalue())


def _is_integer(kind: "pa.DataType") -> bool:
    """Whether Parquet stores values of this type as integers of 32 or 64 bits."""
    import pyarrow.types as types

    if types.is_decimal(kind):
        return bool(kind.precision <= _INTEGER_DIGITS)
    return bool(types.is_integer(kind) or types.is_temporal(kind))

"""Reads Parquet files in parts: ranges of their row groups."""

from base64 import b64decode
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import chain
from math import prod
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

from p2p_aios.tables.faults import check_columns, check_loaded, malformed
from p2p_aios.tables.times import mark_durations
from p2p_aios.tables.unpacking import PlainFile
from p2p_aios.tables.wide_integers import narrow_metadata, spell_wide

SAMPLE_ROWS: Final = 1000
STREAMED_BYTES: Final = 8 << 20
_BY_PAGES: Final[dict[str, Any]] = {"buffer_size": 1 << 16, "pre_buffer": False}
_NANOSECOND_YEARS_MS: Final = 9_223_372_036_000
"""Nanoseconds in 64 bits reach so many milliseconds from 1970: from 1677 to 2262."""


def _validate(table: pa.Table) -> pa.Table:
    table.validate(full=True)
    return table


class ParquetParts:
    """A Parquet file as `TableParts`. A bound is the number of a row group."""

    def __init__(self, file: PlainFile) -> None:
        """Raises Invalid: `data_file_malformed`, `data_file_too_large`; OSError."""
        self._file = file
        self._int96_unit = "ns"
        self._footer, self._wide = None, dict[str, bool]()
        try:
            pq.read_metadata(file.location)
        except pa.ArrowNotImplementedError:
            self._footer, self._wide = narrow_metadata(file)
        except pa.ArrowException, OSError, UnicodeError:
            pass  # `_open` words it.
        with self._open() as parquet:
            self._metadata = parquet.metadata
            check_columns(file.path, self._metadata.num_columns)
        self.notes: list[str] = []
        if self._has_far_times():
            self._int96_unit = "us"
            if self._has_nanoseconds():
                self.notes.append(
                    f"{file.path}: its times reach beyond the years 1677 to 2262, so they are read "
                    "without their nanoseconds"
                )
        with self._open() as parquet:
            self.schema = parquet.schema_arrow.remove_metadata()
        if self._wide:
            self.schema = spell_wide(self.schema.empty_table(), self._wide).schema
        self.rows = int(self._metadata.num_rows)

    def next_bound(self, after: int | None, rows: int) -> int | None:
        group, taken = after or 0, 0
        while group < self._metadata.num_row_groups and (
            not taken or taken + self._rows_of(group) <= rows
        ):
            taken += self._rows_of(group)
            group += 1
        return group if group < self._metadata.num_row_groups else None

    def read(self, low: int | None, high: int | None) -> pa.Table:
        last = self._metadata.num_row_groups if high is None else high
        groups = range(low or 0, last)
        self._check_size(groups)
        with self._open() as parquet:
            table = parquet.read_row_groups(groups).replace_schema_metadata()
            table = spell_wide(_validate(table), self._wide)
        return mark_durations(table, self._read_written_schema())

    def sample(self) -> pa.Table:
        with self._open(**_BY_PAGES) as parquet:
            batch = next(parquet.iter_batches(SAMPLE_ROWS), None)
            rows = pa.Table.from_batches([] if batch is None else [batch], parquet.schema_arrow)
            return spell_wide(rows, self._wide)

    def stream(self, validate: Callable[[pa.Table], pa.Table] = _validate) -> Iterator[pa.Table]:
        """All rows, in parts of about `STREAMED_BYTES`, however large the row groups are.

        validate: gives what is made of a part, and raises ArrowInvalid if that is damaged.
        """
        written = self._read_written_schema()
        yield validate(mark_durations(self.schema.empty_table(), written))
        sample = self.sample()
        rows = 1 + STREAMED_BYTES * len(sample) // (1 + sample.nbytes + 8 * prod(sample.shape))
        with self._open(**_BY_PAGES) as parquet:
            for batch in parquet.iter_batches(rows, use_threads=False):
                part = spell_wide(pa.Table.from_batches([batch]), self._wide)
                yield validate(mark_durations(part, written))

    def load(self) -> pa.Table:
        """All rows. Raises as `check_loaded`."""
        return self.read(None, None)

    def _read_written_schema(self) -> pa.Schema:
        """The types that the writer had, if it was one of Arrow's."""
        stored = (self._metadata.metadata or {}).get(b"ARROW:schema", b"")
        try:
            return pa.ipc.read_schema(pa.py_buffer(b64decode(stored)))
        except ValueError, OSError, pa.ArrowException:
            return pa.schema([])

    def _check_size(self, groups: range) -> None:
        size = sum(self._metadata.row_group(group).total_byte_size for group in groups)
        rows = sum(map(self._rows_of, groups))
        check_loaded(self._file.path, rows, self._metadata.num_columns, size)

    def _rows_of(self, group: int) -> int:
        return int(self._metadata.row_group(group).num_rows)

    def _has_far_times(self) -> bool:
        """Whether a time of the old type INT96, which Spark writes, overflows as nanoseconds."""
        farthest = (pc.max(pc.abs(ticks)).as_py() or 0 for ticks in self._int96_ticks("ms"))
        return any(ticks > _NANOSECOND_YEARS_MS for ticks in farthest)

    def _has_nanoseconds(self) -> bool:
        # Arrow's product overflows in the same way as its nanoseconds do.
        pairs = zip(self._int96_ticks("us"), self._int96_ticks("ns"), strict=True)
        return any(not pc.multiply(coarse, 1000).equals(fine) for coarse, fine in pairs)

    def _int96_ticks(self, unit: str) -> Iterator[pa.Array]:
        columns = map(self._metadata.schema.column, range(self._metadata.num_columns))
        if paths := [column.path for column in columns if column.physical_type == "INT96"]:
            with self._open(unit) as parquet:
                for batch in parquet.iter_batches(columns=paths):
                    yield from chain.from_iterable(map(_ticks, batch.columns))

    @contextmanager
    def _open(self, int96_unit: str = "", **reading: Any) -> Iterator[pq.ParquetFile]:
        # Several threads cannot share an open file.
        try:
            with pq.ParquetFile(
                self._file.location,
                metadata=self._footer,
                coerce_int96_timestamp_unit=int96_unit or self._int96_unit,
                **reading,
            ) as parquet:
                yield parquet
        except (pa.ArrowInvalid, pa.ArrowNotImplementedError, OSError, UnicodeError) as error:
            if isinstance(error, OSError) and error.errno:
                raise
            raise malformed(self._file.path, "it is no Parquet file, or it is damaged") from None


def _ticks(values: pa.Array) -> Iterator[pa.Array]:
    """The times in a column, also in its lists and structures, as integers."""
    if pa.types.is_timestamp(values.type):
        yield values.cast(pa.int64())
    elif pa.types.is_struct(values.type):
        yield from chain.from_iterable(map(_ticks, values.flatten()))
    elif pa.types.is_map(values.type):
        yield from _ticks(values.values)
    elif pa.types.is_nested(values.type):
        yield from _ticks(values.flatten())

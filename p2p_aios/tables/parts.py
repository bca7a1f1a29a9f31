"""Reads a table in parts, in bounded memory, and by several threads or machines at once.

No value is changed (`TableOptions.exact`). The first records of CSV and JSON Lines decide the
types, and a later value that does not fit is refused. Parquet has its own types. Files of other
formats are read as a whole.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Any, Final, Protocol

import pyarrow as pa

from p2p_aios.tables import lines
from p2p_aios.tables.columns import Locate, bare_values, guess_types, read_column
from p2p_aios.tables.csv_format import CsvFormat
from p2p_aios.tables.faults import UNPACKED_BYTES_MAX, malformed, unfit_value
from p2p_aios.tables.formats import FILE_NUMBER, NUMBER_TEXT
from p2p_aios.tables.json_format import JsonLines, JsonMisfit, find_rounded, without_times
from p2p_aios.tables.lines import LineFile, open_csv, open_json
from p2p_aios.tables.loading import load_cells
from p2p_aios.tables.names import find_columns, quoted
from p2p_aios.tables.notations import BOOLEAN, EXACT_FLOAT, INTEGER, TEXT, Notation
from p2p_aios.tables.opening import open_file
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.parquet import SAMPLE_ROWS, ParquetParts
from p2p_aios.tables.reader import type_cells
from p2p_aios.tables.rows import find_headers
from p2p_aios.tables.unpacking import PlainFile

PART_BYTES_MAX: Final = 32 << 20
"""Of CSV and JSON Lines, unless one record is longer."""
_LENIENT: Final = {str(way.kind): way for way in (EXACT_FLOAT, INTEGER, BOOLEAN)}
ColumnKinds = Mapping[str, str]
"""Types of columns, as Arrow names them."""


class TableParts(Protocol):
    """A table that can be read in ranges. None is its beginning or its end."""

    @property
    def schema(self) -> pa.Schema: ...

    @property
    def rows(self) -> int:
        """About how many there are."""

    def next_bound(self, after: int | None, rows: int) -> int | None:
        """End of the range that begins at `after` and has about `rows` rows."""

    def read(self, low: int | None, high: int | None) -> pa.Table: ...

    def sample(self) -> pa.Table:
        """The first rows."""


@dataclass(frozen=True, slots=True)
class OpenedTable:
    parts: TableParts
    file: PlainFile
    """The caller closes it."""
    form: str
    """Its format, such as `csv`."""
    notes: tuple[str, ...]
    """What the reader has assumed, for the user."""
    origins: Mapping[str, str]
    """`FILE_NUMBER` or `NUMBER_TEXT`, for the columns that are such."""
    has_shared_labels: bool = False
    """If so, release 0.13.1 has read other cells from this file."""


def open_parts(path: Path, options: TableOptions, kinds: ColumnKinds | None = None) -> OpenedTable:
    """kinds: with which a part of the file was read before, perhaps by a less careful release.

    Raises as `reader.load_table`; and so do the parts, also Invalid(`value_unfit`).
    """
    notes: list[str] = []
    options = replace(options, exact=True)
    file, form = open_file(path, options, UNPACKED_BYTES_MAX)
    parts: TableParts
    has_shared_labels = False
    try:
        if form == "parquet":
            parts = _parquet_parts(file, notes)
        elif form == "csv":
            parts = _csv_parts(open_csv(file, options, notes), options, kinds or {}, notes)
        elif form == "jsonl":
            parts = _json_parts(open_json(file, options), options, kinds or {}, notes)
        else:
            cells = load_cells(file, form, options, notes)
            parts = MemoryParts(type_cells(path, cells, options, notes).table)
            has_shared_labels = any(book.shared for book in cells.codebooks.values())
    except BaseException:
        file.close()
        raise
    origins = dict.fromkeys(parts.number_texts if isinstance(parts, LineParts) else (), NUMBER_TEXT)
    if form != "parquet":
        decimals = (field.name for field in parts.schema if pa.types.is_decimal(field.type))
        origins |= dict.fromkeys(decimals, FILE_NUMBER)
    return OpenedTable(parts, file, form, tuple(notes), origins, has_shared_labels)


@dataclass(frozen=True, slots=True)
class MemoryParts:
    """A table in memory. A bound is the number of a row."""

    table: pa.Table

    @property
    def schema(self) -> pa.Schema:
        return self.table.schema

    @property
    def rows(self) -> int:
        return int(self.table.num_rows)

    def next_bound(self, after: int | None, rows: int) -> int | None:
        end = (after or 0) + rows
        return end if end < self.rows else None

    def read(self, low: int | None, high: int | None) -> pa.Table:
        return self.table[low:high]

    def sample(self) -> pa.Table:
        return self.table[:SAMPLE_ROWS]


@dataclass(frozen=True, slots=True)
class LineParts:
    """CSV or JSON Lines. A bound is the position of a byte."""

    records: LineFile[Any]
    options: TableOptions
    notations: Mapping[str, Notation]
    """Of the columns that the format gives as text."""
    schema: pa.Schema
    row_bytes: int
    number_texts: tuple[str, ...]
    """Columns that are text, because floats would be written in another way."""

    @property
    def rows(self) -> int:
        return (self.records.end - self.records.start) // self.row_bytes

    def next_bound(self, after: int | None, rows: int) -> int | None:
        length = min(rows * self.row_bytes, PART_BYTES_MAX)
        end = self.records.next_end(after or self.records.start, length)
        return end if end < self.records.end else None

    def read(self, low: int | None, high: int | None) -> pa.Table:
        start = low or self.records.start
        data = self.records.read(start, self.records.end if high is None else high)
        table = _parse(self.records, start, data)
        locate = partial(self.records.locate, start, data)
        if isinstance(self.records.form, JsonLines):
            with self.records.placing(start):
                rounded = find_rounded(table, data)
            for name, row in rounded.items():
                raise unfit_value(locate(row, name), name)
        else:
            _check_order(table, locate)
        columns = [
            read_column(name, column, self.notations[name], self.options, locate)
            if name in self.notations
            else column
            for name, column in zip(table.column_names, table.columns, strict=True)
        ]
        return pa.table(columns, schema=self.schema)

    def sample(self) -> pa.Table:
        rows = min(SAMPLE_ROWS, 1 + lines.FIRST_BYTES // self.row_bytes)
        table = self.read(None, self.next_bound(None, rows))
        # Its size decides where parts end. A cast leaves a bitmap also where no value is missing.
        columns = (
            column if column.type == pa.string() else pa.concat_arrays(column.chunks)
            for column in table.columns
        )
        return pa.table(list(columns), schema=self.schema)


def _check_order(cells: pa.Table, locate: Locate) -> None:
    """Raises Invalid(`data_file_malformed`) where a file with another order was appended."""
    for row, places in find_headers(cells):
        if places != sorted(places):
            raise malformed(
                locate(row, cells.column_names[0]),
                "the header comes again, with its columns in another order: keep the files apart",
            )


def _parse(records: LineFile[Any], start: int, data: bytes, *, is_guess: bool = False) -> pa.Table:
    try:
        with records.placing(start):
            return records.form.guess(data) if is_guess else records.form.parse(data)
    except JsonMisfit as misfit:
        where = records.locate(start, data, misfit.row, misfit.column)
        raise unfit_value(where, misfit.column) from None


def _parquet_parts(file: PlainFile, notes: list[str]) -> ParquetParts:
    parts = ParquetParts(file)
    notes += parts.notes
    for name, count in Counter(parts.schema.names).most_common(1):
        if count > 1:
            raise malformed(file.path, f"it has two columns {quoted(name)}: rename one of them")
    return parts


def _csv_parts(
    records: LineFile[CsvFormat], options: TableOptions, kinds: ColumnKinds, notes: list[str]
) -> LineParts:
    data = records.first_part()
    text = find_columns(records.form.names, options.text, records.file.path)
    options = replace(options, separator=records.form.separator, text=tuple(text))
    first = _parse(records, records.start, data)
    for row, _ in islice(find_headers(first), 1):
        where = records.locate(records.start, data, row, first.column_names[0])
        notes.append(f"{where}: the header comes again, and is kept as a row of text")
    return _typed_parts(records, data, first, options, kinds, notes)


def _json_parts(
    records: LineFile[JsonLines], options: TableOptions, kinds: ColumnKinds, notes: list[str]
) -> LineParts:
    """JSON has types of its own, except for dates and times."""
    data = records.first_part()
    if not data.strip():
        raise malformed(records.file.path, "it is empty")
    records = replace(records, form=JsonLines(frozenset(options.text), has_float_words=True))
    guessed = _parse(records, records.start, data, is_guess=True)
    if not guessed.num_columns:
        raise malformed(records.file.path, "its first records have no keys")
    text = set(find_columns(guessed.column_names, options.text, records.file.path))
    # Parquet cannot hold an object without keys.
    text |= {field.name for field in guessed.schema if "struct<>" in str(field.type)}
    with records.placing(records.start):
        rounded = set(find_rounded(guessed, data))
    as_text = text | rounded
    schema = pa.schema(
        (name, pa.string() if name in as_text or kind == pa.null() else without_times(kind))
        for name, kind in zip(guessed.column_names, guessed.schema.types, strict=True)
    )
    is_same = schema == guessed.schema
    records = replace(records, form=JsonLines(schema=schema, has_float_words=True))
    first = guessed if is_same else _parse(records, records.start, data)
    typed = {field.name for field in guessed.schema if not pa.types.is_timestamp(field.type)}
    options = replace(options, text=tuple(text | (typed - rounded)))
    return _typed_parts(records, data, first, options, kinds, notes)


def _typed_parts(
    records: LineFile[Any],
    data: bytes,
    first: pa.Table,
    options: TableOptions,
    kinds: ColumnKinds,
    notes: list[str],
) -> LineParts:
    """first: the records in `data`, which decide the types."""
    columns = zip(first.column_names, first.columns, strict=True)
    texts = {name: column for name, column in columns if column.type == pa.string()}
    readings = guess_types(texts, options, partial(records.locate, records.start, data), notes)
    notations = {name: reading.notation for name, reading in readings.items()}
    for name, column in texts.items():
        earlier = _LENIENT.get(kinds.get(name, ""))
        is_other = earlier is not None and earlier.kind != notations[name].kind
        if earlier and is_other and earlier.read(bare_values(column, options)) is not None:
            notations[name] = earlier
    schema = pa.schema(
        field.with_type(notations[field.name].kind) if field.name in notations else field
        for field in first.schema
    )
    row_bytes = max(1, len(data) // max(1, int(first.num_rows)))
    kept = set(options.text)
    number_texts = tuple(
        name
        for name, column in texts.items()
        if notations[name] == TEXT
        and name not in kept
        and column.null_count < len(column)
        and EXACT_FLOAT.read(bare_values(column, options)) is not None
    )
    return LineParts(records, options, notations, schema, row_bytes, number_texts)

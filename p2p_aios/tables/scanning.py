"""Reads a table with the types of `reader`, but in bounded memory.

`parts` lets the first rows decide the types, and changes no value. Here, a first pass collects the
cells that decide each column's type, and a second one gives the rows.
"""

from collections.abc import Callable, Collection, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from p2p_aios.system.steady import watch_file
from p2p_aios.tables.codebooks import Codebooks
from p2p_aios.tables.columns import bare_values, clean_texts, guess_types, read_column
from p2p_aios.tables.csv_format import CsvFormat
from p2p_aios.tables.faults import UNPACKED_BYTES_MAX, check_columns, malformed, place
from p2p_aios.tables.json_format import JsonLines
from p2p_aios.tables.layout import name_columns
from p2p_aios.tables.lines import LineFile, open_csv, open_json
from p2p_aios.tables.loading import load_cells, parse_json
from p2p_aios.tables.merging import (
    COMPARED_CELLS_MAX,
    ROUNDED_NOTE,
    find_merged,
    has_long_integers,
    may_merge,
    seems_rounded,
    word_merged,
)
from p2p_aios.tables.names import column_key, find_columns, quoted
from p2p_aios.tables.notations import TEXT, Notation
from p2p_aios.tables.opening import open_file
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.parquet import ParquetParts
from p2p_aios.tables.reader import is_number, plain_column
from p2p_aios.tables.rows import check_total, find_headers, only_values
from p2p_aios.tables.texts import cell_texts

LATER_CELLS: Final = 4
"""Of each later part, so many cells join a column's sample, to settle what was ambiguous."""
_CODES_MAX: Final = 1024
_PADDED: Final = r"^-?\d+\.\d*[1-9]0+$"


@dataclass(frozen=True, slots=True)
class UntypedTable:
    path: Path
    read: Callable[[], Iterator[pa.Table]]
    """Gives the parts. One may lack a column that has no value there."""
    options: TableOptions
    """With the separator that the file has."""
    records: LineFile[CsvFormat] | None = None
    is_written: bool = False
    """As in `TableCells`. Such a file may lack its header."""
    notes: tuple[str, ...] = ()
    """For the user: what the source has assumed or left out."""
    codebooks: Codebooks = field(default_factory=dict)
    keeps_apart: bool = True
    """As for `load_cells`."""
    names: tuple[str, ...] = ()
    """Of all columns, if they are known without a pass."""

    def locate(self, _row: int, column: str) -> str:
        return f"{self.path}, column {quoted(column)}"

    def find(self, column: str, text: str) -> str:
        """Name the first cell with this clean text: by its line in a CSV file, else by its row."""
        records, before = self.records, 0
        for number, part in enumerate(_csv_parts(records) if records else self.read()):
            if column in part.column_names:
                texts = clean_texts(cell_texts(part[column]).cast(pa.string()), self.options)
                if (row := pc.index(texts, text).as_py()) >= 0:
                    if records is None:
                        return place(self.path, before + row + 1, column, "row")
                    start, end = next(islice(records.ranges(), number, None))
                    return records.locate(start, records.read(start, end), row, column)
            before += part.num_rows
        return self.locate(0, column)


@contextmanager
def open_untyped(
    path: Path, options: TableOptions, *, keeps_apart: bool = True
) -> Iterator[UntypedTable]:
    """Only CSV, JSON and Parquet are read in parts. Raises as `reader.load_table`."""
    notes: list[str] = []
    with watch_file(path):
        file, form = open_file(path, options, UNPACKED_BYTES_MAX)
        with closing(file):
            read: Callable[[], Iterator[pa.Table]]
            separator, is_written, records = "", False, None
            codebooks: Codebooks = {}
            if form == "csv":
                records = open_csv(file, options, notes, keeps_apart=keeps_apart)
                read = partial(_csv_parts, records)
                separator, is_written = records.form.separator, True
            elif form == "jsonl":
                read = partial(_json_parts, open_json(file, options, notes), options, keeps_apart)
            elif form == "parquet":
                read = ParquetParts(file).stream
            else:
                cells = load_cells(file, form, options, notes, keeps_apart=keeps_apart)
                read, is_written = [cells.table].__iter__, cells.is_written
                codebooks = cells.codebooks
            options = replace(options, separator=separator)
            table = UntypedTable(
                path, read, options, records, is_written, tuple(notes), codebooks, keeps_apart
            )
            yield replace(table, read=partial(_rows_of_values if is_written else _named, table))


class ScannedTable:
    """A table after the first pass. Raises as `reader.load_table`."""

    def __init__(
        self, table: UntypedTable, must_be_clear: Callable[[str], bool], codes: Collection[str] = ()
    ) -> None:
        """must_be_clear: whether this column is refused if it is ambiguous, or stays text.

        codes: columns that stay text if the file has them so.
        """
        self.source = table
        self._texts = set(map(column_key, table.options.text))
        self._samples: dict[str, pa.ChunkedArray] = {}
        self._guesses: dict[str, Notation] = {}
        self._spellings: dict[str, pa.ChunkedArray] = {}
        self._long: set[str] = set()
        self.with_na: set[str] = set()
        """Columns with a cell `NA`, unless the user has declared that missing."""
        types: dict[str, set[pa.DataType]] = {}
        for part in table.read():
            for name, column in self._columns(part).items():
                seen = types.setdefault(name, set())
                if column.null_count < len(column):
                    if column.type == pa.string():
                        self._sample(name, column, COMPARED_CELLS_MAX // part.num_columns)
                    else:
                        seen.add(column.type)
                        self._measure(name, column)
            check_columns(table.path, len(types))
        if not types:
            raise malformed(table.path, "it is empty")
        text = find_columns(list(types), table.options.text, table.path)
        self.options = replace(table.options, text=(*text, *codes))
        settled = {column_key(name) for name in types if not must_be_clear(name)}
        self.notes = list(table.notes)
        self.readings = guess_types(
            self._samples,
            self.options,
            self._find,
            self.notes,
            settled,
            keeps_apart=table.keeps_apart,
        )
        """For each column that the file has as text: its notation, and a sample of its values."""
        for name, reading in self.readings.items():
            types[name].add(reading.notation.kind)
            self._measure(name, reading.values)
        self.types = {name: _common_type(seen) for name, seen in types.items()}
        """Null for a column without values."""
        self.codebooks = {
            name: book
            for name, book in table.codebooks.items()
            if self.types.get(name) == pa.string()
        }
        """Labels that are all numbers or dates are read as such, and have none."""
        rounded = [
            name for name in types if name in self._long and self.types[name] == pa.float64()
        ]
        self.long_integers = {name for name in self._long if is_number(self.types[name])} - {
            *rounded
        }
        """Columns of whole numbers that would lose digits as floats."""
        self.respelled = dict(self._find_merged())
        """Columns in which two cells such as 1.1 and 1.10 are one value, each with its note."""
        self.doubts = {name: f"{table.locate(0, name)}: {ROUNDED_NOTE}" for name in rounded}
        """For each column in which different values may have become one: its note."""
        self.doubts |= self.respelled
        self.notes += self.doubts.values()

    def parts(self, names: list[str]) -> Iterator[pa.Table]:
        return (self.convert(part, names) for part in self.source.read())

    def convert(self, part: pa.Table, names: list[str], coded: Collection[str] = ()) -> pa.Table:
        """Give columns of a part their types. coded: those that may come as dictionaries."""
        columns, gaps = self._columns(part), pa.chunked_array([pa.nulls(part.num_rows)])
        typed = {}
        for name in names:
            column = columns.get(name, gaps)
            if name in coded and column.type == pa.string():
                column = pa.chunked_array([column.combine_chunks().dictionary_encode("encode")])
            typed[name] = map_values(column, partial(self._typed, name))
        return pa.table(typed)

    def list_padded(self, name: str) -> list[str]:
        """List the numbers such as 1.10 in a column, unless it has too many values for codes."""
        if name not in self.readings:
            return []
        texts = bare_values(self._samples[name], self.options)
        distinct = pc.unique(_joined(texts, self._spellings.get(name, texts[:0]))).drop_null()
        if len(distinct) > _CODES_MAX:
            return []
        pointed = pc.replace_substring(distinct, ",", ".")
        return sorted(pointed.filter(pc.match_substring_regex(pointed, _PADDED)).to_pylist())

    def _find(self, row: int, name: str) -> str:
        return self.source.find(name, self._samples[name][row].as_py())

    def _columns(self, part: pa.Table) -> dict[str, pa.ChunkedArray]:
        return {
            name: plain_column(column, column_key(name) in self._texts, self.source.options)
            for name, column in zip(part.column_names, part.columns, strict=True)
        }

    def _measure(self, name: str, values: pa.ChunkedArray) -> None:
        if has_long_integers(values) or seems_rounded(values):
            self._long.add(name)

    def _find_merged(self) -> Iterator[tuple[str, str]]:
        for name, reading in self.readings.items():
            if not may_merge(self.types[name]):
                continue
            texts, values = self._samples[name], reading.values
            if name in self._spellings:
                texts = _joined(bare_values(texts, self.options), self._spellings[name])
                values = reading.notation.read(texts)
            if values is not None and (row := find_merged(texts, values)) is not None:
                yield name, f"{self.source.find(name, texts[row].as_py())}: {word_merged(name)}"

    def _sample(self, name: str, column: pa.ChunkedArray, compared_max: int) -> None:
        options = self.source.options
        texts = clean_texts(pa.chunked_array([pc.unique(column)]), options).drop_null()
        if pc.index(texts, "NA").as_py() >= 0:
            self.with_na.add(name)
        sample = self._samples.get(name, texts[:0])
        if name in self._guesses or len(bare_values(sample, options).drop_null()):
            texts = bare_values(texts, options).drop_null()
            notation = self._guesses.get(name) or self._guess(name, sample)
            while (values := notation.read(texts)) is None:
                sample = _joined(sample, texts.take([notation.first_misfit(texts)]))
                notation = self._guess(name, sample)
            self._guesses[name] = notation
            self._measure(name, values)
            known = self._spellings.get(name, texts[:0])
            if notation != TEXT and len(known) < compared_max:
                distinct = pc.unique(_joined(known, texts[:compared_max]))
                self._spellings[name] = pa.chunked_array([distinct])
            texts = texts.take(np.arange(0, len(texts), 1 + len(texts) // LATER_CELLS))
        self._samples[name] = _joined(sample, texts)

    def _guess(self, name: str, sample: pa.ChunkedArray) -> Notation:
        table, settled = self.source, [column_key(name)]
        readings = guess_types(
            {name: sample}, table.options, table.locate, [], settled, keeps_apart=table.keeps_apart
        )
        return readings[name].notation

    def _typed(self, name: str, column: pa.ChunkedArray) -> pa.ChunkedArray:
        kind = self.types[name]
        if column.null_count == len(column):
            return pa.chunked_array([pa.nulls(len(column), kind)])
        if column.type == pa.string():
            way = TEXT if kind == pa.string() else self.readings[name].notation
            column = map_distinct(
                column,
                lambda texts: read_column(name, texts, way, self.options, self.source.locate),
            )
        elif kind == pa.string():
            column = cell_texts(column)
        return column.cast(kind, safe=False)


def map_distinct(
    column: pa.ChunkedArray, convert: Callable[[pa.ChunkedArray], pa.ChunkedArray]
) -> pa.ChunkedArray:
    """Convert a column by its distinct values. `convert` gets each once, and no null."""
    coded = column.combine_chunks().dictionary_encode()
    return convert(pa.chunked_array([coded.dictionary])).take(coded.indices)


def map_values(
    column: pa.ChunkedArray, convert: Callable[[pa.ChunkedArray], pa.ChunkedArray]
) -> pa.ChunkedArray:
    """Convert a column, or only its dictionary if it has one."""
    if not pa.types.is_dictionary(column.type):
        return convert(column)
    chunks = []
    for chunk in column.chunks:
        values = convert(pa.chunked_array([chunk.dictionary])).combine_chunks()
        chunks.append(pa.DictionaryArray.from_arrays(chunk.indices, values, safe=False))
    return pa.chunked_array(chunks)


def _joined(first: pa.ChunkedArray, second: pa.ChunkedArray) -> pa.ChunkedArray:
    return pa.chunked_array(
        [pa.chunked_array([*first.chunks, *second.chunks], pa.string()).combine_chunks()]
    )


def _common_type(types: set[pa.DataType]) -> pa.DataType:
    """Only JSON has several types in a column."""
    if len(types) < 2:
        return next(iter(types), pa.null())
    return pa.float64() if types == {pa.int64(), pa.float64()} else pa.string()


def _csv_parts(records: LineFile[CsvFormat]) -> Iterator[pa.Table]:
    for start, end in records.ranges():
        with records.placing(start):
            yield records.form.parse(records.read(start, end))


def _json_parts(
    records: LineFile[JsonLines], options: TableOptions, keeps_apart: bool
) -> Iterator[pa.Table]:
    for start, end in records.ranges():
        yield parse_json(records, start, records.read(start, end), options, keeps_apart)


def _named(table: UntypedTable) -> Iterator[pa.Table]:
    for part in table.read():
        yield part.rename_columns(name_columns(table.path, part.column_names, table.options.names))


def _rows_of_values(table: UntypedTable) -> Iterator[pa.Table]:
    header: list[pa.Table] = []
    for part in table.read():
        # The header of an appended file gives the order of columns in the following parts, too.
        cells = pa.concat_tables([*header, part])
        header = [cells.take([row]) for row, _ in list(find_headers(cells))[-1:]]
        cells, is_kept = only_values(cells)
        yield (cells := cells if is_kept.all() else cells.filter(is_kept))
    if table.options.skip_footer is None:
        check_total(cells, lambda *_: f"{table.path}, last row")

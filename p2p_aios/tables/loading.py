"""Brings all cells of a file into memory, as the file has them, each row with its line."""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from pathlib import Path

import numpy as np
import pyarrow as pa

from p2p_aios.codec.cid import format_cid, matches
from p2p_aios.documents import FileMalformed
from p2p_aios.errors import Invalid
from p2p_aios.tables.archive import read_arrays
from p2p_aios.tables.codebooks import Codebooks
from p2p_aios.tables.csv_format import CsvFormat, Positions
from p2p_aios.tables.dataset import CHUNKS, SUFFIX, DataChunk, damaged, read_manifest
from p2p_aios.tables.faults import ambiguous, check_columns, check_loaded, malformed, unfit_value
from p2p_aios.tables.formats import FILE_NUMBER, READSTAT_FORMATS
from p2p_aios.tables.json_format import (
    JsonLines,
    JsonMisfit,
    find_long_integers,
    find_rounded,
    spell_records,
)
from p2p_aios.tables.lines import LineFile, open_csv, open_json
from p2p_aios.tables.names import default_name, listed
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.parquet import ParquetParts
from p2p_aios.tables.unpacking import PlainFile, count_lines


@dataclass(frozen=True, slots=True)
class TableCells:
    """A table whose columns of text have no types yet."""

    table: pa.Table
    lines: Positions | None = None
    """Of each row, from 1. None: the rows are counted."""
    unit: str = "row"
    separator: str = ""
    """Of CSV."""
    is_written: bool = False
    """Whether all cells are text because the format has no types, or none that can be trusted."""
    key: tuple[str, ...] = ()
    """Columns that only identify a row."""
    unquoted: pa.Table | None = None
    """If JSON was read strictly: for each cell, whether it was no text in the file."""
    codebooks: Codebooks = field(default_factory=dict)


def load_cells(
    file: PlainFile,
    form: str,
    options: TableOptions,
    notes: list[str],
    *,
    is_strict: bool = False,
    keeps_serials: bool = False,
    keeps_apart: bool = True,
    keeps_rows: bool = False,
) -> TableCells:
    """form: the format. is_strict: no row decides the layout, or the type of another's cell.

    keeps_serials: the date serials of a workbook stay numbers.
    keeps_apart: False gives the cells of release 0.13.1, for work that began there. It makes one
    value of codes with the same label, rounds long integers, and takes `,-,-,,` for values.
    keeps_rows: as in `CsvFormat`.
    Raises as `reader.load_table`.
    """
    if form == "parquet":
        return TableCells(ParquetParts(file).load())
    if form == "npz":
        return TableCells(_load_arrays(file))
    if form == "excel":
        from p2p_aios.tables.workbook import read_sheet

        sheet = read_sheet(
            file,
            options,
            notes,
            is_strict=is_strict,
            keeps_serials=keeps_serials,
            keeps_apart=keeps_apart,
        )
        return TableCells(*sheet, is_written=True)
    if form in READSTAT_FORMATS:
        from p2p_aios.tables.readstat import read_labelled

        table, codebooks = read_labelled(
            file, form, options, notes, is_strict=is_strict, keeps_apart=keeps_apart
        )
        return TableCells(table, codebooks=codebooks)
    check_loaded(file.path, 0, 0, file.size)
    if form == "jsonl":
        records = open_json(file, options, None if is_strict or options.exact else notes)
        if is_strict:
            return _load_json_strictly(records)
        # Digits are lost in a float before its column could become text.
        text = frozenset(options.text if options.exact else ())
        return _load_json(replace(records, form=JsonLines(text)), options, keeps_apart)
    rows = open_csv(
        file, options, notes, is_strict=is_strict, keeps_apart=keeps_apart, keeps_rows=keeps_rows
    )
    return _load_csv(rows)


def _load_csv(records: LineFile[CsvFormat]) -> TableCells:
    parts, lines = [], []
    line, rows = records.file.line_at(records.start), 0
    for start, end in records.ranges():
        data = records.read(start, end)
        with records.placing(start):
            parts.append(records.form.parse(data))
        count, passed = parts[-1].num_rows, count_lines(data)
        is_plain = count == passed and data.endswith(b"\n")
        lines.append(line + (np.arange(count) if is_plain else records.form.lines_of(data)))
        line, rows = line + passed, rows + count
        check_loaded(records.file.path, rows, len(records.form.names))
    table = pa.concat_tables(parts)
    return TableCells(table, np.concatenate(lines), "line", records.form.separator, is_written=True)


def _load_json(
    records: LineFile[JsonLines], options: TableOptions, keeps_apart: bool
) -> TableCells:
    """A column whose values have several types becomes text."""
    while True:
        parts, lines = [], []
        line, rows = records.file.line_at(records.start), 0
        kinds: dict[str, set[pa.DataType]] = {}
        for start, end in records.ranges():
            data = records.read(start, end)
            parts.append(parse_json(records, start, data, options, keeps_apart))
            lines.append(line + records.form.lines_of(data))
            if len(lines[-1]) != parts[-1].num_rows:
                raise malformed(records.file.path, "each line must be one JSON object")
            line, rows = line + count_lines(data), rows + parts[-1].num_rows
            for head in parts[-1].schema:
                kinds.setdefault(head.name, set()).add(head.type)
            check_loaded(records.file.path, rows, len(kinds))
        joinable = set() if options.exact else {pa.null(), pa.int64(), pa.float64()}
        mixed = {
            name
            for name, types in kinds.items()
            if len(types - {pa.null()}) > 1 and not types <= joinable
        }
        if not mixed:
            floats = {name for name, types in kinds.items() if pa.float64() in types}
            widened = [_as_floats(part, floats) for part in parts]
            table = pa.concat_tables(widened, promote_options="default")
            return TableCells(table, np.concatenate(lines), "line")
        records = replace(records, form=JsonLines(records.form.text | mixed))


def _load_json_strictly(records: LineFile[JsonLines]) -> TableCells:
    texts, marks, lines = [], [], []
    line, rows = records.file.line_at(records.start), 0
    names: dict[str, None] = {}
    for start, end in records.ranges():
        data = records.read(start, end)
        with records.placing(start):
            spelled = list(spell_records(data))
        names |= {name: None for row, _ in spelled for name in row}
        lines.append(line + records.form.lines_of(data))
        line, rows = line + count_lines(data), rows + len(spelled)
        check_columns(records.file.path, len(names))
        check_loaded(records.file.path, rows, len(names))
        texts.append(pa.array([row for row, _ in spelled], _record_of(names, pa.string())))
        marks.append(pa.array([row for _, row in spelled], _record_of(names, pa.bool_())))
    table, unquoted = (
        pa.concat_tables(map(pa.Table.from_struct_array, parts), promote_options="default")
        for parts in (texts, marks)
    )
    return TableCells(table, np.concatenate(lines), "line", unquoted=unquoted)


def _record_of(names: Iterable[str], kind: pa.DataType) -> pa.DataType:
    return pa.struct([(name, kind) for name in names])


def _as_floats(table: pa.Table, names: set[str]) -> pa.Table:
    fields = (head.with_type(pa.float64()) if head.name in names else head for head in table.schema)
    return table.cast(pa.schema(fields), safe=False)


def parse_json(
    records: LineFile[JsonLines], start: int, data: bytes, options: TableOptions, keeps_apart: bool
) -> pa.Table:
    form = records.form
    with records.placing(start):
        while True:
            try:
                table = form.parse(data)
                as_text = set(find_rounded(table, data)) if options.exact else set()
                if keeps_apart and not options.exact:
                    as_text = find_long_integers(table, data)
            except JsonMisfit as misfit:
                if misfit.column in form.text:
                    where = records.locate(start, data, misfit.row, misfit.column)
                    raise unfit_value(where, misfit.column) from None
                as_text = {misfit.column}
            if not as_text:
                return table
            form = JsonLines(form.text | as_text)


def _load_arrays(file: PlainFile) -> pa.Table:
    """The columns of `x` have no names. `y` is the last column, if it is there."""
    try:
        arrays = read_arrays(file.location, ("x",), ("y",))
    except FileMalformed as fault:
        raise malformed(file.path, str(fault)) from None
    x = arrays.pop("x")
    if x.ndim != 2 or any(y.shape != x.shape[:1] for y in arrays.values()):
        raise malformed(file.path, "x must be rows × columns, and y one value for each row")
    check_columns(file.path, x.shape[1])
    columns = {default_name(number): column for number, column in enumerate(x.T)} | arrays
    return pa.table({name: _native(column) for name, column in columns.items()})


def _native(column: np.ndarray) -> np.ndarray:
    """Arrow knows one byte order, and computes only with floats of 32 and 64 bits."""
    is_odd = column.dtype.kind == "f" and column.itemsize not in (4, 8)
    return column.astype(np.float64 if is_odd else column.dtype.newbyteorder("="))


def load_dataset(folder: Path, name: str) -> TableCells:
    """A table of a dataset. Its chunks are joined by the names of their columns.

    Raises Invalid: `dataset_missing`, `chunk_missing`, `data_file_ambiguous`;
    Corrupt(`dataset_damaged`).
    """
    tables = read_manifest(folder).tables
    chosen = [table for table in tables if name in ("", table.name, table.title)]
    if len(chosen) != 1:
        known = listed([table.title for table in tables])
        raise ambiguous(folder, f"choose one of its tables with --sheet: {known}")
    names = [column.name for column in chosen[0].columns]
    check_loaded(folder, chosen[0].rows, len(names), chosen[0].bytes)
    parts = [_load_chunk(folder, chunk) for chunk in chosen[0].chunks]
    empty = pa.schema([(column, pa.string()) for column in names]).empty_table()
    try:
        table = pa.concat_tables([part.select(names) for part in parts] or [empty])
    except KeyError, pa.ArrowInvalid:
        table = None
    if table is None or table.num_rows != chosen[0].rows:
        raise damaged(folder, "its chunks are not what the manifest says")
    columns = [
        values.cast(pa.string()).cast(pa.float64()) if column.origin == FILE_NUMBER else values
        for column, values in zip(chosen[0].columns, table.columns, strict=True)
    ]
    heads = [
        head.with_type(values.type) for head, values in zip(table.schema, columns, strict=True)
    ]
    return TableCells(pa.table(columns, schema=pa.schema(heads)), key=chosen[0].key)


def _load_chunk(folder: Path, chunk: DataChunk) -> pa.Table:
    path = folder / CHUNKS / f"{format_cid(chunk.cid)}{SUFFIX}"
    if not path.is_file():
        raise Invalid(
            "chunk_missing",
            f"{folder} lacks a chunk: if it is on the storage network, use `aios pump out` first",
        )
    if not matches(chunk.cid, path.read_bytes()):
        raise damaged(path, "it is not the chunk that the manifest names")
    return ParquetParts(PlainFile(path, path)).load()

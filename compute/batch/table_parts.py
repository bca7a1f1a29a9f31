"""A table in parts, with the rows of `load_table`. But a broken line is a row, too, not a fault."""

import json
from codecs import BOM_UTF8
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

import numpy as np
import pyarrow as pa

from compute.batch.broken_texts import BROKEN_TEXTS, mark_broken_texts, mend_line, with_marks
from compute.batch.progress import tell_share
from p2p_aios.system.steady import watch_file
from p2p_aios.tables.codebooks import merge_unknown
from p2p_aios.tables.csv_format import CsvFormat
from p2p_aios.tables.faults import UNPACKED_BYTES_MAX, TableFault
from p2p_aios.tables.json_format import JsonLines, spell_records
from p2p_aios.tables.layout import name_columns
from p2p_aios.tables.lines import LineFile, open_csv, open_json
from p2p_aios.tables.loading import load_cells, load_dataset, parse_json
from p2p_aios.tables.names import default_name
from p2p_aios.tables.opening import open_file
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.parquet import ParquetParts
from p2p_aios.tables.reader import TablePurpose
from p2p_aios.tables.rows import check_total, clear_rows, find_headers, only_values, until_last
from p2p_aios.tables.scanning import UntypedTable
from p2p_aios.tables.times import with_periods
from p2p_aios.tables.unpacking import PlainFile

BROKEN: Final = ""
"""An added column, which is true in broken rows. No column of a file has this name."""
EMPTY: Final = " empty row"
"""An added column, which is true in the rows without values that `keeps_rows` leaves in their
places. Only parts with such a row have it."""
MARKS: Final = (BROKEN, BROKEN_TEXTS, EMPTY)
GAP_ROWS_MAX: Final = 1 << 16
_LEFT_OUT: Final = "rows whose cells are all empty, or repeat the header, get no result"
_MarkedParts = Iterator[tuple[pa.Table, list[int]]]
"""Each with the places of its broken rows, which are empty."""


@contextmanager
def open_plain(path: Path, options: TableOptions) -> Iterator[tuple[PlainFile, str]]:
    """Open a file for one reading, as `open_file` does."""
    with watch_file(path):
        opened = open_file(path, options, UNPACKED_BYTES_MAX)
        with closing(opened[0]):
            yield opened


@contextmanager
def open_marked(
    path: Path,
    options: TableOptions,
    notes: list[str],
    purpose: TablePurpose,
    *,
    keeps_first: bool = False,
    keeps_last: bool = False,
) -> Iterator[UntypedTable]:
    """Open a table, and mark its broken lines. Only CSV, JSON and Parquet are read in parts.

    keeps_first, keeps_last: for a shard amid others. The first row of CSV is never one of units,
    and empty rows at its end are not at the end of the table.
    Raises as `load_table`.
    """
    keeps_apart = purpose.keeps_apart

    def table(
        read: Callable[[], _MarkedParts], is_written: bool = False, separator: str = ""
    ) -> UntypedTable:
        written_rows = partial(_written_rows, purpose.keeps_rows, keeps_last, notes)
        rows = written_rows if is_written else _typed_rows
        own = replace(options, separator=separator)
        return UntypedTable(
            path,
            lambda: rows(path, options, read()),
            own,
            None,
            is_written,
            keeps_apart=keeps_apart,
        )

    if path.is_dir():
        whole = load_dataset(path, options.sheet).table
        yield table(lambda: iter([(with_periods(whole) if purpose.reads_types else whole, [])]))
        return
    with open_plain(path, options) as (file, form):
        if form == "csv":
            records = open_csv(
                file,
                options,
                notes,
                is_strict=keeps_first,
                keeps_apart=keeps_apart,
                keeps_rows=purpose.keeps_rows,
            )
            written = table(partial(_mend_csv, records), True, records.form.separator)
            # A column without a name counts only if it has a value.
            names = records.form.names
            are_named = all(name != default_name(number) for number, name in enumerate(names))
            yield replace(written, names=names) if are_named else written
        elif form == "jsonl":
            read = partial(_read_json, path, open_json(file, options, notes), options, purpose)
            yield UntypedTable(path, read, replace(options, separator=""), keeps_apart=keeps_apart)
        elif form == "parquet":
            read = partial(_read_parquet, path, file, options, purpose)
            yield UntypedTable(path, read, replace(options, separator=""), keeps_apart=keeps_apart)
        else:
            # A batch of 0.13.0 goes on and verifies only if its file gives the same rows.
            cells = load_cells(
                file, form, options, notes, keeps_serials=True, keeps_apart=keeps_apart
            )
            whole = merge_unknown(cells.table, cells.codebooks, purpose.levels, notes)
            yield table(lambda: iter([(whole, [])]), cells.is_written)


def _mend_csv(records: LineFile[CsvFormat]) -> _MarkedParts:
    """A stray quote stays a fault of the file: after it, nobody knows where rows begin."""
    form = records.form
    width, mark = len(form.names), form.separator.encode()
    for start, end in records.ranges():
        data = records.read(start, end)
        lines: list[bytes] = []
        broken = []
        with records.placing(start):
            try:
                part = form.parse(data)
            except TableFault:
                starts, widths = form.survey(data := form.checked(data))
                for low, high, cells in zip(starts[:-1], starts[1:], widths, strict=True):
                    if cells == width:
                        lines.append(data[low:high])
                    elif data[low:high].strip(b" \t\r\n\x1a" + mark):
                        broken.append(len(lines))
                        lines.append(b" " + mark * (width - 1) + b"\n")
                    elif form.keeps_rows and cells > 1:
                        lines.append(form.empty_row)
                part = form.parse(b"".join(lines))
        yield part, broken
        tell_share(end / max(1, records.end))


def _read_json(
    path: Path, records: LineFile[JsonLines], options: TableOptions, purpose: TablePurpose
) -> Iterator[pa.Table]:
    """Without `reads_types`, a broken text counts as a broken line, as in release 0.14.0."""
    for start, end in records.ranges():
        lines = [*filter(bytes.strip, records.read(start, end).splitlines())]
        mended = [mend_line(line) if purpose.reads_types else (line, []) for line in lines]
        lines, keys = [line for line, _ in mended], [own for _, own in mended]
        broken = [row for row, line in enumerate(lines) if not _is_object(line)]
        for row in broken:
            lines[row] = b"{}"
        part = parse_json(records, start, b"\n".join(lines), options, purpose.keeps_apart)
        marked = next(_typed_rows(path, options, iter([(part, broken)])))
        yield with_marks(marked, keys) if any(keys) else marked
        tell_share(end / max(1, records.end))


def mark_typed(
    path: Path, options: TableOptions, purpose: TablePurpose, part: pa.Table
) -> pa.Table:
    """Name and validate a part of Parquet or Arrow. Raises ArrowInvalid if it is damaged."""
    part = with_periods(part) if purpose.reads_types else part
    return mark_broken_texts(next(_typed_rows(path, options, iter([(part, [])]))))


def _read_parquet(
    path: Path, file: PlainFile, options: TableOptions, purpose: TablePurpose
) -> Iterator[pa.Table]:
    parquet, done = ParquetParts(file), 0
    for part in parquet.stream(partial(mark_typed, path, options, purpose)):
        yield part
        done += len(part)
        tell_share(done / max(1, parquet.rows))


def _is_object(line: bytes) -> bool:
    try:
        next(spell_records(line))
        if b"\\ud" in line.lower():  # Half a surrogate pair is JSON, but no text.
            json.dumps(json.loads(line), ensure_ascii=False).encode()
    except TableFault, UnicodeError:
        return False
    return not line.startswith(BOM_UTF8)


def _typed_rows(path: Path, options: TableOptions, parts: _MarkedParts) -> Iterator[pa.Table]:
    for part, broken in parts:
        names = name_columns(path, part.column_names, options.names)
        yield pa.table([*part.columns, np.isin(np.arange(len(part)), broken)], [*names, BROKEN])


def _written_rows(
    keeps_rows: bool,
    keeps_last: bool,
    notes: list[str],
    path: Path,
    options: TableOptions,
    parts: _MarkedParts,
) -> Iterator[pa.Table]:
    header: list[pa.Table] = []
    gaps = rows_before = left_out = first_left_out = 0
    for part, broken in parts:
        cells = pa.concat_tables([*header, part])
        first, header = len(header), [cells.take([row]) for row, _ in [*find_headers(cells)][-1:]]
        cells, is_filled = only_values(cells)
        cells, is_filled = cells[first:], is_filled[first:]
        is_broken = np.isin(np.arange(len(part)), broken)
        if is_single := part.num_columns == 1:
            is_filled = cells[0].is_valid().to_numpy()
        is_kept = has_content = is_filled | is_broken
        if is_single or keeps_rows:
            # An empty row counts only if a value follows, perhaps in a later part.
            is_kept = until_last(has_content) | keeps_last
            while gaps and is_kept.any():
                gaps -= (rows := min(gaps, GAP_ROWS_MAX))
                gap = pa.table({BROKEN: np.zeros(rows, np.bool_)})
                yield gap if is_single else gap.append_column(EMPTY, [np.ones(rows, np.bool_)])
            gaps += int((~is_kept).sum())
        elif len(lost := np.flatnonzero(~is_kept)):
            first_left_out = first_left_out if left_out else rows_before + int(lost[0])
            left_out += len(lost)
        rows_before += len(part)
        if not is_single and (is_kept & ~has_content).any():
            marked = clear_rows(cells, has_content).append_column(EMPTY, [~has_content])
        else:
            marked = cells
        marked = marked.append_column(BROKEN, [is_broken])
        yield marked if is_kept.all() else marked.filter(is_kept)
    note = f"{path}, {left_out:,} left out (first in row {first_left_out + 1:,}): {_LEFT_OUT}"
    if left_out and note not in notes:
        notes.append(note)
    if options.skip_footer is None:
        summed = cells.filter(is_kept if is_single else is_filled)
        check_total(summed, lambda *_: f"{path}, last row")

"""Reads a sheet of Excel or LibreOffice as columns of text, which get types as those of CSV."""

import re
import zipfile
import zlib
from datetime import datetime, time
from itertools import islice
from typing import Any, Final

import numpy as np
import pyarrow as pa
from python_calamine import CalamineError, CalamineWorkbook, SheetTypeEnum, SheetVisibleEnum

from p2p_aios.errors import Invalid
from p2p_aios.tables.csv_format import Positions
from p2p_aios.tables.faults import ambiguous, malformed, too_large
from p2p_aios.tables.layout import HEAD_ROWS, HeadRow, find_layout
from p2p_aios.tables.names import column_key, listed, quoted
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.serials import convert_serials, find_epoch
from p2p_aios.tables.unpacking import PlainFile
from p2p_aios.tables.workbook_trial import try_workbook

SHEET_CELLS_MAX: Final = 20_000_000
"""From the first cell to the last one. The library keeps also the empty ones in memory."""
WORKBOOK_BYTES_MAX: Final = 1 << 30
"""Unpacked."""
BATCH_ROWS: Final = 4096
_DAMAGE: Final = (
    CalamineError,
    zipfile.BadZipFile,
    zlib.error,
    RuntimeError,
    EOFError,
    UnicodeError,
)
_SHRINK: Final = "delete those outside the table, or save it as CSV"
_DIMENSION: Final = re.compile(rb'<(?:\w+:)?dimension ref="[A-Z]+\d+:([A-Z]{1,3})(\d{1,9})"')


def read_sheet(
    file: PlainFile,
    options: TableOptions,
    notes: list[str],
    *,
    is_strict: bool = False,
    keeps_serials: bool = False,
    keeps_apart: bool = True,
) -> tuple[pa.Table, Positions]:
    """The cells below the header, and the number of each row in the sheet.

    Raises Invalid: `data_file_malformed`, `data_file_ambiguous`, `data_file_too_large`.
    """
    try:
        _check_size(file)
        _check_on_trial(file)
        with file.location.open("rb") as opened, CalamineWorkbook.from_filelike(opened) as book:
            sheet = _choose_sheet(file, book, options.sheet, notes)
        epoch = None if keeps_serials or is_strict or options.exact else find_epoch(file)
    except _DAMAGE as error:
        if "Cell limit exceeded" in str(error):  # The library's own limit is above ours.
            raise _too_many_cells(file) from None
        raise malformed(file.path, "the workbook is damaged, or has a password") from None
    mark = options.decimal or "."
    # The library gives the empty rows above the first cell, but not the empty columns before it.
    skipped = max(options.skip_rows or 0, sheet.start[0])
    end = max(skipped, sheet.start[0] + sheet.height - (options.skip_footer or 0))
    rows = (
        [_written(cell, mark) for cell in row] for row in islice(sheet.iter_rows(), skipped, end)
    )
    batch = list(islice(rows, HEAD_ROWS))
    head = [
        HeadRow(number, [(cell or "").strip() for cell in row])
        for number, row in enumerate(batch, skipped + 1)
    ]
    layout = find_layout(
        file.path, head, options, notes, "row", is_strict=is_strict, keeps_apart=keeps_apart
    )
    parts = [_table(batch[layout.first :], layout.names)]
    while batch := list(islice(rows, BATCH_ROWS)):
        parts.append(_table(batch, layout.names))
    cells = pa.concat_tables(parts)
    if epoch is not None:
        cells = _with_dates(file, cells, epoch, options, notes)
    return cells, np.arange(cells.num_rows) + skipped + layout.first + 1


def _with_dates(
    file: PlainFile, cells: pa.Table, epoch: datetime, options: TableOptions, notes: list[str]
) -> pa.Table:
    """Convert the date serials in columns that also have real dates."""
    kept, converted = set(map(column_key, options.text)), {}
    for name in (name for name in cells.column_names if column_key(name) not in kept):
        if (dates := convert_serials(name, cells[name], epoch, options.missing)) is not None:
            converted[name] = dates
    if converted:
        notes.append(f"{file.path}: in {listed([*converted])}, date serials are read as dates")
    return pa.table({name: converted.get(name, cells[name]) for name in cells.column_names})


def _table(rows: list[list[str | None]], names: tuple[str, ...]) -> pa.Table:
    columns = zip(*rows, strict=True) if rows else [()] * len(names)
    return pa.table([pa.array(column, pa.string()) for column in columns], names)


def _written(cell: Any, mark: str) -> str | None:
    if isinstance(cell, float):
        is_whole = cell.is_integer() and abs(cell) < 1e15
        return str(int(cell)) if is_whole else f"{cell!r}".replace(".", mark)
    if isinstance(cell, datetime | time):
        return cell.isoformat()
    return str(cell) or None


def _choose_sheet(file: PlainFile, book: CalamineWorkbook, wanted: str, notes: list[str]) -> Any:
    """The sheet with this name, or the only visible one with a table. Remarks have one column."""
    sheets = [sheet for sheet in book.sheets_metadata if sheet.typ == SheetTypeEnum.WorkSheet]
    if wanted and wanted != str(file.name):
        names = [sheet.name for sheet in sheets if column_key(sheet.name) == column_key(wanted)]
    else:
        names = [sheet.name for sheet in sheets if sheet.visible == SheetVisibleEnum.Visible]
    loaded = (book.get_sheet_by_name(name, load_merged_cells=False) for name in names)
    filled = [sheet for sheet in loaded if sheet.start is not None]
    tables = [sheet for sheet in filled if sheet.width > 1] or filled
    if len(tables) > 1 or not names:
        known = listed([sheet.name for sheet in sheets])
        raise ambiguous(file.path, f"choose one of its sheets with --sheet: {known}")
    if not tables:
        raise malformed(file.path, "it is empty")
    if len(filled) > 1:
        notes.append(f"{file.path}: the sheet {quoted(tables[0].name)} is read; see --sheet")
    return tables[0]


def _check_size(file: PlainFile) -> None:
    """By what the workbook says of itself: the trial could only tell that memory ran out."""
    if not zipfile.is_zipfile(file.location):
        return
    with zipfile.ZipFile(file.location) as archive:
        if sum(member.file_size for member in archive.infolist()) > WORKBOOK_BYTES_MAX:
            raise too_large(file.path, "unpacked, it is larger than 1 GiB: save the sheet as CSV")
        for name in archive.namelist():
            if not name.startswith("xl/worksheets/"):
                continue
            with archive.open(name) as member:
                corner = _DIMENSION.search(member.read(4096))
            letters, rows = corner.groups() if corner else (b"", b"0")
            columns = sum((letter - 64) * 26**power for power, letter in enumerate(letters[::-1]))
            if columns * int(rows) > SHEET_CELLS_MAX:
                raise too_large(
                    file.path,
                    f"a sheet reaches to {letters.decode()}{rows.decode()}, which is more than "
                    f"{SHEET_CELLS_MAX:,} cells: {_SHRINK}",
                )


def _check_on_trial(file: PlainFile) -> None:
    """By its real cells, because a workbook may understate its size."""
    cells = try_workbook(file.location)
    if cells is None:
        why = "the workbook is damaged, has a password, or needs too much memory: save it as CSV"
        raise malformed(file.path, why)
    if cells > SHEET_CELLS_MAX:
        raise _too_many_cells(file)


def _too_many_cells(file: PlainFile) -> Invalid:
    return too_large(file.path, f"a sheet has more than {SHEET_CELLS_MAX:,} cells: {_SHRINK}")

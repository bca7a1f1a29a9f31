"""Reads the tables of a task with a guarantee, where no row may change how another is read.

The usual reader lets all cells of a column decide what a comma or 01/02/2024 means. Here, only the
public table and the user's options decide that.
"""

import os
from contextlib import suppress
from dataclasses import replace
from itertools import product
from pathlib import Path
from typing import Any

from compute.contributor.data.file_rows import (
    CellSpelling,
    WrittenTable,
    as_written,
    holds_dates,
    load_strictly,
)
from compute.contributor.data.tables import TableUse
from compute.export.model import as_table
from compute.planning.tables import load_rows
from p2p_aios.errors import Invalid
from p2p_aios.tables.loading import TableCells
from p2p_aios.tables.names import column_key, listed
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import LoadedTable


def find_notation(public: Any, options: TableOptions) -> CellSpelling:
    """The decimal mark, the order of dates and the columns of dates of the public table."""
    typed = load_rows(public, options, "the test table")
    written = _load_cells(public, options, "the test table")
    dates = frozenset(column_key(own.name) for own in typed.table.schema if holds_dates(own.type))
    marks = [options.decimal] if options.decimal else ["", ",", "."]
    orders = [None, True, False] if options.day_first is None else [options.day_first]
    ways = [CellSpelling(*way, dates, is_for_notations=True) for way in product(marks, orders)]
    return next((way for way in ways if not written.spelled(way).find_misread(typed)), ways[0])


def load_written(
    notation: CellSpelling, rows: Any, options: TableOptions, name: str
) -> LoadedTable:
    """As `load_rows`, but with all rows, and each cell read by itself in this notation."""
    written = _load_cells(rows, options, name).spelled(notation)
    loaded, notes = written.loaded, written.loaded.notes
    with suppress(Invalid):  # The usual reading only gives advice.
        if names := written.find_misread(load_rows(rows, options, name)):
            notes += (
                f"{loaded.path}: numbers or dates in {listed(names)} are written otherwise than in "
                "the test table, so they are misread: with --epsilon, save all tables in the same "
                "way",
            )
    return replace(loaded, table=written.select(loaded.table.column_names), notes=notes)


def _load_cells(rows: Any, options: TableOptions, name: str) -> WrittenTable:
    if isinstance(rows, str | os.PathLike):
        return load_strictly(Path(rows), TableUse(), options)
    return as_written(Path(name), TableCells(as_table(rows)), TableUse(), options)

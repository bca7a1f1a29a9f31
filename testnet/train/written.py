"""Reads the tables of a task with a guarantee, where no row may change how another is read.

The usual reader lets all cells of a column decide what a comma or 01/02/2024 means. Here, only the
public table and the user's options decide that.
"""

import os
from dataclasses import replace
from itertools import product
from pathlib import Path
from typing import Any

from compute.contributor.data.file_rows import WrittenTable, as_written, load_file
from compute.contributor.data.tables import TableUse
from compute.export.model import as_table
from compute.planning.tables import load_rows
from p2p_aios.errors import Invalid
from p2p_aios.tables.loading import TableCells
from p2p_aios.tables.names import listed
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import LoadedTable


def find_notation(public: Any, options: TableOptions) -> TableOptions:
    """The options, with the decimal mark and the order of dates that the public table needs."""
    typed, written = _load_both(public, options, "the test table")
    marks = [options.decimal] if options.decimal else ["", ",", "."]
    orders = [None, True, False] if options.day_first is None else [options.day_first]
    for mark, order in product(marks, orders):
        tried = replace(options, decimal=mark, day_first=order)
        if not _in_notation(written, tried).find_misread(typed):
            return tried
    return options


def load_written(
    notation: TableOptions, rows: Any, options: TableOptions, name: str
) -> LoadedTable:
    """As `load_rows`, but with all rows, and each cell read by itself in this notation."""
    try:
        typed, written = _load_both(rows, options, name)
    except Invalid:  # The table alone may leave open what the public one decides.
        typed, written = _load_both(rows, notation, name)
    written, notes = _in_notation(written, notation), typed.notes
    if names := written.find_misread(typed):
        notes += (
            f"{typed.path}: numbers or dates in {listed(names)} are written otherwise than in the "
            "test table, so they are misread: with --epsilon, save all tables in the same way",
        )
    table = written.select(written.loaded.table.column_names)
    return replace(written.loaded, table=table, notes=notes, key=typed.key)


def _load_both(rows: Any, options: TableOptions, name: str) -> tuple[LoadedTable, WrittenTable]:
    if isinstance(rows, str | os.PathLike):
        typed, _, written = load_file(Path(rows), TableUse(), options)
        return typed, written
    typed = load_rows(rows, options, name)
    return typed, as_written(typed, TableCells(as_table(rows)), (), options)


def _in_notation(written: WrittenTable, notation: TableOptions) -> WrittenTable:
    options = replace(written.options, decimal=notation.decimal, day_first=notation.day_first)
    return replace(written, options=options)

"""Reads the tables of a task with a guarantee, where no row may change how another is read.

The usual reader lets all cells of a column decide what a comma or 01/02/2024 means. Here, only the
public table and the user's options decide that.
"""

import os
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import replace
from itertools import product
from pathlib import Path
from typing import Any

from compute.contributor.data.file_rows import CellSpelling, WrittenTable, as_written, holds_dates
from compute.contributor.data.tables import TableUse
from compute.export.api import as_table
from p2p_aios.errors import Invalid
from p2p_aios.system.steady import watch_file
from p2p_aios.tables.faults import LOADED_BYTES_MAX
from p2p_aios.tables.habits import find_kept
from p2p_aios.tables.loading import TableCells, load_cells
from p2p_aios.tables.names import column_key, listed
from p2p_aios.tables.opening import open_file
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import LoadedTable, TablePurpose, type_cells


def read_strictly(
    sources: Mapping[str, Any], options: TableOptions, purpose: TablePurpose
) -> tuple[list[LoadedTable], list[LoadedTable]]:
    """The tables in the notation of the last, which is public, and each in its own notation: a copy
    is still one when it is saved with decimal commas."""
    *sites, last = sources.items()
    written, public = _read_both(*last, options, purpose)
    if isinstance(public, Invalid):
        raise public
    texts, codes = purpose.texts, purpose.codes | find_kept([public.table])
    spelling = _find_spelling(written, public, options)
    spelling = replace(spelling, is_for_notations=not texts, texts=texts, codes=codes)
    tables, compared = [], []
    for name, rows in sites:
        written, usual = _read_both(name, rows, options, purpose)
        written, loaded, notes = written.spelled(spelling), written.loaded, written.loaded.notes
        if isinstance(usual, LoadedTable) and (names := written.find_misread(usual)):
            notes += (
                f"{loaded.path}: numbers or dates in {listed(names)} are written otherwise than in "
                "the test table, so they are misread: with --epsilon, save all tables in the same "
                "way",
            )
        tables.append(replace(loaded, table=written.select(loaded.table.column_names), notes=notes))
        compared.append(usual if isinstance(usual, LoadedTable) else tables[-1])
    return [*tables, public], [*compared, public]


def _find_spelling(
    written: WrittenTable, typed: LoadedTable, options: TableOptions
) -> CellSpelling:
    """The decimal mark, the order of dates and the columns of dates of the public table."""
    dates = frozenset(column_key(own.name) for own in typed.table.schema if holds_dates(own.type))
    marks = [options.decimal] if options.decimal else ["", ",", "."]
    orders = [None, True, False] if options.day_first is None else [options.day_first]
    ways = [CellSpelling(*way, dates, is_for_notations=True) for way in product(marks, orders)]
    return next((way for way in ways if not written.spelled(way).find_misread(typed)), ways[0])


def _read_both(
    name: str, rows: Any, options: TableOptions, purpose: TablePurpose
) -> tuple[WrittenTable, LoadedTable | Invalid]:
    """The strict and the usual reading of one open file. They can differ in their rows."""
    notes: list[str] = []
    with ExitStack() as stack:
        if isinstance(rows, str | os.PathLike):
            stack.enter_context(watch_file(path := Path(rows)))
            file, form = open_file(path, options, LOADED_BYTES_MAX)
            stack.callback(file.close)
            cells = load_cells(file, form, options, strict_notes := [*notes], is_strict=True)
        else:
            path, file, strict_notes, cells = Path(name), None, [], TableCells(as_table(rows))
        written = as_written(path, cells, TableUse(), options, strict_notes)
        try:
            cells = cells if file is None else load_cells(file, form, options, notes)
            return written, type_cells(path, cells, options, notes, purpose)
        except Invalid as fault:  # A table alone may leave open what the public one decides.
            return written, fault

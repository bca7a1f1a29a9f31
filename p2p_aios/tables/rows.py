"""Rows and columns that people leave in a sheet, although they hold no values.

These are empty rows, empty columns without a name, a row of totals, and the headers of further
files that somebody has appended to the first one.
"""

import re
from collections.abc import Callable, Iterator
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from p2p_aios.tables.columns import trimmed
from p2p_aios.tables.faults import ambiguous
from p2p_aios.tables.names import column_key, default_name, number_repeats, unnumbered
from p2p_aios.tables.notations import matches

TOTAL_COLUMNS: Final = 3
"""The word of a row of totals is in one of so many first columns."""
EMPTY_MESSAGE: Final = "the cells of this row are all empty, or repeat the header"
"""Of `row_empty`, for a row without values that keeps its place. It is a part of stored outputs."""
_TOTAL: Final = re.compile(r"(grand )?(totals?|totale|totaal|sum|summe|gesamt|suma|somme):?")


def only_values(cells: pa.Table) -> tuple[pa.Table, NDArray[np.bool_]]:
    """The table with each value below its own name, and which of its rows hold values.

    cells: all columns are text.
    """
    headers = list(find_headers(cells))
    cells = _matched_by_name(cells, headers) if headers else cells
    names = cells.column_names
    is_kept = np.zeros(cells.num_rows, np.bool_)
    used = []
    for number, (name, column) in enumerate(zip(names, cells.columns, strict=True)):
        is_unnamed = name == default_name(number)
        if is_unnamed or not is_kept.all():
            is_filled = trimmed(column).is_valid().to_numpy()
            is_kept |= is_filled
        if not is_unnamed or is_filled.any():
            used.append(name)
    if used and all(name == default_name(number) for number, name in enumerate(names)):
        # Without a header, an empty column between others is one of the table.
        used = names[: names.index(used[-1]) + 1]
    is_kept[[row for row, _ in headers]] = False
    return cells.select(used or names), is_kept


def until_last(is_filled: NDArray[np.bool_]) -> NDArray[np.bool_]:
    """Tell which rows are not below the last filled one."""
    return np.logical_or.accumulate(is_filled[::-1])[::-1]


def clear_rows(cells: pa.Table, is_filled: NDArray[np.bool_]) -> pa.Table:
    """Make all cells null in the rows that are not filled, such as a repeated header."""
    if is_filled.all():
        return cells
    return cells.take(pa.array(np.arange(len(cells)), mask=~is_filled))


def find_headers(cells: pa.Table) -> Iterator[tuple[int, list[int]]]:
    """Rows that repeat the header, each with the place that it gives to each column."""
    if cells.num_columns < 2:
        return
    names = cells.column_names
    words = {*names, *map(unnumbered, names)}
    known = pa.array(
        [*words, *map(str.lower, words), *map(str.upper, words), *map(str.title, words)]
    )
    is_suspect = pc.is_in(trimmed(cells.column(0)), value_set=known)
    if not pc.any(is_suspect).as_py():
        return
    is_suspect = pc.and_(is_suspect, pc.is_in(trimmed(cells.column(1)), value_set=known))
    keys = list(map(column_key, names))
    for row in np.flatnonzero(is_suspect.to_numpy()).tolist():
        written = (column[row].as_py() or default_name(n) for n, column in enumerate(cells.columns))
        numbered = number_repeats([name.strip() for name in written])
        places = {column_key(name): number for number, name in enumerate(numbered)}
        if len(places) == len(keys) and places.keys() == set(keys):
            yield row, [places[key] for key in keys]


def _matched_by_name(cells: pa.Table, headers: list[tuple[int, list[int]]]) -> pa.Table:
    ends = [*(row for row, _ in headers), cells.num_rows]
    further = (
        cells[row:end].select(places).rename_columns(cells.column_names)
        for (row, places), end in zip(headers, ends[1:], strict=True)
    )
    return pa.concat_tables([cells[: ends[0]], *further])


def check_total(cells: pa.Table, locate: Callable[[int, str], str]) -> None:
    """Raises Invalid(`data_file_ambiguous`) if the last row seems to sum up the others."""
    last = cells.num_rows - 1
    for name in cells.column_names[:TOTAL_COLUMNS] if last > 0 else ():
        word = column_key(cells[name][last].as_py() or "")
        above = cells[name][:last]
        if _TOTAL.fullmatch(word) and not pc.any(matches(above, f"(?i)^ *{word} *$")).as_py():
            raise ambiguous(
                locate(last, name),
                "this row seems to sum up the others: leave it out with --skip-footer 1, or keep "
                "it with --skip-footer 0",
            )

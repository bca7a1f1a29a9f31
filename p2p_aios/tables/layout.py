"""Finds where a table begins among the first rows of a file, and whether it has a header.

The same rules serve CSV and workbooks. A row is left out as a title only if a header or a wide
table clearly begins below it, and a note always says so.
"""

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.tables.columns import MISSING_WORDS
from p2p_aios.tables.faults import ambiguous, malformed, place
from p2p_aios.tables.names import column_key, default_name, listed, number_repeats, quoted
from p2p_aios.tables.options import TableOptions

HEAD_ROWS: Final = 60
"""Rows that decide the separator and the header."""
UNITS_NOTE: Final = "this row of units is left out"
_NUMBER: Final = re.compile(r"[-+\u2212]?[.,]?\d[\d.,' \u00a0]*([eE][-+]?\d+)?")
_DATE: Final = re.compile(r"\d{1,4}[-/.:]\d\d?[-/.:]\d{1,4}([T ].*)?|\d\d?:\d\d")
_YEAR: Final = re.compile(r"(19|20)\d\d")
_NO_VALUE: Final = frozenset(("", *MISSING_WORDS))


@dataclass(frozen=True, slots=True)
class HeadRow:
    """One of the first rows."""

    line: int
    """From 1."""
    cells: Sequence[str]
    """Without blanks around them."""

    @property
    def filled(self) -> int:
        return sum(map(bool, self.cells))


@dataclass(frozen=True, slots=True)
class TableLayout:
    names: tuple[str, ...]
    first: int
    """Place of the first row of values among the rows that were given."""


def find_layout(
    path: Path,
    head: Sequence[HeadRow],
    options: TableOptions,
    notes: list[str],
    unit: str = "line",
    *,
    is_strict: bool = False,
    keeps_apart: bool = True,
) -> TableLayout:
    """head: the first rows after `options.skip_rows`, also the empty ones.
    is_strict: no row of the table is left out for what it contains.
    keeps_apart: as for `load_cells`.

    Raises Invalid: `data_file_malformed`, `data_file_ambiguous`, `table_option_wrong`.
    """
    rows = [row for row in head if row.filled]
    if not rows:
        raise malformed(path, "it is empty")
    width = usual_width([len(row.cells) for row in rows])
    titles = _count_titles(rows, width) if options.skip_rows is None else 0
    if is_strict and options.header is False:
        titles = next((n for n in range(titles) if len(rows[n].cells) >= width), titles)
    top, *body = rows[titles:]
    where = place(path, top.line, unit=unit)
    if titles:
        notes.append(f"{where}: the table begins here; if not, use --skip-rows")
    has_header = options.header
    if has_header is None:
        has_header = _has_header(where, top, body, options, notes)
    cells = list(top.cells) if has_header else [""] * len(top.cells)
    # Some programs end only the header with a separator, or only the rows.
    if has_header and not any(any(row.cells[min(width, len(cells)) :]) for row in (top, *body)):
        cells = (cells + [""] * width)[:width]
    given = options.names
    if given and len(cells) - _unused(rows[titles:]) <= len(given):
        given = (*given, *[""] * (len(cells) - len(given)))
    numbered = number_repeats(cells)
    names = name_columns(where, numbered, given)
    if numbered != cells and not given:
        repeats = [name for name, cell in zip(numbered, cells, strict=True) if name != cell]
        notes.append(f"{where}: repeated names are numbered from the left: {listed(repeats)}")
    if not has_header:
        # Empty rows at the top are then rows like others.
        return TableLayout(names, head.index(top) if titles else 0)
    is_again = bool(body) and _are_same(body[0].cells, top.cells)
    is_kept = options.exact or is_strict or is_again
    if not is_kept and len(body) > 1 and _has_units(body[0], body[1:], keeps_apart):
        top = body[0]
        notes.append(f"{place(path, top.line, unit=unit)}: {UNITS_NOTE}")
    return TableLayout(names, head.index(top) + 1)


def usual_width(widths: Sequence[int]) -> int:
    """The number of cells in a row of the table: that of the rows with most cells together."""
    counts = Counter(widths)
    return max(counts, key=lambda width: (counts[width] * width, counts[width]))


def name_columns(where: object, cells: Sequence[str], given: Sequence[str]) -> tuple[str, ...]:
    """Names without blanks around them, and none empty.

    given: names that replace the cells. If the cells have the same names, their order counts.

    Raises Invalid: `data_file_malformed`, `table_option_wrong`.
    """
    if given and len(given) != len(cells):
        raise Invalid(
            "table_option_wrong",
            f"{where}: there are {len(cells)} columns, but --names has {len(given)}",
        )
    if given and _are_same(cells, given):
        spelled = {column_key(name): name for name in given}
        given = [spelled[column_key(cell)] for cell in cells]
    names = tuple(cell.strip() or default_name(n) for n, cell in enumerate(given or cells))
    name, count = Counter(names).most_common(1)[0] if names else ("", 0)
    if count > 1:
        raise malformed(
            where, f"it has two columns {quoted(name)}: name all columns with --names A,B,…"
        )
    return names


def _are_same(cells: Sequence[str], names: Sequence[str]) -> bool:
    keys = sorted(filter(None, map(column_key, cells)))
    return len(set(keys)) == len(keys) and keys == sorted(filter(None, map(column_key, names)))


def _unused(rows: Sequence[HeadRow]) -> int:
    """Empty columns at the end."""
    used = max(max(number for number, cell in enumerate(row.cells) if cell) for row in rows)
    return len(rows[0].cells) - used - 1


def _kind(cell: str) -> str:
    if cell in _NO_VALUE:
        return ""
    if cell.lower() in ("true", "false"):
        return "flag"
    return "date" if _DATE.fullmatch(cell) else "number" if _NUMBER.fullmatch(cell) else "text"


def _column_kinds(body: Sequence[HeadRow], width: int) -> list[str]:
    """`number`, `date` or `flag` for columns in which most cells are such; for the others empty."""
    kinds = []
    for cells in zip(*(row.cells for row in body if len(row.cells) == width), strict=True):
        counts = Counter(filter(None, map(_kind, cells)))
        kind = max(counts, key=counts.__getitem__, default="text")
        kinds.append("" if kind == "text" else kind)
    return kinds or [""] * width


def _count_titles(rows: Sequence[HeadRow], width: int) -> int:
    most = max(row.filled for row in rows if len(row.cells) == width)
    # The column with the index of pandas has no name.
    full = next(
        number
        for number, row in enumerate(rows)
        if len(row.cells) >= width and row.filled + (not row.cells[0] and most > 1) >= most
    )
    above, top, body = rows[:full], rows[full], rows[full + 1 :]
    if not above:
        return 0
    is_single = all(row.filled == 1 for row in above)
    is_narrow = all(len(row.cells) < width for row in above)
    is_apart = top.line > above[-1].line + 1
    if any(_kind(cell) in ("number", "date") for cell in top.cells):
        return full if is_single and (is_narrow or is_apart) and width > 2 else 0
    has_values = any(_column_kinds(body, width))
    if has_values and any(_kind(cell) == "text" for cell in _typed_cells(top, body)):
        return full
    is_heading = is_single and (is_narrow or width > 2)
    return full if body and not has_values and (is_heading or is_apart) else 0


def _typed_cells(row: HeadRow, body: Sequence[HeadRow]) -> list[str]:
    """The cells of a row that stand above numbers or dates."""
    kinds = _column_kinds(body, len(row.cells))
    return [cell for cell, kind in zip(row.cells, kinds, strict=True) if kind]


def _has_units(row: HeadRow, body: Sequence[HeadRow], allows_gaps: bool) -> bool:
    """Whether a row has no value, but words above numbers: only there, or in several columns.

    A dash stands for no unit. allows_gaps: beside it, so does an empty cell, as above dates.
    """
    kinds = list(filter(None, map(_kind, row.cells)))
    above = _typed_cells(row, body)
    words = sum(bool(_kind(cell)) for cell in above)
    is_dashed = {cell for cell in above if cell or not allows_gaps} == {"-"}
    is_bare = words == len(kinds) and (words or is_dashed)
    return bool(above and set(kinds) <= {"text"} and (is_bare or words > 1))


def _has_header(
    where: str, top: HeadRow, body: Sequence[HeadRow], options: TableOptions, notes: list[str]
) -> bool:
    if options.names and _are_same(top.cells, options.names):
        return True
    if not options.names and {*map(column_key, top.cells)} & {*map(column_key, options.text)}:
        return True  # Its user has named a column by it.
    body = [row for row in body if len(row.cells) == len(top.cells)]
    own = list(map(_kind, top.cells))
    kinds = _column_kinds(body or [top], len(own))
    pairs = [(cell, kind) for cell, kind in zip(own, kinds, strict=True) if kind and cell]
    doubt = [f"{where}: this is taken for the header; if it is a row, say --no-header"]
    if any(cell != kind for cell, kind in pairs):
        notes += doubt if options.exact and any(cell == kind for cell, kind in pairs) else []
        return True
    is_repeated = any(
        sum(row.cells[number] == cell and row.cells != top.cells for row in body) > 1
        for number, cell in enumerate(top.cells)
        if own[number] == "text"
    )
    if not pairs and not is_repeated:
        if options.names and not any(kinds):
            raise ambiguous(where, "this may be a header or a row: say --header or --no-header")
        notes += doubt if options.exact else []
        return True
    is_unclear = _is_scale(top.cells, own) and not is_repeated if pairs else options.exact
    is_unclear = is_unclear or _has_only_years(top, body)
    if options.names or not is_unclear:
        if not options.names:
            notes.append(
                f"{where}: this is a row, so the columns are called {default_name(0)} and so on; "
                "name them with --names, or say --header"
            )
        return False
    if not options.exact:
        raise ambiguous(where, "this may be a header or a row: say --header or --no-header")
    notes += doubt
    return True


def _has_only_years(top: HeadRow, body: Sequence[HeadRow]) -> bool:
    """Whether all values of a row are years, above columns that hold something else."""
    places = [number for number, cell in enumerate(top.cells) if _kind(cell) not in ("", "text")]
    return bool(places) and all(
        _YEAR.fullmatch(top.cells[number])
        and 2 * sum(bool(_YEAR.fullmatch(row.cells[number])) for row in body) <= len(body)
        for number in places
    )


def _is_scale(cells: Sequence[str], kinds: Sequence[str]) -> bool:
    """Whether the numbers of a row could be names: side by side and rising, as years are."""
    places = [number for number, kind in enumerate(kinds) if kind == "number"]
    if len(places) < 2 or places[-1] - places[0] >= len(places):
        return False
    written = [cells[number] for number in places]
    if not all(re.fullmatch(r"\d+" if len(places) < 6 else r"\d+(\.\d+)?", n) for n in written):
        return False
    return all(low < high for low, high in pairwise(map(float, written)))

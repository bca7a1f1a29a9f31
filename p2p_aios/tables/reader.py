"""Reads a table into memory, from a file of any format or from the folder of a dataset.

    table = read_table(Path("sales.csv"))               # a pyarrow.Table

    loaded = load_table(Path("sales.csv"))              # the same, and where its rows come from
    loaded.where(0, "amount")                           # "sales.csv, line 2, column 'amount'"
    loaded.numbers("Amount")                            # floats, or an error with such a place
    loaded.notes                                        # what was assumed; show it to the user

All rows decide the types. For files that are larger than memory, see `scanning` and `parts`.
"""

import re
from collections.abc import Mapping
from contextlib import closing
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from p2p_aios.errors import Invalid
from p2p_aios.system.steady import watch_file
from p2p_aios.tables.codebooks import Codebooks, merge_unknown
from p2p_aios.tables.columns import bare_values, guess_types, trimmed
from p2p_aios.tables.csv_format import Positions
from p2p_aios.tables.faults import LOADED_BYTES_MAX, malformed, place
from p2p_aios.tables.habits import habit_of, with_habits
from p2p_aios.tables.layout import name_columns
from p2p_aios.tables.loading import TableCells, load_cells, load_dataset
from p2p_aios.tables.merging import (
    ROUNDED_NOTE,
    find_merged,
    has_twin_codes,
    seems_rounded,
    word_merged,
)
from p2p_aios.tables.names import column_key, default_name, find_columns, quoted
from p2p_aios.tables.notations import Notation, grouped_number
from p2p_aios.tables.opening import open_file
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions
from p2p_aios.tables.rows import check_total, clear_rows, only_values, until_last
from p2p_aios.tables.times import as_steps, with_periods

PANDAS_INDEX: Final = re.compile(r"__index_level_\d+__|Unnamed: 0")
TWIN_CLASSES_MAX: Final = 20
"""With more values, a label with 1.5 and 1.50 is taken for an amount."""
_PADDED_NUMBER: Final = Notation(pa.float64(), r"[-+]?\d+(\.\d*)?([eE][-+]?\d+)?")


@dataclass(frozen=True, slots=True)
class LoadedTable:
    """A table, and where its rows are in their file."""

    path: Path
    table: pa.Table
    lines: Positions
    """Of each row, from 1."""
    unit: str = "line"
    """What `lines` counts: lines of text, or rows."""
    notes: tuple[str, ...] = ()
    """What the reader has assumed, for the user."""
    key: tuple[str, ...] = ()
    """Columns that only identify a row: the primary key in a dataset, the index of pandas."""
    codebooks: Codebooks = field(default_factory=dict)
    """The codes behind the labels of SPSS, Stata and SAS."""
    stored: Mapping[str, pa.ChunkedArray] = field(default_factory=dict, repr=False)
    """The columns of `TablePurpose.kept` as the file has them, if its format has types."""
    empty_rows: tuple[int, ...] = ()
    """The rows without values that `TablePurpose.keeps_rows` has left in their places, from 0."""

    def where(self, row: int, column: str | None = None) -> str:
        """Such as `sales.csv, line 7, column 'amount'`. row: from 0."""
        return place(self.path, int(self.lines[row]), column, self.unit)

    def find(self, *wanted: str) -> list[str]:
        """These columns as the file spells them. Raises Invalid(`unknown_column`)."""
        return find_columns(self.table.column_names, wanted, self.path)

    def numbers(self, column: str) -> NDArray[np.float64]:
        """A column that must hold numbers, (rows,). A missing value is NaN, and `007` is 7.

        Raises Invalid: `unknown_column`, `value_unfit`.
        """
        name = column if self.table.schema.get_field_index(column) >= 0 else self.find(column)[0]
        values = as_steps(self.table[name])
        if values.type == pa.string():
            texts = bare_values(values, DEFAULT_OPTIONS)
            values = _PADDED_NUMBER.read(texts)
            if values is None:
                ways = (_PADDED_NUMBER, grouped_number("."), grouped_number(","))
                fits = [way.first_misfit(texts) for way in ways if way.read(texts) is None]
                raise self._no_number(max(fits), name)
        elif not is_number(values.type) and values.null_count < len(values):
            raise self._no_number(pc.index(pc.is_valid(values), True).as_py(), name)
        if values.null_count == len(values):
            return np.full(len(values), np.nan)
        if pa.types.is_decimal(values.type):
            values = values.cast(pa.string())  # Arrow's own cast can miss the nearest float.
        return np.asarray(values.cast(pa.float64(), safe=False).to_numpy(), np.float64)

    def _no_number(self, row: int, name: str) -> Invalid:
        return Invalid("value_unfit", f"{self.where(row, name)}: this is no number")


@dataclass(frozen=True, slots=True)
class TablePurpose:
    """What the program knows about the use of a table."""

    settled: frozenset[str] = frozenset()
    """`column_key`s of columns whose notation it knows. If they are ambiguous, they stay text."""
    keeps_gaps: bool = False
    """Whether an empty line in a file with one column is a row. Those at the end never are."""
    texts: frozenset[str] = frozenset()
    """`column_key`s of columns that are text whatever they contain, also with their blanks."""
    codes: frozenset[str] = frozenset()
    """`column_key`s of columns that stay text if the file has them so."""
    levels: Mapping[str, tuple[str, ...]] = field(default_factory=dict, hash=False)
    """What a model knows of its columns, for `merge_unknown`."""
    label: str = ""
    """The column that a new model is to learn. Columns of codes are then marked (`habits`)."""
    keeps_apart: bool = True
    """As for `load_cells`."""
    reads_types: bool = True
    """False gives the columns of release 0.14.0, for work that began there. Periods are then
    integers, and a label or a kept column of texts may become one of numbers."""
    kept: frozenset[str] = frozenset()
    """`column_key`s of columns that are copied to an output."""
    keeps_rows: bool = False
    """Whether results are matched to the rows by position. A row of CSV or of a workbook that has
    no values then keeps its place, except at the end. This includes `keeps_gaps`."""


ANY_PURPOSE: Final = TablePurpose()


def read_table(path: Path, options: TableOptions = DEFAULT_OPTIONS) -> pa.Table:
    """The table in a file or dataset. An empty cell is null. Raises as `load_table`."""
    return load_table(path, options).table


def load_table(
    path: Path, options: TableOptions = DEFAULT_OPTIONS, purpose: TablePurpose = ANY_PURPOSE
) -> LoadedTable:
    """The table in a file or dataset, with the lines of its rows.

    Raises Invalid: `data_file_missing`, `data_file_malformed`, `data_file_ambiguous`,
    `data_file_too_large`, `table_option_wrong`, `unknown_column`, `readstat_not_installed`;
    Unavailable(`data_unreadable`); OSError; and as `load_dataset` and `watch_file`.
    """
    notes: list[str] = []
    if path.is_dir():
        return type_cells(path, load_dataset(path, options.sheet), options, notes, purpose)
    with watch_file(path):
        file, form = open_file(path, options, LOADED_BYTES_MAX)
        with closing(file):
            cells = load_cells(
                file,
                form,
                options,
                notes,
                keeps_apart=purpose.keeps_apart,
                keeps_rows=purpose.keeps_rows,
            )
            return type_cells(path, cells, options, notes, purpose)


def type_cells(
    path: Path,
    cells: TableCells,
    options: TableOptions,
    notes: list[str],
    purpose: TablePurpose = ANY_PURPOSE,
) -> LoadedTable:
    """Gives the columns their names and types. Raises as `load_table`."""
    table = merge_unknown(cells.table, cells.codebooks, purpose.levels, notes)
    if not table.num_columns:
        raise malformed(path, "it is empty")
    if not cells.is_written:
        table = table.rename_columns(name_columns(path, table.column_names, options.names))
    if purpose.reads_types:
        table = with_periods(table)
    else:
        table = pa.table([*map(as_steps, table.columns)], table.column_names)
    lines = np.arange(1, table.num_rows + 1) if cells.lines is None else cells.lines
    loaded = LoadedTable(path, table, lines, cells.unit, key=cells.key, codebooks=cells.codebooks)
    if not cells.is_written:
        copied = (name for name in table.column_names if column_key(name) in purpose.kept)
        loaded = replace(loaded, stored={name: table[name] for name in copied})
    kept = frozenset(loaded.find(*options.text))
    kept |= {name for name in table.column_names if column_key(name) in purpose.texts}
    options = replace(options, separator=cells.separator, text=tuple(kept))
    named = zip(table.column_names, table.columns, strict=True)
    columns = {name: plain_column(column, name in kept, options) for name, column in named}
    loaded = replace(loaded, table=pa.table(columns))
    if cells.is_written and not options.exact:
        loaded = _choose_rows(loaded, purpose)
        if options.skip_footer is None:
            check_total(loaded.table, loaded.where)
    is_typed = options.exact and not cells.is_written
    table = loaded.table if is_typed else _type_texts(loaded, options, notes, purpose)
    if purpose.label and purpose.reads_types and not cells.is_written:
        table = _restore_label(table, loaded.table, purpose.label)
    columns = dict(zip(table.column_names, table.columns, strict=True))
    rounded = (name for name, column in columns.items() if seems_rounded(column))
    notes += (f"{path}, column {quoted(name)}: {ROUNDED_NOTE}" for name in rounded)
    key = loaded.key or _row_index(columns, has_header=bool(cells.separator))
    return replace(loaded, table=table, notes=tuple(notes), key=key)


def _choose_rows(loaded: LoadedTable, purpose: TablePurpose) -> LoadedTable:
    """Leave out the rows without values, unless the purpose needs their places."""
    table, is_filled = only_values(loaded.table)
    is_kept = is_filled
    if loaded.table.num_columns == 1 and (purpose.keeps_gaps or purpose.keeps_rows):
        is_kept = until_last(table.column(0).is_valid().to_numpy())
    elif purpose.keeps_rows:
        table, is_kept = clear_rows(table, is_filled), until_last(is_filled)
        loaded = replace(loaded, empty_rows=tuple(np.flatnonzero(is_kept & ~is_filled).tolist()))
    table = table if is_kept.all() else table.filter(is_kept)
    return replace(loaded, table=table, lines=loaded.lines[is_kept])


def _type_texts(
    loaded: LoadedTable, options: TableOptions, notes: list[str], purpose: TablePurpose
) -> pa.Table:
    """Give the columns of text their types and habits."""
    columns = dict(zip(loaded.table.column_names, loaded.table.columns, strict=True))
    texts = {name: column for name, column in columns.items() if column.type == pa.string()}
    kept = {*options.text, *(name for name in texts if _has_codes(name, texts[name], purpose))}
    options = replace(options, text=tuple(kept))
    readings = guess_types(
        texts, options, loaded.where, notes, purpose.settled, keeps_apart=purpose.keeps_apart
    )
    for name, reading in readings.items():
        columns[name] = values = reading.values
        if column_key(name) in purpose.texts and purpose.keeps_apart:
            columns[name] = pc.if_else(values.is_valid(), texts[name], None)
        elif purpose.label and values.type == pa.string() and has_twin_codes(values):
            kept.add(name)
        elif (row := find_merged(texts[name], values)) is not None:
            notes.append(f"{loaded.where(row, name)}: {word_merged(name)}")
    habits = {} if options.exact else {name: way.habit for name, way in readings.items()}
    is_marked = purpose.label and purpose.keeps_apart
    return with_habits(pa.table(columns), habits, {*map(column_key, kept)} if is_marked else ())


def _restore_label(typed: pa.Table, stored: pa.Table, label: str) -> pa.Table:
    """Let a label stay text if the file says so, since its classes come back as they are."""
    for number, head in enumerate(typed.schema):
        texts = stored.column(number)
        is_retyped = texts.type == pa.string() and head.type != pa.string()
        if is_retyped and column_key(head.name) == column_key(label) and not habit_of(head):
            texts = pc.if_else(typed.column(number).is_valid(), trimmed(texts), None)
            typed = typed.set_column(number, head.with_type(pa.string()), texts)
    return typed


def _has_codes(name: str, texts: pa.ChunkedArray, purpose: TablePurpose) -> bool:
    """Whether a column stays text for its purpose, as the classes 1.1 and 1.10 do."""
    if column_key(name) in purpose.codes:
        return True
    if not purpose.keeps_apart or column_key(name) != column_key(purpose.label):
        return False
    texts = trimmed(texts)
    return pc.count_distinct(texts).as_py() <= TWIN_CLASSES_MAX and has_twin_codes(texts)


def is_number(kind: pa.DataType) -> bool:
    tests = (pa.types.is_integer, pa.types.is_floating, pa.types.is_decimal, pa.types.is_boolean)
    return any(test(kind) for test in tests)


def plain_column(column: pa.ChunkedArray, is_text: bool, options: TableOptions) -> pa.ChunkedArray:
    """One type for all kinds of text, and one way to say that a value is missing."""
    if pa.types.is_dictionary(column.type):
        column = column.cast(column.type.value_type)
    if column.type in (pa.float32(), pa.float64()) and not options.exact:
        is_nan = pc.is_nan(column)
        column = pc.if_else(is_nan, None, column) if pc.any(is_nan).as_py() else column
    is_flat = not pa.types.is_nested(column.type) and "binary" not in str(column.type)
    if (is_text and is_flat) or column.type in (pa.large_string(), pa.string_view(), pa.null()):
        return column.cast(pa.string())
    return column


def _row_index(columns: dict[str, pa.ChunkedArray], *, has_header: bool) -> tuple[str, ...]:
    """The column in which pandas or R have numbered the rows, if there is one."""
    names = list(columns)
    is_unnamed = has_header and names[0] == default_name(0) and names[1:2] != [default_name(1)]
    indexes = [name for name in names if PANDAS_INDEX.fullmatch(name)]
    first = columns[names[0]]
    if is_unnamed and len(names) > 1 and pc.count_distinct(first).as_py() == len(first):
        return (names[0], *indexes)
    return tuple(indexes)

"""Turns a table in the contributor's own file into rows for training."""

from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from pathlib import Path

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from compute.contributor.data.origin import tell_features
from compute.contributor.data.row_memory import check_size
from compute.contributor.data.tables import TableUse, number_classes
from compute.features import cells as values
from compute.models.local_data import FEATURE_MAX, LocalData
from p2p_aios.errors import Invalid
from p2p_aios.system.steady import watch_file
from p2p_aios.tables.columns import clean_texts
from p2p_aios.tables.faults import LOADED_BYTES_MAX, as_argument
from p2p_aios.tables.layout import name_columns
from p2p_aios.tables.loading import TableCells, load_cells
from p2p_aios.tables.names import default_name, listed
from p2p_aios.tables.notations import grouped_number, matches
from p2p_aios.tables.opening import open_file
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import LoadedTable, type_cells


@dataclass(frozen=True, slots=True)
class WrittenTable:
    """All rows as the file has them, for strict work.

    The usual reader lets all cells of a column decide its type, and leaves out rows and columns
    without values. So one row can change all others. Here, each cell has its meaning by itself.
    """

    loaded: LoadedTable = field(repr=False)
    features: list[str]
    options: TableOptions

    def select(self, names: Sequence[str]) -> pa.Table:
        return pa.table([self._column(name) for name in names], list(names))

    def find_misread(self, typed: LoadedTable) -> list[str]:
        """The columns of numbers and dates that get other values than in the usual reading."""
        found = []
        for name, kind in zip(typed.table.column_names, typed.table.schema.types, strict=True):
            is_date = pa.types.is_date(kind) or pa.types.is_timestamp(kind)
            if is_date or pa.types.is_integer(kind) or pa.types.is_floating(kind):
                read = values.read_seconds if is_date else values.read_numbers
                try:
                    usual, alone = (read(t[name], {""}) for t in (typed.table, self.select([name])))
                except values.CellUnfit:
                    found.append(name)
                else:
                    if not np.array_equal(usual[~np.isnan(usual)], alone[~np.isnan(alone)]):
                        found.append(name)
        return found

    def _column(self, name: str) -> pa.ChunkedArray:
        """Numbers and dates that are written as the options say get their usual spelling."""
        column, options = self.loaded.table[name], self.options
        if pa.types.is_dictionary(column.type):
            column = column.cast(column.type.value_type)
        if column.type not in (pa.string(), pa.large_string(), pa.string_view(), pa.null()):
            return column
        texts = clean_texts(column.cast(pa.string()), options)
        if name in options.text:
            return texts
        if mark := options.decimal:
            bare = pc.replace_substring_regex(texts, rf"[^-+\pL\d\x{{2212}}{mark}]", "")
            bare = pc.replace_substring(pc.replace_substring(bare, mark, "."), "\u2212", "-")
            texts = pc.if_else(matches(texts, f"^({grouped_number(mark).pattern})$"), bare, texts)
        if options.day_first is not None:
            date = r"\3-\2-\1" if options.day_first else r"\3-\1-\2"
            texts = pc.replace_substring_regex(texts, r"^(\d\d?)[-/.](\d\d?)[-/.](\d{4})\b", date)
        return texts


def load_file(
    path: Path, use: TableUse, options: TableOptions
) -> tuple[LoadedTable, list[str], WrittenTable]:
    """The table, the columns that may be features, and the same for strict work.

    Raises Invalid(`data_malformed`), and as `load_table`.
    """
    # What is left out cannot be ambiguous, and a class such as `true` is compared as it is written.
    is_worded = use.label and not all(name.lstrip("-").isdigit() for name in use.classes)
    text = (*options.text, *use.left_out, *([use.label] if is_worded else []))
    options = replace(options, text=text, sheet=use.table or options.sheet)
    notes: list[str] = []
    with watch_file(path):
        file, form = open_file(path, options, notes, LOADED_BYTES_MAX, LOADED_BYTES_MAX)
        with closing(file):
            cells = load_cells(file, form, options, notes)
    loaded = type_cells(path, cells, options, notes)
    named = loaded.find(*filter(None, (use.label, *use.left_out)))
    features = [name for name in loaded.table.column_names if name not in (*named, *loaded.key)]
    if not features:
        raise _unfit(path, "it has no columns besides the label")
    if not loaded.table.num_rows:
        raise _unfit(path, "it has no rows")
    return loaded, features, as_written(loaded, cells, named, options)


def as_written(
    loaded: LoadedTable, cells: TableCells, named: Sequence[str], options: TableOptions
) -> WrittenTable:
    """named: the label, and what is left out."""
    names = cells.table.column_names
    if not cells.is_written:
        names = list(name_columns(loaded.path, names, options.names))
    # A first column that alone has no name numbers the rows, whether or not a number comes twice.
    first = default_name(0)
    is_numbered = cells.separator and names[0] == first and names[1:2] != [default_name(1)]
    others = {*named, *(set(loaded.key) - {first}), *([first] if is_numbered else [])}
    lines = np.arange(1, cells.table.num_rows + 1) if cells.lines is None else cells.lines
    return WrittenTable(
        LoadedTable(loaded.path, cells.table.rename_columns(names), lines, cells.unit),
        [name for name in names if name not in others],
        replace(options, text=tuple(loaded.find(*options.text))),
    )


def plain_rows(
    loaded: LoadedTable, features: list[str], use: TableUse, bytes_max: int
) -> LocalData:
    """The numbers as they are. Raises Invalid: `data_malformed`, `data_too_large`."""
    if not use.label:
        why = f"name the column with the classes with --label: one of {listed(features)}"
        raise _unfit(loaded.path, why)
    check_size(loaded.table.num_rows, len(features), bytes_max)
    x = np.zeros((loaded.table.num_rows, len(features)), np.float32)
    for place, name in enumerate(features):
        advice = f"correct it, or leave the column out with --leave-out {as_argument(name)}"
        try:
            numbers = loaded.numbers(name)
        except Invalid as fault:
            convert = "Features make them from categories, dates and texts"
            raise _unfit(fault.message, f"a model needs numbers. {convert}. Or {advice}") from None
        if len(unfit := np.flatnonzero(~(np.abs(numbers) <= FEATURE_MAX))):
            why = "is missing" if np.isnan(numbers[unfit[0]]) else "is too large"
            raise _unfit(loaded.where(int(unfit[0]), name), f"the value {why}: {advice}")
        x[:, place] = numbers
    (label,) = loaded.find(use.label)
    y = number_classes(loaded.table[label], use, lambda row: loaded.where(row, label))
    data = LocalData(x, y)
    tell_features(data, features)
    return data


def _unfit(where: object, why: str) -> Invalid:
    return Invalid("data_malformed", f"{where}: {why}")

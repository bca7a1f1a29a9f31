"""Turns a table in the contributor's own file into rows for training."""

from collections.abc import Iterator, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from itertools import product
from pathlib import Path

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from compute.contributor.data.origin import tell_features
from compute.contributor.data.row_memory import check_size
from compute.contributor.data.row_names import name_rows
from compute.contributor.data.tables import TableUse, number_classes
from compute.features import cells as values
from compute.features.api import inputs_of, spell_plainly
from compute.features.document import FIRST_VERSION, DateNotation, FeaturesDocument
from compute.models.local_data import FEATURE_MAX, LocalData
from compute.privacy.accounts import DataNames
from p2p_aios.errors import Invalid
from p2p_aios.system.steady import watch_file
from p2p_aios.tables.columns import MISSING_WORDS, clean_texts
from p2p_aios.tables.faults import LOADED_BYTES_MAX, as_argument, malformed
from p2p_aios.tables.grammar import LIKE_THOUSANDS, YEAR_LAST_DATE
from p2p_aios.tables.layout import name_columns
from p2p_aios.tables.loading import TableCells, load_cells
from p2p_aios.tables.merging import has_long_digits
from p2p_aios.tables.names import column_key, default_name, listed
from p2p_aios.tables.notations import grouped_number, matches, plain_numbers
from p2p_aios.tables.opening import open_file
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import PANDAS_INDEX, LoadedTable, TablePurpose, type_cells
from p2p_aios.tables.rows import only_values
from p2p_aios.tables.times import with_periods


@dataclass(frozen=True, slots=True)
class CellSpelling:
    """Which cells get a plain spelling before the features read them. No row has a say in it."""

    decimal: str
    day_first: bool | None
    dates: frozenset[str] = frozenset()
    """`column_key`s of the columns that are known to hold dates."""
    is_for_notations: bool = False
    """Whether numbers are spelled as by `grammar.spell_number`."""
    texts: frozenset[str] = frozenset()
    codes: frozenset[str] = frozenset()
    """Both as in `TablePurpose`."""


@dataclass(frozen=True, slots=True)
class WrittenTable:
    """All rows as the file has them, for strict work.

    The usual reader lets all cells of a column decide its type, and leaves out rows and columns
    without values. So one row can change all others. Here, each cell has its meaning by itself.
    """

    loaded: LoadedTable = field(repr=False)
    features: list[str]
    options: TableOptions
    spelling: CellSpelling
    unquoted: pa.Table | None = field(default=None, repr=False)
    """As in `TableCells`. Such cells are plain already, whatever `spelling` says."""

    def spelled(self, spelling: CellSpelling) -> "WrittenTable":
        return replace(self, spelling=spelling)

    def for_document(self, document: FeaturesDocument) -> "WrittenTable":
        has_notations = document.version > FIRST_VERSION and not inputs_of(document).base
        purpose = inputs_of(document).purpose
        texts = purpose.texts if document.version > 2 else frozenset()
        spelling = replace(self.spelling, texts=texts, codes=purpose.codes)
        return self.spelled(replace(spelling, is_for_notations=has_notations))

    def restore_codes(self, typed: LoadedTable, names: Sequence[str]) -> pa.Table:
        """These columns of the usual reading, but with the codes that it has made numbers of."""
        table = typed.table.select(names)
        for place, name in enumerate(names):
            if column_key(name) in self.spelling.codes and table[name].type != pa.string():
                codes = self._column(name).filter(np.isin(self.loaded.lines, typed.lines))
                table = table.set_column(place, name, codes)
        return table

    def select(self, names: Sequence[str]) -> pa.Table:
        return pa.table([self._column(name) for name in names], list(names))

    def find_misread(self, typed: LoadedTable) -> list[str]:
        """The columns of numbers and dates that get other values than in the usual reading."""
        # Rows of units and repeated headers are no misreading.
        found, is_shared = [], np.isin(self.loaded.lines, typed.lines)
        gaps = {*map(values.value_key, MISSING_WORDS)}
        for name, kind in zip(typed.table.column_names, typed.table.schema.types, strict=True):
            is_date = holds_dates(kind)
            if is_date or pa.types.is_integer(kind) or pa.types.is_floating(kind):
                read = values.read_seconds if is_date else values.read_numbers
                try:
                    usual = read(typed.table[name], gaps)
                    alone = read(self._column(name).filter(is_shared), gaps)
                except values.CellUnfit:
                    found.append(name)
                else:
                    if not np.array_equal(usual[~np.isnan(usual)], alone[~np.isnan(alone)]):
                        found.append(name)
        return found

    def _column(self, name: str) -> pa.ChunkedArray:
        if self.unquoted is None:
            return self._respelled(name)
        plain = self._unambiguous(self.loaded.table[name])
        return pc.if_else(self.unquoted[name], plain, self._respelled(name))

    def _unambiguous(self, numbers: pa.ChunkedArray) -> pa.ChunkedArray:
        if not self.spelling.is_for_notations:
            return numbers
        is_unclear = matches(pc.ascii_ltrim(numbers, "+"), LIKE_THOUSANDS)
        return pc.if_else(is_unclear, pc.binary_join_element_wise(numbers, "0", ""), numbers)

    def _respelled(self, name: str) -> pa.ChunkedArray:
        """Numbers and dates that are written as `spelling` says get their plain one."""
        column, options, spelling = self.loaded.table[name], self.options, self.spelling
        if pa.types.is_dictionary(column.type):
            column = column.cast(column.type.value_type)
        if column.type not in (pa.string(), pa.large_string(), pa.string_view(), pa.null()):
            return column
        texts = clean_texts(column.cast(pa.string()), options)
        if column_key(name) in spelling.texts:
            return pc.if_else(texts.is_valid(), column.cast(pa.string()), None)
        if name in options.text or column_key(name) in spelling.codes:
            return texts
        if mark := spelling.decimal:
            bare = self._unambiguous(plain_numbers(mark, texts))
            texts = pc.if_else(matches(texts, f"^({grouped_number(mark).pattern})$"), bare, texts)
        if spelling.day_first is not None:
            date = r"\3-\2-\1" if spelling.day_first else r"\3-\1-\2"
            texts = pc.replace_substring_regex(texts, rf"^{YEAR_LAST_DATE}\b", date)
        if column_key(name) in spelling.dates:
            texts = pc.coalesce(spell_plainly(DateNotation(), texts)[0], texts)
        return texts


def holds_dates(kind: pa.DataType) -> bool:
    return bool(pa.types.is_date(kind) or pa.types.is_timestamp(kind))


def load_strictly(path: Path, use: TableUse, options: TableOptions) -> WrittenTable:
    """Raises as `load_usually`, but never for what a cell contains."""
    options = options_for(use, options)
    cells, notes = _load_mapped(path, use, options, is_strict=True, keeps_apart=True)
    return as_written(path, cells, use, replace(options, names=()), notes)


def load_usually(
    path: Path, use: TableUse, options: TableOptions, *, keeps_apart: bool = True
) -> tuple[LoadedTable, list[str]]:
    """The table with its types, and the columns that may be features.

    Raises Invalid(`data_malformed`), and as `load_table`.
    """
    options = options_for(use, options)
    cells, notes = _load_mapped(path, use, options, is_strict=False, keeps_apart=keeps_apart)
    purpose = TablePurpose(keeps_apart=keeps_apart)
    loaded = type_cells(path, cells, replace(options, names=()), notes, purpose)
    return loaded, _find_features(loaded, use)


def _load_mapped(
    path: Path, use: TableUse, options: TableOptions, *, is_strict: bool, keeps_apart: bool
) -> tuple[TableCells, list[str]]:
    """The cells under their final names, and the reader's notes."""
    notes: list[str] = []
    with watch_file(path):
        file, form = open_file(path, options, LOADED_BYTES_MAX)
        with closing(file):
            cells = load_cells(
                file, form, options, notes, is_strict=is_strict, keeps_apart=keeps_apart
            )
    table, lines, unquoted = cells.table, cells.lines, cells.unquoted
    if not cells.is_written:
        table = table.rename_columns(name_columns(path, table.column_names, options.names))
    elif use.mapping and not is_strict and lines is not None:
        table, is_kept = only_values(table)  # A repeated header has the site's own names.
        table, lines = table.filter(is_kept), lines[is_kept]
    use.mapping.check(table.column_names, path)
    if unquoted is not None:
        unquoted = use.mapping.rename(unquoted.rename_columns(table.column_names))
    mapping, books = use.mapping.fit_codebooks(cells.codebooks)
    table = mapping.apply(table)
    return replace(cells, table=table, lines=lines, unquoted=unquoted, codebooks=books), notes


def name_loaded(loaded: LoadedTable, use: TableUse, options: TableOptions) -> DataNames:
    """As `name_rows`, also for the cells of release 0.13.1, by which its accounts are found."""
    names = name_rows(loaded.table)
    is_recoded = any(column.codes for column in use.mapping.columns)
    is_shared = any(book.shared for book in loaded.codebooks.values())
    if is_recoded or is_shared or has_long_digits(loaded.table):
        with suppress(Invalid):
            names |= name_rows(load_usually(loaded.path, use, options, keeps_apart=False)[0].table)
    return names


def name_ambiguous(path: Path, use: TableUse, options: TableOptions) -> DataNames:
    """As `name_rows`, for each reading of a table that `load_usually` refuses. So it finds the
    account that it had before a row was changed, or with other options."""
    names: DataNames = frozenset()
    for other in other_readings(options):
        with suppress(Invalid):
            names |= name_rows(load_usually(path, use, other, keeps_apart=False)[0].table)
    return names


def other_readings(options: TableOptions) -> Iterator[TableOptions]:
    footers = (0, 1) if options.skip_footer is None else (options.skip_footer,)
    for mark, is_day_first, footer in product(options.decimal or ".,", (True, False), footers):
        yield replace(options, decimal=mark, day_first=is_day_first, skip_footer=footer)


def find_numbering(names: Sequence[str], separator: str) -> tuple[str, ...]:
    """A first column that alone has no name numbers the rows, even if a number comes twice."""
    is_numbered = separator and names[0] == default_name(0) and default_name(1) not in names[1:2]
    return (*names[: bool(is_numbered)], *filter(PANDAS_INDEX.fullmatch, names))


def as_written(
    path: Path, cells: TableCells, use: TableUse, options: TableOptions, notes: Sequence[str] = ()
) -> WrittenTable:
    if not (names := cells.table.column_names):
        raise malformed(path, "it is empty")
    if not cells.is_written:
        names = list(name_columns(path, names, options.names))
    key = find_numbering(names, cells.separator)
    lines = np.arange(1, cells.table.num_rows + 1) if cells.lines is None else cells.lines
    table = with_periods(cells.table).rename_columns(names)
    loaded = LoadedTable(path, table, lines, cells.unit, tuple(notes), key, cells.codebooks)
    return WrittenTable(
        loaded,
        _find_features(loaded, use),
        replace(options, text=tuple(loaded.find(*options.text))),
        CellSpelling(options.decimal, options.day_first),
        None if cells.unquoted is None else cells.unquoted.rename_columns(names),
    )


def options_for(use: TableUse, options: TableOptions) -> TableOptions:
    # What is left out cannot be ambiguous, and a class such as `true` is compared as it is written.
    is_worded = use.label and not all(name.lstrip("-").isdigit() for name in use.classes)
    text = (*options.text, *use.left_out, *([use.label] if is_worded else []))
    return replace(options, text=text, sheet=use.table or options.sheet)


def _find_features(loaded: LoadedTable, use: TableUse) -> list[str]:
    named = loaded.find(*filter(None, (use.label, *use.left_out)))
    features = [name for name in loaded.table.column_names if name not in (*named, *loaded.key)]
    if not features:
        raise _unfit(loaded.path, "it has no columns besides the label")
    if not loaded.table.num_rows:
        raise _unfit(loaded.path, "it has no rows")
    return features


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

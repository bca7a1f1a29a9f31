"""Makes inputs, labels and groups of the columns of a table. Every machine gets the same bits.

Numbers are scaled in float64 with one subtraction and one division, and then rounded to float32.
IEEE 754 fixes the result of each step. `compute.exact.quantize` makes fixed point of them.
"""

from bisect import bisect_right
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field, replace
from decimal import Decimal
from functools import partial
from typing import TYPE_CHECKING, Any, Final
from zlib import crc32

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from compute.exact.quantize import Float32s, Float64s, Int64s
from compute.exact.token_rows import CUT, have_flag
from compute.features.cells import (
    CellUnfit,
    is_number,
    read_numbers,
    read_texts,
    value_key,
    words_of,
)
from compute.features.columns import TableColumns, locate_cell, naming_cell
from compute.features.document import (
    CYCLE_STEPS,
    CategoryFeature,
    ClassLabel,
    DateFeature,
    Feature,
    FeatureLabel,
    FeaturesDocument,
    NumberFeature,
    NumberLabel,
    TextFeature,
    VectorFeature,
    width_of,
)
from compute.features.levels import NO_LEVEL, UNKNOWN_LEVEL, ListedColumn, levels_of, number_levels
from compute.features.notation import ScaledColumn, read_values
from compute.features.words import describe_column
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, listed, quoted
from p2p_aios.types.fairness import (
    DECIMAL,
    FairnessTerms,
    SensitiveColumn,
    columns_of,
    group_ranges,
)
from p2p_aios.types.pretrained import PretrainedBase

if TYPE_CHECKING:
    from p2p_aios.tables.reader import TablePurpose

CELLS_MAX: Final = 1 << 29
"""Largest number of inputs of all rows in one matrix: 2 GiB."""
VALUE_MAX: Final = 128 - 2.0**-17
"""The largest float32 in the range of fixed point."""


@dataclass(frozen=True, slots=True)
class LabelledRows:
    """Rows from which a model can learn."""

    x: Float32s = field(repr=False)
    """(rows, width of the document), all within ±128."""
    y: npt.NDArray[Any] = field(repr=False)
    """(rows,): class numbers as int64, or scaled numbers as float32."""
    unlabelled: int
    """Number of rows that were left out because their label is missing."""
    groups: Int64s | None = field(default=None, repr=False)
    """As `find_groups` gives them."""
    unlisted: int = 0
    """Those of `unlabelled` that a recommendation must miss, because it does not list the item."""


class ColumnInputs:
    """Inputs from the columns of each row. Other kinds of inputs say only how they differ."""

    unlabelled = "rows without a label"
    """What people call the rows that `labelled` leaves out."""
    revealed = "which of them have missing values"
    base: PretrainedBase | None = None
    is_by_row = True
    """Whether a single row of a table gives inputs."""
    has_graph = True
    """Whether an ONNX graph can make them."""
    rows_at_once = CELLS_MAX
    start_warnings: tuple[str, ...] = ()
    """For a task that starts from a model with these inputs."""
    texts: frozenset[str] = frozenset()
    """`column_key`s of the columns that the reader of tables must leave as they are written."""

    def __init__(self, document: FeaturesDocument) -> None:
        self.document = document

    @property
    def purpose(self) -> "TablePurpose":
        """For rows that a model predicts: each gets an answer, and the notations settle doubts."""
        from p2p_aios.tables.reader import TablePurpose  # Validators need no reader of files.

        columns = (self.document.label, *self.document.features)
        noted = (column_key(c.name) for c in columns if isinstance(c, ScaledColumn) and c.notation)
        levels: dict[str, tuple[str, ...]] = {column_key(column.name): () for column in columns}
        levels |= {column_key(c.name): c.values for c in columns_of(self.document.fairness)}
        levels |= {column_key(c.name): levels_of(c) for c in columns if isinstance(c, ListedColumn)}
        return TablePurpose(frozenset(noted), not self.texts, self.texts, self.codes, levels)

    @property
    def codes(self) -> frozenset[str]:
        """`column_key`s of the literal columns."""
        columns = (self.document.label, *self.document.features)
        literal = (use for use in columns if isinstance(use, ListedColumn) and use.is_literal)
        return frozenset(column_key(use.name) for use in literal)

    def check_by_row(self) -> None:
        """Raises Invalid(`recommender_misfit`) unless they are `is_by_row`."""

    def transform(self, table: pa.Table, first_row: int = 0) -> Float32s:
        self.check_by_row()
        check_cells(table.num_rows, self.document.width)
        x = np.zeros((table.num_rows, self.document.width), np.float32)
        self.fill(x, table, first_row)
        return x

    def fill(self, x: Float32s, table: pa.Table, first_row: int) -> None:
        """x: zeros, (rows, width)."""
        document, missing, start = self.document, {*map(value_key, self.document.missing)}, 0
        columns = TableColumns(table, document).of_features(document)
        for feature, named in zip(document.features, columns, strict=True):
            inputs = x[:, start : start + width_of(feature)]
            for place, (name, column) in enumerate(named):
                with naming_cell(name, first_row):
                    _fill(inputs[:, place:], feature, column, missing, document.clip)
            start += width_of(feature)

    def labelled(self, table: pa.Table) -> LabelledRows:
        document, label = self.document, self.document.label
        column = TableColumns(table, document).require([label.name])[0]
        y, is_labelled = read_labels(label, column, document.missing)
        if isinstance(label, NumberLabel):
            y = scale_numbers(y, label, VALUE_MAX)
        x, groups = self.transform(table), find_groups(document, table)
        if is_labelled.all():
            return LabelledRows(x, y, 0, groups)
        groups = None if groups is None else groups[is_labelled]
        return LabelledRows(x[is_labelled], y[is_labelled], int((~is_labelled).sum()), groups)

    def count_cut(self, x: Float32s) -> int:
        """The rows whose texts were too long."""
        return int(have_flag(x, CUT).sum()) if self.base else 0

    def find_cut(self, table: pa.Table, /) -> npt.NDArray[np.bool_]:
        """Tell for each row whether its text is too long. Raises as `transform`."""
        return np.zeros(len(table), np.bool_)

    def describe_base(self) -> list[str]:
        """What a training leaves out of the pretrained model."""
        return []

    def describe_changes(self, _table: pa.Table, /) -> list[str]:
        """Say what the model gets otherwise than it is written."""
        return []

    def describe_cut(self, x: Float32s) -> list[str]:
        return self.cut_notes(self.count_cut(x))

    def cut_notes(self, count: int) -> list[str]:
        if not count:
            return []
        name, length = quoted(self.document.features[0].name), self.document.width
        return [f"texts of {name} that are cut after {length} tokens: {count:,}"]

    def describe_label(self) -> tuple[str, str]:
        return describe_column(self.document.label)

    def describe_revealed(self) -> str:
        """What a reader of the document learns about the sample from which it was made."""
        columns = (*self.document.features, self.document.label)
        scaled = sum(isinstance(c, ScaledColumn) for c in columns)
        categories = sum(len(c.categories) for c in columns if isinstance(c, CategoryFeature))
        parts = ["the names of the columns", self.revealed]
        if scaled:
            parts.append(f"the rounded mean and spread of {scaled} of them")
        if categories:
            parts.append(f"{categories} categories")
        if isinstance(self.document.label, ClassLabel):
            parts.append(f"all {len(self.document.label.classes)} classes, also rare ones")
        if self.document.fairness is not None:
            parts.append("the groups of the sensitive columns")
        return "; ".join(parts)


def read_labels(
    label: FeatureLabel, column: pa.ChunkedArray, missing: Collection[str]
) -> tuple[npt.NDArray[Any], npt.NDArray[np.bool_]]:
    """Class numbers, or numbers in the unit of the label, and which rows have one.

    Raises Invalid: `unknown_class`, `cell_unfit`, and `label_unfit` if no row has one.
    """
    values: npt.NDArray[Any]
    with naming_cell(label.name):
        if isinstance(label, ClassLabel):
            values = _class_numbers(label, column, {*map(value_key, missing)})
            is_labelled = values >= 0
        else:
            read = partial(read_values, label) if isinstance(label, NumberLabel) else read_numbers
            values = read(column, {*map(value_key, missing)})
            is_labelled = ~np.isnan(values)
    if not is_labelled.any():
        raise Invalid("label_unfit", f"no row has a value in the column {label.name!r}")
    return values, is_labelled


def find_groups(document: FeaturesDocument, table: pa.Table) -> Int64s | None:
    """As `number_groups`, or None if the document has no sensitive columns."""
    if document.fairness is None:
        return None
    return number_groups(document.fairness, TableColumns(table, document), document.missing)


def number_groups(terms: FairnessTerms, table: TableColumns, missing: Collection[str]) -> Int64s:
    """The group of each row in each sensitive column, by its number: (rows, columns).

    Raises Invalid: `column_missing`, `column_ambiguous`, and `cell_unfit` for lists or bytes.
    """
    columns = table.require([sensitive.name for sensitive in terms.columns])
    gaps, numbers = {*map(value_key, missing)}, []
    for sensitive, own, column in zip(
        terms.columns, group_ranges(terms.columns), columns, strict=True
    ):
        with naming_cell(sensitive.name):
            distinct = read_texts(column)
        keys = ("" if key in gaps else key for key in map(value_key, distinct.texts))
        places = _places_of(sensitive, keys)
        numbers.append(np.array([own[place] for place in places], np.int64)[distinct.indices])
    return np.stack(numbers, axis=1)


def _places_of(sensitive: SensitiveColumn, keys: Iterable[str]) -> list[int]:
    """Among the groups of the column. -1 is its rest."""
    if sensitive.has_bands:
        edges = [*map(Decimal, sensitive.values)]
        return [bisect_right(edges, Decimal(key)) if DECIMAL.fullmatch(key) else -1 for key in keys]
    places = {value_key(value): place for place, value in enumerate(sensitive.values)}
    return [places.get(key, -1) for key in keys]


def count_unknown(document: FeaturesDocument, table: pa.Table) -> dict[str, int]:
    """For each column of categories: its values that are neither listed nor missing.

    Call it for a table that `transform` has taken.
    """
    columns, missing = TableColumns(table, document), {*map(value_key, document.missing)}
    counts = {}
    for feature in document.features:
        if isinstance(feature, CategoryFeature):
            (column,) = columns.require([feature.name])
            numbers = category_numbers(replace(feature, marks_missing=True), column, missing)
            counts[feature.name] = int((numbers == len(feature.categories)).sum())
    return counts


def check_cells(rows: int, width: int) -> None:
    if rows * width > CELLS_MAX:
        raise Invalid(
            "too_many_rows",
            f"{rows:,} rows with {width:,} inputs each are too many; "
            f"at most {CELLS_MAX // width:,} rows are allowed",
        )


def _fill(
    inputs: Float32s, feature: Feature, column: pa.ChunkedArray, missing: Collection[str], clip: int
) -> None:
    """Write the inputs that one column gives. inputs: zeros, (rows, at least their number)."""
    match feature:
        case NumberFeature() | DateFeature():
            numbers = read_values(feature, column, missing)
            inputs[:, 0] = scale_numbers(numbers, feature, clip)
            if feature.marks_missing:
                inputs[:, 1] = np.isnan(numbers)
            if isinstance(feature, DateFeature):
                _fill_cycles(inputs[:, 1 + feature.marks_missing :], feature, numbers)
        case CategoryFeature():
            inputs[np.arange(len(inputs)), category_numbers(feature, column, missing)] = 1
        case TextFeature():
            _fill_words(inputs, feature, column, missing)
        case VectorFeature():
            inputs[:, 0] = read_unscaled(column, missing)


def scale_numbers(numbers: Float64s, scaling: ScaledColumn, clip: float) -> Float32s:
    with np.errstate(over="ignore"):
        scaled = numbers - float(scaling.center)
        scaled /= float(scaling.scale)
    result: Float32s = scaled.clip(-clip, clip, out=scaled).astype(np.float32)
    result[np.isnan(result)] = 0
    # Adding 0 turns -0 into 0, so that equal values have equal bits.
    result += 0
    return result


def read_unscaled(column: pa.ChunkedArray, missing: Collection[str]) -> Float64s:
    # The way of a float32 through its text would end at the same float32.
    is_ready = pa.types.is_float32(column.type) and not any(map(is_number, missing))
    numbers = read_numbers(column.cast(pa.float64()) if is_ready else column, missing)
    is_unfit = ~(np.abs(numbers) <= VALUE_MAX)
    if is_unfit.any():
        raise CellUnfit(int(is_unfit.argmax()), "this model needs a number between -128 and 128")
    return numbers + 0


def _fill_cycles(inputs: Float32s, feature: DateFeature, seconds: Float64s) -> None:
    rows = np.flatnonzero(~np.isnan(seconds))
    whole, start = seconds[rows].astype(np.int64), 0
    for cycle in feature.cycles:
        step_s, steps = CYCLE_STEPS[cycle]
        inputs[rows, start + whole // step_s % steps] = 1
        start += steps


def category_numbers(
    feature: CategoryFeature, column: pa.ChunkedArray, missing: Collection[str]
) -> Int64s:
    numbers, unknown = number_levels(feature, column, missing), len(feature.categories)
    numbers[numbers == UNKNOWN_LEVEL] = unknown
    numbers[numbers == NO_LEVEL] = unknown + feature.marks_missing
    return numbers


def _fill_words(
    inputs: Float32s, feature: TextFeature, column: pa.ChunkedArray, missing: Collection[str]
) -> None:
    distinct = read_texts(column)
    bags = np.zeros((len(distinct.texts), feature.buckets), np.bool_)
    for bag, key in zip(bags, map(value_key, distinct.texts), strict=True):
        if key not in missing:
            bag[[crc32(word.encode()) % feature.buckets for word in words_of(key)]] = True
    inputs[:] = bags[distinct.indices]


def _class_numbers(label: ClassLabel, column: pa.ChunkedArray, missing: Collection[str]) -> Int64s:
    """(rows,), -1 where the label is missing."""
    numbers = number_levels(label, column, missing)
    if len(unknown := np.flatnonzero(numbers == UNKNOWN_LEVEL)):
        fault = CellUnfit(int(unknown[0]), f"this is none of the classes {listed(label.classes)}")
        message, details = locate_cell(fault, label.name)
        raise Invalid("unknown_class", message, **details)
    return numbers

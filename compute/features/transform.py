"""Applies a features document to a table. Every machine gets the same bits.

Numbers are scaled in float64 with one subtraction and one division, and then rounded to float32.
IEEE 754 fixes the result of each step. `compute.exact.quantize` makes fixed point of them.
"""

from bisect import bisect_right
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from decimal import Decimal
from functools import partial
from typing import Any, Final
from zlib import crc32

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from compute.exact.quantize import Float32s, Float64s, Int64s
from compute.exact.token_rows import ANSWER, CUT, have_flag
from compute.features.baskets import Baskets, read_baskets
from compute.features.cells import (
    CellUnfit,
    class_key,
    is_number,
    read_numbers,
    read_texts,
    value_key,
    words_of,
)
from compute.features.chats import chat_columns_of
from compute.features.columns import TableColumns
from compute.features.document import (
    CYCLE_STEPS,
    AnswerLabel,
    CategoryFeature,
    ClassLabel,
    DateFeature,
    Feature,
    FeatureLabel,
    FeaturesDocument,
    NumberFeature,
    NumberLabel,
    TextFeature,
    TokenFeature,
    VectorFeature,
    basket_of,
    tokens_of,
    width_of,
)
from compute.features.notation import read_values
from compute.features.tokens import fill_chats, fill_tokens
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed, quoted
from p2p_aios.types.fairness import DECIMAL, FairnessTerms, SensitiveColumn, group_ranges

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


def transform(document: FeaturesDocument, table: pa.Table, first_row: int = 0) -> Float32s:
    """The inputs of a model for each row: (rows, width), all within ±128. It needs no label.

    first_row: rows before `table`, if it is a part of a file. Messages count them.

    Raises Invalid: `column_missing`, `column_ambiguous`, `cell_unfit`, `too_many_rows`, and as
    `check_by_row`.
    """
    check_by_row(document)
    _check_cells(table.num_rows, document.width)
    x = np.zeros((table.num_rows, document.width), np.float32)
    if (tokens := tokens_of(document)) and (chats := chat_columns_of(document)):
        with naming_cell(chats.choose(table.column_names)[0], first_row):
            for fault in fill_chats(x, tokens, chats.rows(table), chats.read):
                raise fault
        return x
    columns = TableColumns(table, document).of_features(document)
    missing = {value_key(text) for text in document.missing}
    start = 0
    for feature, named in zip(document.features, columns, strict=True):
        inputs = x[:, start : start + width_of(feature)]
        for place, (name, column) in enumerate(named):
            with naming_cell(name, first_row):
                _fill(inputs[:, place:], feature, column, missing, document.clip)
        start += width_of(feature)
    return x


def transform_labelled(document: FeaturesDocument, table: pa.Table) -> LabelledRows:
    """Inputs and labels of the rows that have a label.

    Raises Invalid: `unknown_class`, `label_unfit` if no row has one, and the codes of `transform`.
    """
    label = document.label
    if isinstance(label, AnswerLabel):
        x = transform(document, table)
        if not (is_answered := have_flag(x, ANSWER)).any():
            why = f"has an answer of the assistant within its first {document.width} tokens"
            raise Invalid("label_unfit", f"no chat in the column {label.name!r} {why}")
        zeros = np.zeros(np.count_nonzero(is_answered), np.int64)
        return LabelledRows(x[is_answered], zeros, len(x) - len(zeros))
    if (basket := basket_of(document)) is not None and isinstance(label, ClassLabel):
        baskets = find_baskets(TableColumns(table, document), basket.name, label, document.missing)
        if not (rows := len(baskets.held_out)):
            why = f"has two values of {label.name!r}, with one of {listed(label.classes)}"
            raise Invalid("label_unfit", f"no value of {basket.name!r} {why}")
        _check_cells(rows, document.width)
        return LabelledRows(*baskets.rows(), table.num_rows - rows, None, len(baskets.asked) - rows)
    column = TableColumns(table, document).require([label.name])[0]
    y, is_labelled = read_labels(label, column, document.missing)
    if isinstance(label, NumberLabel):
        y = _scaled(y, label, VALUE_MAX)
    x, groups = transform(document, table), find_groups(document, table)
    if is_labelled.all():
        return LabelledRows(x, y, 0, groups)
    groups = None if groups is None else groups[is_labelled]
    return LabelledRows(x[is_labelled], y[is_labelled], int((~is_labelled).sum()), groups)


def check_by_row(document: FeaturesDocument) -> None:
    """Raises Invalid(`recommender_misfit`) if a single row of a table gives no inputs."""
    if basket_of(document) is not None:
        raise Invalid(
            "recommender_misfit",
            "this model recommends items, and decides nothing about a row; use `aios model "
            "recommend MODEL ITEM...`, or `aios model score` for a table",
        )


def find_baskets(
    table: TableColumns, per: str, items: ClassLabel, missing: Collection[str]
) -> Baskets:
    """per: the column of the users. Raises Invalid: `cell_unfit`, and as `require`."""
    texts = []
    for name, column in zip((per, items.name), table.require([per, items.name]), strict=True):
        with naming_cell(name):
            texts.append(read_texts(column))
    return read_baskets(texts[0], texts[1], items.classes, {*map(value_key, missing)})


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
            numbers = _category_numbers(replace(feature, marks_missing=True), column, missing)
            counts[feature.name] = int((numbers == len(feature.categories)).sum())
    return counts


def describe_cut(document: FeaturesDocument, x: Float32s) -> list[str]:
    """A sentence about the rows whose texts were too long, if there are some."""
    return cut_notes(document, int(have_flag(x, CUT).sum()) if tokens_of(document) else 0)


def name_unlabelled(document: FeaturesDocument) -> str:
    """What people call the rows that `transform_labelled` leaves out."""
    if isinstance(document.label, AnswerLabel):
        return f"chats without an answer in their first {document.width} tokens"
    if basket_of(document) is not None:
        return "rows that repeat, have no listed item, or are alone with their user"
    return "rows without a label"


def cut_notes(document: FeaturesDocument, count: int) -> list[str]:
    if (tokens := tokens_of(document)) is None or not count:
        return []
    return [f"texts of {quoted(tokens.name)} that are cut after {tokens.length} tokens: {count:,}"]


@contextmanager
def naming_cell(column: str, first_row: int = 0) -> Iterator[None]:
    """Turns CellUnfit into Invalid(`cell_unfit`). Rows count from 1, without the header."""
    try:
        yield
    except CellUnfit as fault:
        message, details = _locate(fault, column, first_row)
        raise Invalid("cell_unfit", message, **details) from None


def _check_cells(rows: int, width: int) -> None:
    if rows * width > CELLS_MAX:
        raise Invalid(
            "too_many_rows",
            f"{rows:,} rows with {width:,} inputs each are too many; "
            f"at most {CELLS_MAX // width:,} rows are allowed",
        )


def _locate(fault: CellUnfit, column: str, first_row: int = 0) -> tuple[str, dict[str, Any]]:
    """A message, and its parts for callers that know the file and the line."""
    row = first_row + fault.row + 1
    details = {"row": row, "column": column, "why": fault.why}
    return f"row {row}, column {quoted(column)}: {fault.why}", details


def _fill(
    inputs: Float32s, feature: Feature, column: pa.ChunkedArray, missing: Collection[str], clip: int
) -> None:
    """Write the inputs that one column gives. inputs: zeros, (rows, at least their number)."""
    match feature:
        case NumberFeature():
            _fill_number(inputs, feature, read_values(feature, column, missing), clip)
        case DateFeature():
            seconds = read_values(feature, column, missing)
            _fill_number(inputs, feature, seconds, clip)
            _fill_cycles(inputs[:, 1 + feature.marks_missing :], feature, seconds)
        case CategoryFeature():
            inputs[np.arange(len(inputs)), _category_numbers(feature, column, missing)] = 1
        case TextFeature():
            _fill_words(inputs, feature, column, missing)
        case VectorFeature():
            inputs[:, 0] = _unscaled(column, missing)
        case TokenFeature():
            for fault in fill_tokens(inputs, feature, column):
                raise fault


def _fill_number(
    inputs: Float32s, feature: NumberFeature | DateFeature, numbers: Float64s, clip: int
) -> None:
    inputs[:, 0] = _scaled(numbers, feature, clip)
    if feature.marks_missing:
        inputs[:, 1] = np.isnan(numbers)


def _scaled(
    numbers: Float64s, scaling: NumberFeature | DateFeature | NumberLabel, clip: float
) -> Float32s:
    with np.errstate(over="ignore"):
        scaled = (numbers - float(scaling.center)) / float(scaling.scale)
    # Adding 0 turns -0 into 0, so that equal values have equal bits.
    result: Float32s = np.nan_to_num(np.clip(scaled, -clip, clip)).astype(np.float32) + 0
    return result


def _unscaled(column: pa.ChunkedArray, missing: Collection[str]) -> Float64s:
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


def _category_numbers(
    feature: CategoryFeature, column: pa.ChunkedArray, missing: Collection[str]
) -> Int64s:
    unknown = len(feature.categories)
    places = dict.fromkeys(("", *missing), unknown + feature.marks_missing)
    places |= {value_key(text): place for place, text in enumerate(feature.categories)}
    distinct = read_texts(column)
    numbers = [places.get(value_key(text), unknown) for text in distinct.texts]
    return np.array(numbers, np.int64)[distinct.indices]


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
    places = dict.fromkeys(("", *missing), -1)
    places |= {class_key(text): place for place, text in enumerate(label.classes)}
    distinct = read_texts(column)
    numbers = [places.get(class_key(text), places.get(value_key(text))) for text in distinct.texts]
    if None in numbers:
        fault = distinct.unfit(
            numbers.index(None), f"this is none of the classes {listed(label.classes)}"
        )
        message, details = _locate(fault, label.name)
        raise Invalid("unknown_class", message, **details)
    return np.array(numbers, np.int64)[distinct.indices]

"""The inputs of a features document as one code for each column (`compute.exact.tabular`)."""

from collections.abc import Iterator
from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from compute.exact.quantize import Int32s, quantize
from compute.exact.tabular import GAP, InputColumn
from compute.features.cells import value_key
from compute.features.columns import TableColumns, naming_cell
from compute.features.document import (
    CYCLE_STEPS,
    CategoryFeature,
    DateFeature,
    Feature,
    FeaturesDocument,
    NumberFeature,
    width_of,
)
from compute.features.inputs import category_numbers, scale_numbers
from compute.features.notation import read_values
from p2p_aios.errors import Invalid


def input_columns(document: FeaturesDocument) -> tuple[InputColumn, ...]:
    return tuple(column for feature in document.features for _, column in name_columns(feature))


def has_columns(document: FeaturesDocument, columns: tuple[InputColumn, ...]) -> bool:
    kinds = NumberFeature | DateFeature | CategoryFeature
    is_coded = all(isinstance(feature, kinds) for feature in document.features)
    return is_coded and input_columns(document) == columns


def name_columns(feature: Feature) -> Iterator[tuple[str, InputColumn]]:
    """Raises Invalid(`features_misfit`)."""
    if isinstance(feature, CategoryFeature):
        yield feature.name, InputColumn(width_of(feature))
        return
    if not isinstance(feature, NumberFeature | DateFeature):
        raise Invalid("features_misfit", "this model takes only numbers, dates and categories")
    yield feature.name, InputColumn(0, feature.marks_missing)
    for cycle in feature.cycles if isinstance(feature, DateFeature) else ():
        yield f"{feature.name}:{cycle.name.lower()}", InputColumn(CYCLE_STEPS[cycle][1], True)


def code_table(document: FeaturesDocument, table: pa.Table, first_row: int = 0) -> Int32s:
    """What the inputs of `transform` stand for, without making them. Raises as `transform`."""
    codes, place = np.empty((len(input_columns(document)), table.num_rows), np.int32), 0
    columns = TableColumns(table, document).of_features(document)
    missing = {*map(value_key, document.missing)}
    for feature, ((name, cells),) in zip(document.features, columns, strict=True):
        with naming_cell(name, first_row):
            for column in _code_cells(document, feature, cells, missing):
                codes[place], place = column, place + 1
    return codes


def _code_cells(
    document: FeaturesDocument, feature: Feature, cells: pa.ChunkedArray, missing: set[str]
) -> Iterator[npt.NDArray[Any]]:
    if isinstance(feature, CategoryFeature):
        yield category_numbers(feature, cells, missing)
    elif isinstance(feature, NumberFeature | DateFeature):
        numbers = read_values(feature, cells, missing)
        is_gap, scaled = np.isnan(numbers), quantize(scale_numbers(numbers, feature, document.clip))
        yield np.where(is_gap, GAP, scaled) if feature.marks_missing else scaled
        for cycle in feature.cycles if isinstance(feature, DateFeature) else ():
            step_s, steps = CYCLE_STEPS[cycle]
            yield np.where(is_gap, steps, np.nan_to_num(numbers).astype(np.int64) // step_s % steps)

"""Predicts with a trained model, which reads the columns or the images that it was trained on.

A row has these columns, each with a text, a number, a truth value or null. An image is its resized
pixels in base64. The result is `ModelFamily.outputs`, as little-endian int32.
"""

from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, cast

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from compute.answers.skills import Json, is_exact_number, malformed
from compute.batch.api import (
    BYTE_WORK,
    ColumnRows,
    EvenResults,
    OpenedTable,
    Questions,
    ReadingOptions,
    ResultColumns,
    RowError,
    RowResult,
    TableTask,
    predicted_cells,
    read_threshold,
)
from compute.export.api import (
    OddValueTally,
    TrainedModel,
    has_own_type,
    prediction_names,
    type_predictions,
)
from compute.features.api import check_type, doubt_type, inputs_of, naming_cell, read_typed
from compute.formats.trained.cells import SentColumn, find_inputs
from compute.formats.trained.model import TrainedFolder
from p2p_aios.tables.names import column_key, quoted

OUTPUTS_AT_ONCE: Final = 1 << 17
ROWS_TOGETHER: Final = 1 << 16
"""Of a model without a base."""


class TrainedPredictTask(TableTask):
    """All its versions give the same results."""

    @property
    def rows_together(self) -> int:
        return super().rows_together if self.model.base else ROWS_TOGETHER

    @property
    def predicts_from_texts(self) -> bool:
        return self.model.base is not None and self.model.image is None

    def read(self, path: Path, options: ReadingOptions, notes: list[str]) -> Questions:
        source = self.open_input(path, options, notes)
        if (image := self.model.image) is not None:
            yield from source.read_images(image, image.name)
            return
        with source.open() as table:
            yield from _read_inputs(table, self._trained, notes)

    def load(self) -> None:
        trained = self._trained
        trained.check_predicts()
        trained.family.outputs(trained.parameters, np.zeros((1, trained.features.width), np.int32))

    def calculate(self, rows: Sequence[Json]) -> list[RowResult]:
        return _predict(self._trained, rows)

    def calculate_slice(self, rows: Sequence[bytes]) -> Sequence[RowResult]:
        if isinstance(rows, ColumnRows):
            return _predict_table(self._trained, rows.table)
        return super().calculate_slice(rows)

    def estimate_rows(self, rows: Sequence[bytes]) -> NDArray[np.int64]:
        if self.model.base or not isinstance(rows, ColumnRows):
            return super().estimate_rows(rows)
        sizes, results = rows.sizes, np.full(len(rows), self.estimate_result_bytes(b""))
        return np.stack([sizes, results, self.model.row_work + BYTE_WORK * sizes], axis=1)

    def columns(self, options: ReadingOptions) -> ResultColumns:
        model = self._trained.with_decision(options.positive, read_threshold(options))
        return _PredictionColumns(model, is_typed=self.reads_types and has_own_type(model.features))

    @property
    def _trained(self) -> TrainedModel:
        return cast(TrainedFolder, self.model).trained


class _PredictionColumns:
    is_prediction = True

    def __init__(self, model: TrainedModel, *, is_typed: bool) -> None:
        self._is_typed = is_typed
        self.names: Sequence[str] = prediction_names(model)
        self._model, self._width = model, max(1, len(model.classes))
        self.value_bytes = 4 * self._width

    def is_sound(self, _value: bytes) -> bool:
        return True

    def cells(self, values: bytes, is_csv: bool) -> list[pa.Array]:
        outputs = np.frombuffer(values, "<i4").reshape(-1, self._width)
        predicted = self._model.read_outputs(outputs)
        cells = predicted_cells(predicted, is_csv)
        if self._is_typed and not is_csv:
            cells[0] = type_predictions(self._model.features, predicted.values)
        return cells


def _read_inputs(table: OpenedTable, model: TrainedModel, notes: list[str]) -> Questions:
    features, purpose = model.features, inputs_of(model.features).purpose
    inputs = find_inputs(features, table.header)
    unsettled = {name for name, key, _ in inputs if column_key(key) not in purpose.settled}
    codes = [name for name, key, _ in inputs if column_key(key) in purpose.codes]
    scanned = table.scan(unsettled.__contains__, codes)
    columns = [SentColumn(scanned, name, use, features.missing) for name, _, use in inputs]
    odd, start = OddValueTally(features, model.traits.ignores_tails), 0
    doubts: dict[str, None] = {}
    rows_max = 1 + OUTPUTS_AT_ONCE // max(1, len(model.classes))
    for part in table.slice(scanned, [name for name, _, _ in inputs], rows_max, is_coded=True):
        spelled, sent = {}, {}
        errors: dict[int, RowError] = {}
        for (name, key, use), column in zip(inputs, columns, strict=True):
            if table.refuses_misread:
                check_type(features, use, part[name])
            doubts |= dict.fromkeys(doubt_type(features, use, part[name]))
            given = read_typed(features, key, part[name]) if table.reads_types else part[name]
            with naming_cell(name, start):
                spelled[key] = column.spell(given)
            sent[key] = column.encode(spelled[key])
            unfit = column.find_unfit(spelled[key])
            for row, cell in enumerate(spelled[key].to_pylist() if unfit else ()):
                if cell in unfit and row not in errors:
                    errors[row] = RowError("cell_unfit", f"column {quoted(name)}: {unfit[cell]}")
        block = table.block_of_cells(part, pa.table(sent), errors)
        if len(good := block.places):
            cells = pa.table(spelled)
            odd.add(cells.take(good) if block.errors else cells, start + good)
        yield block
        start += len(part)
    notes += [*doubts, *odd.describe()]


def _predict(model: TrainedModel, records: Sequence[Json]) -> list[RowResult]:
    """Rows share a table only if each would give its columns the same types. A null fits any."""
    numeric = {name for own in records for name, cell in own.items() if _is_number(cell)}
    alike: dict[tuple[tuple[str, bool], ...], list[int]] = defaultdict(list)
    for number, own in enumerate(records):
        kinds = (name in numeric if c is None else _is_number(c) for name, c in own.items())
        alike[tuple(zip(own, kinds, strict=True))].append(number)
    results: dict[int, RowResult] = {}
    for columns, numbers in alike.items():
        table = _table_of(dict(columns), [records[number] for number in numbers])
        results.update(zip(numbers, _predict_table(model, table), strict=True))
    return [results[number] for number in range(len(records))]


def _predict_table(model: TrainedModel, table: pa.Table) -> Sequence[RowResult]:
    batches, counts = zip(*model.output_batches(table), strict=True)
    outputs = np.concatenate(batches).astype("<i4")
    if not any(counts):
        return EvenResults(outputs.tobytes(), outputs[0].nbytes)
    cut = inputs_of(model.features).find_cut(table).tolist()
    return [RowResult(z.tobytes(), is_cut=own) for z, own in zip(outputs, cut, strict=True)]


def _table_of(are_numbers: dict[str, bool], records: Sequence[Json]) -> pa.Table:
    if not are_numbers:
        raise malformed("a row needs a column")
    try:
        return pa.table(
            {
                name: pa.array([own[name] for own in records], pa.float64())
                if is_number
                else pa.array([_text_of(own[name]) for own in records], pa.string())
                for name, is_number in are_numbers.items()
            }
        )
    except UnicodeError:
        raise malformed("a text is not UTF-8") from None


def _is_number(cell: Any) -> bool:
    return isinstance(cell, float) or is_exact_number(cell)


def _text_of(cell: Any) -> str | None:
    if isinstance(cell, list | dict):
        raise malformed("a cell is a text, a number, a truth value or null")
    return cell if cell is None or isinstance(cell, str) else str(cell).lower()

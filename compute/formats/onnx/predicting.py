"""Predicts with a graph. `rows` has the form of its rows, and `results` that of its results."""

from collections.abc import Generator, Sequence
from contextlib import closing
from dataclasses import replace
from functools import cached_property, partial
from pathlib import Path
from typing import Final, Self, cast

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from compute.answers.skills import Json
from compute.batch.api import (
    BYTE_WORK,
    FRAME_BYTES,
    ColumnRows,
    Questions,
    ReadingOptions,
    RowBlock,
    RowResult,
    TableTask,
    join_pieces,
)
from compute.export.api import has_own_type
from compute.features.document import FeaturesDocument
from compute.formats.onnx.columns import GraphColumns
from compute.formats.onnx.metering import fit_model
from compute.formats.onnx.model import OnnxModel
from compute.formats.onnx.reading import BLOCK_BYTES, find_columns, read_input
from compute.formats.onnx.results import ResultCodec
from compute.formats.onnx.rows import RowCells, cells_of_objects, cells_of_table, decode_cells
from compute.models.overtime import check_overtime
from p2p_aios.types.batches import PART_ROWS_MAX

SLICE_WORK: Final = 1 << 36
"""Between two looks at the clock."""
BLOCK_ROWS: Final = 1 << 16


class GraphTask(TableTask):
    """What all tasks of this format share. All their versions give the same results."""

    @property
    def rows_together(self) -> int:
        return max(1, min(SLICE_WORK // self.model.row_work, PART_ROWS_MAX))

    @property
    def knows_work(self) -> bool:
        return True

    def load(self) -> None:
        _ = self._model.program

    def estimate_result_bytes(self, _row: bytes) -> int:
        return self._model.terms.result_bytes + FRAME_BYTES

    @property
    def _model(self) -> OnnxModel:
        return cast(OnnxModel, self.model)


class GraphPredictTask(GraphTask):
    @property
    def predicts_from_texts(self) -> bool:
        return self._model.companions.tokens is not None

    def fitted_to(self, path: Path, options: ReadingOptions) -> Self:
        fit = partial(self._fit, path, options)
        return replace(self, model=fit(self._model).with_fields(refit=fit))

    def find_columns(self, header: pa.Table, options: ReadingOptions) -> list[str]:
        found = find_columns(self._model.companions, header, options, [])
        return [name for names in found for name in names]

    def read(self, path: Path, options: ReadingOptions, notes: list[str]) -> Questions:
        notes += self.model.notes
        rows_max = min(BLOCK_ROWS, 1 + BLOCK_BYTES // self._model.terms.result_bytes)
        return read_input(self.open_input(path, options, notes), self._model.companions, rows_max)

    def calculate(self, rows: Sequence[Json]) -> Sequence[RowResult]:
        return self._calculate(cells_of_objects(self._model.document, rows))

    def calculate_slice(self, rows: Sequence[bytes]) -> Sequence[RowResult]:
        if isinstance(rows, ColumnRows):
            return self._calculate(cells_of_table(self._model.document, rows.table))
        return super().calculate_slice(rows)

    def estimate_rows(self, rows: Sequence[bytes]) -> NDArray[np.int64]:
        if not isinstance(rows, ColumnRows):
            return super().estimate_rows(rows)
        sizes, results = rows.sizes, np.full(len(rows), self.estimate_result_bytes(b""))
        return np.stack([sizes, results, self.model.row_work + BYTE_WORK * sizes], axis=1)

    def columns(self, options: ReadingOptions) -> GraphColumns:
        features = self._features if self.reads_types else None
        typed = features if features and has_own_type(features) else None
        return GraphColumns(self._model.document, self._model.terms, options, typed)

    @property
    def _features(self) -> FeaturesDocument | None:
        return self._model.beside.features if self._model.beside else None

    @cached_property
    def _codec(self) -> ResultCodec:
        terms = self._model.terms
        return ResultCodec(terms.layout, self._model.document.classes, terms.result_bytes)

    def _read_blocks(self, path: Path, options: ReadingOptions) -> Generator[RowBlock]:
        yield from read_input(
            self.open_input(path, options, []), self._model.companions, BLOCK_ROWS
        )

    def _fit(self, path: Path, options: ReadingOptions, model: OnnxModel) -> OnnxModel:
        with closing(replace(self, model=model)._read_blocks(path, options)) as blocks:
            return fit_model(model, blocks)

    def _calculate(self, cells: RowCells) -> Sequence[RowResult]:
        model, places, pieces = self._model, [], list[Sequence[RowResult]]()
        for rows, feeds in decode_cells(model.document, cells):
            check_overtime()
            for outcome in model.run(feeds):
                places.append(rows[outcome.rows])
                if outcome.outputs:
                    pieces.append(self._codec.encode(outcome.outputs))
                else:
                    code = outcome.fault.code if outcome.fault else "graph_failed"
                    pieces.append([RowResult(error=code)] * len(outcome.rows))
        order, results = np.concatenate(places), join_pieces(pieces)
        if (np.diff(order) > 0).all():
            return results
        return [results[place] for place in order.argsort().tolist()]

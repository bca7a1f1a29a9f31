"""Reads the cells of a table for one input. An empty one is NaN, or an empty text."""

from dataclasses import replace
from typing import TYPE_CHECKING, Any

import numpy as np
import pyarrow as pa

from compute.batch.api import RowError
from compute.exact.graph.form import Tensor
from compute.features.api import naming_cell, read_values, transform
from compute.features.cells import as_text, value_key
from compute.features.document import DateFeature, NumberFeature, TextFeature
from compute.formats.onnx.matching import lacking_columns
from compute.formats.onnx.rows import encode_cells, encode_single
from compute.formats.onnx.values import describe_range, fit_shape, narrow, read_value
from compute.formats.trained.cells import SentColumn
from p2p_aios.errors import Invalid
from p2p_aios.tables.columns import MISSING_WORDS
from p2p_aios.tables.names import quoted
from p2p_aios.tables.scanning import ScannedTable

if TYPE_CHECKING:
    from compute.formats.onnx.companions import Companions

RowErrors = dict[int, RowError]
"""By the places of their rows. A row keeps its first."""


class InputReader:
    """One input of a graph, with the names of its columns."""

    def __init__(self, model: "Companions", place: int, names: list[str]) -> None:
        self.names, self._model, self._input = names, model, model.document.inputs[place]
        self._feature = model.features.features[place] if model.features else None
        self.takes_texts = self._input.is_text or isinstance(self._feature, TextFeature)
        self.has_notation = getattr(self._feature, "notation", None) is not None

    def read(
        self, table: ScannedTable, part: pa.Table, start: int, errors: RowErrors
    ) -> list[pa.Array]:
        """Make its cells for a slice that begins at `start`.

        Raises Invalid: `cell_unfit`, `column_missing`.
        """
        own, first, features = self._input, part[self.names[0]], self._model.features
        if features and isinstance(self._feature, TextFeature):
            alone = replace(features, features=(self._feature,))
            words = transform(alone, pa.table({self._feature.name: first}), start)
            return encode_cells(words[:, np.newaxis])
        if len(self.names) == 1 and pa.types.is_nested(first.type):
            return self._read_lists(first, errors)
        if len(self.names) == 1 and own.size > 1:
            raise lacking_columns([own], [name for name in table.types if name])
        shape, columns = fit_shape(own, (len(self.names),)), list[Any]()
        for name in self.names:
            with naming_cell(name, start):
                if own.is_text:
                    columns.append(as_text(part[name]).cast(pa.string()))
                else:
                    columns.append(self._read_numbers(table, name, part[name], errors))
        if own.is_text:
            return columns
        return encode_cells(np.stack(columns, axis=1).reshape(len(part), *shape))

    def _read_lists(self, column: pa.ChunkedArray, errors: RowErrors) -> list[pa.Array]:
        own, rows = self._input, []
        for row, cell in enumerate(column):
            try:
                rows.append(encode_single([read_value(own, cell.as_py())]))
            except Invalid as fault:
                errors.setdefault(row, _unfit(self.names[0], fault.message))
                rows.append([""] * (own.size if own.is_text else 1))
        return [pa.array(cells, pa.string()) for cells in zip(*rows, strict=True)]

    def _read_numbers(
        self, table: ScannedTable, name: str, column: pa.ChunkedArray, errors: RowErrors
    ) -> Tensor:
        dtype, kind = self._input.sent_dtype, column.type
        if pa.types.is_integer(kind) and dtype.kind != "f":
            x, is_unfit = narrow(column.fill_null(0).to_numpy(), dtype)
            is_unfit |= column.is_null().to_numpy()
        elif pa.types.is_integer(kind) or pa.types.is_floating(kind):
            x, is_unfit = narrow(column.cast(pa.float64(), safe=False).to_numpy(), dtype)
        else:
            x, is_unfit = narrow(self._parse(table, name, column, errors), dtype)
        for row in np.flatnonzero(is_unfit).tolist():
            errors.setdefault(row, _unfit(name, f"the model needs {describe_range(dtype)}"))
        return x

    def _parse(
        self, table: ScannedTable, name: str, column: pa.ChunkedArray, errors: RowErrors
    ) -> Tensor:
        """Read other cells as a trained model does, so that a stray word fails only its row."""
        use, features = self._feature, self._model.features
        if not isinstance(use, NumberFeature | DateFeature):
            use = NumberFeature(name, "0", "1", marks_missing=False)
            if self._model.is_ours and pa.types.is_temporal(column.type):
                use = DateFeature(name, "0", "1", marks_missing=False, cycles=())
        missing = features.missing if features else MISSING_WORDS
        sent = SentColumn(table, name, use, missing)
        spelled = sent.spell(column)
        if unfit := sent.find_unfit(spelled):
            cells = spelled.to_pylist()
            for row, cell in enumerate(cells):
                if cell in unfit:
                    errors.setdefault(row, _unfit(name, unfit[cell]))
                    cells[row] = None
            spelled = pa.chunked_array([cells], spelled.type)
        return read_values(use, spelled, {*map(value_key, missing)})


def _unfit(name: str, why: str) -> RowError:
    return RowError("cell_unfit", f"column {quoted(name)}: {why}")

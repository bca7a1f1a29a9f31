"""Reads the cells of a table for one input. An empty one is NaN, or an empty text."""

from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from compute.batch.api import OpenedTable, RowError
from compute.exact.graph.form import Tensor
from compute.exact.quantize import Int64s
from compute.features.api import (
    check_type,
    doubt_type,
    naming_cell,
    read_typed,
    read_values,
    transform,
)
from compute.features.cells import as_text, value_key
from compute.features.document import DateFeature, NumberFeature, TextFeature, VectorFeature
from compute.formats.onnx.categories import NONE, map_spellings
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
_UNKNOWN: Final = "none of the model's categories; are they rare, or spelled in another way?"
_TWINS: Final = "taken for one category, but the model has several that differ only in blanks"
_AS_NONE: Final = "missing, and taken for the model's category 'None'"
_DURATIONS: Final = "durations, which the model gets as numbers of {}; has it learned that unit?"
_NO_UNIT: Final = (
    "{} has durations, but an ONNX file does not say in which unit it takes them; convert the "
    "column to numbers in the unit of the training, such as seconds by pandas' dt.total_seconds()"
)
_INFINITE: Final = "infinite, or too large for the model's type"
_MISSING: Final = "missing, and the model gets NaN"


class InputReader:
    """One input of a graph, with the names of its columns."""

    def __init__(
        self, model: "Companions", place: int, names: list[str], source: OpenedTable
    ) -> None:
        self._source, self._doubts = source, dict[str, None]()
        self.names, self._model, self._input = names, model, model.document.inputs[place]
        feature = model.features.features[place] if model.features else None
        self._feature = None if isinstance(feature, VectorFeature) else feature
        self.takes_texts = self._input.is_text or isinstance(self._feature, TextFeature)
        self.has_notation = getattr(self._feature, "notation", None) is not None
        self.spelled: dict[str, pa.ChunkedArray] = {}
        """The last slice, as the features of an export of AIOS read it."""
        self._categories = [model.categories.get((place, at)) for at in range(len(names))]
        self._filled = {name for at, name in enumerate(names) if (place, at) in model.filled}
        self._odd_rows: dict[tuple[str, str], Tensor] = {}
        self._odd_counts: dict[tuple[str, str], tuple[int, int]] = {}
        self._rows = 0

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
        if len(self.names) == 1 and pa.types.is_nested(first.type) and not self._feature:
            return self._read_lists(first, errors)
        if len(self.names) == 1 and own.size > 1:
            raise lacking_columns([own], [name for name in table.types if name])
        shape, columns = fit_shape(own, (len(self.names),)), list[Any]()
        for name, known in zip(self.names, self._categories, strict=True):
            with naming_cell(name, start):
                column = self._convert(name, part[name])
                if own.is_text:
                    columns.append(self._read_texts(name, column, known))
                else:
                    columns.append(x := self._read_numbers(table, name, column, errors))
                    self._mark_numbers(name, x, known)
        if own.is_text:
            return columns
        return encode_cells(np.stack(columns, axis=1).reshape(len(part), *shape))

    def count_odd(self, start: int, places: Int64s) -> None:
        """Count the gaps and unknown categories in these rows of the last slice."""
        self._rows += len(places)
        for problem, is_odd in self._odd_rows.items():
            if len(odd := places[is_odd[places]]):
                count, first = self._odd_counts.get(problem, (0, start + int(odd[0])))
                self._odd_counts[problem] = count + len(odd), first

    def describe_odd(self) -> list[str]:
        """Make notes as `OddValueTally`. They repeat no value, which may be private."""
        counts = [
            f"{n:,} of {self._rows:,} values of {quoted(name)} are {why} (first in row {at + 1})"
            for (name, why), (n, at) in self._odd_counts.items()
        ]
        return [*self._doubts, *counts]

    def _convert(self, name: str, column: pa.ChunkedArray) -> pa.ChunkedArray:
        """Only the features of an export of AIOS tell how a model has learned times."""
        features, use = self._model.features, self._feature
        if features and use:
            if self._source.refuses_misread:
                check_type(features, use, column)
            self._doubts |= dict.fromkeys(doubt_type(features, use, column))
            return read_typed(features, use.name, column) if self._source.reads_types else column
        if pa.types.is_duration(column.type):
            if self._source.refuses_misread:
                raise Invalid("cell_unfit", _NO_UNIT.format(quoted(name)), columns=[name])
            why = _DURATIONS.format(column.type.unit)
            self._odd_rows[name, why] = column.is_valid().to_numpy()
        return column

    def _mark_numbers(self, name: str, x: Tensor, known: list[Any] | None) -> None:
        self._odd_rows[name, _INFINITE] = np.isinf(x)
        if known:
            self._odd_rows[name, _UNKNOWN] = ~np.isin(x, known) & ~np.isnan(x)
        if not (self._model.is_ours or name in self._filled):
            self._odd_rows[name, _MISSING] = np.isnan(x)

    def _read_texts(
        self, name: str, column: pa.ChunkedArray, known: list[Any] | None
    ) -> pa.ChunkedArray:
        texts = as_text(column).cast(pa.string())
        if self._feature:
            self.spelled[self._feature.name] = texts
        if not known:
            return texts
        spellings = map_spellings(known, self._model.version)
        places = pc.index_in(texts, pa.array([*spellings]))
        if twins := [text.strip() for text in known if spellings[text.strip()] != text]:
            self._odd_rows[name, _TWINS] = pc.is_in(texts, pa.array(twins)).to_numpy()
        if spellings.get("") == NONE == max(known):  # Its place does not tell a gap from the word.
            self._odd_rows[name, _AS_NONE] = pc.equal(texts, pa.scalar("")).to_numpy()
        self._odd_rows[name, _UNKNOWN] = places.is_null().to_numpy()
        return pc.coalesce(pc.take(pa.array([*spellings.values()]), places), texts)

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
        elif (pa.types.is_integer(kind) or pa.types.is_floating(kind)) and not self._feature:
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
        if self._feature:
            self.spelled[use.name] = spelled
        return read_values(use, spelled, {*map(value_key, missing)})


def _unfit(name: str, why: str) -> RowError:
    return RowError("cell_unfit", f"column {quoted(name)}: {why}")

"""The columns of an output: a classifier's decision first, then the other outputs in order."""

import math
from collections.abc import Iterator, Sequence

import numpy as np
import pyarrow as pa

from compute.batch.api import ClassColumns, ReadingOptions, predicted_cells, read_threshold
from compute.exact.graph.form import TEXT, Tensor
from compute.export.api import PredictedRows, type_predictions
from compute.features.document import FeaturesDocument
from compute.formats.onnx.document import GraphDocument, OutputForm, RowTerms, ScoreKind
from compute.formats.onnx.layout import is_regression, read_scores, type_classes
from compute.formats.onnx.results import ResultCodec
from p2p_aios.errors import Invalid


class GraphColumns:
    """The `ResultColumns` of a graph. Raises Invalid(`decision_malformed`)."""

    is_prediction = True

    def __init__(
        self,
        document: GraphDocument,
        terms: RowTerms,
        options: ReadingOptions,
        typed: FeaturesDocument | None = None,
    ) -> None:
        """typed: the features of an export of AIOS, if its label has a type of its own."""
        self._typed = typed if document.classes or is_regression(terms.layout) else None
        self._layout = layout = terms.layout
        self._codec = ResultCodec(layout, document.classes, terms.result_bytes)
        deciding, self._threshold = {layout.label, layout.scores} - {None}, read_threshold(options)
        self._others = [place for place in range(len(layout.forms)) if place not in deciding]
        self.classes = document.classes if deciding else ()
        if self._threshold is not None and layout.kind is ScoreKind.SCORES:
            raise Invalid("decision_malformed", "this model gives no probabilities for --threshold")
        if options.positive is not None and not self.classes:
            raise Invalid("decision_malformed", "this model names no classes for --positive")
        self._rule = ClassColumns(self.classes, options.positive, self._threshold)
        self.value_bytes = self._codec.value_bytes
        self.names: Sequence[str] = _keep_apart(self._name_columns(document))

    def is_sound(self, values: bytes) -> bool:
        return self._codec.is_sound(values)

    def cells(self, values: bytes, is_csv: bool) -> list[pa.Array]:
        outputs, layout, cells = self._codec.decode(values), self._layout, []
        others = self._others
        if self.classes:
            places, scores = self._decide(outputs)
            if layout.kind is ScoreKind.SCORES and layout.scores is not None:
                scores, others = scores[:, :0], [layout.scores, *others]
            predicted = PredictedRows(type_classes(self.classes)[places], scores)
            cells += predicted_cells(predicted, is_csv)
        for place in others:
            y = outputs[place]
            cells += [_nest(layout.forms[place], y)] if isinstance(y, list) else map(_column, y.T)
        if self._typed and not is_csv:
            cells[0] = type_predictions(self._typed, cells[0].to_numpy(zero_copy_only=False))
        return cells

    def decide(self, values: bytes) -> tuple[Tensor, Tensor]:
        """As `DecidingColumns.decide`."""
        outputs = self._codec.decode(values)
        if self.classes:
            return self._decide(outputs)
        if not is_regression(self._layout) or self._layout.forms[0].dtype == TEXT:
            why = "this model gives neither a class nor one number; for classes, put it into a "
            raise Invalid("label_unfit", f"{why}folder whose config.json names them in id2label")
        return np.ravel(outputs[0]).astype(np.float64), np.zeros((len(outputs[0]), 0))

    def _decide(self, outputs: Sequence[Tensor | list[Tensor]]) -> tuple[Tensor, Tensor]:
        layout, scores = self._layout, np.zeros((len(outputs[0]), 0))
        if layout.scores is not None:
            scores = read_scores(np.asarray(outputs[layout.scores]), layout.kind)
        if layout.label is None or self._threshold is not None:
            return self._rule.choose(scores), scores
        return np.ravel(outputs[layout.label]), scores

    def _name_columns(self, document: GraphDocument) -> Iterator[str]:
        layout = self._layout
        if self.classes or is_regression(layout):
            yield "prediction"
        if layout.scores is not None:
            word = "score" if layout.kind is ScoreKind.SCORES else "probability"
            yield from (f"{word}_{name}" for name in self.classes)
        for place in () if is_regression(layout) else self._others:
            name, width = document.outputs[place].name, layout.forms[place].width
            yield from (f"{name}_{n}" for n in range(width)) if width > 1 else [name]


def _keep_apart(names: Iterator[str]) -> list[str]:
    """An output of a graph may have the name of another column."""
    reserved = "error", "file", "custom_id"
    taken = dict.fromkeys(reserved)
    for name in names:
        while name in taken:
            name += "_"
        taken[name] = None
    return [*taken][len(reserved) :]


def _column(values: Tensor) -> pa.Array:
    return pa.array(values, pa.string() if values.dtype == TEXT else None)


def _nest(form: OutputForm, rows: list[Tensor]) -> pa.Array:
    """Make lists of lists, from the innermost axis."""
    cells = _column(np.concatenate([np.zeros(0, form.dtype), *(y.ravel() for y in rows)]))
    for axis in reversed(range(form.rank)):
        lengths = np.repeat(
            [0, *(y.shape[axis] for y in rows)], [1, *(math.prod(y.shape[:axis]) for y in rows)]
        )
        cells = pa.ListArray.from_arrays(pa.array(lengths.cumsum(), pa.int32()), cells)
    return cells

"""The columns that the results of each task give in an output."""

from collections.abc import Sequence
from typing import Protocol

import numpy as np
import pyarrow as pa

from compute.batch.models import ChosenModel
from compute.batch.record import ReadingOptions
from compute.export.api import PredictedRows, TrainedModel, prediction_cells, prediction_names
from compute.features.api import choose_decision
from compute.features.document import ClassLabel
from p2p_aios.errors import Invalid
from p2p_aios.types.batches import BatchTask


class ResultColumns(Protocol):
    names: Sequence[str]

    def is_sound(self, value: bytes, /) -> bool:
        """Whether an honest worker could return this value, which has the right length."""

    def cells(self, values: bytes, is_csv: bool, /) -> list[pa.Array]:
        """The columns for sound values, one after another."""


def columns_of(chosen: ChosenModel, options: ReadingOptions) -> ResultColumns:
    """Raises Invalid(`decision_malformed`)."""
    if chosen.model.task is BatchTask.RERANK:
        return _ScoreColumns()
    if chosen.model.task is not BatchTask.PREDICT:
        return _VectorColumns(chosen.width)
    try:
        threshold = None if options.threshold is None else float(options.threshold)
    except ValueError:
        raise Invalid("decision_malformed", "the threshold is no number") from None
    if isinstance(chosen.source, TrainedModel):
        model = chosen.source.with_decision(options.positive, threshold)
        return _PredictionColumns(model, chosen.width)
    return _ClassColumns(chosen.classes, options.positive, threshold)


class _VectorColumns:
    names: Sequence[str] = ("embedding",)

    def __init__(self, width: int) -> None:
        self._width = width

    def is_sound(self, value: bytes) -> bool:
        return _is_finite(value)

    def cells(self, values: bytes, _is_csv: bool) -> list[pa.Array]:
        vectors = pa.FixedSizeListArray.from_arrays(np.frombuffer(values, "<f4"), self._width)
        return [vectors.cast(pa.list_(pa.float32()))]


class _ScoreColumns:
    names: Sequence[str] = ("score",)

    def is_sound(self, value: bytes) -> bool:
        return _is_finite(value)

    def cells(self, values: bytes, _is_csv: bool) -> list[pa.Array]:
        return [pa.array(np.frombuffer(values, "<f4").astype(np.float64))]


class _PredictionColumns:
    """Of a trained model."""

    def __init__(self, model: TrainedModel, width: int) -> None:
        self.names: Sequence[str] = prediction_names(model)
        self._model, self._width = model, width

    def is_sound(self, _value: bytes) -> bool:
        return True

    def cells(self, values: bytes, is_csv: bool) -> list[pa.Array]:
        outputs = np.frombuffer(values, "<i4").reshape(-1, self._width)
        return _predicted_cells(self._model.read_outputs(outputs), is_csv)


class _ClassColumns:
    """Of a pretrained classifier. It decides as `choose_classes`, but from probabilities."""

    def __init__(
        self, classes: tuple[str, ...], positive: str | None, threshold: float | None
    ) -> None:
        if threshold is not None and positive is None:
            raise Invalid("decision_malformed", "name the class of --threshold with --positive")
        rule = choose_decision(ClassLabel("class", classes), positive, threshold)
        self.names: Sequence[str] = ["prediction", *(f"probability_{name}" for name in classes)]
        self._classes, self._threshold = np.array(classes, object), threshold
        self._positive = classes.index(rule.positive) if rule else 0

    def is_sound(self, value: bytes) -> bool:
        probabilities = np.frombuffer(value, "<f8")
        return bool(((probabilities >= 0) & (probabilities <= 1)).all())

    def cells(self, values: bytes, is_csv: bool) -> list[pa.Array]:
        probabilities = np.frombuffer(values, "<f8").reshape(-1, len(self._classes))
        ranks = probabilities.copy()
        if self._threshold is not None:
            is_positive = probabilities[:, self._positive] >= self._threshold
            ranks[:, self._positive] = np.where(is_positive, np.inf, -np.inf)
        predicted = PredictedRows(self._classes[ranks.argmax(axis=1)], probabilities)
        return _predicted_cells(predicted, is_csv)


def _is_finite(value: bytes) -> bool:
    return bool(np.isfinite(np.frombuffer(value, "<f4")).all())


def _predicted_cells(predicted: PredictedRows, is_csv: bool) -> list[pa.Array]:
    values, *probabilities = prediction_cells(predicted)
    if is_csv:
        return [values, *probabilities]
    values = values if predicted.values.dtype == object else pa.array(predicted.values)
    return [values, *(column.cast(pa.float64()) for column in probabilities)]

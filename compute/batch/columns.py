"""The columns that the results of a task give in an output, and those that several tasks use."""

from collections.abc import Callable, Sequence
from typing import Any, Protocol, runtime_checkable

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from compute.batch.parts import RowResult
from compute.batch.record import ReadingOptions
from compute.exact.quantize import Float64s, Int64s
from compute.export.api import PredictedRows, prediction_cells
from compute.features.api import choose_decision
from compute.features.document import ClassLabel
from p2p_aios.errors import Invalid


class ResultColumns(Protocol):
    names: Sequence[str]
    value_bytes: int
    """Of the result of one row. 0 if they differ: `is_sound` then gets them singly."""
    is_prediction: bool
    """Whether the output looks like that of `aios model predict`."""

    def is_sound(self, values: bytes, /) -> bool:
        """Tell whether an honest worker could return these values, which follow one another."""

    def cells(self, values: bytes, is_csv: bool, /) -> list[pa.Array]:
        """Make the columns for sound values, which follow one another."""


@runtime_checkable
class DecidingColumns(Protocol):
    """Those of a model that `aios model score` can compare with labels."""

    classes: tuple[str, ...]
    """A regression has none."""

    def decide(self, values: bytes, /) -> tuple[NDArray[Any], Float64s]:
        """Give the place of each row's class, or its number; and its scores for the classes."""


class NumberColumns:
    """A column for each number of a `float_result`."""

    is_prediction = False

    def __init__(self, *names: str) -> None:
        self.names: Sequence[str] = names
        self.value_bytes = 4 * len(names)

    def is_sound(self, value: bytes) -> bool:
        return _is_finite(value)

    def cells(self, values: bytes, _is_csv: bool) -> list[pa.Array]:
        numbers = np.frombuffer(values, "<f4").reshape(-1, len(self.names))
        return [pa.array(column.astype(np.float64)) for column in numbers.T]


class VectorColumns:
    """One column with all numbers of a `float_result`."""

    is_prediction = False

    def __init__(self, name: str, width: int) -> None:
        self.names: Sequence[str] = (name,)
        self.value_bytes, self._width = 4 * width, width

    def is_sound(self, value: bytes) -> bool:
        return _is_finite(value)

    def cells(self, values: bytes, _is_csv: bool) -> list[pa.Array]:
        vectors = pa.FixedSizeListArray.from_arrays(np.frombuffer(values, "<f4"), self._width)
        return [vectors.cast(pa.list_(pa.float32()))]


class ClassColumns:
    """A prediction from probabilities in float64. It decides as `choose_classes`."""

    is_prediction = True

    def __init__(
        self, classes: tuple[str, ...], positive: str | None, threshold: float | None
    ) -> None:
        if threshold is not None and positive is None:
            raise Invalid("decision_malformed", "name the class of --threshold with --positive")
        rule = choose_decision(ClassLabel("class", classes), positive, threshold)
        self.names: Sequence[str] = ["prediction", *(f"probability_{name}" for name in classes)]
        self.value_bytes = 8 * len(classes)
        self._classes, self._threshold = np.array(classes, object), threshold
        self._positive = classes.index(rule.positive) if rule else 0

    def is_sound(self, value: bytes) -> bool:
        probabilities = np.frombuffer(value, "<f8")
        return bool(((probabilities >= 0) & (probabilities <= 1)).all())

    def cells(self, values: bytes, is_csv: bool) -> list[pa.Array]:
        probabilities = np.frombuffer(values, "<f8").reshape(-1, len(self._classes))
        predicted = PredictedRows(self._classes[self.choose(probabilities)], probabilities)
        return predicted_cells(predicted, is_csv)

    def choose(self, probabilities: Float64s) -> Int64s:
        """Find the place of each row's class."""
        ranks = probabilities.copy()
        if self._threshold is not None:
            is_positive = probabilities[:, self._positive] >= self._threshold
            ranks[:, self._positive] = np.where(is_positive, np.inf, -np.inf)
        return np.asarray(ranks.argmax(axis=1))


def is_result(columns: ResultColumns, value: bytes) -> bool:
    """Tell whether this is one sound value."""
    return columns.value_bytes in (0, len(value)) and passes(columns.is_sound, value)


def passes(is_sound: Callable[[bytes], bool], values: bytes) -> bool:
    """Apply a check to the bytes of a worker. If it fails in any way, they are unsound."""
    try:
        return is_sound(values)
    except Exception:  # noqa: BLE001  # boundary: no bytes of a worker may end a run
        return False


def float_result(numbers: Sequence[float], is_cut: bool = False) -> RowResult:
    """Make a result of numbers, as little-endian float32."""
    return RowResult(np.array(numbers, "<f4").tobytes(), is_cut=is_cut)


def read_threshold(options: ReadingOptions) -> float | None:
    """Read the threshold of a decision. Raises Invalid(`decision_malformed`)."""
    try:
        return None if options.threshold is None else float(options.threshold)
    except ValueError:
        raise Invalid("decision_malformed", "the threshold is no number") from None


def predicted_cells(predicted: PredictedRows, is_csv: bool) -> list[pa.Array]:
    """Make the columns of predictions, as `aios model predict` does."""
    values, *probabilities = prediction_cells(predicted)
    if is_csv:
        return [values, *probabilities]
    values = values if predicted.values.dtype == object else pa.array(predicted.values)
    return [values, *(column.cast(pa.float64()) for column in probabilities)]


def _is_finite(value: bytes) -> bool:
    return bool(np.isfinite(np.frombuffer(value, "<f4")).all())

"""The columns that the results of a task give in an output, and those that several tasks use."""

from collections.abc import Sequence
from typing import Protocol

import numpy as np
import pyarrow as pa

from compute.batch.parts import RowResult
from compute.batch.record import ReadingOptions
from compute.export.api import PredictedRows, prediction_cells
from p2p_aios.errors import Invalid


class ResultColumns(Protocol):
    names: Sequence[str]
    value_bytes: int
    """Of the result of one row."""
    is_prediction: bool
    """Whether the output looks like that of `aios model predict`, which has no `is_cut`."""

    def is_sound(self, values: bytes, /) -> bool:
        """Tell whether an honest worker could return these values, which follow one another."""

    def cells(self, values: bytes, is_csv: bool, /) -> list[pa.Array]:
        """Make the columns for sound values, which follow one another."""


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

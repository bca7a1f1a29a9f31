"""Gives predictions the type that the label had in the training."""

from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, date, datetime, time
from decimal import Decimal
from typing import Any, Final

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

from compute.features.api import INTEGER, has_booleans, marked_type
from compute.features.document import ClassLabel, ColumnType, FeaturesDocument
from p2p_aios.tables.times import as_durations


def type_predictions(features: FeaturesDocument, values: npt.NDArray[Any]) -> pa.Array:
    """Convert values of `TrainedModel.classes`, or the numbers of a regression."""
    label, kind = features.label, marked_type(features, features.label.name)
    if not isinstance(label, ClassLabel):
        return as_durations(values) if kind == ColumnType.DURATION else pa.array(values)
    names = pa.array(label.classes, pa.string())
    places = pc.index_in(pa.array(values).cast(pa.string()), names)
    with suppress(ValueError, ArithmeticError, TypeError):  # Anybody may have written the features.
        return _read_classes(label, kind).take(places)
    return names.take(places)


def has_own_type(features: FeaturesDocument) -> bool:
    """Tell whether its predictions may have another type than `TrainedModel.classes`."""
    label = features.label
    is_boolean = isinstance(label, ClassLabel) and has_booleans(label)
    return is_boolean or marked_type(features, label.name) is not None


def _read_classes(label: ClassLabel, kind: ColumnType | None) -> pa.Array:
    if kind == ColumnType.DURATION:
        return as_durations(np.array(label.classes, np.float64))
    if kind in _PARSERS:
        return pa.array([*map(_PARSERS[kind], label.classes)])
    if kind is None and has_booleans(label):
        return pa.array([name.lower() == "true" for name in label.classes])
    if kind != ColumnType.TEXT and all(map(INTEGER.fullmatch, label.classes)):
        return pa.array([*map(int, label.classes)], pa.int64())
    return pa.array(label.classes, pa.string())


def _parse_timestamp(text: str) -> datetime:
    moment = datetime.fromisoformat(text)
    return moment.astimezone(UTC) if moment.tzinfo else moment


_PARSERS: Final[dict[ColumnType | None, Callable[[str], Any]]] = {
    ColumnType.FLOAT: float,
    ColumnType.DECIMAL: Decimal,
    ColumnType.DATE: date.fromisoformat,
    ColumnType.TIME: time.fromisoformat,
    ColumnType.TIMESTAMP: _parse_timestamp,
}

"""Durations and periods, whose stored integers mean nothing without their type.

A duration is ticks of its unit, and a period of pandas is steps of its frequency since 1970. As
plain values, a duration is its seconds, and a period is the text that pandas prints for it.
"""

import json
import re
from collections.abc import Collection
from contextlib import suppress
from typing import Any, Final, Self

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

UNIT_DIGITS: Final = {"s": 0, "ms": 3, "us": 6, "ns": 9}
"""The decimals of a second that each unit has."""
_SECONDS_MAX: Final = 9e12
"""As many microseconds still fit into 64 bits."""
_PERIOD: Final = "pandas.period"
_TYPE_NAME, _TYPE_SETTINGS = b"ARROW:extension:name", b"ARROW:extension:metadata"
_UNIT: Final = b"aios:unit"
_FREQUENCY: Final = re.compile(r"\d*([A-Za-z]+)(?:-([A-Z]{3}))?")
_FORMER_STEPS: Final = {"A": "Y", "H": "h", "T": "min", "S": "s", "L": "ms", "U": "us", "N": "ns"}
"""As pandas wrote them before version 2.2."""
_STEPS: Final = ("Y", "Q", "M", "W", "B", "D", "h", "min", *UNIT_DIGITS)
_WEEKDAYS: Final = ("SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT")
_FIRST_SUNDAY: Final = np.datetime64("1969-12-28")
_DAY: Final = np.timedelta64(1, "D")


class PeriodType(pa.ExtensionType):  # type: ignore[misc]
    """The type of pandas, for a process without pandas. Only pandas may register its name."""

    def __init__(self, settings: bytes) -> None:
        self._settings = settings
        super().__init__(pa.int64(), _PERIOD)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, PeriodType) and self._settings == other._settings

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:
        return hash(self._settings)

    def __arrow_ext_serialize__(self) -> bytes:
        return self._settings

    @classmethod
    def __arrow_ext_deserialize__(cls, _storage: pa.DataType, settings: bytes) -> Self:
        return cls(settings)

    def to_pandas_dtype(self) -> Any:
        import pandas as pd  # Only pandas asks.

        return pd.PeriodDtype(json.loads(self._settings)["freq"])


def with_periods(table: pa.Table) -> pa.Table:
    """Give periods their type. Without pandas, Arrow leaves it in the metadata of a column.

    The durations that `mark_durations` has found get theirs, too.
    """
    for place, head in enumerate(table.schema):
        marks = head.metadata or {}
        if head.type == pa.int64() and marks.get(_TYPE_NAME) == _PERIOD.encode():
            kind = PeriodType(marks.get(_TYPE_SETTINGS, b""))
            if find_frequency(kind):
                table = table.set_column(place, head.name, kind.wrap_array(table.column(place)))
        elif head.type == pa.int64() and (unit := marks.get(_UNIT, b"").decode()) in UNIT_DIGITS:
            table = table.set_column(place, head.name, table.column(place).cast(pa.duration(unit)))
    return table


def mark_durations(table: pa.Table, written: pa.Schema) -> pa.Table:
    """Note the unit of categorical durations, which Arrow reads from Parquet as bare integers.

    written: the schema that the file's writer has stored.
    """
    for place, (head, stored) in enumerate(zip(table.schema, written, strict=False)):
        kind = value_type(stored.type)
        if head.name == stored.name and head.type == pa.int64() and pa.types.is_duration(kind):
            marked = head.with_metadata({_UNIT: kind.unit})
            table = table.set_column(place, marked, table.column(place))
    return table


def as_steps(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Give periods as the integers that a file stores. Other columns stay as they are."""
    return column.cast(pa.int64()) if find_frequency(column.type) else column


def find_frequency(kind: pa.DataType) -> tuple[str, str] | None:
    """Tell the step of periods and where it ends, as `("W", "SUN")`. None for other types."""
    if getattr(kind, "extension_name", "") == _PERIOD:
        with suppress(ValueError, KeyError, TypeError):
            if parts := _FREQUENCY.fullmatch(json.loads(kind.__arrow_ext_serialize__())["freq"]):
                step = _FORMER_STEPS.get(parts[1], parts[1])
                return (step, parts[2] or "") if step in _STEPS else None
    return None


def value_type(kind: pa.DataType) -> pa.DataType:
    """Tell the type of the values, also if they are in a dictionary."""
    return kind.value_type if pa.types.is_dictionary(kind) else kind


def is_counted(kind: pa.DataType) -> bool:
    """Tell whether this is a type of durations or of periods."""
    return bool(pa.types.is_duration(value_type(kind)) or find_frequency(value_type(kind)))


def plain_times(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Give durations as seconds in float64, and periods as text. Other columns stay as they are."""
    if not is_counted(column.type):
        return column
    if pa.types.is_dictionary(column.type):
        values = [chunk.dictionary.take(chunk.indices) for chunk in column.chunks]
        column = pa.chunked_array(values, column.type.value_type)
    counts = column.cast(pa.int64())
    if frequency := find_frequency(column.type):
        coded = counts.combine_chunks().dictionary_encode()
        texts = _print_periods(coded.dictionary.to_numpy(), *frequency)
        return pa.chunked_array([pa.array(texts, pa.string()).take(coded.indices)])
    # By way of its exact digits, so that each unit and a CSV file give the same float.
    exponent = f"e-{UNIT_DIGITS[column.type.unit]}"
    return pc.binary_join_element_wise(counts.cast(pa.string()), exponent, "").cast(pa.float64())


def as_durations(seconds: NDArray[np.float64]) -> pa.Array:
    """Make durations of seconds, rounded to microseconds. NaN is missing."""
    ticks = np.rint(np.nan_to_num(seconds).clip(-_SECONDS_MAX, _SECONDS_MAX) * 1e6)
    return pa.array(ticks.astype(np.int64), pa.duration("us"), mask=np.isnan(seconds))


def finest_duration(kinds: Collection[pa.DataType]) -> pa.DataType | None:
    """Find the type with the finest unit. None unless all of these are types of durations."""
    if not all(map(pa.types.is_duration, kinds)):
        return None
    return max(kinds, key=lambda kind: UNIT_DIGITS[kind.unit], default=None)


def _print_periods(steps: NDArray[np.int64], step: str, end: str) -> list[str]:
    if step == "Q":
        return [f"{1970 + count // 4}Q{count % 4 + 1}" for count in steps.tolist()]
    if step == "W":
        weekday = _WEEKDAYS.index(end) if end in _WEEKDAYS else 0
        lasts = _FIRST_SUNDAY + (7 * steps + weekday) * _DAY
        return [f"{last - 6 * _DAY}/{last}" for last in lasts]
    if step == "B":
        weeks, weekdays = np.divmod(steps + 3, 5)
        return [*map(str, _FIRST_SUNDAY + (1 + 7 * weeks + weekdays) * _DAY)]
    starts = steps.astype(f"datetime64[{'m' if step == 'min' else step}]")
    minutes = ":00" if step == "h" else ""
    return [text.replace("T", " ") + minutes for text in np.datetime_as_string(starts).tolist()]

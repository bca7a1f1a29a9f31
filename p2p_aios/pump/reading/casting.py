"""Gives the values of a source the types that the dataset has declared, without any loss."""

import hashlib
import re
from collections.abc import Mapping, Sequence
from pathlib import Path, PurePath
from typing import Final

import pyarrow as pa

from p2p_aios.errors import Invalid
from p2p_aios.tables.dataset import DataColumn, DataTable

HEADER_BYTES: Final = 100
_DECIMAL: Final = re.compile(r"decimal128\((\d+), (\d+)\)")
_MOMENT: Final = re.compile(r"timestamp\[us(?:, tz=UTC)?\]")
_YEARS: Final = (-62_135_596_800_000_000, 253_402_300_799_999_999)
"""The years 1 to 9999 in microseconds. Outside are values such as `infinity`."""
_DAYS: Final = (-719_162, 2_932_896)
"""The same years in days."""
_CLOCK: Final = (0, 86_399_999_999)
"""A day in microseconds, without 24:00."""


def arrow_type(kind: str) -> pa.DataType:
    """The type that `DataColumn.kind` names."""
    if decimal := _DECIMAL.fullmatch(kind):
        return pa.decimal128(int(decimal[1]), int(decimal[2]))
    if _MOMENT.fullmatch(kind):
        return pa.timestamp("us", "UTC" if "tz" in kind else None)
    if kind == "time64[us]":
        return pa.time64("us")
    return pa.type_for_alias(kind)


def arrow_schema(columns: Sequence[DataColumn]) -> pa.Schema:
    return pa.schema([pa.field(each.name, arrow_type(each.kind)) for each in columns])


def fit_table(found: pa.Table, columns: Sequence[DataColumn]) -> pa.Table:
    """The same rows with the declared names and types. Raises Invalid(`value_unfit`)."""
    wanted = arrow_schema(columns)
    arrays = [
        _fit(array, field.type, column.name)
        for array, field, column in zip(found.columns, wanted, columns, strict=True)
    ]
    return pa.table(arrays, schema=wanted)


def _fit(array: pa.ChunkedArray, wanted: pa.DataType, name: str) -> pa.ChunkedArray:
    try:
        if pa.types.is_string(array.type) and pa.types.is_timestamp(wanted):
            array = array.cast(pa.timestamp("us"))  # Without a zone: the sources write UTC.
        fitted = array if array.type == wanted else array.cast(wanted)
        if pa.types.is_timestamp(wanted):
            _check_range(fitted.cast(pa.int64()), _YEARS)
        elif pa.types.is_date32(wanted):
            _check_range(fitted.cast(pa.int32()), _DAYS)
        elif pa.types.is_time(wanted):
            _check_range(fitted.cast(pa.int64()), _CLOCK)
    except pa.ArrowInvalid, pa.ArrowNotImplementedError:
        raise unfit(name) from None
    return fitted


def _check_range(numbers: pa.ChunkedArray, bounds: tuple[int, int]) -> None:
    import pyarrow.compute as pc

    least, most = pc.min_max(numbers).as_py().values()
    if least is not None and (least < bounds[0] or most > bounds[1]):
        raise pa.ArrowInvalid("out of range")


def file_table(path: PurePath, schema: pa.Schema, origins: Mapping[str, str]) -> DataTable:
    """The table in a file."""
    columns = (
        DataColumn(field.name, str(field.type), origins.get(field.name, ""), field.nullable, "")
        for field in schema
    )
    return DataTable("", path.stem, "", tuple(columns), (), (), ())


def fingerprint(*files: Path) -> str:
    """Changes whenever somebody changes one of the files."""
    marks: list[object] = []
    for file in files:
        # An empty file is like none: a reader of SQLite may create an empty log.
        if file.is_file() and (status := file.stat()).st_size:
            with file.open("rb") as opened:
                header = opened.read(HEADER_BYTES)
            marks += [status.st_ino, status.st_size, status.st_mtime_ns, header]
    return hashlib.sha256(repr(marks).encode()).hexdigest()


def unfit(name: str) -> Invalid:
    """The error for a value that the column's type cannot hold."""
    return Invalid(
        "value_unfit",
        f"column {name!r} has a value that its type cannot hold in a dataset, such as `infinity`, "
        f"`00123` or a word among numbers: read it as text, with --text {name}",
    )


def no_text(name: str) -> Invalid:
    """The error for bytes that are not UTF-8, in a column that is read as text, if it is known."""
    column = f"column {name!r}" if name else "a column"
    return Invalid(
        "value_unfit",
        f"{column} has bytes that are no text in UTF-8: read it with --query and hex(COLUMN)",
    )

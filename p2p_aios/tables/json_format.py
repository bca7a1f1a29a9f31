"""JSON Lines. Arrow parses it fast, but it rounds long numbers and cannot read numbers as text.

Only parts with such values go through the slow parser of Python.
"""

import io
import json
import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from decimal import Decimal
from itertools import islice
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.json

from p2p_aios.tables.csv_format import Positions
from p2p_aios.tables.faults import COLUMNS_MAX, TableFault
from p2p_aios.tables.names import quoted
from p2p_aios.tables.notations import loses_digits

EXACT_MAX: Final = 2.0**53
"""A float holds every integer up to this one."""
DEPTH_MAX: Final = 48
SPARSE_CELLS_FREE: Final = 1 << 23
SPARSE_CELLS_PER_BYTE: Final = 8
"""Each key becomes a column with a cell in each row. So few bytes can ask for many cells."""
CHECKED_ROWS: Final = 100
"""Rows of each part whose floats are compared with their text in any case."""
_LONG_FRACTION: Final = r"\d{12}\.\d|\.0*[1-9]\d{17}|" + "|".join(
    rf"[1-9]\d{{{whole - 1}}}\.\d{{{18 - whole}}}" for whole in range(1, 12)
)
"""Has more digits than a printed float, or is so large that cents can be lost."""
_MISFIT: Final = re.compile(r"Column\(/([^)/]+).*\) changed from")


class JsonMisfit(Exception):
    """A value has another type than its column."""

    def __init__(self, column: str, row: int) -> None:
        super().__init__(column)
        self.column, self.row = column, row


@dataclass(frozen=True, slots=True)
class JsonLines:
    """One JSON object a line. In a column of text, other values become their JSON."""

    text: frozenset[str] = frozenset()
    """Columns that are read as text, whatever they contain."""
    schema: pa.Schema | None = None
    """None: the records decide it."""

    def end_of(self, block: bytes) -> int:
        return block.rfind(b"\n") + 1

    def lines_of(self, data: bytes) -> Positions:
        """For each row that `parse` gives, the lines before it."""
        return np.flatnonzero([bool(line.strip()) for line in data.splitlines()])

    def parse(self, data: bytes) -> pa.Table:
        """Times stay text. Raises TableFault, JsonMisfit."""
        if not data.strip():
            return (pa.schema([]) if self.schema is None else self.schema).empty_table()
        if self.schema is not None:
            texts = {field.name for field in self.schema if field.type == pa.string()}
            return _parse(data, self.schema, texts)
        guessed = self.guess(data)
        schema = pa.schema(list(without_times(pa.struct(guessed.schema))))
        return guessed if schema == guessed.schema else _parse(data, schema, self.text)

    def guess(self, data: bytes) -> pa.Table:
        """With the types that Arrow finds. Raises TableFault, JsonMisfit."""
        _check_shape(data)
        return _parse(_as_text(data, self.text) if self.text else data, None, ())


def find_rounded(table: pa.Table, data: bytes) -> dict[str, int]:
    """Columns in which a float has lost digits, each with the first such row."""
    floats = [field.name for field in table.schema if "double" in str(field.type)]
    if not floats:
        return {}
    is_suspect = any(_has_large_floats(table[name]) for name in floats) or (
        pc.match_substring_regex(pa.scalar(data, pa.large_binary()), _LONG_FRACTION).as_py()
    )
    rounded: dict[str, int] = {}
    for number, row in enumerate(islice(_rows(data), None if is_suspect else CHECKED_ROWS)):
        for name in floats:
            if name not in rounded and _is_too_exact(row.get(name)):
                rounded[name] = number
    return rounded


def _parse(data: bytes, schema: pa.Schema | None, text: Collection[str]) -> pa.Table:
    options = pa.json.ParseOptions(
        explicit_schema=schema,
        unexpected_field_behavior="infer" if schema is None else "error",
        newlines_in_values=False,
    )
    reading = pa.json.ReadOptions(use_threads=False, block_size=len(data))
    try:
        return pa.json.read_json(io.BytesIO(data), reading, options)
    except (pa.ArrowInvalid, pa.ArrowNotImplementedError) as error:
        told = str(error)
    if text:
        return _parse(_as_text(data, text), schema, ())
    # Arrow's messages repeat values, and most name no row.
    row = re.search(r"in row (\d+)", told)
    if (misfit := _MISFIT.search(told)) and row:
        raise JsonMisfit(misfit[1], int(row[1]))
    for number, (line, record) in enumerate(_numbered_rows(data)):
        for name, value in record.items():
            if schema is not None and schema.get_field_index(name) < 0:
                raise TableFault(f"the key {quoted(name)} is not among the first records", line)
            if schema is not None and not _fits(value, schema.field(name).type):
                raise JsonMisfit(name, number)
    raise TableFault("a record from here on does not fit to the first ones")


def _fits(value: Any, kind: pa.DataType) -> bool:
    if isinstance(value, dict) and pa.types.is_struct(kind):
        return all(
            kind.get_field_index(key) >= 0 and _fits(inner, kind.field(key).type)
            for key, inner in value.items()
        )
    if isinstance(value, list) and pa.types.is_list(kind):
        return all(_fits(inner, kind.value_type) for inner in value)
    if kind == pa.int64():
        return value is None or (isinstance(value, int) and -(1 << 63) <= value < 1 << 63)
    return value is None or not pa.types.is_null(kind)


def without_times(kind: pa.DataType) -> pa.DataType:
    """Arrow makes a timestamp of a date, and drops the offset of a time."""
    if pa.types.is_struct(kind):
        return pa.struct([field.with_type(without_times(field.type)) for field in kind])
    if pa.types.is_list(kind):
        return pa.list_(without_times(kind.value_type))
    return pa.string() if pa.types.is_timestamp(kind) else kind


def _check_shape(data: bytes) -> None:
    """Raises TableFault for what would take Arrow too much stack or memory."""
    if data.lstrip()[:1] != b"{":
        raise TableFault("each line must be one JSON object, without a list around them")
    pieces = data.replace(b"\\\\", b"_").replace(b'\\"', b"_").split(b'"')
    bare = np.frombuffer(b"".join(pieces[::2]), np.uint8) | 0x20  # [ and ] become { and }.
    brackets = np.flatnonzero((bare == ord("{")) | (bare == ord("}")))
    depths = np.cumsum(np.where(bare[brackets] == ord("{"), 1, -1))
    if depths.max() > DEPTH_MAX:
        line = b"".join(pieces[::2])[: brackets[np.argmax(depths > DEPTH_MAX)]].count(b"\n")
        why = f"values are nested more than {DEPTH_MAX} deep, or brackets are not closed"
        raise TableFault(why, line, "data_file_too_large")
    pairs = zip(pieces[1::2], pieces[2::2], strict=False)
    keys = len({key for key, after in pairs if after.lstrip()[:1] == b":"})
    cells = keys * int(np.count_nonzero(depths == 0))
    if keys > COLUMNS_MAX or cells > max(SPARSE_CELLS_FREE, SPARSE_CELLS_PER_BYTE * len(data)):
        why = (
            f"the records from here on have {keys} different keys, too many for a table of their "
            "size: keep what varies as values, not as keys"
        )
        raise TableFault(why, code="data_file_too_large")


def _numbered_rows(data: bytes) -> Iterator[tuple[int, dict[str, Any]]]:
    """Raises TableFault."""
    for line, record in enumerate(data.splitlines()):
        if not record.strip():
            continue
        try:
            row = json.loads(record, parse_float=Decimal, object_pairs_hook=_unique)
        except (ValueError, ArithmeticError, RecursionError):
            row = None
        if not isinstance(row, dict):
            raise TableFault("each line must be one JSON object, with each key once", line)
        yield line, row


def _rows(data: bytes) -> Iterator[dict[str, Any]]:
    return (row for _, row in _numbered_rows(data))


def _unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    members = dict(pairs)
    if len(members) < len(pairs):
        raise ValueError("an object has a name twice")
    return members


def _as_text(data: bytes, text: Collection[str]) -> bytes:
    """The same lines, with the values of these columns as text. Raises TableFault."""
    lines = [b""] * len(data.splitlines())
    for line, row in _numbered_rows(data):
        others = [name for name in row if name in text and not isinstance(row[name], str | None)]
        try:
            lines[line] = _write(row | {name: _write(row[name]) for name in others}).encode()
        except (RecursionError, UnicodeError):
            raise TableFault("a value is nested too deep, or is no Unicode", line) from None
    return b"\n".join(lines)


def _write(value: Any) -> str:
    """As `json.dumps`, which cannot write all digits of a Decimal."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{_write(key)}: {_write(value[key])}" for key in value) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(_write, value)) + "]"
    return str(value) if isinstance(value, Decimal) else json.dumps(value, ensure_ascii=False)


def _has_large_floats(column: pa.ChunkedArray) -> bool:
    if pa.types.is_struct(column.type):
        return any(map(_has_large_floats, column.flatten()))
    if pa.types.is_list(column.type):
        return _has_large_floats(pc.list_flatten(column))
    return column.type == pa.float64() and (pc.max(pc.abs(column)).as_py() or 0) >= EXACT_MAX


def _is_too_exact(value: Any) -> bool:
    """Whether the value contains a number that no float can hold."""
    if isinstance(value, dict | list):
        return any(map(_is_too_exact, value.values() if isinstance(value, dict) else value))
    if isinstance(value, Decimal):
        return loses_digits(str(value))
    return isinstance(value, int) and float(Decimal(value)) != value

"""JSON Lines. Arrow parses it fast, but it rounds long numbers and cannot read numbers as text.

Only parts with such values go through the slow parser of Python.
"""

import io
import json
import math
import re
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.json

from p2p_aios.tables.csv_format import Positions
from p2p_aios.tables.faults import TableFault
from p2p_aios.tables.json_shape import check_shape
from p2p_aios.tables.merging import COMPARED_CELLS_MAX, EXACT_MAX
from p2p_aios.tables.names import quoted
from p2p_aios.tables.notations import has_lost_digits, loses_digits
from p2p_aios.tables.texts import NOT_FINITE

_LONG_FRACTION: Final = re.compile(
    rb"[:,\[]\s*-?(?=[\d.]{16}|[\d.]+[eE][-+]?\d{3})(\d+(?:\.\d+)?[eE][-+]?\d+|\d+\.\d+)"
)
"""Has so many digits, or such a power, that a float may not hold it. It may be part of a text."""
_ANY_LONG: Final = r"[\d.]{16}|\d[eE][-+]?\d{3}"
_IDLE_DIGITS: Final = r'"\s*:\s*-?(\d+\.\d+0|[0.]*[1-9][\d.]{18,})\s*[,}]'
_WORDS: Final = frozenset(NOT_FINITE.values())
_KeyPath = tuple[str, ...]
_MISFIT: Final = re.compile(r"Column\(/([^)/]+).*\) changed from")


@dataclass(frozen=True, slots=True)
class _Fraction:
    """A number that is no integer, as its file has it."""

    written: str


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
    has_float_words: bool = False
    """Whether the texts "NaN", "Infinity" and "-Infinity" are floats among numbers."""

    def end_of(self, block: bytes) -> int:
        return block.rfind(b"\n") + 1

    def width_of(self, _begun: bytes) -> int:
        """The beginning of a record does not tell it. `json_shape` counts the keys later."""
        return 0

    def lines_of(self, data: bytes) -> Positions:
        """For each row that `parse` gives, the lines before it."""
        return np.flatnonzero([bool(line.strip()) for line in data.splitlines()])

    def parse(self, data: bytes) -> pa.Table:
        """Times stay text. Raises TableFault, JsonMisfit."""
        if not data.strip():
            return (pa.schema([]) if self.schema is None else self.schema).empty_table()
        if self.schema is not None:
            check_shape(data, self.schema)
            texts = {field.name for field in self.schema if field.type == pa.string()}
            return self._parse_words(data, self.schema, texts)
        guessed = self.guess(data)
        schema = pa.schema(list(without_times(pa.struct(guessed.schema))))
        return guessed if schema == guessed.schema else _parse(data, schema, self.text)

    def guess(self, data: bytes) -> pa.Table:
        """With the types that Arrow finds. Raises TableFault, JsonMisfit."""
        check_shape(data)
        return self._parse_words(_as_text(data, self.text) if self.text else data, None, ())

    def _parse_words(
        self, data: bytes, schema: pa.Schema | None, text: Collection[str]
    ) -> pa.Table:
        try:
            return _parse(data, schema, text)
        except JsonMisfit:
            if not self.has_float_words or (bare := _with_floats(data, schema)) is data:
                raise
        return _parse(bare, schema, text)


def spell_records(data: bytes) -> Iterator[tuple[dict[str, str | None], dict[str, bool]]]:
    """The values of each record as texts, each by itself, and which of them had no quotes.

    Raises TableFault.
    """
    for line, row in _numbered_rows(data, float):
        try:
            "".join(row).encode()
            texts = {name: _spell(value) for name, value in row.items()}
        except RecursionError, UnicodeError:
            raise TableFault("a value is nested too deep, or a key is no Unicode", line) from None
        yield texts, {name: not isinstance(value, str) for name, value in row.items()}


def _spell(value: Any) -> str | None:
    if isinstance(value, str):
        return value.encode(errors="replace").decode()  # JSON allows half a surrogate pair.
    if isinstance(value, float):
        return None if math.isnan(value) else repr(value).removesuffix(".0")
    return None if value is None else json.dumps(value)


def find_rounded(table: pa.Table, data: bytes) -> dict[str, int]:
    """Columns in which a float has lost digits, each with the first such row."""
    floats = {field.name for field in table.schema if any(_float_paths(field.type, ("",)))}
    if not floats:
        return {}
    is_suspect = any(_has_large_floats(table[name]) for name in floats) or _has_long_loss(data)
    rounded: dict[str, int] = {}
    for number, row in enumerate(_rows(data) if is_suspect else ()):
        for name, value in row.items():
            if name in floats and name not in rounded and _is_too_exact(value):
                rounded[name] = number
    return rounded


def find_long_integers(table: pa.Table, data: bytes) -> set[str]:
    """Columns of floats for which the file has an integer that is too long, as identifiers are."""
    floats = (field.name for field in table.schema if field.type == pa.float64())
    large = [name for name in floats if _has_large_floats(table[name])]
    return {
        name
        for row in (_rows(data) if large else ())
        for name in large
        if isinstance(value := row.get(name), int) and abs(value) > EXACT_MAX
    }


def has_idle_digits(data: bytes) -> bool:
    """Whether a number may have a last zero, or more digits than programs write for a float."""
    return bool(pc.match_substring_regex(pa.scalar(data, pa.large_binary()), _IDLE_DIGITS).as_py())


def find_twin_fractions(parts: Iterable[bytes]) -> list[str]:
    """Name the columns in which two fractions, such as 1.1 and 1.10, are the same float."""
    spellings: dict[tuple[str, float], str] = {}
    names = set()
    for line in (line for data in parts for line in data.splitlines()):
        with suppress(TableFault):  # Reading the rows tells of it.
            for name, value in next(_rows(line), {}).items():
                if isinstance(value, _Fraction) and (number := float(value.written)):
                    first = spellings.setdefault((name, number), value.written)
                    if first != value.written:
                        names.add(name)
        if len(spellings) > COMPARED_CELLS_MAX:
            break
    return sorted(names)


def _has_long_loss(data: bytes) -> bool:
    """Whether something that looks like a fraction is no float. Much faster than parsing."""
    if not pc.match_substring_regex(pa.scalar(data, pa.large_binary()), _ANY_LONG).as_py():
        return False
    return has_lost_digits(pa.chunked_array([_LONG_FRACTION.findall(data)], pa.string()))


def _parse(data: bytes, schema: pa.Schema | None, text: Collection[str]) -> pa.Table:
    options = pa.json.ParseOptions(
        explicit_schema=schema,
        unexpected_field_behavior="infer" if schema is None else "error",
        newlines_in_values=False,
    )
    reading = pa.json.ReadOptions(use_threads=False, block_size=len(data))
    try:
        table = pa.json.read_json(io.BytesIO(data), reading, options)
        if b"\\ud" in data or b"\\uD" in data:
            table.validate(full=True)  # Arrow lets half a surrogate pair pass.
        return table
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
    if kind == pa.float64():
        return not isinstance(value, str | bool | list | dict)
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


def _with_floats(data: bytes, schema: pa.Schema | None) -> bytes:
    """The same lines with NaN in place of "NaN" and the like, where the others are numbers."""
    if not any(f'"{word}"'.encode() in data for word in _WORDS):
        return data
    if schema is None:
        paths = {path for row in _rows(data) for path in _number_paths(row)}
    else:
        paths = set(_float_paths(pa.struct(schema)))

    def bare(value: Any, path: _KeyPath) -> Any:
        if isinstance(value, dict):
            return {key: bare(inner, (*path, key)) for key, inner in value.items()}
        if isinstance(value, list):
            return [bare(inner, path) for inner in value]
        return float(value) if value in _WORDS and path in paths else value

    return _rewritten(data, lambda row: bare(row, ()))


def _number_paths(value: Any, path: _KeyPath = ()) -> Iterator[_KeyPath]:
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from _number_paths(inner, (*path, key))
    elif isinstance(value, list):
        for inner in value:
            yield from _number_paths(inner, path)
    elif type(value) in (int, float, _Fraction):
        yield path


def _float_paths(kind: pa.DataType, path: _KeyPath = ()) -> Iterator[_KeyPath]:
    if pa.types.is_struct(kind):
        for field in kind:
            yield from _float_paths(field.type, (*path, field.name))
    elif pa.types.is_list(kind):
        yield from _float_paths(kind.value_type, path)
    elif kind == pa.float64():
        yield path


def _numbered_rows(
    data: bytes, fraction: Callable[[str], Any] = _Fraction
) -> Iterator[tuple[int, dict[str, Any]]]:
    """Raises TableFault."""
    for line, record in enumerate(data.splitlines()):
        if not record.strip():
            continue
        try:
            row = json.loads(record, parse_float=fraction, object_pairs_hook=_unique)
        except ValueError, RecursionError:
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

    def change(row: dict[str, Any]) -> dict[str, Any]:
        others = [name for name in row if name in text and not isinstance(row[name], str | None)]
        return row | {name: _write(row[name]) for name in others}

    return _rewritten(data, change)


def _rewritten(data: bytes, change: Callable[[dict[str, Any]], Any]) -> bytes:
    lines = [b""] * len(data.splitlines())
    for line, row in _numbered_rows(data):
        try:
            lines[line] = _write(change(row)).encode()
        except RecursionError, UnicodeError:
            raise TableFault("a value is nested too deep, or is no Unicode", line) from None
    return b"\n".join(lines)


def _write(value: Any) -> str:
    """As `json.dumps`, which cannot write all digits of a fraction."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{_write(key)}: {_write(value[key])}" for key in value) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(_write, value)) + "]"
    return value.written if isinstance(value, _Fraction) else json.dumps(value, ensure_ascii=False)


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
    if isinstance(value, _Fraction):
        return loses_digits(value.written)
    return isinstance(value, int) and abs(value) > EXACT_MAX and loses_digits(str(value))

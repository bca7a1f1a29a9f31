"""JSON Lines. Arrow parses it fast, but it rounds large integers and cannot read numbers as text.

Only parts with such values go through the slow parser of Python.
"""

import io
import json
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.json

EXACT_MAX: Final = 2.0**53
"""A float holds every integer up to this one."""


@dataclass(frozen=True, slots=True)
class JsonLines:
    """One JSON object a line. In a column of text, other values become their JSON."""

    text: Sequence[str] = ()
    """Columns that are read as text, whatever they contain."""
    dialect: str = "jsonl"

    def end_of(self, block: bytes) -> int:
        return block.rfind(b"\n") + 1

    def header(self, _block: bytes) -> tuple[int, list[str]]:
        return 0, []

    def parse(self, data: bytes, _names: Sequence[str], schema: pa.Schema | None) -> pa.Table:
        options = pa.json.ParseOptions(
            explicit_schema=schema,
            unexpected_field_behavior="error" if schema else "infer",
            newlines_in_values=False,
        )
        try:
            return _read(data, options)
        except pa.ArrowInvalid:
            text = {*self.text, *(each.name for each in schema or () if each.type == pa.string())}
            if not text:
                raise
        return _read("\n".join(_quote(row, text) for row in _rows(data)).encode(), options)

    def altered(self, found: pa.Table, data: bytes) -> list[str]:
        large = [name for name in found.column_names if _has_large_floats(found[name])]
        if not large:
            return []
        rows = list(_rows(data))
        return [name for name in large if any(_is_too_exact(row.get(name)) for row in rows)]


def _read(data: bytes, options: pa.json.ParseOptions) -> pa.Table:
    reading = pa.json.ReadOptions(use_threads=False, block_size=max(len(data), 1))
    return pa.json.read_json(io.BytesIO(data), reading, options)


def _rows(data: bytes) -> Iterator[dict[str, Any]]:
    """Raises ValueError."""
    for line in filter(bytes.strip, data.splitlines()):
        row = json.loads(line, parse_float=Decimal, object_pairs_hook=_unique)
        if not isinstance(row, dict):
            raise ValueError("a record is no object")
        yield row


def _unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(pairs)
    if len(found) < len(pairs):
        raise ValueError("an object has a name twice")
    return found


def _quote(row: dict[str, Any], text: Collection[str]) -> str:
    """The JSON of a row, with the values of these columns as text."""
    others = [name for name in text if not isinstance(row.get(name), str | None)]
    return _write(row | {name: _write(row[name]) for name in others})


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
    """Whether the value contains an integer that no float can hold."""
    if isinstance(value, dict | list):
        return any(map(_is_too_exact, value.values() if isinstance(value, dict) else value))
    return isinstance(value, int) and float(Decimal(value)) != value

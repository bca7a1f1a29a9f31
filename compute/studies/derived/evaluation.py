"""Calculates derived cells. Each follows from its own row alone, and no cell causes an error.

A study with an ε depends on both. Numbers are finite float64, all else is text, and what has no
value is null. `fitting` refuses the wrong types beforehand, where a study may know them.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any, Final

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

from compute.exact.quantize import Float64s
from compute.studies.cohort import as_date, as_day, as_number
from compute.studies.derived.codes import attached_codebooks, find_codes
from compute.studies.derived.expression import (
    COMPARISONS,
    CONDITIONS,
    CutBands,
    DerivedColumn,
    RowExpression,
)
from compute.studies.rows import match_column, spell_level
from compute.studies.spelling import level_key
from p2p_aios.tables.variables import means_missing

_DAY_S: Final = 86_400
_OF_NUMBERS: Final[dict[str, Callable[..., Any]]] = {
    "+": np.add,
    "*": np.multiply,
    "/": np.divide,
    "^": np.power,
    "negate": np.negative,
    "%%": np.mod,
    "%/%": np.floor_divide,
    "floor": np.floor,
    "ceiling": np.ceil,
    "log": np.log,
    "log2": np.log2,
    "log10": np.log10,
    "log1p": np.log1p,
    "exp": np.exp,
    "sqrt": np.sqrt,
    "abs": np.abs,
}
_ORDERINGS: Final = {"<": pc.less, "<=": pc.less_equal, ">": pc.greater, ">=": pc.greater_equal}
_JOINTS: Final = {"and": pc.and_kleene, "or": pc.or_kleene, "not": pc.invert}


def add_derived(derived: Sequence[DerivedColumn], rows: pa.Table) -> pa.Table:
    """rows: with all the sources, and without the names of these columns."""
    for column in derived:
        rows = rows.append_column(column.name, evaluate(column.expression, rows))
    return rows


def evaluate(expression: RowExpression, rows: pa.Table) -> pa.Array:
    return _apply(expression, [evaluate(part, rows) for part in expression.operands], rows)


def evaluate_parts(
    expression: RowExpression, rows: pa.Table
) -> Iterator[tuple[RowExpression, pa.Array, list[pa.Array]]]:
    """Each part in the order of `walk`, with its cells and those of its operands."""
    stack: list[pa.Array] = []
    for part in expression.walk():
        first = len(stack) - len(part.operands)
        operands = stack[first:]
        stack[first:] = [_apply(part, operands, rows)]
        yield part, stack[-1], operands


def find_undefined(expression: RowExpression, rows: pa.Table) -> npt.NDArray[np.bool_]:
    """The rows that have no value because an operation failed, and not because of a gap."""
    has_failed = is_missing = np.zeros(len(rows), bool)
    for _, cells, operands in evaluate_parts(expression, rows):
        is_missing = np.asarray(cells.is_null())
        if operands:
            has_failed = has_failed | (is_missing & _are_filled(operands))
    return has_failed & is_missing


def as_texts(cells: pa.Array) -> pa.Array:
    return cells if cells.type == pa.string() else map_values(cells, spell_level, pa.string())


def as_codes(cells: pa.Array, codes: Mapping[str, float]) -> pa.Array:
    """The number behind each cell. A label such as "Don't know" has none."""
    if not codes:
        return _as_cells(_numbers(cells))
    known = {_key(text): code for text, code in codes.items() if not means_missing(text)}
    return map_values(as_texts(cells), lambda text: known.get(_key(text)), pa.float64())


def merge_labels(cells: pa.ChunkedArray, shared: Mapping[str, str]) -> pa.ChunkedArray:
    """Make `.. (2)` and `.. (3)` one level again. shared: as in `Codebook`."""
    texts = map_values(cells.combine_chunks(), lambda text: shared.get(text, text), pa.string())
    return pa.chunked_array([texts])


def _apply(part: RowExpression, operands: list[pa.Array], rows: pa.Table) -> pa.Array:
    match part.operator:
        case "column":
            return rows[match_column(part.values[0], rows.column_names)].combine_chunks()
        case "number":
            return pa.repeat(float(part.values[0]) + 0.0, len(rows))
        case "text":
            return pa.repeat(as_date(part.values[0]) or part.values[0], len(rows))
        case "NA":
            return pa.nulls(len(rows), pa.float64())
        case "ifelse":
            return _choose(_truths(operands[0]), *operands[1:])
        case "coalesce":
            return _choose(operands[0].is_valid(), *operands)
        case "pmin" | "pmax":
            is_first = _ORDERINGS["<" if part.operator == "pmin" else ">"](_subtract(*operands), 0)
            return _choose(is_first, *operands)
        case "-":
            return _subtract(*operands)
        case "year":
            return map_values(as_texts(operands[0]), _read_year, pa.float64())
        case "as.Date":
            return map_values(as_texts(operands[0]), as_day, pa.string())
        case "as.numeric":
            return as_codes(operands[0], find_codes(part.operands[0], attached_codebooks(rows)))
        case "cut":
            return _cut(_numbers(operands[0]), CutBands.read(part.values))
        case "factor" | "fct_collapse":
            return _rename_levels(part, operands[0])
    if part.operator in CONDITIONS:
        return _judge(part, operands).cast(pa.float64())
    return _calculate(part, [_numbers(cells) for cells in operands])


def _calculate(part: RowExpression, operands: list[Float64s]) -> pa.Array:
    with np.errstate(all="ignore"):
        if part.operator == "round":
            numbers = _round(operands[0], int(part.values[0]))
        else:
            numbers = _OF_NUMBERS[part.operator](*operands)
    return _as_cells(np.where(np.isnan(operands).any(axis=0), np.nan, numbers))  # NaN^0 is 1.


def _round(numbers: Float64s, digits: int) -> Float64s:
    """As R 4 does it: the nearer of the two candidates, and the even one in a tie."""
    if digits <= 0:
        return np.round(numbers, digits)
    scale = 10.0**digits
    units = np.floor(numbers * scale)
    lower, upper = units / scale, np.ceil(numbers * scale) / scale
    below, above = numbers - lower, upper - numbers
    return np.where((below < above) | ((below == above) & (units % 2 == 0)), lower, upper)


def _subtract(left: pa.Array, right: pa.Array) -> pa.Array:
    """Of two numbers, or of two dates in days."""
    with np.errstate(all="ignore"):
        difference = _numbers(left) - _numbers(right)
    if left.type == right.type == pa.string():
        end, start = (
            np.asarray(map_values(side, _read_seconds, pa.float64())) for side in (left, right)
        )
        difference = np.where(np.isnan(difference), (end - start) / _DAY_S, difference)
    return _as_cells(difference)


def _judge(part: RowExpression, operands: list[pa.Array]) -> pa.Array:
    """True, false, or null for unknown."""
    if part.operator == "is.na":
        return operands[0].is_null()
    if part.operator == "in":
        cells = operands[0]
        is_listed = _place(cells, part.values).is_valid()
        if any(map(_is_day, part.values)):
            is_listed = pc.or_(is_listed, _place(_drop_times(cells), part.values).is_valid())
        return pc.if_else(cells.is_valid(), is_listed, None)
    if part.operator not in COMPARISONS:
        return _JOINTS[part.operator](*map(_truths, operands))
    left, right = operands
    if any(side.operator == "text" and _is_day(side.values[0]) for side in part.operands):
        left, right = map(_drop_times, operands)  # As in --where, it stands for its whole day.
    if part.operator in _ORDERINGS:
        return _ORDERINGS[part.operator](_subtract(left, right), 0)
    if left.type == right.type == pa.string():
        is_equal = pc.equal(
            map_values(left, _key, pa.string()), map_values(right, _key, pa.string())
        )
    else:
        is_equal = pa.array(_numbers(left) == _numbers(right), mask=~_are_filled(operands))
    return is_equal if part.operator == "==" else pc.invert(is_equal)


def _choose(is_first: pa.Array, first: pa.Array, second: pa.Array) -> pa.Array:
    if first.type != second.type:
        first, second = as_texts(first), as_texts(second)
    return pc.if_else(is_first, first, second)


def _cut(numbers: Float64s, bands: CutBands) -> pa.Array:
    breaks, last = [*map(float, bands.breaks)], len(bands.labels) - 1
    places = np.searchsorted(breaks, numbers, "left" if bands.is_right else "right") - 1
    if bands.includes_ends:
        places[numbers == breaks[0]] = 0
        places[numbers == breaks[-1]] = last
    return pa.array(bands.labels).take(pa.array(places, mask=(places < 0) | (places > last)))


def _rename_levels(part: RowExpression, cells: pa.Array) -> pa.Array:
    if not (levels := part.new_levels):
        return as_texts(cells)
    renamed = pa.array([*levels.values()]).take(_place(cells, [*levels]))
    return renamed if part.operator == "factor" else pc.coalesce(renamed, as_texts(cells))


def _place(cells: pa.Array, values: Sequence[str]) -> pa.Array:
    """The place of each cell among these constants, or null."""
    if cells.type == pa.string():
        return pc.index_in(map_values(cells, _key, pa.string()), pa.array(map(_key, values)))
    return pc.index_in(cells, _as_cells(_numbers(pa.array(values))), skip_nulls=True)


def _key(text: str) -> str:
    """Equal for the spellings of one level: Yes and yes; 1, 1.0 and TRUE."""
    key = level_key(as_date(text) or text).removesuffix(" 00:00:00")
    return {"true": "1", "false": "0"}.get(key) or re.sub(r"^(-?\d+)[.,]00?$", r"\1", key)


def _is_day(text: str) -> bool:
    return as_date(text) is not None and ":" not in text


def _drop_times(cells: pa.Array) -> pa.Array:
    return pc.replace_substring_regex(as_texts(cells), r"^(\d{4}-\d\d-\d\d)[T ][\d:]+$", r"\1")


def _read_seconds(text: str) -> float | None:
    date = as_date(text)
    return (datetime.fromisoformat(date) - datetime.min) / timedelta(seconds=1) if date else None


def _read_year(text: str) -> float | None:
    return float(text[:4]) if as_date(text) else None


def _numbers(cells: pa.Array) -> Float64s:
    """NaN for what is no number."""
    return np.asarray(
        cells if cells.type == pa.float64() else map_values(cells, as_number, pa.float64())
    )


def _truths(cells: pa.Array) -> pa.Array:
    return pc.not_equal(_as_cells(_numbers(cells)), 0)


def _as_cells(numbers: Float64s) -> pa.Array:
    return pa.array(numbers + 0.0, mask=~np.isfinite(numbers))  # -0 becomes 0


def _are_filled(columns: Sequence[pa.Array]) -> npt.NDArray[np.bool_]:
    return np.asarray(np.all([np.asarray(cells.is_valid()) for cells in columns], axis=0))


def map_values(cells: pa.Array, convert: Callable[[Any], object], kind: pa.DataType) -> pa.Array:
    coded = pc.dictionary_encode(cells)
    return pa.array([*map(convert, coded.dictionary.to_pylist())], kind).take(coded.indices)

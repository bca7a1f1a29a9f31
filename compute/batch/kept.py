"""Carries the kept columns of typed files to the output, with their own values and types.

The reader of tables makes numbers of texts such as `1.10`, and texts of what shards store in
different types. So these columns go around it, through a temporary file.
"""

import pickle
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from tempfile import gettempdir
from typing import IO, Final

import pyarrow as pa
import pyarrow.parquet as pq

from compute.batch.column_rows import copy_cells
from p2p_aios.system.refusal import attempting
from p2p_aios.tables.names import column_key
from p2p_aios.tables.texts import cell_texts
from p2p_aios.tables.times import find_frequency, plain_times, value_type

_TEXTS: Final = {pa.string(), pa.large_string(), pa.string_view()}
_Convert = Callable[[pa.Array], pa.Array]


@dataclass(slots=True)
class _SeenColumn:
    filled: dict[pa.DataType, None] = field(default_factory=dict)
    """Its types in typed files, in the parts where it has a value."""
    declared: pa.DataType | None = None
    """Its first type in such a file, also without a value."""
    is_written: bool = False
    """Whether it also has values in a file without types, such as CSV."""
    has_schema: bool = False
    """Whether a file with a schema has it. A text of JSON may also stand for a date."""


class KeptCells:
    """It gets all parts of the input in their order, and then gives their kept columns back."""

    def __init__(self, names: Sequence[str], file: IO[bytes]) -> None:
        """file: an empty one without a name, since it gets pickles."""
        self._seen = {column_key(name): _SeenColumn() for name in names}
        self._file, self._starts = file, list[int]()

    def add(self, part: pa.Table, *, is_written: bool, is_json: bool = False) -> None:
        """Store a part as its file has it. Raises Unavailable(`file_unwritable`)."""
        columns = {}
        for name, column in zip(part.column_names, part.columns, strict=True):
            if (seen := self._seen.get(key := column_key(name))) is None:
                continue
            columns[key] = copy_cells(_with_wide_indices(column))
            has_values = column.null_count < len(column)
            seen.is_written |= is_written and has_values
            if not is_written:
                seen.has_schema |= not is_json
                seen.declared = seen.declared or columns[key].type
                seen.filled |= {columns[key].type: None} if has_values else {}
        with attempting("file_unwritable", f"keep columns in {gettempdir()} (see TMPDIR)"):
            self._starts.append(self._file.tell())
            pickle.dump((len(part), columns), self._file, pickle.HIGHEST_PROTOCOL)
            self._file.flush()

    def read(self) -> "KeptReader":
        """Begin at the first row. Columns that no typed file has are left to the reader."""
        chosen = {key: self._choose_type(key) for key in self._seen}
        converters = {key: own for key, own in chosen.items() if own is not None}
        return KeptReader(frozenset(converters), self._convert(converters))

    def _load(self) -> Iterator[tuple[int, dict[str, pa.Array]]]:
        for start in self._starts:
            self._file.seek(start)
            yield pickle.load(self._file)

    def _convert(self, converters: dict[str, _Convert]) -> Iterator[pa.Table]:
        for rows, columns in self._load():
            gaps = pa.nulls(rows)
            yield pa.table({key: own(columns.get(key, gaps)) for key, own in converters.items()})

    def _choose_type(self, key: str) -> _Convert | None:
        seen = self._seen[key]
        if seen.declared is None:
            return None
        kinds = [*seen.filled] or [seen.declared]
        if seen.is_written:
            are_texts = seen.filled and all(value_type(kind) in _TEXTS for kind in kinds)
            is_text = (are_texts and seen.has_schema) or any(map(find_frequency, kinds))
            return _as_text if is_text else None
        with suppress(pa.ArrowException):
            convert = partial(_cast, kind := _find_common(kinds))
            pq.write_table(pa.schema([("cells", kind)]).empty_table(), pa.BufferOutputStream())
            for _, columns in self._load() if len(kinds) > 1 else ():
                convert(columns.get(key, pa.nulls(0)))
            return convert
        return _as_text


class KeptReader:
    """Hands out the kept columns in the portions in which the other columns are read."""

    def __init__(self, keys: frozenset[str], parts: Iterator[pa.Table]) -> None:
        self.keys = keys
        """The `column_key`s of its columns, which are also their names."""
        self._parts, self._rest = parts, list[pa.Table]()

    def take(self, count: int) -> pa.Table:
        """Give the next rows."""
        while sum(map(len, self._rest)) < count:
            self._rest.append(next(self._parts))
        joined = pa.concat_tables(self._rest)
        self._rest = [joined.slice(count)] if len(joined) > count else []
        return joined.slice(0, count)


def _find_common(kinds: Sequence[pa.DataType]) -> pa.DataType:
    """The type that holds them all, such as the finest unit. Raises ArrowException."""
    if len({*kinds}) == 1:
        return kinds[0]
    plain = [*map(value_type, kinds)]
    if all(pa.types.is_timestamp(kind) and kind.tz for kind in plain):
        zones = {kind.tz for kind in plain}
        plain = plain if len(zones) == 1 else [pa.timestamp(kind.unit, "UTC") for kind in plain]
    if any(map(find_frequency, plain)) or len({kind in _TEXTS for kind in plain}) > 1:
        raise pa.ArrowTypeError("only text holds them all")
    schemas = [pa.schema([("cells", kind)]) for kind in plain]
    return pa.unify_schemas(schemas, promote_options="permissive").field(0).type


def _with_wide_indices(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """The dictionaries of several parts may together have more values than a small index counts."""
    kind = column.type
    if not pa.types.is_dictionary(kind) or kind.index_type.bit_width >= 32:
        return column
    return column.cast(pa.dictionary(pa.int32(), kind.value_type, kind.ordered))


def _cast(kind: pa.DataType, cells: pa.Array) -> pa.Array:
    if cells.type == kind:
        return cells
    return pa.nulls(len(cells), kind) if cells.null_count == len(cells) else cells.cast(kind)


def _as_text(cells: pa.Array) -> pa.Array:
    return copy_cells(cell_texts(plain_times(pa.chunked_array([cells]))).cast(pa.string()))

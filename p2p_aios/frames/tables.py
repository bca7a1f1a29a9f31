"""Reads the tables of pandas, Polars, Arrow and Ray in blocks, and makes results of their kind.

None of these libraries but Arrow is imported here: whoever has such a table has done that.
"""

import os
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import IO, Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from compute.export.api import as_table
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import default_name
from p2p_aios.tables.times import find_frequency, value_type, with_periods

BLOCK_ROWS: Final = 8192
"""Rows that are in memory at once, as copies or as results for Ray."""
NextRows = Callable[[int], pa.Table]
"""Gives so many further results."""


@dataclass(frozen=True, slots=True)
class GivenTable:
    """The rows of a caller."""

    labels: Sequence[Any]
    blocks: Callable[[], Iterable[Sequence[Any]]]
    """Each is a list of columns, in their own types. There is at least one."""
    answer: Callable[[NextRows, list[int]], Any]
    """Makes the caller's kind of table, of the results and the columns at these places."""
    is_dataset: bool = False
    """Whether it is one of Ray, whose rows have neither an index nor a fixed order."""

    @property
    def names(self) -> list[str]:
        """Its columns, as the reader of files would name them."""
        return [str(label).strip() or default_name(n) for n, label in enumerate(self.labels)]


def list_files(rows: Any) -> list[str]:
    """List the paths that stand for the rows, if any. Strings in a list are texts."""
    is_list = isinstance(rows, list | tuple) and all(isinstance(row, os.PathLike) for row in rows)
    paths = [rows] if isinstance(rows, str | os.PathLike) else rows if is_list else []
    return [os.path.expanduser(path) for path in paths]


def open_table(
    rows: Any, column: str, spool: IO[bytes], on_rows: Callable[[int], None]
) -> GivenTable:
    """Open any kind of table. A Ray Dataset runs once, into `spool`.

    column: the name for a list of cells. Raises Invalid(`rows_unfit`).
    """
    if _is_of(rows, "ray.data", "Dataset"):
        return _open_dataset(rows, spool, on_rows)
    if _is_of(rows, "pandas", "Series") or _is_of(rows, "polars", "Series"):
        rows = rows.to_frame(column if rows.name in (None, "") else rows.name)
    if _is_of(rows, "polars", "LazyFrame"):
        rows = rows.collect()
    if _is_of(rows, "pandas", "DataFrame"):
        return _open_pandas(rows)
    if _is_of(rows, "polars", "DataFrame"):
        return _open_polars(rows)
    if isinstance(rows, list | tuple) and rows and all(isinstance(row, dict) for row in rows):
        names = dict.fromkeys(name for row in rows for name in row)
        return _open_columns([*names], [[row.get(name) for row in rows] for name in names])
    if isinstance(rows, list | tuple | pa.Array | pa.ChunkedArray) or getattr(rows, "ndim", 0) == 1:
        return _open_columns([column], [rows])
    try:
        table = as_table(rows)
    except Invalid as fault:
        if isinstance(rows, Mapping) and isinstance(fault.__cause__, UnicodeError):
            return _open_mapping(rows)
        raise
    return _open_columns(table.column_names, table.columns)


def as_column(cells: Any, errors: str = "surrogatepass") -> pa.ChunkedArray:
    """Convert a column of a block. Objects become text, as they are printed, and so do the periods
    of a data frame. Those of Arrow keep their type.

    errors: for half a surrogate pair, as `str.encode` takes it. By default its bytes stay in the
    text, and the reader of a batch gives that row an error.
    """
    if _is_of(cells, "polars", "Series"):
        cells = _from_polars(cells)
    is_arrow = isinstance(cells, pa.Array | pa.ChunkedArray)
    try:
        column = (pa.table if is_arrow else as_table)({"cells": cells})[0]
    except Invalid:
        return _print_cells(cells, errors)
    if is_arrow and find_frequency(column.type):
        return column
    if isinstance(value_type(column.type), pa.BaseExtensionType):
        texts = pa.array([*map(str, cells)], pa.string(), mask=column.is_null().to_numpy())
        return pa.chunked_array([texts])
    if value_type(column.type) != pa.string_view():
        return column
    if pa.types.is_dictionary(column.type):
        return column.cast(pa.dictionary(column.type.index_type, pa.large_string()))
    return column.cast(pa.large_string())


def as_cells(cells: Any) -> list[Any]:
    """Convert a column of a block to Python's values, with None for what is missing."""
    if isinstance(cells, pa.Array | pa.ChunkedArray):
        cells = cells.to_pylist()
    elif _is_of(cells, "pandas", "Series"):
        cells = cells.astype(object).where(cells.notna(), None)
    return [*map(_plain, cells.to_list() if hasattr(cells, "to_list") else cells)]


def has_strings(kind: pa.DataType) -> bool:
    """Tell whether a type of `as_column` is one of texts, in whatever layout."""
    return value_type(kind) in (pa.string(), pa.large_string())


def _from_polars(cells: Any) -> Any:
    """Arrow has no type for Python's objects, nor for integers of 128 bits."""
    if cells.dtype != sys.modules["polars"].Object:
        with suppress(pa.ArrowException):
            return cells.to_arrow()
    return cells.to_list()


def _print_cells(cells: Any, errors: str) -> pa.ChunkedArray:
    texts = [None if cell is None else str(cell).encode(errors=errors) for cell in as_cells(cells)]
    return pa.chunked_array([pa.array(texts, pa.binary())]).cast(
        options=pc.CastOptions(pa.string(), allow_invalid_utf8=True)
    )


def _plain(cell: Any) -> Any:
    if isinstance(cell, np.ndarray | np.generic):
        cell = cell.tolist()
    if isinstance(cell, list | tuple):
        return [*map(_plain, cell)]
    if isinstance(cell, Mapping):
        return {key: _plain(value) for key, value in cell.items()}
    return None if isinstance(cell, float) and cell != cell else cell


def _is_of(rows: Any, module: str, kind: str) -> bool:
    return isinstance(rows, getattr(sys.modules.get(module), kind, ()))


def _open_pandas(frame: Any) -> GivenTable:
    def answer(take: NextRows, kept: list[int]) -> Any:
        results = take(len(frame)).to_pandas().set_axis(frame.index)
        for place in reversed(kept):
            results.insert(0, frame.columns[place], frame.iloc[:, place].array)
        return results

    return GivenTable([*frame.columns], lambda: [[cells for _, cells in frame.items()]], answer)


def _open_polars(frame: Any) -> GivenTable:
    def answer(take: NextRows, kept: list[int]) -> Any:
        make = sys.modules["polars"].DataFrame
        return make([*map(frame.to_series, kept), *make(take(len(frame))).get_columns()])

    return GivenTable(frame.columns, lambda: [frame.get_columns()], answer)


def _open_mapping(columns: Mapping[Any, Any]) -> GivenTable:
    """Open a dict of columns of which one has a broken text. Raises Invalid(`rows_unfit`)."""
    whole = as_table({name: as_column(cells, "replace") for name, cells in columns.items()})
    return _open_columns(whole.column_names, [*columns.values()])


def _open_columns(labels: list[Any], columns: list[Any]) -> GivenTable:
    def answer(take: NextRows, kept: list[int]) -> pa.Table:
        results = take(len(columns[0]))
        for place in reversed(kept):
            cells = columns[place]
            cells = cells if isinstance(cells, pa.ChunkedArray) else as_column(cells, "replace")
            results = results.add_column(0, str(labels[place]), cells)
        return results

    return GivenTable(labels, lambda: [columns], answer)


def _open_dataset(dataset: Any, spool: IO[bytes], on_rows: Callable[[int], None]) -> GivenTable:
    """A second run of it could give other rows, and results would go to the wrong ones."""
    ray, dataset = sys.modules["ray"], type(dataset).copy(dataset, _deep_copy=True)
    dataset.context.execution_options.preserve_order = True
    names: dict[str, None] = {}
    starts, rows = [], 0
    for block in dataset.iter_batches(batch_size=None, batch_format="pyarrow", prefetch_batches=0):
        names |= dict.fromkeys(block.column_names)
        for first in range(0, len(block), BLOCK_ROWS):
            starts.append(spool.tell())
            with pa.ipc.new_stream(spool, block.schema) as writer:
                writer.write_table(block.slice(first, BLOCK_ROWS))
        on_rows(rows := rows + len(block))
    if not rows:
        raise Invalid("rows_unfit", "this Ray Dataset has no rows")

    def blocks() -> Iterator[list[Any]]:
        for start in starts:
            spool.seek(start)
            block = with_periods(pa.ipc.open_stream(spool).read_all())
            columns = dict(zip(block.column_names, block.columns, strict=True))
            yield [columns.get(name, pa.nulls(len(block))) for name in names]

    def answer(take: NextRows, kept: list[int]) -> Any:
        # In the object store, since other hosts cannot read the files of this one.
        tables = (_open_columns([*names], block).answer(take, kept) for block in blocks())
        return ray.data.from_arrow_refs([*map(ray.put, tables)])

    return GivenTable([*names], blocks, answer, is_dataset=True)

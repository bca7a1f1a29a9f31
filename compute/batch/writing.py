"""Writes a row for each row of the input. The bytes do not depend on the division into parts."""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import chain
from typing import Any, BinaryIO, Final

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

from compute.batch.blocks import RowBlock, RowError, other_places
from compute.batch.columns import ResultColumns, is_result, passes
from compute.batch.parts import EvenResults, RowResult
from compute.batch.record import ReadingOptions
from compute.export.api import kept_cells
from compute.export.image_rows import FILE_COLUMN
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted
from p2p_aios.tables.times import plain_times
from p2p_aios.tables.writer import CsvWriter, write_json_lines

GROUP_ROWS: Final = 2048
"""In a row group of Parquet."""
_MISSING: Final = RowError("row_missing", "the job has ended before this row was calculated")
ROW_MISSING: Final = RowResult(error=_MISSING.code)
"""It stands for the result of a row that a cancelled or failed batch has not got."""
_CODE: Final = re.compile(r"[a-z][a-z0-9_]*")
_MALFORMED: Final = RowError("result_malformed", "the worker's result has an impossible form")
_MESSAGES: Final = {
    _MISSING.code: _MISSING.message,
    "context_exceeded": "it has more tokens than the model reads; shorten it",
    "question_too_large": "it is too large for a worker; shorten it",
    "question_malformed": "the model cannot take this text or these arguments",
    "schema_unsupported": "its schema is too costly to follow; simplify it",
    "cell_unfit": "a cell is not the number or date that its column needs",
    "graph_failed": "the model's graph cannot calculate it; is a category or an index unknown?",
    "row_too_costly": "it needs more than the rows that were metered; run it in a file of its own",
    "prediction_undefined": "the model gives NaN or no class for it; is a cell empty?",
}
AnsweredBlocks = Iterable[tuple[RowBlock, Sequence[RowResult]]]
"""Each block with the results of its questions."""


@dataclass(slots=True)
class WrittenOutput:
    rows: int = 0
    failed: int = 0
    cut: int = 0
    notes: list[str] = field(default_factory=list)
    """Sentences for the user."""

    def count(self, rows: int, errors: dict[int, RowError], cut: int) -> None:
        """Count the next rows. errors: by their places among these."""
        if errors and not self.failed:
            first = min(errors)
            number = self.rows + first + 1
            self.notes.append(f"the first error is in row {number:,}: {errors[first].message}")
        self.rows += rows
        self.failed += len(errors)
        self.cut += cut


def find_error(result: RowResult, is_sound: bool) -> RowError | None:
    """Word the error of a worker's result. is_sound: whether its value can be a result."""
    if _CODE.fullmatch(result.error):
        return RowError(result.error, _MESSAGES.get(result.error, "the model cannot answer it"))
    return _MALFORMED if result.error or not is_sound else None


class TableOutput:
    """An output with the kept columns, those of the results, and `error`."""

    def __init__(
        self,
        columns: ResultColumns,
        options: ReadingOptions,
        *,
        has_files: bool,
        has_cut: bool,
        reads_types: bool = True,
    ) -> None:
        """With `has_files`, the rows are images, and the first column has their paths.

        has_cut: whether it has the column `is_cut`.
        reads_types: as in `TablePurpose`. Without it, CSV and JSON get the ticks of durations.
        """
        self._has_cut, self._reads_types = has_cut, reads_types
        self._columns, self._escapes = columns, options.escapes_formulas
        self._kept = (FILE_COLUMN, *options.keep) if has_files else options.keep
        cut = ["is_cut"] if has_cut else []
        self._names = [*self._kept, *columns.names, *cut, "error"]

    def check(self) -> None:
        """Refuse a name that two columns would have. Raises Invalid(`column_ambiguous`)."""
        for name in self._kept:
            if self._names.count(name) > 1:
                why = f"with this --keep, the output would have two columns {quoted(name)}"
                raise Invalid("column_ambiguous", why)

    def write(self, file: BinaryIO, suffix: str, blocks: AnsweredBlocks) -> WrittenOutput:
        """Write it as Parquet, CSV or JSON Lines."""
        written = WrittenOutput()
        tables = (self._table(*answered, written, suffix) for answered in blocks)
        groups = _regroup(tables) if suffix == ".parquet" else tables
        if (first := next(groups, None)) is None:
            first = self._table(RowBlock((), {}, [()] * len(self._kept)), (), written, suffix)
        notes = _write_tables(file, suffix, chain([first], groups), self._escapes)
        written.notes += notes
        return written

    def _table(
        self, block: RowBlock, results: Sequence[RowResult], written: WrittenOutput, suffix: str
    ) -> pa.Table:
        count, columns, is_csv = len(block), self._columns, suffix == ".csv"
        values, errors, cut = self._judge(block, results)
        written.count(count, errors, len(cut))
        good = _spread(count, other_places(count, errors))
        own = [column.take(good) for column in columns.cells(values, is_csv)]
        kept = [pa.chunked_array([pa.array(column)]) for column in block.kept]
        if self._reads_types and suffix != ".parquet":
            kept = [*map(plain_times, kept)]
            own = [plain_times(pa.chunked_array([column])) for column in own]
        if self._has_cut:
            own.append(pa.array(np.isin(np.arange(count), [*cut, *block.cut])))
        if columns.is_prediction and is_csv:
            kept = [*map(kept_cells, self._kept, kept)]
        told = pa.array([f"{it.code}: {it.message}" for it in errors.values()], pa.string())
        return pa.table([*kept, *own, told.take(_spread(count, [*errors]))], self._names)

    def _judge(
        self, block: RowBlock, results: Sequence[RowResult]
    ) -> tuple[bytes, dict[int, RowError], list[int]]:
        """The sound values, the errors of all other rows, and the places of cut texts."""
        columns, errors = self._columns, dict(block.errors)
        if (
            isinstance(results, EvenResults)
            and (len(results), results.value_bytes) == (len(block.questions), columns.value_bytes)
            and passes(columns.is_sound, results.values)
        ):
            return results.values, errors, []
        values, cut = [], []
        for place, result in zip(block.places.tolist(), results, strict=True):
            if error := find_error(result, is_result(columns, result.value)):
                errors[place] = error
            else:
                values.append(result.value)
                if result.is_cut:
                    cut.append(place)
        return b"".join(values), errors, cut


def _spread(count: int, places: Any) -> pa.Array:
    """For `take`: it moves cells to these places among so many rows, and leaves the others null."""
    sources = np.full(count, -1)
    sources[places] = np.arange(len(places))
    return pa.array(sources, mask=sources < 0)


def _regroup(tables: Iterable[pa.Table]) -> Iterator[pa.Table]:
    """The bytes of Parquet depend on its row groups, and on the chunks of their columns."""
    rest: list[pa.Table] = []
    for table in tables:
        joined = pa.concat_tables([*rest, table]).combine_chunks()
        while len(joined) >= GROUP_ROWS:
            yield joined.slice(0, GROUP_ROWS)
            joined = joined.slice(GROUP_ROWS)
        rest = [joined] if len(joined) else []
    yield from rest


def _write_tables(
    file: BinaryIO, suffix: str, tables: Iterator[pa.Table], escapes: bool
) -> list[str]:
    first = next(tables)
    tables = chain([first], tables)
    if suffix == ".jsonl":
        write_json_lines(file, tables)
    elif suffix == ".parquet":
        # A dictionary that is not stored would lose its order.
        coded = [head.name for head in first.schema if pa.types.is_dictionary(head.type)]
        with pq.ParquetWriter(file, first.schema, use_dictionary=coded or False) as parquet:
            for table in tables:
                parquet.write_table(table)
    else:
        writer = CsvWriter(file, first.column_names, escapes_formulas=escapes)
        for table in tables:
            writer.write(table)
        return writer.notes
    return []

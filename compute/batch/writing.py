"""Writes a row for each row of the input. The bytes do not depend on the division into parts."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from itertools import chain, islice
from typing import Any, BinaryIO, Final

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

from compute.batch.columns import ResultColumns
from compute.batch.parts import RowResult
from compute.batch.reading import InputRow, RowError
from compute.batch.record import ReadingOptions
from compute.export.api import kept_cells
from compute.export.image_rows import FILE_COLUMN
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted
from p2p_aios.tables.writer import CsvWriter, write_json_lines

GROUP_ROWS: Final = 2048
"""In memory at once, and in a row group of Parquet."""
_CODE: Final = re.compile(r"[a-z][a-z0-9_]*")
_MALFORMED: Final = RowError("result_malformed", "the worker's result has an impossible form")
_MESSAGES: Final = {
    "context_exceeded": "it has more tokens than the model reads; shorten it",
    "question_too_large": "it is too large for a worker; shorten it",
    "question_malformed": "the model cannot take this text or these arguments",
    "schema_unsupported": "its schema is too costly to follow; simplify it",
    "cell_unfit": "a cell is not the number or date that its column needs",
}
AnsweredRows = Iterable[tuple[InputRow, RowResult | None]]
"""None where the row has no question."""


@dataclass(slots=True)
class WrittenOutput:
    rows: int = 0
    failed: int = 0
    cut: int = 0
    notes: list[str] = field(default_factory=list)
    """Sentences for the user."""

    def count(self, row: InputRow, result: RowResult, is_sound: bool) -> RowError | None:
        """Count a row, and return its error. is_sound: whether its value can be a result."""
        error = row.error
        if _CODE.fullmatch(result.error):
            error = RowError(
                result.error, _MESSAGES.get(result.error, "the model cannot answer it")
            )
        elif error is None and (result.error or not is_sound):
            error = _MALFORMED
        if error and not self.failed:
            self.notes.append(f"the first error is in row {row.number:,}: {error.message}")
        self.rows += 1
        self.failed += error is not None
        self.cut += result.is_cut
        return error


class TableOutput:
    """An output with the kept columns, those of the results, and `error`."""

    def __init__(self, columns: ResultColumns, options: ReadingOptions, *, has_files: bool) -> None:
        """With `has_files`, the rows are images, and the first column has their paths."""
        self._columns, self._escapes = columns, options.escapes_formulas
        self._kept = (FILE_COLUMN, *options.keep) if has_files else options.keep
        cut = [] if columns.is_prediction else ["is_cut"]
        self._names = [*self._kept, *columns.names, *cut, "error"]

    def check(self) -> None:
        """Refuse a name that two columns would have. Raises Invalid(`column_ambiguous`)."""
        for name in self._kept:
            if self._names.count(name) > 1:
                why = f"with this --keep, the output would have two columns {quoted(name)}"
                raise Invalid("column_ambiguous", why)

    def write(self, file: BinaryIO, suffix: str, pairs: AnsweredRows) -> WrittenOutput:
        """Write it as Parquet, CSV or JSON Lines."""
        written = WrittenOutput()
        tables = self._tables(pairs, written, suffix == ".csv")
        written.notes += _write_tables(file, suffix, tables, self._escapes)
        return written

    def _tables(
        self, pairs: AnsweredRows, written: WrittenOutput, is_csv: bool
    ) -> Iterator[pa.Table]:
        """At least one."""
        columns, empty = self._columns, [()] * (3 + len(self._kept))

        def judge(row: InputRow, result: RowResult) -> tuple[Any, ...]:
            is_sound = len(result.value) == columns.value_bytes and columns.is_sound(result.value)
            if error := written.count(row, result, is_sound):
                return b"", False, f"{error.code}: {error.message}", *row.kept
            return result.value, result.is_cut, None, *row.kept

        judged = (judge(row, result or RowResult()) for row, result in pairs)
        while (group := [*islice(judged, GROUP_ROWS)]) or not written.rows:
            values, cut, errors, *cells = [*zip(*group, strict=True)] or empty
            kept = [pa.chunked_array([pa.array(column)]) for column in cells]
            is_good = np.array([error is None for error in errors], np.bool_)
            places = pa.array(np.cumsum(is_good) - 1, mask=~is_good)
            own = [column.take(places) for column in columns.cells(b"".join(values), is_csv)]
            if not columns.is_prediction:
                own.append(pa.array(cut, pa.bool_()))
            elif is_csv:
                kept = [*map(kept_cells, self._kept, kept)]
            yield pa.table([*kept, *own, pa.array(errors, pa.string())], self._names)
            if not group:
                return


def _write_tables(
    file: BinaryIO, suffix: str, tables: Iterator[pa.Table], escapes: bool
) -> list[str]:
    first = next(tables)
    tables = chain([first], tables)
    if suffix == ".jsonl":
        write_json_lines(file, tables)
    elif suffix == ".parquet":
        with pq.ParquetWriter(file, first.schema, use_dictionary=False) as parquet:
            for table in tables:
                parquet.write_table(table)
    else:
        writer = CsvWriter(file, first.column_names, escapes_formulas=escapes)
        for table in tables:
            writer.write(table)
        return writer.notes
    return []

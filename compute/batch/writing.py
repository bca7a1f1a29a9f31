"""Writes a row for each row of the input. The bytes do not depend on the division into parts."""

import json
import re
from collections.abc import Iterable, Iterator
from dataclasses import asdict, dataclass, field, replace
from hashlib import sha256
from itertools import chain, islice
from pathlib import Path
from typing import Any, BinaryIO, Final

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

from compute.answers.api import describe_narrowings
from compute.batch.chats import write_response
from compute.batch.columns import columns_of
from compute.batch.models import ChosenModel
from compute.batch.parts import RowResult
from compute.batch.reading import InputRow, RowError
from compute.batch.record import ReadingOptions, RequestReader
from compute.export.api import kept_cells
from compute.export.image_rows import FILE_COLUMN
from p2p_aios.errors import Invalid, require
from p2p_aios.system.files import open_result
from p2p_aios.tables.names import quoted
from p2p_aios.tables.s3 import uploading
from p2p_aios.tables.writer import CsvWriter, write_json_lines
from p2p_aios.types.batches import FIRST_ANSWERS, BatchTask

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
        """Returns the row's error. is_sound: whether the value has the form of a result."""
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


def check_output(out: str | Path, chosen: ChosenModel, options: ReadingOptions) -> None:
    """Raises Invalid: `table_option_wrong`, `column_ambiguous`, `decision_malformed`."""
    task = chosen.model.task
    suffixes = [".jsonl"] if task is BatchTask.CHAT else [".parquet", ".csv", ".jsonl"]
    if Path(out).suffix.lower() not in suffixes:
        raise Invalid(
            "table_option_wrong", f"the output's name must end in {' or '.join(suffixes)}"
        )
    if task is BatchTask.CHAT and options.keep:
        raise Invalid("table_option_wrong", "chats have no columns to keep; use `custom_id`")
    names = _name_columns(chosen, _with_file(chosen, options))
    for name in options.keep:
        if names.count(name) > 1:
            why = f"with this --keep, the output would have two columns {quoted(name)}"
            raise Invalid("column_ambiguous", why)


def write_output(
    out: str | Path, chosen: ChosenModel, options: ReadingOptions, pairs: AnsweredRows
) -> WrittenOutput:
    """The file appears whole, or not at all. Raises as `check_output` and `open_result`."""
    check_output(out, chosen, options)
    written, suffix = WrittenOutput(), Path(out).suffix.lower()
    with uploading(out) as path, open_result(path) as file:
        if chosen.model.task is BatchTask.CHAT:
            file.writelines(_chat_lines(chosen, pairs, written))
        else:
            tables = _tables(chosen, _with_file(chosen, options), pairs, written, suffix == ".csv")
            written.notes += _write_tables(file, suffix, tables, options.escapes_formulas)
    if written.cut:
        written.notes.append(f"texts that are cut at the model's length: {written.cut:,}")
    return written


def _chat_lines(
    chosen: ChosenModel, pairs: AnsweredRows, written: WrittenOutput
) -> Iterator[bytes]:
    title = require(chosen.model.base, "only transformers chat").title
    for row, answered in pairs:
        result = answered or RowResult()
        id = sha256(b"%d %s" % (row.number, row.question or b"")).hexdigest()[:32]
        response = None if result.error else write_response(result.value, id, title)
        error = written.count(row, result, response is not None)
        custom_id, tools_unused, narrowings = row.kept
        # An output of release 0.13.0 has no remark, and must still be verified.
        if response and tools_unused and chosen.model.answers > FIRST_ANSWERS:
            response["body"]["tools_unused"] = tools_unused
        narrowed = response and describe_narrowings(narrowings, json.loads(result.value))
        if response and narrowed and chosen.request_reader > RequestReader.FIRST:
            response["body"]["schema_narrowed"] = narrowed
        line = {"id": f"batch_req_{id}", "custom_id": custom_id, "response": response}
        yield json.dumps(line | {"error": error and asdict(error)}).encode() + b"\n"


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


def _tables(
    chosen: ChosenModel,
    options: ReadingOptions,
    pairs: AnsweredRows,
    written: WrittenOutput,
    is_csv: bool,
) -> Iterator[pa.Table]:
    """At least one."""
    columns, names = columns_of(chosen, options), _name_columns(chosen, options)

    def judge(row: InputRow, result: RowResult) -> tuple[Any, ...]:
        is_sound = len(result.value) == chosen.value_bytes and columns.is_sound(result.value)
        if error := written.count(row, result, is_sound):
            return b"", False, f"{error.code}: {error.message}", *row.kept
        return result.value, result.is_cut, None, *row.kept

    judged = (judge(row, result or RowResult()) for row, result in pairs)
    while (group := [*islice(judged, GROUP_ROWS)]) or not written.rows:
        values, cut, errors, *cells = [*zip(*group, strict=True)] or [()] * (3 + len(options.keep))
        kept = [pa.chunked_array([pa.array(column)]) for column in cells]
        is_good = np.array([error is None for error in errors], np.bool_)
        places = pa.array(np.cumsum(is_good) - 1, mask=~is_good)
        own = [column.take(places) for column in columns.cells(b"".join(values), is_csv)]
        if chosen.model.task is not BatchTask.PREDICT:
            own.append(pa.array(cut, pa.bool_()))
        elif is_csv:
            kept = [*map(kept_cells, options.keep, kept)]
        yield pa.table([*kept, *own, pa.array(errors, pa.string())], names)
        if not group:
            return


def _with_file(chosen: ChosenModel, options: ReadingOptions) -> ReadingOptions:
    return replace(options, keep=(FILE_COLUMN, *options.keep)) if chosen.image else options


def _name_columns(chosen: ChosenModel, options: ReadingOptions) -> list[str]:
    cut = [] if chosen.model.task is BatchTask.PREDICT else ["is_cut"]
    return [*options.keep, *columns_of(chosen, options).names, *cut, "error"]

"""Reads the input and writes the output of any task, on disk or in S3."""

import csv
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final

from compute.batch.parts import RowResult
from compute.batch.reading import InputRow, RowError
from compute.batch.record import ReadingOptions
from compute.batch.task import RowTask
from compute.batch.writing import AnsweredRows, WrittenOutput
from p2p_aios.errors import Invalid
from p2p_aios.system.files import open_result
from p2p_aios.tables.s3 import local_copy, uploading

_UNREADABLE: Final = (Invalid, LookupError, TypeError, ValueError, ArithmeticError, RecursionError)


def read_rows(
    source: str | Path,
    task: RowTask,
    options: ReadingOptions,
    on_note: Callable[[str], None] = lambda _: None,
) -> Iterator[InputRow]:
    """Read the rows of an input. Raises as the task's reader, and as `local_copy`.

    on_note: after the last row, gets what the reader has assumed, and warnings of odd values.
    """
    notes: list[str] = []
    with local_copy(source) as path:
        for number, (asked, kept) in enumerate(task.read(path, options, notes), 1):
            if isinstance(asked, RowError):
                yield InputRow(number, None, asked, kept)
            else:
                yield InputRow(number, asked, None, kept)
    for note in notes:
        on_note(note.replace(str(path), str(source)))


def check_output(out: str | Path, task: RowTask, options: ReadingOptions) -> None:
    """Refuse an output that could not be written.

    Raises Invalid: `table_option_wrong`, `column_ambiguous`, `decision_malformed`.
    """
    if Path(out).suffix.lower() not in task.suffixes:
        why = f"the output's name must end in {' or '.join(task.suffixes)}"
        raise Invalid("table_option_wrong", why)
    task.check_options(options)


def write_output(
    out: str | Path, task: RowTask, options: ReadingOptions, pairs: AnsweredRows
) -> WrittenOutput:
    """Write an output, whole or not at all. Raises as `check_output` and `open_result`."""
    check_output(out, task, options)
    with uploading(out) as path, open_result(path) as file:
        written = task.write(file, Path(out).suffix.lower(), options, pairs)
    if written.cut:
        written.notes.append(f"texts that are cut at the model's length: {written.cut:,}")
    return written


def rebuild_results(task: RowTask, entries: Sequence[Any], suffix: str) -> list[RowResult]:
    """Guess the results that rows of an output claim. Empty if they cannot be read so."""
    try:
        return [task.rebuild_result(entry, suffix) for entry in entries]
    except (*_UNREADABLE, csv.Error):
        return []

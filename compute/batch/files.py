"""Reads the input and writes the output of any task, on disk or in S3."""

import csv
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final

from compute.batch.blocks import InputRow, RowBlock
from compute.batch.calculating import answer_rows
from compute.batch.parts import RowResult
from compute.batch.record import ReadingOptions
from compute.batch.sequences import PieceReader
from compute.batch.task import RowTask
from compute.batch.writing import AnsweredBlocks, WrittenOutput
from p2p_aios.errors import Invalid
from p2p_aios.system.files import open_result
from p2p_aios.tables.s3 import local_copy, uploading

_UNREADABLE: Final = (Invalid, LookupError, TypeError, ValueError, ArithmeticError, RecursionError)


def read_blocks(
    source: str | Path,
    task: RowTask,
    options: ReadingOptions,
    on_note: Callable[[str], None] = lambda _: None,
) -> Iterator[RowBlock]:
    """Read the rows of an input. Raises as the task's reader, and as `local_copy`.

    on_note: after the last row, gets what the reader has assumed, and warnings of odd values.
    """
    notes: list[str] = []
    with local_copy(source) as path:
        yield from task.read(path, options, notes)
    for note in notes:
        on_note(note.replace(str(path), str(source)))


def read_rows(
    source: str | Path,
    task: RowTask,
    options: ReadingOptions,
    on_note: Callable[[str], None] = lambda _: None,
) -> Iterator[InputRow]:
    """Read the rows of `read_blocks` singly."""
    first = 1
    for block in read_blocks(source, task, options, on_note):
        yield from block.rows(first)
        first += len(block)


def answer_own(
    task: RowTask, rows: Sequence[bytes], draft: str | None = None
) -> Sequence[RowResult]:
    """Calculate rows with a model that this machine has opened. Raises as `answer_rows`."""
    if not task.model.runs_as_opened:
        return answer_rows(task.spec, task.blobs, rows, None, draft)
    task.offer_draft(draft)
    task.load()
    return task.answer(rows)


def pair_blocks(
    blocks: Iterable[RowBlock], results: Iterable[Sequence[RowResult]]
) -> AnsweredBlocks:
    """Give each block its results, which come in other portions, such as parts."""
    reader = PieceReader(results)
    for block in blocks:
        yield block, reader.take(len(block.questions))
    if reader.take(1):  # It also lets their source come to its end.
        raise ValueError("there are more results than questions")


def check_output(out: str | Path, task: RowTask, options: ReadingOptions) -> None:
    """Refuse an output that could not be written.

    Raises Invalid: `table_option_wrong`, `column_ambiguous`, `decision_malformed`.
    """
    if Path(out).suffix.lower() not in task.suffixes:
        why = f"the output's name must end in {' or '.join(task.suffixes)}"
        raise Invalid("table_option_wrong", why)
    task.check_options(options)


def write_blocks(
    out: str | Path, task: RowTask, options: ReadingOptions, blocks: AnsweredBlocks
) -> WrittenOutput:
    """Write an output, whole or not at all. Raises as `check_output` and `open_result`."""
    check_output(out, task, options)
    with uploading(out) as path, open_result(path) as file:
        written = task.write(file, Path(out).suffix.lower(), options, blocks)
    if written.cut:
        written.notes.append(f"texts that are cut at the model's length: {written.cut:,}")
    return written


def rebuild_results(task: RowTask, entries: Sequence[Any], suffix: str) -> list[RowResult]:
    """Guess the results that rows of an output claim. Empty if they cannot be read so."""
    try:
        return [task.rebuild_result(entry, suffix) for entry in entries]
    except (*_UNREADABLE, csv.Error):
        return []

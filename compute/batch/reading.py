"""Turns a file into the rows of a batch, in bounded memory. A bad row gets an error instead.

The messages of rows become a part of the output, so they name no path.
"""

import json
from base64 import b64encode
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, Final, cast

import numpy as np
import pyarrow as pa

from compute.answers.api import describe_narrowings
from compute.answers.skills import PIXELS
from compute.batch.cells import SentColumn, find_inputs
from compute.batch.chats import NEEDS_UPGRADE, ChatReader, read_requests
from compute.batch.embedding_requests import has_requests, read_texts
from compute.batch.models import ChosenModel
from compute.batch.record import ReadingOptions as ReadingOptions
from compute.batch.record import RequestReader
from compute.batch.table_parts import BROKEN, open_marked
from compute.export.api import OddValueTally, TrainedModel
from compute.export.image_rows import FILE_COLUMN, ImageReader, find_paths, named_images
from compute.features.api import TableColumns, inputs_of, naming_cell
from compute.features.cells import as_text
from compute.pretrained.api import find_coder
from p2p_aios.errors import Invalid, require
from p2p_aios.tables import faults
from p2p_aios.tables.names import column_key, listed, quoted
from p2p_aios.tables.reader import ANY_PURPOSE, TablePurpose
from p2p_aios.tables.s3 import local_copy
from p2p_aios.tables.scanning import ScannedTable, UntypedTable
from p2p_aios.tables.texts import cell_texts, is_text
from p2p_aios.types.batches import BatchTask

ROW_BYTES_MAX: Final = 1 << 20
CELLS_AT_ONCE: Final = 1 << 17
_ENCODER: Final = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"))


@dataclass(frozen=True, slots=True)
class RowError:
    code: str
    message: str


@dataclass(frozen=True, slots=True)
class InputRow:
    number: int
    """From 1, without the header."""
    question: bytes | None
    """What a worker gets (`parts`). None if the row has an error."""
    error: RowError | None = None
    kept: tuple[Any, ...] = ()
    """The cells of `ReadingOptions.keep` as scalars of pyarrow, after the path of an image; or the
    `custom_id` of a chat, and the remarks of its `ChatRow`."""

    @property
    def needs_upgrade(self) -> bool:
        """Whether only the batch's version of answers stands in its way."""
        return self.error is not None and self.error.message == NEEDS_UPGRADE


_Asked = Iterable[bytes | RowError]
_Questions = Iterator[tuple[bytes | RowError, tuple[Any, ...]]]
_BLANK: Final = RowError("text_blank", "the text is blank")
_LARGE: Final = RowError("question_too_large", f"a row may have {ROW_BYTES_MAX >> 20} MiB")
_NO_OBJECTS: Final = (
    'each line must be one JSON object, such as {"text": "a text"}; a file with an array of such '
    "objects needs the suffix .json"
)
BROKEN_LINE: Final = RowError(
    "row_malformed",
    "the line is no row of this table; CSV needs a value for each column, in quotes if it holds "
    "the separator, and JSON Lines needs one object",
)


def read_rows(
    source: str | Path,
    chosen: ChosenModel,
    options: ReadingOptions,
    on_note: Callable[[str], None] = lambda _: None,
) -> Iterator[InputRow]:
    """on_note: after the last row, gets what the reader has assumed, and warnings of odd values.

    Raises Invalid(`column_missing`), and as `load_table` and `local_copy`.
    """
    notes: list[str] = []
    named: list[str] = []
    base = None if chosen.image or chosen.model.task is BatchTask.CHAT else chosen.model.pretrained
    coder = find_coder(base) if base else None
    with local_copy(source) as path:
        for number, (asked, kept) in enumerate(_read(path, chosen, options, notes), 1):
            if isinstance(asked, RowError):
                yield InputRow(number, None, asked, kept)
            else:
                if coder and not named:
                    named = coder.describe_names(json.loads(asked).values())
                yield InputRow(number, asked, None, kept)
    for note in (*notes, *named):
        on_note(note.replace(str(path), str(source)))


def _read(path: Path, chosen: ChosenModel, options: ReadingOptions, notes: list[str]) -> _Questions:
    if chosen.model.task is BatchTask.CHAT:
        yield from _read_chats(path, chosen, options, notes)
        return
    if has_requests(path, chosen, options):
        yield from _read_requested_texts(path, chosen, options, notes)
        return
    if chosen.image and (images := named_images(chosen.image, path, chosen.reader)):
        cells = images.table.append_column(BROKEN, [np.zeros(len(images.cells), np.bool_)])
        kept = [FILE_COLUMN, *_find_columns(images.table, *options.keep)]
        yield from _with_kept(cells, _ask_images(chosen, images.reader, images.cells), kept)
        notes += images.notes
        return
    with open_marked(path, options.table, notes, _purpose_of(chosen)) as table:
        names = {name: () for part in table.read() for name in part.column_names if name != BROKEN}
        if not names:
            raise faults.malformed(path, _NO_OBJECTS if any(table.read()) else "it is empty")
        header = pa.table(names)
        kept = _find_columns(header, *options.keep)
        if chosen.image:
            yield from _read_paths(table, header, kept, chosen, notes)
        elif chosen.model.task is BatchTask.RERANK:
            yield from _read_texts(table, kept, _find_pair(header, options), notes)
        elif chosen.model.task is BatchTask.EMBED or chosen.model.uses_head:
            column = _find_text(header, chosen.model.task, options, notes)
            yield from _read_texts(table, kept, {"text": column}, notes)
        else:
            yield from _read_inputs(table, header, kept, cast(TrainedModel, chosen.source), notes)


def _purpose_of(chosen: ChosenModel) -> TablePurpose:
    source = chosen.source
    purpose = (
        inputs_of(source.features).purpose if isinstance(source, TrainedModel) else ANY_PURPOSE
    )
    return replace(purpose, keeps_apart=chosen.request_reader > RequestReader.FIRST)


def _read_chats(
    path: Path, chosen: ChosenModel, options: ReadingOptions, notes: list[str]
) -> _Questions:
    remarks, narrowed = Counter[str](), Counter[str]()
    for chat, name in read_requests(path, ChatReader(chosen).read, options.table, notes):
        if isinstance(chat, Invalid):
            yield RowError(chat.code, chat.message), (name, "", ())
        else:
            remarks[chat.tools_unused] += 1
            narrowed[describe_narrowings(chat.narrowings)] += 1
            yield chat.question, (name, chat.tools_unused, chat.narrowings)
    notes += [f"rows with unused tools: {rows:,}. {why}" for why, rows in remarks.items() if why]
    del narrowed[""]
    if narrowed:
        ((why, _),) = narrowed.most_common(1)
        notes.append(f"rows with a narrowed schema: {narrowed.total():,}. {why}")


def _read_requested_texts(
    path: Path, chosen: ChosenModel, options: ReadingOptions, notes: list[str]
) -> _Questions:
    """A row for each text. A request with a bad one gets only that row, and so costs nothing."""
    for texts, name in read_requests(path, partial(read_texts, chosen), options.table, notes):
        rows: list[tuple[int | None, bytes | RowError]]
        if isinstance(texts, Invalid):
            rows = [(None, RowError(texts.code, texts.message))]
        else:
            rows = [
                (index, _encode({"text": text}) if text.strip() else _BLANK)
                for index, text in enumerate(texts)
            ]
        bad = [row for row in rows if isinstance(row[1], RowError)]
        for index, asked in bad[:1] or rows:
            kept = pa.scalar(name, pa.string()), pa.scalar(index, pa.int64())
            yield asked, kept[: len(options.keep)]


def _find_text(header: pa.Table, task: BatchTask, options: ReadingOptions, notes: list[str]) -> str:
    """The column to embed or to classify."""
    names, named = header.column_names, options.text
    verb, done = ("embed", "embedded") if task is BatchTask.EMBED else ("classify", "classified")
    if task is BatchTask.PREDICT and not named and options.table.text:
        named, *others = options.table.text
        if others:
            raise Invalid("table_option_wrong", "this model reads one column; give --text once")
    if not named and len(names) == 1:
        named = names[0]
        if column_key(named) != "text":
            notes.append(f"the column {quoted(named)} is {done}; see --text and --no-header")
    elif not named and not TableColumns(header).spelling("text"):
        raise Invalid("column_missing", f"name the column to {verb} with --text: {listed(names)}")
    return _find_columns(header, named or "text")[0]


def _find_pair(header: pa.Table, options: ReadingOptions) -> dict[str, str]:
    columns = TableColumns(header)
    query, document = columns.spelling("query"), columns.spelling(options.text or "document")
    if not query or not document or query == document:
        raise Invalid(
            "column_missing",
            "reranking needs the column `query`, and `document` or another that --text names; "
            f"the table has {listed(header.column_names)}",
        )
    return {"query": query, "document": document}


def _read_texts(
    table: UntypedTable, kept: list[str], columns: dict[str, str], notes: list[str]
) -> _Questions:
    """columns: the name of each in the table, by its key in a question."""
    names = list(columns.values())
    table = replace(table, options=replace(table.options, text=(*table.options.text, *names)))
    for part in _slices(ScannedTable(table, lambda _: False), [*names, *kept], notes):
        texts = {}
        for key, name in columns.items():
            with naming_cell(name):
                texts[key] = as_text(part[name])
        rows = pa.table(texts).to_pylist()
        asked = [_encode(row) if all(map(str.strip, row.values())) else _BLANK for row in rows]
        yield from _with_kept(part, _without_broken(part, asked), kept)


def _read_inputs(
    table: UntypedTable, header: pa.Table, kept: list[str], model: TrainedModel, notes: list[str]
) -> _Questions:
    features, purpose = model.features, inputs_of(model.features).purpose
    inputs = find_inputs(features, header)
    unsettled = {name for name, key, _ in inputs if column_key(key) not in purpose.settled}
    codes = [name for name, key, _ in inputs if column_key(key) in purpose.codes]
    scanned = ScannedTable(table, unsettled.__contains__, codes)
    columns = [SentColumn(scanned, name, use, features.missing) for name, _, use in inputs]
    odd, start = OddValueTally(features, model.traits.ignores_tails), 0
    for part in _slices(scanned, [*(name for name, _, _ in inputs), *kept], notes):
        spelled, sent = {}, {}
        errors: dict[int, RowError] = {}
        for (name, key, _), column in zip(inputs, columns, strict=True):
            with naming_cell(name, start):
                spelled[key] = column.spell(part[name])
            sent[key] = column.encode(spelled[key])
            unfit = column.find_unfit(spelled[key])
            for row, cell in enumerate(spelled[key].to_pylist() if unfit else ()):
                if cell in unfit and row not in errors:
                    errors[row] = RowError("cell_unfit", f"column {quoted(name)}: {unfit[cell]}")
        records = pa.table(sent).to_pylist()
        asked = [errors.get(row) or _encode(cells) for row, cells in enumerate(records)]
        asked = [*_without_broken(part, asked)]
        if len(good := np.flatnonzero([isinstance(question, bytes) for question in asked])):
            odd.add(pa.table(spelled).take(good), start + good)
        yield from _with_kept(part, asked, kept)
        start += len(part)
    notes += odd.describe()


def _read_paths(
    table: UntypedTable, header: pa.Table, kept: list[str], chosen: ChosenModel, notes: list[str]
) -> _Questions:
    reader = ImageReader(require(chosen.image, "it takes images"), table.path.parent, chosen.reader)
    first = next(table.read(), header).select(header.column_names)
    name = find_paths(reader.feature, first, chosen.reader)
    table = replace(table, options=replace(table.options, text=(*table.options.text, name)))
    for part in _slices(ScannedTable(table, lambda _: False), [name, *kept], notes):
        with naming_cell(name):
            asked = _ask_images(chosen, reader, as_text(part[name]).to_pylist())
        yield from _with_kept(part, _without_broken(part, asked), [name, *kept])
    notes += reader.notes


def _ask_images(chosen: ChosenModel, reader: ImageReader, cells: Iterable[str]) -> _Asked:
    """One at a time, so that memory stays flat."""
    key = PIXELS if chosen.model.task is BatchTask.EMBED else reader.feature.name
    for read in map(reader.read, cells):
        if isinstance(read, Invalid):
            yield RowError(read.code, read.message)
        else:
            yield _encode({key: b64encode(read).decode()})


def _find_columns(header: pa.Table, *names: str) -> list[str]:
    columns = TableColumns(header)
    columns.require(names)
    return [columns.spelling(name) or name for name in names]


def _slices(table: ScannedTable, names: list[str], notes: list[str]) -> Iterator[pa.Table]:
    notes += (note for name, note in table.doubts.items() if name in names)
    step = 1 + CELLS_AT_ONCE // (len(names) + 16)
    for part in table.parts([*names, BROKEN]):
        yield from (part.slice(start, step) for start in range(0, len(part), step))


def _encode(cells: dict[str, Any]) -> bytes | RowError:
    question = _ENCODER.encode(cells).encode()
    return question if len(question) <= ROW_BYTES_MAX else _LARGE


def _without_broken(part: pa.Table, asked: _Asked) -> _Asked:
    pairs = zip(part[BROKEN].to_pylist(), asked, strict=True)
    return (BROKEN_LINE if is_broken else question for is_broken, question in pairs)


def _with_kept(part: pa.Table, asked: _Asked, kept: list[str]) -> _Questions:
    columns = (
        cell_texts(column).cast(pa.string()) if is_text(column.type) else column
        for column in map(part.column, kept)
    )
    return ((row[0], row[1:]) for row in zip(asked, *columns, strict=True))

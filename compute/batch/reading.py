"""Turns a table or images into the rows of a batch, in bounded memory. A bad row gets an error.

The messages of rows become a part of the output, so they name no path.
"""

import json
from base64 import b64encode
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

import numpy as np
import pyarrow as pa

from compute.batch.record import ReadingOptions
from compute.batch.table_parts import BROKEN, open_marked
from compute.export.image_rows import FILE_COLUMN, ImageReader, find_paths, named_images
from compute.features.api import TableColumns, naming_cell
from compute.features.cells import as_text
from compute.features.document import ImageFeature
from compute.images.formats import ReaderVersion
from p2p_aios.errors import Invalid
from p2p_aios.tables import faults
from p2p_aios.tables.names import column_key, listed, quoted
from p2p_aios.tables.reader import TablePurpose
from p2p_aios.tables.scanning import ScannedTable, UntypedTable
from p2p_aios.tables.texts import cell_texts, is_text

ROW_BYTES_MAX: Final = 1 << 20
CELLS_AT_ONCE: Final = 1 << 17
NEEDS_UPGRADE: Final = "a schema or tool calls need upgraded workers, or --local"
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
    """The cells of `ReadingOptions.keep` as scalars of pyarrow, after the path of an image; or
    whatever else its task needs to write the output."""

    @property
    def needs_upgrade(self) -> bool:
        """Whether only the batch's version of answers stands in its way."""
        return self.error is not None and self.error.message == NEEDS_UPGRADE


_Asked = Iterable[bytes | RowError]
Questions = Iterator[tuple[bytes | RowError, tuple[Any, ...]]]
"""For each row of an input: what a worker gets, or its error; and `InputRow.kept`."""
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


@dataclass(frozen=True, slots=True)
class OpenedTable:
    """A table whose columns are known, for a task that chooses the types of its cells."""

    cells: UntypedTable
    header: pa.Table
    kept: list[str]
    """The columns that go to the output."""
    notes: list[str]

    def slice(self, scanned: ScannedTable, names: list[str]) -> Iterator[pa.Table]:
        """Read these columns and the kept ones, in slices of bounded size."""
        names = [*names, *self.kept]
        self.notes.extend(note for name, note in scanned.doubts.items() if name in names)
        step = 1 + CELLS_AT_ONCE // (len(names) + 16)
        for part in scanned.parts([*names, BROKEN]):
            yield from (part.slice(start, step) for start in range(0, len(part), step))

    def slice_texts(self, names: list[str]) -> Iterator[pa.Table]:
        """Read slices in which these columns are texts."""
        options = replace(self.cells.options, text=(*self.cells.options.text, *names))
        return self.slice(
            ScannedTable(replace(self.cells, options=options), lambda _: False), names
        )

    def pair(self, part: pa.Table, asked: _Asked) -> Questions:
        """Give the rows of a slice their kept cells, and its broken lines their error."""
        return _pair(part, asked, self.kept)


@dataclass(frozen=True, slots=True)
class TableInput:
    """The input of a batch. Reading it raises Invalid(`column_missing`), and as `load_table`."""

    path: Path
    options: ReadingOptions
    notes: list[str]
    """It gets what the reader assumes."""
    purpose: TablePurpose
    image_reader: ReaderVersion | None

    @contextmanager
    def open(self) -> Iterator[OpenedTable]:
        """Open it as a table."""
        with open_marked(self.path, self.options.table, self.notes, self.purpose) as cells:
            names = {name: () for part in cells.read() for name in part.column_names}
            names.pop(BROKEN, None)
            if not names:
                why = _NO_OBJECTS if any(cells.read()) else "it is empty"
                raise faults.malformed(self.path, why)
            header = pa.table(names)
            yield OpenedTable(cells, header, _find_columns(header, *self.options.keep), self.notes)

    def read_text(self, verb: str = "read", done: str = "read") -> Questions:
        """Read the column of `--text` as rows `{"text": …}`. The two words are for messages."""
        return self.read_texts(lambda header: {"text": self._find_text(header, verb, done)})

    def read_texts(self, choose: Callable[[pa.Table], dict[str, str]]) -> Questions:
        """Read columns of texts. `choose` gets the header, and names the column for each key."""
        with self.open() as table:
            columns = choose(table.header)
            for part in table.slice_texts(list(columns.values())):
                texts = {}
                for key, name in columns.items():
                    with naming_cell(name):
                        texts[key] = as_text(part[name])
                yield from table.pair(part, map(encode_texts, pa.table(texts).to_pylist()))

    def read_images(self, image: ImageFeature, key: str) -> Questions:
        """Read a folder of images, or a table of their paths, as rows with pixels under `key`."""
        if images := named_images(image, self.path, self.image_reader):
            cells = images.table.append_column(BROKEN, [np.zeros(len(images.cells), np.bool_)])
            kept = [FILE_COLUMN, *_find_columns(images.table, *self.options.keep)]
            yield from _pair(cells, _encode_images(images.reader, key, images.cells), kept)
            self.notes.extend(images.notes)
            return
        with self.open() as table:
            reader = ImageReader(image, self.path.parent, self.image_reader)
            first = next(table.cells.read(), table.header).select(table.header.column_names)
            name = find_paths(image, first, self.image_reader)
            for part in table.slice_texts([name]):
                with naming_cell(name):
                    paths = as_text(part[name]).to_pylist()
                yield from _pair(part, _encode_images(reader, key, paths), [name, *table.kept])
            self.notes.extend(reader.notes)

    def _find_text(self, header: pa.Table, verb: str, done: str) -> str:
        names, named = header.column_names, self.options.text
        if not named and len(names) == 1:
            named = names[0]
            if column_key(named) != "text":
                note = f"the column {quoted(named)} is {done}; see --text and --no-header"
                self.notes.append(note)
        elif not named and not TableColumns(header).spelling("text"):
            why = f"name the column to {verb} with --text: {listed(names)}"
            raise Invalid("column_missing", why)
        return _find_columns(header, named or "text")[0]


def encode_row(cells: Mapping[str, Any]) -> bytes | RowError:
    """Write a row as workers get it."""
    question = _ENCODER.encode(cells).encode()
    return question if len(question) <= ROW_BYTES_MAX else _LARGE


def encode_texts(texts: Mapping[str, str]) -> bytes | RowError:
    """Write a row of texts, of which none may be blank."""
    return encode_row(texts) if all(map(str.strip, texts.values())) else _BLANK


def _encode_images(reader: ImageReader, key: str, cells: Iterable[str]) -> _Asked:
    """One at a time, so that memory stays flat."""
    for read in map(reader.read, cells):
        if isinstance(read, Invalid):
            yield RowError(read.code, read.message)
        else:
            yield encode_row({key: b64encode(read).decode()})


def _find_columns(header: pa.Table, *names: str) -> list[str]:
    columns = TableColumns(header)
    columns.require(names)
    return [columns.spelling(name) or name for name in names]


def _pair(part: pa.Table, asked: _Asked, kept: list[str]) -> Questions:
    columns = (
        cell_texts(column).cast(pa.string()) if is_text(column.type) else column
        for column in map(part.column, kept)
    )
    rows = zip(part[BROKEN].to_pylist(), asked, *columns, strict=True)
    for is_broken, question, *cells in rows:
        yield BROKEN_LINE if is_broken else question, tuple(cells)

"""Turns a table or images into the rows of a batch, in bounded memory. A bad row gets an error.

The messages of rows become a part of the output, so they name no path.
"""

from base64 import b64encode
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryFile
from typing import Final

import numpy as np
import pyarrow as pa

from compute.batch.blocks import (
    GATHERED_ROWS,
    ROW_BYTES_MAX,
    TOO_LARGE,
    Questions,
    RowBlock,
    RowError,
    encode_row,
    encode_texts,
    gather_rows,
    other_places,
)
from compute.batch.broken_texts import BROKEN_TEXTS, find_broken_texts
from compute.batch.column_rows import ColumnRows, copy_cells
from compute.batch.kept import KeptCells, KeptReader
from compute.batch.progress import named_pass, tell_share
from compute.batch.record import ReadingOptions
from compute.batch.shard_files import has_shards
from compute.batch.shards import list_row_folders, open_cells, require_columns
from compute.batch.table_parts import BROKEN, EMPTY, MARKS
from compute.exact.pixels import Pixels
from compute.export.image_rows import FILE_COLUMN, ImageReader, ImageUse, find_paths, named_images
from compute.features.api import TableColumns, naming_cell
from compute.features.cells import as_text
from compute.images.formats import ReaderVersion
from p2p_aios.errors import Invalid
from p2p_aios.tables import faults
from p2p_aios.tables.names import column_key, listed, quoted
from p2p_aios.tables.reader import TablePurpose
from p2p_aios.tables.rows import EMPTY_MESSAGE
from p2p_aios.tables.scanning import ScannedTable, UntypedTable
from p2p_aios.tables.texts import cell_texts, is_text

CELLS_AT_ONCE: Final = 1 << 21
_STORED: Final = " stored "
"""Before the key of a kept column, in a slice. No column of a file begins with a blank."""
_Asked = Iterable[bytes | RowError]
_EncodePixels = Callable[[Pixels], bytes | RowError]
_NO_OBJECTS: Final = (
    'each line must be one JSON object, such as {"text": "a text"}; a file with an array of such '
    "objects needs the suffix .json"
)
BROKEN_LINE: Final = RowError(
    "row_malformed",
    "the line is no row of this table; CSV needs a value for each column, in quotes if it holds "
    "the separator, and JSON Lines needs one object",
)
BROKEN_TEXT: Final = RowError(
    "text_malformed", "a text of this row is no Unicode, as when a cut leaves half an emoji"
)
EMPTY_ROW: Final = RowError("row_empty", EMPTY_MESSAGE)


@dataclass(frozen=True, slots=True)
class OpenedTable:
    """A table whose columns are known, for a task that chooses the types of its cells."""

    cells: UntypedTable
    header: pa.Table
    kept: list[str]
    """The columns that go to the output."""
    notes: list[str]
    stored: KeptCells | None = None
    """The kept columns as their files have them."""
    reads_types: bool = True
    """As in `TablePurpose`."""
    refuses_misread: bool = True
    """False for batches of earlier readers, which have only a note for the durations and times
    that a model misreads."""

    def slice(
        self, scanned: ScannedTable, names: list[str], rows_max: int, *, is_coded: bool = False
    ) -> Iterator[pa.Table]:
        """Read these columns and the kept ones, in slices of bounded size.

        is_coded: they may come as dictionaries, for `map_values`.
        """
        stored = self.stored.read() if self.stored else KeptReader(frozenset(), iter(()))
        needed = [*names, *self.kept]
        require_columns(self.cells, needed)
        retyped = [name for name in self.kept if column_key(name) not in stored.keys]
        coded = set(names) - set(retyped) if is_coded else ()
        names = [*names, *retyped]
        self.notes.extend(note for name, note in scanned.doubts.items() if name in names)
        step = min(rows_max, 1 + CELLS_AT_ONCE // (len(needed) + 16))
        for part in scanned.source.read():
            for start in range(0, len(part), step):
                rows = part.slice(start, step)
                typed = scanned.convert(rows, [*names, BROKEN], coded)
                if BROKEN_TEXTS in rows.column_names:
                    typed = typed.append_column(BROKEN_TEXTS, [find_broken_texts(rows, needed)])
                if EMPTY in rows.column_names:
                    typed = typed.append_column(EMPTY, rows[EMPTY])
                if stored.keys:
                    kept = stored.take(len(rows))
                    for key in kept.column_names:
                        typed = typed.append_column(_STORED + key, kept[key])
                yield typed

    def scan(self, must_be_clear: Callable[[str], bool], codes: Sequence[str]) -> ScannedTable:
        """Find the types of its columns, with the arguments of `ScannedTable`."""
        with named_pass("finding the types of the columns"):
            return ScannedTable(self.cells, must_be_clear, codes)

    def slice_texts(self, names: list[str], rows_max: int = GATHERED_ROWS) -> Iterator[pa.Table]:
        """Read slices in which these columns are texts. Their results may be large."""
        options = replace(self.cells.options, text=(*self.cells.options.text, *names))
        with_texts = replace(self, cells=replace(self.cells, options=options))
        return self.slice(with_texts.scan(lambda _: False, ()), names, min(rows_max, GATHERED_ROWS))

    def block_of_rows(self, part: pa.Table, asked: _Asked) -> RowBlock:
        """Make the block of a slice, from the question or the error of each row."""
        return RowBlock.of([*_mark_broken(part, asked)], _kept_columns(part, self.kept))

    def block_of_cells(
        self, part: pa.Table, sent: pa.Table, errors: Mapping[int, RowError]
    ) -> RowBlock:
        """Make the block of a slice, whose questions have the cells of `sent`."""
        if (rows := ColumnRows.of(sent)) is None:
            records = enumerate(sent.to_pylist())
            return self.block_of_rows(part, (errors.get(n) or encode_row(it) for n, it in records))
        large = dict.fromkeys(np.flatnonzero(rows.sizes > ROW_BYTES_MAX).tolist(), TOO_LARGE)
        if errors := {**large, **errors, **_find_broken(part)}:
            rows = ColumnRows(rows.table.take(other_places(len(part), errors)))
        return RowBlock(rows, errors, _kept_columns(part, self.kept))


@dataclass(frozen=True, slots=True)
class TableInput:
    """The input of a batch. Reading it raises Invalid(`column_missing`), and as `load_table`."""

    path: Path
    options: ReadingOptions
    notes: list[str]
    """It gets what the reader assumes."""
    purpose: TablePurpose
    image_reader: ReaderVersion | None
    refuses_misread: bool = True
    """As in `OpenedTable`."""

    @contextmanager
    def open(self) -> Iterator[OpenedTable]:
        """Open it as a table."""
        options, reads_types, stored = self.options, self.purpose.reads_types, None
        with ExitStack() as stack:
            if options.keep and reads_types:
                file = stack.enter_context(TemporaryFile(prefix="aios-kept-"))
                stored = KeptCells(options.keep, file)
            opening = open_cells(self.path, options.table, self.notes, self.purpose, stored)
            cells = stack.enter_context(opening)
            with named_pass("finding the columns"):
                names = dict.fromkeys(cells.names or _list_columns(cells), ())
            if not names:
                why = _NO_OBJECTS if any(cells.read()) else "it is empty"
                raise faults.malformed(self.path, why)
            header = pa.table(names)
            kept = _find_columns(header, *options.keep)
            yield OpenedTable(
                cells, header, kept, self.notes, stored, reads_types, self.refuses_misread
            )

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
                yield table.block_of_rows(part, map(encode_texts, pa.table(texts).to_pylist()))

    def read_images(self, image: ImageUse, key: str) -> Questions:
        """Read a folder of images, or a table of their paths, as rows with pixels under `key`."""
        return self.read_pixels(
            image, lambda it: encode_row({key: b64encode(it.tobytes()).decode()})
        )

    def read_pixels(
        self, image: ImageUse, encode: _EncodePixels, rows_max: int = GATHERED_ROWS
    ) -> Questions:
        """Read images as `read_images`, for a task that makes its own rows of their pixels."""
        if not has_shards(self.path) and (
            images := named_images(image, self.path, self.image_reader)
        ):
            cells = images.table.append_column(BROKEN, [np.zeros(len(images.cells), np.bool_)])
            kept = [FILE_COLUMN, *_find_columns(images.table, *self.options.keep)]
            asked = _encode_images(images.reader, encode, _telling(images.cells))
            yield from _gather(cells, asked, kept, rows_max)
            self.notes.extend(images.notes)
            return
        with self.open() as table:
            reader = ImageReader(image, self.path.parent, self.image_reader)
            first = next(table.cells.read(), table.header).select(table.header.column_names)
            name = find_paths(image, first, self.image_reader)
            folders = list_row_folders(table.cells)
            for part in table.slice_texts([name]):
                with naming_cell(name):
                    paths = as_text(part[name]).to_pylist()
                asked = _encode_images(reader, encode, _beside_shards(reader, paths, folders))
                yield from _gather(part, asked, [name, *table.kept], rows_max)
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


def _encode_images(reader: ImageReader, encode: _EncodePixels, cells: Iterable[str]) -> _Asked:
    """One at a time, so that memory stays flat."""
    for read in map(reader.read_pixels, cells):
        if isinstance(read, Invalid):
            yield RowError(read.code, read.message)
        else:
            yield encode(read)


def _beside_shards(reader: ImageReader, paths: list[str], folders: Iterator[Path]) -> Iterator[str]:
    for path in paths:
        reader.folder = next(folders)
        yield path


def _telling(paths: Sequence[str]) -> Iterator[str]:
    for done, path in enumerate(paths):
        tell_share(done / len(paths))
        yield path


def _list_columns(cells: UntypedTable) -> Iterator[str]:
    return (name for part in cells.read() for name in part.column_names if name not in MARKS)


def _find_columns(header: pa.Table, *names: str) -> list[str]:
    columns = TableColumns(header)
    columns.require(names)
    return [columns.spelling(name) or name for name in names]


def _gather(part: pa.Table, asked: _Asked, kept: list[str], rows_max: int) -> Questions:
    columns, start = _kept_columns(part, kept), 0
    for block in gather_rows(((question, ()) for question in _mark_broken(part, asked)), rows_max):
        slices = (pa.chunked_array([column.slice(start, len(block))]) for column in columns)
        yield replace(block, kept=[*map(copy_cells, slices)])
        start += len(block)


def _mark_broken(part: pa.Table, asked: _Asked) -> _Asked:
    errors = _find_broken(part)
    for row, question in zip(range(len(part)), asked, strict=True):
        yield errors.get(row, question)


def _find_broken(part: pa.Table) -> dict[int, RowError]:
    """The errors of a slice's rows that could not be read."""
    errors: dict[int, RowError] = {}
    for mark, error in (EMPTY, EMPTY_ROW), (BROKEN_TEXTS, BROKEN_TEXT), (BROKEN, BROKEN_LINE):
        if mark in part.column_names:
            errors |= dict.fromkeys(np.flatnonzero(part[mark].to_numpy()).tolist(), error)
    return errors


def _kept_columns(part: pa.Table, names: list[str]) -> list[pa.Array]:
    columns = []
    for name in names:
        if (stored := _STORED + column_key(name)) in part.column_names:
            column = part[stored]
        elif is_text((column := part[name]).type):
            column = cell_texts(column).cast(pa.string())
        columns.append(copy_cells(column))
    return columns

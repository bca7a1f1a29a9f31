"""Chooses the columns that a model reads. Others may change without making it another job."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq

from compute.batch.api import (
    BROKEN_TEXT,
    ReadingOptions,
    RowTask,
    find_broken_texts,
    mark_broken_texts,
)
from compute.export.image_rows import LOOKED_AT_MAX, ImageUse, find_paths
from compute.features.api import TableColumns
from compute.features.document import FeaturesDocument
from compute.images.folders import find_file
from p2p_aios.errors import Invalid
from p2p_aios.frames.copies import ModelRows
from p2p_aios.frames.tables import GivenTable, as_cells, as_column, has_strings
from p2p_aios.tables.names import column_key, listed, quoted


def find_places(table: GivenTable, names: Sequence[str]) -> list[int]:
    """Find columns as the commands do. Raises Invalid: `column_missing`, `column_ambiguous`."""
    return [column[0].as_py() for column in TableColumns(_number(table)).require(names)]


def find_text(table: GivenTable, named: str, *usual: str) -> int:
    """Find the named column, or else a usual one, or the only one. Raises as `find_places`."""
    present = [name for name in usual if name in map(column_key, table.names)]
    if named or present:
        return find_places(table, [named or present[0]])[0]
    if len(table.names) != 1:
        raise Invalid("column_missing", f"name the column with `text`: {listed(table.names)}")
    return 0


def read_columns(table: GivenTable, places: Sequence[int], names: Sequence[str]) -> ModelRows:
    """Read the columns at these places, under these names."""

    def blocks() -> Iterator[pa.Table]:
        for block in table.blocks():
            yield pa.table([as_column(block[place]) for place in places], names)

    return ModelRows(blocks, names)


def read_examples(table: GivenTable, ignored: Sequence[str]) -> ModelRows:
    """Read all columns, for a training. An ignored one that no file can hold stays empty.

    Its blocks raise Invalid(`rows_unfit`) for a broken text.
    """
    places = find_places(table, table.names)
    ignored_keys = {*map(column_key, ignored)}

    def blocks() -> Iterator[pa.Table]:
        first_row = 0
        for block in table.blocks():
            columns = []
            for place, name in zip(places, table.names, strict=True):
                column = as_column(block[place])
                if column_key(name) not in ignored_keys:
                    _check_texts(column, name, first_row)
                elif not _fits_parquet(column):
                    column = pa.nulls(len(column))
                columns.append(column)
            first_row += len(columns[0])
            yield pa.table(columns, table.names)

    return ModelRows(blocks, table.names)


def _check_texts(column: pa.ChunkedArray, name: str, first_row: int) -> None:
    if has_strings(column.type):
        is_broken = find_broken_texts(mark_broken_texts(pa.table({name: column})), [name])
        if is_broken.any():
            place = f"row {first_row + int(is_broken.argmax()) + 1}, column {quoted(name)}"
            raise Invalid("rows_unfit", f"{place}: {BROKEN_TEXT.message}")


def _fits_parquet(column: pa.ChunkedArray) -> bool:
    try:
        column.validate(full=True)
        pq.write_table(pa.table({"cells": column[:0]}), pa.BufferOutputStream())
    except pa.ArrowException:
        return False
    return True


def read_inputs(table: GivenTable, task: RowTask, options: ReadingOptions) -> ModelRows:
    """Read the one text or image of each row."""
    if (image := task.model.image) is not None:
        return _read_images(table, image, options.text)
    return read_columns(table, [find_text(table, options.text, "text")], ["text"])


def read_features(table: GivenTable, task: RowTask, options: ReadingOptions) -> ModelRows:
    """Read what a model predicts from: the columns of its training, or else as `read_inputs`."""
    trained = getattr(task.model, "trained", None)
    if task.model.image is None and (names := task.find_columns(_number(table), options)):
        places = find_places(table, names)
        if len(places) == 1:  # The copy is read without `text`.
            return read_columns(table, places, names)
        return _read_needed(table, {*places})
    if trained is None or task.model.image is not None:
        return read_inputs(table, task, options)
    document: FeaturesDocument = trained.features
    if len(document.features) == 1 and (options.text or table.names == ["text"]):
        return read_columns(table, [find_text(table, options.text)], [document.features[0].name])
    uses = TableColumns(_number(table), document).of_features(document)
    return _read_needed(table, {column[0].as_py() for use in uses for _, column in use})


def _read_needed(table: GivenTable, needed: set[int]) -> ModelRows:
    """Other texts are copied too: they can tell the reader how numbers and dates are written."""
    places, names = set(needed), table.names
    for place, cells in enumerate(next(iter(table.blocks()))):
        with suppress(Invalid):
            if place not in needed and names.count(names[place]) == 1:
                places.update([place] if has_strings(as_column(cells).type) else [])
    copied = read_columns(table, sorted(places), [names[place] for place in sorted(places)])
    return ModelRows(copied.blocks, [names[place] for place in sorted(needed)])


def read_pairs(
    query: str | None, table: GivenTable, _task: RowTask, options: ReadingOptions
) -> ModelRows:
    """Read a query and a document for each row. query: one for all rows, in place of a column."""
    names = ["query", "document"]
    if query is None:
        places = find_places(table, ["query", options.text or "document"])
        if places[0] == places[1]:
            raise Invalid("column_missing", "`text` must name the documents, not the queries")
        return read_columns(table, places, names)
    place = find_text(table, options.text, "document", "text")

    def blocks() -> Iterator[pa.Table]:
        for block in table.blocks():
            yield pa.table([as_column([query] * len(block[place])), as_column(block[place])], names)

    return ModelRows(blocks, names)


def _read_images(table: GivenTable, image: ImageUse, named: str) -> ModelRows:
    """Paths become absolute, because the copy lies in another folder."""
    if not named:
        first = [
            as_column(cells, "replace")[:LOOKED_AT_MAX] for cells in next(iter(table.blocks()))
        ]
        named = find_paths(image, pa.table(first, table.names))
    place, here = find_text(table, named), Path.cwd()

    def blocks() -> Iterator[pa.Table]:
        for block in table.blocks():
            paths = [str(find_file(here, str(c))) if c else None for c in as_cells(block[place])]
            yield pa.table({image.name: as_column(paths)})

    return ModelRows(blocks, [image.name])


def _number(table: GivenTable) -> pa.Table:
    """A table with these names, whose only row has the place of each column."""
    return pa.table([[place] for place in range(len(table.labels))], table.names)

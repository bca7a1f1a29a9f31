"""A site's images: a folder for each class as a table, and the files that a column names."""

import os
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

from compute.contributor.data.origin import has_images
from compute.features.cells import CellUnfit, read_texts
from compute.images.classes import check_classes
from compute.images.folders import ImageListing, find_file, list_images, readable
from compute.studies.fixed_files import FixedFile, spell_path, unspell_path
from compute.studies.rows import FILE_COLUMN, LABEL_COLUMN
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.scanning import UntypedTable
from p2p_aios.tables.texts import cell_texts
from p2p_aios.units import Cid

CLASSES_NAMED_MAX: Final = 200
NAME_CHARS_MAX: Final = 400
"""Longer than the name of any folder."""


def open_folder(folder: Path, options: TableOptions) -> UntypedTable:
    """A row for each image. Raises Invalid(`image_folder_unfit`), and as `list_images`."""
    listing = list_images(folder)
    doubts = [*check_classes(listing)]
    cells = [*map(spell_path, listing.files)], listing.labels
    table = pa.table([pa.array(own, pa.string()) for own in cells], [FILE_COLUMN, LABEL_COLUMN])

    def read() -> Iterator[pa.Table]:
        yield table

    notes = tuple(f"{folder}: {note}" for note in (*doubts, *_name_left_out(listing)))
    reading = TableOptions(text=(FILE_COLUMN, LABEL_COLUMN), missing=options.missing)
    return UntypedTable(folder, read, reading, notes=notes)


def _name_left_out(listing: ImageListing) -> Iterator[str]:
    """The files that are no rows with a label."""
    loose = [name for name, label in zip(listing.files, listing.labels, strict=True) if not label]
    for why, names in (("no images", listing.strays), ("in no folder of a class", loose)):
        if names:
            yield f"left out, as {why}: {listed([*map(readable, names)])}"


def fix_files(cells: pa.ChunkedArray, place: Path | Cid) -> pa.Array:
    """Each path as a `FixedFile`. place: of the table, where relative paths begin.

    Raises Invalid(`study_column_unfit`).
    """
    try:
        distinct = read_texts(cells)
    except CellUnfit:
        raise Invalid("study_column_unfit", "the column of the images must have paths") from None
    if has_images(place):
        paths = (place / unspell_path(text) for text in distinct.texts)
    else:
        start = place.parent if isinstance(place, Path) else Path()
        paths = (find_file(start, text) for text in distinct.texts)
    fixed = [str(FixedFile.of(path.absolute())) for path in paths]
    return pa.array(fixed, pa.string()).take(distinct.indices)


class ImageSummary:
    """For the owner: the folder and the classes of the rows of a study, which come in parts."""

    def __init__(self, place: Path | Cid) -> None:
        """place: of the table."""
        self._folders = {str(place.absolute())} if has_images(place) else set()
        self._classes = Counter[str]()

    def add_files(self, fixed: pa.Array) -> None:
        """fixed: from `fix_files`."""
        folders = {str(FixedFile.parse(cell).path.parent) for cell in fixed.to_pylist()}
        if folders:
            self._folders = {os.path.commonpath([*self._folders, *folders])}

    def add_labels(self, labels: pa.ChunkedArray) -> None:
        for entry in pc.value_counts(cell_texts(labels).drop_null()).to_pylist():
            self._classes[entry["values"]] += entry["counts"]

    @property
    def folder(self) -> str:
        return "".join(map(readable, self._folders))

    @property
    def classes(self) -> str:
        """The largest first, because the disclosure rules may hide the smallest."""
        ranked = sorted(self._classes.items(), key=lambda item: (-item[1], item[0]))
        named = [
            f"{name[:NAME_CHARS_MAX]!r} ({rows:,})" for name, rows in ranked[:CLASSES_NAMED_MAX]
        ]
        if len(ranked) > CLASSES_NAMED_MAX:
            named.append(f"and {len(ranked) - CLASSES_NAMED_MAX:,} more")
        return ", ".join(named)

"""The images that a user names: a folder, one file, a list of paths, or a table of paths.

Only code at the edge comes here. What validators and workers calculate never opens a file.
"""

import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import pyarrow as pa

from compute.exact.pixels import Pixels
from compute.features.api import ImageInputs, TableColumns
from compute.features.document import ImageFeature, width_of
from compute.images.decoding import read_image
from compute.images.folders import (
    find_file,
    is_image_file,
    is_image_folder,
    list_images,
    readable,
)
from compute.images.formats import ReaderVersion, installed_version
from compute.images.shaping import ImageShaping
from p2p_aios.errors import Invalid
from p2p_aios.tables.dataset import MANIFEST
from p2p_aios.tables.names import listed

FILE_COLUMN: Final = "file"
LOOKED_AT_MAX: Final = 100
"""Cells of each column, to find the one with the paths."""
ImageUse = ImageFeature | ImageShaping


@dataclass(slots=True)
class ImageReader:
    feature: ImageUse
    folder: Path
    """Where relative paths begin."""
    version: ReaderVersion | None = None
    clipped: int = 0

    def read(self, cell: object) -> bytes | Invalid:
        """The resized pixels, or why there are none. Bytes are taken for such pixels already."""
        use = self.feature
        if isinstance(cell, bytes) and isinstance(use, ImageFeature) and len(cell) == width_of(use):
            return cell
        pixels = self.read_pixels(cell)
        return pixels if isinstance(pixels, Invalid) else pixels.tobytes()

    def read_pixels(self, cell: object) -> Pixels | Invalid:
        """The resized pixels of the file that a cell names, or why there are none."""
        if not isinstance(cell, str) or not cell.strip():
            return Invalid("image_damaged", "the row names no file")
        try:
            file = find_file(self.folder, cell)
            if isinstance(use := self.feature, ImageShaping):
                return use.apply(read_image(file, None, version=self.version))
            return read_image(file, use.side, use.window, self._clip, self.version)
        except Invalid as fault:
            return fault.again()

    @property
    def notes(self) -> list[str]:
        what = "images with values outside the model's window, which count as black or white"
        return [f"{what}: {self.clipped:,}"] if self.clipped else []

    def _clip(self) -> None:
        self.clipped += 1


@dataclass(frozen=True, slots=True)
class ImageRows:
    reader: ImageReader
    cells: Sequence[Any] = field(repr=False)
    table: pa.Table = field(repr=False)
    """The user's, or one with FILE_COLUMN."""
    labels: Sequence[str | None] | None = field(default=None, repr=False)
    """The first folder of each file. None unless they are those of a folder."""
    strays: tuple[str, ...] = ()

    def name(self, row: int) -> str:
        return readable(cell) if isinstance(cell := self.cells[row], str) else f"row {row + 1}"

    def parts(self) -> Iterator[tuple[range, pa.Table, dict[int, Invalid]]]:
        """A few rows at a time, and at least once: the rows, the pixels of those that have some,
        and the faults of the others, which name their files."""
        for start in range(0, max(1, len(self.cells)), ImageInputs.rows_at_once):
            rows = range(start, min(start + ImageInputs.rows_at_once, len(self.cells)))
            read = {row: self.reader.read(self.cells[row]) for row in rows}
            pixels = pa.array([own for own in read.values() if isinstance(own, bytes)], pa.binary())
            faults = {
                row: Invalid(own.code, f"{self.name(row)}: {own.message}")
                for row, own in read.items()
                if isinstance(own, Invalid)
            }
            yield rows, pa.table({self.reader.feature.name: pixels}), faults

    @property
    def notes(self) -> list[str]:
        strays = f"{len(self.strays):,} ({listed([*map(readable, self.strays[:3])])}"
        strays += ", …)" if len(self.strays) > 3 else ")"
        told = [f"files that are no images, and are left out: {strays}"] if self.strays else []
        return told + self.reader.notes


def named_images(
    feature: ImageUse, rows: object, version: ReaderVersion | None = None
) -> ImageRows | None:
    """None if it is a table, or the path of one. Raises Invalid(`image_folder_unfit`)."""
    folder, labels, strays = Path(), None, tuple[str, ...]()
    if isinstance(rows, str | os.PathLike):
        path = Path(rows)
        if os.path.isdir(path) and (is_image_folder(path) or not os.path.exists(path / MANIFEST)):
            listing = list_images(path, version)
            if not listing.files:
                raise Invalid("image_folder_unfit", f"{path} has no image that AIOS reads")
            folder, names, labels, strays = path, listing.files, listing.labels, listing.strays
        elif os.path.isfile(path) and is_image_file(path):
            folder, names = path.parent, (path.name,)
        else:
            return None
    elif isinstance(rows, pa.Table) or getattr(rows, "ndim", 1) != 1 or isinstance(rows, dict):
        return None
    else:
        names = tuple(rows) if hasattr(rows, "__iter__") else (None,)  # type: ignore[assignment]
        if not all(isinstance(name, str | os.PathLike) for name in names):
            return None
        names = tuple(map(os.fspath, names))
    table = pa.table({FILE_COLUMN: pa.array(map(readable, names), pa.string())})
    return ImageRows(ImageReader(feature, folder, version), names, table, labels, strays)


def table_images(feature: ImageFeature, table: pa.Table, folder: Path) -> ImageRows:
    """folder: that of the table's file. Raises as `find_paths`."""
    (column,) = TableColumns(table).require([find_paths(feature, table)])
    return ImageRows(ImageReader(feature, folder), column.to_pylist(), table)


def find_paths(feature: ImageUse, table: pa.Table, version: ReaderVersion | None = None) -> str:
    """The column that the model names, or else the only one that has names of images.

    Raises Invalid(`column_missing`).
    """
    names, suffixes = table.column_names, (version or installed_version()).suffixes

    def names_image(cell: object) -> bool:
        return isinstance(cell, str) and Path(cell.strip()).suffix.lower() in suffixes

    if any(map(names_image, names)):
        why = "the first row names an image, not a column; give --no-header"
        raise Invalid("column_missing", why, columns=[feature.name])
    found = [
        name
        for name, column in zip(names, table.slice(0, LOOKED_AT_MAX).columns, strict=True)
        if any(map(names_image, column.to_pylist()))
    ]
    own = TableColumns(table).spelling(feature.name)
    if own is not None and (own in found or not found):
        return own
    if len(found or names) == 1 or (names and not table.num_rows):
        return str((found or names)[0])
    why = f"call the column with the paths of the images {feature.name!r}; the table has"
    raise Invalid("column_missing", f"{why} {listed(names)}", columns=[feature.name])

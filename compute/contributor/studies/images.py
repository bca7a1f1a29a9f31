"""A site's images: a folder for each class as a table, and the files that a column names."""

from collections.abc import Iterator
from pathlib import Path

import pyarrow as pa

from compute.contributor.data.origin import has_images
from compute.features.cells import CellUnfit, read_texts
from compute.images.folders import find_file, list_images
from compute.studies.fixed_files import FixedFile, spell_path, unspell_path
from compute.studies.rows import FILE_COLUMN, LABEL_COLUMN
from p2p_aios.errors import Invalid
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.scanning import UntypedTable
from p2p_aios.units import Cid


def open_folder(folder: Path, options: TableOptions) -> UntypedTable:
    """A row for each image. Raises as `list_images`."""
    listing = list_images(folder)
    cells = [*map(spell_path, listing.files)], listing.labels
    table = pa.table([pa.array(own, pa.string()) for own in cells], [FILE_COLUMN, LABEL_COLUMN])

    def read() -> Iterator[pa.Table]:
        yield table

    reading = TableOptions(text=(FILE_COLUMN, LABEL_COLUMN), missing=options.missing)
    return UntypedTable(folder, read, reading)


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

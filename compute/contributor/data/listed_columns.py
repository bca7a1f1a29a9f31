"""The names of columns that a site may publish. A cell must never pass for one."""

import logging
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import Final

import pyarrow as pa
import trio

from compute.contributor.data.origin import DataOrigin, describe_dataset, has_images, is_arrays
from compute.contributor.studies.source import list_offered, open_source, order_cells
from compute.studies.rows import FILE_COLUMN, LABEL_COLUMN
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.tables.columns import MISSING_WORDS
from p2p_aios.tables.scanning import ScannedTable

CATEGORY_ROWS: Final = 10
"""A column of text holds categories if it has so many rows for each of its values."""

log = logging.getLogger(__name__)


def list_columns(origin: DataOrigin, reader: KeyPair, scratch: Path) -> tuple[str, ...]:
    """Call it in a thread. Raises as `open_source` and `describe_dataset`."""
    if has_images(origin.place):
        return FILE_COLUMN, LABEL_COLUMN
    if not isinstance(origin.place, Path) or origin.place.is_dir():
        return trio.run(describe_dataset, trio.run(order_cells, origin, reader), reader).features
    if is_arrays(origin.place):
        return ()
    with open_source(origin, reader, scratch) as source:
        head = replace(source, read=lambda: islice(source.read(), 1 if source.is_written else None))
        table = ScannedTable(head, lambda _: False)
        is_sure = not source.is_written or _has_sure_header(origin, table)
    if not is_sure:
        log.warning(
            "the columns of table %s are not listed, because its first row may be no header; say "
            "--header, or name them with --names",
            origin.name,
        )
        return ()
    return tuple(list_offered(origin, table))


def _has_sure_header(origin: DataOrigin, table: ScannedTable) -> bool:
    """The reader takes a row for the header if all cells are words, or if one of them is odd. Here
    the owner must say so, or two columns must speak for it, and none against it."""
    reading = origin.reading
    if reading.header is not None or reading.names:
        return True
    rows, signs = next(table.parts(list(table.types))), []
    for name, kind in table.types.items():
        if kind not in (pa.string(), pa.null()):
            signs.append(name[0].isalpha() and name not in (*MISSING_WORDS, *reading.missing))
        elif 0 < len(values := rows[name].drop_null().unique()) * CATEGORY_ROWS <= len(rows):
            signs.append(name not in values.to_pylist())
    return len(signs) > 1 and all(signs)

"""The names of columns that a site may publish. A cell must never pass for one."""

import logging
from dataclasses import replace
from itertools import islice
from pathlib import Path

import pyarrow as pa
import trio

from compute.contributor.data.origin import DataOrigin, describe_dataset, is_arrays
from compute.contributor.studies.source import list_offered, open_source, order_cells
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.tables.columns import MISSING_WORDS
from p2p_aios.tables.scanning import ScannedTable

log = logging.getLogger(__name__)


def list_columns(origin: DataOrigin, reader: KeyPair, scratch: Path) -> tuple[str, ...]:
    """Call it in a thread. Raises as `open_source` and `describe_dataset`."""
    if not isinstance(origin.place, Path) or origin.place.is_dir():
        return trio.run(describe_dataset, trio.run(order_cells, origin, reader), reader).features
    if is_arrays(origin.place):
        return ()
    with open_source(origin, reader, scratch) as source:
        head = replace(source, read=lambda: islice(source.read(), 1 if source.is_written else None))
        table = ScannedTable(head, lambda _: False)
    if source.is_written and not _has_sure_header(origin, table):
        log.warning(
            "the columns of table %s are not listed, because its first row may be no header; say "
            "--header, or name them with --names",
            origin.name,
        )
        return ()
    return tuple(list_offered(origin, table))


def _has_sure_header(origin: DataOrigin, table: ScannedTable) -> bool:
    """The reader takes a row for the header if all cells are words, or if one of them is odd. Here
    the owner must say so, or words must stand above all numbers and dates."""
    reading = origin.reading
    if reading.header is not None or reading.names:
        return True
    typed = [name for name, kind in table.types.items() if kind not in (pa.string(), pa.null())]
    values = {*MISSING_WORDS, *reading.missing}
    return len(typed) > 1 and all(name[0].isalpha() and name not in values for name in typed)

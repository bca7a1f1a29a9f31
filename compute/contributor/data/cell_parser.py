"""`python -m compute.contributor.data.cell_parser PIPE`: as `row_parser`, but for a study.

It writes the offered columns to PIPE as text, with one line of JSON for each batch of rows. So the
contributor needs no parser of a binary format for what a stranger may have chosen. The empty key
names the types of times.
"""

import json
import sys
from functools import partial
from io import BytesIO
from typing import BinaryIO, Final

import pyarrow as pa

from compute.contributor.data.row_parser import PARSER_BYTES, PROCESSOR_S_MAX, ParsingOrder
from compute.contributor.data.tables import BATCH_ROWS, list_usable, read_batches
from p2p_aios.codec import schema
from p2p_aios.pump.arrow_threads import start_arrow
from p2p_aios.system.sandbox.inside import ProcessLimits, ReadPiece, serve
from p2p_aios.tables.texts import cell_texts
from p2p_aios.tables.times import find_frequency, with_periods

LINE_CELLS_MAX: Final = 1 << 19


def spell_rows(pipe: BinaryIO, read: ReadPiece) -> None:
    order = schema.from_json(ParsingOrder, json.loads(read()))
    offered = {*list_usable(order.table, order.use), order.use.label}
    names = [column.name for column in order.table.columns if column.name in offered]
    rows_max = min(BATCH_ROWS, LINE_CELLS_MAX // len(offered))
    for batch in read_batches(
        order.table, names, lambda _: BytesIO(read()), order.use.mapping, rows_max
    ):
        cells = {name: _spell(pa.chunked_array([batch[name]])) for name in names}
        typed = with_periods(pa.Table.from_batches([batch])).schema
        cells[""] = {head.name: kind for head in typed if (kind := _spell_type(head.type))}
        pipe.write(json.dumps(cells).encode() + b"\n")
    pipe.flush()


def _spell(column: pa.ChunkedArray) -> object:
    if pa.types.is_timestamp(column.type):
        column = column.cast(pa.timestamp(column.type.unit))  # UTC: the zones are in files
    return cell_texts(column).to_pylist()


def _spell_type(kind: pa.DataType) -> str:
    """What the texts of `_spell` do not show, as `studies.times.restore_types` reads it."""
    if pa.types.is_duration(kind):
        return str(kind.unit)
    if frequency := find_frequency(kind):
        return "period " + "-".join(filter(None, frequency))
    return "UTC" if pa.types.is_timestamp(kind) and kind.tz else ""


if __name__ == "__main__":
    start_arrow()
    _spell(pa.chunked_array([[[0.5]]]))  # Arrow imports modules at its first use.
    with open(int(sys.argv[1]), "wb") as lines:
        serve(partial(spell_rows, lines), ProcessLimits(PARSER_BYTES, PROCESSOR_S_MAX))

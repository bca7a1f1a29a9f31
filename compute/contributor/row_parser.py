"""`python -m compute.contributor.row_parser FILE ROWS FEATURES`: parses a dataset, in a sandbox.

`compute.contributor.dataset_reader` starts it, and sends the order and then all chunks. FILE is the
descriptor of the memory that it fills.
"""

import json
import sys
from dataclasses import dataclass
from functools import partial
from io import BytesIO
from typing import Final

from compute.contributor.local_data import LocalData
from compute.contributor.row_memory import bytes_of, map_rows
from compute.contributor.tables import TableUse, read_rows
from p2p_aios.codec import schema
from p2p_aios.pump.arrow_threads import start_arrow
from p2p_aios.pump.dataset import DataTable
from p2p_aios.system.sandbox.inside import ProcessLimits, ReadPiece, serve

PARSER_BYTES: Final = 2 << 30
"""For Python, its libraries, and the chunk that is parsed."""
PROCESSOR_S_MAX: Final = 3600


@dataclass(frozen=True, slots=True)
class ParsingOrder:
    table: DataTable
    use: TableUse


def parse_rows(data: LocalData, read: ReadPiece) -> None:
    """Fill `data`. Raises as `read_rows`."""
    order = schema.from_json(ParsingOrder, json.loads(read()))
    # The chunks come in the order in which they are asked for.
    read_rows(order.table, order.use, lambda _: BytesIO(read()), data)


def main(file: int, rows: int, features: int) -> None:
    data = map_rows(file, rows, features)
    start_arrow()
    limits = ProcessLimits(bytes_of(rows, features) + PARSER_BYTES, PROCESSOR_S_MAX)
    serve(partial(parse_rows, data), limits)


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))

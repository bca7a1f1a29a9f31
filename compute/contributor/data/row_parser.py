"""`python -m compute.contributor.data.row_parser FILE ROWS INPUTS APPLIES BASE`: parses rows.

`compute.contributor.data.dataset_reader` starts it, and sends the order and then all chunks. FILE
is the descriptor of the memory that it fills. APPLIES is 1 if the order has a features document.
BASE is the folder of its pretrained model, or empty.
"""

import json
import sys
from dataclasses import dataclass
from functools import partial
from io import BytesIO
from typing import Any, Final

import numpy as np

import p2p_aios.tables.texts  # noqa: F401  # A mapping needs it, and the sandbox allows no import.
from compute.contributor.data.row_memory import bytes_of, map_rows
from compute.contributor.data.tables import (
    BATCH_ROWS,
    NOTES_MAX,
    AppliedCounts,
    FeaturesUse,
    FetchChunk,
    TableUse,
    read_batches,
    read_rows,
)
from compute.models.local_data import LocalData
from p2p_aios.codec import schema
from p2p_aios.pump.arrow_threads import start_arrow
from p2p_aios.system.sandbox.inside import ProcessLimits, ReadPiece, serve
from p2p_aios.tables.dataset import DataTable

PARSER_BYTES: Final = 2 << 30
"""For Python, its libraries, and the chunk that is parsed."""
PROCESSOR_S_MAX: Final = 3600
BATCH_CELLS_MAX: Final = 1 << 24
"""Inputs that are made at once: 64 MiB."""


@dataclass(frozen=True, slots=True)
class ParsingOrder:
    table: DataTable
    use: TableUse
    features: FeaturesUse | None = None


def parse_rows(data: LocalData, read: ReadPiece) -> Any:
    """Fill `data`. With features, the answer is `AppliedCounts`. Raises as `read_rows`."""
    order = schema.from_json(ParsingOrder, json.loads(read()))

    def fetch(_: object) -> BytesIO:
        """The chunks come in the order in which they are asked for."""
        return BytesIO(read())

    if order.features is None:
        return read_rows(order.table, order.use, fetch, data)
    return schema.to_json(_apply(order, order.features, fetch, data))


def _apply(
    order: ParsingOrder, use: FeaturesUse, fetch: FetchChunk, data: LocalData
) -> AppliedCounts:
    """The labels of a regression are written as float64, in the place of class numbers. The
    groups follow the inputs as further columns."""
    import pyarrow as pa

    from compute.contributor.data.task_rows import apply_features
    from compute.features.api import decode_features, inputs_of
    from compute.features.document import NumberLabel
    from p2p_aios.tables.times import with_periods

    document = decode_features(use.document)
    y = data.y.view(np.float64) if isinstance(document.label, NumberLabel) else data.y
    kept = labelled = unknown = 0
    notes: dict[str, None] = {}
    rows_max = min(BATCH_ROWS, BATCH_CELLS_MAX // use.width)
    batches = read_batches(order.table, use.columns, fetch, order.use.mapping, rows_max)
    # The rows of a user may be anywhere in the table.
    for together in ([own] for own in batches) if inputs_of(document).is_by_row else [[*batches]]:
        part = with_periods(pa.Table.from_batches(together))
        applied = apply_features(
            document,
            part,
            lambda _, name: f"column {name!r}",
            is_protected=use.is_protected,
            is_strict=use.is_strict,
        )
        rows = slice(kept, kept + len(applied.data.y))
        data.x[rows, : document.width], y[rows] = applied.data.x, applied.data.y
        if applied.data.groups is not None:
            data.x[rows, document.width :] = applied.data.groups
        kept, labelled, unknown = rows.stop, labelled + applied.labelled, unknown + applied.unknown
        notes |= dict.fromkeys(applied.notes)
    return AppliedCounts(kept, labelled, unknown, tuple(notes)[:NOTES_MAX])


def _load_features() -> None:
    """Import all that features need, also what libraries import at their first use."""
    import numpy.random  # noqa: F401
    import pyarrow as pa

    import compute.contributor.data.task_rows
    import compute.features.api  # noqa: F401

    np.unique(np.zeros(1, np.int64))
    pa.table({"word": ["a"]}).filter(np.ones(1, np.bool_)).column(0).take(np.zeros(1, np.int64))


def main(file: int, rows: int, features: int, applies: int, base: str) -> None:
    data = map_rows(file, rows, features)
    start_arrow()
    if applies:
        _load_features()
    if base:
        from compute.pretrained.api import open_base

        open_base(base)
    limits = ProcessLimits(bytes_of(rows, features) + PARSER_BYTES, PROCESSOR_S_MAX)
    serve(partial(parse_rows, data), limits)


if __name__ == "__main__":
    file, rows, features, applies = map(int, sys.argv[1:5])
    main(file, rows, features, applies, "".join(sys.argv[5:]))

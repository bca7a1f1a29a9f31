"""Estimates how large a dataset would be, and how long it would take: `aios pump estimate`."""

import time
from collections.abc import Iterator
from dataclasses import dataclass

from p2p_aios.pump.addresses import DataAddress
from p2p_aios.pump.copying import rows_per_part
from p2p_aios.pump.parts import encode_rows
from p2p_aios.pump.source import DataSource, PumpOrder, open_source


@dataclass(frozen=True, slots=True)
class PumpEstimate:
    """What a pump would find in a table."""

    table: str
    rows: int
    bytes: int
    """Size of the compressed files."""
    seconds: float
    """With one reader."""


def estimate_pump(place: DataAddress, order: PumpOrder) -> Iterator[PumpEstimate]:
    """Read the first part of each table, and conclude from it. Raises as `open_source`."""
    source = open_source(place, order, 1)
    try:
        for number in range(len(source.tables)):
            yield _estimate(source, number, order.part_rows)
    finally:
        source.close()


def _estimate(source: DataSource, number: int, part_rows: int) -> PumpEstimate:
    rows = source.guess_rows(number)
    end = source.next_bound(number, None, part_rows or rows_per_part(source.sample(number)))
    start = time.perf_counter()
    known = size = 0
    for piece in source.read(number, None, end):
        known, size = known + piece.num_rows, size + len(encode_rows(piece))
    seconds = time.perf_counter() - start
    if end is None:
        rows = known
    share = rows / max(1, known)
    return PumpEstimate(source.tables[number].title, rows, round(size * share), seconds * share)

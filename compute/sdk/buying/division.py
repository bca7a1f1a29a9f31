"""Divides the rows of a batch into as few parts as their work needs.

Each part costs fees, and pay for them, so the number of workers has no say. Work is counted in
integers, so that the parts do not depend on the blocks in which the rows were read.
"""

from collections.abc import Iterator, Sequence
from typing import Final, Protocol

import numpy as np
from numpy.typing import NDArray

from compute.sdk.buying.journal import PartEntry
from compute.sdk.buying.prices import PRICE_PER_S, BatchTerms
from p2p_aios.ledger.compute.queries import BatchOffer
from p2p_aios.types.batches import AUDITED_ONE_ROW_OF, PART_BYTES_MAX

PART_S: Final = 5
"""The seconds of work on one core that a usual part has at least."""
CORES_MAX: Final = 20
"""The most cores for which a part grows. The usual bond covers such a part, and the longest window
still lets a slow worker with one core deliver."""
SLOW_PART_S: Final = 30
"""The seconds of work in a part of slow rows. It is longer, since each audit repeats a row."""
BROUGHT_MIB_MS: Final = 10
"""The work of loading a MiB of a brought model. Each part pays it: any may be a worker's first."""
_BYTES_MAX: Final = PART_BYTES_MAX // 2
_WHOLE: Final = 1 << 32
"""The shares that fill a part."""
_Sums = NDArray[np.int64]
"""[rows + 1]: the sum over the rows of a block before each row, and over all."""


class EstimatedRows(Protocol):
    """What the division needs of a `RowSpool`, which explains both members."""

    @property
    def rows_max(self) -> int: ...

    def estimates(self) -> Iterator[tuple[NDArray[np.int64], NDArray[np.float64]]]: ...


def divide_rows(
    spool: EstimatedRows, workers: Sequence[BatchOffer], terms: BatchTerms, brought_mib: int = 0
) -> list[PartEntry]:
    """Make parts of equal work for these workers, or parts of `part_rows`."""
    usual_s = usual_part_s(workers, terms)
    rows_max = min(terms.part_rows or spool.rows_max, spool.rows_max)
    left = sum(int(shares[-1]) for shares, _, _ in _add_up(spool, usual_s))
    wanted = 1 if terms.part_rows else -(-left // _WHOLE)
    parts: list[PartEntry] = []
    rows = filled = size = part_ns = 0
    for shares, room, work_ns in _add_up(spool, usual_s):
        middles, start = (shares[:-1] + shares[1:]) // 2, 0
        while start < len(middles):
            due = left // max(1, wanted - len(parts))
            end = min(
                int(middles.searchsorted(shares[start] + due - filled, "right")),
                int(room.searchsorted(room[start] + _BYTES_MAX - size, "right")) - 1,
                start + rows_max - rows,
            )
            end = max(end, start if rows else start + 1)
            rows += end - start
            filled += int(shares[end] - shares[start])
            size += int(room[end] - room[start])
            part_ns += int(work_ns[end] - work_ns[start])
            if (start := end) < len(middles):
                parts.append(_make_part(rows, part_ns, brought_mib))
                left -= filled
                rows = filled = size = part_ns = 0
    return [*parts, _make_part(rows, part_ns, brought_mib)] if rows else []


def usual_part_s(workers: Sequence[BatchOffer], terms: BatchTerms) -> float:
    """Choose the seconds of work in a part.

    A part holds its place for some blocks, so short ones would leave many cores idle.
    It fits the cores and half of the cover of the strongest worker, so a further one never makes
    parts shorter, and thus dearer. If two workers calculate it, it fits the second one.
    A confidential part has twice the work for each core: no audit waits for it, and the chain's
    limit is a number of parts.
    """
    core_s, copies = (PART_S, terms.confidential.copies) if terms.confidential else (PART_S / 2, 1)
    fitting_s = sorted(
        min(core_s * min(offer.cores, CORES_MAX), offer.cover / PRICE_PER_S / 2)
        for offer in workers
    )
    return max(PART_S, min(fitting_s[-copies:], default=0))


def _add_up(spool: EstimatedRows, usual_s: float) -> Iterator[list[_Sums]]:
    """For each block: the shares of a part that its rows fill, their room, and nanoseconds."""
    for room, work_s in spool.estimates():
        if_slow = np.maximum(1 / AUDITED_ONE_ROW_OF, work_s / SLOW_PART_S)
        share = np.maximum(np.minimum(work_s / usual_s, if_slow), room / _BYTES_MAX)
        columns = (share.clip(1 / spool.rows_max, 1) * _WHOLE, room, work_s * 1e9)
        yield [np.append(0, column.astype(np.int64).cumsum()) for column in columns]


def _make_part(rows: int, work_ns: int, brought_mib: int) -> PartEntry:
    return PartEntry(0, rows, -(-work_ns // 10**6) + BROUGHT_MIB_MS * brought_mib)

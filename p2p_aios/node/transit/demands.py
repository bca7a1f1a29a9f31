"""Tells a worker's node that withholds outputs from one that has too many to send."""

import math
from typing import Final

import trio

from p2p_aios.ledger.compute.confidential.records import HOLDERS_MAX
from p2p_aios.units import Address

FETCHES_NOTED_MAX: Final = 2 * HOLDERS_MAX


class DemandedFetches:
    """When a demanded output of each worker has last come, and when one has last failed to."""

    def __init__(self) -> None:
        self._last_s: dict[tuple[Address, bool], float] = {}

    def note(self, worker: Address, has_come: bool) -> None:
        """Count the end of a fetch. Only a whole output has come: its first bytes prove nothing."""
        self._last_s.pop((worker, has_come), None)
        self._last_s[worker, has_come] = trio.current_time()
        if len(self._last_s) > FETCHES_NOTED_MAX:
            del self._last_s[next(iter(self._last_s))]

    def have_all_failed(self, worker: Address, since_s: float) -> bool:
        """Tell whether fetches have ended since then, and none with an output."""
        come_s, failed_s = (self._last_s.get((worker, it), -math.inf) for it in (True, False))
        return come_s < since_s <= failed_s

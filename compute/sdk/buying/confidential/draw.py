"""Draws the workers of confidential orders by their bonds.

A single copy goes to a worker with a free place, so that all stay busy. But places cost nothing to
claim: two accounts that always seem idle would get both copies of most parts. So the workers of
compared copies are drawn among all, and the part waits for them.
"""

import math
from collections import Counter
from collections.abc import Sequence
from secrets import SystemRandom
from typing import Final

from p2p_aios.ledger.compute.queries import BatchOffer
from p2p_aios.types.confidential import UNPAID_MAX
from p2p_aios.units import Address

REDRAWING_S: Final = 120.0
"""So long a part waits for a drawn worker whose places other buyers take."""


class WorkerDraw:
    """The workers of one run, and their free places."""

    def __init__(self) -> None:
        self.workers: Sequence[BatchOffer] = ()
        self.read_s = -math.inf
        self.undelivered: Counter[Address] = Counter()
        self.unpaid: Counter[Address] = Counter()
        """Both count our own orders. The caller keeps them current."""
        self._placed: Counter[Address] = Counter()
        self._known: Counter[Address] = Counter()
        self._drawn: dict[int, list[Address]] = {}
        self._blocked_s: dict[Address, float] = {}

    def update(
        self,
        workers: Sequence[BatchOffer],
        placed: Counter[Address],
        delivered: Counter[Address],
        now_s: float,
    ) -> None:
        """Take new offers. placed, delivered: our orders that these count already."""
        self.workers, self.read_s = workers, now_s
        self._placed, self._known = placed, placed + delivered

    def has_place(self, offer: BatchOffer) -> bool:
        worker = offer.address
        held = max(0, offer.held - self._placed[worker]) + self.undelivered[worker]
        unpaid = max(0, offer.unpaid - self._known[worker]) + self.unpaid[worker]
        return held < offer.capacity and unpaid < UNPAID_MAX

    def draw_free(self, fitting: Sequence[BatchOffer]) -> list[BatchOffer]:
        """Draw the worker for an only copy. Empty if all are busy."""
        free = [*filter(self.has_place, fitting)]
        return [draw_by_bond(free)] if free else []

    def draw_blindly(
        self,
        number: int,
        fitting: Sequence[BatchOffer],
        count: int,
        now_s: float,
        *,
        may_queue: bool = False,
    ) -> list[BatchOffer]:
        """Draw different workers for a part, and keep to them. Empty while it has to wait.

        may_queue: it waits on the chain instead, if one of them is busy.
        """
        others = {offer.address: offer for offer in fitting}
        drawn = [others.pop(it) for it in self._drawn.pop(number, ())[:count] if it in others]
        if others:
            drawn = [offer for offer in drawn if not self._is_blocked(offer, now_s)]
        while len(drawn) < count and others:
            drawn.append(others.pop(draw_by_bond([*others.values()]).address))
        if len(drawn) == count and (may_queue or all(map(self.has_place, drawn))):
            for offer in drawn:
                self._blocked_s.pop(offer.address, None)
            return drawn
        self._drawn[number] = [offer.address for offer in drawn]
        return []

    def _is_blocked(self, offer: BatchOffer, now_s: float) -> bool:
        if self.has_place(offer) or self.unpaid[offer.address]:
            self._blocked_s.pop(offer.address, None)
            return False
        return now_s >= self._blocked_s.setdefault(offer.address, now_s) + REDRAWING_S


def draw_by_bond(workers: Sequence[BatchOffer]) -> BatchOffer:
    """Draw one worker, in secret."""
    return SystemRandom().choices(workers, [max(1, offer.bond) for offer in workers])[0]

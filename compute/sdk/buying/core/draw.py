"""The secret draws of a confidential job: its workers by their bonds, and its sample of rows.

A single copy goes to a worker with a free place, so that all stay busy. But places cost nothing to
claim: two accounts that always seem idle would get both copies of most parts. So the workers of
compared copies are drawn among all, and the part waits for them.
"""

from bisect import bisect
from collections import Counter
from collections.abc import Callable, Sequence
from itertools import accumulate
from typing import Final

from p2p_aios.crypto.hashing import sha256
from p2p_aios.ledger.compute.queries import BatchOffer
from p2p_aios.types.confidential import UNPAID_MAX
from p2p_aios.units import Address

REDRAWING_S: Final = 120.0
"""So long a part waits for a drawn worker whose places other buyers take."""


class WorkerDraw:
    """The free places of the workers of one run, and the draws among them."""

    def __init__(self, chance: Callable[[], float]) -> None:
        self.chance = chance
        """Gives a number from 0 to below 1, which no worker may be able to foresee."""
        self.undelivered: Counter[Address] = Counter()
        self.unpaid: Counter[Address] = Counter()
        """Both count our own orders. The caller keeps them current."""
        self._placed: Counter[Address] = Counter()
        self._known: Counter[Address] = Counter()
        self._drawn: dict[int, list[Address]] = {}
        self._blocked_s: dict[Address, float] = {}

    def update(self, placed: Counter[Address], delivered: Counter[Address]) -> None:
        """Note which of our orders the newest offers count already."""
        self._placed, self._known = placed, placed + delivered

    def has_place(self, offer: BatchOffer) -> bool:
        """Tell whether a worker can begin another part now."""
        worker = offer.address
        held = max(0, offer.held - self._placed[worker]) + self.undelivered[worker]
        unpaid = max(0, offer.unpaid - self._known[worker]) + self.unpaid[worker]
        return held < offer.capacity and unpaid < UNPAID_MAX

    def draw_by_bond(self, workers: Sequence[BatchOffer]) -> BatchOffer:
        """Draw one of these workers, each with the chance of its share of their bonds."""
        sums = [*accumulate(max(1, offer.bond) for offer in workers)]
        return workers[min(bisect(sums, self.chance() * sums[-1]), len(workers) - 1)]

    def draw_free(self, fitting: Sequence[BatchOffer]) -> list[BatchOffer]:
        """Draw the worker for an only copy. Empty if all are busy."""
        free = [*filter(self.has_place, fitting)]
        return [self.draw_by_bond(free)] if free else []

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
            drawn.append(others.pop(self.draw_by_bond([*others.values()]).address))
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


def share_sample(rows: Sequence[int], sample: int, secret: bytes) -> list[int]:
    """Share the sample of a whole batch among parts with so many rows.

    Each part gets its share, rounded down. The remaining rows go to different parts, which are
    drawn by what the rounding has taken from them. So a part with few rows may get none, and its
    worker cannot know that. The same secret gives the same shares, also after an interruption.
    """
    total = sum(rows)
    counts, lots = [], []
    for number, size in enumerate(rows):
        count, rest = divmod(sample * size, total)
        counts.append(count)
        if rest:
            digest = sha256(b"sample" + secret + number.to_bytes(8))
            # The least of these come with chances that grow with `rest` (Ohlsson's sampling).
            lots.append((int.from_bytes(digest) // rest, number))
    for _, number in sorted(lots)[: sample - sum(counts)]:
        counts[number] += 1
    return counts

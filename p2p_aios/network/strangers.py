"""Limits the processor time that unknown peers can use.

Each stream and each answer costs the node some milliseconds, however little work the other side
has. A single peer could use all the time of a node with tiny requests, and votes would be late. So
all unknown peers share a part of it. Anybody can create many peer ids, so it is divided among their
addresses. Configured peers and committee members never wait.
"""

from collections import Counter
from collections.abc import Callable
from typing import Final

import trio

from p2p_aios.network.rate_limit import FairRateLimit

MS_PER_S: Final = 500.0
"""Processor time, in each second, that unknown peers can use together."""
MS_BURST: Final = 4000.0
STREAM_MS: Final = 4.0
"""Processor time for accepting a stream and answering a small request, as measured."""
MIB_MS: Final = 20.0
"""The same for sending one MiB."""
WAIT_S_MAX: Final = 4.0
"""If a stream would have to wait longer, it is refused."""
WAITING_MAX: Final = 8
"""Streams of one peer that can wait at the same time. So a flood does not delay others much."""


class StrangersShare:
    """The time that unknown peers use."""

    def __init__(
        self, is_known: Callable[[bytes], bool], find_place: Callable[[bytes], str]
    ) -> None:
        """find_place: returns the address of a peer, or what counts as one address."""
        self._is_known = is_known
        self._find_place = find_place
        self._pace = FairRateLimit(MS_PER_S, MS_BURST)
        self._waiting: Counter[bytes] = Counter()

    async def admits(self, peer: bytes) -> bool:
        """Wait until there is time for a stream of this peer. Returns False at once if too many of
        them wait already, or if it takes too long."""
        if self._is_known(peer):
            return True
        place, now_s = self._find_place(peer), trio.current_time()
        if self.is_flooded_by(peer) or self._pace.wait_s(place, now_s) > WAIT_S_MAX:
            return False
        self._waiting[peer] += 1
        try:
            await trio.sleep(self._pace.spend(place, STREAM_MS, now_s))
        finally:
            self._waiting[peer] -= 1
            if not self._waiting[peer]:
                del self._waiting[peer]
        return True

    def is_flooded_by(self, peer: bytes) -> bool:
        """Whether too many streams of this peer wait."""
        return self._waiting[peer] >= WAITING_MAX

    async def wait_to_send(self, peer: bytes, size: int) -> None:
        """Wait until there is time to send so many bytes to this peer."""
        if not self._is_known(peer):
            ms = MIB_MS * size / (1 << 20)
            await trio.sleep(self._pace.spend(self._find_place(peer), ms, trio.current_time()))

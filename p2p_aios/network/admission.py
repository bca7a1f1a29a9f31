"""Decides which connections are accepted, and how much processor time unknown peers get.

Anybody can create many peer ids, but not many addresses. So the number of unknown peers from one
address is limited. Some connections are reserved for known peers.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

import trio

from p2p_aios.codec.hosts import address_group, parse_host
from p2p_aios.network.rate_limit import FairRateLimit

CONNECTIONS_PER_PEER_MAX: Final = 2
"""Two, because both sides may connect at the same time."""
STRANGERS_PER_ADDRESS_MAX: Final = 16
"""Connections of unknown peers from one address. Those from this machine do not count."""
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


@dataclass(frozen=True, slots=True)
class ConnectionInfo:
    """The properties of a connection that matter here."""

    peer: bytes
    host: str
    """Address of the peer, or empty if unknown."""


class Admission:
    """The rules of one node, and the peers that it knows."""

    def __init__(self, own: bytes, connections_max: int, known_reserved: int) -> None:
        self._own = own
        self._connections_max = connections_max
        self._known_reserved = known_reserved
        self._known: dict[str, frozenset[bytes]] = {}

    def set_known(self, source: str, peers: frozenset[bytes]) -> None:
        """Set the known peers. `source` names the part of the program that knows them."""
        self._known[source] = peers

    def is_known(self, peer: bytes) -> bool:
        return any(peer in peers for peers in self._known.values())

    def refusal(self, new: ConnectionInfo, held: Sequence[ConnectionInfo]) -> str | None:
        """The reason why a new connection is refused, or None if it is accepted."""
        if new.peer == self._own:
            return "this is ourselves"
        if sum(link.peer == new.peer for link in held) >= CONNECTIONS_PER_PEER_MAX:
            return "the peer has its connections"
        if self.is_known(new.peer):
            return "no room" if len(held) >= self._connections_max else None
        if len(held) >= self._connections_max - self._known_reserved:
            return "no room for peers that we do not know"
        if _is_here(new.host):
            return None
        group = address_group(new.host)
        there = sum(
            address_group(link.host) == group and not self.is_known(link.peer) for link in held
        )
        return "its address has its connections" if there >= STRANGERS_PER_ADDRESS_MAX else None


def _is_here(host: str) -> bool:
    """Whether the host is this machine, or no address at all."""
    address = parse_host(host)
    return address is None or address.is_loopback


class StrangersShare:
    """The time that unknown peers use.

    Each stream and each answer costs the node some milliseconds, however little work the other side
    has. A single peer could use all the time of a node with tiny requests, and votes would be late.
    So all unknown peers share a part of it. Anybody can create many peer ids, so it is divided
    among their addresses. Configured peers and committee members never wait.
    """

    def __init__(
        self, is_known: Callable[[bytes], bool], find_group: Callable[[bytes], str]
    ) -> None:
        """find_group: returns the address of a peer, or what counts as one address."""
        self._is_known = is_known
        self._find_group = find_group
        self._limiter = FairRateLimit(MS_PER_S, MS_BURST)
        self._waiting: Counter[bytes] = Counter()

    async def admits(self, peer: bytes) -> bool:
        """Wait until there is time for a stream of this peer. Returns False at once if too many of
        them wait already, or if it takes too long."""
        if self._is_known(peer):
            return True
        group, now_s = self._find_group(peer), trio.current_time()
        if self.is_flooded_by(peer) or self._limiter.wait_s(group, now_s) > WAIT_S_MAX:
            return False
        self._waiting[peer] += 1
        try:
            await trio.sleep(self._limiter.spend(group, STREAM_MS, now_s))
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
        await self.charge(peer, MIB_MS * size / (1 << 20))

    async def charge(self, peer: bytes, ms: float) -> None:
        """Count processor time that an answer has taken, and wait until the share allows it."""
        if not self._is_known(peer):
            await trio.sleep(self._limiter.spend(self._find_group(peer), ms, trio.current_time()))

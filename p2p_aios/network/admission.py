"""Decides which connections are accepted, inbound and outbound.

Anybody can create many peer ids, but not many addresses. So the number of unknown peers from one
address is limited. Some connections are reserved for known peers.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from p2p_aios.codec.hosts import parse_host, place_of

CONNECTIONS_PER_PEER_MAX: Final = 2
"""Two, because both sides may connect at the same time."""
STRANGERS_PER_ADDRESS_MAX: Final = 16
"""Connections of unknown peers from one address. Those from this machine do not count."""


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
        place = place_of(new.host)
        there = sum(place_of(link.host) == place and not self.is_known(link.peer) for link in held)
        return "its address has its connections" if there >= STRANGERS_PER_ADDRESS_MAX else None


def _is_here(host: str) -> bool:
    """Whether the host is this machine, or no address at all."""
    address = parse_host(host)
    return address is None or address.is_loopback

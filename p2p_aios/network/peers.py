"""Stays connected to the configured peers, and to others whose addresses were learned.

libp2p tries to connect only once. Here each configured peer has a task that tries again while there
is no connection. It waits longer after each failure. If two nodes want to connect to each other,
the one with the smaller peer id tries first, so that there are seldom two connections.
"""

import logging
import random
from collections.abc import Sequence
from typing import Final

import trio

from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.network.dialing import turned_away
from p2p_aios.network.host import Host, PeerConnection
from p2p_aios.network.identity import PeerAddress, format_peer, parse_address

PEERS_MAX: Final = 256
"""Largest number of configured peers."""
ADDRESSES_PER_PEER_MAX: Final = 4
REDIAL_S: Final = 0.25
REDIAL_S_MAX: Final = 15.0
REDIAL_JITTER: Final = 0.2
"""Random part of each delay, so that nodes do not connect at the same time."""
COURTESY_S: Final = 0.75
"""Time for which the side with the larger peer id waits for the other one."""

log = logging.getLogger(__name__)


class ConfiguredPeers:
    """The configured peers. `run` does the work."""

    def __init__(self, host: Host, addresses: tuple[str, ...] = ()) -> None:
        """Raises Invalid(`address_malformed`, `too_many_peers`)."""
        self._host = host
        self._addresses: dict[bytes, list[PeerAddress]] = {}
        """From the configuration."""
        self._learned: dict[bytes, tuple[PeerAddress, ...]] = {}
        """From other peers. They may be wrong, and never replace configured ones."""
        self._failures: dict[bytes, Unavailable] = {}
        """Why the last attempt at a configured address has failed."""
        self._scopes: dict[bytes, trio.CancelScope] = {}
        self._nursery: trio.Nursery | None = None
        for text in addresses:
            self.add(text)

    def add(self, text: str) -> bytes:
        """Stay connected to this address from now on. Returns the peer id.

        Raises Invalid(`address_malformed`, `too_many_peers`).
        """
        address = parse_address(text)
        if address.peer == self._host.peer:
            return address.peer
        self._require_room(address.peer)
        known = self._addresses.setdefault(address.peer, [])
        if address not in known:
            known[:] = [address, *known][:ADDRESSES_PER_PEER_MAX]
        self._start(address.peer)
        return address.peer

    def learn(self, peer: bytes, addresses: Sequence[PeerAddress]) -> None:
        """Stay connected to a peer whose addresses others have named, until `forget`.

        They replace those that were learned before. Raises Invalid(`too_many_peers`).
        """
        self._require_room(peer)
        self._learned[peer] = tuple(addresses[:ADDRESSES_PER_PEER_MAX])
        self._start(peer)

    async def forget(self, peer: bytes) -> None:
        """Forget what was learned about a peer. Disconnect from it if it is not configured."""
        self._learned.pop(peer, None)
        if peer not in self._addresses:
            await self.remove(peer)

    def learned(self) -> frozenset[bytes]:
        """Peers whose addresses were learned."""
        return frozenset(self._learned)

    async def remove(self, peer: bytes) -> None:
        """Remove a peer and disconnect from it."""
        self._addresses.pop(peer, None)
        self._learned.pop(peer, None)
        self._failures.pop(peer, None)
        self._host.set_known("configured", self.configured())
        scope = self._scopes.pop(peer, None)
        if scope is not None:
            scope.cancel()
        await self._host.disconnect(peer)

    def configured(self) -> frozenset[bytes]:
        return frozenset(self._addresses) | self.learned()

    def addresses_of(self, peer: bytes) -> tuple[str, ...]:
        """The configured addresses of a peer."""
        return tuple(each.address for each in self._addresses.get(peer, ()))

    def failures(self) -> list[Unavailable]:
        """For each configured peer that cannot be reached, the error of `Host.dial`."""
        return [each for peer, each in self._failures.items() if not self._host.is_connected(peer)]

    def connected(self) -> tuple[PeerConnection, ...]:
        """One connection for each peer (the older one of two), except nodes of other chains."""
        by_peer: dict[bytes, PeerConnection] = {}
        for connection in self._host.connections():
            if not self._host.is_foreign(connection.peer):
                by_peer.setdefault(connection.peer, connection)
        return tuple(by_peer.values())

    async def run(self) -> None:
        """Stay connected until this is cancelled."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            for peer in self.configured():
                self._start(peer)
            await trio.sleep_forever()

    def _require_room(self, peer: bytes) -> None:
        peers = self.configured()
        if peer not in peers and len(peers) >= PEERS_MAX:
            raise Invalid("too_many_peers", f"a node can have at most {PEERS_MAX} configured peers")

    def _start(self, peer: bytes) -> None:
        """Connect to a peer, unless a task does this already."""
        self._host.set_known("configured", self.configured())
        if self._nursery is not None and peer not in self._scopes:
            self._scopes[peer] = trio.CancelScope()
            self._nursery.start_soon(self._keep, peer, self._scopes[peer])

    async def _keep(self, peer: bytes, scope: trio.CancelScope) -> None:
        courtesy_s = COURTESY_S if self._host.peer > peer else 0.0
        with scope:
            while True:
                await self._await_arrival(peer, courtesy_s)
                failures = 0
                while not self._host.is_connected(peer):
                    await self._dial_any(peer, failures)
                    # Our own gate may open with any block, and to ask it costs little.
                    failures = failures + 1 if self._host.config.admits(peer) else 2
                    if not self._host.is_connected(peer):
                        await self._await_arrival(peer, _delay_s(failures))
                self._failures.pop(peer, None)
                await self._host.wait_disconnected(peer)
                log.info("peer=%s disconnected", format_peer(peer))
                await self._await_arrival(peer, _delay_s(0))

    async def _await_arrival(self, peer: bytes, patience_s: float) -> None:
        """Wait for some time, because the peer may connect by itself."""
        with trio.move_on_after(patience_s):
            await self._host.wait_connected(peer)

    async def _dial_any(self, peer: bytes, attempt: int) -> None:
        """Try one of the addresses of the peer, another one each time."""
        if self._host.is_banned(peer):
            return
        addresses = (*self._addresses.get(peer, ()), *self._learned.get(peer, ()))
        address = addresses[attempt % len(addresses)]
        try:
            await self._host.dial(address)
            if await self._host.wait_chain(peer) is None and not self._host.is_connected(peer):
                raise turned_away(address)
            log.info("peer=%s connected address=%s", format_peer(peer), address.address)
        except Unavailable as error:
            log.debug("peer=%s %s", format_peer(peer), error.message)
            if address in self._addresses.get(peer, ()):
                self._failures[peer] = error.again()


def _delay_s(failures: int) -> float:
    delay_s = min(REDIAL_S_MAX, REDIAL_S * 2.0 ** min(failures, 16))
    return delay_s * random.uniform(1 - REDIAL_JITTER, 1 + REDIAL_JITTER)

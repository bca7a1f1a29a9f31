"""Connections that are needed only for a short time, for example to a provider of a file."""

import logging
import math
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Final

import trio

from p2p_aios.errors import Unavailable
from p2p_aios.network.host import Host
from p2p_aios.network.identity import PeerAddress
from p2p_aios.network.scopes import Scope, may_tell, scope_of_address, scope_of_peer

VISIT_S: Final = 30.0
"""After this time without use, a connection is closed. Others need the place at the provider."""
CONNECT_S_MAX: Final = 3.0
AWAY_S: Final = 60.0
"""For how long an address is not tried again."""
AWAY_MAX: Final = 1024
"""Largest number of addresses that are remembered for this."""

log = logging.getLogger(__name__)


class Visits:
    """The peers that this node visits. `run` closes connections that are not used any more."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._until_s: dict[bytes, float] = {}
        """For each visited peer, how long the connection is needed."""
        self._failed_s: dict[str, float] = {}
        """Addresses that did not answer, and when."""
        self._used: list[bytes] = []

    async def connect(self, addresses: Iterable[PeerAddress], away_s: float = AWAY_S) -> None:
        """Connect to these peers, as far as this is quickly possible.

        away_s: for how long an address that did not answer is left alone.
        """
        async with trio.open_nursery() as nursery:
            for address in addresses:
                nursery.start_soon(self._connect, address, away_s)

    @contextmanager
    def using(self, peer: bytes) -> Iterator[None]:
        """Keep a visit from ending during a transfer, and for the usual time after it."""
        self._used.append(peer)
        try:
            yield
        finally:
            self._used.remove(peer)
            if peer in self._until_s:
                self._until_s[peer] = trio.current_time() + VISIT_S

    def allows(self, address: PeerAddress) -> bool:
        """Whether to connect to an address that a stranger has written on the chain.

        It must reach as far as the network does. So private addresses count only if the known peers
        have such addresses, too: in a local network, or on one machine. A host name is checked when
        it is resolved.
        """
        return may_tell(self._network_scope(), address.address)

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            await trio.sleep(VISIT_S / 4)
            now_s = trio.current_time()
            for peer in [peer for peer, until_s in self._until_s.items() if until_s < now_s]:
                if peer in self._used:
                    continue
                del self._until_s[peer]
                if not self._host.is_known(peer):
                    await self._host.disconnect(peer)

    def _network_scope(self) -> Scope:
        config = self._host.config
        known = [scope_of_address(each) for each in config.peers]
        known += [
            scope_of_peer([each.remote])
            for each in self._host.connections()
            if self._host.is_known(each.peer)
        ]
        if scopes := [each for each in known if each is not None]:
            return max(scopes)
        if config.peers or "/0.0.0.0/" in config.listen[0] or "/::/" in config.listen[0]:
            return Scope.WORLD
        return scope_of_address(config.listen[0]) or Scope.MACHINE

    async def _connect(self, address: PeerAddress, away_s: float) -> None:
        now_s = trio.current_time()
        if not self._host.is_connected(address.peer):
            if self._failed_s.get(address.address, -math.inf) + away_s > now_s:
                return
            self._until_s[address.peer] = now_s + VISIT_S
            with trio.move_on_after(CONNECT_S_MAX):
                try:
                    scope = max(address.scope, self._network_scope())
                    await self._host.dial(replace(address, scope=scope))
                    return
                except Unavailable as error:
                    log.debug("%s", error)
            self._failed_s.pop(address.address, None)
            self._failed_s[address.address] = now_s
            if len(self._failed_s) > AWAY_MAX:
                del self._failed_s[next(iter(self._failed_s))]
        elif address.peer in self._until_s:
            self._until_s[address.peer] = now_s + VISIT_S

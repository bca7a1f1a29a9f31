"""Peer exchange: nodes tell each other where they are, and whom they have found.

A node asks the peers that it has chosen itself, and its known peers. A stranger that connects can
tell only its own address. An answer contains only first-hand knowledge: addresses that the sender
has reached, and those that its peers have told about themselves. So a lie travels one step.

While the node has fewer than `OUTBOUND_WANTED` outgoing connections, it tries addresses from its
`book`, at most one in each network. Such peers stay strangers (`admission`). The addresses are not
signed: the handshake proves the peer id, and a signature would not prove whose host it is.

Nothing here needs the chain, so a new node finds peers before it has any state.
"""

import logging
import math
import random
from dataclasses import dataclass, replace
from typing import Annotated, Final

import trio

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.network.book import AddressBook, BookFile
from p2p_aios.network.host import Host
from p2p_aios.network.identity import PeerAddress, address_of, format_peer, read_told
from p2p_aios.network.penalties import REJECTED
from p2p_aios.network.requests import Requests
from p2p_aios.network.scopes import (
    Scope,
    is_wildcard,
    may_tell,
    network_of,
    network_of_address,
    scope_of,
    scope_of_peer,
    split_address,
)
from p2p_aios.network.turns import sleep_in_step
from p2p_aios.types.request import PeerAddressText

OUTBOUND_WANTED: Final = 8
DIALS_MAX: Final = 4
"""Attempts under way at the same time."""
TICK_S: Final = 0.5
"""At most one attempt begins in this time, whatever peers tell."""
TOLD_MAX: Final = 32
"""Largest number of addresses in an answer."""
MESSAGE_BYTES_MAX: Final = 8 * 1024
ANSWER_S_MAX: Final = 5.0
ASK_S: Final = 1.0
ASK_S_MAX: Final = 120.0
"""The pause between two questions to a peer doubles up to this time."""
RETRY_S_MAX: Final = 300.0
RETRY_ALONE_S_MAX: Final = 10.0
"""Longest pause before an address is tried again, if the node has no peer at all."""
SAVE_S: Final = 3.0
SERVICE_PORTS: Final = frozenset(range(1024)) - {443}
"""Ports of other services, such as mail or SSH. Nobody can send this node there."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ToldAddresses:
    """Both the question and the answer."""

    own: PeerAddressText | None = None
    """Where others can reach the sender."""
    others: Annotated[tuple[PeerAddressText, ...], Size(0, TOLD_MAX)] = ()
    """Empty in a question."""
    is_private: bool = False
    """Whether the sender wants nobody to learn its address."""


@dataclass(slots=True)
class _Neighbour:
    """A connected node of this chain."""

    host: str
    is_outbound: bool
    pause_s: float
    ask_at_s: float = 0.0


class Discovery:
    """Keeps the address book, and finds peers with it. `run` does the work."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self.is_on = host.config.discovers
        self._file = None if host.config.book is None else BookFile(host.config.book)
        self.book = AddressBook() if self._file is None else self._file.read()
        self._protocol = host.config.protocol("peers")
        self._requests = Requests(host, "peers")
        self._requests.serve(self._answer)
        self._neighbours: dict[bytes, _Neighbour] = {}
        self._told: dict[bytes, PeerAddress] = {}
        """What connected peers, and known ones, have told about themselves."""
        self._dialling: dict[bytes, PeerAddress] = {}
        self._chance = random.SystemRandom()

    async def run(self) -> None:
        """Run until cancelled."""
        async with trio.open_nursery() as nursery:
            if self._file is not None:
                nursery.start_soon(self._save, self._file)
            while True:
                self._look_around()
                for peer, neighbour in self._neighbours.items():
                    if neighbour.ask_at_s <= trio.current_time():
                        neighbour.ask_at_s = math.inf
                        nursery.start_soon(self._greet, peer, neighbour)
                if self.is_on and (address := self._choose()) is not None:
                    self._dialling[address.peer] = address
                    nursery.start_soon(self._dial, address)
                await sleep_in_step(TICK_S)

    def own_address(self, listener: bytes) -> str | None:
        """What this node tells a peer about itself."""
        own = self._host.announced
        if own is None or not self.is_on:
            return None
        return own if is_wildcard(own) or may_tell(self.scope_of(listener), own) else None

    def note_own(self, peer: bytes, text: str) -> None:
        """Note what a connected peer tells about itself."""
        place, hosts = split_address(text), self._hosts_of(peer)
        if place is None or not hosts:
            return
        if is_wildcard(text):
            if self._host.dialled(peer) is not None:
                return  # the address that was dialled is certain, also in its port
            text = address_of(f"/ip{6 if ':' in hosts[0] else 4}/{hosts[0]}/tcp/{place.port}", peer)
        address = read_told(text, self.scope_of(peer))
        if address is not None and address.peer == peer:
            self._told[peer] = address
            self._hear(address, peer)

    def introduce(self, peer: bytes, scope: Scope) -> list[str]:
        """The addresses of a peer that one of this scope may learn. The better one comes last."""
        return self._addresses_of(peer, self.book.answering().get(peer), scope)

    def scope_of(self, peer: bytes) -> Scope:
        return scope_of_peer(f"{host}:0" for host in self._hosts_of(peer))

    def _addresses_of(self, peer: bytes, reached: PeerAddress | None, scope: Scope) -> list[str]:
        if self.book.is_private(peer):
            return []
        # Addresses in a private network are of no use to others, and none of their business.
        found = [] if reached is None or reached.scope < scope else [reached.address]
        told = self._told.get(peer)
        if told is not None and told.address not in found and may_tell(scope, told.address):
            found.append(told.address)
        return found

    def _hosts_of(self, peer: bytes) -> list[str]:
        connections = self._host.connections()
        return [each.remote.rpartition(":")[0] for each in connections if each.peer == peer]

    def _look_around(self) -> None:
        """Bring the neighbours up to date. A peer counts when it has named its chain."""
        host, before = self._host, self._neighbours
        self._neighbours = {}
        for connection in host.connections():
            peer = connection.peer
            if host.chain_of(peer) == host.config.chain_tag and peer not in self._neighbours:
                is_outbound = host.dialled(peer) is not None
                new = _Neighbour(connection.remote.rpartition(":")[0], is_outbound, ASK_S)
                old = before.get(peer, new)
                self._neighbours[peer] = old if old.is_outbound == is_outbound else new
        for peer in [each for each in self._told if not host.is_connected(each)]:
            if not host.is_known(peer):
                del self._told[peer]

    async def _greet(self, peer: bytes, neighbour: _Neighbour) -> None:
        """Ask a peer for addresses, and remember where it was found."""
        is_known = self._host.is_known(peer)
        if self.is_on and (neighbour.is_outbound or is_known):
            await self._ask(peer, neighbour)
        elif is_known:
            self._remember(peer, neighbour)
        neighbour.ask_at_s = trio.current_time() + neighbour.pause_s
        neighbour.pause_s = min(2 * neighbour.pause_s, ASK_S_MAX)

    async def _ask(self, peer: bytes, neighbour: _Neighbour) -> None:
        question = schema.encode(ToldAddresses(self.own_address(peer)))
        try:
            data = await self._requests.request(
                peer, question, deadline_s=ANSWER_S_MAX, bytes_max=MESSAGE_BYTES_MAX
            )
            answer = schema.decode(ToldAddresses, data, MESSAGE_BYTES_MAX)
        except (Invalid, Unavailable) as error:
            log.debug("peer=%s peer exchange: %s", format_peer(peer), error)
            if isinstance(error, Invalid):
                self._host.penalize(peer, REJECTED, error.code)
            return
        if self._host.is_known(peer) or not answer.is_private:
            self.book.set_private(peer, answer.is_private)
        if answer.is_private:
            self.book.forget(peer)
            return
        self._remember(peer, neighbour)
        if answer.own is not None:
            self.note_own(peer, answer.own)
        for text in answer.others:
            if (address := read_told(text, scope_of(neighbour.host))) is not None:
                self._hear(address, peer)

    async def _answer(self, peer: bytes, payload: bytes) -> bytes:
        """Raises Invalid if the question is malformed."""
        question = schema.decode(ToldAddresses, payload, MESSAGE_BYTES_MAX)
        if not self.is_on:
            return schema.encode(ToldAddresses(is_private=True))
        if question.own is not None:
            self.note_own(peer, question.own)
        scope, reached = self.scope_of(peer), self.book.answering()
        others = [
            address
            for other in (reached.keys() | self._told.keys()) - {peer}
            for address in self._addresses_of(other, reached.get(other), scope)[-1:]
        ]
        few = self._chance.sample(others, min(len(others), TOLD_MAX))
        return schema.encode(ToldAddresses(self.own_address(peer), tuple(few)))

    def _remember(self, peer: bytes, neighbour: _Neighbour) -> None:
        dialled = self._host.dialled(peer)
        if dialled is not None and read_told(dialled.address, Scope.MACHINE) is not None:
            self.book.reach(replace(dialled, scope=scope_of(neighbour.host)), self._host.is_known)

    def _hear(self, address: PeerAddress, teller: bytes) -> None:
        place, hosts = split_address(address.address), self._hosts_of(teller)
        if not hosts or place is None or place.port in SERVICE_PORTS:
            return
        if address.peer != self._host.peer:
            # Anybody can create many peer ids, so the strangers of one network are one source.
            stranger = network_of(hosts[0]) or hosts[0]
            self.book.hear(
                address, format_peer(teller) if self._host.is_known(teller) else stranger
            )

    def _choose(self) -> PeerAddress | None:
        """The next address to try, if more peers are wanted."""
        host, dialling = self._host, self._dialling
        outbound = [each.host for each in self._neighbours.values() if each.is_outbound]
        if len(dialling) >= min(DIALS_MAX, OUTBOUND_WANTED - len(outbound)):
            return None
        taken = {network_of_address(each.address) for each in dialling.values()}
        taken = (taken | set(map(network_of, outbound))) - {None}
        busy = {host.peer, *dialling}

        def is_wanted(address: PeerAddress) -> bool:
            peer = address.peer
            # `peers` connects to those that are known.
            if peer in busy or host.is_known(peer) or host.is_banned(peer):
                return False
            return not host.is_connected(peer) and network_of_address(address.address) not in taken

        pause_s_max = RETRY_S_MAX if self._neighbours else RETRY_ALONE_S_MAX
        return self.book.draw(is_wanted, self._chance, trio.current_time(), pause_s_max)

    async def _dial(self, address: PeerAddress) -> None:
        host, peer = self._host, address.peer
        try:
            await host.dial(address)
            if await host.wait_chain(peer) == host.config.chain_tag:
                log.info("peer=%s found address=%s", format_peer(peer), address.address)
                await trio.sleep(1.5 * TICK_S)  # until it counts as a neighbour
                if self._shares_network(peer):
                    self.book.forget(peer)
                    await host.disconnect(peer)
            elif not host.is_known(peer):
                if host.chain_of(peer) is not None:
                    self.book.forget(peer)
                await host.disconnect(peer)
        except Unavailable as error:
            log.debug("peer=%s %s", format_peer(peer), error.message)
        finally:
            del self._dialling[peer]

    def _shares_network(self, peer: bytes) -> bool:
        """Whether another chosen peer is in the same network. A name does not tell this before."""
        chosen = {
            other: network_of(each.host)
            for other, each in self._neighbours.items()
            if each.is_outbound
        }
        own = chosen.pop(peer, None)
        return own is not None and own in chosen.values() and not self._host.is_known(peer)

    async def _save(self, file: BookFile) -> None:
        changes = self.book.changes
        try:
            while True:
                await sleep_in_step(SAVE_S)
                if (latest := self.book.changes) != changes:
                    await trio.to_thread.run_sync(file.write, self.book.saved())
                    changes = latest
        finally:
            file.write(self.book.saved())

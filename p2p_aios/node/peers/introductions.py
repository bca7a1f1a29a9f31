"""Committee members find each other.

A validator must exchange votes with every member. It looks for them in its address book. It also
asks the peers that it knows, and tells them its own address: unlike `network.discovery`, this names
all members at once. Nobody can take the place of a member with a wrong address, because each
connection proves the peer id.

Some of those who answer may lie. So `network.scopes` decides which addresses count, and for each
member, a peer can name only one. Then the right one is among them, and is tried soon.
"""

import logging
import random
from collections.abc import Iterable, Sequence
from typing import Final

import trio

from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.network.identity import ADDRESS_CHARS_MAX, PeerAddress, format_peer, read_told
from p2p_aios.network.node import Network
from p2p_aios.network.scopes import Scope, may_name
from p2p_aios.node.voting.committee_map import CommitteeMap
from p2p_aios.types.request import (
    ADDRESSES_MAX,
    GetAddresses,
    MemberAddresses,
    decode_response,
    encode_request,
)

FIRST_ASK_S: Final = 1.0
ASK_S: Final = 5.0
"""Longest pause between two questions, as long as a member is not connected."""
ANSWER_S_MAX: Final = 3.0
ANSWER_BYTES_MAX: Final = 64 * 1024

log = logging.getLogger(__name__)


class Introductions:
    """Asks for the addresses of committee members, and answers such questions."""

    def __init__(self, network: Network, committee: CommitteeMap) -> None:
        self._network = network
        self._committee = committee

    async def run(self) -> None:
        """Find missing members until cancelled. For validators."""
        pause_s = FIRST_ASK_S
        while True:
            await self._drop_former()
            if self._network.peer in self._committee.peers and self.missing():
                await self._find_missing()
            await trio.sleep(pause_s)
            pause_s = min(2 * pause_s, ASK_S)

    def introduce(self, peer: bytes, own: Sequence[str]) -> MemberAddresses:
        """Answer a peer, and remember its own address if it is a member."""
        discovery, members = self._network.discovery, self._committee.peers
        if own and peer in members:
            discovery.note_own(peer, own[0])
        if not discovery.is_on:
            return MemberAddresses(())
        scope = discovery.scope_of(peer)
        known = [address for member in members for address in self._addresses_of(member, scope)]
        return MemberAddresses(tuple(known[:ADDRESSES_MAX]))

    def missing(self) -> frozenset[bytes]:
        """List the members to which there is no connection."""
        connected = {connection.peer for connection in self._network.peers.connected()}
        return self._committee.peers - connected - {self._network.peer}

    def _addresses_of(self, member: bytes, scope: Scope) -> list[str]:
        """Only what is certain: not what others have named."""
        discovery = self._network.discovery
        if discovery.book.is_private(member):
            return []
        configured = self._network.peers.addresses_of(member)
        fitting = [each for each in configured if len(each) <= ADDRESS_CHARS_MAX]
        return discovery.introduce(member, scope) or [a for a in fitting if may_name(scope, a)]

    async def _find_missing(self) -> None:
        """Try to connect to members: at once with the book, then with what the known peers name."""
        self._learn(self.missing() - self._network.peers.learned(), {})
        named = await self.ask_for_missing()
        self._learn(self.missing(), named)

    async def ask_for_missing(self) -> dict[bytes, list[PeerAddress]]:
        """Ask the known peers where the missing members are."""
        named: dict[bytes, list[PeerAddress]] = {}

        async def collect(teller: bytes) -> None:
            for address in self._choose(teller, await self._ask(teller)):
                named.setdefault(address.peer, []).append(address)

        async with trio.open_nursery() as nursery:
            for connection in self._network.peers.connected():
                # Anybody can connect to this node. It does not ask strangers.
                if self._network.host.is_known(connection.peer):
                    nursery.start_soon(collect, connection.peer)
        return named

    def _learn(self, members: Iterable[bytes], named: dict[bytes, list[PeerAddress]]) -> None:
        for member in members:
            book = self._network.discovery.book.addresses_of(member)
            # A reached address keeps its place, and so do those that known peers name.
            ranked = [*book[:1], *_shuffled(named.get(member, [])), *_shuffled(book[1:])]
            distinct = {each.address: each for each in ranked}
            try:
                if distinct:
                    self._network.peers.learn(member, list(distinct.values()))
            except Invalid as error:  # there is no room for more peers
                log.warning("peer=%s %s", format_peer(member), error)

    async def _ask(self, peer: bytes) -> Sequence[str]:
        own = self._network.discovery.own_address(peer)
        question = GetAddresses(() if own is None else (own,))
        try:
            answer = decode_response(
                await self._network.requests.request(
                    peer,
                    encode_request(question),
                    deadline_s=ANSWER_S_MAX,
                    bytes_max=ANSWER_BYTES_MAX,
                )
            )
        except (Invalid, Unavailable) as error:
            log.debug("peer=%s addresses: %s", format_peer(peer), error)
            return ()
        return answer.addresses if isinstance(answer, MemberAddresses) else ()

    def _choose(self, teller: bytes, addresses: Sequence[str]) -> list[PeerAddress]:
        """At most one address for each missing member."""
        scope, missing = self._network.discovery.scope_of(teller), self.missing()
        usable = [address for text in addresses if (address := read_told(text, scope))]
        return list({each.peer: each for each in usable if each.peer in missing}.values())

    async def _drop_former(self) -> None:
        """Forget those who are no longer members, so that there is always room for new ones."""
        for peer in self._network.peers.learned() - self._committee.peers:
            await self._network.peers.forget(peer)


def _shuffled(addresses: list[PeerAddress]) -> list[PeerAddress]:
    return random.sample(addresses, len(addresses))

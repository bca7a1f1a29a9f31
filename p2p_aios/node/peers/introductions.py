"""Committee members find each other.

A new validator knows only the peers in its configuration, but it must exchange votes with every
member. So it asks the peers that it knows for the others, and tells them its own address. Only the
addresses of committee members are passed on. Nobody can take their place with a wrong address,
because each connection proves the peer id.

Some of those who answer may lie. So `network.scopes` decides which addresses count, and for each
member, a peer can name only one. Then the right one is among them, and is tried soon.
"""

import logging
import random
from collections.abc import Sequence
from typing import Final

import trio

from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.network.host import PeerConnection
from p2p_aios.network.identity import PeerAddress, address_of, format_peer, parse_address
from p2p_aios.network.node import Network
from p2p_aios.network.peers import ADDRESSES_PER_PEER_MAX
from p2p_aios.network.scopes import Scope, may_name, scope_of_peer
from p2p_aios.node.voting.committee_map import CommitteeMap
from p2p_aios.types.request import (
    ADDRESSES_MAX,
    GetAddresses,
    MemberAddresses,
    decode_response,
    encode_request,
)

ASK_S: Final = 5.0
"""Pause between two questions, as long as a member is not connected."""
ANSWER_S_MAX: Final = 3.0
ANSWER_BYTES_MAX: Final = 64 * 1024
ANY_HOST: Final = "/ip4/0.0.0.0/"
"""A node that listens on all interfaces does not know under which address others see it."""

log = logging.getLogger(__name__)


class Introductions:
    """Asks for the addresses of committee members, and answers such questions."""

    def __init__(self, network: Network, committee: CommitteeMap) -> None:
        self._network = network
        self._committee = committee
        self._told: dict[bytes, str] = {}
        """Addresses that members have told about themselves."""

    async def run(self) -> None:
        """Find missing members until cancelled. For validators."""
        while True:
            await self._drop_former()
            if self._network.peer in self._committee.peers and self._missing():
                await self._find_missing()
            await trio.sleep(ASK_S)

    def introduce(self, peer: bytes, own: Sequence[str]) -> MemberAddresses:
        """Answer a peer, and remember its own address if it is a member."""
        members, scope = self._committee.peers, self._scope_of(peer)
        self._told = {each: known for each, known in self._told.items() if each in members}
        if own and peer in members:
            self._remember(peer, own[0], scope)
        known = [address for member in members for address in self._addresses_of(member)]
        # Addresses in a private network are of no use to others, and none of their business.
        known = [address for address in known if may_name(scope, address)]
        return MemberAddresses(tuple(known[:ADDRESSES_MAX]))

    def _missing(self) -> frozenset[bytes]:
        connected = {connection.peer for connection in self._network.peers.connected()}
        return self._committee.peers - connected - {self._network.peer}

    def _remember(self, peer: bytes, address: str, scope: Scope) -> None:
        for connection in self._connections(peer):
            host = connection.remote.rpartition(":")[0]
            address = address.replace(ANY_HOST, f"/ip4/{host}/")
        if may_name(scope, address) and _peer_of(address) == peer:
            self._told[peer] = address

    def _addresses_of(self, member: bytes) -> tuple[str, ...]:
        """Only what is certain: not what others have named."""
        for connection in self._connections(member):
            if connection.direction == "outbound":
                host, _, port = connection.remote.rpartition(":")
                family = "ip6" if ":" in host else "ip4"
                return (address_of(f"/{family}/{host}/tcp/{port}", member),)
        told = self._told.get(member)
        return self._network.peers.addresses_of(member) if told is None else (told,)

    def _connections(self, peer: bytes) -> list[PeerConnection]:
        return [each for each in self._network.peers.connected() if each.peer == peer]

    def _scope_of(self, peer: bytes) -> Scope:
        return scope_of_peer(each.remote for each in self._connections(peer))

    async def _find_missing(self) -> None:
        """Ask the known peers, and try to connect to the members that they name."""
        named: dict[bytes, list[PeerAddress]] = {}
        for connection in self._network.peers.connected():
            # Anybody can connect to this node. It does not ask strangers.
            if self._network.host.is_known(connection.peer):
                for address in self._choose(connection.peer, await self._ask(connection.peer)):
                    named.setdefault(address.peer, []).append(address)
        for member, addresses in named.items():
            few = random.sample(addresses, min(len(addresses), ADDRESSES_PER_PEER_MAX))
            try:
                self._network.peers.learn(member, few)
            except Invalid as error:  # there is no room for more peers
                log.warning("peer=%s %s", format_peer(member), error)

    async def _ask(self, peer: bytes) -> Sequence[str]:
        question = GetAddresses(self._network.addresses[:1])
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
        scope, missing = self._scope_of(teller), self._missing()
        usable = [address for address in addresses if may_name(scope, address)]
        by_peer = {peer: address for address in usable if (peer := _peer_of(address)) in missing}
        return [PeerAddress(peer, address) for peer, address in by_peer.items() if peer]

    async def _drop_former(self) -> None:
        """Forget those who are no longer members, so that there is always room for new ones."""
        for peer in self._network.peers.learned() - self._committee.peers:
            await self._network.peers.forget(peer)


def _peer_of(address: str) -> bytes | None:
    try:
        return parse_address(address).peer
    except Invalid:
        return None

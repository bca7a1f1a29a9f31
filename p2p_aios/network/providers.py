"""Provider records: the DHT of IPFS knows who has a file.

This node is only a client of the DHT. Servers get questions from the whole world. It reaches the
DHT through peers that are servers, for example a Kubo node in `network.peers`. Without one, nothing
is sent.

A Kubo node that the Internet cannot reach serves only the DHT of its local network. That is a
second DHT with the same messages, and this node uses it, too.

A search asks the servers whose ids are closest to the file, and these name closer ones. Their
addresses come from strangers, so `scopes` decides to which of them the node connects.

Source: libp2p specifications, "Kademlia DHT" (github.com/libp2p/specs/tree/master/kad-dht).
"""

import hashlib
import logging
import socket
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any, Final

import trio
from google.protobuf.message import DecodeError
from libp2p.kad_dht.pb.kademlia_pb2 import Message
from libp2p.utils import encode_varint_prefixed
from multiaddr import Multiaddr

from p2p_aios.codec.cid import digest_of
from p2p_aios.codec.frames import FrameBuffer, read_varint_header
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.network.host import Host
from p2p_aios.network.identity import PeerAddress, address_of, format_peer
from p2p_aios.network.scopes import Scope, may_name, scope_of_peer
from p2p_aios.network.visits import Visits
from p2p_aios.units import Cid

PROTOCOL: Final = "/ipfs/kad/1.0.0"
LOCAL_PROTOCOL: Final = "/ipfs/lan/kad/1.0.0"
CLOSEST: Final = 20
"""So many servers keep each record."""
AT_ONCE: Final = 10
"""Servers that are asked at the same time."""
ROUNDS_MAX: Final = 8
"""How many times closer servers are asked."""
ADDRESSES_MAX: Final = 4
"""Addresses of one peer that are tried."""
NAME_BYTES_MAX: Final = 128
"""Largest peer id, and largest address, in an answer. To write a much longer one as text takes a
minute, in which the node would do nothing else."""
ANSWER_BYTES_MAX: Final = 256 << 10
ASK_S_MAX: Final = 10.0
"""Time limit for one server, with the time to connect."""
_MULTIHASH: Final = b"\x12\x20"

log = logging.getLogger(__name__)

Addresses = tuple[str, ...]
"""Multiaddresses without the peer id."""


@dataclass(slots=True)
class _Search:
    """What is known about one key, in one DHT."""

    key: bytes
    servers: dict[bytes, Addresses]
    protocol: str = PROTOCOL
    asked: set[bytes] = field(default_factory=set)
    answered: set[bytes] = field(default_factory=set)
    providers: dict[bytes, Addresses] = field(default_factory=dict)

    def closest(self) -> list[bytes]:
        """The servers that are closest to the key, of those that answer or were not asked."""
        target = _position_of(self.key)
        alive = [each for each in self.servers if each in self.answered or each not in self.asked]
        return sorted(alive, key=lambda peer: _position_of(peer) ^ target)[:CLOSEST]


class ProviderRecords:
    """Writes and reads provider records."""

    def __init__(self, host: Host, visits: Visits) -> None:
        self._host = host
        self._visits = visits

    @property
    def is_reachable(self) -> bool:
        """Whether a server of any DHT is connected."""
        return self.is_public or bool(self._servers(LOCAL_PROTOCOL))

    @property
    def is_public(self) -> bool:
        """Whether a server of the public DHT is connected."""
        return bool(self._servers(PROTOCOL))

    async def provide(self, cid: Cid) -> int:
        """Tell both DHTs that this node has a file.

        Returns how many servers got the record: of the public DHT, if it can be reached.
        """
        is_public = self.is_public
        told = await self._provide(cid, PROTOCOL)
        told_locally = await self._provide(cid, LOCAL_PROTOCOL)
        return told if is_public else told_locally

    async def _provide(self, cid: Cid, protocol: str) -> int:
        search = await self._search(cid, Message.FIND_NODE, protocol)
        told: list[bytes] = []

        async def tell(server: bytes) -> None:
            record = Message(type=Message.ADD_PROVIDER, key=search.key)
            record.providerPeers.add(id=self._host.peer, addrs=self._own_addresses(server))
            try:
                await self._send(server, search, record)
                told.append(server)
            except Unavailable as error:
                log.debug("peer=%s provider record: %s", format_peer(server), error)

        async with trio.open_nursery() as nursery:
            for server in search.closest():
                nursery.start_soon(tell, server)
        return len(told)

    async def connect_to_providers(self, cid: Cid) -> list[bytes]:
        """Connect to peers that have a file. Returns those that are connected."""
        providers: dict[bytes, Addresses] = {}
        for protocol in (LOCAL_PROTOCOL, PROTOCOL):
            search = await self._search(cid, Message.GET_PROVIDERS, protocol)
            providers = search.providers | providers
        found = list(providers.items())[:AT_ONCE]
        async with trio.open_nursery() as nursery:
            for peer, addresses in found:
                if peer != self._host.peer:
                    nursery.start_soon(self._try_to_connect, peer, addresses)
        return [peer for peer, _ in found if self._host.is_connected(peer)]

    def _servers(self, protocol: str) -> dict[bytes, Addresses]:
        peers = {each.peer for each in self._host.connections()}
        servers = [peer for peer in peers if self._host.speaks(peer, protocol)]
        if protocol == LOCAL_PROTOCOL:
            # Every Kubo node offers it, also to the Internet.
            servers = [peer for peer in servers if self._scope_of(peer) < Scope.WORLD]
        return dict.fromkeys(servers, ())

    def _scope_of(self, peer: bytes) -> Scope:
        return scope_of_peer(self._remotes_of(peer))

    async def _search(self, cid: Cid, question: Any, protocol: str = PROTOCOL) -> _Search:
        """Ask closer and closer servers."""
        search = _Search(_MULTIHASH + digest_of(cid), self._servers(protocol), protocol)
        for _ in range(ROUNDS_MAX):
            few = [each for each in search.closest() if each not in search.asked][:AT_ONCE]
            if not few:
                break
            async with trio.open_nursery() as nursery:
                for server in few:
                    nursery.start_soon(self._ask, search, server, question)
        return search

    async def _ask(self, search: _Search, server: bytes, question: Any) -> None:
        search.asked.add(server)
        message = Message(type=question, key=search.key)
        try:
            answer = await self._send(server, search, message, is_answered=True)
        except Unavailable as error:
            log.debug("peer=%s DHT: %s", format_peer(server), error)
            return
        search.answered.add(server)
        scope = self._scope_of(server)
        for found, named in (
            (search.servers, answer.closerPeers),
            (search.providers, answer.providerPeers),
        ):
            for peer in named[:CLOSEST]:
                if len(peer.id) <= NAME_BYTES_MAX:
                    found.setdefault(peer.id, _read_addresses(peer.addrs, scope))

    async def _send(
        self, server: bytes, search: _Search, message: Any, *, is_answered: bool = False
    ) -> Any:
        """Send a message, and return the answer. Raises Unavailable."""
        with trio.move_on_after(ASK_S_MAX):
            await self._try_to_connect(server, search.servers[server])
            stream = await self._host.open_stream(server, search.protocol)
            try:
                await stream.write(encode_varint_prefixed(message.SerializeToString()))
                if not is_answered:
                    return await stream.part()
                buffer = FrameBuffer(ANSWER_BYTES_MAX, read_varint_header)
                while (frame := buffer.next_frame()) is None:
                    data = await stream.read()
                    if not data:
                        raise Unavailable("stream_lost", "the server closed the stream")
                    buffer.feed(data)
                return Message.FromString(frame)
            except (Invalid, DecodeError) as error:
                raise Unavailable("answer_malformed", f"this is no answer: {error}") from None
            finally:
                await stream.reset()
        raise Unavailable("request_timed_out", "the server was too slow", Trait.SLOW)

    async def _try_to_connect(self, peer: bytes, addresses: Addresses) -> None:
        for address in addresses:
            if self._host.is_connected(peer):
                return
            await self._visits.connect([PeerAddress(peer, address_of(address, peer))])

    def _remotes_of(self, peer: bytes) -> list[str]:
        return [each.remote for each in self._host.connections() if each.peer == peer]

    def _own_addresses(self, server: bytes) -> list[bytes]:
        """Our addresses, as a server can reach them."""
        listening = [str(each) for each in self._host.lib.get_transport_addrs()]
        if (announce := self._host.config.announce) is not None:
            listening.insert(0, announce.partition("/p2p/")[0])
        for remote in self._remotes_of(server):
            own = address_towards(remote.rpartition(":")[0])
            own = "127.0.0.1" if ":" in own else own
            listening = [each.replace("/ip4/0.0.0.0/", f"/ip4/{own}/") for each in listening]
        return [Multiaddr(each).to_bytes() for each in listening]


def _position_of(name: bytes) -> int:
    """Position of a peer or key in the DHT. The distance of two positions is their exclusive or."""
    return int.from_bytes(hashlib.sha256(name).digest(), "big")


def _read_addresses(given: Iterable[bytes], scope: Scope) -> Addresses:
    """TCP addresses to which the node may connect. scope: of the server that names them."""
    found: list[str] = []
    for each in list(given)[:CLOSEST]:
        if len(each) > NAME_BYTES_MAX:
            continue
        try:
            text = str(Multiaddr(each)).partition("/p2p/")[0]
        except Exception:  # noqa: BLE001 - multiaddr raises many unrelated types
            continue
        if may_name(scope, text):
            found.append(text)
    return tuple(found[:ADDRESSES_MAX])


def address_towards(remote: str) -> str:
    """The address of this machine that others see, if there is no NAT. Sends nothing."""
    family = socket.AF_INET6 if ":" in remote else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect((remote, 9))
            return str(probe.getsockname()[0])
    except OSError:
        return "127.0.0.1"

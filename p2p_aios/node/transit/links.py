"""Connects to the nodes that a confidential part names, and pulls blobs from them.

It has a protocol of its own, so a neighbour that searches for a CID finds nothing. Each side dials,
and a connection serves both directions.
"""

import logging
import math
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import trio

from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.network.discovery import SERVICE_PORTS
from p2p_aios.network.identity import PeerAddress, address_of, parse_peer
from p2p_aios.network.node import Network
from p2p_aios.network.providers import address_towards
from p2p_aios.network.requests import Requests
from p2p_aios.network.scopes import (
    Scope,
    is_wildcard,
    may_name,
    scope_of,
    scope_of_address,
    split_address,
)
from p2p_aios.node.keyed_locks import KeyedLocks
from p2p_aios.node.peers.introductions import ASK_S, Introductions
from p2p_aios.node.peers.pulling import Puller
from p2p_aios.node.transit.places import PullPlaces, PullPurpose
from p2p_aios.node.transit.service import absent, unreachable
from p2p_aios.types.confidential import NodeAddress
from p2p_aios.types.request import (
    BLOB_BYTES_MAX,
    BlobChunk,
    GetBlob,
    RequestRefused,
    decode_request,
    encode_response,
)
from p2p_aios.types.transit import PULL_S_MAX
from p2p_aios.units import Cid

REDIAL_S: Final = 5.0
"""Pause before an address is tried again. Its node may only have been restarted."""
SLOWNESS: Final = 8
"""A transfer may take so many times as long as one between validators: it needs 1 Mbit/s."""
OWED_SLOWNESS: Final = 64
"""The same from the node that owes a blob in a dispute: all validators share its uplink."""
PEER_PULLS_MAX: Final = 2
"""Transfers from one node at the same time. More would only make each of them slower."""
BOOK_ADDRESSES_MAX: Final = 2

log = logging.getLogger(__name__)


class PeerLinks:
    """Implements `service.TransitLinks` over libp2p."""

    def __init__(self, network: Network, introductions: Introductions) -> None:
        self._network, self._introductions = network, introductions
        self._requests = Requests(network.host, "transit")
        self._puller = Puller(network, BLOB_BYTES_MAX, self._requests, SLOWNESS)
        self._pulling: KeyedLocks[bytes] = KeyedLocks(PEER_PULLS_MAX)
        self._owed_puller = Puller(network, BLOB_BYTES_MAX, self._requests, OWED_SLOWNESS)
        self._pulling_owed: KeyedLocks[bytes] = KeyedLocks()
        self._places = PullPlaces()
        self._dialling: KeyedLocks[str] = KeyedLocks()
        self._members: dict[bytes, list[PeerAddress]] = {}
        """Where the known peers say that the committee is."""
        self._asked_s = -math.inf

    def serve(self, read_chunk: Callable[[GetBlob], Awaitable[BlobChunk]]) -> None:
        """Answer other nodes. Any may ask, because a party may come back at another one."""

        async def answer(peer: bytes, payload: bytes) -> bytes:
            asked = decode_request(payload)
            if not isinstance(asked, GetBlob):
                raise Invalid("request_malformed", "only blobs are served here")
            try:
                with self._network.visits.using(peer):
                    return encode_response(await read_chunk(asked))
            except Unavailable as fault:  # As an answer, it differs from a broken connection.
                return encode_response(RequestRefused(fault.code, fault.message))

        self._requests.serve(answer)

    def address(self) -> NodeAddress:
        """Name this node as others can dial it, or else only by its peer id."""
        host = self._network.host
        own, bare = host.announced, address_of("", host.peer)
        if own is None or (place := split_address(own)) is None:
            return bare
        if host.config.announce is not None:
            return own
        if not is_wildcard(own):
            return own if host.config.discovers or scope_of_address(own) is Scope.MACHINE else bare
        remotes = [each.remote.rpartition(":")[0] for each in host.connections()]
        remotes += [
            it.host for it in map(split_address, host.config.peers) if it and not it.is_name
        ]
        remotes = [remote for remote in remotes if (":" in remote) == (place.kind == "ip6")]
        if not host.config.discovers or not remotes:
            return bare
        farthest = max(sorted(remotes), key=scope_of)
        own = address_of(f"/{place.kind}/{address_towards(farthest)}/tcp/{place.port}", host.peer)
        return own if may_name(scope_of(farthest), own) else bare

    async def connect(self, nodes: Sequence[NodeAddress]) -> None:
        peers = {node: peer for node in nodes if (peer := _peer_of(node))}
        is_due = trio.current_time() >= self._asked_s + ASK_S
        if peers and is_due and self._introductions.missing() & set(peers.values()):
            self._asked_s = trio.current_time()
            self._members = await self._introductions.ask_for_missing()
        addresses = {
            address.address: address
            for node, peer in peers.items()
            if peer != self._network.peer
            for address in self._addresses_of(node, peer)
        }

        async def dial(address: PeerAddress) -> None:
            async with self._dialling.take(address.address):
                await self._network.visits.connect([address], REDIAL_S)

        async with trio.open_nursery() as nursery:
            for address in addresses.values():
                nursery.start_soon(dial, address)

    async def pull(
        self,
        nodes: Sequence[NodeAddress],
        cid: Cid,
        draft: Path,
        bytes_max: int,
        purpose: PullPurpose,
    ) -> None:
        host, peers = self._network.host, [*map(_peer_of, nodes)]
        faults = {host.peer: absent(cid), b"": unreachable()}
        for count in (1, len(nodes)):  # The others are dialled only if the first one fails.
            await self.connect(nodes[:count])
            for peer in peers[:count]:
                if peer not in faults and host.is_connected(peer):
                    is_owed = purpose is not PullPurpose.CLIENT and peer == peers[0]
                    fault = await self._pull_from(peer, cid, draft, bytes_max, purpose, is_owed)
                    if fault is None:
                        return
                    faults[peer] = fault
        raise faults.get(peers[0]) or unreachable()

    def was_crowded(self, since_s: float) -> bool:
        return self._places.were_full(since_s)

    async def _pull_from(
        self,
        peer: bytes,
        cid: Cid,
        draft: Path,
        bytes_max: int,
        purpose: PullPurpose,
        is_owed: bool,
    ) -> Unavailable | None:
        puller = self._owed_puller if is_owed else self._puller
        turns = self._pulling_owed if is_owed else self._pulling
        try:
            with self._network.visits.using(peer):
                # In this order, or the queue at one slow node would take all places.
                async with turns.take(peer), self._places.take(purpose):
                    with trio.move_on_after(PULL_S_MAX), draft.open("wb") as file:
                        await puller.pull_from(peer, cid, file, bytes_max)
                        return None
        except (Invalid, Unavailable) as fault:
            log.debug("blob %s: %s", format_cid(cid), fault)
            is_refused = isinstance(fault, Invalid) or fault.has(Trait.UNSERVED)
            return absent(cid) if is_refused else unreachable()
        return unreachable()

    def _addresses_of(self, node: NodeAddress, peer: bytes) -> list[PeerAddress]:
        """What peers have told has passed the rules of `scopes`. What the chain says has not."""
        told = self._network.discovery.book.addresses_of(peer)[:BOOK_ADDRESSES_MAX]
        named, place = PeerAddress(peer, node), split_address(node)
        if place and place.port not in SERVICE_PORTS and self._network.visits.allows(named):
            told.append(named)
        return told + self._members.get(peer, [])


def _peer_of(node: NodeAddress) -> bytes:
    """Empty if the address is malformed."""
    with suppress(Invalid):
        return parse_peer(node.rpartition("/p2p/")[2])
    return b""

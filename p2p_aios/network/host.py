"""A libp2p host that continues to work when peers make errors. It uses TCP, noise and yamux.

In py-libp2p 0.8.1, an exception in a stream handler ends the whole process, and misbehaving peers
are not recorded. Here `_serve_stream` catches the exceptions of all inbound streams. `admission`
decides about each connection. A peer that sends invalid data is disconnected and refused for a
limited time. The gate of a private network (`NetworkConfig.admits`) is asked right after the
handshake, before the first stream of any protocol. Its refusal is no penalty.
"""

import logging
import re
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any, Final, Literal

import trio
from libp2p.abc import INotifee
from libp2p.crypto.secp256k1 import create_new_key_pair
from libp2p.host.basic_host import BasicHost
from libp2p.identity.identify_push import ID_PUSH
from libp2p.peer.id import ID
from libp2p.tools.anyio_service.exceptions import LifecycleError
from multiaddr import Multiaddr

from p2p_aios.codec.hosts import address_group
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.network.admission import Admission, ConnectionInfo, StrangersShare
from p2p_aios.network.config import NetworkConfig
from p2p_aios.network.dialing import barred, explain, resolve
from p2p_aios.network.identity import PeerAddress, address_of, announced_address, format_peer
from p2p_aios.network.lifetime import open_shielded
from p2p_aios.network.overrides import install_overrides
from p2p_aios.network.penalties import CROWDING, GARBAGE, NUISANCE, Penalties
from p2p_aios.network.swarm import UPGRADE_S_MAX, GuardedSwarm, require_free
from p2p_aios.network.wire import Stream
from p2p_aios.system.refusal_log import RefusalLog

INBOUND_STREAMS_MAX: Final = 64
"""Largest number of open inbound streams of one peer."""
OPEN_STREAM_S_MAX: Final = 5.0
DIAL_S_MAX: Final = 2 * UPGRADE_S_MAX
IDENTIFY_S_MAX: Final = 5.0
IDENTIFY_POLL_S: Final = 0.05
_CHAIN_PROTOCOL: Final = re.compile(r"/aios/([0-9a-f]{16})/")
"""The beginning of `NetworkConfig.protocol`."""

log = logging.getLogger(__name__)

ProtocolHandler = Callable[[Stream], Awaitable[None]]
Direction = Literal["inbound", "outbound"]


@dataclass(frozen=True, slots=True)
class PeerConnection:
    """One open connection."""

    peer: bytes
    direction: Direction
    """"outbound" if we opened the connection."""
    rtt_ms: float | None
    """Average round-trip time, or None before the first answer."""
    remote: str
    """`host:port` of the peer."""


class Host:
    """The running host. Create it with `open_host`."""

    def __init__(self, config: NetworkConfig) -> None:
        install_overrides()
        key_pair = create_new_key_pair(KeyPair.from_secret(config.secret).secret)
        peer_id = ID.from_pubkey(key_pair.public_key)
        self.config = config
        self.peer: bytes = bytes(peer_id.to_bytes())
        """Our own binary peer id."""
        announce = config.announce
        self._announced = None if announce is None else announced_address(announce, self.peer)
        self._admission = Admission(self.peer, config.connections_max, config.known_reserved)
        self.penalties = Penalties()
        self._refusals = RefusalLog(log)
        self._swarm = GuardedSwarm(key_pair, peer_id, config.connections_max, self._admit)
        self.lib = BasicHost(self._swarm, disable_identify_address_discovery=True)
        """The host of libp2p. Only this package may use it."""
        # libp2p collects all data that a peer pushes, without a limit. `identify` asks only once.
        self.lib.remove_stream_handler(ID_PUSH)
        self._swarm.set_stream_handler(self._serve_stream)
        self._swarm.register_notifee(_Notifee(self))
        self.strangers = StrangersShare(self.is_known, self._group_of)
        self._inbound_streams: dict[bytes, int] = {}
        self._dialled: dict[bytes, PeerAddress] = {}
        self._chains: dict[bytes, str] = {}
        self._arrivals: dict[bytes, trio.Event] = {}
        self._departures: dict[bytes, trio.Event] = {}

    @property
    def addresses(self) -> tuple[str, ...]:
        """Our multiaddresses, for peers that want to connect."""
        return tuple(address_of(str(a), self.peer) for a in self.lib.get_transport_addrs())

    @property
    def announced(self) -> str | None:
        """The multiaddress that others are told. None if the host does not listen."""
        return self._announced or next(iter(self.addresses), None)

    def serve(self, protocol: str, handler: ProtocolHandler) -> None:
        """Call `handler` with each inbound stream of a protocol.

        The handler must limit its own time. An exception ends only its stream. For Invalid, the
        peer also gets a penalty.
        """

        async def run(lib_stream: Any) -> None:
            stream = Stream(lib_stream)
            try:
                await handler(stream)
            except Invalid as error:
                self.penalize(stream.peer, GARBAGE, error.code)
                await stream.reset()
            except Unavailable:
                await stream.reset()

        self.lib.set_stream_handler(protocol, run)

    async def open_stream(self, peer: bytes, protocol: str) -> Stream:
        """Open a new stream on an existing connection.

        Raises Unavailable(`peer_not_connected`, `stream_refused`).
        """
        if not self.is_connected(peer):
            raise Unavailable(
                "peer_not_connected", f"there is no connection to {format_peer(peer)}"
            )
        if self.is_foreign(peer) and _CHAIN_PROTOCOL.match(protocol):
            # It would refuse, and ban us for asking again: also after the genesis is mended.
            raise Unavailable("stream_refused", f"{format_peer(peer)} follows another chain")
        try:
            with trio.fail_after(OPEN_STREAM_S_MAX):
                return Stream(await self.lib.new_stream(ID(peer), [protocol]))
        except Exception as error:  # noqa: BLE001 - many unrelated types, all meaning: no stream
            raise Unavailable(
                "stream_refused",
                f"{format_peer(peer)} refused the stream {protocol} ({type(error).__name__})",
            ) from None

    async def dial(self, address: PeerAddress) -> None:
        """Connect to a peer, unless there is a connection.

        Raises Unavailable(`dial_failed`), as `dialing.explain` makes it.
        """
        if self.is_connected(address.peer):
            return
        if not self.config.admits(address.peer):
            raise barred(address)
        failures = []
        for place in await resolve(address):
            try:
                with trio.fail_after(DIAL_S_MAX):
                    await self._swarm.dial_addr(Multiaddr(place), ID(address.peer))
            except Exception as error:  # noqa: BLE001 - as in open_stream
                failures.append(explain(address, error))
            else:
                if self.is_connected(address.peer):
                    self._dialled[address.peer] = address
                return
        raise max(failures, key=lambda failure: failure.details["found"] is not None)

    def dialled(self, peer: bytes) -> PeerAddress | None:
        """The address at which we have found a connected peer. None if it came by itself."""
        return self._dialled.get(peer)

    def is_connected(self, peer: bytes) -> bool:
        return any(not c.is_closed for c in self._swarm.get_connections(ID(peer)))

    def connections(self) -> tuple[PeerConnection, ...]:
        """All open connections, in any order."""
        return tuple(_describe(c) for c in self._swarm.get_connections() if not c.is_closed)

    async def wait_connected(self, peer: bytes) -> None:
        while not self.is_connected(peer):
            await self._arrivals.setdefault(peer, trio.Event()).wait()

    async def wait_disconnected(self, peer: bytes) -> None:
        while self.is_connected(peer):
            await self._departures.setdefault(peer, trio.Event()).wait()

    async def disconnect(self, peer: bytes) -> None:
        """Close all connections to a peer immediately."""
        for connection in self._swarm.get_connections(ID(peer)):
            await connection.muxed_conn.abort()

    def set_known(self, source: str, peers: frozenset[bytes]) -> None:
        """Set the known peers. `source` names the part of the program that knows them."""
        self._admission.set_known(source, peers)

    def is_known(self, peer: bytes) -> bool:
        """Whether the peer is known."""
        return self._admission.is_known(peer)

    def speaks(self, peer: bytes, protocol: str) -> bool:
        """Whether a connected peer has told us that it serves a protocol."""
        return bool(self.lib.get_peerstore().supports_protocols(ID(peer), [protocol]))

    def chain_of(self, peer: bytes) -> str | None:
        """The `chain_tag` of a connected peer, which names it in its protocols.

        Empty for another program, such as one of IPFS. None if the peer has not told us yet.
        """
        store = self.lib.get_peerstore()
        if peer not in self._chains and self.is_connected(peer) and store.has_peer(ID(peer)):
            protocols = store.get_protocols(ID(peer))
            tags = {named[1] for each in protocols if (named := _CHAIN_PROTOCOL.match(each))}
            own = self.config.chain_tag
            if protocols:
                self._chains[peer] = own if own in tags else min(tags, default="")
        return self._chains.get(peer)

    async def wait_chain(self, peer: bytes) -> str | None:
        """As `chain_of`, but give a new peer the time to tell it."""
        with trio.move_on_after(IDENTIFY_S_MAX):
            while self.is_connected(peer) and self.chain_of(peer) is None:
                await trio.sleep(IDENTIFY_POLL_S)
        return self.chain_of(peer)

    def is_foreign(self, peer: bytes) -> bool:
        """Whether a connected peer is a node of another chain."""
        return self.chain_of(peer) not in (None, "", self.config.chain_tag)

    def penalize(self, peer: bytes, points: int, why: str) -> None:
        """Add penalty points. Above the limit, the peer is disconnected and refused for a while."""
        if peer == self.peer or not self.penalties.penalize(peer, points, trio.current_time()):
            return
        log.warning("peer=%s banned why=%s", format_peer(peer), why)
        self._drop(peer)

    def enforce_gate(self) -> None:
        """Close the connections that the gate would refuse now."""
        for connection in self._swarm.get_connections():
            if self.config.admits(connection.muxed_conn.peer_id.to_bytes()):
                continue  # This runs after each block, and finding an address is slow.
            if not self._passes_gate(link := _link(connection.muxed_conn)):
                self._drop(link.peer)

    def _passes_gate(self, link: ConnectionInfo) -> bool:
        if not (passes := self.config.admits(link.peer)):
            self._refusals.note(f"peer={format_peer(link.peer)} at {link.host}", "no member's node")
        return passes

    def _drop(self, peer: bytes) -> None:
        try:
            # Do this in another task: the caller may belong to the connection that is closed.
            self._swarm.manager.run_task(self.disconnect, peer)
        except RuntimeError, LifecycleError:
            return  # the host is closing, and every connection with it

    def is_banned(self, peer: bytes) -> bool:
        return self.penalties.is_banned(peer, trio.current_time())

    def _group_of(self, peer: bytes) -> str:
        """What counts as the address of a peer. Empty if it has left."""
        links = [_link(each.muxed_conn) for each in self._swarm.get_connections(ID(peer))]
        return address_group(links[0].host) if links else ""

    def _admit(self, connection: Any) -> str | None:
        if not self._passes_gate(_link(connection)):
            return "the peer is no member"
        if self.is_banned(connection.peer_id.to_bytes()):
            return "the peer is banned"
        held = [_link(c.muxed_conn) for c in self._swarm.get_connections() if not c.is_closed]
        return self._admission.refusal(_link(connection), held)

    async def _serve_stream(self, stream: Any) -> None:
        """Handle an inbound stream of any protocol, and catch its exceptions."""
        peer = stream.muxed_conn.peer_id.to_bytes()
        held = self._inbound_streams.get(peer, 0)
        if held >= INBOUND_STREAMS_MAX:
            self.penalize(peer, NUISANCE, "too_many_streams")
            await stream.reset()
            return
        self._inbound_streams[peer] = held + 1
        try:
            if await self.strangers.admits(peer):
                await self.lib._swarm_stream_handler(stream)
            else:
                if self.strangers.is_flooded_by(peer):
                    self.penalize(peer, CROWDING, "too_many_streams")
                await stream.reset()
        except Exception as error:  # noqa: BLE001 - one that left here would end the process
            log.debug("peer=%s stream failed: %r", format_peer(peer), error)
            if not stream.muxed_conn.event_shutting_down.is_set():
                self.penalize(peer, NUISANCE, "stream_failed")
            await stream.reset()
        finally:
            self._inbound_streams[peer] -= 1
            if not self._inbound_streams[peer]:
                del self._inbound_streams[peer]

    def _note(self, peer: bytes, waiting: dict[bytes, trio.Event]) -> None:
        event = waiting.pop(peer, None)
        if event is not None:
            event.set()

    async def _close(self) -> None:
        """Close all connections and stop listening, without waiting for any peer."""
        for connection in self._swarm.get_connections():
            await connection.muxed_conn.abort()
        for listener in tuple(self._swarm.listeners.values()):
            await listener.close()


class _Notifee(INotifee):
    """Turns libp2p's notifications into events."""

    def __init__(self, host: Host) -> None:
        self._host = host

    async def connected(self, _network: Any, conn: Any) -> None:
        peer = conn.muxed_conn.peer_id.to_bytes()
        log.debug("peer=%s connected", format_peer(peer))
        self._host._note(peer, self._host._arrivals)

    async def disconnected(self, _network: Any, conn: Any) -> None:
        peer = conn.muxed_conn.peer_id.to_bytes()
        log.debug("peer=%s disconnected", format_peer(peer))
        self._host._chains.pop(peer, None)
        if not self._host.is_connected(peer):
            self._host._dialled.pop(peer, None)
        self._host._note(peer, self._host._departures)

    async def opened_stream(self, network: Any, stream: Any) -> None:
        """Of no interest."""

    async def closed_stream(self, network: Any, stream: Any) -> None:
        """Of no interest."""

    async def listen(self, network: Any, multiaddr: Any) -> None:
        """Of no interest."""

    async def listen_close(self, network: Any, multiaddr: Any) -> None:
        """Of no interest."""


def _link(connection: Any) -> ConnectionInfo:
    address = connection.get_remote_address()
    return ConnectionInfo(connection.peer_id.to_bytes(), address[0] if address else "")


def _describe(connection: Any) -> PeerConnection:
    muxed = connection.muxed_conn
    rtt_s = muxed.rtt()
    address = muxed.get_remote_address()
    return PeerConnection(
        peer=muxed.peer_id.to_bytes(),
        direction="outbound" if muxed.is_initiator else "inbound",
        rtt_ms=1000 * rtt_s if rtt_s > 0 else None,
        remote=f"{address[0]}:{address[1]}" if address else "unknown",
    )


@asynccontextmanager
async def open_host(config: NetworkConfig) -> AsyncIterator[Host]:
    """Start a host. At the end of the context, all its tasks have ended.

    Raises Unavailable(`listen_failed`), Invalid(`key_malformed`, `address_malformed`).
    """
    host = Host(config)
    for address in config.listen:
        await require_free(address)

    @asynccontextmanager
    async def run() -> AsyncIterator[Host]:
        async with host.lib.run([Multiaddr(address) for address in config.listen]):
            if len(host._swarm.listeners) < len(set(config.listen)):
                raise Unavailable(
                    "listen_failed",
                    f"cannot listen on {', '.join(config.listen)}; another program may use it",
                )
            try:
                yield host
            finally:
                await host._close()

    async with open_shielded(run) as running:
        yield running

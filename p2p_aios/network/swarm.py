"""The connections of libp2p, with our rules for accepting and opening them."""

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final

import trio
from libp2p.crypto.x25519 import create_new_key_pair as create_noise_key_pair
from libp2p.network.config import ConnectionConfig, RetryConfig
from libp2p.network.exceptions import SwarmException
from libp2p.network.swarm import Swarm
from libp2p.peer.peerstore import PeerStore
from libp2p.security.noise.transport import PROTOCOL_ID as NOISE_PROTOCOL
from libp2p.security.noise.transport import Transport as NoiseTransport
from libp2p.stream_muxer.yamux.yamux import PROTOCOL_ID as YAMUX_PROTOCOL
from libp2p.stream_muxer.yamux.yamux import Yamux
from libp2p.transport.tcp.tcp import TCP
from multiaddr import Multiaddr

from p2p_aios.codec.hosts import address_group
from p2p_aios.errors import Unavailable
from p2p_aios.network.connection import Upgrader

UPGRADE_S_MAX: Final = 5.0
"""Time limit for a handshake, and for choosing the protocol of a stream."""

Admit = Callable[[Any], str | None]
"""(connection) -> None to accept it, or the reason for refusing it."""
HANDSHAKES_MAX: Final = 256
"""Largest number of unfinished handshakes."""
ARRIVALS_PER_S_MAX: Final = 64
"""Largest number of new connections per second from one address."""
BACKLOG: Final = 4096
"""Largest number of connections that wait in the kernel until the node accepts them."""


class GuardedSwarm(Swarm):
    """Asks `admit` before it accepts a connection, and opens only requested connections."""

    def __init__(self, key_pair: Any, peer_id: Any, connections_max: int, admit: Admit) -> None:
        upgrader = Upgrader(
            {NOISE_PROTOCOL: NoiseTransport(key_pair, create_noise_key_pair().private_key)},
            {YAMUX_PROTOCOL: Yamux},
            negotiate_timeout=int(UPGRADE_S_MAX),
        )
        peerstore = PeerStore()
        peerstore.add_key_pair(peer_id, key_pair)
        super().__init__(
            peer_id,
            peerstore,
            upgrader,
            transports=[TCP()],
            retry_config=RetryConfig(max_retries=0),
            connection_config=_connection_config(connections_max),
        )
        self._admit = admit
        # libp2p counts handshakes and connections together, so silent sockets could block all
        # others. Here `admit` counts connections, and there is a separate limit for handshakes.
        self._handshakes = Handshakes()
        self._inbound_limiter = trio.CapacityLimiter(2 * (connections_max + HANDSHAKES_MAX))

    async def listen(self, *multiaddrs: Any) -> bool:
        """Let more than libp2p's 128 connections wait. Beyond them the kernel drops new ones, so
        that a burst of strangers would shut out peers before `Handshakes` can make room."""
        is_listening: bool = await super().listen(*multiaddrs)
        for listener in self.listeners.values():
            for bound in listener.listeners:
                bound.socket.listen(BACKLOG)
        return is_listening

    async def add_conn(self, muxed_conn: Any, direction: str = "unknown") -> Any:
        self._handshakes.finish()
        refusal = self._admit(muxed_conn)
        if refusal is not None:
            await muxed_conn.abort()
            raise SwarmException(refusal)
        return await super().add_conn(muxed_conn, direction)

    async def dial_peer(self, peer_id: Any) -> Any:
        """Do not connect to addresses that libp2p has learned from unknown peers."""
        raise SwarmException(f"not connected to {peer_id}")

    def _schedule_prune(self) -> None:
        """Do not close connections above the limit of libp2p: `admit` counts them."""

    async def notify_disconnected(self, conn: Any) -> None:
        """Also forget the peer. libp2p keeps data about every peer id for ever."""
        await super().notify_disconnected(conn)
        peer_id = conn.muxed_conn.peer_id
        self.auto_connector._recent_disconnects.clear()
        if not self.get_connections(peer_id):
            self.tag_store.clear_peer(peer_id)
            if self.peerstore.has_peer(peer_id):
                self.peerstore.clear_peerdata(peer_id)

    async def _handle_inbound_connection(self, read_write_closer: Any, maddr: Any) -> None:
        """Close connections from an address that opens too many of them."""
        if self._handshakes.is_welcome(_group_of(read_write_closer), trio.current_time()):
            await super()._handle_inbound_connection(read_write_closer, maddr)
        else:
            await read_write_closer.close()

    async def upgrade_inbound_raw_conn(self, raw_conn: Any, maddr: Any) -> Any:
        """Free the slot of a connection after its handshake.

        libp2p keeps it for ever, so that a node would at some time accept no more connections.
        """
        muxed_conn = None
        with self._handshakes.take_part(_group_of(raw_conn)):
            muxed_conn = await super().upgrade_inbound_raw_conn(raw_conn, maddr)
        if muxed_conn is None:
            raise SwarmException("the handshake made room for others")
        await muxed_conn.event_closed.wait()
        raise SwarmException("the connection ended")


def _group_of(connection: Any) -> str:
    remote = connection.get_remote_address()
    return address_group(remote[0]) if remote else ""


def _connection_config(connections_max: int) -> ConnectionConfig:
    return ConnectionConfig(
        # An additional limit: `admit` does not count connections that are closing.
        max_connections=2 * connections_max,
        # With zero, libp2p does not connect to the peers that it remembers.
        min_connections=0,
        low_watermark=0,
        high_watermark=0,
        max_connections_per_peer=2 * connections_max,
        dial_timeout=UPGRADE_S_MAX,
        inbound_upgrade_timeout=UPGRADE_S_MAX,
        outbound_upgrade_timeout=UPGRADE_S_MAX,
        outbound_stream_protocol_negotiation_timeout=UPGRADE_S_MAX,
        inbound_stream_protocol_negotiation_timeout=UPGRADE_S_MAX,
    )


class Handshakes:
    """The unfinished handshakes. Each belongs to one task.

    Anybody can open many sockets and then send nothing. Therefore a new connection is always
    accepted. If there are too many, the oldest one is closed that comes from the address with the
    most connections. An honest handshake takes milliseconds, so it is finished before that.
    """

    def __init__(self, most: int = HANDSHAKES_MAX) -> None:
        self._most = most
        self._open: dict[trio.lowlevel.Task, tuple[str, trio.CancelScope]] = {}
        self._second = 0
        self._arrivals: Counter[str] = Counter()

    def __len__(self) -> int:
        return len(self._open)

    def is_welcome(self, group: str, now_s: float) -> bool:
        """Whether to accept a new connection from an address now. If so, it is counted."""
        if int(now_s) != self._second:
            self._second = int(now_s)
            self._arrivals.clear()
        self._arrivals[group] += 1
        return self._arrivals[group] <= ARRIVALS_PER_S_MAX

    @contextmanager
    def take_part(self, group: str) -> Iterator[trio.CancelScope]:
        """Register the handshake of the current task. Its scope may be cancelled to make space."""
        task = trio.lowlevel.current_task()
        with trio.CancelScope() as scope:
            self._open[task] = group, scope
            if len(self._open) > self._most:
                self._make_room()
            try:
                yield scope
            finally:
                self.finish()

    def finish(self) -> None:
        """End the handshake of the current task, if it has one."""
        self._open.pop(trio.lowlevel.current_task(), None)

    def _make_room(self) -> None:
        crowds = Counter(group for group, _ in self._open.values())
        (crowded, _), *_ = crowds.most_common(1)
        oldest = next(task for task, (group, _) in self._open.items() if group == crowded)
        self._open.pop(oldest)[1].cancel()


async def require_free(address: str) -> None:
    """Check that an address is free.

    libp2p listens with SO_REUSEPORT. So a second node on the same port would start without an error
    and get half of the connections.

    Raises Unavailable(`listen_failed`).
    """
    try:
        names = {protocol.name: value for protocol, value in Multiaddr(address).items()}
        family = trio.socket.AF_INET6 if "ip6" in names else trio.socket.AF_INET
        with trio.socket.socket(family, trio.socket.SOCK_STREAM) as probe:
            probe.setsockopt(trio.socket.SOL_SOCKET, trio.socket.SO_REUSEADDR, 1)
            await probe.bind((names.get("ip4") or names["ip6"], int(names["tcp"])))
    except (OSError, LookupError, ValueError) as error:
        raise Unavailable(
            "listen_failed",
            f"cannot listen on {address} ({error}); use an address like /ip4/0.0.0.0/tcp/4001, with"
            " a port that no other program uses",
        ) from None

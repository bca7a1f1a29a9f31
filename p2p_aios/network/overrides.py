"""Replaces parts of py-libp2p 0.8.1, to make it faster, to set missing limits, and to mend a bug.

Each function says what it replaces, and why. The replacements are installed once in each process.
They work only with the pinned version: `tests/network/test_network_overrides.py` fails if a
replaced name no longer exists.
"""

import logging
import os
import weakref
from contextlib import suppress
from typing import Any, Final

import libp2p.host.ping as ping_module
import libp2p.io.msgio as msgio_module
import libp2p.pubsub.gossipsub as gossipsub_module
import libp2p.pubsub.pubsub as pubsub_module
import libp2p.stream_muxer.yamux.yamux as yamux_module
import libp2p.transport.tcp.tcp as tcp_module
import libp2p.utils.varint as varint_module
import trio
from libp2p.io.exceptions import IncompleteReadError
from libp2p.io.trio import TrioTCPStream
from libp2p.network.stream.net_stream import NetStream
from libp2p.peer.id import ID
from libp2p.pubsub.rpc_queue import RpcQueue
from libp2p.stream_muxer.yamux.yamux import Yamux, YamuxStream

from p2p_aios.network.turns import EagerLock

SIGNED_RECORD_S: Final = 30.0
"""Time for which our signed peer record is kept in memory."""
WINDOW_UPDATE_BYTES: Final = 64 * 1024
"""Bytes to read from a stream before its sender gets a message. The first window is 256 KiB."""
RECEIVE_WINDOW_BYTES_MAX: Final = 2 << 20
"""Largest receive window of a stream (16 MiB in libp2p). It limits the memory for one stream, and
still allows 20 MB/s with a round-trip time of 100 ms."""
MUX_FRAME_BYTES_MAX: Final = 65_535 - 16
"""Largest yamux frame with its header, so that it fits into one noise message."""
OUTBOX_RPCS_MAX: Final = 1024
"""Largest number of gossip messages that wait for one peer (32 in libp2p)."""
OUTBOX_BYTES_MAX: Final = 8 << 20
"""Largest total size of these messages (unlimited in libp2p)."""
READ_AHEAD_BYTES_MAX: Final = 64 * 1024
EAGER_LOCKS: Final = {
    TrioTCPStream: ("read_lock", "write_lock"),
    Yamux: ("streams_lock", "_write_lock"),
    YamuxStream: ("window_lock",),
    NetStream: ("_state_lock",),
}
"""The locks that every message passes, by their class."""

_installed = False


def install_overrides() -> None:
    """Install all replacements. You may call this several times."""
    global _installed
    if _installed:
        return
    _installed = True
    _cache_signed_record()
    _cache_id_hash()
    _defer_window_updates()
    _fit_frames()
    for owner, names in EAGER_LOCKS.items():
        _use_eager_locks(owner, names)
    yamux_module.ReadWriteLock = _WritersLock
    tcp_module.TrioTCPStream = ReadAheadStream
    yamux_module.MAX_WINDOW_SIZE = RECEIVE_WINDOW_BYTES_MAX
    pubsub_module.RpcQueue = OutboundQueue
    for module in (msgio_module, ping_module, varint_module, yamux_module):
        module.read_exactly = read_exactly
    # A peer could make libp2p write any number of error messages to the log. This package logs the
    # important ones once. (One logger of libp2p sets its own level.)
    for name in ("libp2p", "libp2p.network.auto_connector"):
        logging.getLogger(name).setLevel(logging.CRITICAL)
    logging.getLogger("libp2p").addHandler(logging.NullHandler())


def _cache_signed_record() -> None:
    """Keep our signed peer record in memory.

    libp2p adds it to every gossip message, and compares it with our addresses each time. This takes
    1 ms of the 6 ms for a message.
    """
    stock = pubsub_module.env_to_send_in_RPC
    records: weakref.WeakKeyDictionary[Any, tuple[float, bytes]] = weakref.WeakKeyDictionary()

    def cached(host: Any) -> tuple[bytes, bool]:
        now_s = trio.current_time()
        known = records.get(host)
        if known is not None and now_s < known[0] + SIGNED_RECORD_S:
            return known[1], False
        envelope, is_new = stock(host)
        records[host] = (now_s, envelope)
        return envelope, is_new

    pubsub_module.env_to_send_in_RPC = cached
    gossipsub_module.env_to_send_in_RPC = cached


def _cache_id_hash() -> None:
    """Make hashing and comparing of peer ids faster: each message needs this a hundred times."""

    def id_hash(self: Any) -> int:
        try:
            return int(self._aios_hash)
        except AttributeError:
            self._aios_hash = hash(self._bytes)
            return int(self._aios_hash)

    stock_eq = ID.__eq__

    def id_eq(self: Any, other: object) -> Any:
        if other.__class__ is ID:
            return self._bytes == other._bytes  # type: ignore[attr-defined]
        return stock_eq(self, other)

    ID.__hash__ = id_hash
    ID.__eq__ = id_eq


def _defer_window_updates() -> None:
    """Send fewer WINDOW_UPDATE frames.

    libp2p sends one after each read. The sender needs one only when its window becomes small.
    """
    stock = YamuxStream._auto_tune_and_send_window_update

    async def deferred(self: Any, *, bytes_read: int = 0) -> None:
        consumed = getattr(self, "_aios_consumed", 0) + bytes_read
        if consumed < WINDOW_UPDATE_BYTES:
            self._aios_consumed = consumed
            return
        self._aios_consumed = 0
        await stock(self, bytes_read=consumed)

    YamuxStream._auto_tune_and_send_window_update = deferred


def _fit_frames() -> None:
    """Make each yamux frame fit into one noise message.

    The largest frame of libp2p has 17 bytes too many, so it needs two messages. Without this
    problem the speed is 140 MB/s instead of 100 MB/s.
    """
    yamux_module.MAX_MESSAGE_SIZE = MUX_FRAME_BYTES_MAX


def _use_eager_locks(owner: Any, names: tuple[str, ...]) -> None:
    """Take free locks without a turn of the event loop. A message would need eleven such turns.

    Other tasks still run at each use of the socket, and as `connection.READS_PER_TURN` says.
    """
    stock = owner.__init__

    def initialize(self: Any, *given: Any, **named: Any) -> None:
        stock(self, *given, **named)
        for name in names:
            setattr(self, name, EagerLock())

    owner.__init__ = initialize


class _WritersLock(EagerLock):
    """In place of a stream's lock for readers and writers, which only writers take."""

    def write_lock(self) -> EagerLock:
        return self


class ReadAheadStream(TrioTCPStream):
    """Takes a message from the socket with one call. libp2p needs three, of which the first fails.

    Each read lets other tasks run. So the length and the content of the next message take two
    turns, and so does the end of the connection. By then, a task that waited for the last message
    has got it. A reset or the end would discard it.
    """

    def __init__(self, stream: trio.SocketStream) -> None:
        super().__init__(stream)
        self._ahead = bytearray()

    async def read(self, n: int | None = None) -> bytes:
        socket = self.stream.socket
        if self._ahead or n == 0 or socket.fileno() < 0:
            await trio.lowlevel.checkpoint()
        else:
            with suppress(OSError, trio.ClosedResourceError):
                await trio.lowlevel.wait_readable(socket)
                self._ahead += os.read(socket.fileno(), READ_AHEAD_BYTES_MAX)
        if not self._ahead:  # libp2p finds out why.
            return bytes(await super().read(n))
        data = bytes(self._ahead[:n])
        del self._ahead[:n]
        return data

    async def close(self) -> None:
        self._ahead.clear()
        await super().close()


async def read_exactly(reader: Any, size: int) -> bytes:
    """Read until there are `size` bytes, or raise IncompleteReadError at the end of the stream.

    libp2p reads 101 times, whatever it gets. So a peer that only connects and hangs up costs the
    node a hundred turns of its event loop, and a few hundred such peers delay every vote. And a
    message that a slow link delivers in more pieces ends the connection.
    """
    data = bytearray(piece := await reader.read(size))
    while len(data) < size:
        if not piece:
            raise IncompleteReadError("the stream has ended", size, len(data))
        data += (piece := await reader.read(size - len(data)))
    return bytes(data)


class OutboundQueue(RpcQueue):
    """Gossip messages that wait for one peer. If the queue is full, new ones are refused."""

    def __init__(self) -> None:
        super().__init__(max_size=OUTBOX_RPCS_MAX)
        self._bytes = 0

    def push(self, rpc: Any, priority: bool = False) -> bool:
        size = rpc.ByteSize()
        if self._bytes + size > OUTBOX_BYTES_MAX or not super().push(rpc, priority):
            return False
        self._bytes += size
        return True

    async def pop(self) -> Any:
        rpc = await super().pop()
        if rpc is not None:
            self._bytes -= rpc.ByteSize()
        return rpc

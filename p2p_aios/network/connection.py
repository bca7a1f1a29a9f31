"""A connection with several streams (yamux), without four problems of libp2p 0.8.1.

- **Incomplete frames.** In libp2p, a task that is cancelled while it writes can leave half a frame
  on the connection. Then all later frames of all streams are unreadable. Cancelling one
  `stream.write` or `stream.read` is enough. Here a frame is always written to its end. If this is
  not possible, the socket is closed (`abort`). So a cancelled task damages only its own stream.
- **Deadlocks.** In libp2p, the task that reads also answers pings and new streams. If the sockets
  are full and both sides do this, neither of them reads again. Here another task writes the
  answers.
- **Dead peers.** A peer that is stopped or unplugged does not close its connection. Here a quiet
  connection sends pings, and is closed if nothing arrives for `SILENCE_S`.
- **Memory.** If a peer sends more than it may, libp2p only logs this and keeps all data in memory.
  Here the memory is limited. libp2p also keeps an event for each stream that has ended while it was
  read, and each stream whose opening was cancelled. After 256 of the latter, the connection opens
  no more streams. Here both are removed.
"""

import struct
from collections import deque
from typing import Any, Final

import trio
from libp2p.protocol_muxer.exceptions import MultiselectClientError, MultiselectError
from libp2p.stream_muxer.exceptions import MuxedStreamError
from libp2p.stream_muxer.yamux.yamux import (
    FLAG_SYN,
    TYPE_PING,
    TYPE_WINDOW_UPDATE,
    YAMUX_HEADER_FORMAT,
    Yamux,
    YamuxStream,
)
from libp2p.transport.exceptions import MuxerUpgradeFailure
from libp2p.transport.upgrader import TransportUpgrader

from p2p_aios.network.turns import sleep_in_step

QUIET_S: Final = 1.0
"""A ping is sent if the checks of this time have not seen data in both directions."""
PING_INTERVAL_S_MAX: Final = 10.0
"""A busy connection needs pings only to know its round-trip time."""
SILENCE_S: Final = 3.0
"""After this time without data, a connection counts as dead."""
WATCH_INTERVAL_S: Final = 0.5
"""Interval of the checks for silence. We count checks and not seconds: on a busy machine the checks
are late, and data of the peer may still be unread in the socket."""
REPLIES_MAX: Final = 1024
"""Largest number of waiting answers. A peer that causes more is disconnected."""
BUFFERED_BYTES_MAX: Final = 16 << 20
"""Largest amount of unread data, for all streams of a connection together."""
STREAMS_MAX: Final = 512
"""Largest number of streams in a connection, also half-closed ones."""
READS_PER_TURN: Final = 16
"""Other tasks run at the latest after so many heads and bodies of frames. One encrypted message can
hold thousands of them."""


class YamuxConnection(Yamux):
    """A yamux connection without the problems above."""

    _ping_id: int
    next_stream_id: int

    def __init__(self, secured: Any, peer_id: Any, *, is_initiator: bool) -> None:
        self._heard = _HeardConnection(secured)
        self._reader: trio.lowlevel.Task | None = None
        self._replies: deque[bytes] = deque()
        self._replied = trio.Event()
        self._has_written = False
        super().__init__(self._heard, peer_id, is_initiator=is_initiator)

    async def abort(self) -> None:
        """Close the socket, so that no task waits for the connection any more.

        Unlike `close`, this never waits for the peer.
        """
        with trio.CancelScope(shield=True):
            try:
                await self.secured_conn.close()
            except Exception:  # noqa: BLE001 - the socket is gone either way
                return

    async def open_stream(self) -> Any:
        """As in libp2p, but nothing stays if the caller is cancelled while others write."""
        await self.stream_backlog_semaphore.acquire()
        number = self.next_stream_id
        self.next_stream_id += 2
        stream = YamuxStream(number, self, True)
        stream._owns_backlog_slot = True
        self.streams[number] = stream
        self.stream_buffers[number], self.stream_events[number] = bytearray(), trio.Event()
        try:
            if self.event_shutting_down.is_set():
                raise MuxedStreamError("the connection is closing")
            frame = struct.pack(YAMUX_HEADER_FORMAT, 0, TYPE_WINDOW_UPDATE, FLAG_SYN, number, 0)
            await self._write_frame(frame)
        except BaseException:
            self._finalize_stream_locked(stream, fully_closed=True)
            raise
        return stream

    async def handle_incoming(self) -> None:
        self._reader = trio.lowlevel.current_task()
        await super().handle_incoming()

    async def _write_frame(self, data: bytes) -> None:
        if trio.lowlevel.current_task() is self._reader:
            if len(self._replies) >= REPLIES_MAX:
                await self.abort()
                return
            self._replies.append(data)
            self._replied.set()
            return
        async with self._write_lock:
            with trio.CancelScope(shield=True):
                await self.secured_conn.write(data)
        self._has_written = True

    async def _read_data_body(self, length: int) -> bytes:
        buffered = sum(map(len, self.stream_buffers.values()))
        if buffered + length > BUFFERED_BYTES_MAX or len(self.streams) > STREAMS_MAX:
            # This is the only exception for which libp2p closes the connection.
            raise trio.TooSlowError
        if self._heard.holds(length):  # So it needs no time limit.
            return await self._heard.read(length)
        return bytes(await super()._read_data_body(length))

    def _sweep_stale_streams(self, now: float | None = None) -> int:
        for ended in self.stream_events.keys() - self.streams.keys():
            del self.stream_events[ended]
        return int(super()._sweep_stale_streams(now))

    async def _measure_rtt_loop(self) -> None:
        """Replaces the ping of libp2p, which comes every 30 s and does not detect dead peers."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._write_replies)
            await self._watch_silence()
            nursery.cancel_scope.cancel()

    def _ping(self) -> None:
        self._ping_id = (self._ping_id + 1) % 2**32
        self._ping_sent_time = trio.current_time()
        frame = struct.pack(YAMUX_HEADER_FORMAT, 0, TYPE_PING, FLAG_SYN, 0, self._ping_id)
        self._replies.append(frame)
        self._replied.set()

    async def _write_replies(self) -> None:
        while not self.event_shutting_down.is_set():
            while self._replies:
                try:
                    await self._write_frame(self._replies.popleft())
                except Exception:  # noqa: BLE001 - the reader sees the same end and cleans up
                    return
            self._replied = trio.Event()
            await self._replied.wait()

    async def _watch_silence(self) -> None:
        silence_s = quiet_s = 0.0
        self._ping()
        while not self.event_shutting_down.is_set():
            await sleep_in_step(WATCH_INTERVAL_S)
            is_busy = self._heard.anything and self._has_written
            quiet_s = 0.0 if is_busy else quiet_s + WATCH_INTERVAL_S
            silence_s = 0.0 if self._heard.anything else silence_s + WATCH_INTERVAL_S
            self._heard.anything = self._has_written = False
            if silence_s >= SILENCE_S:
                await self.abort()
                return
            is_old = trio.current_time() - self._ping_sent_time >= PING_INTERVAL_S_MAX
            # Pings must not pile up for a peer that does not read.
            if (quiet_s >= QUIET_S or is_old) and not self._replies:
                self._ping()
                quiet_s = 0.0


class _HeardConnection:
    """The encrypted connection. It records whether data has arrived."""

    def __init__(self, secured: Any) -> None:
        self._secured = secured
        self._read = secured.read
        self.write = secured.write
        self.anything = False
        self._reads = 0

    def holds(self, size: int) -> bool:
        """Whether so many bytes are decrypted, and not yet read."""
        return bool(self._secured.high_watermark - self._secured.low_watermark >= size)

    async def read(self, n: int | None = None) -> bytes:
        self._reads = self._reads + 1 if self.holds(n or 1) else 1
        if self._reads % READS_PER_TURN == 0:
            await trio.lowlevel.checkpoint()
        data: bytes = await self._read(n)
        self.anything = True
        return data

    def __getattr__(self, name: str) -> Any:
        return getattr(self._secured, name)


class Upgrader(TransportUpgrader):
    """Works as in libp2p, but creates our kind of connection."""

    async def upgrade_connection(self, conn: Any, peer_id: Any) -> YamuxConnection:
        try:
            await self.muxer_multistream.select_transport(conn)
        except (MultiselectError, MultiselectClientError) as error:
            raise MuxerUpgradeFailure("no common stream muxer") from error
        return YamuxConnection(conn, peer_id, is_initiator=conn.is_initiator)

"""Reads and writes the bytes of one connection, with limits for time and memory.

One task always reads a little in advance. So it notices if a client leaves before it has its
answer. Then all work for the connection is cancelled.
"""

import ssl
from contextlib import suppress
from typing import Final

import trio

from p2p_aios.rpc.http.throttle import BYTES_PER_STEP, Visitor

READ_BYTES_MAX: Final = 1 << 16
"""Number of bytes that are read in advance."""
BULK_BYTES_MAX: Final = 1 << 19
"""The same while a large body is taken in such pieces, which costs less."""
WRITE_BYTES_MAX: Final = 1 << 18
"""Largest piece that is written with one time limit."""
WRITE_S_MAX: Final = 10
"""Time limit for writing a piece. After that, the client counts as gone."""
LINGER_S_MAX: Final = 1
"""Time between our last byte and closing the socket. If it is closed while there is unread data,
the client may lose our answer."""
_ENDED: Final = (trio.BrokenResourceError, trio.ClosedResourceError, trio.BusyResourceError)
"""Busy: reading sends the handshake of TLS, and this can meet the end of the connection."""


class Wire:
    """One stream. `read_ahead` must run while it is used."""

    def __init__(self, stream: trio.SocketStream, tls: ssl.SSLContext | None = None) -> None:
        self._plain = stream
        self._stream: trio.abc.Stream = stream
        if tls is not None:
            self._stream = trio.SSLStream(stream, tls, server_side=True, https_compatible=True)
        self._received = bytearray()
        self._ahead_bytes = READ_BYTES_MAX
        self._has_more = trio.Event()
        self._has_room = trio.Event()
        self._is_finished = False
        self._writing = trio.Lock()
        self._scope = trio.CancelScope()

    async def read_ahead(self, scope: trio.CancelScope) -> None:
        """Read until the client leaves. Then cancel `scope`."""
        self._scope = scope
        with suppress(*_ENDED):
            while data := await self._stream.receive_some(self._ahead_bytes):
                if self._is_finished:
                    continue
                self._received += data
                self._has_more.set()
                while len(self._received) >= self._ahead_bytes and not self._is_finished:
                    self._has_room = trio.Event()
                    await self._has_room.wait()
        scope.cancel()

    async def take(self, visitor: Visitor, bytes_max: int = READ_BYTES_MAX) -> bytes:
        """The next received bytes. Waits until there are some and it is the visitor's turn."""
        self._ahead_bytes = max(bytes_max, READ_BYTES_MAX)
        while not self._received:
            self._has_more = trio.Event()
            await self._has_more.wait()
        await visitor.take_turn(1 + min(len(self._received), bytes_max) // BYTES_PER_STEP)
        taken = bytes(self._received[:bytes_max])
        del self._received[:bytes_max]
        self._has_room.set()
        return taken

    def give_back(self, data: bytes) -> None:
        """Put bytes back that belong to the next request."""
        self._received[:0] = data

    async def write(self, data: bytes) -> None:
        """Send all bytes. Cancels the connection if the client does not accept them in time."""
        async with self._writing:
            try:
                for start in range(0, len(data), WRITE_BYTES_MAX):
                    with trio.fail_after(WRITE_S_MAX):
                        await self._stream.send_all(data[start : start + WRITE_BYTES_MAX])
                return
            except trio.TooSlowError, trio.BrokenResourceError, trio.ClosedResourceError:
                self._scope.cancel()
            except trio.Cancelled:
                # Half a frame may have been sent. The client could not understand anything after
                # it.
                self._plain.socket.close()
                raise
        await trio.lowlevel.checkpoint()

    async def finish(self) -> None:
        """Stop sending, and ignore what arrives until the client leaves or the time is up."""
        self._is_finished = True
        self._has_room.set()
        async with self._writing:
            with suppress(*_ENDED):
                await self._plain.send_eof()
        await trio.sleep(LINGER_S_MAX)

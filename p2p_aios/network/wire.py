"""A libp2p stream that raises our own errors."""

from typing import Any, Final

import trio
from libp2p.network.stream.exceptions import StreamEOF

from p2p_aios.errors import Unavailable

FRAME_BYTES_MAX: Final = 1 << 20
"""Largest size of a frame on any stream."""
READ_BYTES_MAX: Final = 256 * 1024
"""Largest number of bytes in one read."""
PARTING_S_MAX: Final = 30.0
"""Time limit for the peer to read the rest of an answer."""
RESET_S_MAX: Final = 1.0
"""Time limit for sending a reset."""


class Stream:
    """A stream of bytes in both directions."""

    def __init__(self, stream: Any) -> None:
        self._stream = stream
        self.peer: bytes = stream.muxed_conn.peer_id.to_bytes()
        """Binary id of the peer."""
        self.connection: Any = stream.muxed_conn
        """The connection of the stream."""

    async def read(self) -> bytes:
        """Wait for data and return it, or `b""` at the end of the stream.

        A reset by the peer may look like the normal end. So a protocol must mark its own end.

        Raises Unavailable(`stream_lost`).
        """
        try:
            return bytes(await self._stream.read(READ_BYTES_MAX))
        except StreamEOF:
            return b""
        except Exception as error:  # noqa: BLE001 - a dozen types, all meaning: it is gone
            raise _lost(error) from None

    async def write(self, data: bytes) -> None:
        """Send bytes. When this returns, the peer may not have received them yet.

        If this is cancelled, the stream is damaged and must be reset. The connection continues to
        work (see `connection.py`). Raises Unavailable(`stream_lost`).
        """
        try:
            await self._stream.write(data)
        except Exception as error:  # noqa: BLE001 - as in read
            raise _lost(error) from None

    async def close(self) -> None:
        """End our side of the stream."""
        try:
            await self._stream.close()
        except Exception:  # noqa: BLE001 - closing what is already gone is no error
            return

    async def part(self) -> None:
        """End the stream when the peer has read all. An earlier reset would discard the rest."""
        await self.close()
        with trio.move_on_after(PARTING_S_MAX):
            while await self.read():
                pass
        await self.reset()

    async def reset(self) -> None:
        """Close the stream in both directions, also if the task is cancelled."""
        with trio.CancelScope(deadline=trio.current_time() + RESET_S_MAX, shield=True):
            try:
                await self._stream.reset()
            except Exception:  # noqa: BLE001 - as in close
                return


def _lost(error: Exception) -> Unavailable:
    return Unavailable("stream_lost", f"the stream broke ({type(error).__name__})")

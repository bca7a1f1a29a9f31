"""Reads frames from a child process or a node. The end of the stream is not an error."""

from typing import Final, Self

import trio

from p2p_aios.codec.frames import FrameBuffer

_RECEIVE_BYTES: Final = 1 << 18


class FrameReader:
    """The frames of a stream until the other side ends it: `async for frame in FrameReader(…)`.

    Raises Invalid(`frame_too_large`).
    """

    # This is not an async generator, because Trio warns if a loop leaves one before its end.

    def __init__(self, stream: trio.abc.ReceiveStream, frame_bytes_max: int) -> None:
        self._stream = stream
        self._buffer = FrameBuffer(frame_bytes_max)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> bytes:
        while (frame := self._buffer.next_frame()) is None:
            data = await _receive_some(self._stream)
            if not data:
                raise StopAsyncIteration
            self._buffer.feed(data)
        return frame


async def _receive_some(stream: trio.abc.ReceiveStream) -> bytes:
    """The next bytes, or none if the other side has ended."""
    try:
        return bytes(await stream.receive_some(_RECEIVE_BYTES))
    except trio.BrokenResourceError, trio.ClosedResourceError:
        return b""

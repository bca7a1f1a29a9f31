"""Bodies of requests and answers in pieces, so that a large one needs little memory."""

from collections.abc import AsyncIterable, AsyncIterator
from io import BytesIO
from typing import BinaryIO, Final

import trio

from p2p_aios.errors import Invalid

PIECE_BYTES: Final = 1 << 18
"""Number of bytes of a file that are in memory while it is sent or received."""


async def split_file(file: BinaryIO) -> AsyncIterator[bytes]:
    file.seek(0)
    while piece := await trio.to_thread.run_sync(file.read, PIECE_BYTES):
        yield piece


async def split_buffer(data: bytearray | memoryview) -> AsyncIterator[bytes]:
    for start in range(0, len(data), PIECE_BYTES):
        yield bytes(data[start : start + PIECE_BYTES])


async def gather_pieces(stream: AsyncIterable[bytes]) -> AsyncIterator[bytearray]:
    """The same bytes in larger pieces."""
    piece = bytearray()
    async for part in stream:
        piece += part
        if len(piece) >= PIECE_BYTES:
            yield piece
            piece = bytearray()
    if piece:
        yield piece


async def join_pieces(stream: AsyncIterable[bytes], bytes_max: int) -> bytes:
    """All bytes together. Raises as `require_size`."""
    data = BytesIO()  # It gives its bytes without a copy.
    async for piece in stream:
        data.write(piece)
        require_size(data.tell(), bytes_max)
    return data.getvalue()


def require_size(size: int, bytes_max: int) -> None:
    """Raises Invalid(`answer_too_large`)."""
    if size > bytes_max:
        raise Invalid("answer_too_large", f"more than {bytes_max} bytes arrived")

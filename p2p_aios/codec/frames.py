"""Frames on a byte stream: a length, followed by this number of bytes.

On our own streams, pipes and sockets, the length is a big-endian u32. On gossip streams it is an
unsigned LEB128, as libp2p requires.
"""

from collections.abc import Callable
from typing import Final

from p2p_aios.codec.varint import read_varint
from p2p_aios.errors import Invalid, Trait

LENGTH_BYTES: Final = 4
"""Size of a u32 length."""
VARINT_BYTES_MAX: Final = 5
"""Longest accepted LEB128 length: enough for 2^35."""

FrameHeader = tuple[int, int]
"""(size of the header, size of the body after it)."""


def encode_frame(body: bytes) -> bytes:
    """A frame with a u32 length."""
    return len(body).to_bytes(LENGTH_BYTES, "big") + body


def read_u32_header(buffer: bytearray) -> FrameHeader | None:
    """Read a big-endian u32 length. None if it is not complete yet."""
    if len(buffer) < LENGTH_BYTES:
        return None
    return LENGTH_BYTES, int.from_bytes(buffer[:LENGTH_BYTES], "big")


def read_varint_header(buffer: bytearray) -> FrameHeader | None:
    """Read an unsigned LEB128 length. None if it is not complete yet.

    Raises Invalid(`frame_malformed`) if it is longer than `VARINT_BYTES_MAX`.
    """
    if (read := read_varint(buffer[:VARINT_BYTES_MAX])) is not None:
        return read[1], read[0]
    if len(buffer) >= VARINT_BYTES_MAX:
        raise Invalid("frame_malformed", "the length prefix of a frame is too long")
    return None


def check_length(length: int, bytes_max: int) -> int:
    """Return `length`. Raises Invalid(`frame_too_large`)."""
    if length > bytes_max:
        raise Invalid(
            "frame_too_large",
            f"a frame has {length} bytes, but the limit is {bytes_max}",
            Trait.MALFORMED,
            length=length,
            limit=bytes_max,
        )
    return length


class FrameBuffer:
    """Splits the bytes of a stream into frames.

    It contains at most one incomplete frame and the bytes of the last `feed`. So its size is at
    most the largest frame plus the largest read.
    """

    def __init__(
        self,
        frame_bytes_max: int,
        read_header: Callable[[bytearray], FrameHeader | None] = read_u32_header,
    ) -> None:
        self.frame_bytes_max = frame_bytes_max
        """Limit for the next frame."""
        self._read_header = read_header
        self._buffer = bytearray()

    def feed(self, data: bytes) -> None:
        self._buffer += data

    def next_frame(self) -> bytes | None:
        """Body of the next frame. None if it is not complete yet.

        Raises Invalid(`frame_too_large`) as soon as the header is complete, and as `read_header`.
        """
        header = self._read_header(self._buffer)
        if header is None:
            return None
        start, length = header
        end = start + check_length(length, self.frame_bytes_max)
        if len(self._buffer) < end:
            return None
        # Frames may be large: copy the bytes only once.
        body = bytes(memoryview(self._buffer)[start:end])
        del self._buffer[:end]
        return body

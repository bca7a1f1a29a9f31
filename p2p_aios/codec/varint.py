"""Unsigned LEB128, the varint of protocol buffers, libp2p and CAR: seven bits in each byte."""

from typing import Final

VARINT_BYTES_MAX: Final = 10
"""Enough for 64 bits."""


def encode_varint(number: int) -> bytes:
    written = bytearray()
    while number > 0x7F:
        written.append(number & 0x7F | 0x80)
        number >>= 7
    written.append(number)
    return bytes(written)


def read_varint(data: bytes | bytearray) -> tuple[int, int] | None:
    """The number at the beginning of `data`, and its length. None if it does not end in `data`."""
    number = 0
    for index, byte in enumerate(data[:VARINT_BYTES_MAX]):
        number |= (byte & 0x7F) << (7 * index)
        if byte < 0x80:
            return number, index + 1
    return None

"""Reads the integers of variable length in Bitcoin's files, many at once.

`Data` holds the bytes. All functions take an array with the positions of the integers, int64, shape
(n,). The formats are those of Bitcoin Core: `serialize.h` (CompactSize, VARINT) and
`compressor.cpp` (amounts).
"""

from typing import Final, TypeAlias

import numpy as np
from numpy.typing import NDArray

from p2p_aios.errors import Invalid

Ints: TypeAlias = NDArray[np.int64]
Words: TypeAlias = NDArray[np.uint64]
PADDING_BYTES: Final = 128
"""Zero bytes behind the data, so that reads near its end stay inside."""
SATOSHIS_MAX: Final = 21_000_000 * 10**8
_ONE: Final = np.uint64(1)
_LOW_BITS: Final = np.uint64(0x7F7F7F7F7F7F7F7F)
_HIGH_BITS: Final = np.uint64(0x8080808080808080)
_COMPACT_WIDTH: Final = np.full(256, 1, np.int64)
_COMPACT_WIDTH[253:] = (3, 5, 9)
_COMPACT_MASK: Final = np.zeros(256, np.uint64)
_COMPACT_MASK[253:] = (0xFFFF, 0xFFFFFFFF, 0x7FFFFFFFFFFFFF)
_VARINT_OFFSET: Final = np.cumsum([0, 0, *(1 << 7 * count for count in range(1, 8))])
"""What the continuation bits add to a VARINT, by its length."""
_POWERS: Final = 10 ** np.arange(10, dtype=np.int64)


class Data:
    """Bytes that can be read at many positions at once."""

    __slots__ = ("octets", "size", "words")

    def __init__(self, *parts: bytes) -> None:
        self.size = sum(map(len, parts))
        self.octets = np.zeros(self.size + PADDING_BYTES, np.uint8)
        at = 0
        for part in parts:
            self.octets[at : at + len(part)] = np.frombuffer(part, np.uint8)
            at += len(part)
        shape = (self.size + PADDING_BYTES - 7,)
        self.words: Words = np.ndarray(shape, "<u8", self.octets.data, strides=(1,))
        """The eight bytes from each position on, as a little-endian integer."""

    def cut(self, start: int, length: int) -> bytes:
        return self.octets[start : start + length].tobytes()


def read_compact(data: Data, at: Ints) -> tuple[Ints, Ints]:
    """CompactSize: value and length in bytes. Values of 2^55 and more are cut off."""
    first = data.octets[at].astype(np.int64)
    if not (is_long := first > 252).any():
        return first, np.ones_like(first)
    where = np.flatnonzero(is_long)
    first[where] = (data.words[at[where] + 1] & _COMPACT_MASK[first[where]]).astype(np.int64)
    return first, np.where(is_long, _COMPACT_WIDTH[data.octets[at]], 1)


def compact_at(data: bytes, at: int) -> tuple[int, int]:
    """As `read_compact`, for one integer."""
    width = {253: 2, 254: 4, 255: 8}.get(data[at], 0)
    long = int.from_bytes(data[at + 1 : at + 1 + width], "little")
    return long if width else data[at], 1 + width


def skip_varint(data: Data, at: Ints) -> Ints:
    """Position behind the VARINT. It is wrong if this has more than eight bytes."""
    last = ~data.words[at] & _HIGH_BITS
    return at + _length(last)


def _length(last: Words) -> Ints:
    """Length of a VARINT. last: the highest bit of each byte that may be its last one."""
    return np.asarray(np.bitwise_count(last ^ (last - _ONE)) >> 3, np.int64)


def read_varint(data: Data, at: Ints) -> Ints:
    """Value of the VARINT. All valid amounts and heights fit.

    Raises Invalid(`bitcoin_data_damaged`) if it has more than eight bytes.
    """
    word = data.words[at]
    last = ~word & _HIGH_BITS
    if not last.all():
        raise Invalid("bitcoin_data_damaged", "bitcoin data contains an impossible number")
    length = _length(last)
    # The first byte is the most significant. Move it to the top, and drop what follows the last.
    packed = (word.byteswap() >> (64 - 8 * length).astype(np.uint64)) & _LOW_BITS
    # Each byte holds seven bits: close the gaps between bytes, then pairs, then halves.
    for shift, mask in ((1, 0x007F007F007F007F), (2, 0x00003FFF00003FFF), (4, 0x0FFFFFFF)):
        low = packed & np.uint64(mask)
        packed = low | ((packed ^ low) >> np.uint64(shift))
    value: Ints = packed.astype(np.int64) + _VARINT_OFFSET[length]
    return value


def expand_amounts(packed: Ints) -> Ints:
    """Satoshis from compressed amounts. Raises Invalid(`bitcoin_data_damaged`)."""
    rest, exponent = np.divmod(packed - 1, 10)
    tens, digit = np.divmod(rest, 9)
    amount = np.where(exponent < 9, tens * 10 + digit + 1, rest + 1)
    if (amount > (SATOSHIS_MAX // _POWERS)[exponent]).any():
        raise Invalid("bitcoin_data_damaged", "bitcoin data contains an impossible amount")
    return np.where(packed == 0, 0, amount * _POWERS[exponent])

"""The sums in a trie (paper §2.3.1): in its records, and in the links between its nodes.

They are read from the encoded bytes, because an update of thousands of records adds up the links of
thousands of nodes. A sum has 16 bytes (unsigned, big-endian).
"""

from collections.abc import Iterable, Iterator
from functools import cache
from struct import Struct
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.trie.nodes import HASH_BYTES

SUM_BYTES: Final = 16
_ITEM_HEAD: Final = bytes((0x40 + SUM_BYTES,))
"""CBOR head of a byte string with 16 bytes."""
_ITEM_BYTES: Final = 1 + SUM_BYTES
_ARRAY_HEAD: Final = 0x80
_ARRAY_ITEMS_MAX: Final = 23
"""Longest array whose length is in its head."""


def record_sums(value: bytes, count: int) -> bytes:
    """The sums of a record: the first `count` items of its CBOR array.

    Raises Invalid(`leaf_unweighed`).
    """
    layout = _record_layout(count)
    heads = value[1 : layout.size : _ITEM_BYTES] if len(value) >= layout.size else b""
    if heads != _ITEM_HEAD * count or not count <= value[0] - _ARRAY_HEAD <= _ARRAY_ITEMS_MAX:
        raise Invalid("leaf_unweighed", f"a record does not begin with {count} sums of 16 bytes")
    return b"".join(layout.unpack_from(value))


@cache
def _record_layout(count: int) -> Struct:
    """After the head of the array, each sum follows its own head."""
    return Struct("x" + f"x{SUM_BYTES}s" * count)


def add_links(encoded: bytes, at: int, children: int, count: int) -> bytes:
    """The sums of `children` links, which begin at `at`. Raises Invalid(`sum_overflow`)."""
    words = _layout(children, count).unpack_from(encoded, at)
    step, packed = 2 * count, b""
    for first in range(0, step, 2):
        packed += _pack_sum((sum(words[first::step]) << 64) + sum(words[first + 1 :: step]))
    return packed


def each_sum(encoded: bytes, at: int, children: int, count: int, which: int) -> Iterator[int]:
    """Sum number `which` of each of these links."""
    words = _layout(children, count).unpack_from(encoded, at)
    high, low = words[2 * which :: 2 * count], words[2 * which + 1 :: 2 * count]
    return (left << 64 | right for left, right in zip(high, low, strict=True))


@cache
def _layout(children: int, count: int) -> Struct:
    """Each sum is read as two integers, because `struct` has none with 16 bytes."""
    return Struct(">" + f"{HASH_BYTES}x{2 * count}Q" * children)


def pack_sums(sums: Iterable[int]) -> bytes:
    """Raises Invalid(`sum_overflow`)."""
    return b"".join(map(_pack_sum, sums))


def _pack_sum(total: int) -> bytes:
    try:
        return total.to_bytes(SUM_BYTES, "big")
    except OverflowError:
        raise Invalid("sum_overflow", "a sum has more than 128 bits") from None


def unpack_sums(packed: bytes) -> tuple[int, ...]:
    """Inverse of `pack_sums`."""
    ends = range(0, len(packed), SUM_BYTES)
    return tuple([int.from_bytes(packed[at : at + SUM_BYTES], "big") for at in ends])

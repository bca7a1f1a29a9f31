"""A vector of integers of any widths as one large integer, so that one addition adds all of them.

The sum modulo 2^(8 × bytes) shows the totals and nothing else. Limbs that are added one by one
would also show their carries, such as the number of sites with a negative value.
"""

from collections.abc import Sequence
from itertools import islice

from p2p_aios.errors import Invalid, invariant

SumLayout = tuple[tuple[int, int], ...]
"""Runs of values: how many, and the bits of each, a multiple of 8. A site's values need 7 bits
fewer, to leave room for the sign and for 64 sites."""


def layout_values(layout: SumLayout) -> int:
    return sum(count for count, _ in layout)


def layout_bytes(layout: SumLayout) -> int:
    return sum(count * bits for count, bits in layout) // 8


def pack_vector(layout: SumLayout, values: Sequence[int]) -> int:
    """Raises Invalid(`study_overflow`)."""
    invariant(len(values) == layout_values(layout), "a vector fits its layout")
    rest, parts = map(int, values), list[bytes]()
    for count, bits in layout:
        run, half = list(islice(rest, count)), 1 << bits - 1
        if max(map(abs, run), default=0) >> bits - 7:
            raise Invalid("study_overflow", "a sum is too large; give its columns a larger unit")
        parts += ((value + half).to_bytes(bits // 8, "little") for value in run)
    return int.from_bytes(b"".join(parts), "little") - halves_of(layout)


def unpack_vector(layout: SumLayout, packed: int) -> list[int]:
    data, start, values = (
        ring_bytes(packed + halves_of(layout), layout_bytes(layout)),
        0,
        list[int](),
    )
    for count, bits in layout:
        size, half = bits // 8, 1 << bits - 1
        places = range(start, start := start + count * size, size)
        values += (int.from_bytes(data[at : at + size], "little") - half for at in places)
    return values


def ring_bytes(packed: int, size: int) -> bytes:
    return (packed & (1 << 8 * size) - 1).to_bytes(size, "little")


def halves_of(layout: SumLayout) -> int:
    runs = ((bytes(bits // 8 - 1) + b"\x80") * count for count, bits in layout)
    return int.from_bytes(b"".join(runs), "little")

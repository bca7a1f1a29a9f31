"""A vector of integers of any widths as one large integer, so that one addition adds all of them.

The sum modulo 2^(8 × bytes) shows the totals and nothing else. Limbs that are added one by one
would also show their carries, such as the number of sites with a negative value.
"""

from collections.abc import Iterable, Sequence
from functools import lru_cache
from itertools import islice

import numpy as np

from p2p_aios.errors import Invalid, invariant

SumLayout = tuple[tuple[int, int], ...]
"""Runs of values: how many, and the bits of each, a multiple of 8. A site's values need 7 bits
fewer, to leave room for the sign and for 64 sites."""


def layout_values(layout: SumLayout) -> int:
    return sum(count for count, _ in layout)


def layout_bytes(layout: SumLayout) -> int:
    return sum(count * bits for count, bits in layout) // 8


def pack_vector(layout: SumLayout, values: Sequence[int]) -> bytes:
    """Little-endian, in two's complement. Raises Invalid(`study_overflow`)."""
    invariant(len(values) == layout_values(layout), "a vector fits its layout")
    rest, parts, borrows = map(int, values), [], False
    for count, bits in layout:
        for value in islice(rest, count):
            if value.bit_length() > bits - 7:
                why = "a sum is too large; give its columns a larger unit"
                raise Invalid("study_overflow", why)
            digit = value - borrows
            parts.append(digit.to_bytes(bits // 8, "little", signed=True))
            borrows = digit < 0
    return b"".join(parts)


def unpack_vector(layout: SumLayout, packed: bytes) -> list[int]:
    start, values, borrows = 0, [], False
    for count, bits in layout:
        size = bits // 8
        for at in range(start, start := start + count * size, size):
            digit = int.from_bytes(packed[at : at + size], "little", signed=True)
            values.append(digit + borrows)
            borrows = digit < 0
    return values


def add_vectors(size: int, terms: Iterable[tuple[bytes, bool]]) -> bytes:
    """The sum modulo 2^(8 × size). terms: each vector, and whether it is added or subtracted.

    Python's integers would take ten times as long, to convert the bytes.
    """
    total, carries = np.zeros((2, size // 8 + 1), "<u8")
    for vector, is_added in terms:
        words = np.frombuffer(vector[:size].ljust(total.nbytes, b"\0"), "<u8")
        if not is_added:
            words = ~words
            carries[:1] += 1
        total += words
        carries[1:] += (total < words)[:-1]
    total += carries
    # What is carried now passes through all words that have only ones.
    sources = np.maximum.accumulate(np.arange(len(total)) * (~total != 0))
    total[1:] += (total < carries)[sources[:-1]]
    return bytes(total.view(np.uint8)[:size])


@lru_cache(8)
def halves_of(layout: SumLayout) -> int:
    runs = ((bytes(bits // 8 - 1) + b"\x80") * count for count, bits in layout)
    return int.from_bytes(b"".join(runs), "little")

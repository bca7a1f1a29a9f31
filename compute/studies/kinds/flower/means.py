"""Weighted means of arrays whose values may have any scale, in two steps of masked sums.

Masks need integers. The smallest arrays, where statistics of very different sizes lie side by side,
get integers that are wide enough for every float32. That would be too dear for the others, so they
use block floating point: the first step finds a scale for each block, and the second adds the
changes in about four bytes each.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import accumulate, islice
from typing import Final

import numpy as np

from compute.exact.quantize import Float64s
from compute.flower.hosted.records import NamedArrays
from compute.studies.averaging import BLOCK_VALUES, ERROR_BITS
from compute.studies.ring import SumLayout
from compute.studies.training.summing import packed_layout, unpack_array

EXACT_VALUES_MAX: Final = 4096
"""Of all arrays together whose means are exact."""
BLOCKS_BYTES_MAX: Final = 60 << 20
FLAG_BITS: Final = 16
_VALUE_POINT: Final = 192
WIDE_BITS: Final = 448
"""Holds a value times a share of up to 2^48, both in fixed point."""
_LOST_MIN: Final = 2
"""Among millions of ordinary weights, a single one is next to zero by chance."""


@dataclass(frozen=True, slots=True)
class ArrayBlock:
    """Consecutive values of one array."""

    name: str
    start: int
    count: int
    is_exact: bool

    def read(self, arrays: NamedArrays) -> Float64s:
        """Take its values, with 0 in place of those that are not finite."""
        values = arrays[self.name].reshape(-1)[self.start : self.start + self.count]
        return np.where(np.isfinite(values), values, 0).astype(np.float64)


@dataclass(frozen=True, slots=True)
class BlockCode:
    """How the sites turn a block into integers in one round."""

    block: ArrayBlock
    shares: int
    """Of all sites, in fixed point."""
    bits: int = WIDE_BITS
    shift: int = 0
    """A site sends its part of the mean × 2^shift."""
    sends_changes: bool = False

    @property
    def layout(self) -> SumLayout:
        """How many values are lost by rounding, up to `_LOST_MIN`; then the values."""
        return ((1, FLAG_BITS), *(self._run if self.block.is_exact else packed_layout(self._run)))

    def decode(self, old: NamedArrays, totals: Iterator[int]) -> tuple[Float64s, bool]:
        """Take the mean from the next totals, and whether rounding has lost values."""
        has_lost = next(totals) >= _LOST_MIN
        if self.block.is_exact:
            divisor, sums = self.shares << _VALUE_POINT, islice(totals, self.block.count)
            return np.array([total / divisor for total in sums]), has_lost
        mean = np.ldexp(unpack_array(self._run, [next(totals)]), -self.shift)
        return (mean + self.block.read(old) if self.sends_changes else mean), has_lost

    @property
    def _run(self) -> SumLayout:
        return ((self.block.count, self.bits),)


def split_blocks(arrays: NamedArrays) -> list[ArrayBlock]:
    names = sorted(arrays, key=lambda name: arrays[name].size)
    sizes = [arrays[name].size for name in names]
    return [
        ArrayBlock(name, start, min(BLOCK_VALUES, size - start), so_far <= EXACT_VALUES_MAX)
        for name, size, so_far in zip(names, sizes, accumulate(sizes), strict=True)
        for start in range(0, size, BLOCK_VALUES)
    ]


def choose_codes(
    sizes: Mapping[ArrayBlock, Sequence[int]], shares: int, sites: int
) -> Iterator[BlockCode]:
    """Choose the scale of each block, from the totals of the first step.

    sizes: bounds of the sites' weighted values, and of their weighted changes.
    """
    bytes_max = min(8, BLOCKS_BYTES_MAX // max(1, sum(block.count for block in sizes)))
    for block, (of_values, of_changes) in sizes.items():
        if block.is_exact:
            yield BlockCode(block, shares)
            continue
        # A variance that falls from 1 to 1e-9 would drown in its change.
        size = min(of_values, of_changes)
        exponent = (size // shares).bit_length() - _VALUE_POINT  # The mean is below 2^exponent.
        # Two more bits hold the sign, and the half unit by which each site rounds.
        wanted = max(0, exponent) + ERROR_BITS + (sites - 1).bit_length() + 2
        bits = 8 * min(-(-wanted // 8), bytes_max) if size else 8
        shift = bits - 2 - exponent
        yield BlockCode(block, shares, bits, shift, size == of_changes)

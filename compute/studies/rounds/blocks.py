"""How the values of arrays become integers, whose sum gives their weighted mean.

The smallest arrays, where statistics of very different sizes lie side by side, get integers that
are wide enough for every float32. The others use block floating point: the survey finds a scale
for each block, and a value then takes one lane of 32 bits, or two if its change is large.
Both are finer than the values, so `dither` hides their grid.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import accumulate
from typing import Final

import numpy as np

from compute.exact.quantize import Float64s, Int32s
from compute.flower.array_files import ArrayFile, ArrayForm
from compute.privacy.discrete import RandomBytes
from compute.studies.rounds.dither import draw_below, draw_offsets, plan_disguise
from compute.studies.rounds.grids import Grid

BLOCK_VALUES: Final = 1 << 16
ERROR_BITS: Final = 24
"""The lanes move a mean by at most 2^-24, as far as two of them allow."""
EXACT_VALUES_MAX: Final = 4096
"""Of all arrays together whose means are exact."""
MAGNITUDE_MAX: Final = 2.0**128
"""Just beyond the largest float32."""
FLAG_BITS: Final = 16
WIDE_BITS: Final = 448
"""Holds a value times a share of up to 2^48, both in fixed point."""
LOST_MIN: Final = 2
"""Among millions of ordinary weights, a single one is next to zero by chance."""
_SHRINKING: Final = 16
_SHARE_POINT: Final = 64
_VALUE_POINT: Final = 192
_LANE_BITS: Final = 32
_LOW_BITS: Final = 24
"""Of the second lane. The rest is room for the carries of 64 sites."""


@dataclass(frozen=True, slots=True)
class ArrayBlock:
    """Consecutive values of one array."""

    name: str
    start: int
    count: int
    is_exact: bool

    def read(self, file: ArrayFile) -> Float64s:
        return file.read(self.name, self.start, self.count).astype(np.float64)


@dataclass(frozen=True, slots=True)
class BlockScale:
    """How the sites turn a block into integers in one round."""

    block: ArrayBlock
    shares: int
    """Of all sites, in fixed point."""
    error: float
    """The most by which these integers move the mean, beside what `dither` does."""
    lanes: int = 0
    """For each value. An exact block has none, and is added as a vector of wide integers."""
    shift: int = 0
    """A site sends its part of the mean × 2^shift."""
    sends_changes: bool = False

    def count_lost(self, old: Float64s, new: Float64s) -> int:
        """Count the values that are smaller than the error, up to `LOST_MIN`."""
        small = np.flatnonzero(np.abs(new) <= self.error)
        is_lost = new[small] != 0
        if self.sends_changes:
            is_lost &= new[small] != old[small]
        return min(int(is_lost.sum()), LOST_MIN)

    def to_wide(
        self, old: Float64s, new: Float64s, share: float, grid: Grid, chance: RandomBytes
    ) -> list[int]:
        """The dither reaches every integer, so that no term is a multiple of a share."""
        weight = fix_share(share)
        widths, rounded, parts = plan_disguise(grid, old, new, weight / self.shares)
        reaches = (_fix_value(width) * weight for width in widths)
        terms = [
            _fix_value(value) * weight + draw_below(reach, chance) - reach // 2
            for value, reach in zip(new, reaches, strict=True)
        ]
        for place, part in zip(rounded, parts, strict=True):
            terms[place] = _fix_value(old[place]) * weight + _fix_value(part) * self.shares
        return terms

    def to_lanes(
        self, old: Float64s, new: Float64s, share: float, grid: Grid, chance: RandomBytes
    ) -> Int32s:
        part = fix_share(share) / self.shares
        widths, rounded, parts = plan_disguise(grid, old, new, part)
        units = draw_offsets(widths, chance)
        units += new - old if self.sends_changes else new
        units *= part
        units[rounded] = parts if self.sends_changes else parts + old[rounded] * part
        units *= math.ldexp(1, self.shift)
        np.rint(units, out=units)
        if self.lanes == 1:
            return units.astype(np.int32)
        high = np.rint(units / (1 << _LOW_BITS))
        return np.concatenate([high, units - high * (1 << _LOW_BITS)]).astype(np.int32)

    def from_lanes(self, old: Float64s, total: Int32s) -> Float64s:
        units = total[: self.block.count].astype(np.float64)
        if self.lanes == 2:
            units = units * (1 << _LOW_BITS) + total[self.block.count :]
        mean = units * math.ldexp(1, -self.shift)
        return mean + old if self.sends_changes else mean

    def from_wide(self, total: Sequence[int]) -> Float64s:
        return np.array([value / (self.shares << _VALUE_POINT) for value in total])


def _fix_value(value: float) -> int:
    return round(math.ldexp(value, _VALUE_POINT))


def fix_share(share: float) -> int:
    """Turn a site's weight in the mean into fixed point."""
    return math.ceil(math.ldexp(share, _SHARE_POINT))


def bound_size(size: float, share: float, chance: RandomBytes) -> int:
    """Bound a site's largest weighted value or change, by a secret factor from 1 to 2.

    The size itself would show a single value, and a sum of powers of two each site's power.
    """
    weighted = math.ceil(math.ldexp(size, _VALUE_POINT)) * fix_share(share)
    return weighted + draw_below(weighted, chance)


def zero_infinite(values: Float64s) -> Float64s:
    """Put 0 in place of the values that are not finite."""
    is_finite = np.isfinite(values)
    return values if is_finite.all() else np.where(is_finite, values, 0)


def split_blocks(forms: Mapping[str, ArrayForm]) -> list[ArrayBlock]:
    names = sorted(forms, key=lambda name: forms[name].size)
    sizes = [forms[name].size for name in names]
    return [
        ArrayBlock(name, start, min(BLOCK_VALUES, size - start), so_far <= EXACT_VALUES_MAX)
        for name, size, so_far in zip(names, sizes, accumulate(sizes), strict=True)
        for start in range(0, size, BLOCK_VALUES)
    ]


def choose_scales(
    sizes: Mapping[ArrayBlock, Sequence[int]], shares: int, sites: int
) -> Iterator[BlockScale]:
    """sizes: the totals of `bound_size`, for values and for changes. shares: of `fix_share`."""
    for block, (of_values, of_changes) in sizes.items():
        if block.is_exact:
            yield BlockScale(block, shares, math.ldexp(1, -_VALUE_POINT - 1))
            continue
        # A variance that falls from 1 to 1e-9 would drown in its change. Otherwise changes are
        # sent, because the rounding errors of known values would tell a site's share.
        size = of_values if _SHRINKING * of_values < of_changes else of_changes
        exponent = (size // shares).bit_length() - _VALUE_POINT  # The mean is below 2^exponent.
        # Two more bits hold the sign, and the half unit by which each site rounds.
        wanted = max(0, exponent) + ERROR_BITS + (sites - 1).bit_length() + 2
        lanes = 1 if wanted <= _LANE_BITS else 2
        shift = _LANE_BITS + _LOW_BITS * (lanes - 1) - 2 - exponent
        error = math.ldexp(sites, -shift - 1)
        yield BlockScale(block, shares, error, lanes, shift, size == of_changes)

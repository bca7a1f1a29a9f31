"""Hides the grid of a site's values, so that a weighted total cannot be split.

Values lie on a grid, that of their type, and shares are whole numbers. So an exact total of two
sites is nA·a + nB·b, which modulo nA + nB gives a - b, and then both. A site has two remedies:

- It *dithers*: it moves a changed value to a secret, uniform place among the numbers that round to
  it. That moves a mean by less than half a step, however many sites there are. So a value on which
  all sites agree rounds back to itself, and no change of a single step is lost, as float16 and
  integers need. But many rounds that repeat a small change average the dither away.
- So it *rounds* its part of the mean to the grid where a float32 or float64 has changed little.
  That needs no secret and shows the same in every round, but costs half a step for each site. Its
  share is rounded first: where a partner knows the change, the errors would tell the exact share.

The secret is the hash of the site's arrays and share. So the same training gives the same bits, in
a trial and at real sites, and a repeated upload shows nothing new. A partner who can guess all
these values can confirm that guess.
"""

import hashlib
import math
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from compute.exact.quantize import Float64s
from compute.flower.array_files import ArrayFile
from compute.privacy.discrete import RandomBytes, secret_stream
from compute.studies.rounds.grids import FLOATS, Grid, find_grids

_PIECE_VALUES: Final = 1 << 16
_SAMPLE_VALUES: Final = 4096
"""About so many values of an array show its grid."""
_WIDTH: Final = 1 - 2.0**-16
"""Of the dither, in steps. The rest is room for the rounding of the lanes."""
_ROUNDED_STEPS: Final = 512
"""The dither's error falls to a hundredth of a step in 2,000 rounds, which tells little of more."""
_PART_BITS: Final = 6
"""Of a share by which changes are rounded. That moves the largest of them by 8 steps."""


class Dither:
    """The secret of a site's reply, and the grid of each of its arrays."""

    def __init__(self, file: ArrayFile, share: float, step_min: float = 0) -> None:
        """step_min: of weights in fixed point. Raises OSError."""
        digest, samples = hashlib.sha256(float(share).hex().encode()), {}
        for name, form in file.forms.items():
            parts, stride = [np.zeros(0, form.kind)], form.size // _SAMPLE_VALUES | 1
            for start in range(0, form.size, _PIECE_VALUES):
                digest.update(
                    piece := file.read(name, start, min(_PIECE_VALUES, form.size - start))
                )
                parts.append(piece[::stride].copy())
            samples[name] = np.concatenate(parts)
        self._secret = digest.digest()
        fixed = FLOATS["f8"]._replace(step_min=step_min)
        self.grids = dict.fromkeys(samples, fixed) if step_min else find_grids(samples)

    def open_stream(self, purpose: str) -> RandomBytes:
        return secret_stream(hashlib.sha256(self._secret + purpose.encode()).digest())


class Disguise(NamedTuple):
    """What a site does to each value of a block. One that it has left alone stays exact."""

    widths: Float64s
    """Of the dither, or 0."""
    rounded: NDArray[np.intp]
    """The places of the values that are rounded instead."""
    parts: Float64s
    """The site's part of the mean change at these places."""


def count_rounded_steps(grid: Grid) -> float:
    """The largest change that is rounded. On a coarse grid, that is only the error of a cast."""
    return _ROUNDED_STEPS if grid.is_fine else 0.5


def plan_disguise(grid: Grid, old: Float64s, new: Float64s, part: float) -> Disguise:
    """part: the site's share over that of all sites."""
    steps, changes = grid.find_steps(new), new - old
    rounded = np.flatnonzero(np.abs(changes) <= steps * count_rounded_steps(grid))
    mantissa, exponent = math.frexp(part)
    rough_part = math.ldexp(round(math.ldexp(mantissa, _PART_BITS)), exponent - _PART_BITS)
    parts = np.rint(changes[rounded] / steps[rounded] * rough_part) * steps[rounded]
    widths = steps * _WIDTH
    widths[rounded] = 0
    return Disguise(widths, rounded, parts)


def draw_offsets(widths: Float64s, chance: RandomBytes) -> Float64s:
    """Uniform about zero, and finer than any lane."""
    offsets = np.frombuffer(chance(4 * len(widths)), "<i4").astype(np.float64)
    offsets *= 2.0**-32
    offsets *= widths
    return offsets


def draw_below(bound: int, chance: RandomBytes) -> int:
    """Uniform from zero, which is also what a bound of zero gives."""
    size = bound.bit_length() // 8 + 8
    return bound * int.from_bytes(chance(size)) >> 8 * size

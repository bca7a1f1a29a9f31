"""Hides the grid of a site's values, so that a weighted total cannot be split.

Values lie on a grid, that of their type, and shares are whole numbers. So an exact total of two
sites is nA·a + nB·b, which modulo nA + nB gives a - b, and then both. A site has two remedies:

- It *dithers*: it moves a changed value to a secret, uniform place among the numbers that round to
  it. That moves a mean by less than half a step, however many sites there are. So a value on which
  all sites agree rounds back to itself, and no change of a single step is lost, as float16 and
  integers need. But many rounds that repeat a small change average the dither away.
- So it *rounds* its part of the mean to the grid where a float32 or float64 has changed little.
  That needs no secret and shows the same in every round, but costs half a step for each site.

The secret is the hash of the site's whole reply. So the same training gives the same bits, in a
trial and at real sites, and a repeated upload shows nothing new. A partner who can guess the
whole reply can confirm that guess.
"""

import hashlib
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from compute.exact.quantize import Float64s
from compute.flower.array_files import ArrayFile
from compute.privacy.discrete import RandomBytes, secret_stream

_PIECE_VALUES: Final = 1 << 16
_EXPONENT_MASK: Final = np.uint64(0x7FF << 52)
_JUST_BELOW_ONE: Final = 1 - 2.0**-53
_WIDTH: Final = 1 - 2.0**-16
"""Of the dither, in steps. The rest is room for the rounding of the lanes."""
_ROUNDED_STEPS: Final = 4096
"""The dither's error falls to a hundredth of a step in 2,000 rounds, which tells little of more."""
_EXPONENTS_MIN: Final = 4
"""Whole numbers end at the last bit of a narrow float in one binade, and its own values in all."""


class Grid(NamedTuple):
    """The numbers that a type can hold."""

    mantissa_bits: int
    step_min: float

    @property
    def is_fine(self) -> bool:
        """Whether a mean can be off by some steps without harm."""
        return self.mantissa_bits >= FLOATS["f4"].mantissa_bits and self != WHOLE

    @property
    def undithered_steps(self) -> float:
        """The largest change that gets no dither. No value moves by more than so many steps."""
        return _ROUNDED_STEPS if self.is_fine else 0.5

    def find_steps(self, values: Float64s) -> Float64s:
        """The distance from each value to its neighbour towards zero."""
        below = values * _JUST_BELOW_ONE
        exponents = below.view(np.uint64)
        exponents &= _EXPONENT_MASK
        below *= 2.0**-self.mantissa_bits
        return np.maximum(below, self.step_min, out=below)


WHOLE: Final = Grid(52, 1.0)
FLOATS: Final = {
    "bfloat16": Grid(7, 2.0**-133),
    "f2": Grid(10, 2.0**-24),
    "f4": Grid(23, 2.0**-149),
    "f8": Grid(52, 2.0**-1074),
}


class Dither:
    """The secret of a site's reply, and the grid of each of its arrays."""

    def __init__(self, file: ArrayFile, context: bytes, step_min: float = 0) -> None:
        """context: the rest of the reply. step_min: of weights in fixed point. Raises OSError."""
        digest, narrow = hashlib.sha256(context), dict[str, tuple[Grid, int]]()
        for name, form in file.forms.items():
            used = 0
            for piece in _read_pieces(file, name):
                digest.update(piece)
                used |= int(np.bitwise_or.reduce(piece.view(f"<u{piece.itemsize}")))
            if form.kind in ("f4", "f8") and (found := _find_narrower(file, name, used)):
                narrow[name] = found
        proven = {grid for grid, exponents in narrow.values() if exponents >= _EXPONENTS_MIN}
        self._secret, self.grids = digest.digest(), dict[str, Grid]()
        """NumPy has no bfloat16, so an array may have a coarser grid than its type."""
        for name, form in file.forms.items():
            grid = FLOATS.get(form.kind, WHOLE)
            narrower, exponents = narrow.get(name, (grid, 0))
            if narrower in proven and exponents > 1:  # Its values may have been scaled.
                grid = narrower._replace(step_min=grid.step_min)
            self.grids[name] = grid._replace(step_min=max(grid.step_min, step_min))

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


def plan_disguise(grid: Grid, old: Float64s, new: Float64s, part: float) -> Disguise:
    """part: the site's share over that of all sites."""
    steps, sizes = grid.find_steps(new), new - old
    np.abs(sizes, out=sizes)
    sizes *= 1 / grid.undithered_steps
    places = np.flatnonzero(sizes <= steps)
    rounded = places[: len(places) if grid.is_fine else 0]
    changes, quanta = new[rounded] - old[rounded], steps[rounded]
    steps[places] = 0
    steps *= _WIDTH
    return Disguise(steps, rounded, np.rint(changes / quanta * part) * quanta)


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


def _find_narrower(file: ArrayFile, name: str, used: int) -> tuple[Grid, int] | None:
    """A narrower float that holds an array, and how many exponents need its last bit, if any do.

    used: the bits that some value of the array has.
    """
    bits = FLOATS[file.forms[name].kind].mantissa_bits
    for grid in FLOATS.values():
        last = 1 << max(0, bits - grid.mantissa_bits)
        if last > 1 and used % (2 * last) == last:
            exponents = set[int]()
            for piece in _read_pieces(file, name):
                words = piece.view(f"<u{piece.itemsize}")
                exponents.update(np.unique(np.frexp(piece[words & last > 0])[1]).tolist())
                if len(exponents) >= _EXPONENTS_MIN:
                    break
            return grid, len(exponents)
    return None


def _read_pieces(file: ArrayFile, name: str) -> Iterator[NDArray[Any]]:
    size = file.forms[name].size
    for start in range(0, size, _PIECE_VALUES):
        yield file.read(name, start, min(_PIECE_VALUES, size - start))

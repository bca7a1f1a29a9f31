"""Finds the grid on which a site's values lie, which may be coarser than that of their type.

NumPy has no bfloat16, and apps also return float16 weights as float32. Only the values show that.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from compute.exact.quantize import Float64s

_EXPONENT_MASK: Final = np.uint64(0x7FF << 52)
_JUST_BELOW_ONE: Final = 1 - 2.0**-53
_ROUND_STEP: Final = 1 / 16
"""Multiples of this are counts or rounded figures, which must not be taken for a narrow float."""
_HELD_SHARE: Final = 1 / 3
"""Of an array that is in a narrow float. bfloat16 holds an eighth of all float16 values."""
_PROVING_VALUES: Final = 16
"""So many distinct values of a reply must need the last bit of a narrow float."""


class Grid(NamedTuple):
    """The numbers that a type can hold."""

    mantissa_bits: int
    step_min: float
    is_fine: bool = False
    """Whether a mean can be off by some steps without harm."""
    others: "Grid | None" = None
    """The grid of those values of the array that have more bits."""

    def find_steps(self, values: Float64s) -> Float64s:
        """The distance from each value to its neighbour towards zero."""
        below = values * _JUST_BELOW_ONE
        exponents = below.view(np.uint64)
        exponents &= _EXPONENT_MASK
        below *= 2.0**-self.mantissa_bits
        steps = np.maximum(below, self.step_min, out=below)
        if self.others is None or (is_held := _fit_into(values, self.mantissa_bits)).all():
            return steps
        return np.where(is_held, steps, self.others.find_steps(values))

    def bound_step(self, largest: float) -> float:
        """The widest step among values up to this size."""
        return max(largest * 2.0**-self.mantissa_bits, self.step_min)


WHOLE: Final = Grid(52, 1.0)
FLOATS: Final = {
    "bfloat16": Grid(7, 2.0**-133),
    "f2": Grid(10, 2.0**-24),
    "f4": Grid(23, 2.0**-149, is_fine=True),
    "f8": Grid(52, 2.0**-1074, is_fine=True),
}


def find_grids(samples: Mapping[str, NDArray[Any]]) -> dict[str, Grid]:
    """samples: some values of each array of a reply, in its type."""
    grids = {name: FLOATS.get(sample.dtype.str[1:], WHOLE) for name, sample in samples.items()}
    wide = {name: _keep_telling(samples[name]) for name in grids if grids[name].is_fine}
    fitting = {name: [*_list_narrower(values, grids[name])] for name, values in wide.items()}
    proven = []
    for narrow in FLOATS.values():
        members = (wide[name] for name in wide if fitting[name][:1] == [narrow])
        values, bits = np.concatenate([[], *members]), narrow.mantissa_bits
        needs_last_bit = _fit_into(values, bits) & ~_fit_into(values, bits - 1)
        if len(np.unique(values[needs_last_bit])) >= _PROVING_VALUES:
            proven.append(narrow)
    for name, values in wide.items():
        if narrower := [narrow for narrow in fitting[name] if narrow in proven]:
            # The values may have been scaled, to below the smallest step of their type.
            steps = (grid.step_min for grid in (*narrower, grids[name]))
            step_min = max(step for step in steps if not _has_remainder(values, step))
            grids[name] = narrower[0]._replace(step_min=step_min, others=grids[name])
    return grids


def _keep_telling(sample: NDArray[Any]) -> Float64s:
    """Leave out what every float holds. Nothing is left of round numbers."""
    values: Float64s = sample[np.isfinite(sample) & (sample != 0)].astype(np.float64)
    return values if _has_remainder(values, _ROUND_STEP) else values[:0]


def _list_narrower(values: Float64s, own: Grid) -> Iterator[Grid]:
    """List the floats that hold many of these values, the narrowest first."""
    for narrow in FLOATS.values():
        bits = narrow.mantissa_bits
        if bits < own.mantissa_bits and _fit_into(values, bits).sum() > _HELD_SHARE * len(values):
            yield narrow


def _has_remainder(values: Float64s, step: float) -> bool:
    return bool(np.fmod(values, step).any())


def _fit_into(values: Float64s, mantissa_bits: int) -> NDArray[np.bool_]:
    lower_bits = values.view(np.uint64) & np.uint64((1 << 52 - mantissa_bits) - 1)
    return np.logical_not(lower_bits)

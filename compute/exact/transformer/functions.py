"""exp, log, sine and the activations, without the C library, whose last bits differ.

The series are slow. Where a function is needed for every value of a pass, a table stands for it.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

import numpy as np

from compute.exact.quantize import Float64s
from compute.exact.transformer.architecture import TABLE_BITS, Rope

STEPS: Final = 4096
"""Entries of a table for each unit."""
_LN2: Final = 0.6931471805599453
TWO_PI: Final = 6.283185307179586


class LookupTable(NamedTuple):
    """A function at the multiples of 1 / STEPS. Outside its range, it stays as at the end."""

    values: Float64s
    low: float
    high: float

    def at(self, x: Float64s) -> Float64s:
        """The nearest entry for each value."""
        place = np.clip(x, self.low, self.high)
        place *= STEPS
        place += 0.5 - self.low * STEPS
        return self.values.take(place.astype(np.intp), mode="clip")


def exp(x: Float64s) -> Float64s:
    twos = np.rint(x / _LN2)
    rest, total = x - twos * _LN2, np.ones_like(x)
    for n in range(16, 0, -1):
        total = 1 + total * rest / n
    return np.ldexp(total, twos.astype(np.int32))


def log(x: Float64s) -> Float64s:
    fraction, twos = np.frexp(x)
    z, total = (fraction - 1) / (fraction + 1), np.zeros_like(x)
    for n in range(35, 0, -2):
        total = 1 / n + total * z * z
    result: Float64s = 2 * z * total + twos * _LN2
    return result


def cos_sin(x: Float64s) -> tuple[Float64s, Float64s]:
    x = x - np.rint(x / TWO_PI) * TWO_PI
    cos, sin, square = np.ones_like(x), np.ones_like(x), x * x
    for n in range(30, 0, -2):
        cos, sin = 1 - cos * square / (n * (n - 1)), 1 - sin * square / (n * (n + 1))
    return cos, sin * x


def rope_speeds(rope: Rope, width: int) -> Float64s:
    """The angle by which each pair of so many rotated values turns from one token to the next."""
    speeds = exp(-log(np.array([rope.theta])) * np.arange(0, width, 2) / width)
    if rope.scaling == "llama3":
        turns = speeds * rope.original_context / TWO_PI
        kept = (turns - rope.low_frequency) / (rope.high_frequency - rope.low_frequency)
    else:
        kept = _keep_by_yarn(rope, width) if rope.scaling == "yarn" else np.zeros_like(speeds)
    kept = np.clip(kept, 0, 1)
    speeds = speeds * (kept + (1 - kept) / rope.factor)
    return speeds / np.array(rope.divisors) if rope.divisors else speeds


def _keep_by_yarn(rope: Rope, width: int) -> Float64s:
    """The share of each pair's speed that is not slowed. It falls evenly between two pairs."""
    turns = np.array([rope.high_frequency, rope.low_frequency])
    pairs = (
        width * log(rope.original_context / (turns * TWO_PI)) / (2 * log(np.array([rope.theta])))
    )
    first, last = max(np.floor(pairs[0]), 0), min(np.ceil(pairs[1]), width - 1)
    kept: Float64s = 1 - (np.arange(width // 2) - first) / (last - first or 0.001)
    return kept


def tabulate(function: Callable[[Float64s], Float64s], low: int, high: int) -> LookupTable:
    values = function(np.arange(low * STEPS, high * STEPS + 1) / STEPS)
    unit = 1 << TABLE_BITS
    return LookupTable(np.rint(values * unit) / unit, float(low), float(high))


EXP: Final = tabulate(exp, -25, 0)
"""Its first entry is 0, so that a token that cannot be seen weighs nothing."""

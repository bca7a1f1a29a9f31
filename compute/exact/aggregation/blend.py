"""What a rule returns: the aggregate, and how much of each update is in it.

In every coordinate k, each rule gives a weighted sum of the updates: Σ_i s_ik u_ik, with shares
s_ik >= 0 that sum to at most 1. The mean has the same share for all. Krum gives all to one update.
The median gives all to another update in each coordinate.

So the part of seat i is s_i u_i, for every rule. What no seat gave is the centre.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

import numpy as np

from compute.exact.quantize import Int32s, Int64s

SHARE_BITS: Final = 30
"""Fractional bits of a share. A share times an int32 stays below 2^62."""
SHARE_ONE: Final = 1 << SHARE_BITS


@dataclass(frozen=True, slots=True)
class Blend:
    """The result of a rule."""

    delta: Int32s
    """The aggregate: (d,), 24 fractional bits."""
    shares: Callable[[slice], Int64s]
    """Calculates the shares of all updates in these columns, rounded down: (n, columns), or (n, 1)
    if each update has the same share in all coordinates."""


def scale(updates: Int32s, shares: Int64s) -> Int32s:
    """shares · updates, rounded to nearest; shares: as `Blend.shares`."""
    scaled: Int64s = np.multiply(updates, shares, dtype=np.int64) + SHARE_ONE // 2
    return (scaled >> SHARE_BITS).astype(np.int32)


def divide_half_even(numerator: Int64s, divisor: int) -> Int64s:
    """numerator / divisor to the nearest integer, ties to even; |numerator| < 2^62, divisor > 0."""
    twice = 2 * numerator + divisor
    quotient = twice // (2 * divisor)
    # Without remainder, the number was in the middle and has been rounded up.
    is_tie = twice == quotient * (2 * divisor)
    result: Int64s = quotient - (is_tie & (quotient & 1).astype(bool))
    return result

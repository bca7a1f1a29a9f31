"""Weights of seats, and the share of them that a rule keeps.

Rules count weight, not heads: f hostile seats of n are assumed to hold the fraction f/n of the
weight. So nobody gains from dividing one identity into several. For exact fractions,
rules multiply all weights by n. These products are called masses. With equal weights, every rule
gives the result of its usual definition.
"""

from collections.abc import Sequence
from itertools import accumulate
from math import gcd
from typing import Final

WEIGHT_BITS: Final = 19
MASS_BITS: Final = 28
"""Masses are below 2^28, and so is their sum, for up to 256 seats."""


def fit_weights(weights: Sequence[int]) -> list[int]:
    """The same proportions in smaller integers: their sum is at most 2^19 + n, each is positive."""
    common = gcd(*weights)
    total = sum(weights) // common
    if total <= 1 << WEIGHT_BITS:
        return [weight // common for weight in weights]
    return [max(1, (weight // common << WEIGHT_BITS) // total) for weight in weights]


def keep_first(order: Sequence[int], masses: Sequence[int], limit: int) -> list[int]:
    """How much of each mass belongs to the first `limit` in this order. One may be kept in part."""
    kept = [0] * len(masses)
    for index in order:
        kept[index] = min(masses[index], limit)
        limit -= kept[index]
    return kept


def weighted_median(values: Sequence[int], weights: Sequence[int]) -> int:
    """The median. If it lies between two values, the lower one."""
    total = sum(weights)
    ordered = sorted(zip(values, weights, strict=True))
    passed = accumulate(weight for _, weight in ordered)
    return next(
        value for (value, _), each in zip(ordered, passed, strict=True) if 2 * each >= total
    )

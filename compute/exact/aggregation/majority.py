"""Keeps a seat with half of the weight or more from shutting out the others.

Every weighted median is the value of such a seat, so a robust rule would return its update alone.
Here the rule sees it with only the weight of the second heaviest seat. The rest of its weight goes
to its update directly, as in a weighted mean. So a small site counts, but not like a large one.

The other seats can now outvote it within the rule, also if they are one attacker. So their updates
are first clipped to a multiple of its length: their harm is bounded by their share of the weight.
"""

from collections.abc import Callable, Sequence
from typing import Final

import numpy as np

from compute.exact.aggregation.blend import SHARE_ONE, Blend
from compute.exact.aggregation.clipping import clip, norms_of
from compute.exact.aggregation.combination import mean
from compute.exact.quantize import Int32s, Int64s

LENGTH_RATIO_MAX: Final = 2
"""With 1, the others could never balance the majority, and training would end at its optimum."""


def find_majority(weights: Sequence[int]) -> int | None:
    """The seat that is heavier than each of the others, and at least as heavy as all of them."""
    *others, most = sorted(weights)
    return weights.index(most) if others and others[-1] < most >= sum(others) else None


def cap_majority(
    rule: Callable[[Int32s, Sequence[int]], Blend], updates: Int32s, weights: Sequence[int]
) -> Blend:
    """The result of a robust rule. Without a majority it is unchanged. updates: (n, d)."""
    if (seat := find_majority(weights)) is None:
        return rule(updates, weights)
    cap, total = sorted(weights)[-2], sum(weights)
    excess = weights[seat] - cap
    clipped = clip(updates, weights, LENGTH_RATIO_MAX * norms_of(updates[seat : seat + 1])[0])
    robust = clipped.blend(rule(clipped.rows, [min(weight, cap) for weight in weights]))

    def shares(columns: slice) -> Int64s:
        scaled = robust.shares(columns) * (total - excess) // total
        scaled[seat] += SHARE_ONE * excess // total
        return scaled

    joined = mean(np.stack([updates[seat], robust.delta]), [excess, total - excess])
    return Blend(joined.delta, shares)

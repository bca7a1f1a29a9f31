"""The weights for reweighing (Kamiran and Calders, 2012): w(g, y) = P(g) P(y) / P(g, y).

With them, the label no longer depends on the group. They come from the public test rows. So they
cost the contributors no privacy, and also suit one whose rows are all of one group.
"""

from typing import Final

import numpy as np

from compute.exact.quantize import Float64s, Int64s
from compute.exact.shard import Shard
from p2p_aios.errors import require
from p2p_aios.types.fairness import WEIGHT_MAX, FairnessTerms, GroupWeights, count_groups
from p2p_aios.units import FIXED_ONE

PRIOR_ROWS: Final = 10
"""Each group gets so many more rows, with the labels of all. So a few rows decide little."""
PASSES: Final = 20
DIGITS: Final = 4
"""Of a weight. So the same rows give the same task on every machine."""


def fit_weights(terms: FairnessTerms, shard: Shard, positive: int) -> tuple[GroupWeights, ...]:
    """One for each group. The weight of a row is the product for all its groups, so the columns
    are fitted in turn until they agree (iterative proportional fitting)."""
    groups = require(shard.groups, "the shard was made with sensitive columns")
    is_positive = (shard.labels == positive).astype(np.int64)
    table = weigh_groups(terms, groups, is_positive, np.ones_like(is_positive))
    scaled = np.rint(table * FIXED_ONE).astype(np.int64)
    return tuple(GroupWeights(*pair) for pair in scaled.tolist())


def weigh_groups(
    terms: FairnessTerms, groups: Int64s, is_positive: Int64s, rows: Int64s
) -> Float64s:
    """(groups, 2). rows: how many have each of these groups and labels."""
    shares = np.bincount(is_positive, rows, 2) / rows.sum()
    table = np.ones((count_groups(terms.columns), 2))
    for _ in range(PASSES if shares.all() else 0):
        for own in groups.T:
            others = (
                table[groups, is_positive[:, np.newaxis]].prod(axis=1) / table[own, is_positive]
            )
            sums = np.bincount(2 * own + is_positive, others * rows, table.size).reshape(-1, 2)
            cells = sums + PRIOR_ROWS * shares
            fitted = cells.sum(axis=1, keepdims=True) * shares / cells
            table[own] = np.clip(fitted, 1 / WEIGHT_MAX, WEIGHT_MAX)[own]
    return table.round(DIGITS)

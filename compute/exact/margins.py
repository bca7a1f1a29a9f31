"""The margins of boosted trees and linear models, from codes.

The values of models and codes may come from anybody. What is out of range is clamped.
"""

from dataclasses import dataclass, replace

import numpy as np

from compute.exact.quantize import FRACTION_BITS, INT32_MAX, Int32s, Int64s
from compute.exact.tabular import GAP, UNSPLIT, Forest, LinearModel, TableModel
from p2p_aios.errors import invariant


@dataclass(frozen=True, slots=True, eq=False)
class ForestRoutes:
    """The splits without special cases. Each reads a *lane*: a column whose gaps are filled."""

    lanes: Int32s
    """(lanes, 4): the column, what replaces `GAP`, and the lowest and the highest code."""
    first_number: int
    """The lanes before this one have categories."""
    reads: Int32s
    """As `Forest.splits`: the lane."""
    limits: Int32s
    """As `Forest.thresholds`, but a place in the sets counts bits."""


def margins_of(model: TableModel, codes: Int32s) -> Int64s:
    invariant(len(codes) == len(model.columns), "there is a code for each column")
    margins = np.repeat(model.bias.astype(np.int64)[:, None], codes.shape[1], axis=1)
    if isinstance(model, LinearModel):
        _add_terms(model, codes, margins)
    elif len(model.outputs):
        from compute.exact.walking import add_leaves  # Only trees need Numba.

        forest = clamp_forest(model)
        routes = find_routes(forest)
        splits = (routes.lanes, routes.first_number, routes.reads, routes.limits)
        add_leaves(forest, splits, codes, margins)
    return margins


def clamp_forest(forest: Forest) -> Forest:
    """With all places in range. An unknown column does not split, and the sets end with zeros."""
    sizes = np.array([column.categories for column in forest.columns] + [0])
    is_split = (forest.splits >= 0) & (forest.splits < len(forest.columns))
    splits, cuts = np.where(is_split, forest.splits, UNSPLIT), forest.thresholds
    return replace(
        forest,
        outputs=forest.outputs.clip(0, len(forest.bias) - 1),
        splits=splits,
        thresholds=np.where(sizes[splits], cuts.clip(0, len(forest.sets)), cuts.clip(GAP + 1)),
        gaps_right=forest.gaps_right & np.uint8(1),
        sets=np.pad(forest.sets, (0, sizes.max() // 32 * 4 + 4 + -len(forest.sets) % 4)),
    )


def find_routes(forest: Forest) -> ForestRoutes:
    """Of a clamped forest. `UNSPLIT` reads a lane of zeros."""
    sizes = np.array([c.categories and c.categories + c.has_gaps for c in forest.columns] + [0])
    is_set, is_split = sizes[forest.splits] > 0, forest.splits != UNSPLIT
    kinds = np.where(is_set, 0, 1 + forest.gaps_right.astype(np.int32))
    keys = np.where(is_split, kinds * len(sizes) + forest.splits, 3 * len(sizes))
    is_used = np.bincount(keys.ravel()) > 0
    kind, column = np.divmod(np.flatnonzero(is_used), len(sizes))
    gap, lowest = kind.choose([0, GAP, INT32_MAX, 0]), kind.choose([0, GAP, GAP, 0])
    highest = np.where(kind, kind.choose([0, INT32_MAX, INT32_MAX, 0]), sizes[column] - 1)
    return ForestRoutes(
        np.stack([column, gap, lowest, highest], axis=1).astype(np.int32),
        int((kind == 0).sum()),
        (is_used.cumsum(dtype=np.int32) - 1)[keys],
        np.where(is_split, forest.thresholds << 3 * is_set, 1).astype(np.int32),
    )


def _add_terms(model: LinearModel, codes: Int32s, margins: Int64s) -> None:
    start = 0
    for column, own in zip(model.columns, codes, strict=True):
        weights = model.weights[:, start : (start := start + column.width)].astype(np.int64)
        if column.categories:
            margins += np.hstack([weights, 0 * weights[:, :1]]).take(own, axis=1, mode="clip")
        else:
            margins += np.where(own == GAP, weights[:, -1:], weights[:, :1] * own >> FRACTION_BITS)

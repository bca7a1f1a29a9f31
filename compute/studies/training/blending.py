"""A weighted sum of the margins of several models, as one model."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

import numpy as np

from compute.exact.quantize import ONE, Float64s, Int32s, quantize
from compute.exact.tabular import GAP, UNSPLIT, Forest, LinearModel, TableModel

STAIRS: Final = 32
"""A linear term is cut at so many quantiles, and at as many even distances."""


def blend_models(shares: Mapping[TableModel, float], codes: Int32s, cover: float) -> TableModel:
    """Beside trees, each linear term becomes a step function over the range of these rows.

    cover: the mean hessian of a row.
    """
    bias = quantize(np.sum([model.bias / ONE * share for model, share in shares.items()], axis=0))
    forests = [
        replace(model, leaves=quantize(model.leaves / ONE * share))
        for model, share in shares.items()
        if isinstance(model, Forest)
    ]
    nodes = max((forest.splits.shape[1] for forest in forests), default=0)
    if lines := [model for model in shares if isinstance(model, LinearModel)]:
        weights = np.sum([line.weights / ONE * shares[line] for line in lines], axis=0)
        if not forests:
            return replace(lines[0], bias=bias, weights=quantize(weights))
        forests += _as_trees(forests[0], weights, codes, cover, nodes)
    return replace(_join_forests(forests, nodes), bias=bias)


def _join_forests(forests: Sequence[Forest], nodes: int) -> Forest:
    """Shallow trees get further levels that do not split."""
    is_category = np.array([column.categories > 0 for column in forests[0].columns] + [False])
    parts, start = list[tuple[Any, ...]](), 0
    for own in forests:
        deeper = (0, 0), (0, nodes - own.splits.shape[1])
        splits = np.pad(own.splits, deeper, constant_values=UNSPLIT)
        thresholds = np.pad(own.thresholds, deeper) + np.int32(start) * is_category[splits]
        ends = np.zeros((2, len(splits), nodes + 1), np.int32)
        ends[:, :, :: (nodes + 1) // own.leaves.shape[1]] = own.leaves, own.covers
        gaps_right, start = np.pad(own.gaps_right, deeper), start + len(own.sets)
        parts.append((own.outputs, splits, thresholds, gaps_right, own.sets, *ends))
    return Forest(own.goal, own.columns, own.bias, *map(np.concatenate, zip(*parts, strict=True)))


def _as_trees(
    like: Forest, weights: Float64s, codes: Int32s, cover: float, nodes: int
) -> Iterator[Forest]:
    """Each tree is a binary search among some consecutive steps of one term."""
    order = np.array(sorted(range(1, nodes + 1), key=lambda step: -(step & -step)))
    terms = np.split(weights, np.cumsum([column.width for column in like.columns]), axis=1)
    for place, output in np.ndindex(len(codes), len(weights)):
        column, own, keys = like.columns[place], terms[place][output], codes[place]
        if column.categories:
            ranks = quantize(np.append(own, [0] if column.has_gaps else []))
            (starts, heights), keys = _find_stairs(ranks), ranks[keys]
        else:
            starts, means = _find_stairs(np.append(keys[keys != GAP], 0))
            starts, heights = np.r_[GAP, GAP + 1, starts[1:]], np.r_[own[-1], own[0] * means]
            starts, heights = (part[int(not column.has_gaps) :] for part in (starts, heights))
        firsts, sets = np.arange(0, max(1, len(starts) - 1), nodes)[:, None], np.zeros(0, np.uint8)
        cuts = starts.take(firsts + order, mode="clip")
        if column.categories:
            sets = np.packbits(ranks >= starts[:, None], axis=1, bitorder="little")
            cuts = np.minimum(firsts + order, len(starts) - 1) * len(sets[0])
        splits = np.where(firsts + order < len(starts), place, UNSPLIT).astype(np.int32)
        steps = firsts + np.arange(nodes + 1)
        leaves = quantize(heights.take(steps, mode="clip") - heights[firsts] * (firsts > 0))
        below = np.append(np.sort(keys).searchsorted(starts), len(keys)).take(steps, mode="clip")
        rows = np.diff(below[:, 1:], prepend=0, append=len(keys))
        covers = (np.ceil(rows * cover).clip(1) * (steps < len(starts))).astype(np.int32)
        tests = splits, cuts.astype(np.int32), np.zeros(cuts.shape, np.uint8), sets.ravel()
        outputs = np.full(len(cuts), output, np.int32)
        yield Forest(like.goal, like.columns, like.bias, outputs, *tests, leaves, covers)


def _find_stairs(values: Int32s) -> tuple[Int32s, Float64s]:
    """Where each step begins, which is midway between two values, and the mean of its values."""
    rising = np.sort(values).astype(np.int64)
    marks = np.r_[rising[:: 1 + len(rising) // STAIRS], np.linspace(rising[0], rising[-1], STAIRS)]
    firsts = np.unique(rising.searchsorted(marks))
    starts = (rising[firsts] + rising[(firsts - 1).clip(0)] + 1) // 2
    return starts, np.add.reduceat(rising / ONE, firsts) / np.diff(firsts, append=len(rising))

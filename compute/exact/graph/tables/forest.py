"""Checks a stranger's decision trees, and walks samples down them.

Nodes have numbers: first all branches, then all leaves. Each comparison becomes a closed interval,
and a branch has three links: for a value outside it, for one inside, and for NaN. Several branches
may lead to one node, because converters write sets of categories so.
"""

from typing import Final, NamedTuple

import numpy as np

from compute.exact.compiling import compiled
from compute.exact.graph.calls import Call
from compute.exact.graph.casting import cast
from compute.exact.graph.form import Tensor
from compute.exact.graph.meter import CALL_WORK, OBJECT_WORK, PRODUCT_WORK, check
from compute.exact.graph.tables.lists import MISS_WORK, check_lists, check_range
from compute.exact.graph.tables.scores import as_matrix, as_samples

LEQ, LT, GTE, GT, EQ, NEQ = range(6)
NUMBER_END: Final = 1 << 31
"""Of trees, nodes, features and targets."""
_FEATURE: Final = 3
"""Its place after the links of a branch."""
_BLOCK: Final = 512
_CACHED_NODES_MAX: Final = 1 << 15
_CACHED_STEP_WORK: Final = 300
_WEIGHT_WORK: Final = 2 * PRODUCT_WORK


class Branches(NamedTuple):
    """Lists with an item for each branch."""

    modes: Tensor
    features: Tensor
    thresholds: Tensor
    is_nan_true: Tensor
    if_true: Tensor
    if_false: Tensor


class Votes(NamedTuple):
    """Lists that say which leaf adds what to which target. Leaves count from 0 here."""

    leaves: Tensor
    targets: Tensor
    weights: Tensor


class _Tables(NamedTuple):
    roots: Tensor
    links: Tensor
    bounds: Tensor
    first_votes: Tensor
    targets: Tensor
    weights: Tensor


class Forest:
    """Trees whose every path ends in a leaf, and whose every index is in its range."""

    def __init__(
        self, call: Call, roots: Tensor, branches: Branches, leaves: int, votes: Votes, targets: int
    ) -> None:
        check_lists(*branches)
        check_lists(*votes)
        nodes = len(branches.modes) + leaves
        call.make((nodes + len(votes.leaves) + len(roots),), 64, 2 * OBJECT_WORK)
        call.spend(200 * CALL_WORK)
        check(len(roots) and 0 < targets < NUMBER_END, "there are no trees, or no targets")
        check(nodes + len(votes.leaves) < NUMBER_END, "there are too many nodes")
        for numbers in (roots, branches.if_true, branches.if_false):
            check_range(numbers, nodes, "node")
        check_range(branches.modes, NEQ + 1, "comparison")
        check_range(branches.features, NUMBER_END, "feature")
        check_range(votes.leaves, leaves, "leaf")
        check_range(votes.targets, targets, "target")
        tables = _Tables(roots.astype(np.uint32), *_link(branches), *_sort_votes(votes, leaves))
        steps = int(_heights(call, tables.links[:, :2], nodes)[roots].sum()) + 2 * len(roots)
        self._features = int(branches.features.max(initial=-1)) + 1
        is_cached = nodes + self._features + targets <= _CACHED_NODES_MAX
        self._work = steps * (_CACHED_STEP_WORK if is_cached else 2 * MISS_WORK)
        self._work += len(roots) * int(np.diff(tables.first_votes).max()) * _WEIGHT_WORK
        self._tables, self.trees, self.targets = tables, len(roots), targets

    def sum(self, call: Call, x: Tensor) -> Tensor:
        """Add up the votes for each sample and target. Each tree is charged its longest path.

        As in ONNX Runtime, trees are added in their order, and in float32 unless x is float64.
        The rounding decides the class where the trees of a forest are tied.
        """
        x = as_samples(x)
        check(x.shape[2] >= self._features, f"the trees read {self._features:,} features")
        call.make(x.shape[1:], 12, PRODUCT_WORK)
        call.make((x.shape[1], self.targets), 32, 3 * PRODUCT_WORK)
        call.spend(x.shape[1] * self._work + 10 * CALL_WORK)
        x = x if x.dtype.kind == "f" else cast(x, np.float32)
        samples = as_matrix(x, np.float64)
        sums = np.zeros((len(samples), self.targets), x.dtype)
        if call.loops.IS_COMPILED:
            _walk_blocks(tuple(self._tables), samples, sums, np.empty((2, _BLOCK), np.uint32))
        else:
            _walk(self._tables, samples, sums)
        return sums.reshape(*x.shape[:2], self.targets)


def _link(branches: Branches) -> tuple[Tensor, Tensor]:
    modes, features, thresholds, is_nan_true, if_true, if_false = branches
    is_negated = (modes == NEQ) | (((modes == LT) | (modes == GT)) & ~np.isnan(thresholds))
    links, bounds = np.empty((len(modes), 4), np.uint32), np.empty((len(modes), 2))
    links[:, 0] = np.where(is_negated, if_true, if_false)
    links[:, 1] = np.where(is_negated, if_false, if_true)
    links[:, 2] = np.where((is_nan_true == 1) | (modes == NEQ), if_true, if_false)
    links[:, _FEATURE] = features
    bounds[:, 0] = np.where((modes == LEQ) | (modes == GT), -np.inf, thresholds)
    bounds[:, 1] = np.where((modes == GTE) | (modes == LT), np.inf, thresholds)
    return links, bounds


def _sort_votes(votes: Votes, leaves: int) -> tuple[Tensor, Tensor, Tensor]:
    keys = votes.leaves * NUMBER_END + votes.targets
    order = keys.argsort(kind="stable")
    check(np.diff(keys[order]).all(), "a leaf has two weights for one target")
    firsts = np.bincount(votes.leaves + 1, minlength=leaves + 1).cumsum().astype(np.uint32)
    return firsts, votes.targets[order].astype(np.uint32), votes.weights[order].astype(np.float64)


def _heights(call: Call, children: Tensor, nodes: int) -> Tensor:
    """Count the branches on the longest path from each node, by a topological sort."""
    branches = len(children)
    parents = np.bincount(children.ravel(), minlength=nodes)
    levels = [np.flatnonzero(parents[:branches] == 0)]
    while len(levels[-1]):
        call.make((), 128, 30 * CALL_WORK)
        reached = children[levels[-1]].ravel().astype(np.int64)
        np.subtract.at(parents, reached, 1)
        ready = np.sort(reached[(reached < branches) & (parents[reached] == 0)], kind="stable")
        levels.append(ready[np.diff(ready, prepend=-1) > 0])
    check(not parents.any(), "a tree leads in a circle")
    heights = np.zeros(nodes, np.int64)
    for level in reversed(levels):
        heights[level] = 1 + np.maximum(*heights[children[level].T])
    return heights


def _walk(tables: _Tables, x: Tensor, sums: Tensor) -> None:
    """Define the bits of `_walk_blocks`."""
    roots, links, bounds, first_votes, targets, weights = tables
    for root in roots:
        nodes = np.full(len(x), root)
        while len(walking := np.flatnonzero(nodes < len(links))):
            at = nodes[walking]
            values = x[walking, links[at, _FEATURE]]
            is_inside = (bounds[at, 0] <= values) & (values <= bounds[at, 1])
            nodes[walking] = links[at, is_inside + 2 * np.isnan(values)]
        votes, ends = first_votes[nodes - len(links)], first_votes[nodes - len(links) + 1]
        while len(voting := np.flatnonzero(votes < ends)):
            sums[voting, targets[votes[voting]]] += weights[votes[voting]]
            votes += 1


@compiled
def _walk_blocks(tables: tuple[Tensor, ...], x: Tensor, sums: Tensor, room: Tensor) -> None:
    """A block goes down one level at a time, so that no jump depends on a comparison.

    Samples that have reached a leaf drop out. Places are unsigned, or Numba would test their sign.
    """
    roots, links, bounds, first_votes, targets, weights = tables
    nodes, walking = room[0], room[1]
    link, bound, branches = links.reshape(-1), bounds.reshape(-1), len(links)
    for start in range(0, len(x), _BLOCK):
        block, block_sums = x[start : start + _BLOCK], sums[start : start + _BLOCK]
        for root in roots:
            for place in range(len(block)):
                nodes[place], walking[place] = root, place
            count = len(block) if root < branches else 0
            while count:
                left = 0
                for place in range(count):
                    sample = walking[place]
                    at = np.int64(nodes[sample])
                    value = block[sample, link[4 * at + _FEATURE]]
                    is_inside = (bound[2 * at] <= value) & (value <= bound[2 * at + 1])
                    node = link[4 * at + is_inside + 2 * (value != value)]
                    nodes[sample], walking[np.uint64(left)] = node, sample
                    left += node < branches
                count = left
            for place in range(len(block)):
                leaf = np.int64(nodes[place]) - branches
                vote, end = first_votes[np.uint64(leaf)], first_votes[np.uint64(leaf + 1)]
                while vote < end:
                    block_sums[place, targets[vote]] += weights[vote]
                    vote = np.uint32(vote + 1)

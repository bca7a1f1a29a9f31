"""Forests and boosted trees, in the three forms that ONNX has for them."""

from typing import Final, Literal

import numpy as np

from compute.exact.graph.calls import Call
from compute.exact.graph.form import Tensor
from compute.exact.graph.meter import OBJECT_WORK, check
from compute.exact.graph.registry import Floats, Numbers, Octets, Singles, Texts, operator
from compute.exact.graph.tables.forest import EQ, NUMBER_END, Branches, Forest, Votes
from compute.exact.graph.tables.lists import Longs, Lookup, check_lists, check_range, one_of
from compute.exact.graph.tables.scores import Transform, best_labels, check_transform, transform

_MODES: Final = np.array(
    ["BRANCH_LEQ", "BRANCH_LT", "BRANCH_GTE", "BRANCH_GT", "BRANCH_EQ", "BRANCH_NEQ", "LEAF"],
    object,
)
_LEAF: Final = 6
_MEMBER: Final = 6
"""The last mode of TreeEnsemble, whose leaves have none."""
_NO_BASE: Final = np.zeros(1, np.float32)


@operator("TreeEnsembleClassifier", outputs_max=2)
class TreeClassifier:
    """With two classes, converters give the score of the second as the weights of the first.

    ONNX Runtime takes it for a probability if no weight is negative, and else for a margin.
    """

    def __init__(
        self,
        call: Call,
        *,
        class_treeids: Longs,
        class_nodeids: Longs,
        class_ids: Longs,
        class_weights: Singles | None = None,
        class_weights_as_tensor: Floats | None = None,
        classlabels_int64s: Longs | None = None,
        classlabels_strings: Texts | None = None,
        nodes_treeids: Longs,
        nodes_nodeids: Longs,
        nodes_modes: Texts,
        nodes_featureids: Longs,
        nodes_truenodeids: Longs,
        nodes_falsenodeids: Longs,
        nodes_values: Singles | None = None,
        nodes_values_as_tensor: Floats | None = None,
        nodes_missing_value_tracks_true: Longs | None = None,
        nodes_hitrates: Singles | None = None,
        nodes_hitrates_as_tensor: Floats | None = None,
        base_values: Singles | None = None,
        base_values_as_tensor: Floats | None = None,
        post_transform: Transform = "NONE",
    ) -> None:
        del nodes_hitrates, nodes_hitrates_as_tensor
        nodes = Branches(
            nodes_modes,
            nodes_featureids,
            one_of(nodes_values, nodes_values_as_tensor),
            one_of(nodes_missing_value_tracks_true, default=np.zeros(nodes_modes.size, bool)),
            nodes_truenodeids,
            nodes_falsenodeids,
        )
        self._labels = one_of(classlabels_int64s, classlabels_strings)
        self._base = one_of(base_values, base_values_as_tensor, default=_NO_BASE)
        targets = 1 if len(self._labels) == 2 else len(self._labels)
        check(len(self._labels) > 1, "a classifier needs two classes or more")
        check(
            targets > 1 or not (class_ids.any() or post_transform == "SOFTMAX"),
            "two classes run only with one score, which is that of the class 0, and no SOFTMAX",
        )
        _check_base(self._base, targets)
        weights = one_of(class_weights, class_weights_as_tensor)
        votes = Votes(_keys(class_treeids, class_nodeids), class_ids, weights)
        self._forest = _number_nodes(call, nodes_treeids, nodes_nodeids, nodes, votes, targets)
        self._transform, self._is_margin = post_transform, bool((weights < 0).any())

    def __call__(self, call: Call, x: Numbers) -> tuple[Tensor, Tensor]:
        scores = self._forest.sum(call, x)
        scores += self._base
        if len(self._labels) > 2:
            return best_labels(call, self._labels, scores), transform(call, self._transform, scores)
        is_second = scores[..., 0] > (0 if self._is_margin else 0.5)
        first = -scores if self._is_margin or self._transform == "LOGISTIC" else 1 - scores
        both = np.concatenate((first, scores), axis=-1)
        return self._labels[is_second.astype(np.int64)], transform(call, self._transform, both)


@operator("TreeEnsembleRegressor")
class TreeRegressor:
    def __init__(
        self,
        call: Call,
        *,
        n_targets: int,
        target_treeids: Longs,
        target_nodeids: Longs,
        target_ids: Longs,
        target_weights: Singles | None = None,
        target_weights_as_tensor: Floats | None = None,
        aggregate_function: Literal["SUM", "AVERAGE"] = "SUM",
        nodes_treeids: Longs,
        nodes_nodeids: Longs,
        nodes_modes: Texts,
        nodes_featureids: Longs,
        nodes_truenodeids: Longs,
        nodes_falsenodeids: Longs,
        nodes_values: Singles | None = None,
        nodes_values_as_tensor: Floats | None = None,
        nodes_missing_value_tracks_true: Longs | None = None,
        nodes_hitrates: Singles | None = None,
        nodes_hitrates_as_tensor: Floats | None = None,
        base_values: Singles | None = None,
        base_values_as_tensor: Floats | None = None,
        post_transform: Transform = "NONE",
    ) -> None:
        del nodes_hitrates, nodes_hitrates_as_tensor
        nodes = Branches(
            nodes_modes,
            nodes_featureids,
            one_of(nodes_values, nodes_values_as_tensor),
            one_of(nodes_missing_value_tracks_true, default=np.zeros(nodes_modes.size, bool)),
            nodes_truenodeids,
            nodes_falsenodeids,
        )
        self._base = one_of(base_values, base_values_as_tensor, default=_NO_BASE)
        _check_base(self._base, n_targets)
        check_transform(post_transform, n_targets)
        weights = one_of(target_weights, target_weights_as_tensor)
        votes = Votes(_keys(target_treeids, target_nodeids), target_ids, weights)
        self._forest = _number_nodes(call, nodes_treeids, nodes_nodeids, nodes, votes, n_targets)
        self._divisor = self._forest.trees if aggregate_function == "AVERAGE" else 1
        self._transform = post_transform

    def __call__(self, call: Call, x: Numbers) -> Tensor:
        scores = self._forest.sum(call, x) / self._divisor + self._base
        return transform(call, self._transform, scores)


@operator("TreeEnsemble")
class TreeEnsemble:
    """No `post_transform` runs, because ONNX and ONNX Runtime number them differently."""

    def __init__(
        self,
        call: Call,
        *,
        n_targets: int,
        tree_roots: Longs,
        leaf_targetids: Longs,
        leaf_weights: Floats,
        nodes_modes: Octets,
        nodes_featureids: Longs,
        nodes_splits: Floats,
        nodes_trueleafs: Longs,
        nodes_truenodeids: Longs,
        nodes_falseleafs: Longs,
        nodes_falsenodeids: Longs,
        nodes_missing_value_tracks_true: Longs | None = None,
        nodes_hitrates: Floats | None = None,
        membership_values: Floats | None = None,
        aggregate_function: Literal[0, 1] = 1,
        post_transform: Literal[0] = 0,
    ) -> None:
        del nodes_hitrates, post_transform
        members = one_of(membership_values, default=np.empty(0))
        count, leaves = nodes_modes.size, leaf_weights.size
        call.make((count + len(members),), 80, OBJECT_WORK)
        first_leaf = count + int((~np.isnan(members)).sum())

        def number(is_leaf: Tensor, ids: Tensor) -> Tensor:
            check_lists(is_leaf, ids)
            check_range(ids[is_leaf == 0], count, "node")
            check_range(ids[is_leaf != 0], leaves, "leaf")
            return np.where(is_leaf, first_leaf + ids, ids)

        branches = Branches(
            nodes_modes,
            nodes_featureids,
            nodes_splits,
            one_of(nodes_missing_value_tracks_true, default=np.zeros(count, bool)),
            number(nodes_trueleafs, nodes_truenodeids),
            number(nodes_falseleafs, nodes_falsenodeids),
        )
        check_range(tree_roots, count, "node")
        votes = Votes(np.arange(leaves), leaf_targetids, leaf_weights)
        branches = _chain_members(branches, members)
        self._forest = Forest(call, tree_roots.ravel(), branches, leaves, votes, n_targets)
        self._divisor = self._forest.trees if aggregate_function == 0 else 1

    def __call__(self, call: Call, x: Floats) -> Tensor:
        scores: Tensor = self._forest.sum(call, x) / self._divisor
        return scores


def _check_base(base: Tensor, targets: int) -> None:
    check(base is _NO_BASE or len(base) == targets, "each score needs one base value")


def _keys(trees: Tensor, ids: Tensor) -> Tensor:
    """Join the two ids of each node."""
    check_lists(trees, ids)
    check_range(trees, NUMBER_END, "tree")
    check_range(ids, NUMBER_END, "node")
    keys: Tensor = trees * NUMBER_END + ids
    return keys


def _number_nodes(
    call: Call, trees: Tensor, ids: Tensor, nodes: Branches, votes: Votes, targets: int
) -> Forest:
    """Read the older form, which lists the leaves among the branches, and links them by ids."""
    check_lists(trees, *nodes)
    check_lists(*votes)
    call.make(trees.shape, 48, OBJECT_WORK)
    modes = Lookup(call, _MODES).find(call, nodes.modes[None])[0]
    is_branch = modes != _LEAF
    count = int(is_branch.sum())
    numbers = np.where(is_branch, is_branch.cumsum(), count + (~is_branch).cumsum()) - 1
    lookup = Lookup(call, _keys(trees, ids))

    def number(keys: Tensor) -> Tensor:
        places = lookup.find(call, keys[None])[0]
        check_range(places, len(numbers), "node")
        found: Tensor = numbers[places]
        return found

    branches = Branches(*(values[is_branch] for values in nodes._replace(modes=modes)))
    branches = branches._replace(
        if_true=number(_keys(trees[is_branch], branches.if_true)),
        if_false=number(_keys(trees[is_branch], branches.if_false)),
    )
    is_root = np.diff(trees, prepend=-1) != 0
    is_together = np.diff(np.sort(trees[is_root], kind="stable")).all()
    check(is_together, "the nodes of each tree must stand together")
    votes = votes._replace(leaves=number(votes.leaves) - count)
    # Older converters also give weights to branches, where they have no effect.
    votes = Votes(*(values[votes.leaves >= 0] for values in votes))
    return Forest(call, numbers[is_root], branches, len(numbers) - count, votes, targets)


def _chain_members(branches: Branches, members: Tensor) -> Branches:
    """Replace each set by a chain of new branches. members: the sets, each ended by NaN."""
    check_lists(*branches)
    count, sets = len(branches.modes), np.flatnonzero(branches.modes == _MEMBER)
    is_end = np.isnan(members)
    check(is_end.sum() == len(sets) and is_end[-1:].all(), "the sets do not fit the nodes")
    owners = sets[is_end.cumsum()[~is_end]]
    chained = Branches(*(np.concatenate((values, values[owners])) for values in branches))
    chained.modes[chained.modes == _MEMBER] = EQ
    chained.thresholds[sets], chained.thresholds[count:] = np.nan, members[~is_end]
    added = count + np.arange(len(owners))
    chained.if_false[np.where(np.diff(owners, prepend=-1), owners, added - 1)] = added
    return chained

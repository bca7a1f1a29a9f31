"""The trees of one fit while they grow: which histograms to ask for, and what follows from them."""

import math
from dataclasses import dataclass
from hashlib import shake_128
from typing import Final

import numpy as np

from compute.exact.quantize import INT32_MAX, ONE, Float64s, Int32s, Int64s
from compute.exact.tabular import GAP, UNSPLIT, Forest, TableGoal, UInt8s
from compute.studies.training.histograms import (
    CELLS_MAX,
    SCALES,
    FitStep,
    LevelSplits,
    TreeLevel,
    count_bins,
)
from compute.studies.training.splitting import NodeSplits, split_nodes
from compute.studies.training.table import PooledTable

CELLS_MIN: Final = 16
RIDGE: Final = 10.0
STEP_MAX: Final = 2.0
"""Of a leaf's Newton step, unless the loss is the squared error, for which that step is exact."""


@dataclass(frozen=True, slots=True)
class BoostingPlan:
    depth: int
    trees: int
    """So many begin in each round."""
    rates: tuple[float, ...]
    """The learning rate of each round's trees."""
    columns: int
    """So many are seen by each level of a tree, if they fit in `cells`."""
    cells: int
    """The most that one fit asks for in one step."""
    ridge: float = RIDGE


class GrowingForest:
    def __init__(self, table: PooledTable, plan: BoostingPlan, fold: int, bias: Int32s) -> None:
        self._table, self._plan, self._fold, self._bias = table, plan, fold, bias
        self._scale, self._bins = SCALES[table.goal], count_bins(table)
        self._starts = np.cumsum(self._bins) - self._bins
        self._is_category = np.array([c.categories > 0 for c in table.columns], np.uint8)
        self._ranks = np.concatenate([np.arange(bins) for bins in self._bins])
        """The order in which each column's bins are merged into cells."""
        self._gains, self._looks = np.zeros((2, len(self._bins)))
        row_max = math.ceil(self._scale.hessian_max * (table.weight_max * self._scale.one))
        self._least = max(self._scale.one, (table.cell_min - 1) * row_max + 1)
        self._ridge = plan.ridge * self._scale.one
        self._history: tuple[LevelSplits, ...] = ()
        self._trees = self._places = np.zeros(0, np.int64)
        """For each open node: its tree, and its number there, as in `Forest`."""
        shape = plan.trees * len(plan.rates), 1 << plan.depth
        self._splits = np.full(shape, UNSPLIT, np.int32)
        self._thresholds, self._leaves, self._covers = np.zeros((3, *shape), np.int32)
        self._gaps_right = np.zeros(shape, np.uint8)
        self._sets: dict[bytes, int] = {}
        self.set_bytes = 0

    def ask(self) -> FitStep:
        plan, step = self._plan, len(self._history)
        if step < len(plan.rates):
            self._trees = np.append(self._trees, step * plan.trees + np.arange(plan.trees))
            self._places = np.append(self._places, np.zeros(plan.trees, np.int64))
        first = max(0, step + 1 - plan.depth) * plan.trees
        nodes = np.bincount(self._trees - first)
        phases, turns, *keys = self._draw(2 + len(nodes))
        large = np.argsort(turns, kind="stable")
        large = large[(self._is_category * self._bins)[large] > CELLS_MIN]
        ranked = large[np.cumsum(self._bins[large]) <= plan.cells // 4]
        room = plan.cells - int(self._bins[ranked].sum())
        columns, widths = self._choose_columns(nodes, np.reshape(keys, (-1, len(turns))), room)
        cells, output = self._merge_bins(widths, phases), step % self._table.outputs
        level = TreeLevel(first, nodes, columns, cells, widths, tuple(ranked.tolist()), output)
        return FitStep(self._fold, plan.trees * plan.depth, self._bias, level, self._history)

    def grow(self, level: TreeLevel, sums: Int64s) -> None:
        """sums: the gradients and the hessians of all cells."""
        self.apply_splits(level, *self.find_splits(level, sums))

    def find_splits(self, level: TreeLevel, sums: Int64s) -> tuple[NodeSplits, Int64s]:
        """Reduce the sums to what the trees need: the splits, and the sums of ranked columns."""
        splits = split_nodes(level, sums, self._is_category, self._ridge, self._least)
        return splits, sums[:, level.count_cells() :]

    def apply_splits(self, level: TreeLevel, splits: NodeSplits, ranked: Int64s) -> None:
        self._rank_categories(level, ranked)
        self._record(level, splits)
        is_split = splits.columns != UNSPLIT
        np.add.at(self._gains, splits.columns, splits.gains)
        np.add.at(self._looks, level.columns, 1)
        parents, sides = np.nonzero(np.column_stack([np.ones_like(is_split), is_split]))
        trees, places = self._trees[parents], 2 * self._places[parents] + 1 + sides
        numbers = np.arange(len(trees)) - np.searchsorted(trees, trees)
        children = splits.rights + numbers[sides == 0, None].astype(np.uint8)
        inner = (1 << self._plan.depth) - 1
        ripe = places >= inner
        leaves = np.zeros((self._plan.trees * ripe.any(), inner + 1), np.int64)
        leaves[trees[ripe] - level.first, numbers[ripe]] = self._set_leaves(
            trees[ripe], places[ripe] - inner, *splits.sums[parents, sides][ripe].T
        )
        self._trees, self._places = trees[~ripe], places[~ripe]
        self._history += (LevelSplits(level, splits.columns * is_split, children, leaves),)

    def forest(self, rounds: int) -> Forest:
        """The trees of the first rounds, without the sets that only later ones use."""
        table, count = self._table, rounds * self._plan.trees
        splits, thresholds = self._splits[:count, :-1].copy(), self._thresholds[:count, :-1].copy()
        gaps_right = self._gaps_right[:count, :-1].copy()
        has_set, known = np.append(self._is_category, 0)[splits] > 0, list(self._sets)
        numbers, places = np.unique(thresholds[has_set], return_inverse=True)
        used = [known[number] for number in numbers]
        thresholds[has_set] = np.cumsum([0, *map(len, used)])[places]
        sets = np.frombuffer(b"".join(used), np.uint8).copy()
        outputs = np.arange(count, dtype=np.int32) % table.outputs
        parts = splits, thresholds, gaps_right, sets, self._leaves[:count], self._covers[:count]
        return Forest(table.goal, table.columns, self._bias, outputs, *parts)

    def _draw(self, rows: int) -> Float64s:
        """Seeded numbers from 0 to below 1 for each column. All fits get the same."""
        stream = shake_128(f"trees {self._table.seed} {len(self._history)}".encode())
        words = np.frombuffer(stream.digest(4 * rows * len(self._bins)), "<u4")
        drawn: Float64s = words.reshape(rows, -1) / (1 << 32)
        return drawn

    def _choose_columns(self, nodes: Int64s, keys: Float64s, room: int) -> tuple[Int64s, Int64s]:
        """Fewer cells for each column, until all fit in the room. If that is not enough, fewer
        columns, and those that have brought gains are drawn more often."""
        columns = np.argsort(keys, kind="stable")[:, : self._plan.columns].copy()
        for most in range(CELLS_MAX, CELLS_MIN - 1, -8):
            widths = np.minimum(self._bins, most)
            if (nodes @ widths[columns]).sum() <= room:
                return columns, widths
        merits = self._gains / (1 + self._looks)
        usual = math.fsum(merits.tolist()) / len(merits) + 1
        columns = np.argsort(keys / (merits + usual), kind="stable")[:, : self._plan.columns]
        return columns[:, : (np.cumsum(nodes @ widths[columns]) <= room).sum()].copy(), widths

    def _merge_bins(self, widths: Int64s, phases: Float64s) -> UInt8s:
        """Neighbours share a cell, at a random phase, so that each cut gets its turn."""
        gap = 1 - self._is_category.astype(np.int64)
        cuts = np.maximum(1, self._bins - gap - 1)
        parts = gap, widths - gap - 1, cuts, (cuts * phases).astype(np.int64)
        gap, kept, cuts, shift = (np.repeat(part, self._bins) for part in parts)
        cells = gap + ((self._ranks - gap) * kept + shift) // cuts
        return np.where(self._ranks < gap, 0, cells).astype(np.uint8)

    def _rank_categories(self, level: TreeLevel, sums: Int64s) -> None:
        for column in level.ranked:
            (g, h), sums = np.split(sums, [self._bins[column]], axis=1)
            keys = g * (h >= self._least) / (np.abs(h) + self._ridge)
            self._ranks[self._starts[column] + np.argsort(keys, kind="stable")] = np.arange(len(g))

    def _record(self, level: TreeLevel, splits: NodeSplits) -> None:
        self._splits[self._trees, self._places] = splits.columns
        for column in np.unique(splits.columns[splits.columns != UNSPLIT]).tolist():
            nodes, start = np.flatnonzero(splits.columns == column), self._starts[column]
            rights = splits.rights[nodes][:, level.cells[start : start + self._bins[column]]]
            where = self._trees[nodes], self._places[nodes]
            if self._is_category[column]:
                sets, known = np.packbits(rights, axis=1, bitorder="little"), len(self._sets)
                numbers = [self._sets.setdefault(own.tobytes(), len(self._sets)) for own in sets]
                self._thresholds[where] = numbers
                self.set_bytes += (len(self._sets) - known) * sets.shape[1]
            else:
                edges = np.array([INT32_MAX, *self._table.cuts[column][::-1], GAP + 1])
                self._thresholds[where] = edges[rights[:, 1:].sum(axis=1)]
                self._gaps_right[where] = rights[:, 0]

    def _set_leaves(self, trees: Int64s, places: Int64s, g: Int64s, h: Int64s) -> Int64s:
        scale, rate = self._scale, np.array(self._plan.rates)[trees // self._plan.trees]
        most = scale.gradient_max if self._table.goal is TableGoal.REGRESSION else STEP_MAX
        steps = np.clip(-g / (h.clip(0) + self._ridge), -most, most) * (h >= self._least)
        values: Int64s = np.rint(steps * rate * ONE).astype(np.int64)
        self._leaves[trees, places] = values
        self._covers[trees, places] = np.clip(-(-h // scale.one), 1, INT32_MAX)
        return values

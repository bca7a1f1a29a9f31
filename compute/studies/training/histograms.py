"""A site's part of boosting: it moves its rows down the growing trees, and adds their histograms.

A column has *bins*, which are fixed. Each step merges them into fewer *cells*, in a new way. A
histogram has the sums of gradients and hessians for each node of a tree and each cell of a column.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final

import numpy as np
import numpy.typing as npt

from compute.exact.compiling import compiled, count_threads, on_cores
from compute.exact.margins import margins_of
from compute.exact.quantize import Float64s, Int32s, Int64s
from compute.exact.tabular import DEPTH_MAX, GAP, Forest, TableGoal, UInt8s
from compute.studies.ring import SumLayout
from compute.studies.training.losses import row_derivatives, sum_losses
from compute.studies.training.summing import bits_for
from compute.studies.training.table import CUTS_MAX, LABEL_MAX, CodedRows, PooledTable

CELLS_MAX: Final = 64
BLOCK_ROWS: Final = 1 << 15
"""Their cells stay in the processor's cache. It does not change the result."""
Bins = npt.NDArray[np.uint16]


@dataclass(frozen=True, slots=True)
class GradientScale:
    one: int
    gradient_max: float
    hessian_max: float
    """A row with a larger one counts less. So a sum of hessians proves a number of rows."""


SCALES: Final = {
    TableGoal.BINARY: GradientScale(1 << 14, 1, 0.25),
    TableGoal.MULTICLASS: GradientScale(1 << 14, 1, 0.25),
    TableGoal.REGRESSION: GradientScale(1 << 10, 64, 1),
    TableGoal.POISSON: GradientScale(1 << 10, LABEL_MAX, 8),
}
"""Even with the largest weight, one row's gradient is below 2^31."""


@dataclass(frozen=True, slots=True, eq=False)
class TreeLevel:
    """The histograms that one fit asks for. Tree t adds to the margin t modulo the outputs."""

    TAG = "TreeLevel"

    first: int
    """The number of the oldest tree that is still growing."""
    nodes: Int64s
    """(trees,): how many each has."""
    columns: Int64s
    """(trees, columns that each looks at)"""
    cells: UInt8s
    """The cell of each bin, column after column."""
    widths: Int64s
    """The number of cells of each column."""
    ranked: tuple[int, ...]
    """Columns with many categories, whose bins are added over all rows, for `ranked_output`."""
    ranked_output: int

    def count_cells(self) -> int:
        return int(self.nodes @ self.widths[self.columns].sum(axis=1))


@dataclass(frozen=True, slots=True, eq=False)
class LevelSplits:
    """What followed from the totals of a level."""

    level: TreeLevel
    columns: Int64s
    """(nodes of all trees,)"""
    children: UInt8s
    """(nodes of all trees, cells): the next node within its tree."""
    leaves: Int64s
    """(trees that are finished now, their nodes)"""


@dataclass(frozen=True, slots=True, eq=False)
class FitStep:
    TAG = "FitStep"

    fold: int
    slots: int
    """The most trees that grow at once."""
    bias: Int32s
    level: TreeLevel
    history: tuple[LevelSplits, ...] = field(compare=False)
    """With it, a site that has restarted finds the nodes of its rows again."""


@dataclass(frozen=True, slots=True, eq=False)
class SumHistograms:
    """For each fit: its loss and weight on the rows held back, all gradients, and all hessians."""

    TAG = "SumHistograms"

    fits: tuple[FitStep, ...]
    table: PooledTable = field(compare=False)
    run: object = field(compare=False)
    """Tells this boosting from others on the same rows."""

    @property
    def layout(self) -> SumLayout:
        bins, bits = count_bins(self.table), cell_bits(self.table)
        sizes = (_count_values(fit.level, bins) for fit in self.fits)
        return tuple(run for size in sizes for run in ((2, 64), (size, bits[0]), (size, bits[1])))

    def add(self, rows: CodedRows) -> Int64s:
        run, states = rows.memo.pop(SumHistograms, (None, ()))  # A fault leaves no half step.
        if run is not self.run or states[0].steps > len(self.fits[0].history):
            bins = _bin_rows(self.table, rows.codes)
            states = [_FitRows(self.table, fit, rows, bins) for fit in self.fits]
        sums = [state.answer(fit, rows) for fit, state in zip(self.fits, states, strict=True)]
        rows.memo[SumHistograms] = self.run, states
        return np.concatenate(sums)

    def resume(self, rows: CodedRows, forests: Sequence[Forest]) -> None:
        """Spare `add` most of the history. forests: all finished trees of each fit."""
        bins = _bin_rows(self.table, rows.codes)
        states = [_FitRows(self.table, fit, rows, bins) for fit in self.fits]
        for state, fit, forest in zip(states, self.fits, forests, strict=True):
            state.resume(fit, rows, forest)
        rows.memo[SumHistograms] = self.run, states

    def by_fit(self, total: Int64s) -> list[Int64s]:
        ends = np.cumsum([2 + 2 * size for size, _ in self.layout[1::3]])
        return np.split(total, ends[:-1])


def count_bins(table: PooledTable) -> Int64s:
    """Of each column. Bin 0 of a number is for gaps."""
    pairs = zip(table.columns, table.cuts, strict=True)
    return np.array([c.categories + c.has_gaps if c.categories else len(x) + 2 for c, x in pairs])


def cell_bits(table: PooledTable) -> tuple[int, int]:
    """For gradients and for hessians: enough if all rows have the largest ones, in one cell."""
    scale = SCALES[table.goal]
    one = scale.one * table.weight_max
    gradient, hessian = (one * most + 1 for most in (scale.gradient_max, scale.hessian_max))
    return bits_for(table.rows * gradient), bits_for(table.rows * hessian)


def _count_values(level: TreeLevel, bins: Int64s) -> int:
    return level.count_cells() + int(bins[list(level.ranked)].sum())


def _bin_rows(table: PooledTable, codes: Int32s) -> list[Bins]:
    edges = np.full((len(codes), CUTS_MAX + 2), 1 << 31)
    for own, cuts in zip(edges, table.cuts, strict=True):
        own[1 : len(cuts) + 2] = GAP + 1, *cuts

    def bin_block(start: int) -> Bins:
        bins = (block := codes[:, start : start + BLOCK_ROWS]).astype(np.uint16, order="C")
        for place, column in enumerate(table.columns):
            if not column.categories:
                _search(edges[place], block[place].copy(), bins[place])
        return bins

    return on_cores(bin_block, range(0, codes.shape[1], BLOCK_ROWS), 8 * codes.size)


class _FitRows:
    """For each block of rows: their margins in one fit, and their nodes in its growing trees."""

    def __init__(self, table: PooledTable, fit: FitStep, rows: CodedRows, bins: list[Bins]):
        self.steps, self._goal, self._bins, self._sizes = 0, table.goal, bins, count_bins(table)
        margins = np.repeat(fit.bias.astype(np.int64)[:, None], len(rows.labels), axis=1)
        self._spans = [slice(n * BLOCK_ROWS, (n + 1) * BLOCK_ROWS) for n in range(len(bins))]
        self._margins = [margins[:, span].copy() for span in self._spans]
        self._nodes = [np.zeros((fit.slots, block.shape[1]), np.uint8) for block in bins]

    def answer(self, fit: FitStep, rows: CodedRows) -> Int64s:
        work = len(rows.labels) * (fit.level.columns.size + fit.slots)
        threads = max(1, min(count_threads(work), len(self._bins)))
        shares = [range(thread, len(self._bins), threads) for thread in range(threads)]
        first, *others = on_cores(partial(self._add_blocks, fit, rows), shares, work)
        self.steps = len(fit.history)
        return sum(others, first)

    def resume(self, fit: FitStep, rows: CodedRows, forest: Forest) -> None:
        """Unfinished trees began within the last levels. Older ones go astray there, but they
        end in them, and the margins are then replaced."""
        for block, span in enumerate(self._spans):
            self._follow(
                block, fit.history[-DEPTH_MAX:], np.empty_like(self._bins[block], np.uint8)
            )
            self._margins[block] = margins_of(forest, rows.codes[:, span])
        self.steps = len(fit.history)

    def _follow(self, block: int, history: Sequence[LevelSplits], cells: UInt8s) -> None:
        """Move a block's rows down these levels. cells: room for those of the block."""
        nodes = self._nodes[block]
        for splits in history:
            _merge(self._bins[block], self._sizes, (old := splits.level).cells, cells)
            _descend(cells, nodes, old.first, old.nodes, splits.columns, splits.children)
            _harvest(nodes, old.first, splits.leaves, self._margins[block])

    def _add_blocks(self, fit: FitStep, rows: CodedRows, blocks: range) -> Int64s:
        goal, scale, level = self._goal, SCALES[self._goal], fit.level
        total = np.zeros(2 + 2 * _count_values(level, self._sizes), np.int64)
        for block in blocks:
            span, margins, nodes = self._spans[block], self._margins[block], self._nodes[block]
            cells = np.empty((bins := self._bins[block]).shape, np.uint8)
            self._follow(block, fit.history[self.steps :], cells)
            labels, weights, is_held = rows.labels[span], rows.weights[span], rows.folds[span]
            held = np.flatnonzero(is_held := is_held == fit.fold)
            total[:2] += sum_losses(goal, margins[:, held], labels[held], weights[held])
            pairs, weights = np.empty_like(margins), weights * ~is_held * scale.one
            limits = float(scale.gradient_max), float(scale.hessian_max)
            largest = _pair(*row_derivatives(goal, margins, labels), weights, *limits, pairs)
            _merge(bins, self._sizes, level.cells, cells)
            sums, stride = total[2:].reshape(2, -1), len(labels)
            if max(np.abs(pairs >> 32).sum(), (pairs & 0xFFFFFFFF).sum()) >> 31:
                stride = ((1 << 31) - 1) // largest
            for start in range(0, len(labels), stride):
                trees = level.first, level.nodes, level.columns, level.widths
                _add_cells(cells, nodes, pairs, start, start + stride, *trees, sums)
            self._add_ranked(level, bins, pairs[level.ranked_output], sums)
        return total

    def _add_ranked(self, level: TreeLevel, bins: Bins, pairs: Int64s, sums: Int64s) -> None:
        start = level.count_cells()
        for column in level.ranked:
            for own, values in zip(sums, (pairs >> 32, pairs & 0xFFFFFFFF), strict=True):
                exact = np.bincount(bins[column], values)  # Whole numbers below 2^53.
                own[start : start + len(exact)] += exact.astype(np.int64)
            start += self._sizes[column]


@compiled
def _search(edges: Int64s, codes: Int32s, bins: Bins) -> None:
    for row in range(len(codes)):
        place = 0
        for bit in range(7, -1, -1):
            place |= (codes[row] >= edges[place | 1 << bit]) << bit
        bins[row] = place


@compiled
def _merge(bins: Bins, sizes: Int64s, cell_of: UInt8s, cells: UInt8s) -> None:
    for column in range(len(bins)):
        source, target = bins[column], cells[column]
        for row in range(len(source)):
            target[row] = cell_of[source[row]]
        cell_of = cell_of[sizes[column] :]


@compiled
def _descend(
    cells: UInt8s, nodes: UInt8s, first: int, counts: Int64s, columns: Int64s, children: UInt8s
) -> None:
    for tree in range(len(counts)):
        own = nodes[(first + tree) % len(nodes)]
        for row in range(len(own)):
            own[row] = children[own[row], cells[np.uint64(columns[own[row]]), row]]
        columns, children = columns[counts[tree] :], children[counts[tree] :]


@compiled
def _harvest(nodes: UInt8s, first: int, leaves: Int64s, margins: Int64s) -> None:
    for tree in range(len(leaves)):
        own, margin = nodes[(first + tree) % len(nodes)], margins[(first + tree) % len(margins)]
        for row in range(len(own)):
            margin[row] += leaves[tree, own[row]]
            own[row] = 0


@compiled
def _pair(
    g: Float64s, h: Float64s, weights: Float64s, g_max: float, h_max: float, pairs: Int64s
) -> int:
    """Gradient and hessian as the halves of one word, so that one addition adds both.

    Returns the largest half."""
    largest = 1
    for output in range(len(g)):
        for row in range(len(weights)):
            share = h_max / max(h[output, row], h_max)
            gradient = int(np.rint(min(max(g[output, row] * share, -g_max), g_max) * weights[row]))
            hessian = int(np.ceil(min(h[output, row], h_max) * weights[row]))
            pairs[output, row] = (gradient << 32) + hessian
            largest = max(largest, abs(gradient), hessian)
    return largest


@compiled
def _add_cells(
    cells: UInt8s,
    nodes: UInt8s,
    pairs: Int64s,
    start: int,
    stop: int,
    first: int,
    counts: Int64s,
    columns: Int64s,
    widths: Int64s,
    sums: Int64s,
) -> None:
    """Two columns at a time, which share the loads of node and pair."""
    scratch, place = np.zeros((2, 1 << DEPTH_MAX - 1, CELLS_MAX + 8), np.int64), 0
    for tree in range(len(counts)):
        own = nodes[(first + tree) % len(nodes), start:stop]
        values, chosen = pairs[(first + tree) % len(pairs), start:stop], columns[tree]
        for k in range(0, len(chosen), 2):
            both = chosen[k : k + 2]
            a, b = cells[both[0], start:stop], cells[both[-1], start:stop]
            if len(both) == 2:
                for row in range(len(own)):
                    node, value = own[row], values[row]
                    scratch[0, node, a[row]] += value
                    scratch[1, node, b[row]] += value
            else:
                for row in range(len(own)):
                    scratch[0, own[row], a[row]] += values[row]
            for side in range(len(both)):
                for number in range(counts[tree]):
                    for cell in range(widths[both[side]]):
                        sums[0, place] += scratch[side, number, cell] >> 32
                        sums[1, place] += scratch[side, number, cell] & 0xFFFFFFFF
                        scratch[side, number, cell], place = 0, place + 1

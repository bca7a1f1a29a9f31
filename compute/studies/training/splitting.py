"""The best split of each node, from the summed histograms (Chen and Guestrin 2016, eq. 7)."""

from dataclasses import dataclass

import numpy as np

from compute.exact.compiling import compiled
from compute.exact.quantize import Float64s, Int64s
from compute.exact.tabular import UNSPLIT, UInt8s
from compute.studies.training.histograms import CELLS_MAX, TreeLevel


@dataclass(frozen=True, slots=True)
class NodeSplits:
    columns: Int64s
    """(nodes,), or `UNSPLIT`."""
    rights: UInt8s
    """(nodes, cells): 1 for the cells that go right."""
    sums: Int64s
    """(nodes, left and right, gradient and hessian)"""
    gains: Float64s


def split_nodes(
    level: TreeLevel, sums: Int64s, is_category: UInt8s, ridge: float, least: int
) -> NodeSplits:
    """least: the hessian that a child needs, and that a category needs to leave the others."""
    nodes = int(level.nodes.sum())
    rights, children = np.zeros((nodes, CELLS_MAX), np.uint8), np.zeros((nodes, 2, 2), np.int64)
    splits = np.full(nodes, UNSPLIT), rights, children, np.zeros(nodes)
    scratch = np.zeros(CELLS_MAX, np.int64), np.zeros(CELLS_MAX)
    trees = level.nodes, level.columns, level.widths
    _split(sums[0], sums[1], trees, is_category, ridge, least, scratch, splits)
    return NodeSplits(*splits)


@compiled
def _split(
    gradients: Int64s,
    hessians: Int64s,
    trees: tuple[Int64s, Int64s, Int64s],
    is_category: UInt8s,
    ridge: float,
    least: int,
    scratch: tuple[Int64s, Float64s],
    splits: tuple[Int64s, UInt8s, Int64s, Float64s],
) -> None:
    """Cells go right one by one, in two orders. Of equal gains, the first wins."""
    (counts, columns, widths), (order, keys), (best, rights, sums, gains) = trees, scratch, splits
    end = first = 0
    for tree in range(len(counts)):
        for column in columns[tree]:
            for node in range(first, first + counts[tree]):
                start, end = end, end + widths[column]
                g, h, all_g, all_h = gradients[start:end], hessians[start:end], 0, 0
                for cell in range(len(g)):
                    all_g, all_h = all_g + g[cell], all_h + h[cell]
                has_gaps = not is_category[column] and h[0] >= least
                for way in range(0 if all_h < 2 * least else 1 + (is_category[column] | has_gaps)):
                    count = _order(g, h, is_category[column], way, ridge, least, order, keys)
                    gain, taken, right_g, right_h = _scan(
                        g, h, order[:count], all_g, all_h, ridge, least
                    )
                    if gain > gains[node]:
                        gains[node], best[node] = gain, column
                        for cell in range(CELLS_MAX):
                            rights[node, cell] = 0
                        for cell in order[:taken]:
                            rights[node, cell] = 1
                        if not is_category[column] and not h[0]:  # New gaps follow most rows.
                            rights[node, 0] = 2 * right_h > all_h
                        sums[node, 1, 0], sums[node, 1, 1] = right_g, right_h
                sums[node, 0, 0] = all_g - sums[node, 1, 0]
                sums[node, 0, 1] = all_h - sums[node, 1, 1]
        first += counts[tree]


@compiled
def _order(
    g: Int64s,
    h: Int64s,
    is_category: int,
    way: int,
    ridge: float,
    least: int,
    order: Int64s,
    keys: Float64s,
) -> int:
    """Numbers descend, with the gaps first or never. Categories are sorted (Fisher 1958)."""
    if not is_category:
        order[0] = 0
        for cell in range(1, len(g)):
            order[way + cell - 1] = len(g) - cell
        return way + len(g) - 1
    count = 0
    for cell in range(len(g)):
        if h[cell] >= least:
            key, place = (1 - 2 * way) * g[cell] / (h[cell] + ridge), count
            while place and keys[place - 1] > key:
                keys[place], order[place] = keys[place - 1], order[place - 1]
                place -= 1
            keys[place], order[place], count = key, cell, count + 1
    return count


@compiled
def _scan(
    g: Int64s, h: Int64s, order: Int64s, all_g: int, all_h: int, ridge: float, least: int
) -> tuple[float, int, int, int]:
    """A cut lies in the middle of a stretch of empty cells."""
    whole = best = float(all_g) * all_g / (all_h + ridge)
    right_g = right_h = best_g = best_h = first = last = 0
    for place in range(len(order)):
        right_g, right_h = right_g + g[order[place]], right_h + h[order[place]]
        if right_h == best_h:
            last = place
        elif least <= right_h <= all_h - least:
            right, left = float(right_g), float(all_g - right_g)
            score = right * right / (right_h + ridge) + left * left / (all_h - right_h + ridge)
            if score > best:
                best, best_g, best_h, first, last = score, right_g, right_h, place, place
    return best - whole, (first + last) // 2 + 1, best_g, best_h

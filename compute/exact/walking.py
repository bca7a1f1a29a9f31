"""Walks rows down trees, in compiled code.

A block of rows goes down one level at a time. Its rows do not wait for each other, and no branch
depends on them. Places are unsigned, because Numba would test others for being negative.
"""

from typing import Any, Final

import numpy as np

from compute.exact.compiling import compiled, count_threads, on_cores
from compute.exact.quantize import Int32s, Int64s
from compute.exact.tabular import GAP, Forest
from p2p_aios.errors import invariant

BLOCK_ROWS: Final = 256


def add_leaves(
    forest: Forest, routes: tuple[Int32s, int, Int32s, Int32s], codes: Int32s, margins: Int64s
) -> None:
    """forest: clamped. routes: the fields of its `ForestRoutes`."""
    trees, depth, rows = len(forest.outputs), forest.splits.shape[1].bit_length(), codes.shape[1]
    shapes = (routes[2].shape, forest.leaves.shape)
    invariant(shapes == ((trees, 2**depth - 1), (trees, 2**depth)), "the trees are complete")
    # Each other type or layout would be compiled anew.
    arrays = (forest.sets.view("<i4"), forest.outputs, forest.leaves, codes)
    plain = tuple(np.require(array, np.int32, ("C", "W", "A")) for array in arrays)
    parts = count_threads(work := rows * trees * depth)

    def walk(part: int) -> None:
        room = np.empty(len(routes[0]) * BLOCK_ROWS, np.int32), np.empty(BLOCK_ROWS, np.uint32)
        _walk(routes, plain, room, depth, rows * part // parts, rows * (part + 1) // parts, margins)

    on_cores(walk, range(parts), work)


@compiled
def _walk(
    routes: Any, arrays: Any, room: Any, depth: int, first: int, end: int, margins: Int64s
) -> None:
    lanes, first_number, reads, limits = routes
    (sets, outputs, leaves, codes), (block, nodes) = arrays, room
    for start in range(first, end, BLOCK_ROWS):
        rows = min(BLOCK_ROWS, end - start)
        for lane in range(len(lanes)):
            column, gap, lowest, highest = lanes[lane]
            for row in range(rows):
                code = codes[column, np.uint64(start + row)]
                code = gap if code == GAP else min(max(code, lowest), highest)
                block[np.uint64(lane * BLOCK_ROWS + row)] = code
        for tree in range(len(outputs)):
            for row in range(rows):
                nodes[row] = 0
            for level in range(depth):
                has_sets = False
                for node in range((1 << level) - 1, (2 << level) - 1):
                    has_sets |= reads[tree, node] < first_number
                if has_sets:
                    for row in range(rows):
                        at = nodes[row]
                        lane, limit = reads[tree, at], limits[tree, at]
                        code = block[np.uint64(lane * BLOCK_ROWS + row)]
                        is_set = (lane - first_number) >> 63  # all bits, or none
                        bit = (limit + code) & is_set
                        member = sets[np.uint64(bit >> 5)] >> (bit & 31)
                        right = member & is_set | (code >= limit) & ~is_set
                        nodes[row] = 2 * at + 1 + (right & 1)
                else:
                    for row in range(rows):
                        at = nodes[row]
                        code = block[np.uint64(reads[tree, at] * BLOCK_ROWS + row)]
                        nodes[row] = 2 * at + 1 + (code >= limits[tree, at])
            output = outputs[tree]
            for row in range(rows):
                leaf = leaves[tree, np.uint64(nodes[row] - reads.shape[1])]
                margins[output, np.uint64(start + row)] += leaf

"""Boosted trees and linear models as ONNX nodes.

Trees are tables that the rows look up level by level: before version 5 of `ai.onnx.ml`, its own
trees have no sets of categories. The codes are exact, so rows reach the same leaves as in AIOS.
"""

from collections.abc import Iterator
from typing import Final

import numpy as np

from compute.exact.layout import GraphNodes
from compute.exact.margins import clamp_forest, find_routes
from compute.exact.quantize import ONE, dequantize
from compute.exact.tabular import GAP, Forest, TableGoal, TableModel

GROUPS_MAX: Final = 32
"""Trees are walked in groups, since a runtime holds several numbers for each tree and row."""
_FLOAT, _INT32 = 1, 6
"""Of `onnx.TensorProto`, which validators do not import."""


def add_table_model(graph: GraphNodes, model: TableModel, x: str) -> str:
    if isinstance(model, Forest):
        z = graph.add("Cast", graph.add("Transpose", _add_forest(graph, model, x)), to=_FLOAT)
    else:
        z = graph.add("Gemm", x, dequantize(model.weights), dequantize(model.bias), transB=1)
    if model.goal is TableGoal.BINARY:
        return graph.add("Mul", z, np.array([0, 1], np.float32))
    if model.goal is TableGoal.POISSON:
        return graph.add("Clip", graph.add("Exp", z), np.float32(1 / ONE), np.float32(128))
    if model.goal is TableGoal.REGRESSION:
        return graph.add("Clip", z, np.float32(-128), np.float32(128))
    return z


def _add_forest(graph: GraphNodes, forest: Forest, x: str) -> str:
    """The margins: (outputs, rows)."""
    add, routes = graph.add, find_routes(forest := clamp_forest(forest))
    codes = add("Transpose", add("Concat", *_add_codes(graph, forest, x), axis=1))
    rows, trees = add("Shape", x, end=1), len(forest.outputs)
    margins = add("Expand", forest.bias[:, None] / ONE, rows)
    if not trees:
        return margins
    column, gap, _, highest = routes.lanes.T[:, :, None]
    lanes = add("Gather", codes, column[:, 0])
    lanes = add("Min", add("Where", add("Equal", lanes, np.int32(GAP)), gap, lanes), highest)
    bits = np.unpackbits(np.arange(256, dtype=np.uint8)[:, None], axis=1, bitorder="little")
    sets = add("Gather", bits.astype(np.bool_), add("Cast", forest.sets, to=_INT32))
    sets = add("Reshape", sets, np.array([1, -1], np.int64))
    for group in np.array_split(np.arange(trees), min(GROUPS_MAX, -(-trees // 32))):
        node = add("Expand", np.zeros((len(group), 1), np.int32), rows)
        for depth in range(forest.splits.shape[1].bit_length()):
            level = group, slice(2**depth - 1, 2 ** (depth + 1) - 1)
            lane = add("GatherElements", routes.reads[level], node, axis=1)
            limit = add("GatherElements", routes.limits[level], node, axis=1)
            code = add("GatherElements", lanes, lane)
            right = add("GreaterOrEqual", code, limit)
            if routes.first_number:
                is_set = add("Less", lane, np.int32(routes.first_number))
                bit = add("Mul", add("Add", limit, code), add("Cast", is_set, to=_INT32))
                member = add("GatherElements", sets, add("Flatten", bit, axis=0), axis=1)
                member = add("Reshape", member, add("Shape", bit), allowzero=1)
                right = add("Xor", right, add("And", is_set, add("Xor", right, member)))
            node = add("Add", add("Add", node, node), add("Cast", right, to=_INT32))
        leaves = add("GatherElements", forest.leaves[group] / ONE, node, axis=1)
        is_own = np.eye(len(forest.bias))[:, forest.outputs[group]]
        margins = add("Add", margins, add("MatMul", is_own, leaves))
    return margins


def _add_codes(graph: GraphNodes, forest: Forest, x: str) -> Iterator[str]:
    add, start = graph.add, 0

    def take(count: int) -> str:
        nonlocal start
        return add("Slice", x, *np.array([[start], [start := start + count], [1]], np.int64))

    for column in forest.columns:
        if count := column.categories:
            places = np.arange(-count, 0, dtype=np.float32)[:, None]
            code = add("Add", add("MatMul", take(count), places), np.float32(count))
        else:
            code = add("Round", add("Mul", take(1), np.float32(ONE)))
            if column.has_gaps:
                code = add("Add", code, add("Mul", take(1), np.float32(GAP)))
        yield add("Cast", code, to=_INT32)

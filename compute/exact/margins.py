"""The margins of boosted trees and linear models, from codes."""

import numpy as np

from compute.exact.quantize import FRACTION_BITS, Int32s, Int64s
from compute.exact.tabular import GAP, UNSPLIT, Forest, LinearModel, TableModel


def margins_of(model: TableModel, codes: Int32s) -> Int64s:
    margins = np.repeat(model.bias.astype(np.int64)[:, None], codes.shape[1], axis=1)
    return margins + (_trees(model, codes) if isinstance(model, Forest) else _linear(model, codes))


def _linear(model: LinearModel, codes: Int32s) -> Int64s:
    total, start = np.zeros((len(model.bias), codes.shape[1]), np.int64), 0
    for column, own in zip(model.columns, codes, strict=True):
        weights = model.weights[:, start : (start := start + column.width)].astype(np.int64)
        if column.categories:
            total += np.pad(weights, ((0, 0), (0, 1)))[:, own]
        else:
            total += np.where(own == GAP, weights[:, -1:], weights[:, :1] * own >> FRACTION_BITS)
    return total


def _trees(model: Forest, codes: Int32s) -> Int64s:
    total, rows = np.zeros((len(model.bias), codes.shape[1]), np.int64), np.arange(codes.shape[1])
    is_category = np.array([column.categories > 0 for column in model.columns] + [False])
    for tree, splits in enumerate(model.splits):
        node = np.zeros_like(rows)
        for _ in range(len(splits).bit_length()):
            code, threshold = codes[splits[node], rows], model.thresholds[tree, node]
            right = np.where(code == GAP, model.gaps_right[tree, node], code >= threshold)
            sets = is_category[splits[node]]
            right[sets] = model.sets[threshold[sets] + code[sets] // 8] >> code[sets] % 8 & 1
            node = 2 * node + 1 + right * (splits[node] != UNSPLIT)
        total[model.outputs[tree]] += model.leaves[tree, node - len(splits)]
    return total

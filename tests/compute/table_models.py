"""Random forests and linear models for a table with every kind of column, and a plain walk."""

import numpy as np
import pandas as pd

from compute.exact.quantize import ONE
from compute.exact.tabular import GAP, UNSPLIT, Forest, LinearModel, TableGoal
from compute.export.model import as_table
from compute.features import document as d
from compute.features.codes import code_table, input_columns
from compute.features.encoding import stamp_features

TOWNS = ("Zürich", "Århus", "東京", 'a "b"', "(other)", *(f"town {n}" for n in range(70)))
COLUMNS = (
    d.NumberFeature("age", "50", "13", True),
    d.NumberFeature("dose", "1000.5", "0.7", False),
    d.CategoryFeature("sex", ("m", "f"), True),
    d.CategoryFeature("town", TOWNS, False),
    d.DateFeature("größe [<1]", "1600000000", "30000000", True, tuple(d.DateCycle)),
)
LABELS = {
    TableGoal.BINARY: d.ClassLabel("y", ("no", "yes")),
    TableGoal.MULTICLASS: d.ClassLabel("y", ("0", "1", "2")),
    TableGoal.REGRESSION: d.NumberLabel("y", "200", "30"),
    TableGoal.POISSON: d.NumberLabel("y", "0", "2.5"),
}


def document_for(goal, columns=COLUMNS):
    return stamp_features(d.FeaturesDocument(1, LABELS[goal], columns, (), 2))


def random_frame(rows=300):
    rng = np.random.default_rng(0)
    cells = (
        rng.integers(10, 90, rows),
        rng.normal(1000.5, 0.7, rows).round(1),
        rng.choice(["m", "f", "x"], rows),
        rng.choice([*TOWNS, "new"], rows),
        pd.to_datetime(rng.integers(53_000, 58_000, rows) * 28_800, unit="s"),
    )
    frame = pd.DataFrame({column.name: own for column, own in zip(COLUMNS, cells, strict=True)})
    return frame.mask(rng.random(frame.shape) < 0.1)


def random_model(features, goal, trees=40, depth=4):
    """Linear if `trees` is None. Cuts are on values of `random_frame`, or one code above them."""
    rng, columns = np.random.default_rng(1), input_columns(features)

    def draw(low, high, *shape, kind=np.int32):
        return rng.integers(low, high, shape, kind)

    bias = draw(-ONE, ONE, 3 if goal is TableGoal.MULTICLASS else 1)
    if trees is None:
        weights = draw(-ONE // 2, ONE // 2, len(bias), features.width)
        return LinearModel(goal, columns, bias, weights)
    codes, inner = code_table(features, as_table(random_frame())), (trees, 2**depth - 1)
    splits = draw(UNSPLIT, len(columns), *inner)
    cuts = codes[splits, draw(0, codes.shape[1], *inner)] + draw(0, 2, *inner)
    is_set = np.array([column.categories for column in columns])[splits] > 0
    return Forest(
        goal,
        columns,
        bias,
        draw(0, len(bias), trees),
        splits,
        np.where(is_set, draw(0, 90, *inner), cuts),
        draw(0, 2, *inner, kind=np.uint8),
        draw(0, 256, 101, kind=np.uint8),
        draw(-ONE // 4, ONE // 4, trees, 2**depth),
        draw(1, 50, trees, 2**depth),
    )


def walk_plainly(model, codes):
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
    return total + model.bias[:, None]

"""`xgboost.json`: boosted trees in the format of XGBoost 3.1, for columns in their own units.

https://xgboost.readthedocs.io/en/stable/tutorials/saving_model.html
"""

import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from decimal import Context, Decimal
from itertools import accumulate, chain, zip_longest
from typing import Any, Final

import numpy as np
import pyarrow as pa

from compute.exact.margins import clamp_forest
from compute.exact.quantize import ONE, Float64s, Int32s, quantize
from compute.exact.tabular import UNSPLIT, Forest, TableGoal
from compute.export.model import TrainedModel, as_table
from compute.export.tabular import weigh_nodes
from compute.features.api import (
    ScaledColumn,
    TableColumns,
    code_table,
    name_columns,
    read_values,
    scale_numbers,
)
from compute.features.cells import value_key
from compute.features.document import CategoryFeature, FeaturesDocument, NumberLabel

SET_BITS_MAX: Final = 1 << 26
"""The categories of all splits. Splits can share a set, but the file lists it for each."""
_FLOAT_MAX: Final = 3.4e38
_OBJECTIVES: Final = {
    TableGoal.BINARY: ("binary:logistic", "0.5"),
    TableGoal.MULTICLASS: ("multi:softprob", "0"),
    TableGoal.REGRESSION: ("reg:squarederror", "0"),
    TableGoal.POISSON: ("count:poisson", "1"),
}
"""With the `base_score` of a margin of 0. The bias is a first tree of one leaf."""
_NODE_FIELDS: Final = (
    *("parents", "sum_hessian", "base_weights", "loss_changes", "split_conditions"),
    *("left_children", "right_children", "split_indices", "default_left", "split_type"),
)
_LEAF: Final = (-1, -1, 0, 0, 0)
_NO_PARENT: Final = 2**31 - 1
_Json = dict[str, Any]


@dataclass(frozen=True, slots=True)
class RawColumn:
    name: str
    scaling: ScaledColumn | None = None
    categories: tuple[str, ...] = ()
    gap: int = 0
    """The code of a missing category."""


def xgboost_frame(model: TrainedModel, rows: Any) -> Any:
    """The pandas data frame that `xgboost.json` takes for these rows. Raises as `predict`."""
    features, arrays = model.features, {}
    table, missing = as_table(rows, features), {*map(value_key, features.missing)}
    given = TableColumns(table, features)
    for column, codes in zip(_raw_columns(features), code_table(features, table), strict=True):
        if scaling := column.scaling:
            numbers = read_values(scaling, given.require([scaling.name])[0], missing)
            arrays[column.name] = numbers.clip(-3e38, 3e38)
        else:
            places = pa.array(codes, mask=codes == len(column.categories))
            arrays[column.name] = pa.DictionaryArray.from_arrays(places, column.categories)
    return pa.table(arrays).to_pandas()


def encode_xgboost(features: FeaturesDocument, forest: Forest) -> bytes | None:
    """The same bytes on every machine. None beyond `SET_BITS_MAX`."""
    columns, forest = _raw_columns(features), clamp_forest(forest)
    if np.array([len(c.categories) for c in columns] + [0])[forest.splits].sum() > SET_BITS_MAX:
        return None
    outputs, width = len(forest.bias), str(len(columns))
    # shap expects a tree for each class in each round.
    rounds = list(zip_longest(*_trees_by_output(features, forest, columns), fillvalue=_stump(0.0)))
    shape = {"num_deleted": "0", "num_feature": width, "size_leaf_vector": "1"}
    trees = [
        tree | {"id": number, "tree_param": shape | {"num_nodes": str(len(tree["parents"]))}}
        for number, tree in enumerate(chain(*rounds))
    ]
    model = {
        "cats": _category_names(columns),
        "gbtree_model_param": {"num_parallel_tree": "1", "num_trees": str(len(trees))},
        "iteration_indptr": [*range(0, len(trees) + 1, outputs)],
        "tree_info": [*range(outputs)] * len(rounds),
        "trees": trees,
    }
    (name, base), classes = _OBJECTIVES[forest.goal], {"num_class": str(outputs * (outputs > 1))}
    learner = {
        "attributes": {},
        "feature_names": [column.name for column in columns],
        "feature_types": ["float" if column.scaling else "c" for column in columns],
        "gradient_booster": {"name": "gbtree", "model": model},
        "learner_model_param": {"base_score": base, "num_feature": width, **classes},
        "objective": {  # Each objective reads only its own parameters.
            "name": name,
            "reg_loss_param": {"scale_pos_weight": "1"},
            "poisson_regression_param": {"max_delta_step": "0.7"},
            "softmax_multiclass_param": classes,
        },
    }
    whole = {"learner": learner, "version": [3, 1, 0]}
    return json.dumps(whole, ensure_ascii=False, separators=(",", ":")).encode()


def _raw_columns(features: FeaturesDocument) -> list[RawColumn]:
    """XGBoost refuses [, ] and < in names. It cuts categories wrongly unless they are ASCII."""
    parts = [(f, *named) for f in features.features for named in name_columns(f)]
    names = _distinct(name.translate(str.maketrans("[]<", "()_")) for _, name, _ in parts)
    columns = []
    for name, (feature, _, column) in zip(names, parts, strict=True):
        count = column.categories
        if isinstance(feature, CategoryFeature):
            texts = (*feature.categories, "(other)")
            plain = _distinct(text.encode("ascii", "backslashreplace").decode() for text in texts)
            columns.append(RawColumn(name, None, plain, count - 1))
        elif isinstance(feature, ScaledColumn) and not count:
            columns.append(RawColumn(name, feature))
        else:
            columns.append(RawColumn(name, None, tuple(map(str, range(count))), count))
    return columns


def _distinct(names: Iterable[str]) -> tuple[str, ...]:
    taken: dict[str, None] = {}
    for name in names:
        while name in taken:
            name += f"_{len(taken)}"
        taken[name] = None
    return tuple(taken)


def _category_names(columns: list[RawColumn]) -> _Json:
    """With them, XGBoost recodes a data frame whose categories have another order."""
    lists = [c.categories for c in columns] if any(c.categories for c in columns) else []
    ends = ([0, *accumulate(map(len, own))] if own else [] for own in lists)
    return {
        "enc": [{"offsets": next(ends), "values": [*"".join(own).encode()]} for own in lists],
        "feature_segments": [0, *accumulate(map(len, lists))] if lists else [],
        "sorted_idx": [n for own in lists for n in sorted(range(len(own)), key=own.__getitem__)],
    }


def _trees_by_output(
    features: FeaturesDocument, forest: Forest, columns: list[RawColumn]
) -> Iterator[list[_Json]]:
    label, shift, scale = features.label, 0.0, 1.0
    if isinstance(label, NumberLabel) and forest.goal is TableGoal.POISSON:
        shift = float(Context(prec=20).ln(Decimal(label.scale)))
    elif isinstance(label, NumberLabel):
        shift, scale = float(label.center), float(label.scale)
    cuts = np.zeros(forest.splits.shape)
    for place, column in enumerate(columns):
        if column.scaling and (is_own := forest.splits == place).any():
            codes, inverse = np.unique(forest.thresholds[is_own], return_inverse=True)
            cuts[is_own] = _raw_cuts(column.scaling, features.clip, codes)[inverse]
    figures = np.stack(weigh_nodes(forest), axis=2) * [1, scale, scale * scale]
    for output, bias in enumerate(forest.bias.tolist()):
        own = np.flatnonzero(forest.outputs == output).tolist()
        trees = (_collapse(forest, tree, columns, cuts[tree], figures[tree]) for tree in own)
        yield [_stump(shift + scale * bias / ONE), *trees]


def _raw_cuts(scaling: ScaledColumn, clip: int, codes: Int32s) -> Float64s:
    """The float32 from which on a number has each code, by bisection."""

    def reaches(numbers: Float64s) -> Any:
        return quantize(scale_numbers(numbers, scaling, clip)) >= codes

    center, reach = float(scaling.center), 128 * float(scaling.scale)
    low, high = np.full((2, len(codes)), [[center - reach], [center + reach]])
    for _ in range(64):
        is_right = reaches(middle := (low + high) / 2)
        low, high = np.where(is_right, (low, middle), (middle, high))
    high = np.select([reaches(low), reaches(high)], [-np.inf, high], np.inf)
    cuts = high.clip(-_FLOAT_MAX, _FLOAT_MAX).astype(np.float32)
    # Numbers on both sides round to this float32. A whole or short one is the likeliest of them.
    short = np.array([cut if cut.is_integer() else float(f"{cut:.6g}") for cut in cuts.tolist()])
    is_left = (short.astype(np.float32) == cuts) & ~reaches(short)
    return np.where(is_left, np.nextafter(cuts, np.float32(np.inf)), cuts).astype(np.float64)


def _collapse(
    forest: Forest, tree: int, columns: list[RawColumn], cuts: Float64s, figures: Float64s
) -> _Json:
    """The tree without its `UNSPLIT` nodes, breadth first."""
    splits, thresholds = forest.splits[tree].tolist(), forest.thresholds[tree].tolist()
    queue, nodes, sets = [(0, _NO_PARENT)], [], {}
    for number, (node, parent) in enumerate(queue):
        while node < len(splits) and splits[node] == UNSPLIT:
            node = 2 * node + 1
        cover, mean, gain = map(_shorten, figures[node].tolist())
        if node >= len(splits):
            nodes.append((parent, cover, mean, gain, mean, *_LEAF))
            continue
        column, threshold, swap = columns[place := splits[node]], thresholds[node], 0
        if count := len(column.categories):
            bits = np.unpackbits(forest.sets[threshold:][: count // 8 + 1], bitorder="little")
            # The shorter side is listed, and XGBoost takes no empty list.
            swap = int(2 * bits[:count].sum() > count)
            sets[number] = np.flatnonzero(bits[:count] != swap).tolist() or [count]
            is_right = bits[column.gap] != swap
        else:
            has_mark = forest.columns[place].has_gaps
            is_right = forest.gaps_right[tree, node] if has_mark else threshold <= 0
        split = (len(queue), len(queue) + 1, place, int(not is_right), int(count > 0))
        nodes.append((parent, cover, mean, gain, _shorten(cuts[node]), *split))
        queue += [(2 * node + 1 + swap, number), (2 * node + 2 - swap, number)]
    return _tree_fields(nodes, sets)


def _stump(leaf: float) -> _Json:
    return _tree_fields([(_NO_PARENT, 1.0, _shorten(leaf), 0.0, _shorten(leaf), *_LEAF)], {})


def _tree_fields(nodes: list[Any], sets: dict[int, list[int]]) -> _Json:
    sizes = [*map(len, sets.values())]
    return dict(zip(_NODE_FIELDS, zip(*nodes, strict=True), strict=True)) | {
        "categories": [*chain(*sets.values())],
        "categories_nodes": [*sets],
        "categories_segments": [0, *accumulate(sizes)][:-1],
        "categories_sizes": sizes,
    }


def _shorten(number: float) -> float:
    """Nine digits tell all float32 apart."""
    return float(f"{number:.9g}")

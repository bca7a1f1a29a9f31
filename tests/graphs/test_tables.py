"""The operators of `ai.onnx.ml` at their edges, and with damaged attributes."""

from dataclasses import replace
from typing import Any

import numpy as np
import pytest
from onnx.numpy_helper import from_array

from compute.exact.graph.known import checked_loops
from compute.exact.graph.known_tables import cases
from compute.exact.graph.loops import reference
from compute.exact.graph.program import Program
from compute.exact.graph.tables import forest, scores
from p2p_aios.errors import Invalid
from tests.graphs.beside_runtime import by_row, compare_node, graph_of, load, node_model

EDGES = np.array([0, 0.5, np.nan, np.inf, -np.inf, -0.0, 1e-42, 1, 2, -3], "f").reshape(-1, 1, 1)
PAIRS = np.array([[-3, 1], [-1, -2], [0, 0], [np.nan, 2], [-1, 0], [2.5, 1]], "f")[:, None]
WORDS = np.array([["a", "ä"], ["", "a\0"], ["A", "b"]], object)
WHOLE = np.array([[1, 0], [0, 0], [1, 1], [0, 1], [1, 0], [0, 0]])
STUMP = {
    "nodes_treeids": [4, 4, 4],
    "nodes_nodeids": [0, 1, 2],
    "nodes_featureids": [0, 0, 0],
    "nodes_values": [0.5, 0.0, 0.0],
    "nodes_modes": ["BRANCH_LEQ", "LEAF", "LEAF"],
    "nodes_truenodeids": [1, 0, 0],
    "nodes_falsenodeids": [2, 0, 0],
    "class_treeids": [4, 4],
    "class_nodeids": [1, 2],
    "class_ids": [0, 0],
    "class_weights": [0.2, 0.7],
    "classlabels_int64s": [5, 7],
}


@pytest.mark.parametrize("mode", ["LEQ", "LT", "GTE", "GT", "EQ", "NEQ"])
@pytest.mark.parametrize("is_nan_true", [0, 1])
def test_comparisons(mode: str, is_nan_true: int) -> None:
    for threshold in (0.5, 0.0, -np.inf, np.inf, np.nan):
        changes = {
            "nodes_modes": [f"BRANCH_{mode}", "LEAF", "LEAF"],
            "nodes_values": [threshold, 0.0, 0.0],
            "nodes_missing_value_tracks_true": [is_nan_true, 0, 0],
        }
        compare_node("TreeEnsembleClassifier", EDGES, **STUMP | changes)


@pytest.mark.parametrize("weights", [[0.2, 0.7], [0.5, 0.0], [-0.4, 0.2], [-0.1, 0.0]])
@pytest.mark.parametrize("base", [None, [0.1]])
@pytest.mark.parametrize("transform", ["NONE", "LOGISTIC"])
def test_two_classes_share_one_score(weights: list[float], base: Any, transform: str) -> None:
    changes = {"class_weights": weights, "base_values": base, "post_transform": transform}
    for x in (EDGES, EDGES.astype(np.float64), WHOLE):
        compare_node("TreeEnsembleClassifier", x, **STUMP | changes)


@pytest.mark.parametrize("aggregate", [0, 1])
def test_trees_with_sets(aggregate: int) -> None:
    compare_node(
        "TreeEnsemble",
        EDGES[[0, 2, 7, 8, 9]],
        n_targets=2,
        aggregate_function=aggregate,
        tree_roots=[0, 1],
        leaf_targetids=[0, 1, 1, 0],
        leaf_weights=from_array(np.array([1, 2, 4, 8], "f")),
        nodes_modes=from_array(np.array([6, 6], np.uint8)),
        nodes_featureids=[0, 0],
        nodes_splits=from_array(np.zeros(2, "f")),
        membership_values=from_array(np.array([1, -3, 7, np.nan, 2, np.nan], "f")),
        nodes_trueleafs=[1, 1],
        nodes_truenodeids=[0, 2],
        nodes_falseleafs=[1, 1],
        nodes_falsenodeids=[1, 3],
    )


@pytest.mark.parametrize(
    ("changes", "why"),
    [
        ({"nodes_truenodeids": [0, 0, 0]}, "circle"),
        ({"nodes_modes": ["BRANCH_LEQ", "BRANCH_LT", "LEAF"]}, "circle"),
        ({"nodes_truenodeids": [3, 0, 0]}, "no such node"),
        ({"nodes_treeids": [4, 4, 5]}, "no such node"),
        ({"nodes_nodeids": [0, 1, 1]}, "twice"),
        ({"nodes_featureids": [-1, 0, 0]}, "no such feature"),
        ({"nodes_featureids": [1 << 32, 0, 0]}, "no such feature"),
        ({"nodes_modes": ["BRANCH", "LEAF", "LEAF"]}, "no such comparison"),
        ({"nodes_values": [0.5]}, "lengths"),
        ({"class_nodeids": [1, 1]}, "two weights"),
        ({"class_ids": [0, 3], "classlabels_int64s": [1, 2, 3]}, "no such target"),
        ({"class_ids": [0, 1]}, "one score"),
        ({"base_values": [0.1, 0.2]}, "one base value"),
        ({"post_transform": "PROBIT"}, "PROBIT"),
    ],
)
def test_bad_trees_are_refused_before_any_row(changes: dict[str, Any], why: str) -> None:
    with pytest.raises(Invalid, match=why):
        load(node_model("TreeEnsembleClassifier", EDGES, **STUMP | changes))


def test_damaged_lists_are_refused_or_run_as_defined() -> None:
    stump = graph_of(node_model("TreeEnsembleClassifier", EDGES, **STUMP))
    random, ran = np.random.default_rng(0), 0
    for graph, feeds in [*cases(), (stump, [EDGES])] * 100:
        (node,) = graph.nodes
        name = random.choice([name for name, it in node.attributes.items() if np.ndim(it)])
        values = np.array(node.attributes[name])
        if values.dtype != object:
            odd = random.choice([-1, 0, 1, 2, 6, 7, 8, 1 << 31, 1 << 62], 1)
            values[random.integers(len(values))] = odd.astype(values.dtype)[0]
        forms = [values, values, values[1:], values[:0], values[None], values[0, ...]]
        attributes = {**node.attributes, name: forms[random.integers(len(forms))]}
        damaged = replace(graph, nodes=(replace(node, attributes=attributes),))
        try:
            programs = [Program(damaged, loops) for loops in (reference, checked_loops())]
        except Invalid:
            continue
        np.testing.assert_equal(*([row.outputs for row in by_row(it, *feeds)] for it in programs))
        ran += 1
    assert 50 < ran < 350


def test_no_layout_or_size_compiles_a_further_loop() -> None:
    for graph, (x,) in cases():
        program, many = Program(graph, checked_loops()), np.tile(x, (150, 1, 1))
        expected = [row.outputs for row in by_row(program, x)] * 150
        for feed in (np.asfortranarray(many), np.broadcast_to(many, many.shape)):
            np.testing.assert_equal([row.outputs for row in by_row(program, feed)], expected)
    loops: list[Any] = [forest._walk_blocks, scores._add_products, scores._add_distances]
    assert [len(loop.signatures) for loop in loops] == [2, 1, 1]


def test_a_tiny_coefficient_of_a_huge_feature_counts() -> None:
    x = np.array([[[2.0**60, 1]]], "f")
    (row,) = by_row(load(node_model("LinearRegressor", x, coefficients=[2.0**-60, 2.0])), x)
    assert row.outputs[0].tolist() == [[3]]


@pytest.mark.parametrize(
    ("operator", "feeds", "attributes"),
    [
        *(("Normalizer", [PAIRS], {"norm": norm}) for norm in ("MAX", "L1", "L2")),
        ("Normalizer", [WHOLE], {"norm": "L2"}),
        ("Scaler", [WHOLE], {"offset": [0.5], "scale": [3.0]}),
        ("Scaler", [PAIRS.astype(np.float64)], {"offset": [0.5, 1.0], "scale": [3.0, 0.1]}),
        ("Imputer", [PAIRS], {"imputed_value_floats": [7.0, 8.0], "replaced_value_float": 0.0}),
        ("Imputer", [WHOLE], {"imputed_value_int64s": [7], "replaced_value_int64": 1}),
        ("OneHotEncoder", [np.nan_to_num(PAIRS)], {"cats_int64s": [2, 0, -1]}),
        ("OneHotEncoder", [WORDS], {"cats_strings": ["ä", "a", ""]}),
        ("LabelEncoder", [EDGES], {"keys_floats": [np.nan, 0.0, 2.0], "values_int64s": [4, 5, 6]}),
        ("LabelEncoder", [WORDS], {"keys_strings": ["a"], "values_floats": [4.0]}),
        ("LabelEncoder", [WHOLE], {"keys_int64s": [1], "values_strings": ["one"]}),
        ("CategoryMapper", [WHOLE], {"cats_int64s": [1, 3], "cats_strings": ["a", "b"]}),
        ("CategoryMapper", [WORDS], {"cats_int64s": [1, 3], "cats_strings": ["a", "b"]}),
        ("ArrayFeatureExtractor", [PAIRS, WHOLE], {}),
        ("ArrayFeatureExtractor", [WORDS, WHOLE[:3, None]], {}),
        ("FeatureVectorizer", [PAIRS, -PAIRS], {"inputdimensions": [3, 1]}),
    ],
)
def test_features(operator: str, feeds: Any, attributes: dict[str, Any]) -> None:
    compare_node(operator, *feeds, **attributes)


@pytest.mark.parametrize(
    ("operator", "feeds", "attributes", "failing"),
    [
        ("Binarizer", [PAIRS], {}, [3]),
        ("OneHotEncoder", [PAIRS], {"cats_int64s": [-3, -1, 0, 1, 2], "zeros": 0}, [1, 3]),
        ("ArrayFeatureExtractor", [PAIRS, -WHOLE], {}, [0, 2, 3, 4]),
        ("LinearRegressor", [PAIRS[:2]], {"coefficients": [1.0] * 3}, [0, 1]),
        ("TreeEnsembleClassifier", [PAIRS[:2]], STUMP | {"nodes_featureids": [2, 0, 0]}, [0, 1]),
    ],
)
def test_only_bad_rows_fail(operator: str, feeds: Any, attributes: Any, failing: Any) -> None:
    rows = by_row(load(node_model(operator, *feeds, **attributes)), *feeds)
    codes = {at: row.fault.code for at, row in enumerate(rows) if row.fault}
    assert codes == dict.fromkeys(failing, "graph_failed")

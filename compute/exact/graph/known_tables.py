"""Small graphs that run each compiled loop of the operators for tables, in each of its types."""

import numpy as np

from compute.exact.graph.form import Attribute, Graph, Node, Tensor

_FEATURES = 5


def cases() -> list[tuple[Graph, list[Tensor]]]:
    """Give each graph with its feeds."""
    x = _numbers(9 * _FEATURES, 1).reshape(9, 1, _FEATURES)
    x[0, 0, :3] = 0.0, -0.0, 1e-42
    odd = x.copy()
    odd[1], odd[2], odd[3] = np.nan, np.inf, -np.inf
    trees = Graph(1, (), (Node("TreeEnsemble", (0,), 1, _trees()),), (1,))
    machine = Graph(1, (), (Node("SVMClassifier", (0,), 2, _machine()),), (1, 2))
    return [(trees, [odd]), (trees, [odd.astype(np.float64)]), (machine, [x])]


def _numbers(count: int, seed: int) -> Tensor:
    """Scatter them between -1 and 1. The streams of numpy's generators may change."""
    whole = (np.arange(count) + 100 * seed) ** 3 % 2003
    return (whole / 1001 - 1).astype(np.float32)


def _trees() -> dict[str, Attribute]:
    """One complete tree with all comparisons, whose every branch is also a root."""
    nodes = np.arange(7)
    is_last = (nodes >= 3).astype(np.int64)
    return {
        "n_targets": 2,
        "tree_roots": nodes,
        "leaf_targetids": np.arange(8) % 2,
        "leaf_weights": _numbers(8, 2),
        "nodes_modes": (nodes % 6).astype(np.uint8),
        "nodes_featureids": nodes % _FEATURES,
        "nodes_splits": _numbers(7, 1),
        "nodes_missing_value_tracks_true": nodes % 2,
        "nodes_trueleafs": is_last,
        "nodes_truenodeids": 2 * nodes + 1 - 7 * is_last,
        "nodes_falseleafs": is_last,
        "nodes_falsenodeids": 2 * nodes + 2 - 7 * is_last,
    }


def _machine() -> dict[str, Attribute]:
    return {
        "classlabels_ints": np.arange(3),
        "vectors_per_class": np.array([9, 13, 15]),
        "support_vectors": _numbers(37 * _FEATURES, 3),
        "coefficients": _numbers(2 * 37, 4),
        "rho": _numbers(3, 5),
        "prob_a": _numbers(3, 6),
        "prob_b": _numbers(3, 7),
        "kernel_type": "RBF",
        "kernel_params": np.array([0.5, 0, 0], np.float32),
    }

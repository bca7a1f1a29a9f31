"""A small node for each operator that has no usable node test in ONNX."""

from typing import Any

from compute.exact.graph.form import Graph, Tensor
from tests.graphs.building import one_node, tensor

TABLE = [[0.5, -1.0], [2.0, 0.0], [-3.0, 4.0]]
WORDS = ["one two", "b", "a"]
TREE = {
    "nodes_treeids": [0, 0, 0],
    "nodes_nodeids": [0, 1, 2],
    "nodes_modes": ["BRANCH_LEQ", "LEAF", "LEAF"],
    "nodes_featureids": [1, 0, 0],
    "nodes_values": [0.5, 0.0, 0.0],
    "nodes_truenodeids": [1, 0, 0],
    "nodes_falsenodeids": [2, 0, 0],
}
LEAVES = {"treeids": [0, 0], "nodeids": [1, 2], "ids": [0, 1], "weights": [0.25, 0.75]}
LINES = {"coefficients": [1.0, -2.0, 0.5, 3.0], "intercepts": [0.1, 0.2]}
KERNEL = {
    "support_vectors": [1.0, -2.0, 0.5, 3.0],
    "coefficients": [1.0, -0.5],
    "rho": [0.1],
    "kernel_type": "RBF",
    "kernel_params": [0.5, 1.0, 3.0],
}


def _case(name: str, x: Any = TABLE, **attributes: Any) -> tuple[Graph, list[Tensor]]:
    return one_node(name, **attributes), [tensor(x)]


def _tree(prefix: str) -> dict[str, Any]:
    return TREE | {f"{prefix}_{name}": values for name, values in LEAVES.items()}


FURTHER_CASES = [
    _case("Not", [True, False]),
    _case("Mish"),
    _case("Cast", to=8),
    _case("Cast", ["1", "-25"], to=1),
    _case("Unique", WORDS, outputs=4),
    _case("Scaler", offset=[1.0, 2.0], scale=[0.5, 3.0]),
    _case("Imputer", imputed_value_floats=[1.0, 2.0]),
    _case("Normalizer"),
    _case("FeatureVectorizer", inputdimensions=[2]),
    _case("OneHotEncoder", WORDS, cats_strings=["a", "b"]),
    _case("CategoryMapper", WORDS, cats_strings=["a", "b"], cats_int64s=[3, 4]),
    _case("Tokenizer", WORDS, tokenexp="[a-zA-Z0-9_]+", mark=0, mincharnum=1, pad_value="#"),
    _case("LinearRegressor", targets=2, **LINES),
    _case("LinearClassifier", outputs=2, classlabels_ints=[0, 1], **LINES),
    _case("SVMRegressor", n_supports=2, **KERNEL),
    _case(
        "SVMClassifier",
        outputs=2,
        vectors_per_class=[1, 1],
        classlabels_ints=[0, 1],
        prob_a=[-1.0],
        prob_b=[0.1],
        **KERNEL,
    ),
    _case("TreeEnsembleRegressor", n_targets=2, **_tree("target")),
    _case("TreeEnsembleClassifier", outputs=2, classlabels_strings=WORDS, **_tree("class")),
    _case("RegexFullMatch", WORDS, pattern="(a|b)+"),
]

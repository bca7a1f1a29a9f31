"""Graphs and rows that are as slow as possible for what the meter charges them."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

import numpy as np

from compute.exact.graph.form import TEXT, Graph, Node, Tensor

Case = tuple[Graph, Sequence[Tensor]]
"""A graph, and the rows of its inputs."""
SUBNORMAL: Final = 1e-40
TINY: Final = 1e-20
"""The product of two is subnormal."""
MANY: Final = 1 << 21


def _floats(*shape: int, scale: float = 1.0) -> Tensor:
    return (np.random.default_rng(0).uniform(0.5, 1.5, shape) * scale).astype(np.float32)


def _with_gaps(*shape: int, scale: float = 1.0) -> Tensor:
    """As `Slice` leaves them. numpy then calculates value by value, in short loops."""
    return _floats(*shape[:-1], shape[-1] + 1, scale=scale)[..., 1:]


def _places(below: int, *shape: int) -> Tensor:
    return np.random.default_rng(0).integers(below, size=shape)


def _words(count: int) -> Tensor:
    return np.array([f"Wörd{number}" for number in _places(count, count)], TEXT)


def _node(operator: str, *inputs: Tensor, given: Sequence[Any] = (), **attributes: Any) -> Case:
    """One node for one row. given: its further inputs, as constants."""
    count = len(inputs) + len(given)
    settings = {
        name: np.array(own) if isinstance(own, list) else own for name, own in attributes.items()
    }
    node = Node(operator, tuple(range(count)), 2 if operator == "TopK" else 1, settings)
    graph = Graph(len(inputs), tuple(map(np.asarray, given)), (node,), (count,))
    return graph, [x[None] for x in inputs]


def _rows_apart(operator: str, arity: int = 1) -> Case:
    """Each row makes a tensor of its own shape, and so passes 200 tiny nodes alone."""
    chain = [Node(operator, (value,) * arity) for value in range(2, 202)]
    graph = Graph(1, (np.zeros(1, np.float32),), (Node("Expand", (1, 0)), *chain), (202,))
    return graph, [np.array([[length, 1, 1] for length in range(1, 9)])]


def _deep_trees(trees: int = 200, depth: int = 500) -> Case:
    """Each tree is one long path, with a leaf beside each branch."""
    size = 2 * depth + 1
    tree, node = np.divmod(np.arange(trees * size), size)
    is_leaf = (node % 2 == 1) | (node == size - 1)
    return _node(
        "TreeEnsembleRegressor",
        _floats(16, 4096),
        n_targets=1,
        nodes_treeids=tree,
        nodes_nodeids=node,
        nodes_featureids=_places(4096, len(node)),
        nodes_modes=np.where(is_leaf, "LEAF", "BRANCH_LEQ").astype(TEXT),
        nodes_values=_floats(len(node), scale=4),
        nodes_truenodeids=np.where(is_leaf, 0, node + 2),
        nodes_falsenodeids=np.where(is_leaf, 0, node + 1),
        target_treeids=tree[is_leaf],
        target_nodeids=node[is_leaf],
        target_ids=0 * node[is_leaf],
        target_weights=_floats(int(is_leaf.sum()), scale=SUBNORMAL),
    )


def _skip_grams() -> Case:
    """Every pair of words is counted, at every distance."""
    return _node(
        "TfIdfVectorizer",
        np.full(20_000, "a", TEXT),
        mode="TF",
        min_gram_length=1,
        max_gram_length=2,
        max_skip_count=8,
        ngram_counts=[0, 1],
        ngram_indexes=[0, 1],
        pool_strings=np.full(3, "a", TEXT),
    )


def _weighted(operator: str, x: Sequence[int], w: Sequence[int], **attributes: Any) -> Case:
    return _node(operator, _floats(*x, scale=TINY), given=[_floats(*w, scale=TINY)], **attributes)


def _quantized(operator: str, x: Sequence[int], w: Sequence[int], **attributes: Any) -> Case:
    return _node(operator, np.ones(x, np.uint8), given=[np.ones(w, np.int8)], **attributes)


COSTLY_GRAPHS: Final[Mapping[str, Callable[[], Case]]] = {
    "subnormal_product": lambda: _weighted("MatMul", (512, 1024), (1024, 512)),
    "subnormal_factors": lambda: _node(
        "MatMul", _floats(512, 512), _floats(512, 512, scale=SUBNORMAL)
    ),
    "subnormal_convolution": lambda: _weighted("Conv", (1, 64, 56, 56), (64, 64, 3, 3)),
    "subnormal_depthwise": lambda: _weighted("Conv", (1, 64, 56, 56), (64, 1, 7, 7), group=64),
    "subnormal_division": lambda: _node("Div", _floats(MANY, scale=SUBNORMAL), _floats(MANY)),
    "subnormal_squares": lambda: _node("ReduceSumSquare", _with_gaps(1 << 17, 2, scale=TINY)),
    "subnormal_norm": lambda: _weighted("LayerNormalization", (1024, 512), (512,)),
    "subnormal_erf": lambda: _node("Erf", _floats(MANY, scale=TINY)),
    "subnormal_softmax": lambda: _node("Softmax", _floats(1024, 512, scale=120)),
    "pow": lambda: _node("Pow", _floats(1 << 18, scale=TINY), _floats(1 << 18, scale=2)),
    "remainder": lambda: _node(
        "Mod", _floats(1 << 16, scale=1e38), _floats(1, scale=SUBNORMAL), fmod=1
    ),
    "strided_copy": lambda: _node("Transpose", _floats(*[8] * 8)),
    "short_axes": lambda: _node("Add", _floats(MANY // 4, 2, 1), _floats(MANY // 4, 1, 2)),
    "short_sums": lambda: _node("ReduceSum", _floats(MANY, 2), given=[[1]]),
    "short_maxima": lambda: _node("ReduceMax", _with_gaps(4096, *[2] * 6), given=[[0, 2, 4, 6]]),
    "short_pool": lambda: _node("GlobalMaxPool", _with_gaps(1, 1 << 17, 2)),
    "short_softmax": lambda: _node("Softmax", _floats(1 << 18, 2)),
    "random_gather": lambda: _node("Gather", _floats(4 * MANY), _places(4 * MANY, 4 * MANY)),
    "random_scatter": lambda: _node(
        "ScatterElements", _floats(MANY), _places(MANY, MANY), _floats(MANY), reduction="add"
    ),
    "sorting": lambda: _node("TopK", _floats(1 << 19), given=[[1 << 19]]),
    "tiny_sums_apart": lambda: _rows_apart("Add", 2),
    "tiny_products_apart": lambda: _rows_apart("MatMul", 2),
    "tiny_softmax_apart": lambda: _rows_apart("Softmax"),
    "dot_product": lambda: _node("MatMul", _floats(1, 1 << 19), _floats(1 << 19, 1)),
    "outer_product": lambda: _weighted("MatMul", (2048, 1), (1, 2048)),
    "vector_product": lambda: _weighted("MatMul", (1, 4096), (4096, 4096)),
    "small_products": lambda: _node("MatMul", _floats(20_000, 2, 2), _floats(20_000, 2, 2)),
    "thin_convolution": lambda: _weighted("Conv", (1, 1, 256, 256), (1, 1, 15, 15)),
    "integer_dot_product": lambda: _quantized("MatMulInteger", (1, 1 << 19), (1 << 19, 1)),
    "integer_groups": lambda: _quantized("ConvInteger", (1, 400, 2000), (400, 2, 3), group=200),
    "thin_integer_convolution": lambda: _quantized("ConvInteger", (1, 1, 128, 128), (2, 1, 15, 15)),
    "wide_pool": lambda: _node("MaxPool", _floats(1, 1, 128, 128), kernel_shape=[64, 64]),
    "long_lstm": lambda: _node(
        "LSTM", _floats(2000, 1, 1), given=[_floats(1, 4, 1)] * 2, hidden_size=1
    ),
    "long_rnn": lambda: _node(
        "RNN",
        _floats(2000, 1, 1),
        given=[_floats(1, 1, 1), _floats(1, 1, 1), _floats(1, 2), np.array([1999], np.int32)],
        hidden_size=1,
    ),
    "deep_trees": _deep_trees,
    "text_cases": lambda: _node("StringNormalizer", _words(50_000), case_change_action="LOWER"),
    "text_tokens": lambda: _node(
        "Tokenizer",
        np.array(["a ö " * 50_000], TEXT),
        tokenexp="[a-zA-Z0-9_]+",
        mark=0,
        mincharnum=1,
        pad_value="#",
    ),
    "text_grams": _skip_grams,
}

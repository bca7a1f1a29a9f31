"""Small graphs that run each instruction of a fused chain, and each way to multiply floats."""

from typing import Final

import numpy as np

from compute.exact.graph.form import Graph, Node, Tensor
from compute.exact.transformer.seeded import seeded_floats

_WIDTH: Final = 403
_Case = tuple[Graph, list[Tensor]]


def cases() -> list[_Case]:
    """Give each graph with its feeds. A first row runs step by step, and the second one fused."""
    x = 3 * seeded_floats("x", (2, 11, _WIDTH))
    x[:, 0, :4] = 0.0, -0.0, 1e-42, -1e-20
    edges = x.copy()
    edges[:, 1:4, 0] = np.inf, -np.inf, np.nan
    integers = (x * 2.0**26).astype(np.int32)
    return [_chains(edges, integers), _products(x), _products(x[:, :2]), _convolution()]


def _chains(x: Tensor, integers: Tensor) -> _Case:
    numbers = [np.array(number, np.float32) for number in (-1, 2, 3)]
    nodes = [
        Node("ReduceMean", (0, 5)),
        Node("Sub", (0, 6)),
        Node("Pow", (7, 4)),
        Node("Mul", (8, 6)),
        Node("Cast", (1,), 1, {"to": 1}),
        Node("Div", (10, 4)),
        Node("Add", (0, 2)),
        Node("Clip", (12, 2, 3)),
    ]
    functions = "Sqrt", "Relu", "Sigmoid", "Tanh", "Erf", "Gelu", "Softmax"
    nodes += [Node(name, (0,)) for name in functions]
    return Graph(2, (*numbers, np.array([-1])), tuple(nodes), (9, 11, *range(13, 21))), [
        x,
        integers,
    ]


def _products(x: Tensor) -> _Case:
    """The weights are packed as float32, packed as bfloat16, and too narrow to be packed."""
    kinds = (50, 24), (50, 8), (3, 24)
    weights = tuple(seeded_floats("w", (_WIDTH, width), bits) for width, bits in kinds)
    return Graph(1, weights, tuple(Node("MatMul", (0, w)) for w in (1, 2, 3)), (4, 5, 6)), [x]


def _convolution() -> _Case:
    node = Node("Conv", (0, 1), 1, {"pads": np.array([1, 0, 2, 1])})
    image, weights = seeded_floats("image", (1, 1, 50, 5, 4)), seeded_floats("w", (50, 50, 3, 2))
    return Graph(1, (weights,), (node,), (2,)), [image]

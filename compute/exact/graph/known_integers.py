"""Small graphs that run each compiled loop for integers of 8 bits."""

import numpy as np

from compute.exact.graph.form import Attribute, Graph, Node, Tensor
from compute.exact.transformer.seeded import seeded_floats, seeded_octets


def cases() -> list[tuple[Graph, list[Tensor]]]:
    """Give each graph with its feeds."""
    x, image = seeded_floats("x", (4, 7, 300)), seeded_floats("image", (2, 1, 20, 5, 4))
    x[1], x[2, 0, 0], x[3, 0, 0] = 0, np.inf, np.nan
    pads = np.array([1, 0, 2, 1])
    return [
        _case("MatMulInteger", x, (300, 83)),
        _case("MatMulInteger", x, (300, 1)),
        _case("ConvInteger", image, (83, 20, 3, 2), pads=pads),
        _case("ConvInteger", image, (20, 1, 3, 3), pads=pads, group=20),
    ]


def _case(
    operator: str, x: Tensor, shape: tuple[int, ...], **attributes: Attribute
) -> tuple[Graph, list[Tensor]]:
    """Quantize the feed, and multiply it by weights of this shape."""
    outputs = shape[0 if operator == "ConvInteger" else 1]
    constants = seeded_octets("w", shape), seeded_octets("zeros", (outputs,))
    nodes = Node("DynamicQuantizeLinear", (0,), 3), Node(operator, (3, 1, 5, 2), 1, attributes)
    return Graph(1, constants, nodes, (4, 5, 6)), [x]

"""Takes off the head with which a masked language model guesses words."""

from typing import Final

from onnx import ModelProto, TensorProto
from onnx.helper import make_node, make_tensor_value_info

STATES: Final = "last_hidden_state"
_PRODUCTS: Final = ("MatMul", "MatMulInteger", "Gemm")
_PREPARING: Final = ("DynamicQuantizeLinear", "Reshape")
"""They can stand between the states and a product."""


def drop_word_head(model: ModelProto) -> None:
    """Let a graph that gives only `logits` give the states of its tokens instead.

    The head must have two products, a dense layer and the table of words, as that of BERT has.
    """
    graph = model.graph
    products = [node for node in graph.node if node.op_type in _PRODUCTS and node.input]
    if [value.name for value in graph.output] != ["logits"] or len(products) < 2:
        return
    states = products[-2].input[0]
    for node in reversed(graph.node):
        if node.op_type in _PREPARING and node.input and states in node.output:
            states = node.input[0]
    if states != STATES:
        graph.node.append(make_node("Identity", [states], [STATES]))
    graph.output[0].CopyFrom(make_tensor_value_info(STATES, TensorProto.FLOAT, None))

"""Divides consecutive steps of arithmetic into chains: expressions with one result each."""

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

import numpy as np

from compute.exact.graph.form import Tensor
from compute.exact.graph.fusion.kernels import Operation
from compute.exact.graph.steps import Step

_PLAIN: Final = {
    "Add": Operation.ADD,
    "Sub": Operation.SUBTRACT,
    "Mul": Operation.MULTIPLY,
    "Div": Operation.DIVIDE,
    "Sqrt": Operation.SQRT,
    "Relu": Operation.RELU,
    "Sigmoid": Operation.SIGMOID,
    "Tanh": Operation.TANH,
    "Erf": Operation.ERF,
}
_POWERS: Final = {0.5: Operation.SQRT, 2: Operation.MULTIPLY, 3: Operation.CUBE}
_COPYING: Final = {
    *_PLAIN,
    *("Clip", "Gelu", "LayerNormalization", "BatchNormalization", "MaxPool", "Shape"),
    *("Conv", "ConvInteger", "Gemm", "MatMul", "MatMulInteger", "DynamicQuantizeLinear"),
}
"""Their outputs are new arrays, which share no memory with an input or with anything kept."""


class Term(NamedTuple):
    """What one step calculates."""

    operation: Operation
    operands: tuple[int, ...]
    step: Step
    axis: int = -1
    """Of the graph, for a mean or a softmax."""

    @property
    def result(self) -> int:
        return self.step.outputs[0]


class Chain(NamedTuple):
    """Terms in the order of their steps. Only the last result is read elsewhere."""

    terms: list[Term]
    inputs: list[int]
    spent: list[int]
    """The inputs whose memory nothing needs after this chain."""


class Uses:
    """Says which steps make and read each value."""

    def __init__(self, steps: Sequence[Step], outputs: Sequence[int]) -> None:
        self._outputs = set(outputs)
        self._makers = {value: step for step in steps for value in step.outputs}
        self._readers: dict[int, set[Step]] = {}
        for step in steps:
            for value in step.inputs:
                self._readers.setdefault(value, set()).add(step)
        self._viewers = {
            value: {step for step in readers if step.node.operator not in _COPYING}
            for value, readers in self._readers.items()
        }

    def is_inner(self, value: int, steps: set[Step]) -> bool:
        """Say whether these steps are all that needs a value."""
        return value not in self._outputs and self._readers.get(value, set()) <= steps

    def is_alone(self, value: int, steps: set[Step]) -> bool:
        """Say whether no other tensor can share its memory, unless these steps make one."""
        maker = self._makers.get(value)
        is_new = maker is not None and maker.node.operator in _COPYING
        return is_new and self._viewers[value] <= steps


def read_term(step: Step, constants: Mapping[int, Tensor]) -> Term | None:
    """Describe a step that a chain can calculate, if its tensors turn out to fit."""
    node = step.node
    if node.version != 1 or None in node.inputs:
        return None
    operands = tuple(value for value in node.inputs if value is not None)
    numbers = [_read_number(constants.get(value)) for value in operands[1:]]
    match node.operator, numbers:
        case name, _ if name in _PLAIN:
            return Term(_PLAIN[name], operands, step)
        case "Pow", [exponent] if exponent in _POWERS:
            return Term(_POWERS[exponent], (operands[0], operands[0]), step)
        case "Clip", [float(), float()]:
            return Term(Operation.CLIP, operands, step)
        case "Gelu", _ if node.attributes.get("approximate", "none") == "none":
            return Term(Operation.GELU, operands, step)
        case "Cast", _ if node.attributes["to"] == 1:
            return Term(Operation.CONVERT, operands, step)
        case "ReduceMean", [int(axis)] if node.attributes.get("keepdims", 1):
            return Term(Operation.MEAN, operands[:1], step, axis)
        case "Softmax", _:
            return Term(Operation.SOFTMAX, operands, step, int(node.attributes.get("axis", -1)))
    return None


def divide_chains(terms: Sequence[Term], uses: Uses) -> list[Chain]:
    """Give chains in an order in which they can run. Their steps may be interleaved."""
    groups: list[tuple[list[Term], set[Step]]] = []
    for term in reversed(terms):
        owners = (group for group in groups if _feeds_only(term, group[1], uses))
        if (owner := next(owners, None)) is None:
            groups.append(owner := ([], set()))
        owner[0].insert(0, term)
        owner[1].add(term.step)
    dying = {value for term in terms for value in term.step.last_uses}
    chains: list[Chain] = []
    for own, steps in groups:
        read = {value for term in own for value in term.operands}
        inputs = sorted(read - {term.result for term in own})
        spent = [value for value in inputs if value in dying and uses.is_alone(value, steps)]
        dying -= read
        chains.insert(0, Chain(own, inputs, spent))
    return chains


def _feeds_only(term: Term, steps: set[Step], uses: Uses) -> bool:
    return term.result not in term.step.last_uses and uses.is_inner(term.result, steps)


def _read_number(x: Tensor | None) -> int | float | None:
    """A longer shape than that of a list could add axes to a result."""
    if x is None or x.size != 1 or x.ndim > 2 or not np.issubdtype(x.dtype, np.number):
        return None
    number: int | float = x.item()
    return number

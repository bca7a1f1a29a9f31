"""Builds the graph from a model's nodes. Numbers take the place of all names."""

from collections.abc import Collection
from typing import Final, TypeAlias

import numpy as np
from onnx import ModelProto

from compute.exact.graph.form import TYPES, Attribute, Graph, Node, Tensor
from compute.exact.graph.operators import find_unsupported
from compute.formats.onnx.importing.drafts import Draft, Name, outer_name
from compute.formats.onnx.importing.opsets import (
    Output,
    Term,
    Value,
    find_unknown,
    settle_corners,
    upgrade,
)
from compute.formats.onnx.importing.refusal import Refusal
from compute.formats.onnx.importing.tensors import TensorReader
from compute.formats.onnx.packing import malformed

Classes: TypeAlias = tuple[int | str, ...]

VANISHING: Final = ("Constant", "Dropout", "Identity", "ZipMap")
"""Operators that leave no node."""
_SCALARS: Final[dict[type, type]] = {int: np.int64, float: np.float32, str: object}


class Assembly:
    def __init__(self, model: ModelProto, tensors: TensorReader, refusal: Refusal) -> None:
        graph, self._is_from_pytorch = model.graph, model.producer_name == "pytorch"
        self._tensors, self._refusal = tensors, refusal
        self._weights = {outer_name(it.name): it for it in graph.initializer}
        self._sparse = {outer_name(it.values.name) for it in graph.sparse_initializer}
        self._outputs = [outer_name(it.name) for it in graph.output]
        self.inputs = [it for it in graph.input if outer_name(it.name) not in self._weights]
        """Old files also list their weights as inputs."""
        self.zipped: dict[Name | None, Classes] = {}
        """The values that a ZipMap has made. They stay matrices."""
        self._values: dict[Name, Value] = {}
        self._terms: dict[Term, None] = {}
        for place, value in enumerate(self.inputs):
            self._define(outer_name(value.name), place)

    def add(self, draft: Draft) -> None:
        """Take the next node. What cannot run is noted in the refusal."""
        inputs = [name and self._find(name) for name in draft.inputs]
        # The outputs of Split say into how many parts it cuts.
        is_split = draft.operator == "Split"
        declared = sum(is_split or name is not None for name in draft.outputs)
        term = Term(draft.operator, inputs, self._read_attributes(draft), declared)
        value: Value = _stand_in()
        if cause := find_unknown(draft.domain, draft.operator, draft.opset):
            self._refusal.add(cause)
        elif draft.operator in VANISHING:
            value = self._dissolve(draft, term)
        else:
            term = upgrade(term, draft.opset)
            if self._is_from_pytorch:
                settle_corners(term)
            term.outputs = declared if is_split else draft.used_outputs
            append_term(self._terms, term)
        for place, name in enumerate(draft.outputs[: draft.used_outputs]):
            self._define(name, Output(term, place) if term in self._terms else value)

    def finish(self) -> Graph:
        """Number the values. The graph has a meaning only if nothing is refused."""
        outputs = [self._find(name) for name in self._outputs]
        graph = number_terms(len(self.inputs), self._terms, outputs)
        for node in graph.nodes:
            self._note_faults(node)
        return graph

    def find_classes(self) -> Classes:
        """Take those of the one ZipMap, or of the one classifier whose labels are an output."""
        choices = {self.zipped[name] for name in self._outputs if name in self.zipped}
        for name in () if choices else self._outputs:
            value: Value | None = self._find(name)
            while isinstance(value, Output) and value.term.operator in ("Cast", "Reshape"):
                value = value.term.inputs[0]
            if isinstance(value, Output) and value.place == 0:
                choices.add(_read_classes(value.term))
        choices.discard(())
        return choices.pop() if len(choices) == 1 else ()

    def _define(self, name: Name | None, value: Value) -> None:
        if name is None:
            return
        if name in self._values or name in self._weights:
            raise malformed(f"the value {name[1][:80]!a} is made twice")
        self._values[name] = value

    def _find(self, name: Name) -> Value:
        if name in self._sparse:
            self._refusal.add("sparse tensors")
            return _stand_in()
        if name not in self._values:
            if name not in self._weights:
                raise malformed(f"the value {name[1][:80]!a} is never made, or made from itself")
            self._values[name] = self._tensors.read(self._weights[name])
        return self._values[name]

    def _read_attributes(self, draft: Draft) -> dict[str, Attribute]:
        attributes = {}
        for name, attribute in draft.attributes.items():
            value = self._tensors.read_attribute(attribute)
            if value is None:
                is_body = attribute.HasField("g")
                self._refusal.add(draft.operator if is_body else f"{draft.operator} with {name}")
                continue
            if name in ("to", "dtype") and isinstance(value, int) and value not in TYPES:
                self._refusal.read_type(value)
                value = min(TYPES)
            attributes[name.lower()] = value
        return attributes

    def _dissolve(self, draft: Draft, term: Term) -> Value:
        if draft.used_outputs > 1:
            self._refusal.add(f"{term.operator} with {draft.used_outputs} outputs")
        if term.operator == "Constant":
            if len(draft.attributes) != 1:
                raise malformed("a Constant must have one value")
            x = next(iter(term.attributes.values()), _stand_in())
            return x if isinstance(x, np.ndarray) else np.array(x, _SCALARS[type(x)])
        if not term.inputs or term.inputs[0] is None:
            raise malformed(f"{term.operator} lacks its input")
        for mode in term.inputs[2:]:
            if mode is not None and (not isinstance(mode, np.ndarray) or mode.any()):
                self._refusal.add(f"{term.operator} in training mode")
        if classes := _read_classes(term) or self.zipped.get(draft.inputs[0]):
            self.zipped[draft.outputs[0]] = classes
        return term.inputs[0]

    def _note_faults(self, node: Node) -> None:
        """Note each option of a node that does not run. The registry tells only the first."""
        if not (fault := find_unsupported(node)):
            return
        self._refusal.add(fault)
        for name, value in node.attributes.items():
            alone = Node(node.operator, node.inputs, 1, {name: value})
            if (fault := find_unsupported(alone)) and " without " not in fault:
                self._refusal.add(fault)


def append_term(terms: dict[Term, None], term: Term) -> None:
    """Add a node, after those that a rule has made for it."""
    while term.inputs and term.inputs[-1] is None:
        term.inputs.pop()
    for value in term.inputs:
        if isinstance(value, Output) and value.term not in terms:
            append_term(terms, value.term)
    terms[term] = None


def number_terms(input_count: int, terms: Collection[Term], outputs: list[Value]) -> Graph:
    """Make a graph of nodes that are in their order."""
    read = [value for term in terms for value in term.inputs] + outputs
    constants = {id(x): x for x in read if isinstance(x, np.ndarray)}
    numbers = {key: input_count + place for place, key in enumerate(constants)}

    def number(value: Value) -> int:
        if isinstance(value, Output):
            return numbers[id(value.term)] + value.place
        return value if isinstance(value, int) else numbers[id(value)]

    nodes, count = [], input_count + len(constants)
    for term in terms:
        inputs = tuple(None if value is None else number(value) for value in term.inputs)
        nodes.append(Node(term.operator, inputs, term.outputs, term.attributes))
        numbers[id(term)] = count
        count += term.outputs
    return Graph(input_count, tuple(constants.values()), tuple(nodes), tuple(map(number, outputs)))


def _stand_in() -> Tensor:
    """Make a value for a refused node, so that the search for further causes goes on."""
    return np.zeros(1, np.float32)


def _read_classes(term: Term) -> Classes:
    for name, labels in sorted(term.attributes.items()):
        is_list = isinstance(labels, np.ndarray) and labels.size and labels.dtype.kind in "iO"
        if name.startswith("classlabels_") and is_list:
            return tuple(np.ravel(labels).tolist())
    return ()

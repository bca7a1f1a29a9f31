"""Lists the nodes that a model's outputs need, in order, with its own functions inlined."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final, TypeAlias

from onnx import AttributeProto, FunctionProto, ModelProto, NodeProto, OperatorSetIdProto

from compute.exact.graph.form import NODES_MAX
from compute.formats.onnx.importing.tensors import read_text
from compute.formats.onnx.packing import malformed
from p2p_aios.errors import Invalid

Name: TypeAlias = tuple[int, str]
"""Of a value: the number of the function's call, or 0, and its name there."""

_DEPTH_MAX: Final = 32
_ITEMS_MAX: Final = 16 * NODES_MAX
"""Nodes, with their inputs, outputs and attributes. Calls could multiply them without end."""


@dataclass(slots=True)
class Draft:
    """A node as the file has it."""

    domain: str
    operator: str
    opset: int
    inputs: list[Name | None]
    outputs: list[Name | None]
    attributes: dict[str, AttributeProto]
    used_outputs: int = 0
    """Up to the last one that is read."""


@dataclass(frozen=True, slots=True)
class _Scope:
    number: int
    depth: int
    opsets: Mapping[str, int]
    arguments: Mapping[str, Name | None]
    attributes: Mapping[str, AttributeProto]

    def find(self, name: str) -> Name | None:
        return self.arguments.get(name, (self.number, name)) if name else None


def outer_name(name: str) -> Name:
    return 0, name


def list_drafts(model: ModelProto) -> list[Draft]:
    """Raises Invalid: `graph_malformed`, `graph_unsupported`."""
    scope = _Scope(0, 0, _read_opsets(model.opset_import), {}, {})
    drafts = list(_Inliner(model).expand(model.graph.node, scope))
    makers: dict[Name, tuple[int, int]] = {}
    for place, draft in enumerate(drafts):
        for output, name in enumerate(draft.outputs):
            if name and makers.setdefault(name, (place, output)) != (place, output):
                raise malformed(f"the value {name[1][:80]!a} is made twice")
    needed = [outer_name(value.name) for value in model.graph.output]
    sources: dict[int, list[int]] = {}
    while needed:
        if (name := needed.pop()) in makers:
            place, output = makers[name]
            draft = drafts[place]
            draft.used_outputs = max(draft.used_outputs, output + 1)
            if place not in sources:
                inner = _inner_reads(draft) if name == outer_name(name[1]) else ()
                read = [*draft.inputs, *map(outer_name, inner)]
                made = [it for it in read if it is not None and it in makers]
                sources[place] = [makers[it][0] for it in made]
                needed += made
    return [drafts[place] for place in _sort(sources)]


class _Inliner:
    def __init__(self, model: ModelProto) -> None:
        self._functions = {(it.domain, it.name, it.overload): it for it in model.functions}
        self._calls = self._items = 0

    def expand(self, nodes: Iterable[NodeProto], scope: _Scope) -> Iterator[Draft]:
        for node in nodes:
            self._count(1 + len(node.input) + len(node.output) + len(node.attribute))
            attributes = {
                read_text(it.name): scope.attributes[it.ref_attr_name] if it.ref_attr_name else it
                for it in node.attribute
                if not it.ref_attr_name or it.ref_attr_name in scope.attributes
            }
            domain, operator = _read_domain(node.domain), read_text(node.op_type)
            inputs, outputs = list(map(scope.find, node.input)), list(map(scope.find, node.output))
            opset = scope.opsets.get(domain, 0)
            draft = Draft(domain, operator, opset, inputs, outputs, attributes)
            if function := self._functions.get((node.domain, operator, node.overload)):
                yield from self._call(function, draft, scope)
            else:
                yield draft

    def _call(self, function: FunctionProto, call: Draft, outer: _Scope) -> Iterator[Draft]:
        if outer.depth == _DEPTH_MAX:
            why = f"the model's functions call themselves, or nest deeper than {_DEPTH_MAX}"
            raise Invalid("graph_unsupported", why)
        self._calls += 1
        opsets = {**outer.opsets, **_read_opsets(function.opset_import)}
        self._count(len(function.input) + len(function.attribute_proto) + len(opsets))
        given = dict(zip(function.input, call.inputs, strict=False))
        arguments = {name: given.get(name) for name in function.input}
        attributes = {it.name: it for it in function.attribute_proto} | call.attributes
        scope = _Scope(self._calls, outer.depth + 1, opsets, arguments, attributes)
        yield from self.expand(function.node, scope)
        for inner, name in zip(function.output, call.outputs, strict=False):
            yield Draft("", "Identity", 1, [scope.find(inner)], [name], {})

    def _count(self, items: int) -> None:
        self._items += items
        if self._items > _ITEMS_MAX:
            raise Invalid("graph_unsupported", "the model has too many nodes")


def _read_domain(domain: str) -> str:
    return "" if domain == "ai.onnx" else read_text(domain)


def _read_opsets(imports: Iterable[OperatorSetIdProto]) -> dict[str, int]:
    """Of several versions for one domain, the highest holds."""
    return dict(sorted((_read_domain(it.domain), it.version) for it in imports))


def _inner_reads(draft: Draft) -> Iterator[str]:
    """Name what the body of a loop or branch reads, so that the refusal covers its sources."""
    attributes = list(draft.attributes.values())
    while attributes:
        for node in attributes.pop().g.node:
            yield from node.input
            attributes += node.attribute


def _sort(sources: Mapping[int, list[int]]) -> Iterator[int]:
    """Keep the order of the file, but move a node before its readers, as ONNX Runtime does.

    A circle stays out of order, and `assembly` refuses it.
    """
    seen: set[int] = set()
    stack = [(place, False) for place in sorted(sources, reverse=True)]
    while stack:
        place, is_ready = stack.pop()
        if is_ready:
            yield place
        elif place not in seen:
            seen.add(place)
            stack.append((place, True))
            stack += [(source, False) for source in reversed(sources[place])]

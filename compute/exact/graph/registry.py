"""The list of operators. The signature of each says what a node may give it.

    @operator("LeakyRelu")
    def leaky_relu(call: Call, x: Floats, *, alpha: float = 0.01) -> Tensor: ...

Positional parameters are inputs, with one of the types below or `Tensor`. Keyword parameters are
attributes: int, float, str, a `Literal` of the choices that run, `Ints`, or a type of tensors.
Tensors of attributes have no hidden axis. An operator never writes into its inputs.

An operator with large attributes is a class. `__init__(self, call, *, attributes)` checks and
arranges them when the graph is loaded, and `__call__(self, call, inputs)` runs.
"""

import inspect
from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property, partial
from inspect import Parameter
from types import UnionType
from typing import Annotated, Any, Final, Literal, TypeAlias, TypeVar, Union, get_args, get_origin

import numpy as np

from compute.exact.graph.calls import Call
from compute.exact.graph.form import NODE_VALUES_MAX, RANK_MAX, TYPES, Attribute, Node, Tensor

TypeSet: TypeAlias = frozenset[np.dtype[Any]]
_F = TypeVar("_F", bound=Callable[..., Any])


def types_of(kinds: str) -> TypeSet:
    """Choose types by numpy's letters for their kinds."""
    return frozenset(dtype for dtype in TYPES.values() if dtype.kind in kinds)


Singles: TypeAlias = Annotated[Tensor, frozenset({np.dtype(np.float32)})]
Floats: TypeAlias = Annotated[Tensor, types_of("f")]
Integers: TypeAlias = Annotated[Tensor, types_of("iu")]
Indices: TypeAlias = Annotated[Tensor, frozenset({np.dtype(np.int32), np.dtype(np.int64)})]
Octets: TypeAlias = Annotated[Tensor, frozenset({np.dtype(np.int8), np.dtype(np.uint8)})]
Numbers: TypeAlias = Annotated[Tensor, types_of("fiu")]
Bools: TypeAlias = Annotated[Tensor, types_of("b")]
Texts: TypeAlias = Annotated[Tensor, types_of("O")]
Ints: TypeAlias = tuple[int, ...]
"""An attribute with at most two numbers for each axis."""
Flag: TypeAlias = Literal[0, 1]
_ANY_TYPE: Final = frozenset(TYPES.values())
_SHOWN_MAX: Final = 40


@dataclass(frozen=True)
class Operator:
    code: Callable[..., Any]
    outputs_max: int
    weights: tuple[int, ...]
    """The inputs that it lays out with `Call.prepared`."""
    since: int
    """The first version of the format that has it."""

    def find_fault(self, node: Node) -> str | None:
        """Say what keeps a node from running, in words that follow the operator's name."""
        if not 1 <= node.outputs <= self.outputs_max:
            return f"with {node.outputs} outputs"
        takes_many = any(it.kind is Parameter.VAR_POSITIONAL for it in self._inputs)
        if len(node.inputs) > (NODE_VALUES_MAX if takes_many else len(self._inputs)):
            return f"with {len(node.inputs)} inputs"
        for place in range(max(len(node.inputs), len(self._inputs))):
            is_given = place < len(node.inputs) and node.inputs[place] is not None
            if not is_given and self._input(place).default is Parameter.empty:
                return f"without its input {place + 1}"
        for name, value in node.attributes.items():
            if name not in self._attributes:
                return f"with the attribute {name[:_SHOWN_MAX]!a}"
            if not _fits(value, _annotation(self._attributes[name])):
                shown = "this list" if isinstance(value, np.ndarray) else ascii(value)
                return f"with {name} = {shown[:_SHOWN_MAX]}"
        for name, parameter in self._attributes.items():
            if parameter.default is Parameter.empty and name not in node.attributes:
                return f"without the attribute {name}"
        return None

    def input_types(self, node: Node) -> list[TypeSet]:
        return [_types(_annotation(self._input(place))) for place in range(len(node.inputs))]

    def bind(self, node: Node, call: Call) -> Callable[..., Any]:
        """Give it the attributes of a node without a fault. Raises Invalid."""
        attributes: dict[str, Any] = dict(node.attributes)
        for name, value in attributes.items():
            if _annotation(self._attributes[name]) == Ints:
                attributes[name] = tuple(value.tolist())
        bound = partial(self.code, **attributes)
        return bound(call) if inspect.isclass(self.code) else bound

    def _input(self, place: int) -> Parameter:
        return self._inputs[min(place, len(self._inputs) - 1)]

    @cached_property
    def _inputs(self) -> list[Parameter]:
        run = partial(self.code.__call__, None) if inspect.isclass(self.code) else self.code
        _, *parameters = inspect.signature(run).parameters.values()
        return [it for it in parameters if it.kind is not Parameter.KEYWORD_ONLY]

    @cached_property
    def _attributes(self) -> dict[str, Parameter]:
        parameters = inspect.signature(self.code).parameters.values()
        return {it.name: it for it in parameters if it.kind is Parameter.KEYWORD_ONLY}


OPERATORS: Final[dict[tuple[str, int], Operator]] = {}
"""By name and version. Importing the package `operators` fills it."""


def operator(
    name: str, version: int = 1, outputs_max: int = 1, weights: tuple[int, ...] = (), since: int = 1
) -> Callable[[_F], _F]:
    """Register a definition. Once released, its bits, errors and charges never change."""

    def register(code: _F) -> _F:
        OPERATORS[name, version] = Operator(code, outputs_max, weights, since)
        return code

    return register


def _annotation(parameter: Parameter) -> Any:
    """Take `| None` off."""
    kind = parameter.annotation
    return get_args(kind)[0] if get_origin(kind) in (Union, UnionType) else kind


def _types(kind: Any) -> TypeSet:
    return get_args(kind)[1] if get_origin(kind) is Annotated else _ANY_TYPE


def _fits(value: Attribute, kind: Any) -> bool:
    if kind in (int, float, str):
        return type(value) is kind
    if get_origin(kind) is Literal:
        return type(value) in (int, str) and value in get_args(kind)
    if not isinstance(value, np.ndarray):
        return False
    if kind == Ints:
        return value.dtype == np.int64 and value.ndim == 1 and len(value) <= 2 * RANK_MAX
    return value.dtype in _types(kind)

"""ONNX's own node tests, and seeded mutations of them."""

import inspect
import warnings
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cache
from math import prod
from random import Random
from typing import Literal, NamedTuple, get_args, get_origin

import numpy as np
from onnx import TensorProto, numpy_helper
from onnx.backend.test.case.node import collect_testcases

from compute.exact.graph.form import TEXT, TYPES, Graph, Node, Tensor
from compute.exact.graph.loops import reference
from compute.exact.graph.program import Program
from compute.exact.graph.registry import OPERATORS
from compute.formats.onnx.importing import import_proto
from compute.formats.onnx.importing.opsets import OPSETS
from p2p_aios.errors import Invalid
from tests.graphs.building import tensor
from tests.graphs.further_cases import FURTHER_CASES

INTEGERS = [0, 1, -1, 2, -2, 3, 5, 64, 2**31 - 1, -(2**31), 2**40, 2**63 - 1, -(2**63)]
FLOATS = [0.0, -0.0, 1.0, -1.0, 0.5, 2.0, 3.0, 1e-40, 1e-20, 3e38, np.inf, -np.inf, np.nan]
TEXTS = ["", "a", "1", "-2.5", "a b", "İß", "\0", "x" * 700]


class Case(NamedTuple):
    name: str
    graph: Graph
    inputs: list[Tensor]
    expected: list[Tensor]
    rtol: float
    atol: float


@dataclass(frozen=True)
class Trial:
    """A node with its inputs, which it reads by their places."""

    node: Node
    inputs: list[Tensor]

    def graph(self, fed: list[int]) -> Graph:
        """Make a graph in which these inputs are fed, and the others are constants."""
        count = len(self.inputs)
        order = fed + [place for place in range(count) if place not in fed]
        inputs = tuple(None if it is None else order.index(it) for it in self.node.inputs)
        constants = tuple(self.inputs[place] for place in order[len(fed) :])
        outputs = tuple(range(count, count + self.node.outputs))
        return Graph(len(fed), constants, (replace(self.node, inputs=inputs),), outputs)


@cache
def list_cases() -> list[Case]:
    """List those that the importer takes."""
    with warnings.catch_warnings(action="ignore"):
        tests = collect_testcases(None)
    cases = []
    for test in tests:
        # A test has the newest opset of its operator, also if only other tests need it.
        for opset in test.model.opset_import:
            if opset.domain == "":
                opset.version = min(opset.version, OPSETS[""][-1])
        with suppress(Invalid):
            graph = import_proto(test.model).graph
            inputs, expected = ([_read(x) for x in side] for side in test.data_sets[0])
            cases.append(Case(test.name, graph, inputs, expected, test.rtol, test.atol))
    return cases


@cache
def list_trials() -> dict[str, list[Trial]]:
    """List the small cases of one node that run, by its operator."""
    trials: dict[str, list[Trial]] = {}
    for graph, feeds in [(case.graph, case.inputs) for case in list_cases()] + FURTHER_CASES:
        inputs = [*feeds, *graph.constants]
        if len(graph.nodes) == 1 and all(x.size < 10_000 for x in inputs) and _runs(graph, feeds):
            (node,) = graph.nodes
            trials.setdefault(node.operator, []).append(Trial(node, inputs))
    return trials


def mutate(trial: Trial, random: Random) -> Trial:
    """Change one thing about it."""
    inputs, place = list(trial.inputs), random.randrange(len(trial.inputs))
    x, dtype = inputs[place], random.choice(list(TYPES.values()))
    match random.randrange(8):
        case 0:
            inputs[place] = _resized(x, [random.randrange(4) for _ in range(random.randrange(5))])
        case 1 if x.ndim:
            return _stretched(trial, random.choice(x.shape), random.choice([0, 1, 2, 17]))
        case 2:
            inputs[place] = _retyped(x, dtype)
        case 3:
            inputs = [_retyped(own, dtype) if own.dtype == x.dtype else own for own in inputs]
        case 4 | 5:
            return replace(trial, node=_with_other_attribute(trial.node, random))
        case 6:
            inputs[place] = x[0, ...] if x.ndim and len(x) and random.randrange(2) else x[None]
        case _:
            inputs[place] = with_edges(x, random)
    return replace(trial, inputs=inputs)


def enlarge(trial: Trial, values: int) -> Iterator[Trial]:
    """Stretch each length in turn, until the largest input has about so many values."""
    largest = max(trial.inputs, key=lambda x: x.size)
    for length in sorted(set(largest.shape)) if largest.size else ():
        factor = (values / largest.size) ** (1 / largest.shape.count(length))
        stretched = length * max(1, int(factor))
        if all(x.size * factor ** x.shape.count(length) < 4 * values for x in trial.inputs):
            yield _stretched(trial, length, stretched)
        shape = [stretched if own == length else own for own in largest.shape]
        yield replace(
            trial, inputs=[_resized(x, shape) if x is largest else x for x in trial.inputs]
        )


def with_edges(x: Tensor, random: Random) -> Tensor:
    """Put extreme values into some places."""
    edges = np.array({"f": FLOATS, "O": TEXTS}.get(x.dtype.kind, INTEGERS)).astype(x.dtype)
    y = x.flatten()
    for _ in range(min(x.size, random.choice([1, 3, 50]))):
        y[random.randrange(x.size)] = edges[random.randrange(len(edges))]
    return y.reshape(x.shape)


def shuffled(x: Tensor, random: Random) -> Tensor:
    return np.random.default_rng(random.getrandbits(32)).permutation(x.ravel()).reshape(x.shape)


def disguised(x: Tensor, random: Random) -> Tensor:
    """Give the same values with other strides and other bits of NaN, and forbid writing."""
    order = random.sample(range(x.ndim), x.ndim)
    steps = [random.choice([1, 1, -1, 2]) for _ in order]
    room = np.empty([x.shape[axis] * abs(steps[axis]) for axis in order], x.dtype)
    y = room.transpose(np.argsort(order))[(*(slice(None, None, step) for step in steps), ...)]
    y[...] = x
    if x.dtype.kind == "f":
        y.view(f"i{x.itemsize}")[np.isnan(x)] = -2
    y.flags.writeable = False
    return y


def _runs(graph: Graph, feeds: list[Tensor]) -> bool:
    with suppress(Invalid):
        return not next(Program(graph, reference).run([x[None] for x in feeds])).fault
    return False


def _read(value: object) -> Tensor:
    return tensor(numpy_helper.to_array(value) if isinstance(value, TensorProto) else value)


def _resized(x: Tensor, shape: list[int]) -> Tensor:
    values = x.ravel() if x.size else _retyped(np.zeros(1), x.dtype)
    return values[np.arange(prod(shape)) % len(values)].reshape(shape)


def _stretched(trial: Trial, old: int, new: int) -> Trial:
    inputs = [_resized(x, [new if own == old else own for own in x.shape]) for x in trial.inputs]
    return replace(trial, inputs=inputs)


def _retyped(x: Tensor, dtype: np.dtype) -> Tensor:
    if dtype == TEXT:
        return x.astype(str).astype(TEXT)
    with np.errstate(all="ignore"):
        return np.ones(x.shape, dtype) if x.dtype == TEXT else x.astype(dtype)


def _with_other_attribute(node: Node, random: Random) -> Node:
    parameters = inspect.signature(OPERATORS[node.operator, node.version].code).parameters.values()
    if not (attributes := [it for it in parameters if it.kind is it.KEYWORD_ONLY]):
        return node
    chosen = random.choice(attributes)
    value = node.attributes.get(chosen.name, chosen.default)
    if get_origin(chosen.annotation) is Literal:
        value = random.choice(get_args(chosen.annotation))
    elif isinstance(value, np.ndarray):
        shorter = _resized(value, [random.randrange(5)])
        value = random.choice([with_edges(value, random), shuffled(value, random), shorter])
    elif isinstance(value, float | str):
        value = random.choice(FLOATS if isinstance(value, float) else TEXTS)
    elif chosen.annotation in (int, int | None):
        value = random.choice(INTEGERS)
    else:
        value = np.array(random.choices(INTEGERS, k=random.randrange(5)), np.int64)
    return replace(node, attributes={**node.attributes, chosen.name: value})

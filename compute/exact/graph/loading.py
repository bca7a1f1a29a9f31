"""Checks a stranger's graph, and calculates beforehand what depends on no row.

Loading has a ceiling that follows from the size of the graph. What does not fit under it is left
to the rows, which then pay for it.
"""

from collections import Counter
from contextlib import suppress
from typing import Final, NamedTuple

import numpy as np

from compute.exact.graph.calls import PREPARING_WORK
from compute.exact.graph.form import (
    FORMAT_VERSION,
    NODE_VALUES_MAX,
    NODES_MAX,
    TEXT,
    Cost,
    Graph,
    Tensor,
)
from compute.exact.graph.loops import Loops
from compute.exact.graph.meter import CALL_WORK, NODE_WORK, Meter, unsupported
from compute.exact.graph.operators import find_unsupported
from compute.exact.graph.steps import Step, row_bytes
from p2p_aios.errors import Invalid

_LEAST: Final = Cost(1 << 33, 1 << 27)
_PER_BYTE: Final = Cost(2_000, 6)


class LoadedGraph(NamedTuple):
    steps: list[Step]
    constants: dict[int, Tensor]
    cost: Cost


def loading_ceiling(size_bytes: int) -> Cost:
    """Say what loading may take at most, for a graph whose tensors have this size."""
    return Cost(
        _LEAST.work + _PER_BYTE.work * size_bytes,
        _LEAST.memory_bytes + _PER_BYTE.memory_bytes * size_bytes,
    )


def check_graph(graph: Graph, format_version: int = FORMAT_VERSION) -> None:
    """Check its form. Raises Invalid: `graph_unsupported`, `graph_malformed`."""
    if len(graph.nodes) > NODES_MAX or max(graph.inputs, len(graph.outputs)) > NODE_VALUES_MAX:
        why = f"a graph has at most {NODES_MAX:,} nodes, and {NODE_VALUES_MAX:,} inputs or outputs"
        raise unsupported(why)
    faults = {find_unsupported(node, format_version) for node in graph.nodes}
    if lacking := sorted(filter(None, faults)):
        raise unsupported(f"these operators do not run: {'; '.join(lacking)}")
    count = graph.inputs + len(graph.constants)
    for node in graph.nodes:
        if not all(value is None or 0 <= value < count for value in node.inputs):
            raise Invalid("graph_malformed", f"{node.operator} reads a value before it is made")
        count += node.outputs
    if count + sum(len(node.inputs) for node in graph.nodes) > 8 * NODES_MAX:
        raise unsupported("the nodes have too many inputs and outputs")
    if not all(0 <= value < count for value in graph.outputs):
        raise Invalid("graph_malformed", "no node makes an output of the graph")


def load_graph(graph: Graph, loops: Loops) -> LoadedGraph:
    """Make the steps that rows run. Raises as `check_graph`."""
    check_graph(graph)
    meter = Meter(loading_ceiling(_count_bytes(graph)))
    constants = {graph.inputs + at: x[None] for at, x in enumerate(graph.constants)}
    with np.errstate(all="ignore"):
        steps = _fold(_bind(graph, loops, meter), constants, graph, meter)
    with suppress(Invalid):
        for step in steps:
            if step.weights and all(value in constants for value in step.weights):
                count = sum(constants[value].size for value in step.weights)
                meter.hold(4 * count)
                meter.spend(PREPARING_WORK * count)
                step.kept = []
    last_steps = {value: step for step in steps for value in (*step.inputs, *step.outputs)}
    for value in last_steps.keys() - constants.keys() - set(graph.outputs):
        last_steps[value].last_uses.append(value)
    links = sum(len(node.inputs) + node.outputs for node in graph.nodes)
    binding = 2 * (NODE_WORK * len(graph.nodes) + CALL_WORK * links)
    work = min(meter.work, meter.ceiling.work) + binding
    return LoadedGraph(steps, constants, Cost(work, meter.peak_bytes))


def _bind(graph: Graph, loops: Loops, meter: Meter) -> list[Step]:
    steps, count = [], graph.inputs + len(graph.constants)
    faults = set()
    for node in graph.nodes:
        try:
            steps.append(Step(node, count, loops, meter))
        except Invalid as fault:
            faults.add(f"{node.operator}: {fault.message}")
        count += node.outputs
    if faults:
        raise unsupported(f"these nodes do not run: {'; '.join(sorted(faults))}")
    return steps


def _fold(
    steps: list[Step], constants: dict[int, Tensor], graph: Graph, meter: Meter
) -> list[Step]:
    """Run the steps that read only constants, and give the others."""
    readers = Counter(value for step in steps for value in step.inputs)
    readers.update(graph.outputs)
    given, remaining = set(constants), []
    for step in steps:
        if not step.inputs <= constants.keys():
            remaining.append(step)
            continue
        held_bytes = meter.held_bytes
        try:
            constants.update(step.run({}, constants, meter))
        except Invalid:
            meter.held_bytes = held_bytes
            remaining.append(step)
            continue
        readers.subtract(step.inputs)
        for value in step.inputs - given:
            if not readers[value]:
                meter.held_bytes -= row_bytes(constants.pop(value))
    return remaining


def _count_bytes(graph: Graph) -> int:
    attributes = [value for node in graph.nodes for value in node.attributes.values()]
    tensors = [x for x in (*graph.constants, *attributes) if isinstance(x, np.ndarray)]
    return sum(x.nbytes + (sum(map(len, x.flat)) if x.dtype == TEXT else 0) for x in tensors)

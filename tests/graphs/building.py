"""Builds small graphs, and runs them."""

from collections.abc import Sequence
from typing import Any

import numpy as np

from compute.exact.graph.form import COST_MAX, TEXT, Cost, Graph, Node, Tensor
from compute.exact.graph.loops import reference
from compute.exact.graph.program import Outcome, Program


def tensor(value: Any) -> Tensor:
    """Turn Python's floats into float32, and strings into texts. numpy's types stay."""
    x = np.asarray(value)
    if x.dtype.kind == "U":
        return x.astype(TEXT)
    return x.astype(np.float32) if x.dtype.kind == "f" and not hasattr(value, "dtype") else x


def one_node(
    name: str, *constants: Any, fed: int = 1, outputs: int = 1, **attributes: Any
) -> Graph:
    """Make a graph whose node reads the feeds, and then the constants. None leaves one out."""
    given = tuple(tensor(x) for x in constants if x is not None)
    first = fed + len(given)
    numbers = iter(range(fed, first))
    inputs = (*range(fed), *(None if x is None else next(numbers) for x in constants))
    lists = {key: tensor(value) for key, value in attributes.items() if isinstance(value, list)}
    node = Node(name, inputs, outputs, attributes | lists)
    return Graph(fed, given, (node,), tuple(range(first, first + outputs)))


def run_together(
    program: Program, feeds: Sequence[Tensor], ceiling: Cost = COST_MAX
) -> list[Outcome]:
    """Run rows as one group, and give each its own outcome, without the axis for rows."""
    program._group_rows = len(feeds[0]) if feeds else 1
    outcomes = [
        outcome._replace(rows=row, outputs=tuple(y[place, ...] for y in outcome.outputs))
        for outcome in program.run(feeds, ceiling)
        for place, row in enumerate(outcome.rows)
    ]
    return sorted(outcomes, key=lambda outcome: outcome.rows)


def calculate(name: str, x: Any, *constants: Any, **attributes: Any) -> Any:
    """Run `one_node` for one row, and give its output, or several. Raises the row's fault."""
    program = Program(one_node(name, *constants, **attributes), reference)
    (outcome,) = run_together(program, [tensor(x)[None]])
    if outcome.fault:
        raise outcome.fault
    return outcome.outputs if len(outcome.outputs) > 1 else outcome.outputs[0]


def fingerprint(outcome: Outcome) -> tuple[Any, ...]:
    """Give all on which machines must agree: the error, the cost and the bits."""
    bits = [
        (y.dtype, y.shape, y.tolist() if y.dtype == TEXT else y.tobytes()) for y in outcome.outputs
    ]
    return outcome.fault and (outcome.fault.code, outcome.fault.message), outcome.cost, bits

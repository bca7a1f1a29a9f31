"""The tasks that treat each row by itself."""

from collections.abc import Callable
from functools import cache

from compute.exact.float32.compiled.rows import gelu_rows, norm_rows, swiglu_rows
from compute.exact.float32.compiled.vectors import load, store, store_one
from compute.exact.float32.formulas import Values, soft_cap
from compute.exact.float32.kernels import CHAINS
from compute.exact.steps.table import Operation, Step, Task, operands, view_floats, view_integers


@Task
def add(op: Operation, step: Step, band: int, _part: int) -> None:
    y, x, other = operands(op, step, band)
    for row in range(len(y)):
        for i in range(0, op.y_width, CHAINS):
            store(y[row], i, load(x[row], i) + load(other[row], i))


@Task
def norm(op: Operation, step: Step, band: int, _part: int) -> None:
    """Normalize each head by itself. The whole row may be one. An RMS norm has no bias."""
    y, x, _ = operands(op, step, band)
    gain = view_floats(op.weights, (op.head_width,))
    bias = view_floats(op.bias, (op.head_width,)) if op.bias else gain
    for first in range(0, op.y_width, op.head_width):
        head = slice(first, first + op.head_width)
        norm_rows(y[:, head], x[:, head], gain, bias, op.bias != 0, op.epsilon)


@Task
def gelu(op: Operation, step: Step, band: int, _part: int) -> None:
    y, x, _ = operands(op, step, band)
    gelu_rows(y, x)


@Task
def swiglu(op: Operation, step: Step, band: int, _part: int) -> None:
    y, x, _ = operands(op, step, band)
    swiglu_rows(y, x[:, : op.y_width], x[:, op.y_width :])


@cache
def gating(formula: Callable[[Values, Values], Values]) -> Task:
    """Make the task of a gated linear unit. x is the gate, and the other input what passes it."""

    def gate(op: Operation, step: Step, band: int, _part: int) -> None:
        y, x, other = operands(op, step, band)
        for row in range(len(y)):
            up = other[row, : op.y_width]
            for i in range(0, op.y_width, CHAINS):
                store(y[row], i, formula(load(x[row], i), load(up, i)))

    return Task(gate, formula.__name__)


@Task
def scale(op: Operation, step: Step, band: int, _part: int) -> None:
    y, x, _ = operands(op, step, band)
    for row in range(len(y)):
        for i in range(0, op.y_width, CHAINS):
            store(y[row], i, load(x[row], i) * op.scale)


@Task
def cap(op: Operation, step: Step, band: int, _part: int) -> None:
    y, x, _ = operands(op, step, band)
    for row in range(len(y)):
        for i in range(0, op.y_width, CHAINS):
            store(y[row], i, soft_cap(load(x[row], i), op.limit))


@Task
def pick(op: Operation, step: Step, band: int, _part: int) -> None:
    y, x, _ = operands(op, step, band)
    sources = view_integers(op.weights, (op.y_width,))
    for row in range(len(y)):
        target, values = y[row], x[row]
        for i in range(op.y_width):
            store_one(target, i, values[sources[i]])

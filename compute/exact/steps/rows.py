"""The tasks that treat each row by itself."""

from compute.exact.float32.compiled.rows import gelu_rows, norm_rows, swiglu_rows
from compute.exact.float32.compiled.vectors import load, store
from compute.exact.float32.kernels import CHAINS
from compute.exact.steps.table import Operation, Step, Task, operands, view_floats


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

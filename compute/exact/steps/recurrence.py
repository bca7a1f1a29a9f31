"""The two tasks of a recurrent layer, which `DecoderOperations` defines. A band is a span.

Tokens must take their turns, so the first span of a sequence does the work of all its spans.
"""

from typing import Final

from compute.exact.float32.compiled.decorators import Matrix, subroutine
from compute.exact.float32.compiled.vectors import filled, load, store
from compute.exact.float32.decoding import STATE_MIN
from compute.exact.float32.formulas import cut_off, exp, fma, sigmoid, softplus
from compute.exact.float32.kernels import CHAINS
from compute.exact.steps.table import (
    Operation,
    Step,
    Task,
    view_floats,
    view_integers,
    view_spans,
)

PART_COLUMNS: Final = 256
"""Of a convolution."""


@Task
def convolve(op: Operation, step: Step, band: int, part: int) -> None:
    """Its state has the last inputs, each in the row of its place modulo the window."""
    span = view_spans(step.spans, (step.span_count,))[band]
    rows = view_floats(step.states, (step.rows, step.width))[span.row : span.row + span.run_rows]
    shape = (op.window, op.x_width)
    own = slice(part * PART_COLUMNS, min((part + 1) * PART_COLUMNS, op.x_width))
    y, x, taps = rows[:, op.y :][:, own], rows[:, op.x :][:, own], view_floats(op.weights, shape)
    state, taps = view_floats(span.states + 4 * op.held, shape)[:, own], taps[:, own]
    for row in range(len(x)):
        place = span.place + row
        newest = place % op.window
        for i in range(0, x.shape[1], CHAINS):
            store(state[newest], i, load(x[row], i))
            total, earlier = filled(0.0), newest
            for tap in range(op.window):
                earlier = earlier + 1 if earlier + 1 < op.window else 0
                total = fma(load(state[earlier], i), load(taps[tap], i), total)
            store(y[row], i, total * sigmoid(total))
        if place + 1 == span.checkpoint_place:
            _copy(view_floats(span.checkpoint + 4 * op.held, shape)[:, own], state)


@Task
def recur(op: Operation, step: Step, band: int, head: int) -> None:
    """A vector of values needs only its own columns of the state, which so stay in the cache."""
    span = view_spans(step.spans, (step.span_count,))[band]
    rows = view_floats(step.states, (step.rows, step.width))[span.row : span.row + span.run_rows]
    key_width, value_width = op.head_width, op.y_width // op.parts
    keys_width, shape = (op.x_width - op.y_width) // 2, (key_width, CHAINS)
    query = op.x + view_integers(op.factors, (op.parts,))[head] * key_width
    rate, bias = view_floats(op.weights, (op.parts,))[head], view_floats(op.bias, (op.parts,))[head]
    for column in range(head * value_width, (head + 1) * value_width, CHAINS):
        offset = 4 * (op.held + column * key_width)
        state = view_floats(span.states + offset, shape)
        for number in range(len(rows)):
            row = rows[number]
            q, k = row[query:], row[query + keys_width :]
            decay = exp(softplus(filled(row[op.other + op.parts + head] + bias)) * rate)
            recalled = result = filled(0.0)
            for i in range(key_width):
                recalled = fma(load(state[i], 0), k[i], recalled)
            value = load(row, op.x + 2 * keys_width + column)
            change = (value - recalled * decay) * sigmoid(filled(row[op.other + head]))
            for i in range(key_width):
                line = cut_off(fma(change, k[i], load(state[i], 0) * decay), STATE_MIN)
                store(state[i], 0, line)
                result = fma(line, q[i], result)
            store(row, op.y + column, result)
            if span.place + number + 1 == span.checkpoint_place:
                _copy(view_floats(span.checkpoint + offset, shape), state)


@subroutine
def _copy(target: Matrix, source: Matrix) -> None:
    for row in range(len(source)):
        for i in range(0, source.shape[1], CHAINS):
            store(target[row], i, load(source[row], i))

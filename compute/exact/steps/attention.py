"""The two tasks of attention with a cache. A band is a span, and a part is a key head.

x has the queries, keys and values side by side. Tiles read the cache where it lies.
"""

import math
from functools import cache
from typing import Any, Final

import numpy as np
from numba import types
from numba.core import cgutils

from compute.exact.float32.cached import BLOCK_TOKENS, KEYS, VALUES
from compute.exact.float32.compiled.decorators import Matrix, subroutine, written
from compute.exact.float32.compiled.instructions import FLOAT16, INT64, Array, Code, Value, narrow
from compute.exact.float32.compiled.products import multiply_in_place
from compute.exact.float32.compiled.rows import rotate_rows, softmax_row, sum_products
from compute.exact.float32.compiled.vectors import filled, load, store
from compute.exact.float32.formulas import soft_cap
from compute.exact.float32.kernels import CHAINS, FLOAT_TYPES, SUM_BLOCK
from compute.exact.steps.table import (
    VIEWERS,
    Operation,
    Step,
    Task,
    operands,
    view_floats,
    view_spans,
)

SPAN_ROWS: Final = 24
"""The scores of so many queries are in memory at once."""


@cache
def remembering(type_name: str) -> Task:
    """Make the task that rotates queries and keys, and puts keys and values into the cache.

    Its other input has the cosines and then the sines of each row's angles, if it has a turn width.
    """
    view, value_bytes = VIEWERS[type_name], np.dtype(FLOAT_TYPES[type_name]).itemsize

    def remember(op: Operation, step: Step, band: int, head: int) -> None:
        _, x, turns = operands(op, step, band)
        span, width = view_spans(step.spans, (step.span_count,))[band], op.head_width
        group_width, key = op.y_width // op.parts, op.y_width + head * width
        value = key + op.parts * width
        _rotate_heads(x[:, head * group_width : (head + 1) * group_width], turns, op)
        if op.x_width == op.y_width:  # An earlier layer has cached its keys and values.
            return
        _rotate_heads(x[:, key : key + width], turns, op)
        layer = span.cache + op.held * span.room * value_bytes
        held = view(layer, (op.parts, 2, span.room * width))[head]
        for row in range(len(x)):
            place = span.place + row
            first_key = (place - place % BLOCK_TOKENS) * width + place % BLOCK_TOKENS
            _put(held[KEYS], first_key, BLOCK_TOKENS, x[row, key : key + width])
            _put(held[VALUES], place * width, 1, x[row, value : value + width])

    return Task(remember, type_name)


@cache
def attending(type_name: str) -> Task:
    """Make the task that attends with all queries of a key head."""
    view, value_bytes = VIEWERS[type_name], np.dtype(FLOAT_TYPES[type_name]).itemsize

    def attend(op: Operation, step: Step, band: int, head: int) -> None:
        y, x, _ = operands(op, step, band)
        span, width = view_spans(step.spans, (step.span_count,))[band], op.head_width
        layer, blocks = span.cache + op.held * span.room * value_bytes, span.room // BLOCK_TOKENS
        keys = view(layer, (op.parts, 2, blocks, width, BLOCK_TOKENS))[head, KEYS]
        values = view(layer, (op.parts, 2, span.room, width))[head, VALUES]
        group = op.y_width // op.parts // width
        least, most = (span.end, span.end) if op.sees_all else (span.place + 1, span.place + len(y))
        # For one token, the heads of the group pose as rows, so that the cache is read once.
        is_grouped = len(y) == 1 and group <= SPAN_ROWS
        for number in range(1 if is_grouped else group):
            first = (head * group + number) * width
            results, queries = y[:, first : first + width], x[:, first : first + width]
            if is_grouped:
                results = view_floats(_address_of(results), (group, width))
                queries = view_floats(_address_of(queries), (group, width))
            _attend(results, queries, keys, values[:most], least, op, step)

    return Task(attend, type_name)


@subroutine
def _rotate_heads(x: Matrix, turns: Matrix, op: Operation) -> None:
    if op.turn_width:
        cos, sin = turns[:, : op.turn_width // 2], turns[:, op.turn_width // 2 : op.turn_width]
        for first in range(0, x.shape[1], op.head_width):
            rotate_rows(x[:, first : first + op.turn_width], cos, sin)


@subroutine
def _attend(
    y: Matrix, q: Matrix, keys: Any, values: Any, least: int, op: Operation, step: Step
) -> None:
    """The first row sees `least` tokens, and each other one more, as far as there are values."""
    count, start = len(values), _count_hidden(least, op) // SUM_BLOCK * SUM_BLOCK
    weights = view_floats(step.scores, (len(q), step.score_width))[:, :count]
    zeros = view_floats(step.zeros, (1, step.score_width))
    for first in range(start, count, BLOCK_TOKENS):
        scores = weights[:, first : first + BLOCK_TOKENS]
        multiply_in_place(scores, zeros, q, keys[first // BLOCK_TOKENS])
    for row in range(len(q)):
        end = min(least + row, count)
        hidden = _count_hidden(end, op)
        before, seen = weights[row, start:hidden], weights[row, hidden:]
        for i in range(0, len(before), CHAINS):
            store(before, i, filled(0.0))
        if op.limit:
            for i in range(0, end - hidden, CHAINS):
                store(seen, i, soft_cap(load(seen, i), op.limit))
        softmax_row(seen, seen, end - hidden, op.scale)
    multiply_in_place(y, zeros, weights[:, start:], values[start:])
    # A hidden value has the weight 0, which only changes a sum if it is not finite.
    if least < count and math.isnan(sum_products(y[0], zeros[0])):
        for row in range(len(q)):
            one, start = slice(row, row + 1), _count_hidden(least + row, op)
            start -= start % SUM_BLOCK
            multiply_in_place(y[one], zeros, weights[one, start : least + row], values[start:])


@subroutine
def _count_hidden(end: int, op: Operation) -> int:
    """The first tokens that the window hides from the last of so many."""
    return int(max(0, end - op.window)) if op.window else 0


@written()
def _put(code: Code, row: Array, first: Value, stride: Value, values: Array) -> None:
    """Do `row[first::stride] = values`. With the stride 1, LLVM turns this loop into vectors."""
    with cgutils.for_range(code, values.shape[0]) as loop:
        place = row.at(code.add(first, code.mul(loop.index, stride)))
        value = code.load(values.at(loop.index))
        stored = narrow(code, value) if place.type.pointee == FLOAT16 else value
        code.store(stored, code.bitcast(place, stored.type.as_pointer()))


@written(types.int64)
def _address_of(code: Code, x: Array) -> Value:
    return code.ptrtoint(x.at(INT64(0), INT64(0)), INT64)

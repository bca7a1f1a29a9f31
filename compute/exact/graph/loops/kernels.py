"""The loops that graphs add to those of `float32.compiled`. They trust their shapes."""

import math
from collections.abc import Callable
from pathlib import Path
from typing import Annotated, Any, Final, TypeAlias, get_args

from numba import types

from compute.exact.float32.compiled.decorators import (
    Lengths,
    Matrix,
    Row,
    hash_sources,
    inlined,
    kernel,
)
from compute.exact.float32.compiled.vectors import (
    filled,
    first_lanes,
    largest_lane,
    load,
    store,
    sum_lanes,
)
from compute.exact.float32.formulas import Values, fma, where
from compute.exact.float32.kernels import CHAINS
from compute.exact.graph.loops import Function, functions

Sums: TypeAlias = Annotated[Any, types.Array(types.float32, 1, "C")]
Doubles: TypeAlias = Annotated[Any, types.Array(types.float64, 3, "C", readonly=True)]
DoubleSums: TypeAlias = Annotated[Any, types.Array(types.float64, 3, "C")]

for _name in (*get_args(Function), "clip", "tamed", "softmax_weight"):
    inlined(getattr(functions, _name))


def _kernel(loop: Callable[..., None]) -> Callable[..., None]:
    return kernel(loop, hash_sources(Path(functions.__file__)))


def _for_each_value(name: Function) -> Callable[..., None]:
    function = getattr(functions, name)

    def loop(y: Matrix, x: Matrix) -> None:
        for row in range(len(x)):
            for i in range(0, x.shape[1], CHAINS):
                store(y[row], i, function(load(x[row], i)))

    loop.__qualname__ = name
    return _kernel(loop)


FUNCTIONS: Final = {name: _for_each_value(name) for name in get_args(Function)}


@_kernel
def clip(y: Matrix, x: Matrix, low: float, high: float) -> None:
    for row in range(len(x)):
        for i in range(0, x.shape[1], CHAINS):
            store(y[row], i, functions.clip(load(x[row], i), low, high))


@inlined
def sum_line(x: Row) -> Values:
    chains = filled(0.0)
    for i in range(0, len(x), CHAINS):
        chains += load(x, i)
    return sum_lanes(chains)


@_kernel
def sum_rows(sums: Sums, x: Matrix) -> None:
    for row in range(len(x)):
        sums[row] = sum_line(x[row])


@inlined
def softmax_line(y: Row, x: Row) -> None:
    """y may be x."""
    width = len(x)
    largest, chains = filled(-math.inf), filled(0.0)
    for i in range(0, width, CHAINS):
        values = where(first_lanes(width - i), load(x, i), -math.inf)
        largest = where(values > largest, values, largest)
    largest = filled(largest_lane(largest))
    for i in range(0, width, CHAINS):
        weights = functions.softmax_weight(load(x, i), largest)
        chains += where(first_lanes(width - i), weights, 0.0)
        store(y, i, weights)
    share = 1.0 / filled(sum_lanes(chains))
    for i in range(0, width, CHAINS):
        store(y, i, load(y, i) * share)


@_kernel
def softmax(y: Matrix, x: Matrix) -> None:
    for row in range(len(x)):
        softmax_line(y[row], x[row])


@_kernel
def multiply_doubles(c: DoubleSums, a: Doubles, b: Doubles) -> None:
    for stack in range(len(c)):
        for row in range(c.shape[1]):
            for term in range(a.shape[2]):
                left = a[stack, row, term]
                for column in range(c.shape[2]):
                    c[stack, row, column] += left * b[stack, term, column]


@_kernel
def weigh_taps(y: Matrix, starts: Lengths, x: Matrix, taps: Lengths, w: Matrix, b: Row) -> None:
    """Four places share each weight, and their chains fill each other's waits."""
    last = len(y) - 1
    for first in range(0, len(y), 4):
        places = first, min(first + 1, last), min(first + 2, last), min(first + 3, last)
        p, q, r, s = starts[places[0]], starts[places[1]], starts[places[2]], starts[places[3]]
        for i in range(0, len(b), CHAINS):
            at_p = at_q = at_r = at_s = filled(0.0)
            for tap in range(len(taps)):
                weights, distance = load(w[tap], i), taps[tap]
                at_p = fma(functions.factor(load(x[p + distance], i)), weights, at_p)
                at_q = fma(functions.factor(load(x[q + distance], i)), weights, at_q)
                at_r = fma(functions.factor(load(x[r + distance], i)), weights, at_r)
                at_s = fma(functions.factor(load(x[s + distance], i)), weights, at_s)
            store(y[places[0]], i, at_p + load(b, i))
            store(y[places[1]], i, at_q + load(b, i))
            store(y[places[2]], i, at_r + load(b, i))
            store(y[places[3]], i, at_s + load(b, i))

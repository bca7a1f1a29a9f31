"""The loops that graphs add to those of `float32.compiled`. They trust their shapes."""

import math
from collections.abc import Callable
from pathlib import Path
from typing import Annotated, Any, Final, TypeAlias, get_args

from numba import types

from compute.exact.float32.compiled import products
from compute.exact.float32.compiled.decorators import (
    Lengths,
    Matrix,
    Panels,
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
from compute.exact.float32.formulas import fma, where
from compute.exact.float32.kernels import CHAINS
from compute.exact.graph.loops import Function, functions

Stacks: TypeAlias = Annotated[Any, types.Array(types.float32, 4, "A", readonly=True)]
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


@_kernel
def sum_rows(sums: Sums, x: Matrix) -> None:
    for row in range(len(x)):
        chains = filled(0.0)
        for i in range(0, x.shape[1], CHAINS):
            chains += load(x[row], i)
        sums[row] = sum_lanes(chains)


@_kernel
def softmax(y: Matrix, x: Matrix) -> None:
    width = x.shape[1]
    for row in range(len(x)):
        largest, chains = filled(-math.inf), filled(0.0)
        for i in range(0, width, CHAINS):
            values = where(first_lanes(width - i), load(x[row], i), -math.inf)
            largest = where(values > largest, values, largest)
        largest = filled(largest_lane(largest))
        for i in range(0, width, CHAINS):
            weights = functions.softmax_weight(load(x[row], i), largest)
            chains += where(first_lanes(width - i), weights, 0.0)
            store(y[row], i, weights)
        share = 1.0 / filled(sum_lanes(chains))
        for i in range(0, width, CHAINS):
            store(y[row], i, load(y[row], i) * share)


@_kernel
def multiply_stacks(c: Stacks, a: Stacks, b: Stacks, zeros: Matrix, room: Panels) -> None:
    for i in range(c.shape[0]):
        for j in range(c.shape[1]):
            products.multiply(c[i, j], zeros, a[i, j], b[i, j], room)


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
    for place in range(len(y)):
        for i in range(0, len(b), CHAINS):
            chains = filled(0.0)
            for tap in range(len(taps)):
                chains = fma(load(x[starts[place] + taps[tap]], i), load(w[tap], i), chains)
            store(y[place], i, chains + load(b, i))

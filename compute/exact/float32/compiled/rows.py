"""The loops that treat each row by itself. `y` and `dx` receive the results."""

import math

from compute.exact.float32 import formulas
from compute.exact.float32.compiled.decorators import Lengths, Matrix, Row, kernel, subroutine
from compute.exact.float32.compiled.vectors import (
    filled,
    first_lanes,
    largest_lane,
    load,
    store,
    sum_lanes,
)
from compute.exact.float32.formulas import Values, where
from compute.exact.float32.kernels import CHAINS


@subroutine
def sum_products(a: Row, b: Row) -> Values:
    chains = filled(0.0)
    for i in range(0, len(a), CHAINS):
        chains += load(a, i) * load(b, i)
    return sum_lanes(chains)


dot = kernel(sum_products)


@kernel
def sum_rows(totals: Matrix, x: Matrix, lengths: Lengths) -> None:
    start = 0
    for run in range(len(lengths)):
        total = totals[run]
        for row in range(start, start + lengths[run]):
            for i in range(0, len(total), CHAINS):
                store(total, i, load(total, i) + load(x[row], i))
        start += lengths[run]


@subroutine
def _mean_and_factor(x: Row, is_centered: bool, epsilon: float) -> tuple[Values, Values]:
    sums = squares = filled(0.0)
    if is_centered:
        for i in range(0, len(x), CHAINS):
            sums += load(x, i)
    mean = filled(sum_lanes(sums)) / len(x)
    for i in range(0, len(x), CHAINS):
        centered = where(first_lanes(len(x) - i), load(x, i) - mean, 0.0)
        squares += centered * centered
    return mean, formulas.norm_factor(filled(sum_lanes(squares)) / len(x), epsilon)


@subroutine
def norm_rows(
    y: Matrix, x: Matrix, gain: Row, bias: Row, is_centered: bool, epsilon: float
) -> None:
    for row in range(len(x)):
        mean, factor = _mean_and_factor(x[row], is_centered, epsilon)
        for i in range(0, len(gain), CHAINS):
            scaled = (load(x[row], i) - mean) * factor * load(gain, i)
            store(y[row], i, scaled + load(bias, i) if is_centered else scaled)


norm = kernel(norm_rows)


@kernel
def norm_gradient(
    dx: Matrix, x: Matrix, g: Matrix, gain: Row, is_centered: bool, epsilon: float
) -> None:
    width = len(gain)
    for row in range(len(x)):
        mean, factor = _mean_and_factor(x[row], is_centered, epsilon)
        sums = products = filled(0.0)
        for i in range(0, width, CHAINS):
            scaled, unit = load(g[row], i) * load(gain, i), (load(x[row], i) - mean) * factor
            sums += scaled
            products += where(first_lanes(width - i), scaled * unit, 0.0)
        shift = filled(sum_lanes(sums)) / width if is_centered else filled(0.0)
        along = filled(sum_lanes(products)) / width
        for i in range(0, width, CHAINS):
            scaled, unit = load(g[row], i) * load(gain, i), (load(x[row], i) - mean) * factor
            store(dx[row], i, (scaled - shift - unit * along) * factor)


@kernel
def relu(y: Matrix, x: Matrix) -> None:
    for row in range(len(x)):
        for i in range(0, x.shape[1], CHAINS):
            store(y[row], i, formulas.relu(load(x[row], i)))


@kernel
def relu_gradient(dx: Matrix, x: Matrix, g: Matrix) -> None:
    for row in range(len(x)):
        for i in range(0, x.shape[1], CHAINS):
            store(dx[row], i, formulas.relu_gradient(load(x[row], i), load(g[row], i)))


@subroutine
def gelu_rows(y: Matrix, x: Matrix) -> None:
    for row in range(len(x)):
        for i in range(0, x.shape[1], CHAINS):
            store(y[row], i, formulas.gelu(load(x[row], i)))


gelu = kernel(gelu_rows)


@kernel
def gelu_gradient(dx: Matrix, x: Matrix, g: Matrix) -> None:
    for row in range(len(x)):
        for i in range(0, x.shape[1], CHAINS):
            store(dx[row], i, formulas.gelu_gradient(load(x[row], i), load(g[row], i)))


@subroutine
def swiglu_rows(y: Matrix, gate: Matrix, up: Matrix) -> None:
    for row in range(len(y)):
        for i in range(0, y.shape[1], CHAINS):
            store(y[row], i, formulas.swiglu(load(gate[row], i), load(up[row], i)))


swiglu = kernel(swiglu_rows)


@kernel
def swiglu_gradient(d_gate: Matrix, d_up: Matrix, gate: Matrix, up: Matrix, g: Matrix) -> None:
    for row in range(len(g)):
        for i in range(0, g.shape[1], CHAINS):
            both = formulas.swiglu_gradient(load(gate[row], i), load(up[row], i), load(g[row], i))
            store(d_gate[row], i, both[0])
            store(d_up[row], i, both[1])


@subroutine
def softmax_row(y: Row, x: Row, visible: int, scale: float) -> Values:
    """Only the first `visible` values count. Gives the sum of their powers. y may be x.

    The search for the largest may pass over a NaN, since it reaches the sum anyway.
    """
    tops, chains = filled(-math.inf), filled(0.0)
    for i in range(0, visible, CHAINS):
        values = where(first_lanes(visible - i), load(x, i), -math.inf)
        tops = where(values > tops, values, tops)
    top = largest_lane(tops)
    for i in range(0, len(x), CHAINS):
        powers = where(first_lanes(visible - i), formulas.exp((load(x, i) - top) * scale), 0.0)
        store(y, i, powers)
        chains += powers
    total = filled(sum_lanes(chains))
    share = 1.0 / total
    for i in range(0, len(y), CHAINS):
        store(y, i, load(y, i) * share)
    return total


@kernel
def softmax(y: Matrix, totals: Matrix, x: Matrix) -> None:
    for row in range(len(x)):
        store(totals[row], 0, softmax_row(y[row], x[row], x.shape[1], 1.0))


@subroutine
def rotate_rows(x: Matrix, cos: Matrix, sin: Matrix) -> None:
    half = cos.shape[1]
    for row in range(len(x)):
        for middle in range(half, x.shape[1], 2 * half):
            a, b = x[row, middle - half : middle], x[row, middle : middle + half]
            for i in range(0, half, CHAINS):
                both = formulas.rotate(load(a, i), load(b, i), load(cos[row], i), load(sin[row], i))
                store(a, i, both[0])
                store(b, i, both[1])


rotate = kernel(rotate_rows)


@kernel
def adamw(
    w: Row, m: Row, v: Row, g: Row, clip: float, shrink: float, rate: float, correction: float
) -> None:
    step = clip, shrink, rate, correction
    for i in range(0, len(w), CHAINS):
        weight, first, second = formulas.adamw(load(w, i), load(m, i), load(v, i), load(g, i), step)
        store(w, i, weight)
        store(m, i, first)
        store(v, i, second)

"""The definition of every bit of the `Kernels`, in numpy.

It is several hundred times slower than the compiled kernels, which are tested against it.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import wraps
from itertools import accumulate, pairwise
from typing import Any

import numpy as np
import numpy.typing as npt

from compute.exact.float32 import formulas
from compute.exact.float32.formulas import Values, fma
from compute.exact.float32.kernels import CHAINS, QUERY_BLOCK, SUM_BLOCK, AdamStep, Allocate, Packed
from compute.exact.float32.modes import check_modes
from compute.exact.quantize import Float32s, Int64s

INSTRUCTIONS = "numpy"


def _kernel[**P, T](function: Callable[P, T]) -> Callable[P, T]:
    """Check the processor's modes first. An overflow shows in the result, and gives no warning."""

    @wraps(function)
    def run(*arguments: P.args, **named: P.kwargs) -> T:
        check_modes()
        with np.errstate(all="ignore"):
            return function(*arguments, **named)

    return run


relu = _kernel(formulas.relu)
relu_gradient = _kernel(formulas.relu_gradient)
gelu = _kernel(formulas.gelu)
gelu_gradient = _kernel(formulas.gelu_gradient)


@_kernel
def pack(b: npt.NDArray[Any], allocate: Allocate | None = None) -> Packed:
    return Packed.of(b, 1, allocate)


def matmul(a: Float32s, b: Float32s | Packed, bias: Float32s | None = None) -> Float32s:
    total = np.full((len(a), b.shape[1]), 0 if bias is None else bias, np.float32)
    add_product(total, a, b)
    return total


@_kernel
def add_product(total: Float32s, a: Float32s, b: Float32s | Packed) -> None:
    """Each block of terms is one chain of FMAs from zero. The blocks are added in order."""
    right = b.unpack() if isinstance(b, Packed) else b
    for block in _blocks(len(right), SUM_BLOCK):
        chain = np.zeros_like(total)
        for column, row in zip(a.T[block], right[block], strict=True):
            chain = fma(column[:, None], row, chain)
        total += chain


@_kernel
def dot(a: Float32s, b: Float32s) -> float:
    return float(row_sums(a.reshape(1, -1) * b.reshape(1, -1))[0, 0])


@_kernel
def sum_rows(x: Float32s, lengths: Sequence[int]) -> Float32s:
    totals = np.zeros((len(lengths), x.shape[1]), np.float32)
    for total, run in zip(totals, _runs(lengths), strict=True):
        for row in x[run]:
            total += row
    return totals


@_kernel
def norm(x: Float32s, gain: Float32s, bias: Float32s | None, epsilon: float) -> Float32s:
    unit, _ = _standardize(x, bias is not None, epsilon)
    return unit * gain if bias is None else unit * gain + bias


@_kernel
def norm_gradient(
    x: Float32s, g: Float32s, gain: Float32s, is_centered: bool, epsilon: float
) -> Float32s:
    unit, factor = _standardize(x, is_centered, epsilon)
    scaled = g * gain
    centered = scaled - _row_means(scaled) if is_centered else scaled
    return (centered - unit * _row_means(scaled * unit)) * factor


@_kernel
def swiglu(x: Float32s) -> Values:
    return formulas.swiglu(*np.hsplit(x, 2))


@_kernel
def swiglu_gradient(x: Float32s, g: Float32s) -> Float32s:
    gate, up = np.hsplit(x, 2)
    return np.hstack(formulas.swiglu_gradient(gate, up, g))


@_kernel
def softmax(x: Float32s) -> tuple[Float32s, Float32s]:
    probabilities, totals = scaled_softmax(x, 1.0, True)
    return probabilities, totals[:, 0]


@_kernel
def cross_entropy(
    logits: Float32s,
    labels: Int64s,
    softmax: Callable[[Float32s], tuple[Float32s, Float32s]] = softmax,
) -> tuple[Float32s, Float32s]:
    gradient, totals = softmax(logits)
    right = np.arange(len(logits)), labels
    gradient[right] -= 1
    return formulas.log(totals) + (logits.max(axis=1) - logits[right]), gradient


@_kernel
def rotate(x: Float32s, cos: Float32s, sin: Float32s) -> None:
    for head in _blocks(x.shape[1], 2 * cos.shape[1]):
        a, b = np.hsplit(x[:, head], 2)
        a[:], b[:] = formulas.rotate(a, b, cos, sin)


@_kernel
def attention(
    q: Float32s, k: Float32s, v: Float32s, lengths: Sequence[int], head_width: int, is_causal: bool
) -> Float32s:
    """The values are summed as in a product, but a hidden one is no term: 0 × ∞ would be NaN."""
    result = np.zeros(q.shape, np.float32)
    for own, seen, is_visible in _query_blocks(q, k, lengths, head_width, is_causal):
        weights, _ = scaled_softmax(matmul(q[own], k[seen].T), _scale(head_width), is_visible)
        values = v[seen]
        for block in _blocks(len(values), SUM_BLOCK):
            chain = np.zeros_like(result[own])
            for key in range(block.start, block.stop):
                longer = fma(weights[:, key, None], values[key], chain)
                chain = np.where(is_visible[:, key, None], longer, chain)
            result[own] += chain
    return result


@_kernel
def attention_gradient(
    q: Float32s,
    k: Float32s,
    v: Float32s,
    g: Float32s,
    lengths: Sequence[int],
    head_width: int,
    is_causal: bool,
) -> Float32s:
    dq, dk, dv = (np.zeros(x.shape, np.float32) for x in (q, k, v))
    scale = _scale(head_width)
    for own, seen, is_visible in _query_blocks(q, k, lengths, head_width, is_causal):
        weights, _ = scaled_softmax(matmul(q[own], k[seen].T), scale, is_visible)
        d_weights = matmul(g[own], v[seen].T)
        d_scores: Any = (d_weights - row_sums(d_weights * weights)) * weights * scale
        add_product(dq[own], d_scores, k[seen])
        add_product(dk[seen], d_scores.T, q[own])
        add_product(dv[seen], weights.T, g[own])
    return np.hstack([dq, dk, dv])


@_kernel
def adamw(w: Float32s, m: Float32s, v: Float32s, g: Float32s, step: AdamStep) -> None:
    w[:], m[:], v[:] = formulas.adamw(w, m, v, g, tuple(map(float, step)))


def _blocks(count: int, size: int) -> list[slice]:
    return [slice(start, min(start + size, count)) for start in range(0, count, size)]


def _runs(lengths: Sequence[int]) -> list[slice]:
    return [slice(*ends) for ends in pairwise(accumulate(lengths, initial=0))]


def row_sums(x: Float32s) -> Float32s:
    """(rows, 1). Column j joins chain j mod 16. Then the chains are folded in half four times."""
    chains = np.zeros((len(x), CHAINS), np.float32)
    for block in _blocks(x.shape[1], CHAINS):
        chains[:, : block.stop - block.start] += x[:, block]
    while chains.shape[1] > 1:
        chains = np.add(*np.hsplit(chains, 2))
    return chains


def _row_means(x: Float32s) -> Float32s:
    return row_sums(x) / np.float32(x.shape[1])


def _standardize(x: Float32s, is_centered: bool, epsilon: float) -> tuple[Float32s, Float32s]:
    """The rows with a mean square of one, and the factors that made them so."""
    centered = x - _row_means(x) if is_centered else x
    factor = formulas.norm_factor(_row_means(centered * centered), np.float32(epsilon))
    return centered * factor, factor


def _scale(head_width: int) -> float:
    return float(1 / np.sqrt(head_width))


def scaled_softmax(x: Float32s, scale: float, is_visible: Values) -> tuple[Float32s, Float32s]:
    top = np.where(is_visible, x, -np.inf).max(axis=1, keepdims=True)
    powers: Float32s = np.where(is_visible, formulas.exp((x - top) * scale), 0)
    totals = row_sums(powers)
    return powers * (np.float32(1) / totals), totals


def _query_blocks(
    q: Float32s, k: Float32s, lengths: Sequence[int], head_width: int, is_causal: bool
) -> Iterator[tuple[tuple[slice, slice], tuple[slice, slice], npt.NDArray[np.bool_]]]:
    """Where some queries of one head are, where the keys that they see, and which sees which."""
    cached, group_size = len(k) - len(q), q.shape[1] // k.shape[1]
    heads = _blocks(q.shape[1], head_width)
    for sequence, run in enumerate(_runs(lengths)):
        first_key = cached + run.start if sequence else 0
        for number, head in enumerate(heads):
            for start in range(run.start, run.stop, QUERY_BLOCK):
                stop = min(start + QUERY_BLOCK, run.stop)
                ends = np.arange(start, stop) + 1 if is_causal else np.array([run.stop])
                keys = slice(first_key, cached + ends[-1])
                is_visible = np.arange(keys.start, keys.stop) < cached + ends[:, None]
                yield (slice(start, stop), head), (keys, heads[number // group_size]), is_visible

"""The definition of every bit of the `Loops`, in numpy."""

import numpy as np

from compute.exact.float32 import reference as kernels
from compute.exact.float32.formulas import Values, fma
from compute.exact.graph.form import Tensor
from compute.exact.graph.loops import Function, functions

IS_COMPILED = False

clip = functions.clip
norm = kernels.norm
matmul = kernels.matmul


def apply(function: Function, x: Tensor) -> Values:
    return getattr(functions, function)(x)


def sum(x: Tensor) -> Tensor:
    return kernels.row_sums(x)[:, 0]


def softmax(x: Tensor) -> Values:
    weights = functions.softmax_weight(x, x.max(axis=1, keepdims=True))
    return weights * (1.0 / kernels.row_sums(weights))


def pack(b: Tensor) -> Tensor:
    return b


def matmul_stacks(a: Tensor, b: Tensor) -> Tensor:
    c = np.empty((*a.shape[:3], b.shape[3]), np.float32)
    for place in np.ndindex(a.shape[:2]):
        c[place] = matmul(a[place], b[place])
    return c


def matmul_doubles(a: Tensor, b: Tensor) -> Tensor:
    c = np.zeros((*a.shape[:2], b.shape[2]))
    for term in range(a.shape[2]):
        c += a[:, :, term, None] * b[:, None, term]
    return c


def weigh_taps(x: Tensor, starts: Tensor, taps: Tensor, w: Tensor, b: Tensor) -> Values:
    chains = np.zeros((len(starts), x.shape[1]), np.float32)
    for tap, weights in zip(taps, w, strict=True):
        chains = fma(x[starts + tap], weights, chains)
    return chains + b

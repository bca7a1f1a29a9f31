"""The definition of every bit of the `Loops`, in numpy."""

from typing import Final, NamedTuple

import numpy as np

from compute.exact.float32 import reference as kernels
from compute.exact.float32.formulas import Values, fma
from compute.exact.float32.kernels import Packed
from compute.exact.graph.casting import cast
from compute.exact.graph.form import Tensor
from compute.exact.graph.loops import Function, OctetWeights, functions

IS_COMPILED = False

_STRIP_ROWS: Final = 256

clip = functions.clip
norm = kernels.norm


def apply(function: Function, x: Tensor) -> Values:
    return getattr(functions, function)(x)


def sum(x: Tensor) -> Tensor:
    return kernels.row_sums(x)[:, 0]


def softmax(x: Tensor) -> Values:
    weights = functions.softmax_weight(x, x.max(axis=1, keepdims=True))
    return weights * (1.0 / kernels.row_sums(weights))


def pack(b: Tensor, for_windows: bool = False) -> Tensor:  # noqa: ARG001
    return b


def matmul(a: Tensor, b: Tensor | Packed, bias: Tensor | None = None) -> Tensor:
    return kernels.matmul(functions.factor(a), b, bias)


def matmul_windows(
    x: Tensor, starts: Tensor, runs: Tensor, b: Tensor | Packed, bias: Tensor
) -> Tensor:
    terms = (runs[:, None] + np.arange(b.shape[0] // len(runs))).ravel()
    strips = (starts[row : row + _STRIP_ROWS] for row in range(0, len(starts), _STRIP_ROWS))
    return np.concatenate([matmul(x[own[:, None] + terms], b, bias) for own in strips])


def matmul_stacks(a: Tensor, b: Tensor) -> Tensor:
    c = np.empty((*a.shape[:3], b.shape[3]), np.float32)
    for place in np.ndindex(a.shape[:2]):
        c[place] = matmul(a[place], functions.factor(b[place]))
    return c


def matmul_doubles(a: Tensor, b: Tensor) -> Tensor:
    c = np.zeros((*a.shape[:2], b.shape[2]))
    for term in range(a.shape[2]):
        c += a[:, :, term, None] * b[:, None, term]
    return c


def weigh_taps(x: Tensor, starts: Tensor, taps: Tensor, w: Tensor, b: Tensor) -> Values:
    chains = np.zeros((len(starts), x.shape[1]), np.float32)
    for tap, weights in zip(taps, w, strict=True):
        chains = fma(functions.factor(x[starts + tap]), weights, chains)
    return chains + b


class _CenteredWeights(NamedTuple):
    w: Tensor

    def multiply(self, x: Tensor, zeros: Tensor, starts: Tensor, taps: Tensor) -> Tensor:
        c = np.zeros((len(starts), self.w.shape[2]), np.int32)
        for tap, weights in zip(taps, self.w, strict=True):
            c += np.subtract(x[starts + tap], zeros[:, None], dtype=np.int32) @ weights
        return c


def pack_octets(w: Tensor, zeros: Tensor) -> OctetWeights:
    return _CenteredWeights(np.subtract(w, zeros, dtype=np.int32))


def weigh_octets(x: Tensor, zeros: Tensor, starts: Tensor, taps: Tensor, w: Tensor) -> Tensor:
    y = np.zeros((len(starts), x.shape[1]), np.int32)
    for tap, weights in zip(taps, w, strict=True):
        y += np.subtract(x[starts + tap], zeros[:, None], dtype=np.int32) * weights
    return y


def quantize(x: Tensor) -> tuple[Tensor, Tensor, Tensor]:
    low, high = x.min(axis=1, initial=0), x.max(axis=1, initial=0)
    scales = np.where(high == low, 1, (high - low) / 255)
    zeros = cast(np.rint(-low / scales), np.uint8)
    return cast(np.rint(x / scales[:, None]) + zeros[:, None], np.uint8), scales, zeros

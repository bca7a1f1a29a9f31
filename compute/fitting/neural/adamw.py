"""AdamW (Loshchilov and Hutter 2019) with gradient clipping, on a flat vector of parameters."""

import math
from collections.abc import Sequence
from typing import Final

import numpy as np

from compute.exact.float32.kernels import AdamStep, Kernels
from compute.exact.layout import NamedShape
from compute.exact.quantize import Float32s
from compute.fitting.formats import FailureCause, demand

GRADIENT_NORM_MAX: Final = 1.0
FIXED_RANGE: Final = 128
"""Models are stored in fixed point, which holds only smaller values."""


class AdamW:
    def __init__(self, kernels: Kernels, shapes: Sequence[NamedShape], state: Float32s) -> None:
        """state: (3, parameters): the weights and both moments. Updates change it in place."""
        self._kernels, self.state = kernels, state
        self.tensors, self._means, self._squares = (split_tensors(row, shapes) for row in state)

    def update(self, gradients: Sequence[Float32s], count: int, rate: float, decay: float) -> None:
        """Take the step with this number, from 1. Raises TrainingFault if it has diverged."""
        squares = 0.0
        for gradient in gradients:  # `sum` rounds differently in different versions of Python.
            squares += self._kernels.dot(gradient, gradient)
        demand(math.isfinite(squares), FailureCause.DIVERGED)
        step = AdamStep(
            clip=min(1.0, GRADIENT_NORM_MAX / (math.sqrt(squares) + 1e-6)),
            shrink=1 - rate * decay,
            rate=rate / (1 - _power(0.9, count)),
            correction=1 / math.sqrt(1 - _power(0.999, count)),
        )
        for arrays in zip(self.tensors, self._means, self._squares, gradients, strict=True):
            self._kernels.adamw(*arrays, step)
        demand(is_in_range(self.state[0]), FailureCause.DIVERGED)


def is_in_range(values: Float32s) -> bool:
    """Whether fixed point can hold them all. It cannot hold NaN."""
    return bool(values.min() > -FIXED_RANGE and values.max() < FIXED_RANGE)


def split_tensors(flat: Float32s, shapes: Sequence[NamedShape]) -> list[Float32s]:
    """Make a view of each tensor."""
    parts = np.split(flat, np.cumsum([math.prod(tensor.shape) for tensor in shapes])[:-1])
    return [part.reshape(tensor.shape) for part, tensor in zip(parts, shapes, strict=True)]


def _power(base: float, exponent: int) -> float:
    """By squaring, since the last bit of `**` depends on the C library."""
    result = 1.0
    while exponent:
        if exponent % 2:
            result *= base
        base, exponent = base * base, exponent // 2
    return result

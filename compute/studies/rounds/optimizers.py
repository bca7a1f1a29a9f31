"""The joint step, from the mean of the sites' weights to the next weights.

Each works value by value, with single operations that IEEE 754 fixes: all sites get the same bits.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from fractions import Fraction
from functools import lru_cache
from typing import Protocol

import numpy as np

from compute.exact.quantize import Float64s
from compute.flower.array_files import ArrayForm


class JointOptimizer(Protocol):
    @property
    def moments(self) -> int:
        """How many values it remembers for each weight: 0 to 2. They begin as zeros."""

    def step(
        self, number: int, old: Float64s, mean: Float64s, moments: Sequence[Float64s]
    ) -> tuple[Float64s, Sequence[Float64s]]:
        """For a block of values in round `number`: the new weights, and the new moments."""


@dataclass(frozen=True, slots=True)
class JointMomentum:
    """Without arguments, the plain mean of McMahan et al. (https://arxiv.org/abs/1602.05629).

    The momentum is that of Hsu et al. (https://arxiv.org/abs/1909.06335).
    """

    momentum: float = 0.0
    rate: float = 1.0
    is_nesterov: bool = False

    @property
    def moments(self) -> int:
        return 1 if self.momentum else 0

    def step(
        self, _number: int, old: Float64s, mean: Float64s, moments: Sequence[Float64s]
    ) -> tuple[Float64s, Sequence[Float64s]]:
        if not self.momentum:
            return (mean if self.rate == 1 else old + self.rate * (mean - old)), ()
        change = mean - old
        velocity = self.momentum * moments[0] + change
        taken = change + self.momentum * velocity if self.is_nesterov else velocity
        return old + self.rate * taken, (velocity,)


@dataclass(frozen=True, slots=True)
class JointAdam:
    """FedAdam of Reddi et al. (https://arxiv.org/abs/2003.00295), with the names of Flower.

    Deviation, as in Flower: the rate corrects the moments' bias, as of one round later.
    """

    eta: float
    beta_1: float
    beta_2: float
    tau: float

    @property
    def moments(self) -> int:
        return 2

    def step(
        self, number: int, old: Float64s, mean: Float64s, moments: Sequence[Float64s]
    ) -> tuple[Float64s, Sequence[Float64s]]:
        change = mean - old
        first = self.beta_1 * moments[0] + (1 - self.beta_1) * change
        second = self.beta_2 * moments[1] + (1 - self.beta_2) * (change * change)
        rate = self.eta * math.sqrt(1 - _raise_exactly(self.beta_2, number + 1))
        rate /= 1 - _raise_exactly(self.beta_1, number + 1)
        return old + rate * first / (np.sqrt(second) + self.tau), (first, second)


@dataclass(frozen=True, slots=True)
class JointYogi:
    """FedYogi of the same paper."""

    eta: float
    beta_1: float
    beta_2: float
    tau: float

    @property
    def moments(self) -> int:
        return 2

    def step(
        self, _number: int, old: Float64s, mean: Float64s, moments: Sequence[Float64s]
    ) -> tuple[Float64s, Sequence[Float64s]]:
        change = mean - old
        first, square = self.beta_1 * moments[0] + (1 - self.beta_1) * change, change * change
        second = moments[1] - (1 - self.beta_2) * square * np.sign(moments[1] - square)
        return old + self.eta * first / (np.sqrt(second) + self.tau), (first, second)


@dataclass(frozen=True, slots=True)
class JointAdagrad:
    """FedAdagrad of the same paper. As in Flower, it has no momentum."""

    eta: float
    tau: float

    @property
    def moments(self) -> int:
        return 1

    def step(
        self, _number: int, old: Float64s, mean: Float64s, moments: Sequence[Float64s]
    ) -> tuple[Float64s, Sequence[Float64s]]:
        change = mean - old
        second = moments[0] + change * change
        return old + self.eta * change / (np.sqrt(second) + self.tau), (second,)


def find_measured(forms: Mapping[str, ArrayForm]) -> set[str]:
    """Name the arrays that get the plain mean: a momentum could make a variance negative.

    These are counters, and the running statistics of normalisation layers. In a list without
    names, PyTorch has the latter just before their counter.
    """
    names = [*forms]
    measured = {name for name in names if "running_" in name or "moving_" in name}
    for place, name in enumerate(names):
        if forms[name].kind[0] == "f" or forms[name].size > 1:
            continue
        measured.add(name)
        before = names[max(0, place - 2) : place]
        shapes = {forms[other].shape for other in before}
        is_list = name.isdigit() and len(before) == 2
        if is_list and len(shapes) == 1 and len(shapes.pop()) == 1:
            measured.update(before)
    return measured


@lru_cache(maxsize=2)
def _raise_exactly(base: float, exponent: int) -> float:
    """The last bit of `pow` differs between machines."""
    return float(Fraction(base) ** exponent)

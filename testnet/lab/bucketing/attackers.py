"""What the hostile workers send. All know what the honest ones send in the same step.

Sources: the paper's section 6.2 and the code that its authors published.
"""

from collections.abc import Callable
from dataclasses import dataclass
from statistics import NormalDist
from typing import Final

import numpy as np

from compute.exact.quantize import Float32s
from testnet.lab.bucketing.setting import HONEST, HOSTILE, WORKERS

LABEL_MAX: Final = 9
IPM_SHARE: Final = 0.1
"""The ε of IPM: length of what is sent, as a share of the honest mean."""
SUPPORTERS: Final = WORKERS // 2 + 1 - HOSTILE
"""Honest workers that ALIE needs on its side for a majority."""
ALIE_DEVIATIONS: Final = NormalDist().inv_cdf((HONEST - SUPPORTERS) / HONEST)
"""Distance from the honest mean, in standard deviations: 0.25."""
MIMIC_STEPS: Final = 30
"""Number of steps in which the attackers choose whom to copy."""


Conspiracy = Callable[[Float32s], Float32s]
"""Makes what all hostile workers send from what the honest ones send, (HONEST, PARAMETERS)."""


class Mimic:
    """Copies one honest worker, so that its rows count too much.

    It is the one that is farthest along the main direction in which the workers differ. Each step
    improves the estimate of this direction (Oja, 1982).
    """

    def __init__(self, random: np.random.Generator) -> None:
        self._random = random
        self._step = 0
        self._copied = 0
        self._mean: Float32s
        self._direction: Float32s

    def __call__(self, honest: Float32s) -> Float32s:
        if self._step < MIMIC_STEPS:
            self._learn(honest)
            self._copied = int(np.argmax(honest @ self._direction))
        self._step += 1
        copied: Float32s = honest[self._copied]
        return copied

    def _learn(self, honest: Float32s) -> None:
        mean = honest.mean(axis=0)
        if not self._step:
            self._mean = mean
            self._direction = self._random.standard_normal(len(mean), np.float32)
        share = np.float32(1 / (1 + self._step))
        self._mean = (1 - share) * self._mean + share * mean
        apart = honest - self._mean
        turned = (apart @ self._direction) @ apart
        direction = (1 - share) * self._direction + share * turned / np.linalg.norm(turned)
        self._direction = direction / np.linalg.norm(direction)


def reverse_mean(honest: Float32s) -> Float32s:
    """Inner product manipulation (IPM): the honest mean, backwards and short."""
    reversed_mean: Float32s = np.float32(-IPM_SHARE) * honest.mean(axis=0)
    return reversed_mean


def stray(honest: Float32s) -> Float32s:
    """A little is enough (ALIE): the honest mean, moved by less than the honest workers differ."""
    deviation = honest.std(axis=0, ddof=1)
    moved: Float32s = honest.mean(axis=0) - np.float32(ALIE_DEVIATIONS) * deviation
    return moved


@dataclass(frozen=True, slots=True)
class GradientAttack:
    """One of the paper's five attacks. Without `conspire`, each hostile worker sends a gradient of
    its own, from rows of all digits and without momentum."""

    has_wrong_labels: bool = False
    """Whether 9 - y replaces the label y."""
    is_reversed: bool = False
    """Whether it sends the gradient backwards."""
    conspire: Callable[[np.random.Generator], Conspiracy] | None = None
    """Starts an attack in which all send the same."""


ATTACKS: Final = {
    "BF": GradientAttack(is_reversed=True),
    "LF": GradientAttack(has_wrong_labels=True),
    "mimic": GradientAttack(conspire=Mimic),
    "IPM": GradientAttack(conspire=lambda _: reverse_mean),
    "ALIE": GradientAttack(conspire=lambda _: stray),
}
"""By the paper's names: bit flipping, label flipping, and the three above."""

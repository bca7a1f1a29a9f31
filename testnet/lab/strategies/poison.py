"""Attacks on the model: first those that each hostile identity makes from its own rows, then joint
ones, in which all send the same update.

As in the literature, joint attackers know the honest updates of the same round before they choose
their own. On the chain they do not: all updates are committed before the first one is revealed. So
real attackers are weaker than these.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

import numpy as np

from compute.exact.quantize import Float32s, Float64s, Int32s, saturate
from compute.models.local_data import LocalData
from testnet.lab.strategies.view import AttackerView

ALIE_DEVIATIONS: Final = 1.5
"""Distance from the mean, in standard deviations: that of Baruch's experiments."""
IPM_SHARE: Final = 0.1
"""Length of the reversed mean: the small ε of Karimireddy's experiments."""
SEARCH_STEPS: Final = 16
"""Number of times that an optimal attack tries the rule."""
NOISE: Final = 1 << 24
"""Standard deviation of Gaussian updates: 1.0. That of an honest update is about 0.02."""


def flip_sign(view: AttackerView) -> Int32s:
    """Train honestly, and send the update backwards.

    Source: Karimireddy et al., arXiv:2006.09365, section 6 ("bit flipping").
    """
    return saturate(-view.train(view.data).astype(np.int64))


def flip_labels(view: AttackerView) -> Int32s:
    """Train with the label C - 1 - y for y, where C is the number of classes.

    Source: Karimireddy et al., arXiv:2006.09365, section 6 ("label flipping").
    """
    last = int(view.test.y.max())
    return view.train(LocalData(view.data.x, last - view.data.y))


@dataclass(frozen=True, slots=True)
class JointView:
    """What the attackers know. Vectors are int32 with 24 fractional bits."""

    honest: Int32s
    """(n, d): the honest updates of this round."""
    first: Int32s
    """(n, d): those of the first round, in the same order."""
    limit: int
    """Largest absolute value of a component that the task accepts."""
    combine: Callable[[Int32s], Int32s]
    """The aggregate of the round if all hostile identities send this update."""
    random: np.random.Generator


JointAttack = Callable[[JointView], Int32s | Float32s]
"""Makes the update that all hostile identities send. Float32 is sent as it is."""


def stray_little(view: JointView) -> Int32s:
    """A Little Is Enough: move away from the mean, but stay among the honest updates.

    Source: Baruch et al., arXiv:1902.06156, algorithm 3.
    """
    return _stray(view, ALIE_DEVIATIONS)


def stray_far(view: JointView) -> Int32s:
    """A Little Is Enough, with the distance that harms the task's own rule most.

    Source: Allouah et al., arXiv:2302.01772.
    """
    return _worst(view, lambda factor: _stray(view, factor))


def reverse_mean(view: JointView) -> Int32s:
    """Inner product manipulation: send the mean of the honest updates backwards, and short.

    Source: Xie et al., arXiv:1903.03936.
    """
    return _reverse(view, IPM_SHARE)


def reverse_mean_far(view: JointView) -> Int32s:
    """Inner product manipulation, with the length that harms the task's own rule most.

    Source: Allouah et al., arXiv:2302.01772.
    """
    return _worst(view, lambda factor: _reverse(view, factor))


def mimic(view: JointView) -> Int32s:
    """Copy one honest contributor, so that its rows count too much.

    It is the one that differs most from the others in the first round, along the main direction in
    which they differ. Source: Karimireddy et al., arXiv:2006.09365, section 3.2. There, the choice
    takes the first epoch.
    """
    apart = view.first - view.first.mean(axis=0)
    # The main direction of n updates in d dimensions follows from their inner products, n × n.
    _, vectors = np.linalg.eigh(apart @ apart.T)
    copied: Int32s = view.honest[int(np.argmax(np.abs(vectors[:, -1])))]
    return copied


def send_gaussian(view: JointView) -> Int32s:
    """Large noise. Source: Blanchard et al., arXiv:1703.02757, section 5."""
    return _fit(view, view.random.normal(0, NOISE, view.honest[0].shape))


def send_huge(view: JointView) -> Int32s:
    """Against the mean, with the largest values that the task accepts."""
    direction: Float64s = np.sign(_mean(view))
    return _fit(view, -view.limit * direction)


def send_non_finite(view: JointView) -> Float32s:
    """Infinities and NaN, which spread through every mean."""
    update = np.full(view.honest.shape[1], np.inf, np.float32)
    update[::2] = np.nan
    return update


def _stray(view: JointView, deviations: float) -> Int32s:
    return _fit(view, _mean(view) - deviations * view.honest.std(axis=0))


def _reverse(view: JointView, share: float) -> Int32s:
    return _fit(view, -share * _mean(view))


def _worst(view: JointView, make: Callable[[float], Int32s]) -> Int32s:
    """The update that moves the aggregate farthest from the honest mean.

    First, the factor grows while this helps, in steps that double. Then the steps become shorter.
    """
    mean = _mean(view)

    def harm(factor: float) -> float:
        return float(np.linalg.norm(view.combine(make(factor)) - mean))

    best, most, step, is_growing = 0.0, harm(0.0), 1.0, True
    for _ in range(SEARCH_STEPS):
        found = harm(best + step)
        if found > most:
            best, most = best + step, found
        else:
            is_growing = False
        step *= 2 if is_growing else 0.5
    return make(best)


def _mean(view: JointView) -> Float64s:
    found: Float64s = view.honest.mean(axis=0)
    return found


def _fit(view: JointView, update: Float64s) -> Int32s:
    return np.rint(np.clip(update, -view.limit, view.limit)).astype(np.int32)

"""What a member puts into the sum of its group, and how such a sum becomes one update.

Without a guarantee, the sum is the weighted mean of the members' updates. With one, it is the sum
of their clipped gradients and their noise (`p2p_aios.types.shared_noise`), and the update is one
step against it. All that the panel does here is in integers.
"""

from collections.abc import Sequence
from fractions import Fraction
from math import isqrt
from typing import Final

import numpy as np

from compute.exact.products import inner_products
from compute.exact.quantize import ONE, Float64s, Int32s, Int64s, saturate
from compute.privacy.discrete import RandomBytes, discrete_normals
from p2p_aios.errors import require
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.masking import MaskedMember
from p2p_aios.types.model import RateSchedule
from p2p_aios.types.shared_noise import DEVIATIONS, NoiseShare, noise_share, shares_noise
from p2p_aios.units import AIOS, FIXED_ONE

_FACTOR_BITS: Final = 30


def weigh_update(update: Int32s, weight: int, total: int) -> Int32s:
    """A member's part of the weighted mean. total: the weight of all that have committed."""
    return saturate(_scale(update, Fraction(weight, total)))


def noisy_sum(gradients: Float64s, share: NoiseShare, chance: RandomBytes | None = None) -> Int32s:
    """gradients: their sum, in clips, so no row has a norm above 1. chance: for simulations."""
    levels = np.rint(gradients * share.row_levels).astype(np.int64)
    return (levels + discrete_normals(len(levels), share.deviation, chance)).astype(np.int32)


def update_of_sum(
    task: SubmitTask, round: int, group: Sequence[MaskedMember], total: Int32s
) -> Int32s | None:
    """The update of a group. None if no honest members can have this sum: it is garbage."""
    stayed = [member.weight for member in group if member.update is not None]
    if not shares_noise(task):
        part = Fraction(sum(stayed), sum(member.weight for member in group))
        if np.abs(total, dtype=np.int64).max() > task.update_limit * part + len(group):
            return None
        return saturate(_scale(total, 1 / part))
    share, rows = noise_share(task), sum(stayed) // AIOS
    noise = (isqrt(len(total)) + 1 + DEVIATIONS) * (isqrt(len(stayed) * share.deviation**2) + 1)
    if inner_products(total[None], total[None])[0, 0] > (rows * share.levels + noise) ** 2:
        return None
    rate = Fraction(task.plan.learning_rate, FIXED_ONE)
    if task.plan.schedule is RateSchedule.LINEAR:
        rate *= 1 - Fraction(round, task.rounds)
    clip = Fraction(require(task.protection, "a guarantee needs a protection").clip, FIXED_ONE)
    return saturate(-_scale(total, rate * clip * ONE / (rows * share.row_levels)))


def with_momentum(task: SubmitTask, base: Int32s, before: Int32s) -> Int32s:
    """The model to which a round with shared noise adds its step (Polyak's heavy ball).

    before: the base of the round before. Both are public, so this costs no privacy.
    """
    last_step = saturate(base.astype(np.int64) - before)
    return saturate(base + _scale(last_step, Fraction(task.plan.momentum, FIXED_ONE)))


def _scale(values: Int32s, factor: Fraction) -> Int64s:
    """values × factor, rounded. The factor keeps 30 bits, and counts as at most 2^30."""
    size = factor.numerator.bit_length() - factor.denominator.bit_length()
    shift = min(62, max(0, _FACTOR_BITS - size))
    whole = min(int(factor * (1 << shift)), 1 << _FACTOR_BITS + (shift > 0))
    scaled: Int64s = (values.astype(np.int64) * whole + (1 << shift >> 1)) >> shift
    return scaled

"""A lower bound of ε from planted rows (Jagielski, Ullman and Oprea, arXiv:2006.07709).

Each *canary* is a row with one large input of its own, and a coin gives it one of two labels. So
its two versions are neighbours, and their clipped gradients are opposite: no pair differs more.
Each canary moves other parameters, with other noise, so each is a trial of its own.

The attacker sees the sum of every round, at a model of its choice. As many members as the task
allows drop out or collude, and the colluders subtract what they have sent. If it guesses the label
1 with the chance p where that is right, and q where it is wrong, then ε ≥ ln((p - δ) / q).
"""

import math
from dataclasses import replace
from typing import Final

import numpy as np

from compute.exact.quantize import Float64s, Int64s
from compute.models.local_data import LocalData
from compute.privacy.masks import round_context, unmask_sum
from compute.privacy.sums import noisy_sum
from p2p_aios.errors import require
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.model import ModelKind, ModelSpec, count_parameters
from p2p_aios.types.privacy import COST_ONE, DELTA_ONE, guarantee_of
from p2p_aios.types.shared_noise import NoiseShare, noise_share
from p2p_aios.units import FIXED_ONE, ZERO_HASH
from testnet.lab.bench.private.protocol import mask_singly
from testnet.lab.bench.private.simulation import clipped_sum

CANARIES: Final = 2000
"""In one training."""
INPUT: Final = 10_000
"""So large that the bias gets next to nothing of a clipped gradient."""
THRESHOLDS: Final = (0, 1, 2, 3)
"""For the guesses, in deviations of the noise that the task states."""
DOUBT: Final = 0.05
"""The chance that the bound is wrong. The two rates of all thresholds share it."""


def audit_task(
    planned: SubmitTask, trainings: int, seed: int, *, has_noise: bool = True
) -> dict[str, float]:
    """`lower_epsilon`, and `fitted_epsilon`: that of normal noise with the same shift and spread.

    planned: a task that shares its noise. It gets a model with an input for each canary.
    has_noise: if not, each member adds only one level.
    """
    task = replace(planned, model=ModelSpec(ModelKind.LOGISTIC, (CANARIES, 1)))
    random, share = np.random.default_rng(seed), noise_share(task)
    used = share if has_noise else replace(share, deviation=1)
    labels = random.integers(2, size=(trainings, CANARIES))
    scores = np.array([_score_canaries(task, used, own, random) for own in labels])
    noise = require(task.protection, "a guarantee needs a protection").noise / FIXED_ONE
    scores /= noise * share.levels * math.sqrt(task.rounds)
    ones, zeros = scores[labels == 1], scores[labels == 0]
    delta = require(task.guarantee, "the task has a guarantee").delta
    figures = {"lower_epsilon": bound_epsilon(ones, zeros, delta / DELTA_ONE)}
    if has_noise:
        rho = (ones.mean() - zeros.mean()) ** 2 / (ones.var() + zeros.var())
        fitted = guarantee_of(round(rho * COST_ONE), delta)
        figures["fitted_epsilon"] = math.inf if fitted is None else fitted.epsilon / FIXED_ONE
    return figures


def bound_epsilon(ones: Float64s, zeros: Float64s, delta: float) -> float:
    """From the scores of the canaries with each label."""
    doubt, ratios = DOUBT / (2 * len(THRESHOLDS)), [1.0]
    for threshold in THRESHOLDS:
        right = 1 - upper_rate(int((ones <= threshold).sum()), len(ones), doubt)
        wrong = upper_rate(int((zeros > threshold).sum()), len(zeros), doubt)
        ratios.append((right - delta) / wrong)
    return math.log(max(ratios))


def upper_rate(hits: int, trials: int, doubt: float) -> float:
    """The rate at which so few hits have the chance `doubt` (Clopper and Pearson, 1934)."""
    counts, low, high = np.arange(hits + 1), 0.0, 1.0
    ways = np.cumsum(np.log([1, *((trials - counts[:-1]) / counts[1:])]))
    for _ in range(40):
        rate = (low + high) / 2
        chance = np.exp(ways + counts * math.log(rate) + (trials - counts) * math.log1p(-rate))
        low, high = (rate, high) if chance.sum() > doubt else (low, rate)
    return high


def _score_canaries(
    task: SubmitTask, share: NoiseShare, labels: Int64s, random: np.random.Generator
) -> Float64s:
    """How far all rounds together have pushed each canary's weight up, in levels."""
    masking = require(task.masking, "the task is masked")
    canaries = LocalData(INPUT * np.eye(CANARIES, dtype=np.float32), labels)
    base = np.zeros(count_parameters(task.model), np.int32)
    parts = np.array_split(np.arange(CANARIES), masking.honest)
    # The model is the same in all rounds, and so are the gradients. Colluders have no canaries.
    gradients = [clipped_sum(task, base, canaries.select(rows)) for rows in parts]
    gradients += [np.zeros(len(base))] * masking.colluders
    stayed = [named.address for named in task.contributors][: masking.threshold]
    pushed = np.zeros(len(base))
    for number in range(task.rounds):
        sent = [noisy_sum(own, share, random.bytes) for own in gradients]
        context = round_context(ZERO_HASH, number)
        group, masked = mask_singly(context, dict(zip(stayed, sent, strict=True)), len(sent))
        pushed -= unmask_sum(context, group, masked) - np.sum(sent[masking.honest :], axis=0)
    return pushed[:CANARIES]

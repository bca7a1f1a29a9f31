"""Chooses the rate and the clip of a task with a guarantee, by trials on the public rows.

Long steps collect noise, and short ones learn little. A small clip lowers the noise, but it cuts
the rows of a rare class most, so that the model underrates their risk. Where the balance lies
depends on the data.

The public rows cannot stand in for the contributors' as they are: the start has already learned
them. So a trial draws a *teacher*, one of the models that could have given these rows. It runs the
task's steps, with the task's noise, on what the teacher says about the public inputs, and measures
how close it comes. No row of a contributor is used, so this costs no privacy.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np

from compute.exact.quantize import Float64s
from compute.planning.public_start import SEARCH_WORK, LinearRows, choose_ridge, fit_linear
from compute.training.local import plan_of_round
from p2p_aios.errors import require
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.model import ModelKind
from p2p_aios.units import FIXED_ONE

TEACHERS: Final = 4
FEW_SEATS: Final = 4
CLIPS: Final = (1, 0.7, 0.5, 0.3)
"""In units of the gradient of a typical row on which the model is as wrong as can be."""
RATES: Final = tuple(2.0 ** (power / 1.5) for power in range(-9, 13))
"""In units of the inverse of the inputs' curvature."""
TOLERANCE: Final = 0.05
"""Trials that lose at most this share of the best gain are equally good. Of these, the largest clip
wins, for true risks. Then the highest rate: contributors know things that no public row shows."""
STEPS_MAX: Final = 64
"""A longer task is tried with fewer rounds."""
DRIFT_MAX: Final = 20
"""Deviation of the noise in a parameter of an update. Parameters end at ±128."""


@dataclass(frozen=True, slots=True)
class TriedSteps:
    rate: float
    clip: float
    gain: float
    """The share of the start's distance from the teacher that the rounds remove."""

    def start_share(self, task: SubmitTask) -> float:
        """Of the public rows. If the rounds can make up for a weaker start, it matters more to
        choose well among them. Otherwise the start is most of the model, and needs the rows. But
        screening that picks among many noisy updates would learn a few test rows by heart."""
        if self.gain > 0.5:
            return 0.25
        has_many = task.masking.groups > 1 if task.masking else task.seats > FEW_SEATS
        return 0.5 if has_many or self.gain > 0.4 else 0.9


def try_steps(
    task: SubmitTask,
    sizes: Sequence[int],
    public: LinearRows,
    *,
    is_started: bool,
    rate: float | None = None,
    clip: float | None = None,
    clip_max: float = math.inf,
) -> TriedSteps:
    """sizes: the rows of each contributor. is_started: whether its base has learned anything.
    rate, clip: what the user has fixed."""
    trials = _Trials(task, sizes, public, is_started)
    before, found = trials.distance(0, 1), []
    rates = [rate * trials.stretch] if rate else [each / trials.curvature for each in RATES]
    clips = [clip or min(clip_max, _short(each * trials.full_clip)) for each in CLIPS]
    for bound in dict.fromkeys(clips):
        best = -math.inf
        for each in [each for each in rates if trials.is_within_range(each, bound)] or rates[:1]:
            gain = 1 - trials.distance(each, bound) / before
            found.append(TriedSteps(rate or _short(each / trials.stretch), bound, gain))
            if gain < (best := max(best, gain)) - TOLERANCE:
                break
    best = max(tried.gain for tried in found)
    # Near the teacher, longer steps would only make the rounds swing.
    slack = TOLERANCE * min(abs(best), 2 * abs(1 - best))
    good = (tried for tried in found if tried.gain >= best - slack)
    return max(good, key=lambda tried: (tried.clip, tried.rate))


class _Trials:
    def __init__(
        self, task: SubmitTask, sizes: Sequence[int], public: LinearRows, is_started: bool
    ) -> None:
        self._task, plan = task, task.plan
        batch = max(sizes) if task.masking else plan.batch
        batches = [math.ceil(size / batch) for size in sizes]
        steps = plan.epochs * max(batches)
        self._steps = min(steps, STEPS_MAX // 4)
        self._rounds = min(task.rounds, STEPS_MAX // self._steps)
        self.stretch = task.rounds * steps / (self._rounds * self._steps)
        """So many steps of the task are one of a trial."""
        noise = require(task.protection, "a guarantee needs a protection").noise / FIXED_ONE
        noise *= max(batches) / math.sqrt(self.stretch)
        noises = len(sizes) / (task.masking.honest if task.masking else 1)
        # All three are for the mean gradient of a step, in clips.
        self._noise = noise * math.sqrt(noises) / sum(sizes)
        typical = noise * sum(sizes) / sum(size * size for size in sizes)
        self._own_noise = 0 if task.masking else math.sqrt(max(0, typical**2 - self._noise**2))
        self._most_noise = self._noise if task.masking else noise / max(batches) / min(sizes)

        ridge, chance = choose_ridge(public), np.random.default_rng(0)
        fit = fit_linear(public, ridge)
        self._start = fit if is_started else public.zeros()
        self._rows = rows = public.at_most(SEARCH_WORK // 4)
        count = min(TEACHERS, max(1, SEARCH_WORK // 4 // (len(rows.y) * fit.size)))
        self._taught = [rows.predict(fit_linear(public, ridge, fit, chance)) for _ in range(count)]
        self._lengths = np.linalg.norm(rows.x, axis=1)
        self._errors = rows.truth() - rows.predict(fit)
        self.curvature = float(np.linalg.norm(rows.x, 2) ** 2 / len(rows.y))
        self.full_clip = float(np.median(self._lengths)) * math.sqrt(min(2, len(fit)))
        if rows.is_regression:
            errors = np.abs(rows.truth() - rows.predict(self._start))
            self.full_clip = max(0.1, float(np.quantile(2 * errors * self._lengths, 0.99)))

    def is_within_range(self, rate: float, clip: float) -> bool:
        """Whether even the update of the smallest contributor stays so, with all its noise."""
        momentum = self._task.plan.momentum / FIXED_ONE
        carried = np.linalg.norm(np.cumsum(momentum ** np.arange(self._steps)))
        return bool(rate * clip * self._most_noise * carried <= DRIFT_MAX)

    def distance(self, rate: float, clip: float) -> float:
        """The loss after the last round, less the teacher's. All trials get the same noise."""
        rows, chance, total = self._rows, np.random.default_rng(0), 1e-12
        for taught in self._taught:
            predicted = rows.predict(self._train(taught, rate, clip, chance))
            total += (rows.losses(predicted, taught) - rows.losses(taught, taught)).mean()
        return float(total)

    def _train(
        self, taught: Float64s, rate: float, clip: float, chance: np.random.Generator
    ) -> Float64s:
        """Without masks, each contributor drifts with a noise of its own, most of which cancels in
        the mean. Two with opposite noise stand for all."""
        plan, signs = self._task.plan, (1, -1) if self._own_noise else (0,)
        models = np.stack([self._start for _ in signs])
        speeds = np.zeros_like(models)
        for number in range(self._rounds):
            share = plan_of_round(plan, number, self._rounds).learning_rate / plan.learning_rate
            for _ in range(self._steps):
                common, own = clip * chance.standard_normal((2, *self._start.shape))
                speeds *= plan.momentum / FIXED_ONE
                for sign, model, speed in zip(signs, models, speeds, strict=True):
                    noise = self._noise * common + sign * self._own_noise * own
                    speed -= rate * share * (self._gradient(model, taught, clip) + noise)
                models += speeds
            if self._task.masking is None:
                models[:], speeds[:] = models.mean(axis=0), 0
        trained: Float64s = models[0]
        return trained

    def _gradient(self, weights: Float64s, taught: Float64s, clip: float) -> Float64s:
        """The mean of the clipped gradients, over the rows and the labels that they could have."""
        rows, limits = self._rows, clip / self._lengths
        p = rows.predict(weights)
        if rows.is_regression:
            signals = np.clip(2 * (p - taught - self._errors), -limits, limits)
        else:
            squares = (p * p).sum(axis=0) - 2 * p + 1  # of p - onehot, for each class
            if rows.model.kind is ModelKind.LOGISTIC:
                squares /= 2
            counts = taught * limits / np.sqrt(np.maximum(squares, limits * limits))
            signals = (p * counts.sum(axis=0) - counts)[-len(weights) :]
        gradient: Float64s = signals @ rows.x / len(rows.y)
        return gradient


def _short(number: float) -> float:
    return max(1e-9, float(f"{number:.2g}"))

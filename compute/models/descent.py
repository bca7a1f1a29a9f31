"""Gradient descent in float32: the batches of an update, and the optimizers.

The optimizers take the steps of `torch.optim.SGD` and `torch.optim.AdamW`. They get a gradient only
after it was clipped and has its noise, so their state reveals nothing more about a row.
"""

import math
from collections.abc import Callable, Sequence
from typing import Final

import numpy as np

from compute.exact.quantize import Float32s
from compute.models.local_data import LocalData
from compute.models.overtime import check_overtime
from compute.models.scaffold import CorrectedSteps, correct_gradient
from compute.privacy.dp_sgd import DpSgd, add_noise, with_stock
from p2p_aios.types.model import Optimizer, TrainingPlan
from p2p_aios.units import FIXED_ONE

ADAM_BETAS: Final = (0.9, 0.999)
ADAM_EPSILON: Final = 1e-8

MeanGradient = Callable[[LocalData], Float32s]
"""The gradient of the mean loss for the models as they are now, with each row clipped if that is
asked for. It gets a batch for each model, so x: (models, rows, columns); result: (models,
parameters). The caller may overwrite the result."""


def descend(
    plan: TrainingPlan,
    models: Float32s,
    data: Sequence[LocalData],
    seeds: Sequence[bytes],
    dp_sgd: DpSgd | None,
    mean_gradient: MeanGradient,
) -> None:
    """Train each model on its own rows, in place. models: (len(data), parameters).

    seeds: for the order of the rows. Raises Unavailable(`training_too_slow`).
    """
    rows, joined = len(data[0].y), _join(data)
    first_rows = rows * np.arange(len(data))[:, np.newaxis]
    randoms = [np.random.Generator(np.random.PCG64(int.from_bytes(seed, "big"))) for seed in seeds]
    dp_sgd = dp_sgd and with_stock(dp_sgd)
    optimizer = _OPTIMIZERS[plan.optimizer](plan, models)
    with np.errstate(over="ignore", invalid="ignore"):
        for _ in range(plan.epochs):
            orders = np.stack([random.permutation(rows) for random in randoms]) + first_rows
            # Steps of nearly equal size. A last step with few rows would get most of the noise.
            for batch in np.array_split(orders, -(-rows // plan.batch), axis=1):
                gradient = mean_gradient(joined.select(batch))
                if dp_sgd is not None:
                    add_noise(dp_sgd, gradient, batch.shape[1])
                optimizer.step(gradient)
                check_overtime()


def descend_corrected(
    plan: TrainingPlan,
    steps: CorrectedSteps,
    model: Float32s,
    data: LocalData,
    seed: bytes,
    mean_gradient: MeanGradient,
) -> None:
    """As `descend`, for one model, (parameters,), and batches without the axis of the models."""
    optimizer = _Sgd(plan, model)
    with np.errstate(over="ignore", invalid="ignore"):
        for batch in steps.draw_batches(len(data.y), plan.batch, seed):
            gradient = mean_gradient(data.select(batch))
            correct_gradient(gradient, steps.correction)
            optimizer.step(gradient)


def _join(data: Sequence[LocalData]) -> LocalData:
    """The rows of a single contributor are not copied."""
    if len(data) == 1:
        return data[0]
    groups = [own.groups for own in data if own.groups is not None]
    return LocalData(
        np.concatenate([own.x for own in data]),
        np.concatenate([own.y for own in data]),
        np.concatenate(groups) if groups else None,
    )


class _Sgd:
    """With momentum μ and weight decay λ: v ← μ v + g + λ θ, then θ ← θ - rate v."""

    def __init__(self, plan: TrainingPlan, models: Float32s) -> None:
        self._models = models
        self._rate = plan.learning_rate / FIXED_ONE
        self._momentum = plan.momentum / FIXED_ONE
        self._decay = plan.weight_decay / FIXED_ONE
        self._velocity = np.zeros_like(models) if plan.momentum else None

    def step(self, gradient: Float32s) -> None:
        if self._decay:
            gradient += self._decay * self._models
        if self._velocity is None:
            gradient *= self._rate
        else:
            self._velocity *= self._momentum
            self._velocity += gradient
            np.multiply(self._velocity, self._rate, out=gradient)
        self._models -= gradient


class _Adam:
    """Kingma and Ba, arXiv:1412.6980, with the decoupled weight decay of arXiv:1711.05101."""

    def __init__(self, plan: TrainingPlan, models: Float32s) -> None:
        self._models = models
        self._rate = plan.learning_rate / FIXED_ONE
        self._decay = plan.weight_decay / FIXED_ONE
        self._mean, self._square = np.zeros_like(models), np.zeros_like(models)
        self._steps = 0

    def step(self, gradient: Float32s) -> None:
        self._steps += 1
        beta_1, beta_2 = ADAM_BETAS
        if self._decay:
            self._models *= 1 - self._rate * self._decay
        # Both averages lack their factor 1 - β. It is put in below, where it costs nothing.
        self._mean *= beta_1
        self._mean += gradient
        self._square *= beta_2
        self._square += np.square(gradient, out=gradient)
        mean_scale = (1 - beta_1) / (1 - beta_1**self._steps)
        root_scale = math.sqrt((1 - beta_2) / (1 - beta_2**self._steps))
        step = np.sqrt(self._square, out=gradient)
        step += ADAM_EPSILON / root_scale
        np.divide(self._mean, step, out=step)
        step *= self._rate * mean_scale / root_scale
        self._models -= step


_OPTIMIZERS: Final[dict[Optimizer, type[_Sgd | _Adam]]] = {
    Optimizer.SGD: _Sgd,
    Optimizer.ADAM: _Adam,
}

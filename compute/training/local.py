"""Local training of a model of any family, with protection of single rows (`dp_sgd`).

The result is an update in fixed point: quantize(local parameters) - base. Nobody else can calculate
the same update, because the data and the noise are secret. This is not necessary either.
"""

import math
import secrets
from collections.abc import Sequence
from dataclasses import replace
from typing import Final, assert_never

import numpy as np

from compute.exact.quantize import INT32_MAX, Float32s, Float64s, Int32s, quantize
from compute.models.family import GradientFamily
from compute.models.local_data import LocalData
from compute.models.opening import family_of
from compute.models.scaffold import CorrectedFamily, CorrectedSteps
from compute.privacy.dp_sgd import DpSgd
from p2p_aios.errors import Invalid
from p2p_aios.types.model import (
    ModelSpec,
    Objective,
    RateSchedule,
    TrainingPlan,
    check_model,
    count_classes,
    count_parameters,
)
from p2p_aios.types.workload import evaluation_work

STEP_CELLS_MAX: Final = 1 << 26
"""Largest number of activations of one layer in one step: 256 MiB. A task chooses the model and the
batch size, and must not use up the memory of a contributor."""
STEP_WORK_MAX: Final = 1 << 35
"""Largest number of rows times the work of a row in one step. A step then takes only seconds. This
is necessary because a training can be stopped only between steps."""

STACK_CELLS_MAX: Final = 1 << 18
"""Largest number of parameters of the models that learn together, except for a single one. They
should stay in the cache of the processor."""


def train_update(
    spec: ModelSpec,
    plan: TrainingPlan,
    base: Int32s,
    data: LocalData,
    seed: bytes,
    dp_sgd: DpSgd | None = None,
) -> Int32s:
    """Update ΔM = M_local - M; base: int32 with 24 fractional bits, (count_parameters(spec),).

    Raises Invalid: `training_diverged`, `training_too_large`, `data_misshapen`, codes of
    `check_model` and of a `ModelFamily`; Unavailable: `training_too_slow`.
    """
    (update,) = train_updates(spec, plan, base, [data], [seed], dp_sgd)
    return update


def train_updates(
    spec: ModelSpec,
    plan: TrainingPlan,
    base: Int32s,
    data: Sequence[LocalData],
    seeds: Sequence[bytes],
    dp_sgd: DpSgd | None = None,
) -> list[Int32s]:
    """The updates of many contributors, for simulations. Each is as that of `train_update`.

    All must have the same number of rows. They learn together, in stacks of matrices, because numpy
    needs longer to begin a small product than to calculate it. Raises as `train_update`.
    """
    found: list[Int32s] = []
    size = max(1, STACK_CELLS_MAX // len(base))
    for start in range(0, len(data), size):
        group = slice(start, start + size)
        models = _train(spec, plan, base, data[group], seeds[group], dp_sgd)
        updates = np.subtract(models, base, dtype=np.int64)
        if max(updates.max(), -updates.min()) > INT32_MAX:
            raise _diverged()
        found += list(updates.astype(np.int32))
    return found


def train_model(
    spec: ModelSpec,
    plan: TrainingPlan,
    base: Int32s,
    data: LocalData,
    seed: bytes,
    dp_sgd: DpSgd | None = None,
) -> Int32s:
    """Train a model, and return its parameters in fixed point.

    This is also the reference for central training. seed: for the order of the rows. dp_sgd: None
    if the result is not published. Raises as `train_update`.
    """
    model: Int32s = _train(spec, plan, base, [data], [seed], dp_sgd)[0]
    return model


def train_corrected(
    spec: ModelSpec,
    plan: TrainingPlan,
    steps: CorrectedSteps,
    base: Int32s,
    data: LocalData,
    seed: bytes,
) -> Int32s:
    """As `train_model`, with the steps of SCAFFOLD, and without protection."""
    check_data(spec, data)
    check_step(spec, min(plan.batch, len(data.y)))
    family = family_of(spec)
    assert isinstance(family, CorrectedFamily)
    return _fix_trained(family.train_corrected(plan, steps, base, data, seed))


def sum_gradients(
    spec: ModelSpec, plan: TrainingPlan, base: Int32s, data: LocalData, clip: float, stated: int
) -> Float64s:
    """`GradientFamily.sum_gradients`. If there are more rows than the task has stated, each counts
    less: a larger sum could be taken for garbage."""
    family = family_of(spec)
    assert isinstance(family, GradientFamily)
    return family.sum_gradients(plan, base, data, clip) * min(1, stated / len(data.y))


def plan_of_round(plan: TrainingPlan, round: int, rounds: int) -> TrainingPlan:
    """The plan with the learning rate that its schedule gives a round. Rounds count from 0."""
    match plan.schedule:
        case RateSchedule.CONSTANT:
            return plan
        case RateSchedule.LINEAR:
            share = 1 - round / rounds
        case RateSchedule.COSINE:
            share = (1 + math.cos(math.pi * round / rounds)) / 2
        case _:
            assert_never(plan.schedule)
    rate = max(1, math.floor(plan.learning_rate * share + 0.5))
    return replace(plan, learning_rate=rate, schedule=RateSchedule.CONSTANT)


def _train(
    spec: ModelSpec,
    plan: TrainingPlan,
    base: Int32s,
    data: Sequence[LocalData],
    seeds: Sequence[bytes],
    dp_sgd: DpSgd | None,
) -> Int32s:
    """One model for each contributor: (contributors, parameters)."""
    check_model(spec)
    for own in data:
        check_data(spec, own)
    check_step(spec, len(data) * min(plan.batch, len(data[0].y)))
    return _fix_trained(family_of(spec).train(plan, base, data, seeds, dp_sgd))


def _fix_trained(models: Float32s) -> Int32s:
    try:
        return quantize(models)
    except Invalid:
        raise _diverged() from None


def check_data(spec: ModelSpec, data: LocalData) -> None:
    """Raises Invalid(`data_misshapen`)."""
    if data.x.shape != (len(data.y), spec.layers[0]) or not len(data.y):
        raise Invalid(
            "data_misshapen",
            f"the data has shape {data.x.shape}, but the model needs {spec.layers[0]} columns",
        )
    is_regression = spec.objective is Objective.REGRESSION
    if (data.y.dtype.kind == "f") != is_regression:
        given, needed = ("classes", "numbers") if is_regression else ("numbers", "classes")
        raise Invalid("data_misshapen", f"the labels are {given}, but the model needs {needed}")
    if not is_regression and (data.y.min() < 0 or data.y.max() >= count_classes(spec)):
        raise Invalid(
            "data_misshapen",
            f"the model knows only {count_classes(spec)} classes",
        )


def blank_unknown(spec: ModelSpec, data: LocalData) -> LocalData:
    """Rows of a class that the model lacks become zeros, with a random class."""
    if spec.objective is Objective.REGRESSION or data.y.dtype.kind == "f":
        return data
    classes = count_classes(spec)
    if not (is_blank := (data.y < 0) | (data.y >= classes)).any():
        return data
    drawn = np.random.default_rng(secrets.randbits(128)).integers(classes, size=len(data.y))
    x = np.where(is_blank[:, np.newaxis], np.float32(0), data.x)
    return replace(data, x=x, y=np.where(is_blank, drawn, data.y))


def check_step(spec: ModelSpec, rows: int) -> None:
    """Raises Invalid(`training_too_large`) if one step cannot take so many rows."""
    # A convolution uses a parameter many times, and frozen weights are no parameters.
    row_work = max(count_parameters(spec), evaluation_work(spec, 1) if spec.recipe else 0)
    is_wide = rows * max(spec.layers) > STEP_CELLS_MAX
    if is_wide or rows * row_work > STEP_WORK_MAX:
        raise Invalid(
            "training_too_large",
            f"a step with {rows} rows is too large for this model; use a smaller batch",
        )


def _diverged() -> Invalid:
    return Invalid(
        "training_diverged", "the parameters became too large; use a lower learning rate"
    )

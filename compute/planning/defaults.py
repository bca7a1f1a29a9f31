"""The training and the time limits of a task, where the user has no wish.

The rules know only sizes, the protection, and what the chain allows.
docs/researchers/tasks.md has what they reach.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass, fields, replace
from typing import Final

import numpy as np

from compute.exact.quantize import Float32s
from compute.exact.shard import ROWS_MAX, SHARD_BYTES_MAX
from compute.features.api import CELLS_MAX
from compute.planning.protection import ProtectionWish
from compute.planning.public_start import is_fittable
from compute.planning.wishes import TaskWishes
from compute.privacy.consent import PASSES_MAX, STEPS_MIN
from compute.training.local import STEP_CELLS_MAX, STEP_WORK_MAX
from p2p_aios.errors import Invalid
from p2p_aios.params import MAINNET
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.model import (
    ModelKind,
    ModelSpec,
    Objective,
    Optimizer,
    RateSchedule,
    TrainingPlan,
    count_parameters,
    is_opaque,
    pretrained_of,
)
from p2p_aios.types.workload import (
    EVALUATION_WORK_MAX,
    HEADER_BYTES,
    evaluation_work,
    frozen_work,
    round_work,
    row_bytes,
)
from p2p_aios.units import FIXED_ONE

ROUNDS: Final = 10
PATIENCE: Final = 3
SHARED_ROUNDS: Final = 30
"""For a task that shares its noise: each round is a single step."""
NOISY_MOMENTUM: Final = 0.8
BATCH_MAX: Final = 1 << 16
CURVATURE_ROWS: Final = 2048
WORK_PER_BLOCK: Final = 1 << 27
"""Multiplications that a slow and busy machine does in the time of a block."""
STEP_WORK: Final = 1 << 19
"""What a step of training costs besides its multiplications."""


@dataclass(frozen=True, slots=True)
class _Regime:
    """How to train under a protection. Noise is added once for each step, so more noise asks for
    fewer and larger steps."""

    batch_min: int
    batch_max: int
    """Between these, a batch is a 128th of the rows."""
    steps: int
    """In a round, if PASSES_MAX allows them."""
    adam_rate: float


_PLAIN: Final = _Regime(64, 1024, 200, 0.003)
_CLIPPED: Final = _Regime(1024, 4096, 48, 0.01)
_NOISY: Final = _Regime(2048, 8192, 1, 0.02)


@dataclass(frozen=True, slots=True)
class TrainingChoices:
    """As in `TaskWishes`, after a family has filled in its defaults. None is still open."""

    optimizer: str | None
    rate: float | None
    momentum: float | None
    weight_decay: float | None
    schedule: str | None
    batch: int | None
    epochs: int | None
    rounds: int | None
    patience: int | None


def wished_training(wishes: TaskWishes) -> TrainingChoices:
    return TrainingChoices(*(getattr(wishes, field.name) for field in fields(TrainingChoices)))


def choose_plan(
    model: ModelSpec, rows: Sequence[int], protection: ProtectionWish, wishes: TrainingChoices
) -> TrainingPlan:
    """rows: of each contributor. Without wishes, it keeps to their default limits."""
    regime = _regime_of(protection)
    size = min(max(regime.batch_min, max(rows) // 128), regime.batch_max)
    if regime is _NOISY:
        batch = wishes.batch or whole_batch(model, max(rows), size)
    else:  # The smallest contributor takes enough steps in a single pass.
        batch = wishes.batch or max(1, min(1 << size.bit_length() - 1, min(rows) // STEPS_MIN))
    passes = max(round(regime.steps * batch / max(rows)), STEPS_MIN / math.ceil(min(rows) / batch))
    optimizer = Optimizer[(wishes.optimizer or ("sgd" if wishes.momentum else "adam")).upper()]
    momentum = wishes.momentum or 0
    rate = regime.adam_rate
    if optimizer is Optimizer.SGD:
        rate = _sgd_rate(model, batch, protection) * (1 - momentum)
    return TrainingPlan(
        wishes.epochs or min(PASSES_MAX, math.ceil(passes)),
        batch,
        round((wishes.rate or rate) * FIXED_ONE),
        optimizer,
        round(momentum * FIXED_ONE),
        round((wishes.weight_decay or 0) * FIXED_ONE),
        RateSchedule[(wishes.schedule or "linear").upper()],
    )


def step_choices(
    model: ModelSpec, curvature: float, rows: Sequence[int], wishes: TaskWishes
) -> TrainingChoices:
    """The wishes, with the few long steps of a task with a guarantee where they are open.

    curvature: the largest mean square of the inputs in any direction. Longer steps than a multiple
    of its inverse diverge. With few rows for the noise, shorter ones keep less of it. For a linear
    model, `trials` then finds a better rate.
    """
    rounds, noises = (SHARED_ROUNDS, 1) if wishes.masked else (ROUNDS, len(rows))
    momentum = NOISY_MOMENTUM if wishes.masked or is_fittable(model) else 0
    rounds, protection = wishes.rounds or rounds, wishes.privacy
    noise = protection.clip * protection.over(rounds).noise / FIXED_ONE
    noise *= math.sqrt(noises) / sum(rows)
    rate = 20 / (1 + 10 * math.sqrt(noise))
    if model.objective is Objective.REGRESSION:
        rate = min(1, rate / 4)  # The squared error curves as much everywhere.
    rate *= (0.25 if model.kind is ModelKind.MLP else 1) / curvature
    return replace(
        wished_training(wishes),
        optimizer="sgd",
        epochs=wishes.epochs or (1 if wishes.masked else None),
        momentum=momentum if wishes.momentum is None else wishes.momentum,
        rate=wishes.rate or float(f"{rate:.2g}"),
        rounds=rounds,
        # With momentum and noise, the loss goes up and down for a while.
        patience=wishes.patience or 0,
    )


def find_curvature(x: Float32s) -> float:
    """For `step_choices`, from public rows: the largest eigenvalue of their second moments."""
    rows = x[:: max(1, len(x) // CURVATURE_ROWS)].astype(np.float64)
    direction = np.abs(rows).mean(axis=0) + 1
    for _ in range(16):
        direction = rows.T @ (rows @ (direction / (np.linalg.norm(direction) or 1))) / len(rows)
    return 1 + float(np.linalg.norm(direction))  # the bias has the input 1


def check_rows(rows: Sequence[int], inputs: int) -> None:
    """rows: of each contributor. Raises Invalid: `too_few_rows`, `too_many_rows`,
    `contributors_malformed`."""
    if not 0 < len(rows) <= MAINNET.task_seats_max:
        raise Invalid(
            "contributors_malformed", f"a task has 1 to {MAINNET.task_seats_max} contributors"
        )
    if min(rows) < 1:
        raise Invalid("too_few_rows", "each contributor needs rows")
    if max(rows) * inputs > CELLS_MAX:
        raise Invalid(
            "too_many_rows",
            f"with {inputs:,} inputs, a contributor can have at most {CELLS_MAX // inputs:,} rows, "
            f"not {max(rows):,}; divide them among more contributors, or leave columns out",
        )


def shard_rows_max(model: ModelSpec, sensitive: int = 0) -> int:
    """Largest number of public test rows. At least 1: the chain refuses what is larger still."""
    by_size = (SHARD_BYTES_MAX - HEADER_BYTES) // row_bytes(model, sensitive)
    return max(1, min(ROWS_MAX, by_size, EVALUATION_WORK_MAX // evaluation_work(model, 1)))


def commit_blocks(model: ModelSpec, plan: TrainingPlan, rows: int, slowness: int = 1) -> int:
    """Time for training on this number of rows. It costs nothing unless a contributor is silent,
    because the window closes when all have answered."""
    work = plan.epochs * (3 * evaluation_work(model, rows) + STEP_WORK * rows / plan.batch)
    work = slowness * (work + frozen_work(model, rows))
    return _window(480 if is_opaque(model) else 120, work)


def attest_blocks(task: SubmitTask) -> int:
    """A transformer gets twice the time: it may run in version 1 of the exact pass, on numpy."""
    slowness = 2 if pretrained_of(task.model) else 1
    return _window(120 if is_opaque(task.model) else 40, slowness * round_work(task))


def _window(least: int, work: float) -> int:
    return min(MAINNET.window_blocks_max, least + 20 * math.ceil(work / WORK_PER_BLOCK / 20))


def _regime_of(protection: ProtectionWish) -> _Regime:
    if not protection.is_mild:
        return _NOISY
    return _CLIPPED if protection.noise else _PLAIN


def whole_batch(model: ModelSpec, rows: int, for_module: int) -> int:
    """All rows of the largest contributor, if one step can take them. Each step gets the whole
    noise, so smaller batches would add more of it for the same ε. A PyTorch module needs memory
    for the gradient of each row."""
    work = max(count_parameters(model), evaluation_work(model, 1))
    most = min(BATCH_MAX, STEP_CELLS_MAX // max(model.layers), STEP_WORK_MAX // work)
    # A private task states rounded numbers of rows, and a table may have grown.
    return max(1, min(rows + rows // 8, most, for_module if is_opaque(model) else most))


def _sgd_rate(model: ModelSpec, batch: int, protection: ProtectionWish) -> float:
    """The squared error has no bound on its gradient, and diverges sooner."""
    if model.objective is Objective.REGRESSION:
        return 0.01
    return min(max(0.1, batch / 512), 2) if _regime_of(protection) is _CLIPPED else 0.1

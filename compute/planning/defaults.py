"""The model, the training and the time limits of a task, where the user has no wish.

The rules know only sizes and the protection. docs/tasks.md has what they reach.
"""

import math
from collections.abc import Sequence
from typing import Final

from compute.contributor.consent import PASSES_MAX
from compute.features.document import ClassLabel, FeaturesDocument
from compute.planning.protection import ProtectionWish
from compute.planning.wishes import TaskWishes, wrong_wish
from p2p_aios.types.model import (
    ModelKind,
    ModelSpec,
    Objective,
    Optimizer,
    RateSchedule,
    TrainingPlan,
)
from p2p_aios.units import FIXED_ONE

ROUNDS: Final = 10
PATIENCE: Final = 3


def outputs_of(features: FeaturesDocument) -> tuple[int, Objective]:
    if isinstance(features.label, ClassLabel):
        return len(features.label.classes), Objective.CLASSIFICATION
    return 1, Objective.REGRESSION


def choose_model(
    features: FeaturesDocument, rows: Sequence[int], protection: ProtectionWish, wishes: TaskWishes
) -> ModelSpec:
    """A model of the built-in families. Raises Invalid(`wish_malformed`)."""
    inputs, (outputs, objective) = features.width, outputs_of(features)
    kind = ModelKind[(wishes.model or "mlp").upper()]
    if kind is ModelKind.LOGISTIC:
        if outputs != 2:
            raise wrong_wish("model", "logistic is for two classes; use linear or mlp")
        return ModelSpec(kind, (inputs, 1))
    hidden = () if kind is ModelKind.LINEAR else wishes.hidden or (200 if outputs > 9 else 32,)
    return ModelSpec(kind, (inputs, *hidden, outputs), objective=objective)


def choose_plan(
    model: ModelSpec, rows: Sequence[int], protection: ProtectionWish, wishes: TaskWishes
) -> TrainingPlan:
    """rows: of each contributor."""
    optimizer = Optimizer[(wishes.optimizer or ("sgd" if wishes.momentum else "adam")).upper()]
    batch = wishes.batch or max(8, min(512 if protection.clip else 64, min(rows) // 4))
    epochs = wishes.epochs or min(PASSES_MAX, math.ceil(300 * batch / max(rows)))
    return TrainingPlan(
        epochs,
        batch,
        round((wishes.rate or (0.003 if optimizer is Optimizer.ADAM else 0.1)) * FIXED_ONE),
        optimizer,
        round((wishes.momentum or 0) * FIXED_ONE),
        round((wishes.weight_decay or 0) * FIXED_ONE),
        RateSchedule[(wishes.schedule or "linear").upper()],
    )

"""Plans the neural network of a study, mostly as a task would. Each site does so itself."""

import math
from dataclasses import replace
from typing import Any, Final

import numpy as np

from compute.features.document import ClassLabel, FeaturesDocument
from compute.planning.defaults import PATIENCE, ROUNDS, choose_plan
from compute.planning.planner import planner_for
from compute.planning.wishes import TaskWishes
from p2p_aios.types.model import ModelSpec, TrainingPlan
from p2p_aios.units import FIXED_ONE

NARROW_WIDTH: Final = 128
"""A wider layer curves the loss more, so SGD takes shorter steps."""
SCAFFOLD_RATE: Final = 0.3
FULL_RATE_ROWS: Final = 1000
DECAY_ROWS: Final = 2
DECAY_MAX: Final = 0.02
"""The weight decay is `DECAY_ROWS` over the rows of the average site, up to this."""
SCAFFOLD_STEPS: Final = 30
"""In a round. A small table gets fewer rounds, because each costs the chain two steps."""
SCAFFOLD_ROUNDS_MIN: Final = 20
SCAFFOLD_ROUNDS_MAX: Final = 100
LEARNED_SHARE: Final = 0.8
"""Of the rows. The others are held back."""


def check_wishes(**asked: Any) -> TaskWishes:
    """Raises Invalid(`wish_malformed`)."""
    return TaskWishes(protection="none", **asked)


def plan_network(
    features: FeaturesDocument, rows: int, asked: dict[str, Any]
) -> tuple[ModelSpec, tuple[bytes, ...], TrainingPlan, int, int]:
    """Choose the model, its recipes, the plan of a round, the rounds and the patience.

    rows: of the average site. It runs a module that is asked for, and opens a base.
    Raises Invalid, as the planner of the family does.
    """
    # Adam enlarges the tiny gradients of classes that a site lacks. A module may need it, though.
    is_mlp = not asked.keys() & {"module", "base"}
    is_sgd = is_mlp and isinstance(features.label, ClassLabel)
    wishes = check_wishes(**({"optimizer": "sgd"} if is_sgd else {}) | asked)
    planner = planner_for(wishes)
    planner.check_machine("cpu")
    model, recipes = planner.make_model(features, [rows], wishes)
    chosen = planner.training(model, recipes, np.zeros((0, 0), np.float32), [rows], wishes)
    plan = choose_plan(model, [rows], wishes.privacy, chosen)
    if is_mlp and wishes.rate is None and wishes.optimizer == "sgd":
        share = min(1, NARROW_WIDTH / max(model.layers[1:]))
        plan = replace(plan, learning_rate=max(1, round(plan.learning_rate * share)))
    patience = PATIENCE if chosen.patience is None else chosen.patience
    return model, recipes, plan, chosen.rounds or ROUNDS, patience


def plan_scaffold(
    features: FeaturesDocument, rows: int, asked: dict[str, Any]
) -> tuple[ModelSpec, tuple[bytes, ...], TrainingPlan, int, int, int]:
    """As `plan_network`, and the steps of each site in a round.

    It divides the work that the average site would have there among more rounds.
    """
    usual = {name: value for name, value in asked.items() if name != "rounds"}
    model, recipes, plan, passes, _ = plan_network(features, rows, usual | {"optimizer": "sgd"})
    steps = plan.epochs * math.ceil(LEARNED_SHARE * rows / plan.batch)
    work = passes * steps
    planned = min(max(work // SCAFFOLD_STEPS, SCAFFOLD_ROUNDS_MIN), SCAFFOLD_ROUNDS_MAX)
    rounds = asked.get("rounds", planned)
    if "epochs" not in asked:  # Further rounds add work.
        steps = math.ceil(work / min(rounds, planned))
    if "base" not in asked:  # The planner of a fine-tuning knows its rate better.
        rate = asked.get("rate") or _choose_rate(model, rows, "module" in asked)
        decay = asked.get("weight_decay", min(DECAY_ROWS / rows, DECAY_MAX))
        rate, decay = max(1, round(rate * FIXED_ONE)), round(decay * FIXED_ONE)
        plan = replace(plan, learning_rate=rate, weight_decay=decay)
    return model, recipes, plan, rounds, asked.get("patience", 0), steps


def _choose_rate(model: ModelSpec, rows: int, is_module: bool) -> float:
    """At the full rate, a network learns a small table by heart in its first rounds."""
    rate = SCAFFOLD_RATE * min(1, max(0.1, rows / FULL_RATE_ROWS))
    return rate if is_module else rate * min(1, NARROW_WIDTH / max(model.layers[1:]))

"""Plans the neural network of a study, with the defaults of a task. Each site does so itself."""

from typing import Any

import numpy as np

from compute.features.document import FeaturesDocument
from compute.planning.defaults import PATIENCE, ROUNDS, choose_plan
from compute.planning.planner import planner_for
from compute.planning.wishes import TaskWishes
from compute.studies.averaging.planned import PlannedNetwork


def check_wishes(**asked: Any) -> TaskWishes:
    """Raises Invalid(`wish_malformed`)."""
    return TaskWishes(protection="none", **asked)


def plan_network(features: FeaturesDocument, rows: int, asked: dict[str, Any]) -> PlannedNetwork:
    """rows: of the average site. It runs a module that is asked for, and opens a base.

    Raises Invalid, as the planner of the family does.
    """
    wishes = check_wishes(**asked)
    planner = planner_for(wishes)
    planner.check_machine("cpu")
    model, recipes = planner.make_model(features, [rows], wishes)
    chosen = planner.training(model, recipes, np.zeros((0, 0), np.float32), [rows], wishes)
    plan = choose_plan(model, [rows], wishes.privacy, chosen)
    patience = PATIENCE if chosen.patience is None else chosen.patience
    return PlannedNetwork(model, recipes, plan, chosen.rounds or ROUNDS, patience)

"""Divides the passes of a task among more rounds, against client drift.

In a long round, sites that differ each move towards their own best model, and the mean of those is
a poor one. The same passes in shorter rounds cost the sites no more work and no more privacy, but
the validators judge each round. So only small networks get them. And where small gains go on for
many rounds, mere noise gets a share of them by chance. So a task that is open to all has none.
docs/reference/reports/sites.md has what they gain and cost.
"""

import math
from dataclasses import astuple, replace
from typing import Final

from compute.features.document import TextFeature
from compute.planning.api import TaskPlan, TaskWishes
from compute.planning.defaults import wished_training
from compute.privacy.consent import STEPS_MIN, Consent
from p2p_aios.types.model import ModelKind, count_parameters
from p2p_aios.units import FIXED_ONE

PARTS_MAX: Final = 3
"""One round becomes at most so many."""
PARAMETERS_MAX: Final = 4096
WEIGHT_DECAY: Final = 0.3
"""Without it, the result of a regression depends much more on chance."""


def shorten_rounds(plan: TaskPlan, wishes: TaskWishes) -> tuple[TaskPlan, list[str]]:
    """The plan with shorter rounds and the same budget, if they suit it, and lines for people."""
    training = plan.terms["plan"]
    parts = min(PARTS_MAX, training.epochs)
    has_named_sites = len(plan.rows) > 1
    if parts == 1 or not has_named_sites or not _is_suited(plan, wishes):
        return plan, []
    epochs, decay = training.epochs // parts, round(WEIGHT_DECAY * FIXED_ONE)
    terms = {
        **plan.terms,
        "plan": replace(training, epochs=epochs, weight_decay=decay),
        "rounds": plan.terms["rounds"] * parts,
        # The loss swings while the rate is high, and the best rounds are among the last.
        "patience": 0,
    }
    note = "short rounds: for sites that differ"
    rows_min = (math.ceil(STEPS_MIN / epochs) - 1) * training.batch + 1
    if rows_min > Consent().rows_min:
        note += f"; a site with the usual limits needs {rows_min:,} rows"
    return replace(plan, terms=terms), [f"{note} (--rounds, --epochs)"]


def _is_suited(plan: TaskPlan, wishes: TaskWishes) -> bool:
    """Whether it is a small network for a table, with mild noise, whose training is all open."""
    model, protection = plan.content.model, wishes.privacy
    if model.kind is not ModelKind.MLP or count_parameters(model) > PARAMETERS_MAX:
        return False
    if wishes.per or any(isinstance(feature, TextFeature) for feature in plan.features.features):
        return False
    if wishes.masked or plan.task.plan.mitigation or not (protection.is_mild and protection.noise):
        return False
    return all(wish is None for wish in astuple(wished_training(wishes)))

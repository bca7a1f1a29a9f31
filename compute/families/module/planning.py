"""Plans a PyTorch module. It gets the inputs of a dense model, in the order of the table."""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from compute.families import dense
from compute.features.document import FeaturesDocument, outputs_of
from compute.models.pytorch.recipe import make_module
from compute.planning.api import TaskWishes
from compute.planning.planner import NewModel, check_resumed, usual_training


def _make_model(features: FeaturesDocument, _: Sequence[int], wishes: TaskWishes) -> NewModel:
    paths = (wishes.module or "", wishes.function or "")
    model, recipe = make_module(*paths, features.width, *outputs_of(features))
    return model, (recipe,)


PLANNER: Final = replace(
    dense.PLANNER,
    make_model=_make_model,
    training=usual_training,
    resume=partial(check_resumed, has_module=True),
    keeps_order=True,
)

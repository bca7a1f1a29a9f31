"""Rounds average their updates, which trees do not allow. So no task starts from these models."""

from typing import Final

from compute.models.tabular.family import refuse_training
from compute.planning.planner import Planner

PLANNER: Final = Planner(refuse_training, resume=refuse_training)

"""The front door for calculating a training, and for reading what it gives."""

from compute.fitting.formats import (
    FailureCause,
    FitResult,
    FitState,
    HeldScores,
    LearnerKind,
    LossPoint,
    RowSplit,
    TrainingRecipe,
    hash_data,
    read_recipe,
    read_state,
)
from compute.fitting.local import StateStore, run_locally
from compute.fitting.options import FitOptions
from compute.fitting.parts import PART_MS, LoadBlob, PartState, run_part
from compute.fitting.plans import (
    FinishedFit,
    FinishedTrial,
    FitPlan,
    PlannedTrial,
    describe_settings,
    finish_training,
    judge_state,
    model_of,
)

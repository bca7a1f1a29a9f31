"""All trials of a training: as they are planned, and when they have ended."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

import numpy as np

from compute.exact.quantize import ONE
from compute.export.api import AllowedFamily, TrainedModel
from compute.export.manifest import TRAINING_VERSION
from compute.features.api import check_features_fit
from compute.features.document import FeaturesDocument
from compute.fitting.formats import (
    FailureCause,
    FitResult,
    FitState,
    LossPoint,
    TrainingRecipe,
    read_state,
)
from compute.fitting.learner import learner_of
from compute.fitting.options import FitOptions
from compute.fitting.parts import LoadBlob
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.types.model import check_model, count_parameters
from p2p_aios.types.trainings import TrainingWork
from p2p_aios.units import Cid, Hash


@dataclass(frozen=True, slots=True)
class PlannedTrial:
    recipe: TrainingRecipe
    work: TrainingWork
    part_ms: int
    """About how long one core needs for a part."""
    checkpoint_bytes: int = 0
    """At most."""


@dataclass(frozen=True, slots=True)
class FitPlan:
    options: FitOptions
    """With the `person` that planning has chosen."""
    features: FeaturesDocument
    trials: tuple[PlannedTrial, ...]
    """The first has the default settings."""
    blobs: Mapping[Cid, bytes] = field(repr=False)
    """The recipes and the inputs: all that leaves the machine."""
    notes: tuple[str, ...]
    """What was chosen, for people."""
    warnings: tuple[str, ...]
    doubts: tuple[str, ...] = ()
    """Those of the warnings that the card repeats."""
    version: int = TRAINING_VERSION
    """Of its folder. It tells how the rows were read and divided."""

    @property
    def data(self) -> Hash:
        return self.trials[0].recipe.data


@dataclass(frozen=True, slots=True)
class FinishedTrial:
    states: tuple[Cid, ...]
    """After each part."""
    curve: tuple[LossPoint, ...]
    validation_loss: float | None
    """None if it has failed."""
    failure: FailureCause | None


@dataclass(frozen=True, slots=True)
class FinishedFit:
    plan: FitPlan
    trials: tuple[FinishedTrial, ...]
    best: int
    """The place of the first trial with the lowest validation loss."""
    result: FitResult
    """Of that trial."""

    @property
    def model(self) -> TrainedModel:
        return model_of(self.result, self.plan.features)


def finish_training(plan: FitPlan, states: Sequence[Sequence[Cid]], load: LoadBlob) -> FinishedFit:
    """Choose the best trial. states: of each trial, after each part. Only the last are loaded.

    Raises Invalid as `FailureCause.as_error` if all trials have failed.
    """
    trials: list[FinishedTrial] = []
    best, result = 0, None
    for planned, cids in zip(plan.trials, states, strict=True):
        last = judge_state(load(cids[-1]), planned.work, plan.features)
        if not last.is_last:
            last = _failed_state(planned.work)
        if last.result and (result is None or last.result.validation_loss < result.validation_loss):
            best, result = len(trials), last.result
        loss = last.result.validation_loss / ONE if last.result else None
        trials.append(FinishedTrial(tuple(cids), last.curve, loss, last.failure))
    if result is None:
        raise (trials[0].failure or FailureCause.STATE).as_error()
    return FinishedFit(plan, tuple(trials), best, result)


def judge_state(blob: bytes, work: TrainingWork, features: FeaturesDocument | None) -> FitState:
    """Read the state that workers have delivered. An unsound one counts as a failure.

    features: without them, the model of a last state is not looked at.
    """
    with suppress(Invalid):
        state = read_state(blob)
        if state.recipe == work.recipe and _is_sound(state, features):
            return state
    return _failed_state(work)


def _is_sound(state: FitState, features: FeaturesDocument | None) -> bool:
    """Raises Invalid if its model does not open."""
    if (result := state.result) is None:
        return True
    if features is not None:
        model = model_of(result, features)
        _ = model.traits, model.family.tensors()  # They compare its recipe with its sizes.
    is_float = round(result.validation_loss / ONE * ONE) == result.validation_loss
    return is_float and state.failure is None


def _failed_state(work: TrainingWork) -> FitState:
    return FitState(work.recipe, 0, (), failure=FailureCause.STATE)


def model_of(result: FitResult, features: FeaturesDocument) -> TrainedModel:
    """Open the model of a last state. Raises Invalid as `check_model` and `check_features_fit`."""
    spec = result.spec
    check_model(spec)
    check_features_fit(features, spec)
    named = [spec.recipe.document] if spec.recipe else []
    has_documents = [*map(cid_of, result.documents)] == named
    if not has_documents or len(result.parameters) != 4 * count_parameters(spec):
        raise Invalid("model_malformed", "the last state of this training has no valid model")
    family = AllowedFamily(spec, documents=result.documents)
    return TrainedModel(features, family, np.frombuffer(result.parameters, "<i4"))


def describe_settings(recipe: TrainingRecipe) -> dict[str, str]:
    """Name the settings of a trial for people. Raises Invalid if they are malformed."""
    return learner_of(recipe.learner).describe(recipe.settings)

"""Calculates one part of a training, for local runs, workers, validators and verifiers alike."""

import math
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any, Final

from compute.exact.float32.modes import check_modes
from compute.exact.quantize import ONE
from compute.fitting.formats import (
    CHECKPOINT_BYTES_MAX,
    CURVE_POINTS_MAX,
    LOSS_MAX,
    FailureCause,
    FitState,
    LearnerKind,
    LossPoint,
    TrainingFault,
    TrainingRecipe,
    blaming,
    demand,
    hash_data,
    read_recipe,
    read_state,
)
from compute.fitting.learner import LearnerRun, learner_of
from compute.models.overtime import check_overtime
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, format_cid, matches
from p2p_aios.errors import Unavailable
from p2p_aios.types.pretrained import AllowedBases
from p2p_aios.types.trainings import STATE_BYTES_MAX, PartOutcome, TrainingWork
from p2p_aios.units import Cid

PART_MS: Final = 60_000
PART_MS_MAX: Final = 5 * PART_MS
"""Of counted work."""
LoadBlob = Callable[[Cid], bytes]
OnTrainingStep = Callable[[int, float | None], None]
"""Gets the number of steps that are done since the training began, and the loss of the last."""
_OPENED: Final[dict[tuple[LearnerKind, tuple[Cid, ...]], Any]] = {}
"""The rows of the latest part."""


@dataclass(frozen=True, slots=True)
class PartState:
    state: bytes = field(repr=False)
    is_last: bool

    @property
    def outcome(self) -> PartOutcome:
        return PartOutcome(cid_of(self.state), self.is_last)


def run_part(
    work: TrainingWork,
    part: int,
    before: bytes | None,
    load: LoadBlob,
    bases: AllowedBases | None = None,
    on_step: OnTrainingStep = lambda _steps, _loss: None,
) -> PartState:
    """Calculate the state after this part, from 0. A fault of the blobs gives a last state.

    before: the state after the part before it. bases: None if the user has asked for this work.
    Raises only what depends on the machine: Unavailable (`training_too_new`, `blob_unavailable`,
    `arithmetic_differs`), MemoryError, and as `load`, `on_step`, `find_base` and `check_overtime`.
    """
    check_modes()
    state = FitState(work.recipe, 0, ())
    try:
        recipe = _open_recipe(work, load)
        demand(part < recipe.parts, FailureCause.RECIPE)
        if part:
            state = _open_state(work, recipe, part, before or b"")
        run = _start_run(work, recipe, state, load, bases)
        end = min(recipe.steps, state.steps + recipe.part_steps)
        demand((end - state.steps) * run.step_us <= 1000 * PART_MS_MAX, FailureCause.TOO_LARGE)
        while state.steps < end and not run.is_done:
            check_overtime()
            loss = run.step(state.steps)
            state = FitState(work.recipe, state.steps + 1, _extend_curve(recipe, state, loss))
            on_step(state.steps, loss)
        return _close_part(recipe, state, run)
    except TrainingFault as fault:
        return PartState(schema.encode(replace(state, checkpoint=b"", failure=fault.cause)), True)
    finally:
        check_modes()  # A library may have been loaded since, and only kernels check by themselves.


def _load_whole(load: LoadBlob, cid: Cid) -> bytes:
    """A damaged copy is the fault of this machine, and must not lead to a state."""
    if not matches(cid, blob := load(cid)):
        raise Unavailable("blob_unavailable", f"the copy of {format_cid(cid)} here is damaged")
    return blob


def _open_recipe(work: TrainingWork, load: LoadBlob) -> TrainingRecipe:
    blob = _load_whole(load, work.recipe)
    with blaming(FailureCause.RECIPE):
        recipe = read_recipe(blob)
    demand(recipe.parts == work.parts, FailureCause.RECIPE)
    demand(recipe.data == hash_data(recipe.features, work.inputs), FailureCause.RECIPE)
    demand((work.base is not None) == (recipe.learner is LearnerKind.LORA), FailureCause.RECIPE)
    demand(recipe.rows.train and recipe.rows.validation and recipe.rows.test, FailureCause.RECIPE)
    return recipe


def _open_state(work: TrainingWork, recipe: TrainingRecipe, part: int, blob: bytes) -> FitState:
    with blaming(FailureCause.STATE):
        state = read_state(blob)
    demand(state.recipe == work.recipe and not state.is_last, FailureCause.STATE)
    demand(state.steps == part * recipe.part_steps, FailureCause.STATE)
    stretch = _steps_of_point(recipe)
    for place, point in enumerate(state.curve):
        demand(place * stretch < point.step <= state.steps, FailureCause.STATE)
        demand(point.count <= stretch, FailureCause.STATE)
        demand(point.total <= point.count * LOSS_MAX * ONE, FailureCause.STATE)
    return state


def _start_run(
    work: TrainingWork,
    recipe: TrainingRecipe,
    state: FitState,
    load: LoadBlob,
    bases: AllowedBases | None,
) -> LearnerRun:
    learner, base = learner_of(recipe.learner), None
    if work.base is not None:
        from compute.pretrained.api import find_base  # Other learners need no tokenizer.

        base = find_base(work.base, bases)
    key = recipe.learner, work.inputs
    if (rows := _OPENED.get(key)) is None:
        _OPENED.clear()
        rows = _OPENED[key] = learner.read_rows([_load_whole(load, cid) for cid in work.inputs])
    return learner.start(recipe, rows, base, state.steps, state.checkpoint)


def _steps_of_point(recipe: TrainingRecipe) -> int:
    return -(-recipe.steps // CURVE_POINTS_MAX)


def _extend_curve(
    recipe: TrainingRecipe, state: FitState, loss: float | None
) -> tuple[LossPoint, ...]:
    """Add the loss of the step that follows this state."""
    if loss is None:
        return state.curve
    demand(math.isfinite(loss), FailureCause.DIVERGED)
    fixed = round(min(max(float(loss), 0), LOSS_MAX) * ONE)
    curve, stretch = state.curve, _steps_of_point(recipe)
    if curve and (curve[-1].step - 1) // stretch == state.steps // stretch:
        last = curve[-1]
        return (*curve[:-1], LossPoint(state.steps + 1, last.count + 1, last.total + fixed))
    return (*curve, LossPoint(state.steps + 1, 1, fixed))


def _close_part(recipe: TrainingRecipe, state: FitState, run: LearnerRun) -> PartState:
    if run.is_done or state.steps == recipe.steps:
        state = replace(state, checkpoint=b"", result=run.finish())
    else:
        state = replace(state, checkpoint=run.save())
    demand(len(state.checkpoint) <= CHECKPOINT_BYTES_MAX, FailureCause.TOO_LARGE)
    blob = schema.encode(state)
    demand(len(blob) <= STATE_BYTES_MAX, FailureCause.TOO_LARGE)
    return PartState(blob, state.is_last)

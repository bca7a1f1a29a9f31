"""`training.json`: the options of a training, and the recipe and the hashes of each trial."""

import json
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Annotated, Final

from compute.exact.quantize import ONE
from compute.export import manifest as files
from compute.export.api import TrainedModel, read_folder_features
from compute.export.manifest import damaged
from compute.fitting.formats import (
    FailureCause,
    FitResult,
    FixedLoss,
    LossPoint,
    TrainingRecipe,
    hash_data,
    read_state,
)
from compute.fitting.options import TRIALS_MAX, FitOptions
from compute.fitting.plans import FinishedFit, model_of
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, matches
from p2p_aios.codec.limits import Size
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_json
from p2p_aios.errors import Invalid
from p2p_aios.types.pretrained import PretrainedBase
from p2p_aios.types.trainings import (
    STATE_BYTES_MAX,
    TRAINING_INPUTS_MAX,
    TRAINING_PARTS_MAX,
    TrainingWork,
)
from p2p_aios.units import Cid

PROOF_BYTES_MAX: Final = 80 << 20
"""Enough for the most trials with the largest settings."""


@dataclass(frozen=True, slots=True)
class TrialProof:
    recipe: TrainingRecipe
    states: Annotated[tuple[Cid, ...], Size(1, TRAINING_PARTS_MAX)]
    """After each part."""
    validation_loss: FixedLoss | None
    """None if it has failed."""
    failure: FailureCause | None


@dataclass(frozen=True, slots=True)
class TrainingProof:
    options: FitOptions
    """In place of a path, they have the name or the id of the base."""
    base: PretrainedBase | None
    inputs: Annotated[tuple[Cid, ...], Size(1, TRAINING_INPUTS_MAX)]
    """The hashes of the prepared rows."""
    trials: Annotated[tuple[TrialProof, ...], Size(1, TRIALS_MAX)]

    @property
    def ranking(self) -> list[tuple[int, int]]:
        """Validation loss and place of the trials that have a model, the best first."""
        losses = enumerate(trial.validation_loss for trial in self.trials)
        return sorted((loss, place) for place, loss in losses if loss is not None)

    @property
    def best_place(self) -> int:
        return self.ranking[0][1]

    @property
    def best(self) -> TrialProof:
        return self.trials[self.best_place]

    def work_of(self, trial: TrialProof) -> TrainingWork:
        recipe = cid_of(schema.encode(trial.recipe))
        return TrainingWork(recipe, self.inputs, trial.recipe.parts, self.base)


@dataclass(frozen=True, slots=True)
class SavedFit:
    """A proof, and what the last state of its best trial holds. All other files follow from it."""

    proof: TrainingProof
    curve: tuple[LossPoint, ...]
    result: FitResult
    model: TrainedModel
    warnings: tuple[str, ...] = ()
    version: int = files.TRAINING_VERSION
    """These two are as in the manifest."""


def prove_fit(fit: FinishedFit) -> SavedFit:
    """Keep of a finished training what its folder needs, which is no row."""
    options, work = fit.plan.options, fit.plan.trials[0].work
    if work.base is not None:
        options = replace(options, base=work.base.name or work.base.id.hex())
    trials = []
    for planned, trial in zip(fit.plan.trials, fit.trials, strict=True):
        loss = None if trial.validation_loss is None else round(trial.validation_loss * ONE)
        trials.append(TrialProof(planned.recipe, trial.states, loss, trial.failure))
    proof = TrainingProof(options, work.base, work.inputs, tuple(trials))
    version, curve = fit.plan.version, fit.trials[fit.best].curve
    doubts = () if version == files.FIRST_TRAINING_VERSION else fit.plan.doubts
    return SavedFit(proof, curve, fit.result, fit.model, files.limit_warnings(doubts), version)


def format_proof(proof: TrainingProof) -> bytes:
    return json.dumps(schema.to_json(proof), indent=2).encode() + b"\n"


def state_file(part: int) -> str:
    """Name the state after a part of the best trial, from 1. The last one has its own name."""
    return f"{files.STATES_FOLDER}/{part}.state"


def read_fit(folder: Path) -> SavedFit:
    """Read proof, features and last state, which must belong together.

    Raises Invalid(`model_folder_damaged`), and as `read_manifest`.
    """
    proof, path = _read_proof(folder / files.TRAINING_FILE), folder / files.LAST_STATE_FILE
    features = read_folder_features(folder, manifest := files.read_manifest(folder))
    if any(trial.recipe.features != features.cid for trial in proof.trials):
        raise damaged(folder / files.FEATURES_FILE, "the training had other features")
    blob = read_hashed(path, proof.best.states[-1])
    try:
        state = read_state(blob)
        if state.result is None:
            raise FailureCause.STATE.as_error()
        model = model_of(state.result, features)
    except Invalid as fault:
        raise damaged(path, fault.message) from None
    if state.recipe != proof.work_of(proof.best).recipe or model.traits.base != proof.base:
        raise damaged(folder / files.TRAINING_FILE, "the last state has another recipe or base")
    if state.result.validation_loss != proof.best.validation_loss:
        raise damaged(folder / files.TRAINING_FILE, "the last state has another validation loss")
    return SavedFit(proof, state.curve, state.result, model, manifest.warnings, manifest.version)


def read_hashed(path: Path, cid: Cid) -> bytes:
    """Read a state or a recipe. Raises Invalid(`model_folder_damaged`)."""
    blob = files.read_part(path, STATE_BYTES_MAX)
    if not matches(cid, blob):
        raise damaged(path, "it does not have the hash that the training names")
    return blob


def _read_proof(path: Path) -> TrainingProof:
    try:
        proof = schema.from_json(TrainingProof, read_json(path, PROOF_BYTES_MAX))
    except (FileMissing, FileUnreadable, FileMalformed) as fault:
        raise damaged(path, str(fault)) from None
    except Invalid as fault:
        raise damaged(path, fault.message) from None
    if not proof.ranking:
        raise damaged(path, "none of its trials has a model")
    for number, trial in enumerate(proof.trials, 1):
        if trial.recipe.data != hash_data(trial.recipe.features, proof.inputs):
            raise damaged(path, f"the hash of the data in trial {number} is not that of its inputs")
        if not len(trial.states) <= trial.recipe.parts <= TRAINING_PARTS_MAX:
            raise damaged(path, f"trial {number} has too many parts")
    return proof

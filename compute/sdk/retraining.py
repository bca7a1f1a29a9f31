"""Repeats a training job from its data, for `aios verify model FOLDER --retrain DATA`."""

import os
from dataclasses import replace
from pathlib import Path

from compute.export.manifest import TRAINING_FILE, read_manifest
from compute.fitting.api import FitPlan
from compute.fitting.folder.api import SavedFit, TrainingProof, read_fit, read_hashed, state_file
from compute.planning.training_job import plan_training
from compute.verify.api import FolderVerification, verify_folder
from compute.verify.training import (
    OnRepeating,
    ProveTrainings,
    list_doubts,
    repeat_parts,
    repeat_trials,
)
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid, require
from p2p_aios.sdk import Trusted

__all__ = ["verify_training"]


def verify_training(
    folder: str | os.PathLike[str],
    data: str | os.PathLike[str],
    trusted: Trusted | None = None,
    *,
    part: int | None = None,
    encoding: str = "",
    on_step: OnRepeating = lambda _step, _share: None,
    prove_trainings: ProveTrainings | None = None,
) -> FolderVerification:
    """Check a folder as `verify_folder` does, and then calculate all its trials again.

    part: only this part of the best trial, from 1.
    encoding: that of the data. By default, it is the one in the folder, or UTF-8.
    Raises Invalid(`retraining_impossible`), and as `verify_folder`, `plan_training`, `run_part`.
    """
    folder = Path(folder)
    if not read_manifest(folder).is_training_folder:
        raise Invalid("retraining_impossible", f"{folder} is no folder of `aios job run train`")
    outcome = verify_folder(folder, trusted, prove_trainings=prove_trainings)
    if outcome.differences:
        return outcome
    proof = (saved := read_fit(folder)).proof
    before = None if part is None else _read_state_before(folder, proof, part)
    plan = _plan_again(saved, Path(data), encoding, on_step)
    if difference := _compare_plan(proof, plan, Path(data)):
        return replace(outcome, differences=(difference,))
    recipes = {proof.work_of(trial).recipe: schema.encode(trial.recipe) for trial in proof.trials}
    load = {**plan.blobs, **recipes}.__getitem__
    if part is None:
        difference = repeat_trials(proof, load, on_step)
    else:
        parts = range(part - 1, part)
        difference = repeat_parts(proof, proof.best_place, parts, before, load, on_step)
    if difference:
        return replace(outcome, differences=(difference,))
    return _add_repeated(outcome, proof, part)


def _read_state_before(folder: Path, proof: TrainingProof, part: int) -> bytes | None:
    states = proof.best.states
    if not 1 <= part <= len(states):
        raise Invalid("retraining_impossible", f"--part must be from 1 to {len(states)}")
    if part == 1:
        return None
    if not (path := folder / state_file(part - 1)).exists():
        why = f"part {part} begins with {path}, which is missing; leave out --part to repeat all"
        raise Invalid("retraining_impossible", why)
    return read_hashed(path, states[part - 2])


def _plan_again(saved: SavedFit, data: Path, encoding: str, on_step: OnRepeating) -> FitPlan:
    proof, base = saved.proof, None
    if proof.base is not None:
        from compute.pretrained.api import find_base

        base = proof.base.name or str(find_base(proof.base, None, on_step).folder)
    reading = proof.options.reading.with_encoding(encoding)
    options, features = replace(proof.options, base=base, reading=reading), saved.model.features
    plan = plan_training(data, options, on_step, repeats=saved.version)
    if plan.features == features or features.types:
        return plan
    # The folder may be one of AIOS 0.14.0, which it does not show.
    return plan_training(data, options, on_step, repeats=saved.version, reads_types=False)


def _compare_plan(proof: TrainingProof, plan: FitPlan, data: Path) -> str:
    """Say how data or options differ from those of the training, if they do."""
    saved, planned = proof.best.recipe, plan.trials[0].recipe
    if planned.data != saved.data:
        if planned.rows.total != saved.rows.total:
            why = f"it has {planned.rows.total:,} usable rows, not {saved.rows.total:,}"
        else:
            why = "a label, a value or a column differs"
        return f"with the options in {TRAINING_FILE}, {data} is not the training's data: {why}"
    # The length of the parts changes no weight, so any is accepted.
    expected = [replace(trial.recipe, part_steps=1) for trial in plan.trials]
    if [replace(trial.recipe, part_steps=1) for trial in proof.trials] != expected:
        return f"the recipes in {TRAINING_FILE} do not follow from its options"
    return ""


def _add_repeated(
    outcome: FolderVerification, proof: TrainingProof, part: int | None
) -> FolderVerification:
    """Move what the repetition has shown from `unchecked` to `checked`."""
    before = require(outcome.training, "the folder has no differences")
    checks = replace(before, repeated=before.parts if part is None else 1)
    earlier = list_doubts(before, len(proof.trials))
    doubts = [doubt for doubt in outcome.unchecked if doubt not in earlier]
    subject = "every part of every trial" if part is None else f"part {part} of the best trial"
    checked = (
        "the hash of the data and the recipes, against your data and the options",
        f"{subject}, calculated again",
    )
    return replace(
        outcome,
        training=checks,
        checked=(*outcome.checked, *checked),
        unchecked=(*doubts, *list_doubts(checks, len(proof.trials))),
    )

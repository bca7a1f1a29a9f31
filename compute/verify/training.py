"""Checks the folder of a training job, and the export of its published model.

    all files ← last state ← its hash ← the chain's record, if the training was bought

That the states follow from the data shows only when they are calculated again (`repeat_trials`).
"""

from collections.abc import Callable, Sequence
from dataclasses import fields
from functools import partial
from pathlib import Path

import numpy as np

from compute.export import manifest as files
from compute.export.api import TrainedModel, inherited_rule, load_model
from compute.export.chain_api import origin_files
from compute.export.descriptions import counted
from compute.export.manifest import ModelManifest
from compute.export.record_proofs import ModelProofs, confirm_anchor
from compute.fitting.api import LoadBlob, model_of, read_recipe, read_state, run_part
from compute.fitting.folder.api import (
    SavedFit,
    TrainingProof,
    check_trainings,
    compare_scores,
    describe_fit,
    read_bought,
    read_hashed,
    state_file,
    write_training_card,
)
from compute.verify.findings import BASE_MISSING, FolderFindings, TrainingChecks
from compute.verify.folder_files import compare_exports, compare_text, name_others
from compute.verify.legacy.wordings import TRAINING_WORDING
from p2p_aios.codec.cid import matches
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.compute.trainings.records import TrainingJob
from p2p_aios.sdk import Trusted
from p2p_aios.types.compute import JobId

ProveTrainings = Callable[[Sequence[JobId]], ModelProofs]
"""`prove_trainings`, with a client that checks its answers by the user's checkpoint."""
OnRepeating = Callable[[str, float], None]
"""Gets the name of a step, and its finished share."""


def compare_training(
    folder: Path,
    saved: SavedFit,
    trusted: Trusted | None,
    prove_again: ProveTrainings | None,
    findings: FolderFindings,
) -> TrainingChecks:
    """Check all that needs no data. Raises as `read_bought` and `confirm_anchor`."""
    proof = saved.proof
    data, parts = proof.best.recipe.data, sum(len(trial.states) for trial in proof.trials)
    checks = TrainingChecks(data, parts)
    if (bought := read_bought(folder, proof)) is not None:
        ask_node = prove_again and partial(_compare_records, proof, bought.trials, prove_again)
        findings.trusts = confirm_anchor(bought.block, trusted, "training", ask_node)
        findings.checked.append("the hashes of data, recipes and all states, against the proofs")
        record = bought.best
        checks = TrainingChecks(
            data, parts, bought.block.header.chain_id, record.id, record.order.datasets
        )
    elif trusted is not None:
        findings.unchecked.append(f"your checkpoint: the folder has no {files.PROOFS_FILE}")
    try:
        _compare_model(folder, saved, findings)
        _compare_files(folder, saved, findings)
    except Invalid as fault:
        findings.end_at(fault.message)
    return checks


def describe_figures(saved: SavedFit) -> tuple[str, ...]:
    rows = counted(saved.proof.best.recipe.rows.test, "test row")
    scores = (f"{name} {own} (baseline {other})" for name, own, other in compare_scores(saved).rows)
    return (f"scores on {rows}: {', '.join(scores)}",)


def list_doubts(checks: TrainingChecks, trials: int) -> list[str]:
    """List what is still taken on trust after these checks."""
    left = checks.parts - checks.repeated
    doubts = {
        "the data and the options: give --retrain DATA": not checks.repeated,
        f"the calculation of {left} of {counted(checks.parts, 'part')}, on which weights and "
        "scores depend": left,
        "the losses of the trials that lost, and so that the best was kept": left and trials > 1,
        "that the rows are those of the datasets that its submitter has named": checks.datasets,
        "that the rows are true, and how many other trainings were tried on them": True,
    }
    return [doubt for doubt, applies in doubts.items() if applies]


def _compare_records(
    proof: TrainingProof, records: tuple[TrainingJob, ...], prove_again: ProveTrainings
) -> str:
    now = check_trainings(prove_again([record.id for record in records]), proof)
    return "" if now.trials == records else "the chain has other records"


def _compare_model(folder: Path, saved: SavedFit, findings: FolderFindings) -> None:
    manifest = files.read_manifest(folder)
    load_model(folder)  # It compares the weights with the manifest, and opens a base in base.txt.
    rule = manifest.embedding
    try:
        rule = inherited_rule(saved.model, rule)
    except Invalid, Unavailable:
        findings.unchecked.append(BASE_MISSING)
    expected = describe_fit(saved, rule)
    with findings.checking("weights, scores, features and recipe, against the last state"):
        for field in fields(ModelManifest):
            if getattr(manifest, field.name) != getattr(expected, field.name):
                why = f"{field.name!r} does not follow from the last state"
                findings.differences.append(f"{folder / files.MANIFEST_FILE}: {why}")


def _compare_files(folder: Path, saved: SavedFit, findings: FolderFindings) -> None:
    model, pages = saved.model, write_training_card(saved)
    own = {files.MANIFEST_FILE, files.FEATURES_FILE, files.BEST_FILE, files.PROOFS_FILE, *pages}
    own |= {files.TRAINING_FILE, files.LAST_STATE_FILE}
    own |= compare_exports(folder, files.read_manifest(folder), model, findings)
    if model.family.documents:
        own.add(files.RECIPE_FILE)
    if model.traits.base and not model.traits.base.name:
        own.add(files.BASE_FILE)
    earlier = {state_file(part): cid for part, cid in enumerate(saved.proof.best.states[:-1], 1)}
    kept = {name for name in earlier if (folder / name).exists()}
    for name in sorted(kept):
        read_hashed(folder / name, earlier[name])
    if kept:
        findings.checked.append(
            f"{len(kept)} of {len(earlier)} earlier states, against their hashes"
        )
    source = f"{files.TRAINING_FILE} and the last state"
    with findings.checking(f"{', '.join(pages)}, against {source}"):
        for name, text in pages.items():
            if any(compare_text(folder / name, TRAINING_WORDING.restore(text), source)):
                findings.differences.extend(compare_text(folder / name, text, source))
    name_others(folder, own | kept, findings)
    findings.unchecked.extend(model.traits.unchecked)


def repeat_trials(proof: TrainingProof, load: LoadBlob, on_step: OnRepeating) -> str:
    """Calculate all parts again, those of the best trial first. Returns the first difference."""
    for place in sorted(range(len(proof.trials)), key=lambda place: place != proof.best_place):
        parts = range(len(proof.trials[place].states))
        if difference := repeat_parts(proof, place, parts, None, load, on_step):
            return difference
    return ""


def repeat_parts(
    proof: TrainingProof,
    place: int,
    parts: range,
    before: bytes | None,
    load: LoadBlob,
    on_step: OnRepeating,
) -> str:
    """Calculate these parts of one trial, from 0. Returns the first difference, if there is one.

    before: the state before them. Raises as `run_part`.
    """
    trial, name = proof.trials[place], f"trial {place + 1}"
    first = parts.start * trial.recipe.part_steps
    end = min(parts.stop * trial.recipe.part_steps, trial.recipe.steps)

    def report(steps: int, _loss: float | None) -> None:
        on_step(f"repeating {name} of {len(proof.trials)}", (steps - first) / (end - first))

    for part in parts:
        after = run_part(proof.work_of(trial), part, before, load, on_step=report)
        is_last = part == len(trial.states) - 1
        if not matches(trial.states[part], after.state) or after.is_last != is_last:
            return f"part {part + 1} of {name} gives another state than {files.TRAINING_FILE} names"
        if is_last:
            state = read_state(after.state)
            loss = state.result.validation_loss if state.result else None
            if (loss, state.failure) != (trial.validation_loss, trial.failure):
                return f"{name} has another validation loss than {files.TRAINING_FILE} says"
        before = after.state
    return ""


def compare_published(
    folder: Path, model: TrainedModel, training: TrainingJob, findings: FolderFindings
) -> None:
    """Check that a record has the model of the training that it names, which no validator does.

    Raises Invalid(`model_folder_damaged`), and as `read_state`, `read_recipe` and `model_of`.
    """
    name = f"training {training.id.hex()[:16]}"
    blobs = {file: read_hashed(folder / file, cid) for file, cid in origin_files(training).items()}
    state = read_state(blobs[files.LAST_STATE_FILE])
    recipe = read_recipe(blobs[files.TRAINING_RECIPE_FILE])
    with findings.checking(f"weights and features, against the last state of {name}"):
        if recipe.features != model.features.cid:
            findings.differences.append(f"the record names {name}, which had other features")
        elif state.result is None or not _is_same(model_of(state.result, model.features), model):
            findings.differences.append(f"the record names {name}, which gave other weights")
    findings.unchecked.append(
        "the data and the calculation of that training: --retrain needs the training's own folder"
    )


def _is_same(one: TrainedModel, other: TrainedModel) -> bool:
    return one.family.spec == other.family.spec and np.array_equal(one.parameters, other.parameters)

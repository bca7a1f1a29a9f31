"""Checks the model in the folder of a training, and those of adapted and unfinished models."""

from pathlib import Path

from compute.export import manifest as files
from compute.export.api import load_model
from compute.studies.evidence import ProvenStudy
from compute.studies.folder import STEPS_FOLDER
from compute.studies.model_folder import check_signed, describe_model, present_folder
from compute.studies.result import StudyResult
from compute.studies.rounds.last_round import LAST_ROUND_FILE
from compute.verify.findings import FolderFindings
from compute.verify.folder_files import compare_exports, name_others
from compute.verify.study_files import compare_presented
from p2p_aios.codec.cid import format_cid


def compare_joint(
    folder: Path, proven: ProvenStudy, result: StudyResult, own: set[str], findings: FolderFindings
) -> None:
    """Compare all but the `own` files of the study. Raises Invalid(`model_folder_damaged`)."""
    steps = {f"{STEPS_FOLDER}/{format_cid(cid)}" for step in proven.steps for cid in step.messages}
    check_signed(folder, proven, result)
    _compare_model(folder, own | steps, "the signed result", findings)


def compare_adapted(folder: Path, findings: FolderFindings) -> None:
    """Raises Invalid(`model_folder_damaged`)."""
    source = f"{files.MANIFEST_FILE} and {files.ADAPTATION_FILE}"
    own = compare_presented(folder, present_folder(folder), source, findings)
    _compare_model(folder, {files.ADAPTATION_FILE, *own}, files.MANIFEST_FILE, findings)
    findings.trusts = "nobody"
    findings.unchecked.append("its parent and its scores: no chain or checkpoint knows this model")


def compare_unfinished(folder: Path, findings: FolderFindings) -> None:
    """Raises Invalid(`model_folder_damaged`)."""
    source = f"{files.MANIFEST_FILE} and {files.UNFINISHED_FILE}"
    own = compare_presented(folder, present_folder(folder), source, findings)
    own |= {files.UNFINISHED_FILE, LAST_ROUND_FILE, "metrics.csv"}
    _compare_model(folder, own, files.MANIFEST_FILE, findings)
    findings.trusts = "nobody"
    findings.unchecked.append("its origin and its metrics: nobody has signed this round")


def _compare_model(folder: Path, own: set[str], source: str, findings: FolderFindings) -> None:
    manifest, model = files.read_manifest(folder), load_model(folder)
    origin = manifest.chain, manifest.study, manifest.adapted_from
    if manifest == describe_model(model, *origin, is_finished=manifest.is_finished):
        findings.checked.append(f"the weights and the features, against {source}")
    else:
        findings.differences.append(f"{folder / files.MANIFEST_FILE} does not fit its model")
    own = own | compare_exports(folder, manifest, model, findings)
    own |= {files.MANIFEST_FILE, files.FEATURES_FILE, files.BEST_FILE}
    if model.traits.base and not model.traits.base.name:
        own |= {files.BASE_FILE}
    name_others(folder, own | {files.RECIPE_FILE for _ in model.family.documents}, findings)

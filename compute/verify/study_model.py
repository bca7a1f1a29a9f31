"""Checks the model in the folder of a training, and the folder of an adapted model."""

from pathlib import Path

from compute.export import manifest as files
from compute.export.model import load_model
from compute.studies.evidence import ProvenStudy
from compute.studies.folder import STEPS_FOLDER, compare_texts
from compute.studies.model_folder import check_signed, describe_model, present_folder
from compute.studies.result import StudyResult
from compute.verify.folder_files import FileFindings, compare_exports, name_others
from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Invalid


def compare_joint(
    folder: Path, proven: ProvenStudy, result: StudyResult, own: set[str]
) -> FileFindings:
    """own: the files that every study has, which the caller checks."""
    steps = {f"{STEPS_FOLDER}/{format_cid(cid)}" for step in proven.steps for cid in step.messages}
    try:
        check_signed(folder, proven, result)
        return _compare_model(folder, own | steps)
    except Invalid as fault:
        return FileFindings([fault.message])


def compare_adapted(folder: Path) -> FileFindings:
    """Raises Invalid(`model_folder_damaged`)."""
    texts = present_folder(folder).files
    findings = _compare_model(folder, {files.ADAPTATION_FILE, *texts})
    source = f"{files.MANIFEST_FILE} and {files.ADAPTATION_FILE}"
    findings.differences.extend(compare_texts(folder, texts, source))
    findings.unchecked.append("its parent and its scores: no chain or checkpoint knows this model")
    return findings


def _compare_model(folder: Path, own: set[str]) -> FileFindings:
    manifest, model, findings = files.read_manifest(folder), load_model(folder), FileFindings()
    if manifest != describe_model(model, manifest.chain, manifest.study, manifest.adapted_from):
        findings.differences.append(f"{folder / files.MANIFEST_FILE} does not fit its model")
    own = own | compare_exports(folder, manifest, model, findings)
    own |= {files.MANIFEST_FILE, files.FEATURES_FILE, files.BEST_FILE}
    if model.traits.base and not model.traits.base.name:
        own |= {files.BASE_FILE}
    name_others(folder, own | {files.RECIPE_FILE for _ in model.family.documents}, findings)
    return findings

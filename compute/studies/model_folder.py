"""The model in the folder of a training, and the folders of adapted and unfinished models."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from compute.exact.parameters import write_parameters
from compute.export import manifest as files
from compute.export.api import TrainedModel, load_model, open_folder
from compute.export.chain_api import find_base_folder, model_files
from compute.export.manifest import ModelManifest, RoundWeights, damaged, read_manifest
from compute.studies import folder as study_files
from compute.studies.evidence import ProvenStudy
from compute.studies.folder import PresentedStudy as PresentedStudy
from compute.studies.folder import present_report, presenting, writing_report
from compute.studies.registry import read_asked
from compute.studies.reports.blocks import TextTable
from compute.studies.reports.table_model import report_model
from compute.studies.reports.train import compare_sites as compare_sites
from compute.studies.result import ResultTable, StudyResult, decode_result, encode_result
from compute.studies.training.outcome import unpack_outcome
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.errors import Invalid, require
from p2p_aios.system.drafts import FILE_MODE
from p2p_aios.system.files import write_new
from p2p_aios.types.studies import StudyId
from p2p_aios.units import Cid, Hash

_STAYS: Final = (
    "This model is made from the rows of one site, and can show them. Keep it at that site. "
    "An ε of the joint model does not hold for it."
)
_UNFINISHED: Final = (
    "These are the weights after the last finished round of federated averaging, which need not be "
    "the best one. The model has no ε. A network can remember rows, and show them to whoever has "
    "it."
)


@dataclass(frozen=True, slots=True)
class SavedTraining:
    proven: ProvenStudy
    settings: Any
    result: StudyResult
    salt: Hash = field(repr=False)
    data: bytes = field(repr=False)
    """The result, as the sites have signed it."""


def read_training(folder: Path) -> SavedTraining:
    """It checks that the sites have signed the model that `model.json` names.

    Raises Invalid: `unknown_model`, `study_malformed`, and as `read_manifest` and `read_study`.
    """
    manifest = read_manifest(folder)
    if manifest.adapted_from or not manifest.is_study_folder:
        what = "an adapted model" if manifest.adapted_from else "a model of a task or a record"
        raise Invalid("unknown_model", f"{folder} has {what}; give a folder of `aios study train`")
    if manifest.is_last_round:
        why = "has the last round of a study that ended early, which nobody has signed"
        raise Invalid("unknown_model", f"{folder} {why}; finish it with --start-from")
    proven = study_files.read_study(folder)
    salt, data = study_files.read_result(folder, proven)
    with presenting(Invalid("study_malformed", "the sites have signed no model")):
        result = decode_result(data)
    with writing_report():
        check_signed(folder, proven, result)
    return SavedTraining(proven, read_asked(proven.agreement.spec), result, salt, data)


def check_signed(folder: Path, proven: ProvenStudy, result: StudyResult) -> None:
    """Raises Invalid(`model_folder_damaged`) if `model.json` names another model."""
    manifest, model = read_manifest(folder), unpack_outcome(result)
    if manifest != describe_model(model, proven.chain_id, proven.record.id):
        raise damaged(folder / files.MANIFEST_FILE, "it does not follow from the signed result")


def present_folder(folder: Path) -> PresentedStudy:
    """The report of a model of a study. Raises as `read_training` and `load_model`."""
    manifest, path = read_manifest(folder), folder / files.ADAPTATION_FILE
    if manifest.is_last_round:
        model, path = load_model(folder), folder / files.UNFINISHED_FILE
        data = files.read_part(path, files.MANIFEST_BYTES_MAX)
        with presenting(damaged(path, "it does not describe a last round")):
            return _present_unfinished(manifest, model, decode_result(data))
    if not manifest.adapted_from:
        training = read_training(folder)
        return study_files.present_study(training.proven, training.data)
    model, data = load_model(folder), files.read_part(path, files.MANIFEST_BYTES_MAX)
    with presenting(damaged(path, "it does not describe an adaptation")):
        return _present_adapted(manifest, model, decode_result(data))


def write_adapted(
    out: Path,
    parent: Path,
    model: TrainedModel,
    comparison: ResultTable,
    *,
    rows: int,
    method: str,
    warnings: Sequence[str] = (),
    importances: ResultTable | None = None,
    may_replace: bool = False,
) -> PresentedStudy:
    """parent: a folder that `read_training` accepts. Raises as `open_folder`."""
    joint = read_manifest(parent)
    study = require(joint.study, "the parent is from a study")
    manifest = describe_model(model, joint.chain, study, joint.best.cid)
    tables = {"comparison": comparison} | ({"importances": importances} if importances else {})
    result = StudyResult(tables, {"rows": rows, "method": method}, warnings)
    data = encode_result(result)
    with writing_report():
        shown = _present_adapted(manifest, model, decode_result(data))
    contents = shown.files | model_files(manifest, model) | {files.ADAPTATION_FILE: data}
    with open_folder(out, may_replace=may_replace) as draft:
        for name, content in contents.items():
            write_new(draft / name, content, FILE_MODE)
    return shown


def write_unfinished(
    folder: Path,
    model: TrainedModel,
    chain: Hash,
    study: StudyId,
    notice: str,
    warnings: Sequence[str],
) -> None:
    """Fill an empty folder. notice: the first words of the card. Raises OSError."""
    manifest = describe_model(model, chain, study, is_finished=False)
    result = StudyResult({}, {"notice": notice}, warnings)
    with writing_report():
        contents = _present_unfinished(manifest, model, result).files
    contents |= model_files(manifest, model, find_base_folder(model))
    for name, content in (contents | {files.UNFINISHED_FILE: encode_result(result)}).items():
        write_new(folder / name, content, FILE_MODE)


def describe_model(
    model: TrainedModel,
    chain: Hash,
    study: StudyId | None,
    adapted_from: Cid | None = None,
    *,
    is_finished: bool = True,
) -> ModelManifest:
    weights, family = RoundWeights(cid_of(write_parameters(model.parameters))), model.family
    return ModelManifest(
        files.VERSION, chain, record=None, parent=None, task=None, is_finished=is_finished,
        protection=None, passes=0, model=family.spec, features=model.features.cid,
        has_proven_features=is_finished and adapted_from is None, tensors=family.tensors(),
        best=weights, last=weights, study=study, adapted_from=adapted_from,
    )  # fmt: skip


def joint_files(proven: ProvenStudy, result: StudyResult) -> dict[str, bytes]:
    model = unpack_outcome(result)
    return model_files(describe_model(model, proven.chain_id, proven.record.id), model)


def _present_unfinished(
    manifest: ModelManifest, model: TrainedModel, result: StudyResult
) -> PresentedStudy:
    title = f"An unfinished network that predicts {model.features.label.name}"
    report = report_model(title, model, [], _UNFINISHED)
    origin = [
        ("study", require(manifest.study, "it has one").hex()),
        ("chain", manifest.chain.hex()),
    ]
    note = "Nobody has signed this folder, so nothing proves where it comes from."
    table = TextTable("Its study", ("", "id"), origin, note)
    return present_report(result, report, str(result.facts["notice"]), table)


def _present_adapted(
    manifest: ModelManifest, model: TrainedModel, result: StudyResult
) -> PresentedStudy:
    title = f"An adapted model that predicts {model.features.label.name}"
    table = compare_sites(result.tables["comparison"], "Estimates: see the warnings.")
    method, importances = str(result.facts["method"]), result.tables.get("importances")
    report = report_model(title, model, [table] if table.rows else [], method, importances)
    origin = [
        ("weights", format_cid(require(manifest.adapted_from, "it is adapted"))),
        ("study", require(manifest.study, "it is adapted").hex()),
        ("chain", manifest.chain.hex()),
    ]
    note = "Nobody has signed this folder, so nothing proves its parent or its scores."
    summary = f"A joint model, adapted to {result.facts['rows']:,} rows of one site."
    result = StudyResult(result.tables, result.facts, [_STAYS, *result.warnings])
    return present_report(
        result, report, summary, TextTable("Its parent", ("", "id"), origin, note)
    )

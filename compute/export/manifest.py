"""`model.json`: what a model folder holds, and where it comes from."""

import json
import os
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Annotated, Final

from compute.exact.layout import NamedShape as NamedShape
from compute.features.api import numbered_features
from compute.features.document import FeaturesDocument, NumberLabel
from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import Since
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_file, read_json
from p2p_aios.errors import Invalid
from p2p_aios.types.learning import ModelMetrics, ModelName, ModelNumber, Round, Score, TaskId
from p2p_aios.types.masking import Masking
from p2p_aios.types.model import ModelSpec, count_classes
from p2p_aios.types.model_records import ModelVersion, check_name
from p2p_aios.types.pretrained import FILE_UNSUPPORTED, EmbeddingRule
from p2p_aios.types.privacy import Guarantee
from p2p_aios.types.protection import Protection
from p2p_aios.types.studies import StudyId
from p2p_aios.units import Address, Cid, Hash

ModelSource = TaskId | ModelNumber
"""Where the chain has a model: in a task, which may still run, or in a record."""

FIRST_VERSION: Final = 1
VERSION: Final = 2
"""It has `report.json`, a longer card, and metadata in the ONNX file."""
FIRST_TRAINING_VERSION: Final = 3
"""Only the folders of training jobs have it and the next."""
TRAINING_VERSION: Final = 4
"""Its card has `warnings`, and its rows are divided by persons."""
WARNED_VERSION: Final = 5
"""As `VERSION`, for the folder of a task that has `warnings`."""
TESTED_PERSONS: Final = (
    "Persons have several test rows, so the scores have no intervals, and those of a fairness "
    "report are too narrow."
)
"""With this among its `warnings`, a card has no intervals. Stored folders have these very words."""
WARNINGS_MAX: Final = 32
WARNING_CHARS_MAX: Final = 1000
MANIFEST_BYTES_MAX: Final = 4 << 20

MANIFEST_FILE: Final = "model.json"
FEATURES_FILE: Final = "features.json"
RECIPE_FILE: Final = "recipe.cbor"
"""Only for a model of the kind recipe."""
BEST_FILE: Final = "model.safetensors"
LAST_FILE: Final = "last.safetensors"
"""Only if the last weights are not the best ones."""
ONNX_FILE: Final = "model.onnx"
ADAPTER_FILE: Final = "adapter_model.safetensors"
ADAPTER_CONFIG_FILE: Final = "adapter_config.json"
"""These two are for peft. Only a fine-tuning has them."""
BASE_FILE: Final = "base.txt"
"""Only for a pretrained base without a name: the folder in which it was at the export."""
CARD_FILE: Final = "README.md"
CURVE_FILE: Final = "curve.png"
FAIRNESS_FILE: Final = "fairness.png"
"""Only if the task names sensitive columns."""
CALIBRATION_FILE: Final = "calibration.png"
REPORT_FILE: Final = "report.json"
PROOFS_FILE: Final = "proofs.cbor"
ROUNDS_FOLDER: Final = "rounds"
"""The inputs of all rounds, each in a file whose name is its CID. Only on request."""
TRAINING_FILE: Final = "training.json"
LAST_STATE_FILE: Final = "last.state"
STATES_FOLDER: Final = "states"
TRAINING_RECIPE_FILE: Final = "training.cbor"
"""The export of a published training has this and its last state."""
OWN_NAMES: Final = frozenset(
    {MANIFEST_FILE, FEATURES_FILE, RECIPE_FILE, BEST_FILE, LAST_FILE, ONNX_FILE}
    | {CARD_FILE, CURVE_FILE, FAIRNESS_FILE, PROOFS_FILE, ROUNDS_FOLDER}
    | {ADAPTER_FILE, ADAPTER_CONFIG_FILE, BASE_FILE, CALIBRATION_FILE, REPORT_FILE}
    | {LAST_STATE_FILE, TRAINING_RECIPE_FILE}
)
ADAPTATION_FILE: Final = "adaptation.json"
UNFINISHED_FILE: Final = "unfinished.json"
"""What the card says about the last round of a study that has ended early."""
IMPORTANCES_PLOT: Final = "importances.svg"
ADAPTED_NAMES: Final = {
    ADAPTATION_FILE,
    "comparison.csv",
    "importances.csv",
    IMPORTANCES_PLOT,
    "report.html",
}
"""What the folder of an adapted model has besides."""
TRAINING_NAMES: Final = {TRAINING_FILE, STATES_FOLDER, IMPORTANCES_PLOT, "loss.svg", "search.svg"}
"""What that of a training job has besides."""


@dataclass(frozen=True, slots=True)
class RoundWeights:
    """The model after one round. Imported weights have only their CID."""

    cid: Cid
    round: Round | None = None
    score: Score | None = None
    metrics: ModelMetrics = ()


@dataclass(frozen=True, slots=True)
class RecordName:
    """What a model record is called."""

    number: ModelNumber
    owner: Address
    name: ModelName
    version: ModelVersion


@dataclass(frozen=True, slots=True)
class ModelManifest:
    version: Annotated[int, Range(FIRST_VERSION, WARNED_VERSION, since=((4, 5), (5, 5)))]
    chain: Hash
    record: RecordName | None
    """None if the task was not finished, or follows version 1 of `learning`."""
    parent: RecordName | None
    """The model from which the training started."""
    task: TaskId | None
    """None if the model was imported, or comes from a study."""
    is_finished: bool
    """Whether the task had ended when the folder was written, or the study has its result."""
    protection: Protection | None
    """What the task asked of its contributors."""
    passes: Annotated[int, Range(0, 2**48)]
    """Most passes of a contributor over its rows, in all rounds. They decide its ε, if the task
    has no guarantee."""
    model: ModelSpec
    features: Cid
    has_proven_features: bool
    """False if the chain names no features, and the user has given some."""
    tensors: Annotated[tuple[NamedShape, ...], Size(1, 1 << 14)]
    """Row-major and in this order, they are the flat parameters that the chain knows."""
    best: RoundWeights
    """With the lowest loss on the test rows."""
    last: RoundWeights
    masking: Annotated[Masking | None, Since(2)] = None
    """None if the updates of the task were public."""
    guarantee: Annotated[Guarantee | None, Since(2)] = None
    """Of the task. What its first weights had learned before is not in it."""
    study: Annotated[StudyId | None, Since(3)] = None
    """The study that has trained it, or the model that it was adapted from."""
    adapted_from: Annotated[Cid | None, Since(3)] = None
    """The weights of that study, if one site has adapted them. Such a folder has no proofs."""
    embedding: Annotated[EmbeddingRule | None, Since(3)] = None
    """For a fine-tuned encoder: that of its base. The chain does not have it."""
    warnings: Annotated[
        tuple[Annotated[str, Size(1, 4 * WARNING_CHARS_MAX)], ...], Size(0, WARNINGS_MAX), Since(5)
    ] = ()
    """Sentences about the rows, from the planning of a job or a task. Nothing proves them."""

    @property
    def source(self) -> ModelSource:
        """0 if only a study or a training job has it."""
        return self.task or (self.record.number if self.record else 0)

    @property
    def is_study_folder(self) -> bool:
        """Whether `compute.studies.model_folder` has written it."""
        return not self.source and not self.is_training_folder

    @property
    def is_last_round(self) -> bool:
        """Whether it is from a study that has ended early. Such a folder has no proofs."""
        return self.is_study_folder and not self.is_finished

    @property
    def is_training_folder(self) -> bool:
        """Whether `compute.fitting.folder` has written it. Then it names no chain."""
        return self.version in (FIRST_TRAINING_VERSION, TRAINING_VERSION)

    @property
    def is_first_version(self) -> bool:
        return self.version == FIRST_VERSION

    def weights_file(self, is_last: bool) -> str:
        return LAST_FILE if is_last and self.last.cid != self.best.cid else BEST_FILE


def limit_warnings(warnings: Sequence[str]) -> tuple[str, ...]:
    """Shorten them to what a manifest holds."""
    if len(warnings) > WARNINGS_MAX:
        kept = warnings[: WARNINGS_MAX - 1]
        warnings = [*kept, f"There were {len(warnings) - len(kept):,} more warnings."]
    return tuple(text[:WARNING_CHARS_MAX] for text in warnings)


def with_warnings(manifest: ModelManifest, warnings: Sequence[str]) -> ModelManifest:
    """Add them to the manifest of a task. Without any, it keeps its version."""
    if not warnings:
        return manifest
    return replace(manifest, version=WARNED_VERSION, warnings=limit_warnings(warnings))


def format_manifest(manifest: ModelManifest) -> bytes:
    return json.dumps(schema.to_json(manifest), indent=2).encode() + b"\n"


def is_model_folder(path: str) -> bool:
    return os.path.isfile(os.path.join(path, MANIFEST_FILE))


def read_manifest(folder: Path) -> ModelManifest:
    """Raises Invalid: `unknown_model`, `model_folder_damaged`, `model_folder_too_new`."""
    path = folder / MANIFEST_FILE
    if os.path.isfile(folder):
        raise Invalid("unknown_model", f"{folder}: {FILE_UNSUPPORTED}")
    if not path.is_file():
        raise Invalid("unknown_model", f"{folder} is no model folder: it has no {MANIFEST_FILE}")
    try:
        value = read_json(path, MANIFEST_BYTES_MAX)
    except (FileMissing, FileUnreadable, FileMalformed) as fault:
        raise damaged(path, str(fault)) from None
    version = value.get("version") if isinstance(value, dict) else None
    if type(version) is int and version > WARNED_VERSION:
        raise Invalid("model_folder_too_new", f"a newer AIOS has written {folder}; update this one")
    try:
        manifest = schema.from_json(ModelManifest, value)
        for record in filter(None, (manifest.record, manifest.parent)):
            check_name(record.name)
    except Invalid as fault:
        raise damaged(path, fault.message) from None
    if manifest.is_training_folder and (manifest.source or manifest.study or manifest.adapted_from):
        raise damaged(path, "the model of a training job has no task, record or study")
    if manifest.is_study_folder and not manifest.study:
        raise damaged(path, "it names neither a task nor a record, nor a study")
    if manifest.warnings and manifest.version < TRAINING_VERSION:
        raise damaged(path, "a folder of this version has no warnings")
    if manifest.adapted_from and manifest.source:
        raise damaged(path, "an adapted model has no task and no record")
    return manifest


def read_part(path: Path, bytes_max: int) -> bytes:
    """A file of a model folder. Raises Invalid(`model_folder_damaged`)."""
    try:
        return read_file(path, bytes_max)
    except (FileMissing, FileUnreadable, FileMalformed) as fault:
        raise damaged(path, str(fault)) from None


def damaged(path: Path, why: str) -> Invalid:
    """The error for a file of a model folder."""
    return Invalid("model_folder_damaged", f"{path}: {why}")


def plain_features(model: ModelSpec) -> FeaturesDocument:
    """Those of a model for which the chain names none: numbered columns, and classes from 0."""
    classes = count_classes(model)
    features = numbered_features(model.layers[0], classes or 2)
    return features if classes else replace(features, label=NumberLabel("y", "0", "1"))

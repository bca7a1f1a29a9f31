"""`model.json`: what a model folder holds, and where it comes from."""

import json
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Final

from compute.exact.parameters import write_parameters
from compute.features.document import ClassLabel, FeaturesDocument
from compute.models.initial import initial_parameters
from compute.models.layout import NamedShape as NamedShape
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.codec.limits import Range, Size
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_json
from p2p_aios.errors import Invalid
from p2p_aios.types.learning import Round, Score, SubmitTask, TaskId
from p2p_aios.types.model import ModelSpec, count_classes
from p2p_aios.units import Cid, Hash

VERSION: Final = 1
MANIFEST_BYTES_MAX: Final = 4 << 20

MANIFEST_FILE: Final = "model.json"
FEATURES_FILE: Final = "features.json"
BEST_FILE: Final = "model.safetensors"
LAST_FILE: Final = "last.safetensors"
"""Only if the last weights are not the best ones."""
ONNX_FILE: Final = "model.onnx"
CARD_FILE: Final = "README.md"
CURVE_FILE: Final = "curve.png"
PROOFS_FILE: Final = "proofs.cbor"
ROUNDS_FOLDER: Final = "rounds"
"""The inputs of all rounds, each in a file whose name is its CID. Only on request."""
OWN_NAMES: Final = frozenset(
    {MANIFEST_FILE, FEATURES_FILE, BEST_FILE, LAST_FILE, ONNX_FILE}
    | {CARD_FILE, CURVE_FILE, PROOFS_FILE, ROUNDS_FOLDER}
)


@dataclass(frozen=True, slots=True)
class RoundWeights:
    """The model after one round."""

    cid: Cid
    round: Round
    score: Score


@dataclass(frozen=True, slots=True)
class ModelManifest:
    version: Annotated[int, Range(VERSION, VERSION)]
    chain: Hash
    task: TaskId
    is_finished: bool
    """Whether the task had ended when the folder was written."""
    model: ModelSpec
    features: Cid
    tensors: Annotated[tuple[NamedShape, ...], Size(1, 1 << 14)]
    """Row-major and in this order, they are the flat parameters that the chain knows."""
    best: RoundWeights
    """With the lowest loss on the test rows."""
    last: RoundWeights

    def weights_file(self, is_last: bool) -> str:
        return LAST_FILE if is_last and self.last.cid != self.best.cid else BEST_FILE


def format_manifest(manifest: ModelManifest) -> bytes:
    return json.dumps(schema.to_json(manifest), indent=2).encode() + b"\n"


def read_manifest(folder: Path) -> ModelManifest:
    """Raises Invalid: `unknown_model`, `model_folder_damaged`, `model_folder_too_new`."""
    path = folder / MANIFEST_FILE
    if not path.is_file():
        raise Invalid("unknown_model", f"{folder} is no model folder: it has no {MANIFEST_FILE}")
    try:
        value = read_json(path, MANIFEST_BYTES_MAX)
    except (FileMissing, FileUnreadable, FileMalformed) as fault:
        raise damaged(path, str(fault)) from None
    version = value.get("version") if isinstance(value, dict) else None
    if type(version) is int and version > VERSION:
        raise Invalid("model_folder_too_new", f"a newer AIOS has written {folder}; update this one")
    try:
        return schema.from_json(ModelManifest, value)
    except Invalid as fault:
        raise damaged(path, fault.message) from None


def damaged(path: Path, why: str) -> Invalid:
    """The error for a file of a model folder."""
    return Invalid("model_folder_damaged", f"{path}: {why}")


def check_features_fit(features: FeaturesDocument, model: ModelSpec) -> None:
    """Raises Invalid(`features_misfit`) unless the model has their inputs and outputs."""
    if features.width != model.layers[0]:
        raise Invalid(
            "features_misfit",
            f"the features give {features.width} inputs, but the first of the model's layers is "
            f"{model.layers[0]}",
        )
    label, outputs = features.label, count_classes(model)
    if isinstance(label, ClassLabel) and len(label.classes) != outputs:
        raise Invalid(
            "features_misfit",
            f"the label {label.name!r} has {len(label.classes)} classes, but the model has "
            f"{outputs}",
        )
    if not isinstance(label, ClassLabel) and outputs != 1:
        raise Invalid(
            "features_misfit",
            f"the label {label.name!r} is a number, but the model chooses among {outputs} classes; "
            "make the features with `aios learn features --goal classification`",
        )


def base_of_features(model: ModelSpec, features: Cid) -> bytes:
    """The blob of the base model whose seed is the CID of the features, as text.

    A task that starts from it names its features on the chain. Raises Invalid: `model_malformed`,
    `model_too_large`, and `module_not_allowed` for a PyTorch module.
    """
    return write_parameters(initial_parameters(model, format_cid(features).encode()))


def names_features(task: SubmitTask, features: Cid) -> bool:
    """Whether the chain shows that these are the features of a task.

    The base of a PyTorch module cannot be made without its code, so it shows nothing.
    """
    return not task.model.module and cid_of(base_of_features(task.model, features)) == task.base

"""Checks a model folder without a node, for `aios verify model FOLDER`.

1. The proofs lead from a committee to the records of model and task (`compute.export.proofs`).
2. The manifest, weights, features, recipe, ONNX file and adapter follow from these records.
3. If the folder has the inputs of the rounds, each round is calculated again.

The model card, its pictures, and the names of a PyTorch module's tensors are not checked.
"""

import json
import os
from collections.abc import Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass, fields
from pathlib import Path
from typing import Annotated, Any, TypeVar, cast

from compute.export import manifest as files
from compute.export.adapter import adapter_files
from compute.export.descriptions import UNCHECKED, full_name
from compute.export.graph import encode_onnx
from compute.export.manifest import ModelManifest, RecordName, damaged, read_manifest
from compute.export.model import load_model, open_family
from compute.export.proofs import ProvenModel, check_proofs, manifest_of, read_proofs
from compute.models.lora.recipe import LoraRecipe
from compute.verify.lineage import Texts, repeat_rounds
from p2p_aios.codec.cid import format_cid, matches
from p2p_aios.codec.limits import Size
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_file, read_json
from p2p_aios.errors import Invalid
from p2p_aios.ledger.learning.queries import RoundView, TaskView
from p2p_aios.ledger.learning.records import LearningTask, TaskStatus
from p2p_aios.sdk import Trusted
from p2p_aios.types.learning import TaskId
from p2p_aios.types.model import DOCUMENT_BYTES_MAX
from p2p_aios.types.request import BLOB_BYTES_MAX
from p2p_aios.units import Cid, Hash

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class FolderVerification:
    chain: Hash
    record: RecordName | None
    task: TaskId | None
    """None if the model was imported."""
    model: Cid
    """The best weights."""
    trusts: Annotated[str, Size(0, 16)]
    """Where the first committee comes from: `checkpoint`, `genesis`, or only from the `folder`."""
    has_proven_features: bool
    rounds: int
    """Number of rounds that were calculated again."""
    differences: Texts
    """Empty if all is right."""

    @property
    def confirmed(self) -> str:
        """What is proven, if there are no differences."""
        model = "" if self.record is None else f"model {full_name(self.record)}"
        if self.task is None:
            return f"the weights are those of {model}, which was {UNCHECKED}"
        origin = f"{model} from " * bool(model) + f"task {self.task.hex()}"
        again = f"; its {self.rounds} settled rounds give the same results again"
        return f"weights and scores are those of {origin}{again * bool(self.rounds)}"


def verify_folder(
    folder: str | os.PathLike[str],
    trusted: Trusted | None = None,
    on_progress: Callable[[float], None] = lambda _: None,
) -> FolderVerification:
    """trusted: a committee that the user trusts. on_progress: gets the share of finished rounds.

    Raises Invalid: `unknown_model`, `model_folder_too_new`, and `model_folder_damaged` if the
    manifest cannot be read. All else that is wrong is a difference.
    """
    folder = Path(folder)
    manifest = read_manifest(folder)
    differences: list[str] = []
    trusts, has_proven_features, rounds = "folder", False, 0
    try:
        proven = check_proofs(read_proofs(folder), manifest.source)
        trusts = find_anchor(proven, trusted)
        differences += compare_manifest(folder, manifest, proven)
        differences += _compare_files(folder, manifest)
        has_proven_features = manifest.has_proven_features and not differences
        if proven.task is not None and (folder / files.ROUNDS_FOLDER).is_dir():
            source = _SavedRounds(folder / files.ROUNDS_FOLDER, proven.task, proven.rounds)
            rounds, in_rounds = _finish(repeat_rounds(source, source.view, on_progress))
            differences += in_rounds
    except Invalid as fault:
        differences.append(fault.message)
    return FolderVerification(
        manifest.chain,
        manifest.record,
        manifest.task,
        manifest.best.cid,
        trusts,
        has_proven_features,
        rounds,
        tuple(differences),
    )


def _finish(work: Coroutine[Any, Any, T]) -> T:
    """Run work that never waits. It needs no event loop, so the caller may be in one."""
    try:
        work.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    raise AssertionError("saved rounds are read without waiting")


def find_anchor(proven: ProvenModel, trusted: Trusted | None) -> str:
    """Raises Invalid(`committee_unproven`) if the proofs do not go together with `trusted`."""
    is_from_genesis = proven.committees[0].epoch == 0
    if trusted is None:
        return "genesis" if is_from_genesis else "folder"
    if trusted.chain_id != proven.header.chain_id:
        raise Invalid("committee_unproven", "the checkpoint is of another chain than the model")
    members = {committee.epoch: committee.members for committee in proven.committees}
    epoch = trusted.committee.epoch
    if members.get(epoch) == trusted.committee.members:
        return "checkpoint"
    if epoch not in members and is_from_genesis:
        return "genesis"
    raise Invalid(
        "committee_unproven", f"the proofs do not have the checkpoint's committee of epoch {epoch}"
    )


def compare_manifest(folder: Path, manifest: ModelManifest, proven: ProvenModel) -> list[str]:
    tensors = manifest.tensors
    if manifest.model == proven.spec and not proven.spec.module:
        tensors = open_family(folder, manifest).tensors()
    expected = manifest_of(proven, manifest.features, tensors)
    return [
        f"{files.MANIFEST_FILE}: {field.name!r} is not as on the chain"
        for field in fields(ModelManifest)
        if getattr(manifest, field.name) != getattr(expected, field.name)
    ]


def _compare_files(folder: Path, manifest: ModelManifest) -> list[str]:
    """Raises Invalid(`model_folder_damaged`) if weights or features are not those of the CIDs."""
    load_model(folder, last=True)
    best = load_model(folder)
    name, expected = files.ONNX_FILE, encode_onnx(best)
    if (lora := best.family.lora) is not None:
        adapter = adapter_files(lora, best.parameters)
        name, expected = files.ADAPTER_FILE, adapter.get(files.ADAPTER_FILE)
        if not _is_config(folder, adapter.get(files.ADAPTER_CONFIG_FILE), lora):
            return [f"{folder / files.ADAPTER_CONFIG_FILE} does not follow from the recipe"]
    path = folder / name
    if manifest.last.cid == manifest.best.cid and (folder / files.LAST_FILE).exists():
        return [f"{folder / files.LAST_FILE} is no part of this model"]
    with suppress(FileUnreadable, FileMalformed):
        if not path.exists() or read_file(path, len(expected or b"")) == expected:
            return []
    return [f"{path} does not follow from the weights and the features"]


def _is_config(folder: Path, expected: bytes | None, lora: LoraRecipe) -> bool:
    """The folder of a base without a name may be any."""
    path = folder / files.ADAPTER_CONFIG_FILE
    with suppress(FileUnreadable, FileMalformed):
        if not path.exists():
            return True
        if isinstance(given := read_json(path, DOCUMENT_BYTES_MAX), dict) and expected:
            anywhere = {} if lora.base.name else {"base_model_name_or_path": ""}
            return bool(given | anywhere == json.loads(expected))
    return False


class _SavedRounds:
    """Answers in place of a node."""

    def __init__(self, folder: Path, task: LearningTask, rounds: tuple[RoundView, ...]) -> None:
        self._folder = folder
        self._rounds = rounds
        last = rounds[-1]
        self.view = TaskView(
            id=task.id,
            submitter=task.submitter,
            specification=task.spec,
            round=last.round,
            phase=last.phase,
            is_finished=task.status is TaskStatus.FINISHED,
            model=task.model,
            score=task.score,
            remaining=task.escrow,
            version=task.version,
        )
        """The task up to its last closed round."""

    async def task(self, _: TaskId, /) -> TaskView:
        return self.view

    async def round(self, _: TaskId, number: int, /) -> RoundView:
        return self._rounds[number]

    async def get_blob(self, cid: Cid, /) -> bytes:
        path = self._folder / format_cid(cid)
        try:
            blob = read_file(path, BLOB_BYTES_MAX)
        except (FileMissing, FileUnreadable, FileMalformed):
            raise damaged(path, "it is missing or cannot be read") from None
        if not matches(cid, blob):
            raise damaged(path, "its content does not have this CID")
        return blob

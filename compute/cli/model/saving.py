"""From a task on the chain to a model in memory, or to a model folder."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from compute.cli.learn.task_features import recall_features
from compute.exact.parameters import read_model
from compute.export import manifest as files
from compute.export.families import family_of
from compute.export.manifest import ModelManifest, check_features_fit, names_features
from compute.export.model import TrainedModel
from compute.export.proofs import ProvenTask, TaskProofs, check_proofs, fetch_proofs, manifest_of
from compute.features.document import FeaturesDocument, numbered_features
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Invalid
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.sdk import Client
from p2p_aios.system.files import write_new
from p2p_aios.types.learning import TaskId
from p2p_aios.types.model import count_classes
from p2p_aios.units import Cid


@dataclass(frozen=True, slots=True)
class ModelRequest:
    """Which model, and what the chain does not know about it."""

    task: TaskId
    features: FeaturesDocument | None = None
    """Default: those with which this user has submitted the task, or else numbered columns."""
    modules: frozenset[str] = frozenset()
    """PyTorch modules whose code may run."""
    trusts_features: bool = False
    """Whether to take `features` that the chain does not tie to the task."""


@dataclass(frozen=True, slots=True)
class ChainModel:
    """All about a model, except its weights."""

    manifest: ModelManifest
    features: FeaturesDocument
    proofs: TaskProofs
    proven: ProvenTask
    modules: frozenset[str]

    async def fetch(self, client: Client, *, last: bool = False) -> TrainedModel:
        """Raises Unavailable(`blob_unavailable`)."""
        spec, weights = self.manifest.model, self.manifest.last if last else self.manifest.best
        parameters = read_model(await client.get_blob(weights.cid), spec)
        return TrainedModel(self.features, family_of(spec, self.modules), parameters)


async def find_model(
    client: Client, request: ModelRequest, *, from_genesis: bool = False
) -> ChainModel:
    """Raises Invalid: `unknown_task`, `model_untrained`, `features_misfit`, `features_unproven`."""
    proofs = await fetch_proofs(client, request.task, from_genesis=from_genesis)
    proven = check_proofs(proofs, request.task)
    spec = proven.task.spec.model
    features = (
        request.features
        or recall_features(request.task)
        or numbered_features(spec.layers[0], count_classes(spec))
    )
    check_features_fit(features, spec)
    # Other features of the same width would give wrong predictions without any error.
    if request.features and not (
        request.trusts_features
        or names_features(proven.task.spec, features.cid)
        or features == recall_features(request.task)
    ):
        raise Invalid(
            "features_unproven",
            "the task's base model was not made from these features, so they are probably those of "
            "another task. If the task has a PyTorch module or a base model of its own, add "
            "--trust-features",
        )
    manifest = manifest_of(proven, features.cid, family_of(spec, request.modules).tensors())
    return ChainModel(manifest, features, proofs, proven, request.modules)


async def describe_keeping(client: Client, weights: Cid) -> str:
    """Until when the node keeps these weights, for people."""
    from p2p_aios.storage.retention import describe_retention

    try:
        answer = await client.blobs.retention([weights])
    except Invalid:
        return "the node does not say; those of AIOS 0.1 delete a model 20 minutes after its task"
    return ", ".join(map(describe_retention, answer.blobs))


async def save_model(
    client: Client,
    request: ModelRequest,
    folder: Path,
    *,
    with_rounds: bool = False,
    may_replace: bool = False,
    report: Callable[[float], None] = lambda _: None,
) -> ChainModel:
    """Write a model folder. report: gets the finished share of the rounds.

    Raises Invalid: `model_folder_taken`, and the codes of `find_model`; Unavailable:
    `blob_unavailable`, `file_unwritable`.
    """
    model = await find_model(client, request, from_genesis=True)
    # Imported here: matplotlib and onnx take more than a second, and predictions need neither.
    from compute.cli.learn.figure import draw_task
    from compute.export.folder import FILE_MODE, open_folder, write_model
    from compute.verify.rounds import round_blobs

    with open_folder(folder, may_replace=may_replace) as draft:
        best, last = await model.fetch(client), await model.fetch(client, last=True)
        rounds = model.proven.rounds
        write_model(draft, model.manifest, best, last, model.proven)
        write_new(draft / files.PROOFS_FILE, schema.encode(model.proofs), FILE_MODE)
        write_new(draft / files.CURVE_FILE, draw_task(best.family.title, rounds, "png"), FILE_MODE)
        if with_rounds:
            (draft / files.ROUNDS_FOLDER).mkdir()
            for view in (view for view in rounds if view.phase is RoundPhase.SETTLED):
                for cid in await round_blobs(client, request.task, view.round):
                    path = draft / files.ROUNDS_FOLDER / format_cid(cid)
                    if not path.exists():
                        write_new(path, await client.get_blob(cid), FILE_MODE)
                report((view.round + 1) / len(rounds))
    return model

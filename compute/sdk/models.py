"""From the chain to a model in memory, or to a model folder."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from compute.exact.parameters import read_model
from compute.export import manifest as files
from compute.export.families import AllowedFamily
from compute.export.manifest import ModelManifest, ModelSource, check_features_fit, plain_features
from compute.export.model import TrainedModel
from compute.export.proofs import ModelProofs, ProvenModel, check_proofs, fetch_proofs, manifest_of
from compute.features.document import FeaturesDocument, decode_features
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Invalid
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.sdk import Client
from p2p_aios.system.files import write_new
from p2p_aios.types.model import DOCUMENT_BYTES_MAX, model_documents


@dataclass(frozen=True, slots=True)
class ModelRequest:
    """Which model, and what the chain does not know about it."""

    source: ModelSource
    features: FeaturesDocument | None = None
    """For a model whose features the chain does not name. They are marked as unproven."""
    modules: frozenset[str] = frozenset()
    """PyTorch modules whose code may run."""


@dataclass(frozen=True, slots=True)
class ChainModel:
    """All about a model, except its weights."""

    manifest: ModelManifest
    features: FeaturesDocument
    family: AllowedFamily
    proofs: ModelProofs
    proven: ProvenModel

    async def fetch(self, client: Client, *, last: bool = False) -> TrainedModel:
        """Raises Unavailable(`blob_unavailable`)."""
        weights = self.manifest.last if last else self.manifest.best
        parameters = read_model(await client.get_blob(weights.cid), self.manifest.model)
        return TrainedModel(self.features, self.family, parameters)


async def find_model(
    client: Client, request: ModelRequest, *, from_genesis: bool = False
) -> ChainModel:
    """Raises Invalid: `unknown_task`, `unknown_model`, `model_untrained`, `features_misfit`, and as
    `decode_features`; Unavailable(`blob_unavailable`)."""
    proofs = await fetch_proofs(client, request.source, from_genesis=from_genesis)
    proven = check_proofs(proofs, request.source)
    spec, features = proven.spec, request.features
    if proven.features is None:
        features = features or plain_features(spec)
    elif features is None:
        features = decode_features(await client.get_blob(proven.features, DOCUMENT_BYTES_MAX))
    elif features.cid != proven.features:
        raise Invalid(
            "features_misfit", "the chain names other features for this model; leave out --features"
        )
    check_features_fit(features, spec)
    documents = [await client.get_blob(cid, DOCUMENT_BYTES_MAX) for cid in model_documents(spec)]
    family = AllowedFamily(spec, request.modules, tuple(documents))
    manifest = manifest_of(proven, features.cid, family.tensors())
    return ChainModel(manifest, features, family, proofs, proven)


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
    from compute.export.folder import FILE_MODE, open_folder, write_model
    from compute.verify.rounds import round_blobs

    with open_folder(folder, may_replace=may_replace) as draft:
        best, last = await model.fetch(client), await model.fetch(client, last=True)
        rounds = model.proven.rounds
        write_model(draft, model.manifest, best, last, model.proven)
        write_new(draft / files.PROOFS_FILE, schema.encode(model.proofs), FILE_MODE)
        if with_rounds and rounds:
            (draft / files.ROUNDS_FOLDER).mkdir()
            for view in (view for view in rounds if view.phase is RoundPhase.SETTLED):
                for cid in await round_blobs(client, view.task, view.round):
                    path = draft / files.ROUNDS_FOLDER / format_cid(cid)
                    if not path.exists():
                        write_new(path, await client.get_blob(cid), FILE_MODE)
                report((view.round + 1) / len(rounds))
    return model

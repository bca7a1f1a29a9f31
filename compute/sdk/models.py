"""Trained models: from the chain into memory or a folder, and from there to the chain or storage.

A `source` is the number of a model, or the id of a task, which may still run. `features` are for a
model whose features the chain does not name, and are marked as unproven. `allow_modules` are the
import paths of PyTorch modules whose code may run.
"""

import os
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

import trio

from compute.exact.parameters import read_model, write_parameters
from compute.export import manifest as files
from compute.export.api import (
    AllowedFamily,
    TrainedModel,
    WeightsLayout,
    count_rows,
    counted_shard,
    has_scored_start,
    inherited_rule,
    load_model,
    open_family,
    open_folder,
    score_start,
)
from compute.export.chain_api import (
    ModelReview,
    ProvenModel,
    check_proofs,
    fetch_proofs,
    manifest_of,
    origin_files,
    write_model,
)
from compute.export.manifest import ModelManifest, ModelSource, plain_features
from compute.export.record_proofs import ModelProofs
from compute.export.scoring import score_table
from compute.features.api import check_features_fit, decode_features, encode_features, read_features
from compute.features.document import FeaturesDocument
from compute.planning.api import OnWarning, log
from compute.sdk.naming import find_model, list_models
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.consensus.committee import last_height
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_file
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.learning.models import GetModel, check_import, get_model
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.sdk import Client
from p2p_aios.sdk.chapters import require_newest
from p2p_aios.sdk.storage import StorageClient
from p2p_aios.sdk.storage.deals import OnProgress, choose_code, offers_of, own_deal
from p2p_aios.storage.retention import describe_retention
from p2p_aios.system.drafts import FILE_MODE
from p2p_aios.system.files import replace_file, write_new
from p2p_aios.types.model import DOCUMENT_BYTES_MAX, count_parameters, model_documents
from p2p_aios.types.model_records import ImportModel, ModelRecord, ModelRecorded
from p2p_aios.types.views import TransactionStatus
from p2p_aios.units import Address, Amount, Cid

__all__ = [
    "export_model", "fetch_model", "find_model", "import_model", "keep_model", "list_models",
    "load_model", "score_table",
]  # fmt: skip

NOTE_BYTES_MAX: Final = 1024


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

    async def review(self, client: Client, best: TrainedModel | None = None) -> ModelReview:
        """What its card says. It has no counts if the test rows or a pretrained base are gone.

        best: the result of `fetch`, if it is at hand.
        """
        task, counts = self.proven.task, None
        if task is not None and (shard := counted_shard(task.spec)):
            best = best or await self.fetch(client)
            with suppress(Invalid, Unavailable):
                rows = await client.get_blob(shard)
                counts = await trio.to_thread.run_sync(count_rows, best, task.spec, rows)
                if has_scored_start(task.spec, self.features):
                    given = self.features, task.spec, rows, await client.get_blob(task.spec.base)
                    start = await trio.to_thread.run_sync(score_start, *given)
                    counts = replace(counts, start=start)
        return ModelReview(self.manifest, self.features, self.proven, counts)


@dataclass(frozen=True, slots=True)
class StoredModel:
    """A note in the user's home that leads from a model to its object, which is encrypted."""

    owner: Address
    object: Cid


async def fetch_model(
    client: Client,
    source: ModelSource,
    *,
    last: bool = False,
    features: FeaturesDocument | None = None,
    allow_modules: Iterable[str] = (),
) -> TrainedModel:
    """The model with its best weights, or with its last ones. Raises as `prove_model`."""
    model = await prove_model(client, source, features, allow_modules)
    return await model.fetch(client, last=last)


async def export_model(
    client: Client,
    source: ModelSource,
    folder: str | os.PathLike[str],
    *,
    with_rounds: bool = False,
    may_replace: bool = False,
    features: FeaturesDocument | None = None,
    allow_modules: Iterable[str] = (),
    on_progress: Callable[[float], None] = lambda _: None,
    warnings: Sequence[str] = (),
) -> ChainModel:
    """Write a model folder. on_progress: gets the share of the rounds that are saved.

    warnings: those of its `TaskDraft`, for the card.
    Raises Invalid(`model_folder_taken`), Unavailable(`file_unwritable`), and as `prove_model`.
    """
    model = await prove_model(client, source, features, allow_modules, from_genesis=True)
    model = replace(model, manifest=files.with_warnings(model.manifest, warnings))
    from compute.verify.api import round_blobs

    with open_folder(Path(folder), may_replace=may_replace) as draft:
        best, last = await model.fetch(client), await model.fetch(client, last=True)
        try:
            rule = await trio.to_thread.run_sync(inherited_rule, best)
            model = replace(model, manifest=replace(model.manifest, embedding=rule))
        except (Invalid, Unavailable) as fault:
            log.warning("the folder will not embed by the rule of its base: %s", fault.message)
        rounds = model.proven.rounds
        write_model(draft, await model.review(client, best), best, last)
        write_new(draft / files.PROOFS_FILE, schema.encode(model.proofs), FILE_MODE)
        for name, cid in origin_files(model.proven.training).items():
            write_new(draft / name, await client.get_blob(cid), FILE_MODE)
        if with_rounds and rounds:
            (draft / files.ROUNDS_FOLDER).mkdir()
            for view in (view for view in rounds if view.phase is RoundPhase.SETTLED):
                for cid in await round_blobs(client, view.task, view.round):
                    path = draft / files.ROUNDS_FOLDER / format_cid(cid)
                    if not path.exists():
                        write_new(path, await client.get_blob(cid), FILE_MODE)
                on_progress((view.round + 1) / len(rounds))
    return model


async def import_model(
    client: Client,
    key: KeyPair,
    folder: str | os.PathLike[str],
    *,
    name: str | None = None,
    fee: Amount | None = None,
    timeout_s: float = 30,
) -> ModelRecord:
    """Record the model of a folder, which other tools may have changed. It becomes public.

    Raises as `read_import`, `require_newest` and `Client.send_and_wait`.
    """
    action, blobs = read_import(Path(folder), name)
    await require_newest(client, "the record of a model", "learning")
    await client.blobs.put_missing(blobs)
    status = await client.send_and_wait(key, action, fee=fee, timeout_s=timeout_s)
    return await client.read(get_model, GetModel(recorded_by(status).number))


async def keep_model(
    client: Client,
    key: KeyPair,
    folder: str | os.PathLike[str],
    days: float,
    *,
    home: Path | None = None,
    on_progress: OnProgress = lambda _step, _share: None,
    on_warning: OnWarning = log.warning,
) -> Cid:
    """Pay storage providers to keep a model folder, encrypted for `key`. Returns the object.

    home: where to leave a `StoredModel`. Raises as `read_manifest` and `StorageClient.put`.
    """
    manifest = files.read_manifest(Path(folder))
    storage = StorageClient(client, key, on_progress=on_progress, on_warning=on_warning)
    # With its times, each export of the same model would be another object, and another deal.
    cid = (await storage.put(Path(folder), days=days, is_content_only=True)).cid
    if home is not None:
        note = _note_of(manifest, home)
        try:
            note.parent.mkdir(parents=True, exist_ok=True)
            replace_file(note, schema.encode(StoredModel(key.address, cid)))
        except OSError:
            on_warning(f"cannot write {note}, so only `aios storage ls` will show this copy")
    return cid


async def prove_model(
    client: Client,
    source: ModelSource,
    features: FeaturesDocument | None = None,
    allow_modules: Iterable[str] = (),
    *,
    from_genesis: bool = False,
) -> ChainModel:
    """Raises Invalid: `unknown_task`, `unknown_model`, `model_untrained`, `features_misfit`, and as
    `decode_features`; Unavailable(`blob_unavailable`)."""
    proofs = await fetch_proofs(client, source, from_genesis=from_genesis)
    proven = check_proofs(proofs, source)
    spec = proven.spec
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
    family = AllowedFamily(spec, frozenset(allow_modules), tuple(documents))
    manifest = manifest_of(proven, features.cid, family.tensors())
    return ChainModel(manifest, features, family, proofs, proven)


def read_import(folder: Path, name: str | None) -> tuple[ImportModel, list[bytes]]:
    """The action, and the blobs that it names. name: by default that of the folder's record.

    Raises Invalid: `name_malformed`, `features_misfit`, and as `read_manifest`, `read_features`,
    `WeightsLayout.read`, and for the folder of a study as `read_statement`.
    """
    manifest = files.read_manifest(folder)
    if manifest.is_study_folder:
        from compute.sdk.publishing import read_statement

        read_statement(folder)
    if name is None and manifest.record is None:
        raise Invalid("name_malformed", f"the model in {folder} has no name; give it --name")
    features = read_features(folder / files.FEATURES_FILE)
    check_features_fit(features, manifest.model)
    family = open_family(folder, manifest)
    layout = WeightsLayout(manifest.tensors, family.traits(features).tensor_form)
    parameters = layout.read_changed(folder / files.BEST_FILE)
    if len(parameters) != count_parameters(manifest.model):
        raise files.damaged(folder / files.MANIFEST_FILE, "its tensors are not those of its model")
    weights = write_parameters(parameters)
    document = None if features == plain_features(manifest.model) else encode_features(features)
    action = ImportModel(
        name=manifest.record.name if name is None and manifest.record else name or "",
        model=manifest.model,
        weights=cid_of(weights),
        features=None if document is None else cid_of(document),
    )
    check_import(action)
    blobs = (weights, document, *family.documents)
    return action, [blob for blob in blobs if blob is not None]


def recorded_by(status: TransactionStatus) -> ModelRecorded:
    """The event of an import that has succeeded."""
    events = status.receipt.events if status.receipt else ()
    return next(event for event in events if isinstance(event, ModelRecorded))


async def check_providers(client: Client) -> None:
    """Call it before the work whose result is to be stored. Raises Invalid(`providers_few`)."""
    choose_code(len(await offers_of(client)))


async def describe_keeping(
    client: Client, manifest: ModelManifest, home: Path | None
) -> dict[str, str]:
    """`kept`: until when the node keeps the best weights. `stored`: the user's own deal, if any."""
    try:
        (blob,) = (await client.blobs.retention([manifest.best.cid])).blobs
        kept = describe_retention(blob)
    except Invalid:
        kept = "the node does not say; those of AIOS 0.1 delete a model 20 minutes after its task"
    stored = None
    with suppress(FileMissing, FileUnreadable, FileMalformed, Invalid):
        if home is not None:
            stored = schema.decode(StoredModel, read_file(_note_of(manifest, home), NOTE_BYTES_MAX))
    if stored is None:
        return {"kept": kept}
    return {"kept": kept, "stored": await describe_deal(client, stored.owner, stored.object)}


async def describe_deal(client: Client, owner: Address, cid: Cid) -> str:
    deal = await own_deal(client, owner, cid)
    if deal is None:
        return "no longer on the storage network: the deal has ended"
    params, tip = await client.params(), (await client.block()).header
    blocks = last_height(deal.end, params.epoch_blocks) - tip.height
    end = time.gmtime((tip.timestamp_ms + blocks * params.block_interval_ms) // 1000)
    return (
        f"on the storage network until about {time.strftime('%Y-%m-%d %H:%M UTC', end)}; "
        f"`aios storage get {format_cid(cid)}` fetches it"
    )


def _note_of(manifest: ModelManifest, home: Path) -> Path:
    return home / "stored-models" / f"{manifest.chain.hex()[:16]}-{format_cid(manifest.best.cid)}"

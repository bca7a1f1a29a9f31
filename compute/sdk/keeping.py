"""Where a model is kept, and until when: at the node, and on the storage network.

The chain does not say what a stored object is, because it is encrypted. So a note in the user's
home folder leads from a model to its deal.
"""

import os
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from compute.export.manifest import ModelManifest, read_manifest
from compute.planning.tables import OnWarning, log
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.consensus.committee import last_height
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_file
from p2p_aios.errors import Invalid
from p2p_aios.sdk import Client
from p2p_aios.sdk.storage import StorageClient
from p2p_aios.sdk.storage.deals import OnProgress, choose_code, offers_of, own_deal
from p2p_aios.storage.retention import describe_retention
from p2p_aios.system.files import replace_file
from p2p_aios.units import Address, Cid

NOTE_BYTES_MAX: Final = 1024


@dataclass(frozen=True, slots=True)
class StoredModel:
    """A model folder as an object of `aios storage`."""

    owner: Address
    object: Cid


async def check_providers(client: Client) -> None:
    """Call it before the work whose result is to be stored. Raises Invalid(`providers_few`)."""
    choose_code(len(await offers_of(client)))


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

    home: where to leave the note. Raises as `read_manifest` and `StorageClient.put`.
    """
    manifest = read_manifest(Path(folder))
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

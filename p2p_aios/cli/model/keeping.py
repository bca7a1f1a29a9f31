"""Where a model is kept, and until when: at the node, and on the storage network.

The chain does not say what a stored object is, because it is encrypted. So a note in the user's
home folder leads from a model to its deal.
"""

import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from compute.export.manifest import ModelManifest, read_manifest
from p2p_aios.cli.shell.display import warn
from p2p_aios.cli.shell.session import current
from p2p_aios.cli.storage.access import open_steps
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.consensus.committee import last_height
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_file
from p2p_aios.errors import Invalid
from p2p_aios.sdk import Client
from p2p_aios.sdk.storage import StorageClient
from p2p_aios.sdk.storage.deals import choose_code, offers_of, own_deal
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


async def store_model(client: Client, folder: Path, account: KeyPair, days: float) -> str:
    """Pay storage providers to keep a model folder, encrypted for `account`. Returns for people
    until when they keep it, and how to get it back.

    Raises as `read_manifest`, and as `aios storage put`.
    """
    note = _note_of(read_manifest(folder))
    # With its times, each export of the same model would be another object, and another deal.
    with open_steps() as show:
        storage = StorageClient(client, account, on_progress=show)
        uploaded = await storage.put(folder, days=days, is_content_only=True)
    stored = StoredModel(account.address, uploaded.cid)
    if note is not None:
        try:
            note.parent.mkdir(parents=True, exist_ok=True)
            replace_file(note, schema.encode(stored))
        except OSError:
            warn(f"cannot write {note}, so only `aios storage ls` will show this copy")
    return await _describe_deal(client, stored)


async def describe_keeping(client: Client, manifest: ModelManifest) -> dict[str, str]:
    """`kept`: until when the node keeps the best weights. `stored`: the user's own deal, if any."""
    try:
        (blob,) = (await client.blobs.retention([manifest.best.cid])).blobs
        kept = describe_retention(blob)
    except Invalid:
        kept = "the node does not say; those of AIOS 0.1 delete a model 20 minutes after its task"
    stored = recall_stored(manifest)
    return {"kept": kept} | ({"stored": await _describe_deal(client, stored)} if stored else {})


def recall_stored(manifest: ModelManifest) -> StoredModel | None:
    """What `store_model` has noted."""
    note = _note_of(manifest)
    with suppress(FileMissing, FileUnreadable, FileMalformed, Invalid):
        if note is not None:
            return schema.decode(StoredModel, read_file(note, NOTE_BYTES_MAX))
    return None


async def _describe_deal(client: Client, stored: StoredModel) -> str:
    deal = await own_deal(client, stored.owner, stored.object)
    if deal is None:
        return "no longer on the storage network: the deal has ended"
    params, tip = await client.params(), (await client.block()).header
    blocks = last_height(deal.end, params.epoch_blocks) - tip.height
    end = time.gmtime((tip.timestamp_ms + blocks * params.block_interval_ms) // 1000)
    return (
        f"on the storage network until about {time.strftime('%Y-%m-%d %H:%M UTC', end)}; "
        f"`aios storage get {format_cid(stored.object)}` fetches it"
    )


def _note_of(manifest: ModelManifest) -> Path | None:
    home, name = current().folder, f"{manifest.chain.hex()[:16]}-{format_cid(manifest.best.cid)}"
    return None if home is None else home / "stored-models" / name

"""Puts an archive on the storage network, and fetches it from there.

Each part is one object with a deal, and so is the index. Objects are always encrypted. These are
granted to a key that everybody knows, so they are public.
"""

import io
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import BinaryIO, Final

import trio

from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.ledger.storage.grants import GetGrants, get_grants
from p2p_aios.node.archive.index import (
    INDEX_BYTES_MAX,
    INDEX_FILE,
    ArchiveIndex,
    ArchivePart,
    archive_damaged,
    decode_index,
)
from p2p_aios.node.archive.packing import ArchiveFolder
from p2p_aios.node.archive.parts import open_part, require_whole
from p2p_aios.sdk import Client
from p2p_aios.sdk.storage import StorageClient
from p2p_aios.units import Amount, Cid, Hash

EVERYBODY: Final = KeyPair.from_secret(sha256(b"aios/archive/everybody/v1"))
"""Its secret is no secret. It must never own anything."""
RENEWED_PART: Final = 2
"""A deal is made longer when less than one part in so many of the wanted time is left."""


@dataclass(frozen=True, slots=True)
class PublishedArchive:
    name: Cid
    """Of the index. It is all that a reader needs."""
    cost_per_day: Amount
    """Of all parts for which this key pays, and the index."""
    days_left: float
    """Until the first of these deals ends."""
    unpaid: tuple[ArchivePart, ...]
    """Parts for which this key has no deal: they are somebody else's, or their time is over."""


async def publish_archive(
    storage: StorageClient,
    folder: ArchiveFolder,
    days: float,
    on_packing: Callable[[float], None] = lambda _: None,
) -> PublishedArchive | None:
    """Add the finished epochs, and pay for so many days. None if there is no epoch yet.

    After an interruption, the next call goes on, and pays for nothing twice.
    Raises as `ArchiveFolder.pack` and `StorageClient.put`.
    """
    # First, so that a gap in the node's blocks does not let the older parts run out.
    await _renew(storage, folder.index, days)
    while True:
        for number, part in enumerate(folder.index.parts):
            if part.object is None:
                await _publish_part(storage, folder, number, days)
        if not await trio.to_thread.run_sync(partial(folder.pack, on_packing)):
            break
    if not folder.index.parts:
        return None
    name = await _publish_file(storage, folder, INDEX_FILE, days)
    deals = {deal.view.map: deal for deal in await storage.deals()}
    paid = [deals[cid] for cid in (name, *(p.object for p in folder.index.parts)) if cid in deals]
    return PublishedArchive(
        name,
        Amount(sum(deal.cost_per_day for deal in paid)),
        min((deal.days_left for deal in paid), default=0.0),
        tuple(part for part in folder.index.parts if part.object not in deals),
    )


async def _renew(storage: StorageClient, index: ArchiveIndex, days: float) -> None:
    objects = {part.object for part in index.parts}
    for deal in await storage.deals():
        if deal.view.map in objects and deal.days_left < days / RENEWED_PART:
            await storage.extend(deal.view.map, days - deal.days_left)


async def _publish_part(
    storage: StorageClient, folder: ArchiveFolder, number: int, days: float
) -> None:
    parts = list(folder.index.parts)
    part = parts[number]
    with open_part(folder.path, part) as file:
        await trio.to_thread.run_sync(require_whole, file, part)
    parts[number] = replace(part, object=await _publish_file(storage, folder, part.name, days))
    folder.note(replace(folder.index, parts=tuple(parts)))
    (folder.path / part.name).unlink(missing_ok=True)


async def _publish_file(
    storage: StorageClient, folder: ArchiveFolder, name: str, days: float
) -> Cid:
    # The same content becomes the same object again, and has its deal already.
    cid = (await storage.put(folder.path / name, days=days, is_content_only=True)).cid
    grants = await storage.client.read(get_grants, GetGrants(storage.key.address, cid))
    if all(grant.reader != EVERYBODY.public_key for grant in grants.given):
        await storage.grant(cid, [EVERYBODY.public_key])
    return cid


async def adopt_archive(client: Client, folder: ArchiveFolder, name: Cid) -> None:
    """Go on with this archive, unless the folder's own is as long. Raises as `fetch_index`."""
    other = await fetch_index(client, name, folder.index.chain_id)
    if other.height > folder.index.height:
        folder.note(other)


async def fetch_index(client: Client, name: Cid, chain_id: Hash) -> ArchiveIndex:
    """Raises as `StorageClient.get_into` and `decode_index`."""
    file = io.BytesIO()
    await StorageClient(client, EVERYBODY).get_into(name, file, length=INDEX_BYTES_MAX)
    index = decode_index(file.getvalue(), chain_id, format_cid(name))
    if any(part.object is None for part in index.parts):
        raise archive_damaged(f"{format_cid(name)} lists a part that is not on the storage network")
    return index


async def fetch_part(client: Client, part: ArchivePart, file: BinaryIO) -> None:
    """Raises as `StorageClient.get_into`."""
    assert part.object is not None
    await StorageClient(client, EVERYBODY).get_into(part.object, file, length=part.bytes)

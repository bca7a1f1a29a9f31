"""Stores files, folders and the standard input."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final, NamedTuple

from p2p_aios.cli.shell.progress import open_progress
from p2p_aios.cli.storage.deals import choose_code, epochs_of, offers_of, order_deal
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.documents import FileMissing, FileUnreadable, open_regular
from p2p_aios.errors import Invalid
from p2p_aios.storage.objects.decoding import bytes_stored
from p2p_aios.storage.objects.encoding import TESTNET_CODE, ObjectEncoder
from p2p_aios.storage.objects.erasure import ErasureCode
from p2p_aios.storage.objects.keys import OwnerKeys
from p2p_aios.storage.objects.node_store import NodeStore
from p2p_aios.storage.objects.packing import PackedFolder, check_name, list_files
from p2p_aios.storage.objects.records import PackedFile
from p2p_aios.storage.objects.transfer import ReadableFile, put_object
from p2p_aios.types.storage import FragmentMap
from p2p_aios.units import Cid, Hash

STANDARD_INPUT: Final = Path("-")


class _Source(NamedTuple):
    file: ReadableFile
    files: tuple[PackedFile, ...]
    size: int
    """Bytes to read, or 0 if this is unknown."""


async def send(
    store: NodeStore, path: Path, account: KeyPair, days: float | None = None
) -> dict[str, Any]:
    """Store a file or folder. Returns what the command prints.

    days: for how long storage providers keep it. None: only this node keeps it.

    Raises Invalid: `storage_file_unreadable`, `file_changed`, `object_too_large`; Unavailable(
    `file_unreadable`), and as `put_object`.
    """
    encoder = await open_encoder(store, account, has_providers=days is not None)
    name = "" if path == STANDARD_INPUT else check_name(path.resolve().name)
    with _open(path, encoder.segment_bytes) as source, open_progress(f"Storing {path}") as show:
        size = source.size
        ended = await put_object(
            store,
            encoder,
            source.file,
            name,
            source.files,
            lambda done: show(done / size if size else 0),
        )
    told = {
        "file": str(path),
        "object": format_cid(ended.cid),
        "bytes": ended.manifest.size,
        "stored_bytes": bytes_stored(ended.map),
    }
    if days is None:
        return told
    deal = await hand_to_providers(store, account, ended.cid, ended.map, days)
    return {**told, "deal": deal.hex()}


async def open_encoder(store: NodeStore, account: KeyPair, *, has_providers: bool) -> ObjectEncoder:
    """has_providers: whether the object is for storage providers. Then it has no more columns than
    there are providers. Raises Invalid(`providers_few`)."""
    code = ErasureCode(*TESTNET_CODE)
    if has_providers:
        code = choose_code(len(await offers_of(store.client)))
    return ObjectEncoder(OwnerKeys(account), code)


async def hand_to_providers(
    store: NodeStore, account: KeyPair, cid: Cid, map_: FragmentMap, days: float
) -> Hash:
    """Let storage providers keep an object, and no longer this node. Returns the deal's id.

    Raises as `order_deal`.
    """
    epochs = epochs_of(await store.client.params(), days)
    deal = await order_deal(store.client, account, cid, map_, epochs)
    await store.release(cid)
    return deal


@contextmanager
def _open(path: Path, segment_bytes: int) -> Iterator[_Source]:
    if path == STANDARD_INPUT:
        yield _Source(sys.stdin.buffer, (), 0)
    elif path.is_dir():
        files = list_files(path, segment_bytes)
        if not files:
            raise Invalid("storage_file_unreadable", f"{path} contains no files")
        yield _Source(PackedFolder(path, files), files, files[-1].start + files[-1].size)
    else:
        try:
            with open_regular(path) as file:
                yield _Source(file, (), path.stat().st_size)
        except (FileMissing, FileUnreadable) as fault:
            raise Invalid("storage_file_unreadable", str(fault)) from None

"""Puts files on a node that everybody may read, and fetches those of others."""

import shutil
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import BinaryIO, Final

import trio

from p2p_aios.cli.blob.files import open_output, open_spool
from p2p_aios.cli.shell.progress import open_progress
from p2p_aios.documents import FileMissing, FileUnreadable, open_regular
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.storage.objects.car import read_blocks, write_car
from p2p_aios.storage.objects.node_store import NodeStore
from p2p_aios.storage.objects.transfer import SIZE_MAX
from p2p_aios.storage.objects.unixfs import find_size, read_file
from p2p_aios.system.steady import SteadyFile
from p2p_aios.types.views import CID_PAGE_MAX
from p2p_aios.units import Cid

_PIECE_BYTES: Final = 1 << 20


async def publish_file(store: NodeStore, file: Path) -> Cid:
    """Store the blocks of a file, as IPFS divides it, until its CID is released.

    Raises Invalid(`storage_file_unreadable`), and as `SteadyFile.read`, `open_spool` and the store.
    """
    try:
        with open_regular(file) as source, open_spool() as archive:
            cid = await write_car(_pieces(SteadyFile(source, file)), archive)
            await _store_blocks(store, cid, archive)
            return cid
    except (FileMissing, FileUnreadable) as fault:
        raise Invalid("storage_file_unreadable", str(fault)) from None


async def fetch_file(
    store: NodeStore, cid: Cid, out: Path, start: int = 0, end: int = SIZE_MAX
) -> Path | None:
    """Write bytes of a public file to `out`, or to the standard output if this is `-`.

    Raises Invalid: `file_exists`, `not_a_file`; Unavailable: `object_unavailable`, `disk_too_full`.
    """
    place = None if out == Path("-") else out
    if place is not None and place.exists():
        raise Invalid("file_exists", f"{place} already exists: name another one with --out")
    size = max(0, min(end, await find_size(store.get, cid)) - start)
    _require_space(Path(tempfile.gettempdir()) if place is None else place.absolute().parent, size)
    with open_output(place) as file, open_progress("Fetching") as show:
        done = 0
        async for piece in read_file(store.get, cid, start, end):
            file.write(piece)
            done += len(piece)
            show(done / size)
    return place


def _require_space(folder: Path, size: int) -> None:
    """Strangers choose the size of their files. Raises Unavailable(`disk_too_full`)."""
    free = shutil.disk_usage(folder).free if folder.is_dir() else size
    if size > free:
        raise Unavailable(
            "disk_too_full",
            f"the file has {size} bytes, but only {free} are free in {folder}; fetch a part of it "
            "with --length",
        )


async def _store_blocks(store: NodeStore, owner: Cid, archive: BinaryIO) -> None:
    """Send the blocks that the node does not have yet."""
    cids = list(dict.fromkeys(cid for cid, _ in read_blocks(archive)))
    absent: set[Cid] = set()
    for start in range(0, len(cids), CID_PAGE_MAX):
        absent.update(await store.keep(owner, cids[start : start + CID_PAGE_MAX]))
    for cid, data in read_blocks(archive):
        if cid in absent:
            await store.put(cid, data)
            absent.remove(cid)


async def _pieces(source: SteadyFile) -> AsyncIterator[bytes]:
    while piece := await trio.to_thread.run_sync(source.read, _PIECE_BYTES):
        yield piece

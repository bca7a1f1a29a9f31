"""Stores files, folders and the standard input."""

import os
import stat
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

from p2p_aios.cli.shell.display import warn
from p2p_aios.cli.shell.progress import open_progress
from p2p_aios.cli.storage.deals import choose_code, epochs_of, offers_of, order_deal
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.documents import FileMissing, FileUnreadable, open_regular
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.storage.objects.attributes import Appendix, attributes_of
from p2p_aios.storage.objects.decoding import bytes_stored
from p2p_aios.storage.objects.encoding import TESTNET_CODE, ObjectEncoder
from p2p_aios.storage.objects.erasure import ErasureCode
from p2p_aios.storage.objects.keys import OwnerKeys
from p2p_aios.storage.objects.node_store import NodeStore
from p2p_aios.storage.objects.packing import PackedFolder, check_name
from p2p_aios.storage.objects.records import PackedFile
from p2p_aios.storage.objects.transfer import ReadableFile, put_object, release_upload
from p2p_aios.system.steady import SteadyFile
from p2p_aios.types.storage import FragmentMap
from p2p_aios.units import Cid, Hash

STANDARD_INPUT: Final = Path("-")
NAMED_MAX: Final = 20
"""A warning names so many of the entries that are left out."""


class _Source(NamedTuple):
    file: ReadableFile
    size: int
    """Bytes to read, or 0 if this is unknown."""
    appendix: Appendix | None = None
    files: tuple[PackedFile, ...] = ()
    left_out: Sequence[str] = ()


async def send(
    store: NodeStore,
    path: Path,
    account: KeyPair,
    days: float | None = None,
    *,
    is_content_only: bool = False,
) -> dict[str, Any]:
    """Store a file or folder. Returns what the command prints.

    days: for how long storage providers keep it. None: only this node keeps it.
    is_content_only: without modes, times and empty folders. Then equal files give the same object.

    Raises Invalid: `storage_file_unreadable`, `file_changed`, `object_too_large`; Unavailable(
    `file_unreadable`), and as `put_object`.
    """
    encoder = await open_encoder(store, account, has_providers=days is not None)
    name = "" if path == STANDARD_INPUT else check_name(path.resolve().name)
    with _open(path, encoder.segment_bytes) as source, open_progress(f"Storing {path}") as show:
        size = source.size
        appendix = None if is_content_only else source.appendix
        try:
            ended = await put_object(
                store,
                encoder,
                source.file,
                name,
                source.files,
                lambda done: show(done / size if size else 0),
                b"" if appendix is None else schema.encode(appendix),
            )
        except Invalid:
            # Unlike an interrupted upload, this one cannot be continued.
            with suppress(Invalid, Unavailable):
                await release_upload(store, encoder, name)
            raise
    _warn_of(source.left_out, path)
    told = {
        "file": str(path),
        "object": format_cid(ended.cid),
        "bytes": ended.manifest.size,
        "stored_bytes": bytes_stored(ended.map),
        "left_out": [*map(_as_text, source.left_out)],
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
        yield _Source(_standard_input(), 0)
    elif path.is_dir():
        folder = PackedFolder(path, segment_bytes)
        files = folder.files
        if not files:
            raise Invalid("storage_file_unreadable", f"{path} contains no files")
        size = files[-1].start + files[-1].size
        yield _Source(folder, size, folder.appendix, files, folder.left_out)
    else:
        try:
            with open_regular(path) as opened:
                file = SteadyFile(opened, path)
                yield _Source(file, file.status.st_size, Appendix(attributes_of(file.status)))
        except (FileMissing, FileUnreadable) as fault:
            raise Invalid("storage_file_unreadable", str(fault)) from None


def _standard_input() -> ReadableFile:
    """With `< FILE`, it is a file that can change."""
    stream = sys.stdin.buffer
    with suppress(OSError):
        if stat.S_ISREG(os.fstat(stream.fileno()).st_mode):
            return SteadyFile(stream, Path("/dev/stdin"))
    return stream


def _warn_of(left_out: Sequence[str], folder: Path) -> None:
    if left_out:
        names = ", ".join(map(repr, left_out[:NAMED_MAX]))
        more = len(left_out) - NAMED_MAX
        rest = f", and {more} more, which --json lists" if more > 0 else ""
        warn(f"Links, pipes and devices in {folder} are not stored: {names}{rest}")


def _as_text(name: str) -> str:
    """The name of a link need not be UTF-8."""
    return os.fsencode(name).decode(errors="backslashreplace")

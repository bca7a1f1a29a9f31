"""The files of a blob store on disk: finds, checks and syncs them, and sets damaged ones aside."""

import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO, Final

from p2p_aios.codec.cid import digest_of, hasher_of, is_cid
from p2p_aios.errors import Unavailable
from p2p_aios.system.files import flush_path
from p2p_aios.system.refusal import reason
from p2p_aios.units import Cid

QUARANTINE_MAX: Final = 16
"""Largest number of damaged files that are kept."""
DUTY_PREFIX: Final = "duty-"
"""Marks a file in `uploads` that only the node's own process uses, and removes."""
_READ_BYTES: Final = 1 << 20


def path_of(root: Path, cid: Cid) -> Path:
    """Path of a blob. The file need not exist."""
    return root / "blobs" / f"{cid[-1]:02x}" / cid.hex()


def uploads_of(root: Path) -> Path:
    """Folder for files that other processes write or read."""
    return root / "uploads"


def name_draft(uploads: Path, *, is_duty: bool) -> Path:
    """A new path for a blob that the node fetches or makes, for a duty or else for a client."""
    return uploads / f"{DUTY_PREFIX if is_duty else ''}{secrets.token_hex(16)}"


def transit_of(root: Path) -> Path:
    """The root of the encrypted blobs of confidential parts (`storage.transit`)."""
    return root / "transit"


def scan_blobs(folder: Path) -> Iterator[tuple[Cid, int]]:
    """CID and size of each blob."""
    for shard in sorted(filter(Path.is_dir, folder.iterdir())):
        for file in sorted(shard.iterdir()):
            cid = _cid_of_name(file.name)
            if cid is not None:
                yield cid, file.stat().st_size


def file_matches(cid: Cid, descriptor: int) -> bool:
    """Whether the rest of an open file has this CID."""
    hasher = hasher_of(cid)
    while piece := os.read(descriptor, _READ_BYTES):
        hasher.update(piece)
    return hasher.digest() == digest_of(cid)


def move_into_place(draft: Path, path: Path, *, is_synced: bool) -> None:
    """Give a complete file its final path. Raises OSError."""
    if not path.parent.is_dir():
        path.parent.mkdir(exist_ok=True)
        flush_path(path.parent.parent)
    draft.rename(path)
    if is_synced:
        flush_path(path.parent)


def quarantine(path: Path, folder: Path) -> None:
    """Move a damaged file into `folder`, where the oldest ones make room. Raises OSError."""
    kept = sorted(folder.iterdir(), key=lambda file: file.stat().st_mtime_ns)
    for old in kept[: max(0, len(kept) + 1 - QUARANTINE_MAX)]:
        old.unlink(missing_ok=True)
    if path.exists():
        path.rename(folder / path.name)


def flush(file: BinaryIO) -> None:
    """Sync a file to disk. Call this before `BlobStore.adopt`."""
    file.flush()
    os.fsync(file.fileno())


@contextmanager
def disk_errors(deed: str) -> Iterator[None]:
    """Convert errors of the disk into Unavailable(`storage_failed`), except FileNotFoundError."""
    try:
        yield
    except FileNotFoundError:
        raise
    except OSError as error:
        raise Unavailable("storage_failed", f"cannot {deed}: {reason(error)}") from error


def _cid_of_name(name: str) -> Cid | None:
    try:
        value = bytes.fromhex(name)
    except ValueError:
        return None
    return Cid(value) if is_cid(value) else None

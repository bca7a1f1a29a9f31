"""Writes an incoming blob to a file in pieces, and hashes it. It is never in memory as a whole."""

import hashlib
import secrets
from collections.abc import AsyncIterable, AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO, Final

import trio

from p2p_aios.codec.cid import Hasher, cid_of_digest, digest_of, format_cid, hasher_of
from p2p_aios.errors import Invalid
from p2p_aios.storage.blob_files import flush
from p2p_aios.system.refusal import attempting
from p2p_aios.units import Cid

WRITE_BYTES: Final = 1 << 20
"""Number of bytes that are collected in memory before a worker thread writes them."""


@dataclass(frozen=True, slots=True)
class Draft:
    """A whole blob in a file. It is flushed to disk, unless `is_synced` was off."""

    path: Path
    cid: Cid
    size: int


@asynccontextmanager
async def open_draft(
    folder: Path,
    pieces: AsyncIterable[bytes],
    bytes_max: int,
    expected: Cid | None = None,
    *,
    is_synced: bool = True,
) -> AsyncIterator[Draft]:
    """Write all `pieces` to a new file in `folder`. Afterwards it is removed if it is still there.

    Raises Invalid(`body_too_large`, `blob_mismatch` if their CID is not `expected`),
    Unavailable(`storage_failed`), and what `pieces` raise.
    """
    path = folder / secrets.token_hex(16)
    try:
        writing = _Writing(path, hashlib.sha256() if expected is None else hasher_of(expected))
        try:
            size, gathered = 0, list[bytes]()
            async for piece in pieces:
                size += len(piece)
                if size > bytes_max:
                    raise Invalid("body_too_large", f"at most {bytes_max} bytes are accepted here")
                if size - writing.size > WRITE_BYTES + len(piece):
                    await _on_disk(writing.add, gathered)
                    gathered = []
                gathered.append(piece)
            digest = await _on_disk(writing.finish, gathered, is_synced)
        finally:
            writing.close()
        if expected is not None and digest != digest_of(expected):
            raise Invalid("blob_mismatch", f"the bytes do not match the CID {format_cid(expected)}")
        yield Draft(path, expected or cid_of_digest(digest), writing.size)
    finally:
        with suppress(OSError):
            path.unlink(missing_ok=True)


class _Writing:
    """Each hand-over to a thread costs time, so a small draft needs only `finish`."""

    def __init__(self, path: Path, hasher: Hasher) -> None:
        self._path = path
        self._file: BinaryIO | None = None
        self._hasher = hasher
        self.size = 0

    def add(self, pieces: Sequence[bytes]) -> BinaryIO:
        if self._file is None:
            self._file = self._path.open("xb")
        for piece in pieces:
            self._hasher.update(piece)
            self._file.write(piece)
            self.size += len(piece)
        return self._file

    def finish(self, pieces: Sequence[bytes], is_synced: bool) -> bytes:
        """Returns the digest."""
        with self.add(pieces) as file:
            if is_synced:
                flush(file)
        return self._hasher.digest()

    def close(self) -> None:
        if self._file is not None:
            with suppress(OSError):  # Only a failed draft is still open.
                self._file.close()


async def _on_disk[T](work: Callable[..., T], *arguments: object) -> T:
    with attempting("storage_failed", "write the upload"):
        return await trio.to_thread.run_sync(work, *arguments)

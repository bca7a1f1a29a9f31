"""Writes an incoming blob to a file in pieces, and hashes it. It is never in memory as a whole."""

import hashlib
import secrets
from collections.abc import AsyncIterable, AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO, Final, TypeVar

import trio

from p2p_aios.codec.cid import Hasher, cid_of_digest, digest_of, format_cid, hasher_of
from p2p_aios.errors import Invalid
from p2p_aios.storage.blob_files import flush
from p2p_aios.system.refusal import attempting
from p2p_aios.units import Cid

WRITE_BYTES: Final = 1 << 20
"""Number of bytes that are collected in memory before a worker thread writes them."""

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Draft:
    """A whole blob in a file, flushed to disk."""

    path: Path
    cid: Cid
    size: int


@asynccontextmanager
async def open_draft(
    folder: Path, pieces: AsyncIterable[bytes], bytes_max: int, expected: Cid | None = None
) -> AsyncIterator[Draft]:
    """Write all `pieces` to a new file in `folder`. Afterwards it is removed if it is still there.

    Raises Invalid(`body_too_large`, `blob_mismatch` if their CID is not `expected`),
    Unavailable(`storage_failed`), and what `pieces` raise.
    """
    path = folder / secrets.token_hex(16)
    try:
        hasher = hashlib.sha256() if expected is None else hasher_of(expected)
        writing = _Writing(await _on_disk(path.open, "xb"), hasher)
        try:
            gathered = bytearray()
            async for piece in pieces:
                gathered += piece
                if writing.size + len(gathered) > bytes_max:
                    raise Invalid("body_too_large", f"at most {bytes_max} bytes are accepted here")
                if len(gathered) >= WRITE_BYTES:
                    await _on_disk(writing.add, bytes(gathered))
                    gathered.clear()
            await _on_disk(writing.finish, bytes(gathered))
        finally:
            writing.file.close()
        digest = await trio.to_thread.run_sync(hasher.digest)
        if expected is not None and digest != digest_of(expected):
            raise Invalid("blob_mismatch", f"the bytes do not match the CID {format_cid(expected)}")
        yield Draft(path, expected or cid_of_digest(digest), writing.size)
    finally:
        with suppress(OSError):
            path.unlink(missing_ok=True)


class _Writing:
    def __init__(self, file: BinaryIO, hasher: Hasher) -> None:
        self.file = file
        self._hasher = hasher
        self.size = 0

    def add(self, data: bytes) -> None:
        self._hasher.update(data)
        self.file.write(data)
        self.size += len(data)

    def finish(self, data: bytes) -> None:
        self.add(data)
        flush(self.file)


async def _on_disk(work: Callable[..., T], *arguments: object) -> T:
    with attempting("storage_failed", "write the upload"):
        return await trio.to_thread.run_sync(work, *arguments)

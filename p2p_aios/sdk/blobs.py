"""Calls for blobs. Their CIDs prove their content."""

import base64
import hashlib
from collections.abc import Awaitable, Sequence
from pathlib import Path
from typing import Annotated, BinaryIO, Final

import trio

from p2p_aios.codec.cid import (
    Hasher,
    cid_of,
    cid_of_digest,
    digest_of,
    format_cid,
    hasher_of,
    matches,
)
from p2p_aios.codec.limits import Size
from p2p_aios.crypto.leaves import Bytes
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.sdk.calls import Calls
from p2p_aios.system.shortcuts import find_shortcut
from p2p_aios.types.retention import Retention
from p2p_aios.types.views import BlobView
from p2p_aios.units import Cid

BLOB_BYTES_MAX: Final = 64 << 20
_READ_BYTES: Final = 1 << 20
_BlobText = Annotated[str, Size(0, 1 << 20)]


class Blobs:
    """`PUT /blob`, `GET /blob/<cid>`, `blob.has` and `blob.retention`."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    async def put(self, data: Bytes, cid: Cid | None = None) -> Cid:
        """Store a blob of up to 64 MiB. cid: needed if it is not that of raw bytes.

        Raises Invalid(`blob_mismatch`) if the node returns a wrong CID.
        """
        return await self._put(data, cid, cid_of(data) if cid is None else cid)

    async def put_missing(self, blobs: Sequence[bytes]) -> None:
        """Store those that the node does not have."""
        for data in blobs:
            if not await self.has(cid_of(data)):
                await self.put(data)

    async def put_file(self, file: BinaryIO) -> Cid:
        """The same as `put`, for an open file. Only small parts of it are in memory."""
        return await self._put(file, None, cid_of_digest(await _digest(file, hashlib.sha256())))

    async def _put(self, data: Bytes | BinaryIO, cid: Cid | None, expected: Cid) -> Cid:
        named = None if cid is None else format_cid(cid)
        view = self._calls.read(BlobView, await self._calls.nodes.put_blob(data, named))
        if view.cid != expected:
            raise Invalid(
                "blob_mismatch", f"the node returned another CID than {format_cid(expected)}"
            )
        return expected

    async def get(self, cid: Cid, bytes_max: int = BLOB_BYTES_MAX) -> bytes:
        """The content of a blob, checked against its CID. Raises Invalid(`blob_mismatch`)."""
        data = await self._calls.nodes.get_blob(format_cid(cid), bytes_max)
        if not matches(cid, data):
            raise _mismatch(cid)
        return data

    async def get_small(self, cids: Sequence[Cid]) -> list[bytes]:
        """As `get`, in one request: up to 100 blobs of up to 512 KiB, and a few MiB together."""
        if shortcut := find_shortcut(self._calls.nodes.url):
            found = [blob for blob in map(shortcut.read_blob, cids) if blob is not None]
            if len(found) == len(cids):
                return found
        calls = [(_BlobText, "blob.get", {"cid": format_cid(cid)}) for cid in cids]
        blobs = []
        for cid, text in zip(cids, await self._calls.request_all(calls), strict=True):
            try:
                blobs.append(base64.b64decode(text))
            except ValueError:
                raise _mismatch(cid) from None
            if not matches(cid, blobs[-1]):
                raise _mismatch(cid)
        return blobs

    async def find(self, cid: Cid, bytes_max: int = BLOB_BYTES_MAX) -> bytes | None:
        """As `get`, or None if nobody has the blob, or the node sends other bytes."""
        return await _if_found(cid, self._calls.nodes.get_blob(format_cid(cid), bytes_max))

    async def find_into(self, cid: Cid, room: memoryview) -> memoryview | None:
        """As `find`, without new memory. Returns the part of `room` that has the blob."""
        name = format_cid(cid)
        return await _if_found(cid, self._calls.nodes.ask(lambda node: node.place_blob(name, room)))

    async def get_into(self, cid: Cid, file: BinaryIO) -> int:
        """Write a blob to a file that is open for reading and writing. Returns its size.

        Bytes that are in the file already are not fetched again. Only small parts of the blob are
        in memory. Raises as `get`, and then the file is empty.
        """
        await self._calls.nodes.copy_blob(format_cid(cid), file)
        if await _digest(file, hasher_of(cid)) != digest_of(cid):
            file.truncate(0)
            raise _mismatch(cid)
        return file.tell()

    async def download(self, path: str, file: BinaryIO) -> None:
        """As `get_into`, for a file that the node serves without a CID. Nothing is checked."""
        await self._calls.nodes.ask(lambda transport: transport.download(path, file))

    async def size(self, cid: Cid) -> int | None:
        """Size of a blob in bytes, or None if the node does not have it.

        The node may fetch a blob of up to 2 MiB for this.
        """
        return await self._calls.nodes.blob_size(format_cid(cid))

    async def has(self, cid: Cid) -> bool:
        """Whether the node itself has the blob."""
        return await self._calls.ask(bool, "blob.has", cid=format_cid(cid))

    async def retention(self, cids: Sequence[Cid] = ()) -> Retention:
        """Until when the node keeps these blobs (at most 100), and how full its store is."""
        return await self._calls.ask(Retention, "blob.retention", cids=[*map(format_cid, cids)])

    async def read_room(self) -> Retention:
        """Ask how full the store is, and what this client may upload. It signs in as for that."""
        await self._calls.nodes.ask(lambda node: node.credentials.prepare(is_needed=True))
        return await self.retention()

    @property
    def is_guest(self) -> bool:
        """Whether the client has signed in with a key, so that its uploads have a quota."""
        return self._calls.nodes.transport.credentials.is_guest


def read_blob_file(file: Path) -> bytes:
    """Raises Invalid: `blob_file_unreadable`, `blob_too_large`, `file_changed`."""
    # Imported here: every program loads this module, and few read files with it.
    from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_file
    from p2p_aios.system.steady import changed

    try:
        data = read_file(file, BLOB_BYTES_MAX)
        if file.is_file() and read_file(file, BLOB_BYTES_MAX) != data:
            raise changed(file)
        return data
    except (FileMissing, FileUnreadable) as fault:
        raise Invalid("blob_file_unreadable", str(fault)) from None
    except FileMalformed:
        raise Invalid("blob_too_large", f"{file} is larger than 64 MiB") from None


async def _if_found[B: Bytes](cid: Cid, fetching: Awaitable[B]) -> B | None:
    try:
        data = await fetching
    except Unavailable as fault:
        if fault.has(Trait.UNSERVED):
            return None
        raise
    return data if matches(cid, data) else None


async def _digest(file: BinaryIO, hasher: Hasher) -> bytes:
    """Hash a whole file. Its position is then at its end."""

    def read() -> bytes:
        file.seek(0)
        while piece := file.read(_READ_BYTES):
            hasher.update(piece)
        return hasher.digest()

    return await trio.to_thread.run_sync(read)


def _mismatch(cid: Cid) -> Invalid:
    return Invalid("blob_mismatch", f"the node sent other bytes than those of {format_cid(cid)}")

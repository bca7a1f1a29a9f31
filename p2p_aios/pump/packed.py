"""Reads a dataset whose whole folder is one object on the storage network."""

from collections.abc import Awaitable, Callable
from typing import Final

from p2p_aios.codec.cid import format_cid, matches
from p2p_aios.documents import FileMalformed
from p2p_aios.errors import Corrupt, Invalid
from p2p_aios.pump.chunk_store import SUFFIX
from p2p_aios.storage.objects.transfer import StoredObject
from p2p_aios.tables.dataset import CHUNKS, MANIFEST, Dataset, parse_manifest
from p2p_aios.units import Cid

FILE_BYTES_MAX: Final = 256 << 20
"""Largest file of such a dataset. The pump makes chunks of at most 64 MiB."""
PACKED_MANIFEST_BYTES_MAX: Final = 32 << 20
"""Enough for terabytes. Parsed JSON can need twenty times as much memory as its text."""
ReadChunk = Callable[[Cid], Awaitable[bytes]]


async def open_packed(stored: StoredObject) -> tuple[Dataset, ReadChunk]:
    """The manifest, and a function that reads a chunk.

    Raises Invalid(`data_malformed`), Corrupt(`dataset_damaged`), and as `StoredObject.read`.
    """
    files = {each.name: each for each in stored.manifest.files}

    async def read(name: str, bytes_max: int = FILE_BYTES_MAX) -> bytes:
        file = files.get(name)
        if file is None or file.size > bytes_max:
            raise Invalid(
                "data_malformed",
                f"the object has no usable file {name}: store a folder of `aios pump in`",
            )
        return await stored.read(file.start, file.start + file.size)

    try:
        dataset = parse_manifest(await read(MANIFEST, PACKED_MANIFEST_BYTES_MAX))
    except FileMalformed as fault:
        raise Corrupt("dataset_damaged", f"its manifest is damaged: {fault}") from None

    async def read_chunk(chunk: Cid) -> bytes:
        return checked_chunk(chunk, await read(f"{CHUNKS}/{format_cid(chunk)}{SUFFIX}"))

    return dataset, read_chunk


def checked_chunk(chunk: Cid, data: bytes) -> bytes:
    """The data. Raises Corrupt(`dataset_damaged`) if it is not this chunk."""
    if not matches(chunk, data):
        raise Corrupt("dataset_damaged", "a chunk is not the one that the manifest names")
    return data

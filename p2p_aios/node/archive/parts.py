"""The file of one part of an archive.

It is compressed with gzip. For each block it has 4 bytes with a length, big-endian, and then a CBOR
array of two byte strings: the encoded block, and its certificate or null. Receipts are left out,
because a replay calculates them, and the header has their hash.
"""

import gzip
import hashlib
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import IO, Final

from p2p_aios.codec import cbor
from p2p_aios.documents import FileMissing, FileUnreadable, open_regular
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.node.archive.index import ArchivePart, archive_damaged
from p2p_aios.types.block import BLOCK_BYTES_MAX
from p2p_aios.units import Hash

ENTRY_BYTES_MAX: Final = 2 * BLOCK_BYTES_MAX
_LENGTH_BYTES: Final = 4

ArchivedBlock = tuple[bytes, bytes | None]
"""An encoded block and its certificate."""


def encode_entry(block: bytes, certificate: bytes | None) -> bytes:
    entry = cbor.encode((block, certificate))
    return len(entry).to_bytes(_LENGTH_BYTES, "big") + entry


def digest_of_file(file: IO[bytes]) -> Hash:
    file.seek(0)
    digest = hashlib.sha256()
    while piece := file.read(1 << 20):
        digest.update(piece)
    return Hash(digest.digest())


def open_part(folder: Path, part: ArchivePart) -> IO[bytes]:
    """Raises Corrupt(`archive_damaged`), Unavailable(`file_unreadable`)."""
    try:
        return open_regular(folder / part.name)
    except FileMissing as fault:
        raise archive_damaged(str(fault)) from None
    except FileUnreadable as fault:
        raise Unavailable("file_unreadable", str(fault)) from None


def require_whole(file: IO[bytes], part: ArchivePart) -> None:
    """Raises Corrupt(`archive_damaged`)."""
    if digest_of_file(file) != part.sha256:
        raise archive_damaged(f"{part.name} is not the file that the index names")


def read_part(file: IO[bytes], part: ArchivePart) -> Iterator[ArchivedBlock]:
    """As many blocks as the index names. The last one has a certificate.

    Raises Corrupt(`archive_damaged`).
    """
    require_whole(file, part)
    file.seek(0)
    with gzip.GzipFile(fileobj=file, mode="rb") as entries:
        for height in range(part.first, part.last + 1):
            try:
                size = int.from_bytes(entries.read(_LENGTH_BYTES), "big")
                entry = cbor.decode(entries.read(min(size, ENTRY_BYTES_MAX)), ENTRY_BYTES_MAX)
            except Invalid, EOFError, gzip.BadGzipFile, zlib.error:
                entry = None
            match entry:
                case (bytes(block), bytes(certificate)):
                    yield block, certificate
                case (bytes(block), None) if height < part.last:
                    yield block, None
                case _:
                    raise archive_damaged(f"{part.name} lacks block {height} or its certificate")

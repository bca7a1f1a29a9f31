"""Writes a file as a CAR archive, which IPFS programs can read.

The file becomes a UnixFS tree with the usual settings: chunks of 256 KiB as raw blocks, and 174
links in each node. So its CID is the one that `ipfs add --cid-version=1` gives.

Sources: CARv1, UnixFS 1.0 and DAG-PB specifications (ipld.io, specs.ipfs.tech).
"""

from collections.abc import AsyncIterable, Iterator, Sequence
from io import SEEK_CUR
from typing import BinaryIO, Final, NamedTuple

from p2p_aios.codec.cid import DAG_PB, RAW, cid_of
from p2p_aios.units import Cid

CHUNK_BYTES: Final = 1 << 18
LINKS_MAX: Final = 174
_CID_BYTES: Final = 36
_ROOT_AT: Final = 14
"""Position of the root's CID in the archive."""


class _Node(NamedTuple):
    """A block, as its parent sees it."""

    cid: Cid
    content: int
    """Bytes of the file below it."""
    total: int
    """Bytes of all blocks below it, with its own."""


async def write_car(pieces: AsyncIterable[bytes], out: BinaryIO) -> Cid:
    """Write an archive with the file that consists of `pieces`. Returns the CID of the file.

    out: must be seekable, because the archive begins with the CID.
    """
    out.write(encode_header(cid_of(b"")))
    leaves: list[_Node] = []
    rest = b""
    async for piece in pieces:
        rest += piece
        whole = len(rest) - len(rest) % CHUNK_BYTES
        for start in range(0, whole, CHUNK_BYTES):
            leaves.append(_write_leaf(out, rest[start : start + CHUNK_BYTES]))
        rest = rest[whole:]
    if rest or not leaves:
        leaves.append(_write_leaf(out, rest))
    level = leaves
    while len(level) > 1:
        level = [
            _write_parent(out, level[start : start + LINKS_MAX])
            for start in range(0, len(level), LINKS_MAX)
        ]
    out.seek(_ROOT_AT)
    out.write(level[0].cid)
    out.seek(0, 2)
    return level[0].cid


def read_blocks(archive: BinaryIO) -> Iterator[tuple[Cid, bytes]]:
    """The blocks of an archive that `write_car` has written."""
    archive.seek(0)
    archive.seek(_read_varint(archive), SEEK_CUR)
    while size := _read_varint(archive):
        block = archive.read(size)
        yield Cid(block[:_CID_BYTES]), block[_CID_BYTES:]


def _read_varint(archive: BinaryIO) -> int:
    """0 at the end of the archive."""
    number = shift = 0
    while byte := archive.read(1):
        number |= (byte[0] & 0x7F) << shift
        shift += 7
        if byte[0] < 0x80:
            break
    return number


def _write_leaf(out: BinaryIO, data: bytes) -> _Node:
    cid = cid_of(data, RAW)
    _write_block(out, cid, data)
    return _Node(cid, len(data), len(data))


def _write_parent(out: BinaryIO, children: Sequence[_Node]) -> _Node:
    content = sum(child.content for child in children)
    links = b"".join(
        _field(2, _field(1, child.cid) + _field(2, b"") + b"\x18" + _varint(child.total))
        for child in children
    )
    sizes = b"".join(b"\x20" + _varint(child.content) for child in children)
    block = links + _field(1, b"\x08\x02" + b"\x18" + _varint(content) + sizes)
    cid = cid_of(block, DAG_PB)
    _write_block(out, cid, block)
    return _Node(cid, content, len(block) + sum(child.total for child in children))


def _write_block(out: BinaryIO, cid: Cid, data: bytes) -> None:
    out.write(encode_block(cid, data))


def encode_block(cid: Cid, data: bytes) -> bytes:
    """A block in an archive."""
    return _varint(len(cid) + len(data)) + cid + data


def encode_header(root: Cid) -> bytes:
    """The beginning of an archive: canonical CBOR of {"roots": [root], "version": 1}."""
    link = b"\xd8\x2a\x58\x25\x00" + root
    header = b"\xa2\x65roots\x81" + link + b"\x67version\x01"
    return _varint(len(header)) + header


def _field(number: int, data: bytes) -> bytes:
    """A field of bytes in the encoding of protocol buffers."""
    return bytes((number << 3 | 2,)) + _varint(len(data)) + data


def _varint(number: int) -> bytes:
    written = bytearray()
    while number > 0x7F:
        written.append(number & 0x7F | 0x80)
        number >>= 7
    written.append(number)
    return bytes(written)

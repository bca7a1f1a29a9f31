"""Writes a file as a CAR archive, which IPFS programs can read.

The file becomes a UnixFS tree with chunks of 256 KiB as raw blocks, and 174
links in each node. So its CID is the one that Kubo's `ipfs add --cid-version=1` gives. Other
settings give other CIDs for the same content.

Sources: CARv1, UnixFS 1.0 and DAG-PB specifications (ipld.io, specs.ipfs.tech).
"""

from collections.abc import AsyncIterable, Iterator, Sequence
from io import SEEK_CUR, SEEK_END
from typing import BinaryIO, Final, NamedTuple

import cbor2

from p2p_aios.codec.cid import DAG_PB, RAW, cid_of, is_cid, version_1_of
from p2p_aios.codec.varint import VARINT_BYTES_MAX, encode_varint, read_varint
from p2p_aios.errors import Invalid
from p2p_aios.units import Cid

CHUNK_BYTES: Final = 1 << 18
LINKS_MAX: Final = 174
_CID_BYTES: Final = 36
_OLD_CID_BYTES: Final = 34
_SECTION_BYTES_MAX: Final = _CID_BYTES + (2 << 20)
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
    """The blocks of an archive, as they are, unchecked. Raises Invalid(`archive_malformed`)."""
    size = archive.seek(0, SEEK_END)
    archive.seek(0)
    _read_section(archive)
    while archive.tell() < size:
        section = _read_section(archive)
        link = section[:_CID_BYTES]
        if not is_cid(link):
            link = section[:_OLD_CID_BYTES]
        cid, data = Cid(version_1_of(link)), section[len(link) :]
        if not is_cid(cid):
            raise Invalid("archive_malformed", "the archive has a block of an unknown kind")
        yield cid, data


def _read_section(archive: BinaryIO) -> bytes:
    head = archive.read(VARINT_BYTES_MAX)
    length, used = read_varint(head) or (0, 0)
    archive.seek(used - len(head), SEEK_CUR)
    if not 0 < length <= _SECTION_BYTES_MAX or len(section := archive.read(length)) < length:
        raise Invalid("archive_malformed", "the archive is damaged, or ends too early")
    return section


def _write_leaf(out: BinaryIO, data: bytes) -> _Node:
    cid = cid_of(data, RAW)
    _write_block(out, cid, data)
    return _Node(cid, len(data), len(data))


def _write_parent(out: BinaryIO, children: Sequence[_Node]) -> _Node:
    content = sum(child.content for child in children)
    links = b"".join(
        _field(2, _field(1, child.cid) + _field(2, b"") + b"\x18" + encode_varint(child.total))
        for child in children
    )
    sizes = b"".join(b"\x20" + encode_varint(child.content) for child in children)
    block = links + _field(1, b"\x08\x02" + b"\x18" + encode_varint(content) + sizes)
    cid = cid_of(block, DAG_PB)
    _write_block(out, cid, block)
    return _Node(cid, content, len(block) + sum(child.total for child in children))


def _write_block(out: BinaryIO, cid: Cid, data: bytes) -> None:
    out.write(encode_block(cid, data))


def encode_block(cid: bytes, data: bytes) -> bytes:
    """A block in an archive."""
    return encode_varint(len(cid) + len(data)) + cid + data


def encode_header(root: bytes) -> bytes:
    """The beginning of an archive: canonical CBOR of {"roots": [root], "version": 1}."""
    link = b"\xd8\x2a" + cbor2.dumps(b"\x00" + root)
    header = b"\xa2\x65roots\x81" + link + b"\x67version\x01"
    return encode_varint(len(header)) + header


def _field(number: int, data: bytes) -> bytes:
    """A field of bytes in the encoding of protocol buffers."""
    return bytes((number << 3 | 2,)) + encode_varint(len(data)) + data

"""Reads public files, as IPFS divides them: trees of blocks. `car` writes them.

Strangers make the trees. A few blocks can name each other so often that the file never ends. So
each block must have exactly the content that its parent says. Then the first block tells the size
of the file, and readers can decide whether they want it.

Sources: UnixFS 1.0 and DAG-PB specifications (ipld.io, specs.ipfs.tech).
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Final, NamedTuple

from p2p_aios.codec.cid import DAG_CBOR, DAG_PB, RAW, format_cid, is_cid, version_1_of
from p2p_aios.codec.varint import VARINT_BYTES_MAX, read_varint
from p2p_aios.crypto.leaves import Bytes
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.units import Cid

DEPTH_MAX: Final = 32
"""Largest number of blocks in a row without content. A tree without content would never end."""
FIELDS_MAX: Final = 1 << 16
"""Largest number of fields in a block, also inside of others. IPFS programs need about a thousand.
To read a million takes seconds."""
WAITING_MAX: Final = 1 << 18
"""Largest number of blocks that are known and not read yet."""
FILE_BYTES_MAX: Final = 2**63 - 1
_FILE_TYPES: Final = (0, 2)
_FOLDER_TYPE: Final = 1
_TYPE: Final = 1
_CONTENT: Final = 2
_SIZES: Final = 4
"""The field with the size of each child."""
_UNKNOWN: Final = -1
"""Instead of the size of the first block. Nobody has told it."""

FetchBlock = Callable[[Cid], Awaitable[Bytes | None]]
"""Returns a block that matches its CID. None if nobody has it."""


class FilePart(NamedTuple):
    """A block, as its parent sees it."""

    link: bytes
    """Its CID, perhaps of version 0."""
    size: int
    """Bytes of the file in it and below it."""

    @property
    def cid(self) -> Cid:
        return Cid(version_1_of(self.link))


class FileBlock(NamedTuple):
    """A block of a file."""

    link: bytes
    """Its CID, as its parent writes it."""
    data: Bytes
    content: Bytes
    """The part of the file that is in this block itself."""
    start: int
    """Position of this part in the file."""


async def read_file(
    fetch: FetchBlock, file: Cid, start: int = 0, end: int | None = None
) -> AsyncIterator[Bytes]:
    """The content of a file, or these bytes of it, piece by piece. Raises as `walk_file`."""
    async for block in walk_file(fetch, file, start, end):
        last = None if end is None else max(0, end - block.start)
        if piece := block.content[max(0, start - block.start) : last]:
            yield piece


async def find_size(fetch: FetchBlock, file: Cid) -> int:
    """Size of a file in bytes. Only its first block is fetched. Raises as `walk_file`."""
    return size_in(file, await _fetch(fetch, file))


def size_in(file: Cid, block: Bytes) -> int:
    """Size of a file, as its first block says. Raises Invalid(`not_a_file`)."""
    content, children = _read_block(file, block)
    return len(content) + sum(child.size for child in children)


def is_plain_folder(cid: Cid, block: bytes) -> bool:
    """Whether this one block lists a whole folder. Raises Invalid(`not_a_file`)."""
    return cid[1] == DAG_PB and dict(_read_message(block)[0]).get(_TYPE) == _FOLDER_TYPE


async def walk_file(
    fetch: FetchBlock, file: Cid, start: int = 0, end: int | None = None
) -> AsyncIterator[FileBlock]:
    """The blocks of a file. Parents come first.

    start, end: only the blocks that are needed for these bytes.
    Raises Unavailable(`object_unavailable`), Invalid(`not_a_file`).
    """
    left, depth = [(FilePart(file, _UNKNOWN), 0)], 0
    while left:
        child, at = left.pop()
        block = await _fetch(fetch, child.cid)
        content, children = _read_block(child.cid, block)
        if child.size not in (_UNKNOWN, len(content) + sum(each.size for each in children)):
            raise Invalid("not_a_file", "a block has not the size that its parent says")
        depth = 0 if content else depth + 1
        if depth > DEPTH_MAX:
            raise Invalid("not_a_file", "the blocks of this file have no content")
        yield FileBlock(child.link, block, content, at)
        left += reversed(_choose(children, at + len(content), start, end))
        if len(left) > WAITING_MAX:
            raise Invalid("not_a_file", "the file has too many blocks side by side")


def _choose(
    children: list[FilePart], at: int, start: int, end: int | None
) -> list[tuple[FilePart, int]]:
    """The children with bytes from `start` to `end`, and where they begin. at: the first one."""
    chosen = []
    for child in children:
        # An empty block counts as one byte, because an archive needs it, too.
        if at + max(1, child.size) > start and (end is None or at < end):
            chosen.append((child, at))
        at += child.size
    return chosen


async def _fetch(fetch: FetchBlock, cid: Cid) -> Bytes:
    block = await fetch(cid)
    if block is None:
        raise Unavailable(
            "object_unavailable", f"nobody has the block {format_cid(cid)}", Trait.UNSERVED
        )
    return block


def _read_block(cid: Cid, block: Bytes) -> tuple[Bytes, list[FilePart]]:
    if cid[1] == DAG_CBOR:
        raise Invalid("not_a_file", "this is no public file: perhaps it is an encrypted object")
    return (block, []) if cid[1] == RAW else read_node(bytes(block))


def read_node(block: bytes) -> tuple[bytes, list[FilePart]]:
    """The content in a node of a file, and its children. Raises Invalid(`not_a_file`)."""
    data, links = _read_message(block)
    if dict(data).get(_TYPE) not in _FILE_TYPES:
        raise Invalid("not_a_file", "this is a folder or a link: name a file in it")
    content = _string(dict(data).get(_CONTENT, b""))
    sizes = [size for field, size in data if field == _SIZES and isinstance(size, int)]
    if len(sizes) != len(links) or len(content) + sum(sizes) > FILE_BYTES_MAX:
        raise Invalid("not_a_file", "the file does not say how large its blocks are")
    return content, [*map(FilePart, map(_check_link, links), sizes)]


def _read_message(block: bytes) -> tuple[list[tuple[int, int | bytes]], list[object]]:
    """The fields of UnixFS in a node, and what stands in the place of the CID in each link."""
    data, links, places = list[tuple[int, int | bytes]](), list[object](), iter(range(FIELDS_MAX))
    for number, value in _fields(block, places):
        if number == 1:
            data = [*_fields(_string(value), places)]
        elif number == 2:
            links.append(dict(_fields(_string(value), places)).get(1))
    return data, links


def _check_link(link: object) -> bytes:
    if isinstance(link, bytes) and is_cid(cid := version_1_of(link)) and cid[1] in (RAW, DAG_PB):
        return link
    raise Invalid("not_a_file", "the file has a block of an unknown kind")


def _string(value: int | bytes) -> bytes:
    if isinstance(value, int):
        raise _malformed()
    return value


def _fields(data: bytes, places: Iterator[int]) -> Iterator[tuple[int, int | bytes]]:
    """The fields of a protocol buffer. Each takes a place. Raises Invalid(`not_a_file`)."""
    at = 0
    while at < len(data):
        if next(places, None) is None:
            raise _malformed()
        key, at = _read_varint(data, at)
        value, at = _read_varint(data, at)
        if key & 7 == 0:
            yield key >> 3, value
        elif key & 7 == 2 and at + value <= len(data):
            yield key >> 3, data[at : at + value]
            at += value
        else:
            raise _malformed()


def _read_varint(data: bytes, at: int) -> tuple[int, int]:
    """The number, and where it ends."""
    read = read_varint(data[at : at + VARINT_BYTES_MAX])
    if read is None:
        raise _malformed()
    return read[0], at + read[1]


def _malformed() -> Invalid:
    return Invalid("not_a_file", "the CID does not name a file of IPFS")

"""Public files are read back, also those with nodes of the old kind, and hostile trees end."""

from collections.abc import AsyncIterator
from io import BytesIO
from itertools import count

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2p_aios.codec.cid import DAG_CBOR, DAG_PB, cid_of, digest_of
from p2p_aios.codec.varint import encode_varint
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.storage.objects import unixfs
from p2p_aios.storage.objects.car import read_blocks, write_car
from p2p_aios.storage.objects.unixfs import FIELDS_MAX, find_size, read_file, read_node
from p2p_aios.units import Cid

DATA = bytes(range(251)) * 5000


class Blocks(dict[Cid, bytes]):
    async def fetch(self, cid: Cid) -> bytes | None:
        return self.get(cid)

    def add(self, block: bytes) -> Cid:
        cid = cid_of(block, DAG_PB)
        self[cid] = block
        return cid

    async def read(self, file: Cid) -> bytes:
        return b"".join([bytes(piece) async for piece in read_file(self.fetch, file)])


def string(number: int, value: bytes) -> bytes:
    return bytes((number << 3 | 2, len(value))) + value


def node(*links: bytes, content: bytes = b"", kind: int = 2, size: int = 0) -> bytes:
    """size: of each child, as far as this node says."""
    data = bytes((8, kind)) + (string(2, content) if content else b"")
    sizes = (b"\x20" + encode_varint(size)) * len(links)
    return b"".join(string(2, string(1, link)) for link in links) + string(1, data + sizes)


async def pieces() -> AsyncIterator[bytes]:
    yield DATA


async def test_a_file_with_all_its_blocks() -> None:
    archive = BytesIO()
    file = await write_car(pieces(), archive)
    blocks = Blocks(read_blocks(archive))
    assert await blocks.read(file) == DATA
    del blocks[cid_of(DATA[: 1 << 18])]
    with pytest.raises(Unavailable, match="object_unavailable"):
        await blocks.read(file)


async def test_nodes_with_content_and_old_cids() -> None:
    """`ipfs add` still makes them by default."""
    blocks = Blocks()
    old = [b"\x12\x20" + digest_of(blocks.add(node(content=each))) for each in (b"one ", b"two")]
    with pytest.raises(Invalid, match="size"):
        await blocks.read(blocks.add(node(*old, size=4)))
    old[1] = b"\x12\x20" + digest_of(blocks.add(node(content=b"two!")))
    assert await blocks.read(blocks.add(node(*old, size=4))) == b"one two!"


async def test_only_the_blocks_of_a_part_are_fetched() -> None:
    archive = BytesIO()
    file = await write_car(pieces(), archive)
    blocks, fetched = Blocks(read_blocks(archive)), list[Cid]()

    async def fetch(cid: Cid) -> bytes | None:
        fetched.append(cid)
        return blocks.get(cid)

    assert await find_size(fetch, file) == len(DATA)
    for start, end, count_ in ((0, 1, 1), (1 << 18, 1 << 19, 1), ((1 << 18) - 1, 1 << 19, 2)):
        fetched.clear()
        part = [bytes(piece) async for piece in read_file(fetch, file, start, end)]
        assert b"".join(part) == DATA[start:end]
        assert len({*fetched} - {file}) == count_


async def test_a_file_is_never_larger_than_it_says() -> None:
    """With 60 small blocks, a file could once be endless, and fill the disk of its reader."""
    blocks = Blocks()
    last = blocks.add(node(content=b"x"))
    for _ in range(60):
        last = blocks.add(node(last, last, content=b"x", size=1))
    with pytest.raises(Invalid, match="size"):
        await blocks.read(last)


async def test_what_is_no_file_is_refused() -> None:
    blocks = Blocks()
    empty = blocks.add(node())
    for _ in range(40):
        empty = blocks.add(node(empty, empty))
    for block in (
        node(kind=1),
        node(cid_of(b"", DAG_CBOR)),
        node(b"\x00"),
        node(empty),
        b"\xff" * 20,
        string(1, b"\x08"),
        b"\x0a\x7f",
    ):
        with pytest.raises(Invalid, match="not_a_file"):
            await blocks.read(blocks.add(block))


@pytest.mark.parametrize("head", [b"", b"\x0a\x80\x80\x40"])
def test_a_block_with_a_million_fields_is_refused_soon(
    monkeypatch: pytest.MonkeyPatch, head: bytes
) -> None:
    """To read all of them takes seconds, in which the node answers nobody. head: inside of one."""
    reads, read = count(), unixfs._read_varint
    monkeypatch.setattr(unixfs, "_read_varint", lambda *at: (next(reads), read(*at))[1])
    with pytest.raises(Invalid, match="not_a_file"):
        read_node(head + b"\x18\x00" * (1 << 19))
    assert next(reads) <= 2 * FIELDS_MAX


async def test_a_deep_tree_does_not_fill_the_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each block names the next one often, and has some content."""
    monkeypatch.setattr(unixfs, "WAITING_MAX", 7)
    blocks, size = Blocks(), 1
    last = blocks.add(node(content=b"x"))
    for _ in range(4):
        last, size = blocks.add(node(*[last] * 3, content=b"x", size=size)), 3 * size + 1
    with pytest.raises(Invalid, match="side by side"):
        await blocks.read(last)


@given(st.binary())
def test_any_bytes_are_read_or_refused(block: bytes) -> None:
    try:
        _, children = read_node(block)
    except Invalid as fault:
        assert fault.code == "not_a_file"  # noqa: PT017
    else:
        assert all(len(child.cid) == 36 for child in children)

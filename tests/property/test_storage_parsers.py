"""Any bytes give our parsers of files a value or a named error, in bounded time and memory.

The inputs are random bytes and mutations of good ones, from fixed seeds. Time is counted in calls
of functions, so that a busy machine changes nothing.
"""

import random
import sys
import tracemalloc
from contextlib import contextmanager, suppress
from io import BytesIO
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
import trio
from libp2p.bitswap.pb.bitswap_pb2 import Message
from libp2p.utils import encode_varint_prefixed

from p2p_aios.codec import schema
from p2p_aios.codec.cid import DAG_PB, cid_of, format_cid, is_cid, parse_cid, version_0_of
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.network.bitswap import Bitswap, _Hope
from p2p_aios.rpc.transfer.negotiation import choose_type, read_archive_wish
from p2p_aios.sdk.storage.files import receive
from p2p_aios.storage.objects.attributes import Appendix, Attributes, Subfolder
from p2p_aios.storage.objects.car import encode_block, encode_header, read_blocks
from p2p_aios.storage.objects.decoding import ObjectDecoder, read_map
from p2p_aios.storage.objects.keys import encrypt
from p2p_aios.storage.objects.packing import PackedFolder
from p2p_aios.storage.objects.records import Manifest, PackedFile
from p2p_aios.storage.objects.transfer import StoredObject
from p2p_aios.storage.objects.unixfs import find_size, is_plain_folder
from p2p_aios.types.storage import FragmentMap
from p2p_aios.units import ZERO_HASH
from tests.codec.test_cid import OLD, OLD_BLOCK
from tests.storage.objects.test_unixfs import Blocks, node

CASES = 400
CALLS_MAX = 50_000
MEMORY_BYTES_MAX = 4 << 20
EDGES = (b"\x00", b"\xff" * 9 + b"\x01", b"\x80" * 11, b"\xff\xff\xff\x7f", b"\x1b" + b"\x7f" * 8)
"""Numbers of protocol buffers and CBOR that are too small, too large or too long."""
LEAF, INNER = b"leaf", node(cid_of(b"leaf"), cid_of(b"leaf"), content=b"own", size=4)
OLD_LINK = version_0_of(cid_of(OLD_BLOCK, DAG_PB))
ROOT = node(cid_of(INNER, DAG_PB), OLD_LINK, size=11)


def mutations(good, count=CASES):
    """The good bytes first."""
    yield good
    for seed in range(count):
        rng, data = random.Random(seed), bytearray(good)
        for _ in range(rng.choice((1, 1, 2, 5))):
            at, other = rng.randrange(len(data) + 1), rng.randrange(len(data) + 1)
            pieces = (rng.randbytes(1), rng.randbytes(1), b"", rng.choice(EDGES), data[other:][:40])
            data[at : at + rng.choice((0, 1, 1, 1, 8))] = rng.choice(pieces)
        yield rng.choice((*[bytes(data)] * 8, good[:at], rng.randbytes(seed)))


@contextmanager
def bounded(data, codes):
    """Adds the code of a refusal to `codes`, or "" if there is none."""
    calls, profile = 0, sys.getprofile()

    def count(*_):
        nonlocal calls
        calls += 1
        assert calls < CALLS_MAX, data

    tracemalloc.start()
    sys.setprofile(count)
    try:
        yield
        codes.add("")
    except (Invalid, Unavailable) as fault:
        codes.add(fault.code)
    finally:
        sys.setprofile(profile)
        peak = tracemalloc.get_traced_memory()[1]
        tracemalloc.stop()
    assert peak < MEMORY_BYTES_MAX, data


async def test_a_unixfs_file_has_the_size_that_it_says():
    blocks, codes = Blocks({cid_of(LEAF): LEAF}), set()
    for block in (INNER, OLD_BLOCK):
        blocks.add(block)
    for data in (*mutations(ROOT), *mutations(OLD_BLOCK)):
        file = blocks.add(data)
        with bounded(data, codes):
            if not is_plain_folder(file, data):
                assert len(await blocks.read(file)) == await find_size(blocks.fetch, file)
    assert codes == {"", "not_a_file", "object_unavailable"}


def test_an_archive_has_no_more_bytes_than_its_file():
    blocks = ((cid_of(ROOT, DAG_PB), ROOT), (OLD_LINK, OLD_BLOCK), (cid_of(b""), b""))
    good, codes = encode_header(blocks[0][0]) + b"".join(encode_block(*b) for b in blocks), set()
    assert [block for _, block in read_blocks(BytesIO(good))] == [ROOT, OLD_BLOCK, b""]
    for data in mutations(good):
        with bounded(data, codes):
            read = [*read_blocks(BytesIO(data))]
            assert all(is_cid(cid) for cid, _ in read)
            assert sum(len(block) for _, block in read) < len(data)
    assert codes == {"", "archive_malformed"}


async def test_bitswap_takes_no_block_but_the_wanted_one(autojump_clock):
    assert autojump_clock.autojump_threshold == 0
    wanted, message, codes, taken = cid_of(LEAF), Message(), set(), set()
    message.wantlist.entries.add(block=OLD_LINK, sendDontHave=True)
    message.payload.add(prefix=wanted[:4], data=LEAF)
    message.blockPresences.add(cid=cid_of(b""), type=Message.DontHave)

    async def refuse(*_):
        raise Unavailable("stream_refused", "no")

    tested = Bitswap(SimpleNamespace(serve=lambda *_: None, open_stream=refuse))
    tested.serve(SimpleNamespace(size=lambda _: None))
    async with trio.open_nursery() as tested._nursery:
        for data in mutations(encode_varint_prefixed(message.SerializeToString())):
            tested._hopes[b"peer", wanted] = hope = _Hope()
            arriving = BytesIO(data)

            async def read(arriving=arriving):
                return arriving.read(50)

            end = trio.lowlevel.checkpoint
            with bounded(data, codes):
                await tested._receive(
                    SimpleNamespace(peer=b"peer", read=read, close=end, reset=end)
                )
            taken.add(hope.data)
    assert taken == {None, LEAF}
    assert codes == {"", "frame_malformed", "frame_too_large"}


def test_cids_and_wishes_are_read_or_refused():
    codes = set()
    for data in (*mutations(OLD.encode(), 100), *mutations(format_cid(cid_of(b"")).encode(), 100)):
        with bounded(data, codes):
            assert is_cid(parse_cid(data.decode("latin-1")))
    for data in mutations(b"-12:345 application/vnd.ipld.car;dups=n;q=0.5,*/*", 200):
        part, _, accept = data.decode("latin-1").partition(" ")
        with bounded(data, codes):
            choose_type({}, accept)
            start, end = read_archive_wish({"entity-bytes": part}, accept).part_of(99)
            assert 0 <= start <= (99 if end is None else end)
    assert codes == {"", "cid_malformed", "query_malformed", "unknown_format"}


def object_of(manifest):
    """An object whose owner may have written anything into its only segment."""
    sealed = encrypt(ZERO_HASH, manifest)
    half = -(-len(sealed) // 2)
    last = {0: sealed[:half], 1: sealed[half:].ljust(half, b"\x00")}
    map_ = read_map(schema.encode(FragmentMap(((ZERO_HASH,) * 3,), 2, len(sealed))))
    return StoredObject(None, ObjectDecoder(map_, ZERO_HASH, last), ZERO_HASH)


async def test_a_folder_of_a_stranger_stays_in_its_place(tmp_path):
    mode, content, codes = Attributes(0o4777, 1), b"onetwo", set()
    appendix = Appendix(mode, (mode, mode), (Subfolder("a", mode), Subfolder("b/.x", mode)))
    files = (PackedFile("a/.a", 0, 3), PackedFile("a/..a/b", 3, 3))
    rest = content + schema.encode(appendix)
    good = schema.encode(Manifest("x", 6, ZERO_HASH, ZERO_HASH, files, (), rest))
    for number, data in enumerate(mutations(good, 300)):
        around = tmp_path / str(number)
        with suppress(Invalid):
            stored = object_of(data)
            around.mkdir()
            with bounded(data, codes):
                await receive(stored, cid_of(data), around / "out", Mock(), Mock(), is_own=False)
            assert all(path.name.startswith("out") for path in around.iterdir()), data
            written = [path.lstat() for path in around.rglob("*") if path.is_file()]
            assert sum(status.st_size for status in written) <= stored.manifest.size, data
            assert not any(status.st_mode & 0o7000 for status in written), data
    assert {"", "name_unsafe", "map_malformed"} <= codes
    assert all(path.name.isdecimal() for path in tmp_path.iterdir())


@pytest.mark.parametrize("seed", range(5))
async def test_any_folder_comes_back_as_it_was(tmp_path, seed):
    rng, folders = random.Random(seed), [tmp_path / "in"]
    folders[0].mkdir()
    for number in range(20):
        path = rng.choice(folders) / f"{rng.choice(['.', '..', ' ', 'ü', chr(10), '-'])}{number}"
        if number % 3:
            path.write_bytes(rng.randbytes(rng.choice((0, 1, 39, 40, 41))))
        else:
            path.mkdir()
            folders.append(path)
        path.chmod(0o700 | rng.randrange(0o100))
    packed = PackedFolder(folders[0], 10)
    content = b"".join(iter(lambda: packed.read(7), b""))
    rest = content + schema.encode(packed.appendix)
    manifest = Manifest("in", len(content), ZERO_HASH, ZERO_HASH, packed.files, (), rest)
    await receive(
        object_of(schema.encode(manifest)),
        cid_of(b""),
        tmp_path / "out",
        Mock(),
        pytest.fail,
        is_own=True,
    )
    assert describe(tmp_path / "out") == describe(folders[0])


def describe(root: Path):
    return {
        path.relative_to(root): (
            (path.stat().st_mode, path.stat().st_mtime_ns, path.is_file() and path.read_bytes())
        )
        for path in (root, *root.rglob("*"))
    }

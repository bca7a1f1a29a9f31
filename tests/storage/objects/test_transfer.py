"""Objects on a node: uploads and downloads that break off, losses, and what the node keeps."""

import math
import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from io import BytesIO

import pytest
import trio

from p2p_aios.codec.cid import fragment_cid, is_fragment
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.leaves import Bytes
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.sdk import Client
from p2p_aios.sdk.storage.node_store import NodeStore
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.storage.objects.decoding import read_label
from p2p_aios.storage.objects.encoding import EncodedObject, ObjectEncoder
from p2p_aios.storage.objects.erasure import ErasureCode
from p2p_aios.storage.objects.keys import OwnerKeys
from p2p_aios.storage.objects.transfer import StoredObject, fetch_map, open_object, put_object
from p2p_aios.storage.pins import KEEP
from p2p_aios.units import Cid, Height
from tests.rpc.serving import serving

OWNER = OwnerKeys(KeyPair.from_secret(b"\x01" * 32))
DATA = random.Random(1).randbytes((4 << 20) + 999)
"""Two full segments and a rest."""


class CountingStore(NodeStore):
    """Counts fragments, and loses the connection when `left` are gone."""

    def __init__(self, client: Client) -> None:
        super().__init__(client)
        self.sent = self.fetched = 0
        self.left = 10**9

    async def put(self, cid: Cid, data: Bytes) -> None:
        if is_fragment(cid):
            if self.left == 0:
                raise Unavailable("node_unreachable", "cut")
            self.left -= 1
        await super().put(cid, data)
        self.sent += is_fragment(cid)

    async def get_into(self, cid: Cid, room: memoryview) -> memoryview | None:
        self.fetched += is_fragment(cid)
        return await super().get_into(cid, room)


@asynccontextmanager
async def open_store() -> AsyncIterator[tuple[CountingStore, BlobStore]]:
    async with serving() as served, Client(served.url) as client:
        yield CountingStore(client), served.backend.blobs


async def put(store: NodeStore, data: bytes = DATA, name: str = "x") -> EncodedObject:
    return await put_object(store, ObjectEncoder(OWNER, ErasureCode(2, 4)), BytesIO(data), name)


async def find(store: NodeStore, cid: Cid) -> StoredObject:
    map_ = await fetch_map(store, cid)
    return await open_object(store, map_, read_label(OWNER, map_.label).key)


async def content(store: NodeStore, cid: Cid) -> bytes:
    file = BytesIO()
    await (await find(store, cid)).copy(file)
    return file.getvalue()


async def test_what_is_lost_or_damaged_is_replaced() -> None:
    async with open_store() as (store, blobs):
        ended = await put(store)
        first, second, _ = ended.map.rows
        blobs.remove(fragment_cid(first[0]))
        for root in (first[1], second[0]):
            path = blobs.lend(fragment_cid(root))
            assert path is not None
            damaged = bytearray(path.read_bytes())
            damaged[7] ^= 1
            path.write_bytes(damaged)
        assert await content(store, ended.cid) == DATA
        stored = await find(store, ended.cid)
        assert await stored.read(2 << 20, (2 << 20) + 9) == DATA[2 << 20 : (2 << 20) + 9]
        blobs.remove(fragment_cid(first[2]))
        with pytest.raises(Unavailable, match="object_unavailable"):
            await content(store, ended.cid)


async def test_a_provider_that_never_sends_delays_nobody(monkeypatch: pytest.MonkeyPatch) -> None:
    async with open_store() as (store, _):
        ended = await put(store)
        silent = {fragment_cid(row[0]) for row in ended.map.rows}
        get = store.get_into

        async def hang(cid: Cid, room: memoryview) -> memoryview | None:
            if cid in silent:
                await trio.sleep_forever()
            return await get(cid, room)

        monkeypatch.setattr(store, "get_into", hang)
        with trio.fail_after(60):
            assert await content(store, ended.cid) == DATA


async def test_an_upload_continues_where_it_broke_off() -> None:
    async with open_store() as (store, blobs):
        store.left = 6
        with pytest.raises(Unavailable, match="node_unreachable"):
            await put(store)
        (begun,) = await store.list_objects()
        assert blobs.collect(Height(KEEP)) == (), "nothing of it is deleted meanwhile"
        note = blobs.get(begun)
        assert note is not None
        assert read_label(OWNER, note).name == "x"
        store.left = 10**9
        ended = await put(store)
        assert store.sent <= 12, "no fragment was sent twice"
        assert await store.list_objects() == [ended.cid]
        assert await content(store, ended.cid) == DATA


@pytest.fixture
def _patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """No spare fragment is fetched, however slow the machine is."""
    monkeypatch.setattr("p2p_aios.storage.objects.transfer.SPARE_S", math.inf)


@pytest.mark.usefixtures("_patient")
async def test_a_download_continues_after_the_last_full_segment() -> None:
    async with open_store() as (store, _):
        stored = await find(store, (await put(store)).cid)
        file = BytesIO(DATA[: 3 << 20])
        store.fetched = 0
        await stored.copy(file)
        assert file.getvalue() == DATA
        assert store.fetched == 2
        file = BytesIO(bytes(3 << 20))
        with pytest.raises(Invalid, match="object_mismatch"):
            await stored.copy(file)
        assert file.getvalue() == b""


async def test_a_blob_must_fit_into_its_room() -> None:
    async with open_store() as (store, blobs):
        cid, room = blobs.put(b"abc"), memoryview(bytearray(4))
        assert await store.get_into(cid, room) == b"abc"
        with pytest.raises(Invalid, match="answer_too_large"):
            await store.get_into(cid, room[:2])


@pytest.mark.usefixtures("_patient")
async def test_small_files_of_one_segment_share_its_fragments() -> None:
    async with open_store() as (store, _):
        reader = (await find(store, (await put(store)).cid)).open_reader()
        store.fetched = 0
        for at in (0, 10, 20, 3 << 20):
            assert [bytes(each) async for each in reader.views(at, at + 9)] == [DATA[at : at + 9]]
        assert store.fetched == 2 * 2


async def test_what_another_object_needs_is_kept() -> None:
    async with open_store() as (store, blobs):
        ended, longer = await put(store), await put(store, DATA + b"more", "y")
        blobs.collect(Height(KEEP))
        assert await store.release(ended.cid)
        assert not await store.release(ended.cid)
        assert len(blobs.collect(Height(KEEP))) == 1 + 4, "its map and its last segment"
        assert await content(store, longer.cid) == DATA + b"more"
        await store.release(longer.cid)
        blobs.collect(Height(KEEP))
        assert len(blobs) == 0


async def test_an_object_that_is_not_complete_is_not_kept_silently() -> None:
    async with open_store() as (store, blobs):
        forgotten: list[Cid] = []
        send = store.put

        async def lose(cid: Cid, data: Bytes) -> None:
            await send(cid, data)
            if is_fragment(cid) and not forgotten:
                forgotten.append(cid)
                blobs.remove(cid)

        store.put = lose  # type: ignore[method-assign]
        with pytest.raises(Unavailable, match="object_incomplete"):
            await put(store)
        ended = await put(store)
        assert await content(store, ended.cid) == DATA

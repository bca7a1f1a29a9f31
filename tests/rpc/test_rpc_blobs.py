"""Blobs over HTTP: parts, sizes, expected CIDs, and places for those that come from peers."""

import hashlib
from collections.abc import AsyncIterator
from io import BytesIO
from pathlib import Path
from typing import Any, BinaryIO

import httpcore2
import httpx
import pytest
import trio

from p2p_aios.codec.cid import DAG_CBOR, DAG_PB, cid_of, format_cid, fragment_cid
from p2p_aios.crypto.leaves import leaf_root
from p2p_aios.errors import Invalid
from p2p_aios.rpc.chain.fetches import BURST_BYTES, CLIENT_PULLS_MAX
from p2p_aios.rpc.config import RpcConfig, RpcLimits
from p2p_aios.rpc.methods.blob import SMALL_BLOB_BYTES_MAX
from p2p_aios.rpc.transfer.blobs import BLOCK_BYTES_MAX as BLOCK
from p2p_aios.rpc.transfer.blobs import read_range
from p2p_aios.sdk import Client
from p2p_aios.sdk.transport import Transport
from p2p_aios.storage.objects.car import read_blocks, write_car
from p2p_aios.types.request import BLOB_BYTES_MAX
from p2p_aios.units import Cid
from tests.rpc.serving import Served, serving
from tests.storage.objects.test_unixfs import node

DATA = hashlib.shake_128(b"").digest(10240)
PATH = f"/blob/{format_cid(cid_of(DATA))}"


@pytest.mark.parametrize(
    ("header", "part"),
    [
        ("bytes=0-0", DATA[:1]),
        ("bytes=100-355", DATA[100:356]),
        ("bytes=10000-", DATA[10000:]),
        ("bytes=-7", DATA[-7:]),
        ("bytes=-99999", DATA),
        ("Bytes=5-99999", DATA[5:]),
    ],
)
async def test_a_part_of_a_blob(header: str, part: bytes) -> None:
    async with serving() as served:
        served.backend.blobs.put(DATA)
        answer = await served.http.get(PATH, headers={"range": header})
        assert (answer.status_code, answer.content) == (206, part)
        start = DATA.index(part)
        told = f"bytes {start}-{start + len(part) - 1}/{len(DATA)}"
        assert answer.headers["content-range"] == told


@pytest.mark.parametrize("header", [None, "bytes=-", "bytes=1-2,4-5", "lines=1-2", "bytes=9-3"])
def test_other_ranges_are_ignored(header: str | None) -> None:
    assert read_range(header, 100) is None


async def test_sizes_and_parts_that_do_not_exist() -> None:
    async with serving() as served:
        served.backend.blobs.put(DATA)
        head = await served.http.head(PATH)
        assert (head.status_code, head.headers["content-length"]) == (200, str(len(DATA)))
        beyond = await served.http.get(PATH, headers={"range": f"bytes={len(DATA)}-"})
        assert (beyond.status_code, beyond.json()["error"]["data"]["code"]) == (416, "range_wrong")
        async with Client(served.url) as client:
            assert await client.blobs.size(cid_of(DATA)) == len(DATA)
            assert await client.blobs.size(cid_of(b"absent")) is None


async def test_a_blob_is_stored_only_under_its_own_cid() -> None:
    async with serving() as served:
        named = (cid_of(DATA), cid_of(DATA, DAG_CBOR), fragment_cid(leaf_root(DATA)))
        for cid in named:
            stored = await served.http.put(f"/blob/{format_cid(cid)}", content=DATA)
            assert stored.json() == {"cid": format_cid(cid), "bytes": len(DATA)}
            wrong = await served.http.put(f"/blob/{format_cid(cid)}", content=DATA + b"x")
            assert wrong.json()["error"]["data"]["code"] == "blob_mismatch"
            assert served.backend.blobs.get(cid) == DATA
        assert len(served.backend.blobs) == len(named)


async def test_a_file_that_was_cut_off_is_continued(monkeypatch: pytest.MonkeyPatch) -> None:
    asked: list[bytes | None] = []
    request = httpcore2.AsyncConnectionPool.stream

    def spy(self: Any, verb: str, path: str, **options: Any) -> Any:
        if verb == "GET":
            asked.append(dict(options["headers"]).get(b"range"))
        return request(self, verb, path, **options)

    copy, cuts = Transport.copy_blob, [1000]

    async def cut(self: Transport, cid: str, file: BinaryIO) -> None:
        await copy(self, cid, file)
        if cuts:
            file.truncate(cuts.pop())
            raise httpcore2.ReadError("cut")

    monkeypatch.setattr(httpcore2.AsyncConnectionPool, "stream", spy)
    monkeypatch.setattr(Transport, "copy_blob", cut)
    async with serving() as served, Client(served.url) as client:
        file = BytesIO(DATA)
        cid = await client.blobs.put_file(file)
        assert cid == cid_of(DATA)
        back = BytesIO()
        with pytest.raises(httpcore2.ReadError):
            await client.blobs.get_into(cid, back)
        assert await client.blobs.get_into(cid, back) == len(DATA)
        assert back.getvalue() == DATA
        assert asked == [None, b"bytes=999-"]
        damaged = BytesIO(b"evil")
        with pytest.raises(Invalid, match="blob_mismatch"):
            await client.blobs.get_into(cid, damaged)
        assert damaged.getvalue() == b""


async def test_an_archive_without_all_blocks_is_cut_off() -> None:
    async def pieces() -> AsyncIterator[bytes]:
        yield DATA * 60

    archive = BytesIO()
    file = await write_car(pieces(), archive)
    path = f"/ipfs/{format_cid(file)}?format=car"
    async with serving() as served:
        blobs = served.backend.blobs
        assert (await served.http.get(path)).json()["error"]["data"]["code"] == "blob_unavailable"
        for cid, block in read_blocks(archive):
            blobs.put(block, expected=cid)
        received = await served.http.get(path)
        assert received.headers["content-type"].startswith("application/vnd.ipld.car")
        assert sorted(read_blocks(BytesIO(received.content))) == sorted(read_blocks(archive))
        *_, (last, _) = read_blocks(BytesIO(received.content))
        blobs.remove(last)
        with pytest.raises(httpx.RemoteProtocolError):
            await served.http.get(path)
        assert (await served.http.get(path.replace("car", "raw"))).status_code == 200


async def test_each_block_of_an_archive_has_a_price() -> None:
    """One request could otherwise keep a node busy for hours, with a tree of tiny blocks."""
    limits = RpcLimits(limits_loopback=True, calls_burst=50, calls_per_s=1)
    async with serving(RpcConfig(port=0, limits=limits)) as served:
        blobs = served.backend.blobs
        tree = node(*[blobs.put(b"tiny")] * 40, size=4)
        file = format_cid(blobs.put(tree, codec=DAG_PB))
        assert (await served.http.get(f"/ipfs/{file}?format=car")).status_code == 200
        answers = [await served.http.get(f"/blob/{file}") for _ in range(45)]
        assert answers[-1].json()["error"]["data"]["code"] == "rate_limited"


async def test_a_blob_that_no_peer_sends_ends_the_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    """A request of an IPFS program once hung for minutes, because its time limit had no effect."""
    monkeypatch.setattr("p2p_aios.rpc.transfer.blobs.BLOB_S_MAX", 0.1)
    async with serving() as served:
        looks = 0

        async def lend_blob(_: Cid, _fetched: int) -> None:
            nonlocal looks
            looks += 1
            await trio.sleep_forever()

        monkeypatch.setattr(served.backend._node, "lend_blob", lend_blob)
        absent = format_cid(cid_of(b"absent"))
        for path in (f"/blob/{absent}", f"/ipfs/{absent}?format=raw"):
            answer = await served.http.get(path)
            assert answer.json()["error"]["data"]["code"] == "deadline_exceeded"
        assert looks == 2


WAYS = {
    ("HEAD", "/blob/{}"): BLOCK,
    ("GET", "/blob/{}"): BLOB_BYTES_MAX,
    ("GET", "/ipfs/{}?format=raw"): BLOCK,
    ("HEAD", "/ipfs/{}?format=raw"): BLOCK,
    ("GET", "/ipfs/{}?format=car"): BLOCK,
    ("blob.get", "{}"): SMALL_BLOB_BYTES_MAX,
}
"""All ways to ask for a blob, and how much of it the node may fetch for them."""


async def ask_in_every_way(served: Served) -> list[str]:
    """Ask for a blob that is not there. Returns the codes of the errors."""
    absent, codes = format_cid(cid_of(b"absent")), []
    for verb, path in WAYS:
        if "." in verb:
            codes.append((await served.refusal(verb, [path.format(absent)]))[1])
        else:
            answer = await served.http.request(verb, path.format(absent))
            codes.append(answer.json()["error"]["data"]["code"] if verb == "GET" else "")
            assert answer.status_code == 404
    return codes


@pytest.mark.parametrize("is_stranger", [True, False])
async def test_a_cheap_call_makes_the_node_fetch_little(
    monkeypatch: pytest.MonkeyPatch, is_stranger: bool
) -> None:
    """Strangers must not make it fetch 64 MiB with a request for the size, or for one byte."""
    limits = RpcLimits(limits_loopback=is_stranger)
    async with serving(RpcConfig(port=0, limits=limits)) as served:
        fetched: list[int] = []

        async def lend_blob(_: Cid, fetched_bytes_max: int) -> None:
            fetched.append(fetched_bytes_max)

        monkeypatch.setattr(served.backend._node, "lend_blob", lend_blob)
        assert {*await ask_in_every_way(served)} <= {"", "blob_unavailable"}
        assert fetched == ([0] * len(WAYS) if is_stranger else [*WAYS.values()])


async def test_clients_without_the_token_share_the_bytes_that_are_fetched(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    limits = RpcLimits(limits_loopback=True, fetched_bytes_per_s=1000)
    config = RpcConfig(port=0, limits=limits, token="a long random text")
    async with serving(config) as served:
        large = served.backend.uploads / "large"
        with large.open("wb") as file:
            file.truncate(BURST_BYTES)

        async def lend_blob(_: Cid, fetched_bytes_max: int) -> Path | None:
            return large if fetched_bytes_max else None

        monkeypatch.setattr(served.backend._node, "lend_blob", lend_blob)
        monkeypatch.setattr(served.backend, "_open", lambda path: path.open("rb"))
        path = f"/blob/{format_cid(cid_of(b'large'))}"
        byte = {"range": "bytes=0-0"}
        assert (await served.http.get(path, headers=byte)).status_code == 206
        refused = await served.http.get(path, headers=byte)
        assert refused.json()["error"]["data"]["code"] == "rate_limited"
        own = byte | {"authorization": f"Bearer {config.token}"}
        assert (await served.http.get(path, headers=own)).status_code == 206


@pytest.mark.parametrize("way", ["HEAD", "GET", "blob.get"])
async def test_a_copy_has_its_price_also_if_little_is_sent(
    monkeypatch: pytest.MonkeyPatch, way: str
) -> None:
    """A provider copies what it stores for others. Strangers must not get this for free."""
    limits = RpcLimits(limits_loopback=True, calls_per_s=1, calls_burst=20)
    async with serving(RpcConfig(port=0, limits=limits)) as served:
        column = served.backend.uploads / "column"
        column.write_bytes(bytes(1 << 20))

        async def lend_blob(_: Cid, __: int) -> Path:
            return column

        monkeypatch.setattr(served.backend._node, "lend_blob", lend_blob)
        monkeypatch.setattr(served.backend, "_open", lambda path: path.open("rb"))
        cid = format_cid(cid_of(b"column"))
        if way == "blob.get":
            assert (await served.refusal(way, [cid]))[1] == "blob_too_large"
        else:
            byte = {"range": "bytes=0-0"}
            assert (await served.http.request(way, f"/blob/{cid}", headers=byte)).is_success
        refused = await served.http.get(f"/blob/{cid}")
        assert refused.json()["error"]["data"]["code"] == "rate_limited"


async def test_one_address_cannot_take_all_places_for_blobs_of_peers() -> None:
    """Neither over HTTP nor by calls. Blobs that the node has need no place."""
    limits = RpcLimits(limits_loopback=True, calls_burst=10**6, fetched_bytes_per_s=1 << 30)
    async with serving(RpcConfig(port=0, limits=limits)) as served, trio.open_nursery() as nursery:
        served.backend.blobs.put(DATA)
        find, waiting = served.backend.open_blob, 0

        async def open_blob(cid: Cid, fetched_bytes_max: int = 0) -> BinaryIO | None:
            nonlocal waiting
            if not fetched_bytes_max:
                return await find(cid)
            waiting += 1
            await trio.sleep_forever()
            raise AssertionError

        served.backend.open_blob = open_blob  # type: ignore[method-assign]
        absent = format_cid(cid_of(b"absent"))
        for number in range(CLIENT_PULLS_MAX):
            by_call = number % 2
            nursery.start_soon(
                served.call if by_call else served.http.get,
                "blob.get" if by_call else f"/blob/{absent}",
                *([[absent]] if by_call else []),
            )
        with trio.fail_after(5):
            while waiting < CLIENT_PULLS_MAX:
                await trio.sleep(0.01)
        assert (await served.http.get(f"/blob/{absent}")).status_code == 503
        assert await served.refusal("blob.get", [absent]) == (-32001, "overloaded")
        assert (await served.http.get(PATH)).content == DATA
        async with await trio.open_tcp_stream(
            "127.0.0.1", served.port, local_address="127.0.0.9"
        ) as stranger:
            request = f"GET /blob/{absent} HTTP/1.1\r\nHost: 127.0.0.1:{served.port}\r\n\r\n"
            await stranger.send_all(request.encode())
            with trio.fail_after(5):
                while waiting < CLIENT_PULLS_MAX + 1:
                    await trio.sleep(0.01)
        nursery.cancel_scope.cancel()

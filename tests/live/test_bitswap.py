"""IPFS programs and this node fetch blocks from each other, and hostile ones cannot harm it.

The tests with Helia need Node.js 26 or newer, and a folder that `AIOS_HELIA` names:

    npm install --legacy-peer-deps --prefix $AIOS_HELIA helia @helia/unixfs
"""

import os
import shutil
import subprocess
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from io import BytesIO
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio
from hypothesis import given, settings
from hypothesis import strategies as st
from libp2p.bitswap.pb.bitswap_pb2 import Message

from p2p_aios.codec.cid import DAG_CBOR, cid_of, format_cid, fragment_cid, matches, parse_cid
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.network import bitswap
from p2p_aios.network.bitswap import BLOCK_BYTES_MAX, PROTOCOL, WANTS_MAX, Bitswap
from p2p_aios.network.node import Network, open_network
from p2p_aios.node.peers.ipfs import fetch_block
from p2p_aios.sdk import Client
from p2p_aios.storage.objects.car import read_blocks, write_car
from p2p_aios.storage.objects.unixfs import read_file
from p2p_aios.units import Cid, Hash
from tests.live.node_cluster import open_cluster

HELIA = os.environ.get("AIOS_HELIA", "")
"""Folder in which `npm install` has put Helia, and perhaps a `bin/node`."""
DATA = os.urandom(700_000)


class Blocks(dict[Cid, bytes]):
    """Implements `BlockSource`."""

    def size(self, cid: Cid) -> int | None:
        return len(self[cid]) if cid in self else None

    async def read(self, cid: Cid) -> bytes | None:
        return self.get(cid)


@asynccontextmanager
async def connected(loopback, blocks: Blocks) -> AsyncIterator[tuple[Network, Network]]:
    """A node with blocks, and another one."""
    async with (
        open_network(loopback.config(0)) as holder,
        open_network(loopback.config(1, *holder.addresses)) as other,
    ):
        holder.bitswap.serve(blocks)
        with trio.fail_after(20):
            await holder.host.wait_connected(other.peer)
            await other.host.wait_connected(holder.peer)
        yield holder, other


async def test_blocks_are_fetched_one_by_one(loopback) -> None:
    blocks = Blocks({cid_of(data, DAG_CBOR): data for data in (b"small", DATA)})
    large = bytes(BLOCK_BYTES_MAX + 1)
    blocks[cid_of(large)] = large
    async with connected(loopback, blocks) as (holder, other):
        for cid in (cid_of(b"small", DAG_CBOR), cid_of(DATA, DAG_CBOR)):
            assert await other.bitswap.fetch(holder.peer, cid, 20) == blocks[cid]
        for cid in (cid_of(b"small"), cid_of(large), fragment_cid(Hash(bytes(32)))):
            with pytest.raises(Unavailable, match="blob_absent"):
                await other.bitswap.fetch(holder.peer, cid, 20)
        assert holder.bitswap.blocks_sent == 2
        await loopback.until(lambda: not holder.bitswap._wants)


async def test_a_block_that_nobody_asked_for_is_dropped(loopback, monkeypatch) -> None:
    """Also if it comes together with one that was asked for."""
    blocks, wanted = Blocks({cid_of(b"wanted"): b"wanted"}), cid_of(b"wanted")
    answer = bitswap._answer

    async def answer_more(*arguments: Any) -> Any:
        message = await answer(*arguments)
        message.payload.insert(0, Message.Block(prefix=wanted[:4], data=b"evil"))
        return message

    monkeypatch.setattr(bitswap, "_answer", answer_more)
    async with connected(loopback, blocks) as (holder, other):
        assert await other.bitswap.fetch(holder.peer, wanted, 20) == b"wanted"
        assert not other.bitswap._hopes


@pytest.mark.parametrize(
    "garbage", [b"\xff" * 20, b"\xff\xff\xff\x7f" + bytes(100)], ids=["garbage", "endless"]
)
async def test_garbage_and_endless_messages_end_the_stream(loopback, garbage: bytes) -> None:
    async with connected(loopback, Blocks()) as (holder, other):
        stream = await other.host.open_stream(holder.peer, PROTOCOL)
        await stream.write(garbage)
        with trio.fail_after(10):
            while await stream.read():
                pass
        assert holder.host.is_banned(other.peer)


Entry = Message.Wantlist.Entry
ENTRIES = st.builds(
    Entry,
    block=st.binary(max_size=200),
    cancel=st.booleans(),
    wantType=st.sampled_from([0, 1]),
    sendDontHave=st.booleans(),
)
MESSAGES = st.builds(
    Message,
    wantlist=st.builds(Message.Wantlist, entries=st.lists(ENTRIES), full=st.booleans()),
    payload=st.lists(st.builds(Message.Block, prefix=st.binary(max_size=9), data=st.binary())),
    blockPresences=st.lists(st.builds(Message.BlockPresence, cid=st.binary())),
)


@settings(max_examples=40, deadline=None)
@given(frames=st.lists(st.binary() | MESSAGES.map(Message.SerializeToString), max_size=5))
def test_no_message_raises_anything_else_than_our_errors(frames: list[bytes]) -> None:
    async def handle() -> None:
        host: Any = SimpleNamespace(serve=lambda *_: None, open_stream=refuse)
        tested = Bitswap(host)
        tested.serve(Blocks())
        async with trio.open_nursery() as nursery:
            nursery.start_soon(tested.run)
            await trio.lowlevel.checkpoint()
            for frame in frames:
                try:
                    await tested._handle(b"peer", frame)
                except Invalid, Unavailable:
                    continue
                assert len(tested._wants.get(b"peer", ())) <= WANTS_MAX
            nursery.cancel_scope.cancel()

    trio.run(handle)


async def test_programs_that_want_what_nobody_has_get_no_answer() -> None:
    """They tell their whole list to everybody, again and again."""
    opened: list[bytes] = []

    async def open_stream(peer: bytes, _: str) -> None:
        opened.append(peer)
        raise Unavailable("stream_refused", "no")

    host: Any = SimpleNamespace(serve=lambda *_: None, open_stream=open_stream)
    tested, wanted = Bitswap(host), Message()
    tested.serve(Blocks())
    wanted.wantlist.entries.add(block=cid_of(b"absent"))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(tested.run)
        await trio.lowlevel.checkpoint()
        await tested._handle(b"peer", wanted.SerializeToString())
        assert tested._wants
        while tested._wants:
            await trio.sleep(0)
        assert opened == []
        wanted.wantlist.entries[0].sendDontHave = True
        await tested._handle(b"peer", wanted.SerializeToString())
        while tested._wants:
            await trio.sleep(0)
        assert opened == [b"peer"]
        nursery.cancel_scope.cancel()


async def refuse(*_: object) -> None:
    raise Unavailable("stream_refused", "no")


async def pieces() -> AsyncIterator[bytes]:
    yield DATA


@contextmanager
def helia(folder: Path, *arguments: str, **options: Any) -> Iterator[subprocess.Popen[bytes]]:
    """Run `helia_peer.mjs` beside the packages that it needs."""
    packages = Path(HELIA) / "node_modules"
    node = shutil.which("node")
    if not HELIA or not (packages / "helia").is_dir():
        pytest.skip("AIOS_HELIA names no folder with Helia")
    if node is None or subprocess.check_output([node, "--version"]) < b"v26":
        pytest.skip("there is no Node.js 26")
    folder.mkdir(exist_ok=True)
    program = folder / "peer.mjs"
    shutil.copy(Path(__file__).with_name("helia_peer.mjs"), program)
    (folder / "node_modules").symlink_to(packages)
    with subprocess.Popen([node, program, *arguments], **options) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.mark.slow
async def test_helia_fetches_a_file_from_a_node(tmp_path: Path) -> None:
    archive = BytesIO()
    cid = await write_car(pieces(), archive)
    async with open_cluster(tmp_path / "nodes", 1) as cluster:
        node = (await cluster.start_observer()).parts
        for name, block in read_blocks(archive):
            node.blobs.store.put(block, expected=name)
        command = ("get", node.network.addresses[0], format_cid(cid))
        with helia(tmp_path, *command, stdout=subprocess.PIPE) as program:
            fetched, _ = await trio.to_thread.run_sync(program.communicate)
        assert fetched == DATA


@pytest.mark.slow
async def test_strangers_find_a_file_in_the_dht(loopback, tmp_path: Path) -> None:
    """They know only a server of the DHT: once a node of AIOS, once a Helia node."""
    archive = BytesIO()
    cid = await write_car(pieces(), archive)
    with helia(tmp_path / "guide", "guide", stdout=subprocess.PIPE) as guide:
        assert guide.stdout is not None
        address = (await trio.to_thread.run_sync(guide.stdout.readline)).decode().strip()
        async with (
            open_network(loopback.config(0, address)) as holder,
            open_network(loopback.config(1, address)) as reader,
        ):
            holder.bitswap.serve(Blocks(read_blocks(archive)))
            for node in (holder, reader):
                await loopback.until(lambda node=node: node.records.is_reachable)
            assert await holder.records.provide(cid) == 1
            block = await fetch_block(reader, cid)
            assert block is not None
            assert matches(cid, block)
            command = ("get", address, format_cid(cid))
            with helia(tmp_path / "client", *command, stdout=subprocess.PIPE) as program:
                fetched, _ = await trio.to_thread.run_sync(program.communicate)
            assert fetched == DATA


@pytest.mark.slow
async def test_a_client_of_a_node_reads_a_file_that_only_helia_has(tmp_path: Path) -> None:
    source = tmp_path / "source"
    source.write_bytes(DATA)
    async with open_cluster(tmp_path / "nodes", 1) as cluster:
        node = await cluster.start_observer()
        command = ("serve", node.parts.network.addresses[0])
        with (
            source.open("rb") as given,
            helia(tmp_path, *command, stdin=given, stdout=subprocess.PIPE) as program,
        ):
            assert program.stdout is not None
            line = await trio.to_thread.run_sync(program.stdout.readline)
            cid = parse_cid(line.decode().strip())
            async with Client(node.serving.url) as client:
                with trio.fail_after(60):
                    while await client.blobs.find(cid) is None:
                        await trio.sleep(0.1)
                    found = [piece async for piece in read_file(client.blobs.find, cid)]
        assert b"".join(found) == DATA

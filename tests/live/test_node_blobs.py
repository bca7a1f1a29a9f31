"""Blobs from peers: pulled whole, checked, kept if there is room, and never from a liar twice."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from itertools import permutations
from pathlib import Path

import pytest
import trio
import trio.testing

from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.network.config import NetworkConfig
from p2p_aios.network.identity import parse_address
from p2p_aios.network.node import Network, open_network
from p2p_aios.node.peers import pulling
from p2p_aios.node.peers.answering import Answering
from p2p_aios.node.peers.blobs import JOBS_QUARTERS, ROUNDS_QUARTERS, BlobService
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.storage.retention import ArchivedTask
from p2p_aios.types.request import BlobChunk, GetBlob, decode_request, encode_response
from p2p_aios.types.retention import BlobRole
from p2p_aios.units import Height, Millis
from tests.node.founders import Founders

FOUNDERS = Founders()
DATA = bytes(range(256)) * 9000
"""Three chunks."""
QUOTA = 8 << 20


@dataclass
class Scene:
    blobs: BlobService
    store: BlobStore
    """Ours."""
    theirs: BlobStore
    own: Network
    peer: Network

    def is_banned(self) -> bool:
        return self.own.host.is_banned(self.peer.peer)


@asynccontextmanager
async def open_scene(folder: Path) -> AsyncIterator[Scene]:
    store, theirs = BlobStore(folder / "ours", QUOTA), BlobStore(folder / "theirs")
    chain_id = FOUNDERS.chain_id
    async with (
        FOUNDERS.open_chain(folder / "chain") as chain,
        open_network(NetworkConfig(b"\x09" * 32, chain_id)) as own,
        open_network(NetworkConfig(b"\x08" * 32, chain_id, peers=own.addresses[:1])) as peer,
    ):
        peer.requests.serve(Answering(chain, theirs).answer)
        with trio.fail_after(20):
            await own.host.wait_connected(peer.peer)
        yield Scene(BlobService(chain, store, own), store, theirs, own, peer)
    store.close()
    theirs.close()


async def test_what_a_peer_holds_is_pulled_once_and_pinned(tmp_path: Path) -> None:
    async with open_scene(tmp_path) as scene:
        cid = scene.theirs.put(DATA)
        found: list[bytes] = []

        async def fetch() -> None:
            found.append(await scene.blobs.fetch(cid))

        async with trio.open_nursery() as nursery:
            for _ in range(4):
                nursery.start_soon(fetch)
        assert found == [DATA] * 4
        assert scene.store.get(cid) == DATA
        assert scene.store.pinned_until(cid) == Height(FOUNDERS.params.challenge_blocks)
        assert len(scene.blobs._fetching) == 0, "nothing is remembered of fetches that are over"


@pytest.mark.parametrize(("quarters", "kept"), [(JOBS_QUARTERS, 1), (ROUNDS_QUARTERS, 2)])
async def test_what_strangers_ordered_leaves_room_for_our_own(
    tmp_path: Path, quarters: int, kept: int
) -> None:
    """It can still be used; but what our contributors reveal must find a place."""
    async with open_scene(tmp_path) as scene:
        for letter in b"abcd":
            cid = scene.theirs.put(bytes([letter]) * (QUOTA // 4 + 1))
            assert len(await scene.blobs.fetch(cid, quarters=quarters)) == QUOTA // 4 + 1
        assert len(scene.store) == kept
        assert scene.store.has(await scene.blobs.put(bytes(QUOTA // 4 - 9)))


async def test_archived_blobs_leave_room_for_duties_but_not_for_clients(tmp_path: Path) -> None:
    async with open_scene(tmp_path) as scene:
        old = {scene.store.put(bytes([n]) * (QUOTA // 4), until=Height(1)) for n in range(4)}
        scene.store.archive(ArchivedTask(b"task", 1, True, Millis(0)), {BlobRole.ROUND: old})
        scene.store.collect(Height(2))
        cid = scene.theirs.put(b"new")
        assert await scene.blobs.lend(cid) is not None
        assert set(scene.store) == old
        await scene.blobs.hold(cid)
        assert set(scene.store) - old == {cid}
        assert len(scene.store) == 4


async def test_a_model_that_was_settled_without_us_is_fetched(tmp_path: Path) -> None:
    async with open_scene(tmp_path) as scene:
        model = scene.theirs.put(DATA)
        scene.blobs.archivist.missing_models.append((model, 1))
        await scene.blobs.fetch_models()
        assert not scene.blobs.store.has(model), "it is larger than its limit"
        scene.blobs.archivist.missing_models += ((cid_of(b"nowhere"), None), (model, None))
        await scene.blobs.fetch_models()
        assert list(scene.store) == [model]


async def test_what_nobody_holds_is_absent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with open_scene(tmp_path) as scene:
        with monkeypatch.context() as patch, trio.fail_after(60):
            patch.setattr(pulling, "PAUSE_S", 1000)  # Clients do not wait for a second round.
            assert await scene.blobs.lend(cid_of(b"nowhere")) is None
        with pytest.raises(Unavailable, match="blob_absent"):
            await scene.blobs.fetch(cid_of(b"nowhere"))


async def test_one_that_comes_late_is_waited_for(tmp_path: Path) -> None:
    async with open_scene(tmp_path) as scene, trio.open_nursery() as nursery:

        async def put_late() -> None:
            await trio.sleep(0.5)
            scene.theirs.put(DATA)

        nursery.start_soon(put_late)
        assert await scene.blobs.fetch(cid_of(DATA)) == DATA


async def test_the_node_connects_to_a_provider_for_a_blob(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The chain knows its address. Others are not asked."""
    async with (
        open_scene(tmp_path) as scene,
        open_network(NetworkConfig(b"\x07" * 32, FOUNDERS.chain_id)) as provider,
    ):
        asked: list[bytes] = []

        async def note(peer: bytes, _payload: bytes) -> bytes:
            asked.append(peer)
            raise Unavailable("blob_absent", "no")

        scene.peer.requests.serve(note)
        provider.requests.serve(Answering(scene.blobs._chain, scene.theirs).answer)
        cid, address = scene.theirs.put(DATA), parse_address(provider.addresses[0])
        monkeypatch.setattr(scene.blobs._holders, "find", lambda *_: {address.peer: {address}})
        assert await scene.blobs.fetch(cid) == DATA
        assert asked == []


async def test_larger_than_wanted_is_not_pulled(tmp_path: Path) -> None:
    async with open_scene(tmp_path) as scene:
        cid = scene.theirs.put(DATA)
        with pytest.raises(Unavailable, match="blob_absent"):
            await scene.blobs.fetch(cid, len(DATA) - 1)
        assert not scene.is_banned()
        assert await scene.blobs.fetch(cid, len(DATA)) == DATA
        with pytest.raises(Unavailable, match="blob_too_large"):
            await scene.blobs.fetch(cid, len(DATA) - 1)


async def test_only_a_blob_of_the_wanted_size_is_fetched_for_a_client(tmp_path: Path) -> None:
    async with open_scene(tmp_path) as scene:
        asked, answer = list[bytes](), Answering(scene.blobs._chain, scene.theirs).answer

        async def note(peer: bytes, payload: bytes) -> bytes:
            asked.append(payload)
            return await answer(peer, payload)

        scene.peer.requests.serve(note)
        cid = scene.theirs.put(DATA)
        assert await scene.blobs.lend(cid, 0) is None
        assert asked == []
        assert await scene.blobs.lend(cid, len(DATA) - 1) is None
        assert len(asked) <= 1, "at most one chunk was sent"
        assert await scene.blobs.lend(cid, len(DATA)) is not None


async def test_a_full_store_keeps_nothing_but_serves(tmp_path: Path) -> None:
    async with open_scene(tmp_path) as scene:
        scene.store.put(bytes(QUOTA - 100))
        cid = scene.theirs.put(DATA)
        assert await scene.blobs.fetch(cid) == DATA
        assert not scene.store.has(cid)


async def test_who_stalls_costs_one_wait_and_is_then_asked_last(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each chunk in time, the whole never: a round's window would pass."""
    monkeypatch.setattr(pulling, "CHUNK_S_MAX", 2.0)
    monkeypatch.setattr(pulling, "BYTES_PER_S_MIN", 100 << 20)
    asked: list[bytes] = []
    async with open_scene(tmp_path) as scene:
        cids = [scene.theirs.put(DATA + bytes([n])) for n in range(2)]
        answer = Answering(scene.blobs._chain, scene.theirs).answer

        async def answer_slowly(peer: bytes, payload: bytes) -> bytes:
            asked.append(payload)
            await trio.sleep(1.2)
            return await answer(peer, payload)

        async with open_network(
            NetworkConfig(b"\x07" * 32, FOUNDERS.chain_id, peers=scene.own.addresses[:1])
        ) as staller:
            staller.requests.serve(answer_slowly)
            with trio.fail_after(20):
                await scene.own.host.wait_connected(staller.peer)
            scene.own.host.set_known("test", frozenset({staller.peer}))
            assert await scene.blobs.fetch(cids[0]) == scene.theirs.get(cids[0])
            assert asked, "a known peer comes first"
            asked.clear()
            assert await scene.blobs.fetch(cids[1]) == scene.theirs.get(cids[1])
            assert not asked
            assert not scene.own.host.is_banned(staller.peer)


async def test_who_never_answers_is_waited_for_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Else the only holder of an update, who keeps silent, outlasts the time that a round has."""
    monkeypatch.setattr(pulling, "CHUNK_S_MAX", 1.0)
    asked = []

    async def stall(peer: bytes, _payload: bytes) -> bytes:
        asked.append(peer)
        await trio.sleep_forever()
        raise AssertionError

    async with open_scene(tmp_path) as scene:
        scene.peer.requests.serve(stall)
        with pytest.raises(Unavailable, match="blob_absent"):
            await scene.blobs.fetch(cid_of(DATA))
        assert asked == [scene.own.peer]


async def test_what_clients_ask_for_leaves_room_for_duties(tmp_path: Path) -> None:
    async with open_scene(tmp_path) as scene:
        cids = [scene.theirs.put(bytes([n]) * (1 << 20)) for n in range(4)]
        for cid in cids:
            lent = await scene.blobs.lend(cid)
            assert lent is not None
            assert lent.read_bytes() == scene.theirs.get(cid)
            assert (lent.parent == scene.store.uploads) == (not scene.store.has(cid))
        assert scene.store.bytes_held == 1 << 20
        for cid in cids:
            await scene.blobs.fetch(cid)
        assert scene.store.bytes_held == 4 << 20


async def test_each_client_gets_a_file_of_its_own(tmp_path: Path) -> None:
    """The first may still be reading when the next one asks."""
    async with open_scene(tmp_path) as scene:
        scene.store.put(bytes(QUOTA // 2))
        cid = scene.theirs.put(DATA)
        first, second = await scene.blobs.lend(cid), await scene.blobs.lend(cid)
        assert first is not None
        assert second is not None
        assert first != second
        assert first.read_bytes() == second.read_bytes() == DATA


async def test_a_new_rpc_process_takes_no_file_from_a_duty(tmp_path, monkeypatch):
    async def clear_and_adopt(draft, cid):
        scene.store.clear_uploads()
        await adopt(draft, cid)

    async with open_scene(tmp_path) as scene:
        cid, adopt = scene.theirs.put(DATA), scene.blobs.adopt
        scene.store.put(bytes(QUOTA // 4))
        lent = await scene.blobs.lend(cid)
        assert lent.parent == scene.store.uploads
        monkeypatch.setattr(scene.blobs, "adopt", clear_and_adopt)
        await scene.blobs.hold(cid)
        assert scene.store.get(cid) == DATA
        assert not list(scene.store.uploads.iterdir())


async def test_a_disk_that_takes_no_file_only_costs_the_blob(tmp_path: Path) -> None:
    async with open_scene(tmp_path) as scene:
        cid = scene.theirs.put(DATA)
        scene.store.uploads.rmdir()
        assert await scene.blobs.lend(cid) is None


Lie = Callable[[GetBlob], BlobChunk]
LIES: dict[str, Lie] = {
    "other_bytes": lambda ask: BlobChunk(4, ask.offset, b"evil"[ask.offset :]),
    "other_offset": lambda _: BlobChunk(len(DATA), 7, b"evil"),
    "byte_by_byte": lambda ask: BlobChunk(len(DATA), ask.offset, DATA[ask.offset : ask.offset + 1]),
    "cut_short": lambda ask: BlobChunk(len(DATA), ask.offset, b""),
}


@pytest.mark.parametrize("lie", sorted(LIES))
async def test_a_liar_is_banned_and_believed_by_nobody(tmp_path: Path, lie: str) -> None:
    async with open_scene(tmp_path) as scene:
        scene.peer.requests.serve(answer_with(LIES[lie]))
        assert await scene.blobs.lend(cid_of(DATA)) is None
        assert scene.is_banned()
        assert len(scene.store) == 0


async def test_a_claim_beyond_any_blob_ends_the_pull(tmp_path: Path) -> None:
    async with open_scene(tmp_path) as scene:
        scene.peer.requests.serve(answer_with(lambda ask: BlobChunk(64 << 20, ask.offset, b"x")))
        with trio.fail_after(10):
            with pytest.raises(Unavailable, match="blob_absent"):
                await scene.blobs.fetch(cid_of(DATA), 1 << 20)


def answer_with(lie: Lie) -> Callable[[bytes, bytes], Awaitable[bytes]]:
    async def answer(_peer: bytes, payload: bytes) -> bytes:
        request = decode_request(payload)
        assert isinstance(request, GetBlob)
        return encode_response(lie(request))

    return answer


async def test_what_is_served_to_one_member_reaches_all(tmp_path: Path) -> None:
    """A home that answers some of a panel and not others splits nobody: they ask each other."""
    async with AsyncExitStack() as stack:
        chain = await stack.enter_async_context(FOUNDERS.open_chain(tmp_path / "chain"))
        networks: list[Network] = []
        for number in range(4):
            addresses = tuple(network.addresses[0] for network in networks)
            config = NetworkConfig(bytes([number + 1]) * 32, FOUNDERS.chain_id, peers=addresses)
            networks.append(await stack.enter_async_context(open_network(config)))
        stores = [BlobStore(tmp_path / str(number)) for number in range(4)]
        for network, store in zip(networks, stores, strict=True):
            stack.callback(store.close)
            network.requests.serve(Answering(chain, store).answer)
        home, *panel = networks
        honest = Answering(chain, stores[0]).answer

        async def answer_one(peer: bytes, question: bytes) -> bytes:
            if peer != panel[0].peer:
                raise Unavailable("blob_absent", "not for you", Trait.UNSERVED)
            return await honest(peer, question)

        home.requests.serve(answer_one)
        with trio.fail_after(20):
            for one, other in permutations(networks, 2):
                await one.host.wait_connected(other.peer)
        cid, found = stores[0].put(DATA), []

        async def fetch(network: Network, store: BlobStore) -> None:
            found.append(await BlobService(chain, store, network).fetch(cid))

        async with trio.open_nursery() as nursery:
            for network, store in zip(panel, stores[1:], strict=True):
                nursery.start_soon(fetch, network, store)
        assert found == [DATA] * 3


async def test_a_client_that_waits_for_a_blob_does_not_delay_a_duty(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Anybody can ask for an update before it is revealed. The panel needs it a moment later."""
    async with open_scene(tmp_path) as scene, trio.open_nursery() as nursery:
        monkeypatch.setattr(scene.blobs, "_find_anywhere", lambda *_: trio.sleep_forever())
        nursery.start_soon(scene.blobs.lend, cid_of(DATA))
        await trio.testing.wait_all_tasks_blocked(0.01)
        scene.theirs.put(DATA)
        with trio.fail_after(30):
            assert await scene.blobs.fetch(cid_of(DATA)) == DATA
        nursery.cancel_scope.cancel()

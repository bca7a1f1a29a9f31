"""The updates of a round come with one request from each home, and no home can stop the others."""

import math
from pathlib import Path

import pytest
import trio

from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.node.peers.answering import Answering
from p2p_aios.types.request import (
    BLOBS_TOGETHER_MAX,
    GetSmallBlobs,
    SmallBlobs,
    decode_request,
    encode_response,
)
from p2p_aios.units import Address, Height
from tests.live.test_node_blobs import FOUNDERS, Scene, open_scene

HOME = Address(b"h" * 20)


def know_home(scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    """The peer of the scene is no validator."""
    monkeypatch.setattr(scene.blobs._holders, "node_of", lambda _: scene.peer.peer)


async def test_small_blobs_of_one_home_come_together(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with open_scene(tmp_path) as scene:
        know_home(scene, monkeypatch)
        scene.own.host.set_known("test", frozenset({scene.peer.peer}))
        requests: list[object] = []
        honest = Answering(scene.blobs._chain, scene.theirs).answer

        async def answer(peer: bytes, payload: bytes) -> bytes:
            requests.append(decode_request(payload))
            return await honest(peer, payload)

        scene.peer.requests.serve(answer)
        cids = [scene.theirs.put(bytes([n]) * 9000) for n in range(BLOBS_TOGETHER_MAX + 1)]
        stray, absent = scene.theirs.put(b"rows of an examiner"), cid_of(b"nowhere")
        await scene.blobs.expect(dict.fromkeys([*cids, absent], HOME) | {stray: None})
        assert [type(each) for each in requests] == [GetSmallBlobs] * 2
        assert all(scene.store.get(cid) == scene.theirs.get(cid) for cid in (*cids, stray))
        assert not scene.store.has(absent)
        assert scene.store.pinned_until(stray) == Height(FOUNDERS.params.challenge_blocks)
        requests.clear()
        await scene.blobs.expect(dict.fromkeys(cids, HOME))
        assert not requests, "nothing is fetched twice"


async def test_wrong_bytes_are_not_kept(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with open_scene(tmp_path) as scene:
        know_home(scene, monkeypatch)

        async def lie(_peer: bytes, _payload: bytes) -> bytes:
            return encode_response(SmallBlobs((b"evil",)))

        scene.peer.requests.serve(lie)
        await scene.blobs.expect({cid_of(b"good"): HOME})
        assert len(scene.store) == 0
        assert scene.is_banned()


async def test_a_silent_home_is_waited_for_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise it could make the panel miss the round."""
    asked: list[bytes] = []

    async def time_out(peer: bytes, _payload: bytes, **_limits: object) -> bytes:
        asked.append(peer)
        raise Unavailable("request_timed_out", "silence", Trait.SLOW)

    async with open_scene(tmp_path) as scene:
        know_home(scene, monkeypatch)
        monkeypatch.setattr(scene.own.requests, "request", time_out)
        for _ in range(3):
            await scene.blobs.expect({cid_of(b"update"): HOME})
        assert asked == [scene.peer.peer]


@pytest.mark.parametrize("is_frozen", [False, True])
async def test_known_peers_are_asked_for_what_the_home_does_not_send(
    tmp_path, monkeypatch, is_frozen
):
    """The contributor has changed to another node."""
    async with open_scene(tmp_path) as scene:
        request = scene.own.requests.request

        async def ask(peer, payload, **limits):
            if peer != b"home":
                return await request(peer, payload, **limits)
            await trio.sleep(math.inf if is_frozen else 0)
            return encode_response(SmallBlobs((None,)))

        monkeypatch.setattr(scene.blobs._holders, "node_of", lambda _: b"home")
        monkeypatch.setattr(scene.own.requests, "request", ask)
        scene.own.host.set_known("test", frozenset({scene.peer.peer}))
        cid = scene.theirs.put(b"update")
        with trio.fail_after(30):
            await scene.blobs.expect({cid: HOME})
        assert scene.store.has(cid)

"""The room of a gateway for the blobs of calls."""

import asyncio
from types import SimpleNamespace

import pytest

from compute.cluster import held_blobs
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Unavailable
from p2p_aios.system.idle import IDLE_S
from p2p_aios.types.gateway import SentBlob


def test_a_call_beyond_the_usual_room_succeeds_when_it_is_repeated(monkeypatch):
    def send(blobs):
        for blob in blobs:
            asyncio.run(held.store([SentBlob(cid_of(blob), blob)]))
        return held.find([*map(cid_of, blobs)])

    monkeypatch.setattr(held_blobs, "BLOBS_BYTES_MAX", 2)
    monkeypatch.setattr(held_blobs, "AWAITED_BYTES_MAX", 3)
    held, model = held_blobs.HeldBlobs(bytes), [b"a", b"b", b"c"]
    with pytest.raises(Unavailable, match="blob_missing"):
        send(model)
    assert send(model) == model
    assert send([b"x", b"y"]) == [b"x", b"y"]
    assert held.find([*map(cid_of, model)]) == model
    for _ in range(2):
        with pytest.raises(Unavailable, match="blob_missing"):
            send([*model, b"d", b"e", b"f"])


def test_only_blobs_that_no_call_has_used_lately_are_dropped(monkeypatch):
    now = [0]
    monkeypatch.setattr(held_blobs, "time", SimpleNamespace(monotonic=lambda: now[0]))
    held = held_blobs.HeldBlobs(bytes)
    asyncio.run(held.store([SentBlob(cid_of(blob), blob) for blob in (b"old", b"used")]))
    now[0] = IDLE_S
    held.find([cid_of(b"used")])
    now[0] += 1
    held.drop_idle()
    assert held.find([cid_of(b"used")]) == [b"used"]
    with pytest.raises(Unavailable, match="blob_missing"):
        held.find([cid_of(b"old")])

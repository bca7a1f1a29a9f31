"""The room of a gateway for the blobs of calls."""

import asyncio

import pytest

from compute.cluster import held_blobs
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Unavailable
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

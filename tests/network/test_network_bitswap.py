"""What a hostile IPFS program can make this node do. `tests/live/test_bitswap.py` has the rest."""

from types import SimpleNamespace
from typing import Any

import pytest
import trio
import trio.testing
from libp2p.bitswap.pb.bitswap_pb2 import Message

from p2p_aios.codec.cid import DAG_PB, cid_of, version_0_of
from p2p_aios.errors import Unavailable
from p2p_aios.network import bitswap
from p2p_aios.network.bitswap import ANSWERS_MAX, STREAMS_MAX, TURN_MESSAGES, Bitswap, _Hope

PEER, WANTED = b"peer", cid_of(b"wanted")


def make_bitswap() -> Bitswap:
    host: Any = SimpleNamespace(serve=lambda *_: None)
    return Bitswap(host)


async def test_a_message_with_a_million_answers_costs_no_more_than_a_thousand(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The node would not vote while it looks at all of them."""
    own, hashed = make_bitswap(), list[bytes]()
    monkeypatch.setattr(bitswap, "cid_of", lambda *given: hashed.append(given[0]) or cid_of(*given))
    own._hopes[PEER, WANTED] = hope = _Hope()
    message = Message()
    message.payload.add(prefix=WANTED[:4], data=b"wanted")
    for _ in range(5 * ANSWERS_MAX):
        message.payload.add(prefix=WANTED[:4])
    await own._handle(PEER, message.SerializeToString())
    assert hope.data == b"wanted"
    assert len(hashed) == ANSWERS_MAX


async def test_a_peer_cannot_fill_the_memory_with_many_half_messages() -> None:
    own = make_bitswap()

    async def read() -> bytes:
        await trio.sleep_forever()
        return b""

    stream: Any = SimpleNamespace(peer=PEER, read=read)
    async with trio.open_nursery() as nursery:
        for _ in range(STREAMS_MAX):
            nursery.start_soon(own._receive, stream)
        await trio.testing.wait_all_tasks_blocked()
        with pytest.raises(Unavailable, match="busy"):
            await own._receive(stream)
        nursery.cancel_scope.cancel()
    assert not own._reading


async def test_who_always_wants_more_does_not_keep_others_waiting(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(bitswap, "SENDING_MAX", 1)
    monkeypatch.setattr(bitswap, "UNITS_PER_S", 10**9)
    sent: list[bytes] = []

    class Greedy:
        """Wants the block again whenever it gets it."""

        def __init__(self, peer: bytes) -> None:
            self.peer = peer

        async def write(self, _: bytes) -> None:
            await trio.lowlevel.checkpoint()
            sent.append(self.peer)
            if self.peer == PEER:
                own._note_wants(PEER, wanted.wantlist.entries, is_all=False)

        async def part(self) -> None:
            await trio.lowlevel.checkpoint()

        reset = part

    async def open_stream(peer: bytes, _: str) -> Greedy:
        return Greedy(peer)

    async def read(_: bytes) -> bytes:
        return b"wanted"

    host: Any = SimpleNamespace(serve=lambda *_: None, open_stream=open_stream)
    source: Any = SimpleNamespace(size=lambda _: 6, read=read)
    own, wanted = Bitswap(host), Message()
    own.serve(source)
    wanted.wantlist.entries.add(block=WANTED)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(own.run)
        await trio.testing.wait_all_tasks_blocked()
        for peer in (PEER, b"modest"):
            own._note_wants(peer, wanted.wantlist.entries, is_all=False)
        with trio.fail_after(20):
            while b"modest" not in sent:
                await trio.sleep(0)
        nursery.cancel_scope.cancel()
    assert len(sent) <= 2 * TURN_MESSAGES


async def test_a_block_is_sent_in_the_version_of_its_cid() -> None:
    """Kubo calculates the CID from the prefix, and drops a block that it has not asked for."""
    cid, absent = cid_of(b"node", DAG_PB), version_0_of(WANTED)

    async def read(_: bytes) -> bytes:
        return b"node"

    source: Any = SimpleNamespace(size={cid: 4}.get, read=read)
    wants: Any = dict.fromkeys((cid, version_0_of(cid), absent), bitswap._Want(False, True))
    answer = await bitswap._answer(wants, source)
    assert [block.prefix.hex() for block in answer.payload] == ["01701220", "00701220"]
    assert [presence.cid for presence in answer.blockPresences] == [absent]

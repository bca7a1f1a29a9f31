"""Peers that never answer, or read slowly, cannot keep others from asking."""

from types import SimpleNamespace
from typing import Any

import pytest
import trio
import trio.testing

from p2p_aios.codec.frames import encode_frame
from p2p_aios.errors import Unavailable
from p2p_aios.network.requests import (
    ANSWERING_STRANGERS_MAX,
    ASKING_MAX,
    ASKING_STRANGERS_MAX,
    Requests,
)


async def test_silent_strangers_do_not_take_all_places() -> None:
    """Clients can make a node ask all its peers for blobs that do not exist."""
    asked: list[bytes] = []

    async def open_stream(peer: bytes, _protocol: str) -> None:
        asked.append(peer)
        if peer != b"member":
            await trio.sleep_forever()
        raise Unavailable("stream_refused", "no")

    host: Any = SimpleNamespace(
        config=SimpleNamespace(protocol=str),
        serve=lambda *_: None,
        is_known=lambda peer: peer == b"member",
        open_stream=open_stream,
    )
    requests = Requests(host)

    async def ask(peer: bytes) -> None:
        await requests.request(peer, b"", deadline_s=60, bytes_max=1)

    async with trio.open_nursery() as nursery:
        for number in range(2 * ASKING_MAX):
            nursery.start_soon(ask, b"stranger %d" % number)
        await trio.testing.wait_all_tasks_blocked()
        assert len(asked) == ASKING_STRANGERS_MAX
        with trio.fail_after(20), pytest.raises(Unavailable, match="stream_refused"):
            await ask(b"member")
        nursery.cancel_scope.cancel()


async def test_strangers_that_read_slowly_do_not_keep_out_others() -> None:
    """If three of them could take all places, new nodes could not download the chain."""
    served: list[bytes] = []

    async def nothing(*_: object) -> None:
        return

    host: Any = SimpleNamespace(
        config=SimpleNamespace(protocol=str),
        serve=lambda *_: None,
        is_known=lambda peer: peer == b"member",
        strangers=SimpleNamespace(wait_to_send=nothing),
    )
    requests = Requests(host)

    async def answer(peer: bytes, _question: bytes) -> bytes:
        if peer.startswith(b"slow"):
            await trio.sleep_forever()
        served.append(peer)
        return b""

    requests.serve(answer)

    def ask(peer: bytes) -> Any:
        """A stream with a question, whose peer then waits."""
        left = [encode_frame(b"question")]

        async def read() -> bytes:
            return left.pop() if left else await trio.sleep_forever()

        return SimpleNamespace(peer=peer, read=read, write=nothing, part=nothing)

    async with trio.open_nursery() as nursery:
        for number in range(ANSWERING_STRANGERS_MAX):
            nursery.start_soon(requests._receive, ask(b"slow %d" % (number % 3)))
        await trio.testing.wait_all_tasks_blocked()
        assert len(requests._answering) == ANSWERING_STRANGERS_MAX
        for peer in (b"new node", b"member"):
            await requests._receive(ask(peer))
        assert served == [b"new node", b"member"]
        nursery.cancel_scope.cancel()

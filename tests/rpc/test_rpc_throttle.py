"""Whatever bytes a client sends, little is done between two looks at the clock, and it is charged.

The bytes are those of `aios bench hostile`, which also measures what this file counts.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import pairwise
from typing import Any

import h11
import pytest
import trio
import trio.testing
from wsproto.frame_protocol import FrameDecoder

from p2p_aios.rpc.client_limits import Rates
from p2p_aios.rpc.config import RpcConfig, RpcLimits
from p2p_aios.rpc.http.throttle import (
    CREDIT,
    STEPS_PER_CALL,
    STEPS_PER_TURN,
    ByteThrottle,
    FairQueue,
    Visitor,
)
from testnet.lab.bench.network.attacks import ATTACKS, UPGRADE, Attack
from tests.rpc.serving import serving

STRANGERS = RpcConfig(port=0, limits=RpcLimits(limits_loopback=True))
FLOODS = 3
LAST = b"\x88\x80" + bytes(4)
"""A client's close frame."""


class Work(trio.abc.Instrument):
    """Frames and HTTP events that were handled without letting anything else run."""

    def __init__(self) -> None:
        self.now = 0
        self.most = 0
        self.total = 0

    def before_task_step(self, _: trio.lowlevel.Task) -> None:
        self.now = 0

    def counting(self, handle: Callable[..., Any]) -> Callable[..., Any]:
        def counted(*arguments: Any) -> Any:
            self.now += 1
            self.total += 1
            self.most = max(self.most, self.now)
            return handle(*arguments)

        return counted


@pytest.fixture
def work(monkeypatch: pytest.MonkeyPatch) -> Iterator[Work]:
    work = Work()
    monkeypatch.setattr(FrameDecoder, "process_buffer", work.counting(FrameDecoder.process_buffer))
    monkeypatch.setattr(h11.Connection, "next_event", work.counting(h11.Connection.next_event))
    return work


@pytest.mark.parametrize("name", ATTACKS)
async def test_no_bytes_keep_the_server_busy_for_long(name: str, work: Work) -> None:
    attack = ATTACKS[name]
    trio.lowlevel.add_instrument(work)
    async with serving() as served:
        stream = await trio.open_tcp_stream("127.0.0.1", served.port)
        if attack.is_socket:
            await stream.send_all(UPGRADE)
            assert b"101" in await stream.receive_some(4096)
        async with trio.open_nursery() as nursery:
            if attack.reads:
                nursery.start_soon(drain, stream)
            await flood_for_a_second(stream, attack)
            nursery.cancel_scope.cancel()
        assert "result" in await served.call("supply.get")
        await trio.aclose_forcefully(stream)
    trio.lowlevel.remove_instrument(work)
    assert 0 < work.most <= STEPS_PER_TURN + 2


async def flood_for_a_second(stream: trio.SocketStream, attack: Attack) -> None:
    """Or until the server cuts it off, or has taken everything."""
    with trio.move_on_after(1), suppress(trio.BrokenResourceError):
        await stream.send_all(attack.opening)
        for _ in range(FLOODS):
            await stream.send_all(attack.flood)


async def drain(stream: trio.SocketStream) -> None:
    with suppress(trio.BrokenResourceError):
        while await stream.receive_some(1 << 16):
            pass


async def test_every_frame_is_charged_to_its_sender(monkeypatch: pytest.MonkeyPatch) -> None:
    owed: Counter[str] = Counter()

    def note(_: Rates, client: str, steps: int, _now_s: float) -> float:
        owed[client] += steps
        return 0.0

    monkeypatch.setattr(Rates, "owe", note)
    async with serving(STRANGERS) as served:
        for name in ("fragments", "empty-frames", "pongs"):
            owed.clear()
            stream = await trio.open_tcp_stream("127.0.0.1", served.port)
            await stream.send_all(UPGRADE)
            assert b"101" in await stream.receive_some(4096)
            await stream.send_all(ATTACKS[name].opening + ATTACKS[name].flood + LAST)
            assert b"\x88" in await stream.receive_some(4096)
            await stream.aclose()
            frames = len(ATTACKS[name].flood) // 7  # of seven bytes at most
            assert owed["127.0.0.1"] >= frames


def test_who_does_more_than_is_fair_waits_until_it_is_paid() -> None:
    async def step() -> list[float]:
        """Seconds that thirty calls' steps take, then those of a neighbour and of the exempt."""
        throttle = ByteThrottle(RpcLimits(calls_per_s=10, calls_burst=10))
        exempt = Visitor(throttle, "192.0.2.1")
        exempt.is_exempt = True
        times = [trio.current_time()]
        async with trio.open_nursery() as nursery:
            nursery.start_soon(throttle.run)
            for visitor, calls in (
                (Visitor(throttle, "192.0.2.1"), 30),
                (Visitor(throttle, "192.0.2.2"), 10),
                (exempt, 100),
            ):
                for _ in range(calls * STEPS_PER_CALL):
                    await visitor.step()
                times.append(trio.current_time())
            nursery.cancel_scope.cancel()
        return [later - earlier for earlier, later in pairwise(times)]

    took_s = trio.run(step, clock=trio.testing.MockClock(autojump_threshold=0))
    assert took_s == pytest.approx([2, 0, 0], abs=0.01)


async def test_an_honest_call_does_not_wait_for_everybody_who_floods(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    takers: list[str] = []
    take = FairQueue.take

    async def noted(turns: FairQueue, client: str, steps: int) -> None:
        await take(turns, client, steps)
        takers.append(client)

    async def flood(port: int, host: str) -> None:
        stream = await trio.open_tcp_stream("127.0.0.1", port, local_address=host)
        with suppress(trio.BrokenResourceError):
            await stream.send_all(UPGRADE)
            await stream.receive_some(4096)
            await stream.send_all(ATTACKS["fragments"].opening)
            while True:
                await stream.send_all(ATTACKS["fragments"].flood)

    monkeypatch.setattr(FairQueue, "take", noted)
    async with serving(STRANGERS) as served, trio.open_nursery() as nursery:
        hosts = {f"127.0.0.{number}" for number in range(10, 74)}
        for host in hosts:
            nursery.start_soon(flood, served.port, host)
        while not hosts <= {host for host, count in Counter(takers).items() if count > CREDIT / 32}:
            await trio.lowlevel.checkpoint()
        takers.clear()
        assert "result" in await served.call("supply.get")
        assert takers.count("127.0.0.1") < len(takers) < len(hosts)
        nursery.cancel_scope.cancel()

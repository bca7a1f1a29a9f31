"""Clients take turns, and whoever asked little of late comes first. Counted, never timed."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
import trio

from p2p_aios.rpc.http import throttle
from p2p_aios.rpc.http.throttle import CREDIT, FairQueue


class Passes(trio.abc.Instrument):
    """Counts how often all that could run has run."""

    def __init__(self) -> None:
        self.count = 0

    def before_io_wait(self, _: float) -> None:
        self.count += 1


@asynccontextmanager
async def taking() -> AsyncIterator[tuple[FairQueue, trio.Nursery, list[str]]]:
    """Turns, a nursery, and who had one, in order."""
    shared = FairQueue()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(shared.run)
        yield shared, nursery, []
        nursery.cancel_scope.cancel()


async def flood(shared: FairQueue, client: str, had: list[str], steps: int = 10) -> None:
    while True:
        await shared.take(client, steps)
        had.append(client)


async def test_one_turn_in_each_pass_whatever_the_number_of_clients() -> None:
    passes = Passes()
    trio.lowlevel.add_instrument(passes)
    async with taking() as (shared, nursery, had):
        for number in range(64):
            nursery.start_soon(flood, shared, str(number), had)
        while len(had) < 500:
            await trio.lowlevel.checkpoint()
        assert len(had) <= passes.count
    trio.lowlevel.remove_instrument(passes)


async def test_clients_share_alike_and_their_connections_do_not_multiply_them() -> None:
    async with taking() as (shared, nursery, had):
        for _ in range(20):
            nursery.start_soon(flood, shared, "many", had)
        nursery.start_soon(flood, shared, "one", had)
        while len(had) < 1000:
            await trio.lowlevel.checkpoint()
        assert abs(had.count("many") - had.count("one")) <= CREDIT / 10


async def test_a_quiet_client_passes_by_all_who_flood() -> None:
    async with taking() as (shared, nursery, had):
        for number in range(64):
            nursery.start_soon(flood, shared, str(number), had)
        while len(had) < 64 * (CREDIT // 10 + 10):
            await trio.lowlevel.checkpoint()
        for _ in range(CREDIT // 10):
            before = len(had)
            await shared.take("quiet", 10)
            assert len(had) - before <= 2


async def test_who_takes_small_turns_has_more_of_them() -> None:
    async with taking() as (shared, nursery, had):
        for number in range(20):
            nursery.start_soon(flood, shared, str(number), had, 100)
        nursery.start_soon(flood, shared, "small", had, 10)
        while len(had) < 2000:
            await trio.lowlevel.checkpoint()
        assert had.count("small") > 5 * had.count("0")


async def test_who_left_the_queue_is_passed_over() -> None:
    async with taking() as (shared, _, _):
        await shared.take("first", 1)
        with trio.CancelScope() as leaving:
            leaving.cancel()
            await shared.take("second", 1)
        assert leaving.cancelled_caught
        with trio.fail_after(10):
            await shared.take("third", 1)


async def test_who_was_served_while_nobody_waited_is_not_behind_newcomers() -> None:
    async with taking() as (shared, nursery, had):
        for _ in range(10 * CREDIT):
            await shared.take("busy", 10)
        for number in range(64):
            nursery.start_soon(flood, shared, str(number), had)
        while len(had) < 64:
            await trio.lowlevel.checkpoint()
        before = len(had)
        await shared.take("busy", 10)
        assert len(had) - before <= 2 * 64


async def test_memory_of_clients_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(throttle, "CLIENTS_MAX", 20)
    async with taking() as (shared, nursery, had):
        for number in range(50):
            nursery.start_soon(flood, shared, str(number), had)
        while len(had) < 200:
            await trio.lowlevel.checkpoint()
            assert len(shared) <= 20

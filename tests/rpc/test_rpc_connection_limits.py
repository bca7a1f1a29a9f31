"""Connections are shared out: whoever holds most makes room for who holds fewer."""

from collections import Counter
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager

import pytest
import trio
import trio.testing

from p2p_aios.errors import Unavailable
from p2p_aios.rpc.client_limits import ConnectionLimits
from p2p_aios.rpc.config import RpcLimits


def _slots(**limits: int) -> tuple[int, int]:
    chosen = RpcLimits(**limits)
    return chosen.connections_max, chosen.client_connections_max


class Door:
    """Holds connections of several clients until they are cut."""

    def __init__(self, nursery: trio.Nursery, **limits: int) -> None:
        self._nursery = nursery
        self._slots = ConnectionLimits(*_slots(**limits))
        self.held: Counter[str] = Counter()

    async def come(self, client: str, count: int = 1) -> None:
        """An empty name is a program of this machine."""
        for _ in range(count):
            await self._nursery.start(self._hold, client)
        await trio.testing.wait_all_tasks_blocked()

    async def _hold(self, client: str, task_status: trio.TaskStatus[None]) -> None:
        try:
            with self._slots.hold(client or "127.0.0.1", not client):
                self.held[client] += 1
                task_status.started()
                try:
                    await trio.sleep_forever()
                finally:
                    self.held[client] -= 1
        except Unavailable:
            task_status.started()


@asynccontextmanager
async def door(**limits: int) -> AsyncIterator[Door]:
    async with trio.open_nursery() as nursery:
        yield Door(nursery, **limits)
        nursery.cancel_scope.cancel()


async def test_who_holds_most_makes_room() -> None:
    async with door(connections_max=10, client_connections_max=6) as full:
        await full.come("192.0.2.1", 9)
        assert full.held["192.0.2.1"] == 6
        await full.come("192.0.2.2", 6)
        assert full.held == {"192.0.2.1": 5, "192.0.2.2": 5}
        for number in range(3, 13):
            await full.come(f"192.0.2.{number}", 2)
        assert full.held.total() == 10
        assert max(full.held.values()) <= 2


async def test_slots_are_given_back() -> None:
    slots = ConnectionLimits(*_slots(connections_max=1))
    for _ in range(3):
        with (
            slots.hold("192.0.2.1", False),
            pytest.raises(Unavailable, match="overloaded"),
            slots.hold("192.0.2.2", False),
        ):
            pass


async def test_programs_of_this_machine_always_get_in_and_are_never_cut() -> None:
    async with door(connections_max=4, client_connections_max=4) as full:
        await full.come("192.0.2.1", 4)
        await full.come("", 4)
        assert full.held == {"192.0.2.1": 0, "": 4}
        await full.come("192.0.2.2", 1)
        assert full.held["192.0.2.2"] == 0


async def test_a_worker_waits_for_other_workers_but_not_for_a_greedy_stranger(autojump_clock):
    for greedy, is_worker in (("192.0.2.1", False), ("worker 1", True)):
        slots, begun_s = ConnectionLimits(3, 3), autojump_clock.current_time()
        with ExitStack() as stack:
            for _ in range(3):
                if is_worker:
                    await slots.wait(greedy)
                stack.enter_context(slots.hold(greedy, False))
            await slots.wait("worker 2")
        assert (trio.current_time() > begun_s) == is_worker

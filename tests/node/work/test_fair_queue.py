"""Heavy rounds of some submitters do not delay the light ones of others."""

from collections.abc import Callable

import trio
from trio.testing import wait_all_tasks_blocked

from p2p_aios.node.work.fair_queue import HEAVY_WORK, FairSlots
from p2p_aios.units import Address

LIGHT = 1 << 20


class Bench:
    """Rounds that are judged as long as the test lets them."""

    def __init__(self, nursery: trio.Nursery) -> None:
        self.slots = FairSlots()
        self.begun: list[str] = []
        self._ends: dict[str, trio.Event] = {}
        self._nursery = nursery

    async def ask(self, name: str, submitter: int, work: int) -> None:
        self._ends[name] = trio.Event()
        self._nursery.start_soon(self._judge, name, Address(bytes([submitter]) * 20), work)
        await wait_all_tasks_blocked()

    async def _judge(self, name: str, submitter: Address, work: int) -> None:
        async with self.slots.take(submitter, work, is_long=name.startswith("long")):
            self.begun.append(name)
            await self._ends[name].wait()

    async def end(self, name: str) -> None:
        self._ends[name].set()
        await wait_all_tasks_blocked()


def benched(test: Callable[[Bench], object]) -> Callable[[], object]:
    async def run() -> None:
        async with trio.open_nursery() as nursery:
            await test(Bench(nursery))  # type: ignore[misc]
            nursery.cancel_scope.cancel()

    run.__name__ = test.__name__
    return run


@benched
async def test_a_light_round_never_waits_for_heavy_ones(bench: Bench) -> None:
    for number in range(8):
        await bench.ask(f"heavy {number}", number, HEAVY_WORK)
    assert bench.begun == ["heavy 0"]
    await bench.ask("light", 99, LIGHT)
    assert bench.begun == ["heavy 0", "light"]


@benched
async def test_long_computations_leave_the_other_slots_free(bench: Bench) -> None:
    further = 0
    bench.slots = FairSlots(further=lambda: further)
    for number in range(4):
        await bench.ask(f"long {number}", number, HEAVY_WORK)
    await bench.ask("heavy", 98, HEAVY_WORK)
    await bench.ask("light", 99, LIGHT)
    assert bench.begun == ["long 0", "heavy", "light"]
    further = 3
    await bench.end("light")
    assert bench.begun[3:] == ["long 1"]


@benched
async def test_other_machines_add_slots_while_they_are_there(bench: Bench) -> None:
    further = 2
    bench.slots = FairSlots(further=lambda: further)
    for number in range(5):
        await bench.ask(f"heavy {number}", number, HEAVY_WORK)
    assert len(bench.begun) == 3
    further = 0
    await bench.end("heavy 0")
    await bench.end("heavy 1")
    assert len(bench.begun) == 3


@benched
async def test_submitters_take_turns_however_many_rounds_one_has(bench: Bench) -> None:
    for number in range(6):
        await bench.ask(f"many {number}", 1, LIGHT)
    await bench.ask("one", 2, LIGHT)
    assert bench.begun == ["many 0", "many 1"]
    await bench.end("many 0")
    assert bench.begun[2:] == ["one"]
    await bench.end("one")
    assert bench.begun[3:] == ["many 2"]


@benched
async def test_who_was_served_long_is_no_worse_off_than_a_newcomer(bench: Bench) -> None:
    for number in range(50):
        await bench.ask(f"old {number}", 1, LIGHT)
        await bench.end(f"old {number}")
    for name in ("a", "b"):
        await bench.ask(name, 2, LIGHT)
    await bench.ask("newcomer", 3, 2 * LIGHT)
    await bench.ask("old", 1, LIGHT)
    await bench.end("a")
    assert bench.begun[-1] == "old"


async def test_a_cancelled_round_leaves_its_place() -> None:
    async with trio.open_nursery() as nursery:
        bench = Bench(nursery)
        await bench.ask("a", 1, LIGHT)
        await bench.ask("b", 2, LIGHT)
        with trio.move_on_after(0) as waiting:
            async with bench.slots.take(Address(bytes(20)), LIGHT):
                raise AssertionError("there is no place")
        assert waiting.cancelled_caught
        await bench.ask("c", 3, LIGHT)
        await bench.end("a")
        assert bench.begun == ["a", "b", "c"]
        nursery.cancel_scope.cancel()

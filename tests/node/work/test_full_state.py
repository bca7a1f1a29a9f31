"""What strangers keep open costs a block nothing: only what it touches does.

Counted, not timed: reads of the state, and calls of Python functions, with every table filled to
its limit and with an eighth of that.
"""

import sys
from collections.abc import Callable
from functools import partial
from types import FrameType
from typing import Any

from p2p_aios.ledger.execute import Execution
from p2p_aios.node.program import WORK
from p2p_aios.node.work.duties import DutyBook
from p2p_aios.types.money import Transfer
from p2p_aios.units import Amount
from tests.ledger.full_state import fill
from tests.ledger.world import ALICE, BOB, VALIDATORS, World

READS_MAX = 40
"""Of a block with one transfer: chain, supply, proposer, indexes, two accounts, and their like."""


class CountingState(dict[bytes, bytes]):
    reads = 0

    def get(self, *key: Any) -> Any:
        self.reads += 1
        return super().get(*key)


def count_calls(work: Callable[[], object]) -> int:
    """Python functions that `work` calls: its steps, whatever the machine."""
    calls = 0

    def note(_frame: FrameType, event: str, _argument: object) -> None:
        nonlocal calls
        calls += event == "call"

    sys.setprofile(note)
    try:
        work()
    finally:
        sys.setprofile(None)
    return calls


def crowded_world(part: int) -> World:
    world = World()
    fill(world, part)
    world.state = CountingState(world.state)
    # The first block finds that nobody is free for the jobs that wait.
    world.block()
    return world


def one_transfer(world: World) -> tuple[int, int, Execution]:
    """Reads and calls of a block that nobody in the tables has a part in."""
    transaction = world.transaction(ALICE, Transfer(BOB.address, Amount(1)))
    assert isinstance(world.state, CountingState)
    world.state.reads = 0
    calls = count_calls(lambda: world.execute([transaction]))
    reads = world.state.reads
    return reads, calls, world.block(transaction)


def test_a_block_costs_what_it_touches_however_full_the_tables_are() -> None:
    full, sparse = crowded_world(1), crowded_world(8)
    for _ in range(full.params.epoch_blocks):  # one of them settles its epoch
        reads, calls, _ = one_transfer(full)
        fewer_reads, fewer_calls, _ = one_transfer(sparse)
        assert reads == fewer_reads <= READS_MAX
        assert calls <= fewer_calls + 50


def test_duties_are_followed_at_the_cost_of_what_changed() -> None:
    steps = []
    for part in (1, 8):
        world = crowded_world(part)
        book = DutyBook(VALIDATORS[0].address, WORK)
        book.read(world.state)
        assert len(book.due) > 4000
        _, _, execution = one_transfer(world)
        assert isinstance(world.state, CountingState)
        world.state.reads = 0
        follow = partial(book.follow, world.state, [execution.writes])
        steps.append(count_calls(follow))
        assert world.state.reads == 0
    assert steps[0] == steps[1] < 100

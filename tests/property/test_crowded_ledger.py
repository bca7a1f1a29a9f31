"""Full tables, where every newcomer takes somebody's place: nobody's money or duty is forgotten.

The tables are tiny, so that work under way is displaced all the time.
"""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from hypothesis import example, given

from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.compute.records import (
    JOB_INDEX,
    JOBS,
    WORKER_INDEX,
    ComputeJob,
    JobStatus,
    Worker,
)
from p2p_aios.ledger.compute.records import WORKERS as OFFERS
from p2p_aios.ledger.learning.records import ROUNDS, TASK_INDEX, TASKS, LearningRound, RoundPhase
from p2p_aios.ledger.lookup import list_workers
from p2p_aios.types.compute import RetireWorker
from p2p_aios.units import Address
from tests.examples import examples
from tests.ledger.world import World
from tests.property.test_ledger_properties import (
    PEOPLE,
    SHORT,
    Move,
    blocks,
    candidates,
    check_records,
    funded_world,
)

PLACES = {
    "compute.workers.WORKERS_MAX": 3,
    "compute.jobs.JOBS_OPEN_MAX": 2,
    "learning.submission.TASKS_OPEN_MAX": 2,
    "learning.deadlines.TASKS_PER_BLOCK_MAX": 1,
    "compute.assignment.ASSIGNMENTS_PER_BLOCK_MAX": 1,
    "compute.assignment.OVERDUE_PER_BLOCK_MAX": 1,
}
WAITING = ("compute.assignment", "compute.jobs", "learning.submission", "learning.tasks")
WAIT_BLOCKS = 6
"""How long jobs and tasks wait for workers."""


@contextmanager
def tiny_tables() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        for name, value in PLACES.items():
            patch.setattr(f"p2p_aios.ledger.{name}", value)
        patch.setattr("p2p_aios.ledger.compute.audits.AUDIT_BLOCKS", WAIT_BLOCKS)
        for module in (
            "compute.escrow",
            "compute.jobs",
            "learning.submission",
            "learning.tasks",
        ):
            patch.setattr(f"p2p_aios.ledger.{module}.WAIT_BLOCKS_MAX", WAIT_BLOCKS)
        yield


def check_duties(world: World) -> None:
    """Each worker's record counts exactly the jobs and seats that name it, and no index is over
    its bound."""
    records = [RULEBOOK.tables[key[:1]].decode(value) for key, value in world.state.items()]
    held: Counter[Address | None] = Counter(
        each.worker
        for each in records
        if isinstance(each, ComputeJob) and each.status is JobStatus.ASSIGNED
    )
    seats = Counter(
        seat.worker
        for each in records
        if isinstance(each, LearningRound) and each.phase < RoundPhase.SETTLED
        for seat in each.seats
    )
    workers = {each.address: each for each in records if isinstance(each, Worker)}
    assert {*held, *seats} <= workers.keys()
    for address, worker in workers.items():
        assert (worker.held, worker.seats) == (held[address], seats[address])
        duties = worker.held + worker.seats + worker.audits
        assert worker.kinds or duties, "it has left, and its bond has not"
    offering = {(each.address, each.bond) for each in workers.values() if each.kinds}
    places = WORKER_INDEX.decode(world.state[WORKER_INDEX.prefix]).places
    assert {(place.address, place.bond) for place in places} == offering
    jobs = JOB_INDEX.decode(world.state[JOB_INDEX.prefix])
    tasks = TASK_INDEX.decode(world.state[TASK_INDEX.prefix])
    assert len(places) <= PLACES["compute.workers.WORKERS_MAX"]
    assert len(jobs.waiting) + len(jobs.assigned) <= PLACES["compute.jobs.JOBS_OPEN_MAX"]
    assert len(tasks.open) <= PLACES["learning.submission.TASKS_OPEN_MAX"]


IDLE = (False, [])
RETIRES_BEFORE_AN_AUDIT = [
    *((False, [(0, 3, 1)]), IDLE, IDLE, IDLE, IDLE),
    *((False, [(4, 2, 31)]), IDLE, IDLE, (False, [(2, 2, 0), (2, 4, 0)])),
]
"""A retired worker delivers its last job. Its bond stays until the next block has drawn audits."""


@example(RETIRES_BEFORE_AN_AUDIT)
@given(blocks)
@examples(15)
def test_whoever_is_displaced_gets_back_what_is_theirs(
    wanted: list[tuple[bool, list[Move]]],
) -> None:
    with tiny_tables():
        world = funded_world(SHORT)
        for is_diligent, some_moves in wanted:
            # The world audits the whole supply after each block, and compares it with its books.
            world.block(*world.build(list(candidates(world, some_moves, is_diligent))).transactions)
            check_duties(world)
        world.do(*((who, RetireWorker()) for who in PEOPLE))
        world.blocks(20 * WAIT_BLOCKS)
        assert list_workers(world.state) == ()
        supply = world.supply
        assert supply.held_by(JOBS, TASKS, OFFERS, ROUNDS) == 0, "nothing stays locked"
        check_records(world)

"""Full tables: a place goes to whoever locks more, and nobody loses what they had locked."""

from dataclasses import replace

import pytest

from p2p_aios.codec import cbor
from p2p_aios.ledger.compute.records import JobStatus
from p2p_aios.ledger.learning.records import TaskStatus
from p2p_aios.ledger.lookup import list_workers, read_job, read_task, read_worker
from p2p_aios.types.compute import (
    JobKind,
    JobRefunded,
    RegisterWorker,
    RetireWorker,
    SubmitJob,
    WorkerLeft,
    WorkerRetired,
)
from p2p_aios.types.learning_events import RoundVoided, TaskFinished
from p2p_aios.units import AIOS, Amount
from tests.ledger.world import (
    ALICE,
    BOB,
    FEE,
    FUNDS,
    VALIDATORS,
    WORKER_BOND,
    WORKERS,
    Update,
    World,
    cid,
    make_task,
    reveal,
)

UPDATES = [Update(worker, cid(f"update {i}")) for i, worker in enumerate(WORKERS)]


def offer(bond: int, *kinds: JobKind) -> RegisterWorker:
    offered = kinds or (JobKind.TRAIN, JobKind.EVALUATE)
    return RegisterWorker(VALIDATORS[0].address, 1, offered, Amount(bond))


def order(payment: int) -> SubmitJob:
    return SubmitJob(JobKind.EVALUATE, (cid("m"),), cbor.encode([]), Amount(payment), 50)


def test_a_worker_locks_a_bond_and_has_it_back_when_it_leaves() -> None:
    world, worker = World(), WORKERS[0]
    assert world.do((worker, offer(WORKER_BOND - 1))) == ("bond_too_low",)
    world.do((worker, offer(WORKER_BOND)))
    assert world.balance(worker.address) == FUNDS - WORKER_BOND - 2 * FEE
    world.do((worker, offer(3 * WORKER_BOND)))
    world.do((worker, offer(2 * WORKER_BOND)))
    assert world.balance(worker.address) == FUNDS - 2 * WORKER_BOND - 4 * FEE
    assert world.do((worker, RetireWorker())) == ("ok",)
    assert world.found(WorkerLeft) == [WorkerLeft(worker.address, Amount(2 * WORKER_BOND))]
    assert world.balance(worker.address) == FUNDS - 5 * FEE
    assert read_worker(world.state, worker.address) is None


def test_who_cannot_pay_the_bond_is_no_worker() -> None:
    world = World()
    assert world.do((ALICE, offer(FUNDS))) == ("funds_insufficient",)
    assert list_workers(world.state) == ()


def test_a_full_table_gives_its_cheapest_place_to_a_higher_bond(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("p2p_aios.ledger.compute.workers.WORKERS_MAX", 2)
    world = World()
    cheap, dear, late = WORKERS
    world.do((cheap, offer(WORKER_BOND)), (dear, offer(2 * WORKER_BOND)))
    assert world.do((late, offer(WORKER_BOND))) == ("too_many_workers",)
    assert world.do((cheap, offer(WORKER_BOND, JobKind.TRAIN))) == ("ok",), "it has its place"
    assert world.do((late, offer(WORKER_BOND + 1))) == ("ok",)
    assert world.found(WorkerRetired) == [WorkerRetired(cheap.address)]
    assert world.found(WorkerLeft) == [WorkerLeft(cheap.address, WORKER_BOND)]
    assert {w.address for w in list_workers(world.state)} == {dear.address, late.address}


def test_a_displaced_worker_ends_its_round_first(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("p2p_aios.ledger.compute.workers.WORKERS_MAX", 3)
    world = World()
    world.register_workers()
    task = world.last_id(ALICE, make_task(rounds=1, commit_blocks=4, reveal_blocks=4))
    world.block()
    world.do(*((u.worker, world.commit(task, 0, u)) for u in UPDATES))
    assert world.do((BOB, offer(2 * WORKER_BOND))) == ("ok",)
    (gone,) = world.found(WorkerRetired)
    assert world.found(WorkerLeft) == []
    assert set(world.do(*((u.worker, reveal(task, 0, u)) for u in UPDATES))) == {"ok"}
    events = world.blocks(8)
    assert WorkerLeft(gone.worker, WORKER_BOND) in events
    assert read_worker(world.state, gone.worker) is None


@pytest.mark.parametrize("is_assigned", [False, True])
def test_a_full_queue_gives_the_cheapest_jobs_place_to_a_higher_payment(
    monkeypatch: pytest.MonkeyPatch, is_assigned: bool
) -> None:
    monkeypatch.setattr("p2p_aios.ledger.compute.jobs.JOBS_OPEN_MAX", 2)
    world = World()
    if is_assigned:
        world.register_workers()
    cheap, dear = world.last_id(ALICE, order(5)), world.last_id(ALICE, order(9))
    world.block()
    assert world.do((BOB, order(5))) == ("too_many_jobs",)
    assert world.do((BOB, order(6))) == ("ok",)
    assert world.found(JobRefunded) == [
        JobRefunded(cheap, ALICE.address, Amount(5), "job_displaced")
    ]
    found = read_job(world.state, dear)
    assert found is not None
    assert found.status is (JobStatus.ASSIGNED if is_assigned else JobStatus.QUEUED)
    world.block()
    assert sum(worker.held for worker in list_workers(world.state)) == 2 * is_assigned


@pytest.mark.parametrize("phase", ["waiting", "commit", "reveal", "inspect"])
def test_a_full_table_gives_the_cheapest_tasks_place_to_a_higher_escrow(
    monkeypatch: pytest.MonkeyPatch, phase: str
) -> None:
    """Whatever it was doing: every bond goes back, those of hidden updates too."""
    monkeypatch.setattr("p2p_aios.ledger.learning.submission.TASKS_OPEN_MAX", 1)
    world, cheap = World(), make_task()
    if phase != "waiting":
        world.register_workers()
    task = world.last_id(ALICE, cheap)
    if phase != "waiting":
        world.block()
        shown = {"commit": 2, "reveal": 3, "inspect": 3}[phase]
        world.do(*((u.worker, world.commit(task, 0, u)) for u in UPDATES[:shown]))
        revealed = {"commit": 0, "reveal": 1, "inspect": 3}[phase]
        world.do(*((u.worker, reveal(task, 0, u)) for u in UPDATES[:revealed]))
    assert world.do((BOB, cheap)) == ("too_many_tasks",)
    dearer = replace(cheap, budget=Amount(cheap.budget + AIOS))
    assert world.do((BOB, dearer)) == ("ok",)
    ended = [event.task for event in world.found(TaskFinished)]
    assert ended == [task]
    voided = world.found(RoundVoided)
    assert {each.code for each in voided} == (set() if phase == "waiting" else {"task_displaced"})
    # Whoever has seen the updates pays for them, also if it displaces its own task.
    assert [each.paid for each in voided if each.contributors] == (
        [10 * AIOS] if phase == "inspect" else []
    )
    record = read_task(world.state, task)
    assert record is not None
    assert (record.status, record.escrow) == (TaskStatus.FINISHED, 0)
    assert {worker.seats for worker in list_workers(world.state)} <= {0}

"""What a node owes, read off the state alone: who, when, and no longer than that."""

from dataclasses import replace
from typing import Any

import pytest

from p2p_aios.codec import cbor
from p2p_aios.crypto.merkle import merkle_root
from p2p_aios.ledger.execute import Execution
from p2p_aios.ledger.lookup import read_job
from p2p_aios.node.program import WORK
from p2p_aios.node.work.audits import AuditDuty, ReportDuty
from p2p_aios.node.work.duties import DutyBook
from p2p_aios.node.work.jobs import JobDuty
from p2p_aios.node.work.kinds import Duty
from p2p_aios.node.work.learning import ExamineDuty, RevealDuty, TrainDuty
from p2p_aios.node.work.panel import AttestDuty, InspectDuty, SealDuty
from p2p_aios.node.work.returning import ReturnDuty
from p2p_aios.params import Params
from p2p_aios.types.compute import JobKind, RegisterWorker, SubmitJob
from p2p_aios.types.money import Transfer
from p2p_aios.types.registry import ReturnValidator
from p2p_aios.types.rows import OfferRows, RevealRows, RowShape
from p2p_aios.units import AIOS, Address, Amount, Hash
from tests.ledger.compute.panel import report, seal
from tests.ledger.compute.test_jobs import CHEAP, job_of, offer, receipt_for
from tests.ledger.world import (
    ALICE,
    PARAMS,
    VALIDATORS,
    WORKER_BOND,
    WORKERS,
    Update,
    World,
    attest,
    cid,
    inspect,
    key,
    make_task,
    reveal,
)

HOME, ELSEWHERE = VALIDATORS[0].address, VALIDATORS[1].address
UPDATES = [Update(worker, cid(f"update {i}")) for i, worker in enumerate(WORKERS)]


class FollowedWorld(World):
    """A chain with a book that follows it for each validator."""

    def __init__(self, params: Params = PARAMS) -> None:
        super().__init__(params)
        self.followed = {
            validator.address: DutyBook(validator.address, WORK) for validator in VALIDATORS
        }
        for book in self.followed.values():
            book.read(self.state)

    def block(self, *transactions: Any, **context: Any) -> Execution:
        execution = super().block(*transactions, **context)
        for book in self.followed.values():
            before = set(book.due)
            fresh = book.follow(self.state, [execution.writes])
            assert set(fresh) == book.due.keys() - before
        return execution


def open_task(**changes: object) -> tuple[FollowedWorld, Hash]:
    world = FollowedWorld()
    world.register_workers()
    task = world.last_id(ALICE, make_task(**changes))
    world.block()
    return world, task


def due(world: FollowedWorld, validator: Address = HOME) -> set[Duty]:
    """Whoever follows each block knows the same as whoever reads the whole state now."""
    book = DutyBook(validator, WORK)
    assert set(book.read(world.state)) == book.due.keys()
    if validator in world.followed:
        assert world.followed[validator].due.keys() == book.due.keys()
    return set(book.due)


def test_a_round_from_its_first_commit_to_its_end() -> None:
    world, task = open_task()
    training = {TrainDuty(task, 0, worker.address) for worker in WORKERS}
    assert due(world) == training
    assert due(world, ELSEWHERE) == set(), "their contributors are at home elsewhere"
    first = UPDATES[0]
    world.do((first.worker, world.commit(task, 0, first)))
    assert due(world) == training - {TrainDuty(task, 0, first.worker.address)}
    world.do(*((u.worker, world.commit(task, 0, u)) for u in UPDATES[1:]))
    assert due(world) == {RevealDuty(task, 0, worker.address) for worker in WORKERS}
    world.do(*((u.worker, reveal(task, 0, u)) for u in UPDATES))
    for validator in VALIDATORS:
        assert due(world, validator.address) == {InspectDuty(task, 0)}
    world.say(inspect(task), 1)
    assert due(world, ELSEWHERE) == set()
    assert due(world) == {InspectDuty(task, 0)}
    world.say(inspect(task), 0, 2)
    world.block()
    assert due(world) == due(world, ELSEWHERE) == {SealDuty(task, 0)}
    world.block(world.seal(1, attest(task)))
    assert due(world, ELSEWHERE) == set()
    world.block(*(world.seal(seat, attest(task)) for seat in (0, 2, 3)))
    assert due(world) == due(world, ELSEWHERE) == {AttestDuty(task, 0)}
    world.say(attest(task), 0, 1)
    assert due(world) == set()
    world.say(attest(task), 2)
    world.block()
    assert due(world) == {TrainDuty(task, 1, worker.address) for worker in WORKERS}


def test_an_examiner_reveals_its_rows_after_the_commitments() -> None:
    world = FollowedWorld()
    world.register_workers()
    owners = WORKERS[:3]
    extra = key("trainer")
    world.do((ALICE, Transfer(extra.address, Amount(100 * AIOS))))
    world.do((extra, RegisterWorker(HOME, 2, (JobKind.TRAIN,), WORKER_BOND)))
    rows = cid("rows")
    shape = RowShape(60, 64, 10)
    offers = [
        world.last_id(owner, OfferRows(merkle_root([rows]), 1, shape, Amount(0), WORKER_BOND))
        for owner in owners
    ]
    examined = make_task(test_shard=None, test_rows=180, examiners=tuple(offers), rounds=1, seats=1)
    task = world.last_id(ALICE, replace(examined, updates_min=1))
    world.block()
    assert due(world) == {TrainDuty(task, 0, extra.address)}
    update = Update(extra, cid("update"))
    world.do((extra, world.commit(task, 0, update)))
    examining = {ExamineDuty(task, 0, owner.address) for owner in owners}
    assert due(world) == examining | {RevealDuty(task, 0, extra.address)}
    world.do((owners[0], RevealRows(task, 0, rows, ())))
    assert ExamineDuty(task, 0, owners[0].address) not in due(world)


def test_who_did_not_commit_has_nothing_to_reveal() -> None:
    world, task = open_task(commit_blocks=2)
    world.do(*((u.worker, world.commit(task, 0, u)) for u in UPDATES[:2]))
    world.blocks(2)
    assert due(world) == {RevealDuty(task, 0, u.worker.address) for u in UPDATES[:2]}


def test_a_task_without_workers_asks_nothing() -> None:
    world = FollowedWorld()
    world.last_id(ALICE, make_task())
    world.block()
    assert due(world) == set()


def test_a_stranger_to_the_panel_attests_nothing() -> None:
    world, task = open_task()
    world.do(*((u.worker, world.commit(task, 0, u)) for u in UPDATES))
    world.do(*((u.worker, reveal(task, 0, u)) for u in UPDATES))
    assert due(world, ALICE.address) == set()


@pytest.mark.parametrize("is_home", [True, False])
def test_a_job_is_due_from_its_assignment_to_its_deadline(is_home: bool) -> None:
    world = FollowedWorld()
    worker = WORKERS[0]
    world.do((worker, RegisterWorker(HOME, 1, (JobKind.EVALUATE,), WORKER_BOND)))
    order = SubmitJob(JobKind.EVALUATE, (cid("m"), cid("s")), cbor.encode([]), Amount(AIOS), 2)
    job = world.last_id(ALICE, order)
    assert due(world) == set(), "it waits for a draw"
    world.block()
    mine = {JobDuty(job, 0, worker.address)}
    assert due(world, HOME if is_home else ELSEWHERE) == (mine if is_home else set())
    world.blocks(3)
    record = read_job(world.state, job)
    assert record is not None
    assert all(isinstance(duty, JobDuty) and duty.assignment > 0 for duty in due(world))


def test_an_audit_is_due_until_each_member_has_published_its_output(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Also after the decision: who has sealed the right output in time is paid for it."""
    monkeypatch.setattr("p2p_aios.ledger.compute.audits.AUDITED_ONE_OF", 1)
    world = FollowedWorld()
    world.do((WORKERS[0], offer()))
    id = world.last_id(ALICE, CHEAP)
    world.block()
    world.do((WORKERS[0], receipt_for(job_of(world, id))))
    world.block()
    for validator in VALIDATORS:
        assert due(world, validator.address) == {AuditDuty(id)}
    world.block(*(seal(world, id, cid("output"), seat) for seat in range(4)))
    assert due(world) == due(world, ELSEWHERE) == {ReportDuty(id)}
    world.say(report(id, cid("output")), 1, 2, 3)
    assert due(world, ELSEWHERE) == set()
    assert due(world) == {ReportDuty(id)}
    world.say(report(id, cid("output")), 0)
    assert due(world) == set()


def test_a_validator_that_was_away_returns() -> None:
    # Founders with so much influence that a few rewards change nothing.
    world = FollowedWorld(replace(PARAMS, founding_epochs=5817))
    for number in range(20 * world.params.epoch_blocks):
        world.block(proposer=1 + number % 3)
        if ReturnDuty() in world.followed[HOME].due:
            break
    assert due(world) == {ReturnDuty()}
    assert due(world, ELSEWHERE) == set()
    world.say(ReturnValidator(), 0)
    assert due(world) == set()


def test_a_worker_that_moves_takes_its_duties_along() -> None:
    world, task = open_task()
    mover, stayers = WORKERS[0], WORKERS[1:]
    world.do((mover, RegisterWorker(ELSEWHERE, 2, (JobKind.TRAIN,), WORKER_BOND)))
    assert due(world, ELSEWHERE) == {TrainDuty(task, 0, mover.address)}
    assert due(world) == {TrainDuty(task, 0, worker.address) for worker in stayers}
    world.do((mover, RegisterWorker(HOME, 2, (JobKind.TRAIN,), WORKER_BOND)))
    assert due(world, ELSEWHERE) == set()
    assert len(due(world)) == len(WORKERS)


def test_several_blocks_are_followed_at_once() -> None:
    world, task = open_task()
    late = DutyBook(HOME, WORK)
    late.read(world.state)
    writes = []
    for update in UPDATES:
        execution = world.block(world.transaction(update.worker, world.commit(task, 0, update)))
        writes.append(execution.writes)
    fresh = late.follow(world.state, writes)
    assert set(fresh) == due(world) == {RevealDuty(task, 0, u.worker.address) for u in UPDATES}

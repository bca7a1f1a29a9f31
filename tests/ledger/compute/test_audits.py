"""Audits of jobs: some are repeated by the committee, and a wrong output costs place and bond."""

from dataclasses import replace

import pytest

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.audits import AUDIT_BLOCKS, AUDIT_INDEX, AUDITS, SEALING_BLOCKS
from p2p_aios.ledger.compute.workers import registered_workers
from p2p_aios.ledger.lookup import read_worker
from p2p_aios.ledger.registry.backing import contribution_of
from p2p_aios.ledger.scores.formula import NEWCOMER
from p2p_aios.ledger.scores.scoring import reputation_of
from p2p_aios.ledger.state import State
from p2p_aios.types.action import Action
from p2p_aios.types.audit import (
    AuditOpened,
    AuditPassed,
    ReportsOpened,
    SealOutput,
    WorkerStruck,
)
from p2p_aios.types.compute import RetireWorker, SubmitJob, WorkerLeft
from p2p_aios.types.contribution import Kind
from p2p_aios.units import AIOS, ZERO_HASH, Amount, Cid, Fixed, Hash
from tests.ledger.compute.panel import audit, report, seal
from tests.ledger.compute.test_jobs import BY_ADDRESS, CHEAP, ORDER, job_of, offer, receipt_for
from tests.ledger.world import ALICE, VALIDATORS, WORKER_BOND, WORKERS, World, cid

RIGHT, WRONG = cid("output"), cid("wrong")


@pytest.fixture(autouse=True)
def always(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("p2p_aios.ledger.compute.audits.AUDITED_ONE_OF", 1)


def finish_job(world: World, output: Cid = RIGHT, order: SubmitJob = ORDER) -> Hash:
    """A job of the first worker, paid in the last block."""
    id = world.last_id(ALICE, order)
    world.block()
    job = job_of(world, id)
    assert job.worker is not None
    assert world.do((BY_ADDRESS[job.worker], receipt_for(job, output=output))) == ("ok",)
    return id


def audited(output: Cid = RIGHT) -> tuple[World, Hash]:
    """A world with one worker, whose job is audited now."""
    world = World()
    world.do((WORKERS[0], offer()))
    id = finish_job(world, output)
    world.block()
    assert [event.job for event in world.found(AuditOpened)] == [id]
    return world, id


def test_a_right_output_passes() -> None:
    world, id = audited()
    world.block(*(seal(world, id, RIGHT, seat) for seat in range(4)))
    assert world.events == [ReportsOpened(id)]
    world.say(report(id, RIGHT), 0, 1)
    assert world.events == []
    world.say(report(id, RIGHT), 2)
    assert world.found(AuditPassed) == [AuditPassed(id, WORKERS[0].address)]
    worker = read_worker(world.state, WORKERS[0].address)
    assert worker is not None
    assert (worker.bond, worker.audits) == (WORKER_BOND, 0)


@pytest.mark.parametrize("right", [RIGHT, None])
def test_a_wrong_output_costs_place_and_bond(right: Cid | None) -> None:
    world, id = audited(WRONG)
    world.block(*(seal(world, id, right, seat) for seat in range(4)))
    reserve, reward = world.supply.reserve, world.supply.reward
    world.say(report(id, right), 0, 1, 2)
    address = WORKERS[0].address
    assert world.found(WorkerStruck) == [WorkerStruck(id, address, WORKER_BOND)]
    assert world.supply.reserve == reserve + WORKER_BOND - reward
    assert read_worker(world.state, address) is None
    assert world.bonds == 0
    # It may come back, with a new bond.
    assert world.do((WORKERS[0], offer())) == ("ok",)
    assert world.bonds == WORKER_BOND


def test_a_worker_cannot_leave_before_its_audit() -> None:
    world = World()
    world.do((WORKERS[0], offer()))
    id = finish_job(world, WRONG)
    world.do((WORKERS[0], RetireWorker()))
    assert world.found(WorkerLeft) == []
    audit(world, id, RIGHT, 0, 1, 2)
    assert world.found(WorkerStruck)
    assert world.bonds == 0


def test_without_a_quorum_the_worker_is_not_judged() -> None:
    world, id = audited(WRONG)
    sealed = [seal(world, id, RIGHT, seat) for seat in (0, 1)]
    world.block(*sealed, *(seal(world, id, None, seat) for seat in (2, 3)))
    world.say(report(id, RIGHT), 0, 1)
    world.say(report(id, None), 2)
    world.do((WORKERS[0], RetireWorker()))
    events = world.blocks(AUDIT_BLOCKS + 1)
    assert not any(isinstance(event, WorkerStruck) for event in events)
    assert any(isinstance(event, WorkerLeft) for event in events)
    assert AUDITS.prefix + id not in world.state
    assert AUDIT_INDEX.decode(world.state[AUDIT_INDEX.prefix]).open == ()


def refusal(world: World, sender: KeyPair, action: Action) -> str:
    with pytest.raises(Invalid) as caught:
        world.execute([world.free(sender, action)])
    return caught.value.code


def test_each_member_reports_once_and_late_reports_are_valid() -> None:
    """A refused one would block the next transactions of its sender."""
    world, id = audited()
    assert refusal(world, VALIDATORS[0], report(id, RIGHT)) == "audit_not_reporting"
    audit(world, id, RIGHT, 0, 1, 2)
    assert world.say(report(id, RIGHT), 3) == ("ok",)
    assert world.events == []
    assert refusal(world, VALIDATORS[3], report(id, RIGHT)) == "already_reported"
    assert refusal(world, ALICE, report(id, RIGHT)) == "not_on_panel"
    assert refusal(world, VALIDATORS[0], report(Hash(bytes(32)), RIGHT)) == "unknown_audit"


def test_a_member_publishes_what_it_has_sealed() -> None:
    """So it cannot copy what others have found."""
    world, id = audited()
    world.block(*(seal(world, id, WRONG, seat) for seat in range(4)))
    assert refusal(world, VALIDATORS[0], SealOutput(id, ZERO_HASH)) == "already_sealed"
    assert refusal(world, VALIDATORS[0], report(id, RIGHT)) == "seal_mismatch"


def decisions(world: World, seat: int) -> tuple[int, Fixed]:
    """(value of its decisions, its reputation for them)."""
    found = contribution_of(State(world.state), VALIDATORS[seat].address)
    values = (each.value for each in found.scores if each.kind is Kind.DECISIONS)
    return sum(values), reputation_of(found, Kind.DECISIONS)


def test_slow_members_are_paid_until_outputs_are_public() -> None:
    world = World()
    world.do((WORKERS[0], offer()))
    id = finish_job(world, order=replace(ORDER, surcharge=Amount(AIOS)))
    world.block()
    world.block(*(seal(world, id, RIGHT, seat) for seat in range(3)))
    assert world.events == [], "the fourth still has time"
    world.blocks(SEALING_BLOCKS - 1)
    assert refusal(world, VALIDATORS[0], report(id, RIGHT)) == "audit_not_reporting"
    world.block(seal(world, id, RIGHT, 3))
    assert world.found(ReportsOpened)
    world.say(report(id, RIGHT), 0, 1, 3)
    world.say(report(id, RIGHT), 2)  # after the decision
    # A quarter of the weight, and a quarter of the value.
    assert [decisions(world, seat)[0] for seat in range(4)] == [AIOS // 16] * 4


def test_who_seals_when_outputs_are_public_gets_nothing() -> None:
    world = World()
    world.do((WORKERS[0], offer()))
    id = finish_job(world, order=replace(ORDER, surcharge=Amount(AIOS)))
    world.block()
    world.block(*(seal(world, id, RIGHT, seat) for seat in range(3)))
    events = world.blocks(SEALING_BLOCKS + 1)
    assert ReportsOpened(id) in events
    world.block(seal(world, id, RIGHT, 3))
    world.say(report(id, RIGHT), 0, 1, 2, 3)
    assert [decisions(world, seat)[0] for seat in range(4)] == [AIOS // 16] * 3 + [0]


def test_who_copies_the_output_of_the_worker_is_found_out() -> None:
    """It does not know how the others came to the output."""
    world, id = audited()
    guess = Hash(b"?" * 32)
    honest = [seal(world, id, RIGHT, seat) for seat in range(3)]
    world.block(*honest, seal(world, id, RIGHT, 3, guess))
    world.say(report(id, RIGHT, guess), 3)
    world.say(report(id, RIGHT), 0, 1, 2)
    assert world.found(AuditPassed)
    assert decisions(world, 3)[1] < NEWCOMER == decisions(world, 0)[1]


def test_a_wrong_report_costs_reputation() -> None:
    world, id = audited()
    world.block(*(seal(world, id, RIGHT, seat) for seat in range(3)), seal(world, id, WRONG, 3))
    world.say(report(id, WRONG), 3)
    world.say(report(id, RIGHT), 0, 1, 2)
    assert decisions(world, 3)[1] < NEWCOMER == decisions(world, 0)[1]


def test_a_valuable_job_takes_the_place_of_a_cheap_one(monkeypatch: pytest.MonkeyPatch) -> None:
    """Else somebody could protect wrong outputs with own jobs whose inputs nobody can fetch."""
    monkeypatch.setattr("p2p_aios.ledger.compute.audits.AUDITS_OPEN_MAX", 1)
    world = World()
    for worker in WORKERS:
        world.do((worker, offer()))
    opened = []
    for order in (CHEAP, ORDER, CHEAP):
        finish_job(world, order=order)
        world.block()
        opened.append(len(world.found(AuditOpened)))
    assert opened == [1, 1, 0]
    assert len(State(world.state).require(AUDIT_INDEX).open) == 1
    assert sum(each.audits for each in registered_workers(State(world.state))) == 1


@pytest.mark.parametrize("order", [CHEAP, ORDER])
def test_a_decided_audit_gives_its_place_to_any_job(
    monkeypatch: pytest.MonkeyPatch, order: SubmitJob
) -> None:
    """Else all places are taken on a busy chain, and wrong outputs are safe."""
    monkeypatch.setattr("p2p_aios.ledger.compute.audits.AUDITS_OPEN_MAX", 1)
    world, decided = audited()
    audit(world, decided, RIGHT, 0, 1, 2)
    wrong = finish_job(world, WRONG, order)
    world.block()
    assert [event.job for event in world.found(AuditOpened)] == [wrong]
    audit(world, wrong, RIGHT, 0, 1, 2)
    assert world.found(WorkerStruck) == [WorkerStruck(wrong, WORKERS[0].address, WORKER_BOND)]


def test_no_block_decides_about_many_audits(monkeypatch: pytest.MonkeyPatch) -> None:
    """Else a thousand results in one block delay the next one by half a second."""
    monkeypatch.setattr("p2p_aios.ledger.compute.audits.CHOSEN_PER_BLOCK", 1)
    world = World()
    world.do(*((worker, offer()) for worker in WORKERS))
    jobs = [world.last_id(ALICE, replace(ORDER, window_blocks=9)) for _ in WORKERS]
    world.block()
    results = []
    for job in (job_of(world, id) for id in jobs):
        assert job.worker is not None
        results.append((BY_ADDRESS[job.worker], receipt_for(job)))
    assert set(world.do(*results)) == {"ok"}
    opened = []
    for _ in range(4):
        world.block()
        opened.append(len(world.found(AuditOpened)))
    assert opened == [1, 1, 1, 0]


@pytest.mark.parametrize(("order", "least", "most"), [(CHEAP, 1, 14), (ORDER, 15, 35)])
def test_expensive_jobs_are_audited_more_often(
    order: SubmitJob, least: int, most: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One of eight, or in proportion to the value: here two of five."""
    monkeypatch.setattr("p2p_aios.ledger.compute.audits.AUDITED_ONE_OF", 8)
    world, opened = World(), 0
    world.do((WORKERS[0], offer()))
    for _ in range(60):
        id = finish_job(world, order=order)
        world.block()
        if world.found(AuditOpened):
            opened += 1
            audit(world, id, RIGHT, 0, 1, 2)
    assert least <= opened <= most

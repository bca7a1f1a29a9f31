"""Standing work: each worker gets a small job from the chain, once in an epoch."""

from collections import Counter
from dataclasses import replace

import pytest

from p2p_aios.codec import schema
from p2p_aios.ledger.compute.audits import STANDING_AUDITED_ONE_OF
from p2p_aios.ledger.compute.records import JOBS
from p2p_aios.ledger.lookup import read_worker
from p2p_aios.ledger.registry.backing import contribution_of
from p2p_aios.ledger.scores.formula import STANDING_DIVISOR
from p2p_aios.ledger.scores.scoring import reputation_of
from p2p_aios.ledger.state import State
from p2p_aios.types.audit import WorkerStruck
from p2p_aios.types.compute import (
    JobAssigned,
    JobKind,
    JobRefunded,
    RegisterWorker,
    RetireWorker,
    StandingArguments,
    SubmitJob,
)
from p2p_aios.types.contribution import Kind, RewardPaid
from p2p_aios.units import AIOS, Address, Amount, Fixed
from tests.ledger.compute.panel import audit
from tests.ledger.compute.test_jobs import BY_ADDRESS, CHEAP, job_of, offer, receipt_for
from tests.ledger.world import ALICE, PARAMS, VALIDATORS, WORKER_BOND, WORKERS, World, cid

EPOCH = PARAMS.epoch_blocks


def live(world: World, blocks: int, *, is_present: bool = True) -> list[JobAssigned]:
    """Let all workers answer for some blocks. Returns what they got."""
    given: list[JobAssigned] = []
    answers: list[JobAssigned] = []
    for _ in range(blocks):
        world.do(*((BY_ADDRESS[e.worker], receipt_for(job_of(world, e.job))) for e in answers))
        found = world.found(JobAssigned)
        given += found
        answers = found if is_present else []
    return given


def reputation(world: World, who: Address) -> Fixed:
    return reputation_of(contribution_of(State(world.state), who), Kind.STANDING)


def settled_world(*bonds: int) -> World:
    """Its workers have locked these bonds for a whole epoch."""
    world = World()
    for worker, bond in zip(WORKERS, bonds, strict=False):
        terms = RegisterWorker(VALIDATORS[0].address, 1, (JobKind.STANDING,), Amount(bond))
        assert world.do((worker, terms)) == ("ok",)
    world.blocks(2 * EPOCH - world.height)
    return world


def test_every_worker_gets_one_in_each_epoch_and_different_work() -> None:
    world = settled_world(WORKER_BOND, WORKER_BOND, WORKER_BOND)
    given = live(world, 3 * EPOCH)
    assert Counter(each.worker for each in given) == {each.address: 3 for each in WORKERS}
    assert len({each.job for each in given}) == 9


def test_it_earns_rewards_by_bond_and_influence_without_any_order() -> None:
    world = settled_world(WORKER_BOND, 3 * WORKER_BOND)
    live(world, EPOCH)
    world.blocks(1)
    paid = {each.contributor: each.amount for each in world.found(RewardPaid)}
    small, large = (paid[each.address] for each in WORKERS[:2])
    assert small > 0
    assert abs(large - 3 * small) <= 3
    found = contribution_of(State(world.state), WORKERS[0].address)
    assert found.influence >= small


def test_no_order_changes_what_it_earns() -> None:
    """Else a cheap order from oneself would replace hours of standing work."""
    world = World()
    world.do((WORKERS[0], offer(1, JobKind.EVALUATE, JobKind.STANDING)))
    before = reputation(world, WORKERS[0].address)
    id = world.last_id(ALICE, replace(CHEAP, surcharge=Amount(AIOS)))
    world.block()
    assert world.do((WORKERS[0], receipt_for(job_of(world, id)))) == ("ok",)
    assert reputation(world, WORKERS[0].address) == before


def test_only_those_get_it_who_offer_it() -> None:
    """Its owner can switch it off."""
    world = World()
    world.do((WORKERS[0], offer(1, JobKind.EVALUATE)))
    assert live(world, 3 * EPOCH) == []


def test_nobody_can_order_it() -> None:
    order = SubmitJob(JobKind.STANDING, (), b"", Amount(0), 3)
    assert World().do((ALICE, order)) == ("kind_not_for_order",)


def test_a_bond_counts_once_in_an_epoch() -> None:
    """Who raises it must wait for a whole epoch. So the same coins cannot earn for several."""
    world = settled_world(WORKER_BOND)
    higher = RegisterWorker(VALIDATORS[0].address, 1, (JobKind.STANDING,), Amount(2 * WORKER_BOND))
    assert world.do((WORKERS[0], higher)) == ("ok",)
    raised = world.height
    given = []
    while not given:
        given = live(world, 1)
    assert world.height >= raised + EPOCH
    arguments = schema.decode(StandingArguments, job_of(world, given[0].job).order.arguments)
    assert arguments.bond == 2 * WORKER_BOND


def test_a_missing_answer_costs_reputation_and_leaves_nothing_behind() -> None:
    world = settled_world(WORKER_BOND)
    before = reputation(world, WORKERS[0].address)
    (given,) = live(world, EPOCH, is_present=False)
    events = world.blocks(EPOCH // 2 + 1)
    assert JobRefunded(given.job, WORKERS[0].address, Amount(0), "deadline_missed") in events
    assert reputation(world, WORKERS[0].address) < before
    assert JOBS.prefix + given.job not in world.state


def test_workers_that_are_off_get_hardly_any_orders() -> None:
    """Else those with large bonds would hold up jobs and rounds for days."""
    world = settled_world(WORKER_BOND)
    live(world, 6 * EPOCH, is_present=False)
    world.do((WORKERS[1], offer()))
    offline = read_worker(world.state, WORKERS[0].address)
    present = read_worker(world.state, WORKERS[1].address)
    assert offline is not None
    assert present is not None
    assert (offline.missed, offline.chance) == (6, WORKER_BOND >> 6)
    assert present.chance == WORKER_BOND
    live(world, EPOCH)
    returned = read_worker(world.state, WORKERS[0].address)
    assert returned is not None
    assert returned.chance == WORKER_BOND


def test_nobody_gets_rid_of_missed_work_by_leaving() -> None:
    world = settled_world(WORKER_BOND)
    while not (offline := read_worker(world.state, WORKERS[0].address)).held:
        world.block()
    assert world.do((WORKERS[0], RetireWorker())) == ("ok",)
    world.blocks(EPOCH)
    assert read_worker(world.state, WORKERS[0].address) is None
    terms = RegisterWorker(VALIDATORS[0].address, 1, (JobKind.STANDING,), WORKER_BOND)
    assert world.do((WORKERS[0], terms)) == ("ok",)
    back = read_worker(world.state, WORKERS[0].address)
    assert back is not None
    assert back.missed == offline.missed + 1
    live(world, 2 * EPOCH)
    assert read_worker(world.state, WORKERS[0].address).chance == WORKER_BOND, "it can make good"


def test_a_wrong_answer_costs_the_bond(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("p2p_aios.ledger.compute.audits.STANDING_AUDITED_ONE_OF", 1)
    world = settled_world(WORKER_BOND)
    (given,) = live(world, EPOCH)
    world.blocks(2)
    audit(world, given.job, cid("right"), 0, 1, 2)
    address = WORKERS[0].address
    assert world.found(WorkerStruck) == [WorkerStruck(given.job, address, WORKER_BOND)]
    assert read_worker(world.state, address) is None


def test_cheap_orders_cannot_keep_others_from_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """Neither by taking all places first, nor by taking the place of a standing job."""
    monkeypatch.setattr("p2p_aios.ledger.compute.jobs.JOBS_OPEN_MAX", 1)
    world = settled_world(WORKER_BOND, WORKER_BOND)
    given: list[JobAssigned] = []
    for number in range(EPOCH):
        world.last_id(ALICE, replace(CHEAP, payment=Amount(CHEAP.payment + number)))
        given += [each for each in world.found(JobAssigned) if job_of(world, each.job).is_standing]
    assert {each.worker for each in given} == {each.address for each in WORKERS[:2]}
    assert all(JOBS.prefix + each.job in world.state for each in given[-1:])


def test_the_state_does_not_grow() -> None:
    world = settled_world(WORKER_BOND, WORKER_BOND, WORKER_BOND)
    live(world, 20 * EPOCH)
    world.blocks(130)
    left = [key for key in world.state if key.startswith(JOBS.prefix)]
    assert len(left) <= len(WORKERS)


def test_wrong_answers_lose_more_than_they_earn() -> None:
    """Also for somebody who cannot do the work at all."""
    assert STANDING_AUDITED_ONE_OF < STANDING_DIVISOR

"""Version 4 of `compute`: cancelled jobs, and workers that are not there."""

from dataclasses import replace

import pytest

from p2p_aios.codec.versions import version_of
from p2p_aios.errors import Invalid
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.compute import presence
from p2p_aios.ledger.compute.queries import GetOffers, ListWorkers, get_offers, list_workers
from p2p_aios.ledger.compute.records import WORKER_CLAIMS, JobStatus
from p2p_aios.ledger.lookup import read_worker
from p2p_aios.ledger.state import State
from p2p_aios.types.activation import AdoptChapter, Edition
from p2p_aios.types.compute import CancelJob, JobKind, ReportWorker, RetireWorker, WorkerCondition
from p2p_aios.units import ZERO_HASH
from tests.ledger.compute.test_batch_parts import (
    BASE,
    FIRST,
    PRICE,
    RIGHT,
    SECOND,
    WITHHELD,
    batch_offer,
    batch_world,
    deliver,
    part_order,
)
from tests.ledger.compute.test_jobs import job_of, receipt_for
from tests.ledger.world import ALICE, BOB, PARAMS, WORKERS, World

READY, MISSED, SILENT, STOPPED = WorkerCondition
STOP, BACK = ReportWorker(False), ReportWorker(True)
OFFER = replace(batch_offer(), kinds=(JobKind.EVALUATE, JobKind.BATCH))
ORDERS = pytest.mark.parametrize("order", [part_order(), part_order(kind=JobKind.EVALUATE)])


def world_of_one(offer=OFFER, version=4):
    editions = (
        replace(e, version=version) if e.chapter == "compute" else e for e in FIRST_EDITIONS
    )
    world = World(chapters=tuple(editions))
    world.do((WORKERS[0], offer))
    return world


def listed(world):
    workers = list_workers.answer(world.state, PARAMS, ListWorkers())
    offers = get_offers.answer(world.state, PARAMS, GetOffers(BASE)).workers
    assert [it.condition for it in workers] == [it.condition for it in offers]
    return next(worker for worker in workers if worker.address == FIRST)


def worker_for(world, order):
    id = world.last_id(BOB, replace(order, window_blocks=20))
    world.block()
    return job_of(world, id).worker


@ORDERS
def test_only_its_submitter_gets_a_waiting_job_back_and_only_once(order):
    world = world_of_one()
    world.do((WORKERS[0], STOP))
    id = world.last_id(ALICE, order)
    assert world.do((BOB, CancelJob(id))) == ("not_submitter",)
    assert world.do((ALICE, CancelJob(ZERO_HASH))) == ("unknown_job",)
    before, cancel = world.balance(ALICE.address), world.transaction(ALICE, CancelJob(id))
    world.block(cancel)
    assert world.balance(ALICE.address) == before + PRICE - cancel.body.fee
    assert world.do((ALICE, CancelJob(id))) == ("job_closed",)


@ORDERS
def test_a_cancel_that_overtakes_the_receipt_takes_nothing_from_the_worker(order):
    world = world_of_one()
    id = world.last_id(ALICE, order)
    assert world.do((ALICE, CancelJob(id))) == ("ok",)
    assert version_of(job_of(world, id)) <= 3, "a worker of 0.13.0 must still read it"
    audit = deliver(world, id)
    if order.kind is JobKind.BATCH:
        world.say(audit.report(RIGHT), 0, 1, 2)
    assert (job_of(world, id).status, job_of(world, id).code) == (JobStatus.SETTLED, None)


@ORDERS
def test_a_cancelled_job_gets_no_second_attempt(order):
    world = world_of_one()
    id = world.last_id(ALICE, order)
    world.do((ALICE, CancelJob(id)))
    before = world.balance(ALICE.address)
    world.blocks(order.window_blocks + 1)
    assert world.balance(ALICE.address) == before + PRICE
    assert (job_of(world, id).code, listed(world).held) == ("job_cancelled", 0)


def test_a_cancelled_part_that_fails_its_audit_is_refunded():
    world = world_of_one()
    audit = deliver(world, id := world.last_id(ALICE, part_order()))
    world.do((ALICE, CancelJob(id)))
    world.say(audit.report(WITHHELD), 0, 1)
    assert job_of(world, id).status is JobStatus.REFUNDED


def test_a_stopped_worker_hands_on_its_parts_at_once_and_works_again_when_back():
    world = batch_world()
    id = world.last_id(ALICE, part_order(window_blocks=20))
    world.do((WORKERS[1], batch_offer()))
    assert world.do((WORKERS[0], STOP), (ALICE, STOP)) == ("ok", "not_a_worker")
    assert job_of(world, id).worker == FIRST
    world.block()
    assert (job_of(world, id).worker, listed(world).condition) == (SECOND, STOPPED)
    assert worker_for(world, part_order()) == SECOND
    world.do((WORKERS[0], BACK))
    assert (worker_for(world, part_order()), listed(world).condition) == (FIRST, READY)


def test_all_submitters_avoid_who_has_missed_unless_nobody_else_fits():
    world = batch_world()
    world.last_id(ALICE, part_order())
    world.blocks(13)
    assert (listed(world).condition, listed(world).held) == (MISSED, 0)
    world.do((WORKERS[1], batch_offer(1)))
    assert worker_for(world, part_order()) == SECOND
    id = world.last_id(BOB, part_order())
    world.do((WORKERS[1], RetireWorker()))
    assert job_of(world, id).status is JobStatus.QUEUED
    world.block()
    assert world.do((WORKERS[0], receipt_for(job_of(world, id)))) == ("ok",)
    assert listed(world).condition is READY


def test_a_miss_outlasts_other_work_but_is_forgotten_in_the_end(monkeypatch):
    world = world_of_one()
    world.last_id(ALICE, part_order())
    world.blocks(13)
    deliver(world, world.last_id(ALICE, part_order(kind=JobKind.EVALUATE)))
    world.blocks(PARAMS.epoch_blocks)
    assert listed(world).condition is MISSED
    monkeypatch.setattr(presence, "MISS_KEPT_BLOCKS", PARAMS.epoch_blocks)
    world.blocks(PARAMS.epoch_blocks)
    assert listed(world).condition is READY


@ORDERS
@pytest.mark.parametrize("version", [3, 4])
def test_an_idle_worker_that_died_is_found_by_its_standing_work(version, order):
    kinds = (JobKind.EVALUATE, JobKind.STANDING, JobKind.BATCH)
    world = world_of_one(replace(OFFER, kinds=kinds), version)
    world.blocks(3 * PARAMS.epoch_blocks)
    assert listed(world).condition is SILENT
    if version == 3:
        for action in (STOP, CancelJob(ZERO_HASH), replace(OFFER, models=(BASE,))):
            with pytest.raises(Invalid, match="action"):
                world.do((WORKERS[0], action))
        world.say(AdoptChapter(Edition("compute", 4), 5), 0, 1, 2)
        world.blocks(2 * PARAMS.epoch_blocks)
    assert listed(world).absent_since
    world.do((WORKERS[1], OFFER))
    assert [worker_for(world, order) for _ in range(4)] == [SECOND] * 4


def test_names_and_absence_lie_beside_the_workers_record_and_go_with_it():
    world = world_of_one(replace(OFFER, models=(BASE,)))
    world.do((WORKERS[0], STOP))
    assert listed(world).models == (BASE,)
    assert version_of(read_worker(world.state, FIRST)) == 3
    world.do((WORKERS[0], RetireWorker()))
    assert State(world.state).get(WORKER_CLAIMS, FIRST) is None
    assert not presence.find_absent(State(world.state))

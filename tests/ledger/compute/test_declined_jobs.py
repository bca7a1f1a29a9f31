"""Version 5 of `compute`: a worker hands back a job."""

from collections import Counter
from dataclasses import replace
from random import Random

import pytest

from p2p_aios.codec import schema
from p2p_aios.codec.versions import version_of
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.admission import check_admission
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.compute.audits import AUDITS, undecided_jobs
from p2p_aios.ledger.compute.jobs import open_jobs
from p2p_aios.ledger.compute.parts import needs_of
from p2p_aios.ledger.compute.queries import GetJob, ListJobs, get_job, list_jobs
from p2p_aios.ledger.compute.records import DECLINES_MAX, JobDecline, JobStatus, decliners_of
from p2p_aios.ledger.lookup import read_worker
from p2p_aios.ledger.registry.backing import contribution_of
from p2p_aios.ledger.scores.formula import NEWCOMER
from p2p_aios.ledger.scores.scoring import reputation_of
from p2p_aios.ledger.state import State
from p2p_aios.types.activation import AdoptChapter, Edition
from p2p_aios.types.audit import PartFinding
from p2p_aios.types.compute import (
    CancelJob,
    DeclineJob,
    DeclineReason,
    JobDeclined,
    JobKind,
    RetireWorker,
)
from p2p_aios.types.contribution import Kind
from p2p_aios.types.engines import ListEngines
from tests.ledger.compute.test_absent_and_cancelled import (
    BACK,
    OFFER,
    READY,
    STOP,
    listed,
    world_of_one,
)
from tests.ledger.compute.test_batch_parts import (
    FIRST,
    PRICE,
    RIGHT,
    SECOND,
    batch_world,
    deliver,
    part_order,
)
from tests.ledger.compute.test_engines import TOY, TOY_OFFER, engine_order
from tests.ledger.compute.test_jobs import BY_ADDRESS, job_of, receipt_for
from tests.ledger.membership.test_private import RESEARCHER, SITE, Clinics
from tests.ledger.world import ALICE, BOB, PARAMS, VALIDATORS, WORKERS

MISSING = DeclineReason.INPUTS_MISSING
ANYTHING = replace(TOY_OFFER, kinds=(JobKind.TRAIN, *OFFER.kinds), submitters=(ALICE.address,))
SINGLE = part_order(kind=JobKind.EVALUATE, surcharge=PRICE)
KINDS = (part_order(), engine_order(), SINGLE, part_order(kind=JobKind.TRAIN))
ORDERS = pytest.mark.parametrize("order", KINDS, ids=["released", "engine", "evaluate", "train"])


def assigned(order, *others):
    """The first worker has the order. The others have joined afterwards."""
    world = world_of_one(ANYTHING, 5)
    id = world.last_id(ALICE, order)
    world.do(*((worker, ANYTHING) for worker in others))
    return world, id


def decline(world, id):
    job = job_of(world, id)
    worker = (BY_ADDRESS | {BOB.address: BOB})[job.worker]
    (receipt,) = world.block(world.free(worker, DeclineJob(id, job.nonce, MISSING))).receipts
    assert receipt.code == "ok"


def view_of(world, id):
    return get_job.answer(world.state, PARAMS, GetJob(id))


def admit(world, sender, action):
    return check_admission(RULEBOOK, world.state, PARAMS, world.height, world.free(sender, action))


@ORDERS
def test_declining_costs_nothing_and_another_worker_finishes(order):
    world, id = assigned(order, WORKERS[1])
    before = world.balance(FIRST)
    decline(world, id)
    assert world.found(JobDeclined) == [JobDeclined(id, FIRST, MISSING)]
    assert (listed(world).held, listed(world).missed, listed(world).condition) == (0, 0, READY)
    audit = deliver(world, id)
    if order.kind is JobKind.BATCH:
        world.say(audit.report(RIGHT), 0, 1, 2)
    view = view_of(world, id)
    assert (view.state, view.worker, view.missed) == (JobStatus.SETTLED, SECOND, ())
    assert view.declined == (JobDecline(FIRST, MISSING),)
    assert world.balance(FIRST) == before
    assert reputation_of(contribution_of(State(world.state), FIRST), Kind.COMPUTE) == NEWCOMER
    assert version_of(job_of(world, id)) < 5
    assert "declined" not in schema.to_json(view, version=4)


@ORDERS
@pytest.mark.parametrize("other", [STOP, RetireWorker(), replace(OFFER, capacity=64)])
def test_the_next_block_refunds_a_job_that_nobody_else_can_take(order, other):
    world, id = assigned(order, WORKERS[1])
    world.last_id(WORKERS[1], other)
    before = world.balance(ALICE.address)
    decline(world, id)
    world.block()
    assert job_of(world, id).code == "job_declined"
    assert world.balance(ALICE.address) == before + order.payment + order.surcharge


@ORDERS
def test_a_job_rather_waits_for_a_busy_worker_than_returns(order):
    world, id = assigned(replace(order, window_blocks=20))
    world.last_id(WORKERS[1], replace(ANYTHING, capacity=1))
    long = world.last_id(ALICE, part_order(avoided=(FIRST,), window_blocks=20))
    decline(world, id)
    world.blocks(3)
    assert job_of(world, id).status is JobStatus.QUEUED
    world.say(deliver(world, long).report(RIGHT), 0, 1, 2)
    world.block()
    assert job_of(world, id).worker == SECOND


@ORDERS
def test_an_order_causes_at_most_three_free_transactions(order):
    world, id = assigned(order, *WORKERS[1:], BOB)
    for _ in range(3):
        world.block()
        decline(world, id)
    view = view_of(world, id)
    assert (view.code, len({entry.worker for entry in view.declined})) == ("job_declined", 3)


def test_declines_give_a_job_that_earns_pash_no_further_draw():
    world, id = assigned(SINGLE, *WORKERS[1:])
    world.blocks(2 * (SINGLE.window_blocks + 1))
    decline(world, id)
    assert (job_of(world, id).code, len(job_of(world, id).missed)) == ("job_declined", 2)


@ORDERS
def test_only_the_current_assignment_can_be_declined(order):
    world, id = assigned(order, WORKERS[1])
    first, receipt = DeclineJob(id, 0, MISSING), receipt_for(job_of(world, id))
    assert admit(world, WORKERS[0], first).prepaid, "else it takes the places of validators"
    with pytest.raises(Unavailable, match="assignment_not_yet"):
        admit(world, WORKERS[1], replace(first, assignment=1))
    for stranger in (ALICE, WORKERS[1]):
        with pytest.raises(Invalid, match="receipt_wrong_worker"):
            world.block(world.free(stranger, first))
    decline(world, id)
    with pytest.raises(Invalid, match="receipt_late"):
        world.block(world.free(WORKERS[0], first))
    assert world.do((WORKERS[0], receipt)) == ("receipt_late",)


@ORDERS
def test_a_delivered_output_cannot_be_taken_from_its_audit(order):
    world, id = assigned(order)
    deliver(world, id)
    assert world.do((WORKERS[0], DeclineJob(id, 0, MISSING))) == ("job_closed",)


def test_standing_work_cannot_be_declined():
    world = world_of_one(replace(OFFER, kinds=(JobKind.STANDING,)), 5)
    while not (jobs := open_jobs(State(world.state))):
        world.block()
    with pytest.raises(Invalid, match="standing_not_declined"):
        decline(world, jobs[0].id)


@ORDERS
def test_declining_ends_a_cancelled_job_and_lets_a_retired_worker_leave(order):
    world, id = assigned(order, WORKERS[1])
    world.do((ALICE, CancelJob(id)), (WORKERS[0], RetireWorker()))
    decline(world, id)
    assert (view_of(world, id).code, len(view_of(world, id).declined)) == ("job_cancelled", 1)
    assert read_worker(world.state, FIRST) is None


def test_open_work_of_version_4_ends_under_version_5():
    world = world_of_one(replace(OFFER, capacity=3))
    world.say(AdoptChapter(Edition("compute", 5), 2), 0, 1, 2)
    world.blocks(2 * PARAMS.epoch_blocks - world.height - 8)
    delivered, held, unwanted, queued = (
        world.last_id(ALICE, part_order(window_blocks=20)) for _ in range(4)
    )
    audit = deliver(world, delivered)
    with pytest.raises(Invalid, match="action"):
        decline(world, unwanted)
    world.blocks(2)
    decline(world, unwanted)
    for opened in (audit, deliver(world, held), deliver(world, queued)):
        world.say(opened.report(RIGHT), 0, 1, 2)
    assert {job_of(world, id).status for id in (delivered, held, queued)} == {JobStatus.SETTLED}
    assert (job_of(world, unwanted).code, world.escrow) == ("job_declined", 0)


def test_on_a_private_network_sites_decline_and_validators_list():
    world = Clinics()
    world.join(WORKERS[0], "Lake", SITE)
    world.join(ALICE, "Institute", RESEARCHER)
    world.last_id(WORKERS[0], TOY_OFFER)
    assert world.say(ListEngines((TOY,)), 0) == ("ok",)
    id = world.last_id(ALICE, engine_order())
    codes = world.do((ALICE, DeclineJob(id, 0, MISSING)), (WORKERS[0], ListEngines((TOY,))))
    assert codes == ("role_missing",) * 2
    decline(world, id)


def random_moves(world, dice, jobs):
    """The first worker never lists the engine."""
    order = replace(dice.choice(KINDS), payment=dice.randrange(PRICE))
    sent = [world.transaction(ALICE, order)]
    if jobs and dice.random() < 0.1:
        sent = [world.transaction(ALICE, CancelJob(dice.choice(jobs).id))]
    for worker in WORKERS:
        own = [job for job in jobs if job.worker == worker.address]
        if own and dice.random() < 0.7:
            job = dice.choice(own)
            declining = world.free(worker, DeclineJob(job.id, job.nonce, MISSING))
            sent.append(dice.choice([declining, world.transaction(worker, receipt_for(job))]))
        else:
            engines = () if worker.address == FIRST else (TOY,)
            offer = replace(ANYTHING, engines=engines, price_min=dice.randrange(PRICE // 3))
            action = dice.choice([RetireWorker(), STOP, BACK, *[offer] * 9])
            sent.append(world.transaction(worker, action))
    if audits := [audit for job in jobs if (audit := State(world.state).get(AUDITS, job.id))]:
        report = dice.choice(audits).report(dice.choice([*PartFinding]))
        sent += [world.free(key, report) for key in VALIDATORS[:3]]
    dice.shuffle(sent)
    return sent


@pytest.mark.parametrize("seed", range(3))
def test_coins_and_places_add_up_whatever_workers_decline(seed, monkeypatch):
    """The world counts the supply and the payments of events after each block."""
    for name in ("jobs.JOBS_OPEN_MAX", "parts.JOBS_OPEN_MAX", "audits.AUDIT_BLOCKS"):
        monkeypatch.setattr(f"p2p_aios.ledger.compute.{name}", 6)
    world, dice, jobs, declines = batch_world(0), Random(seed), [], Counter()
    for _ in range(120):
        world.block(*world.build(random_moves(world, dice, jobs)).transactions)
        declines.update(event.job for event in world.found(JobDeclined))
        state, views = State(world.state), list_jobs.answer(world.state, PARAMS, ListJobs())
        jobs = [job_of(world, view.id) for view in views]
        assert sum(job.escrow for job in jobs) == world.escrow
        assert sum(job.status is not JobStatus.DELIVERED for job in jobs) <= 6
        audited = Counter(job_of(world, id).worker for id in undecided_jobs(state))
        for address in BY_ADDRESS:
            own = [j for j in jobs if j.worker == address and j.status is not JobStatus.QUEUED]
            if (worker := read_worker(world.state, address)) is None:
                assert not own
                continue
            assert sorted(worker.parts) == [job.id for job in own if job.is_part]
            assert worker.held == sum(job.status is JobStatus.ASSIGNED for job in own)
            assert worker.audits == audited[address] <= worker.capacity - worker.held
            for job in own:
                assert address not in decliners_of(state, job)
                assert not (address == FIRST and job.is_part and needs_of(job.order).engine)
    assert 1 < max(declines.values()) <= DECLINES_MAX

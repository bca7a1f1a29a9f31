"""Seeded walks through confidential and public parts. `World` counts all coins in each block."""

from collections import Counter
from dataclasses import replace
from random import Random

import pytest

from p2p_aios.ledger.compute.confidential.deadlines import due_at
from p2p_aios.ledger.compute.confidential.records import contact_of, open_parts_of
from p2p_aios.ledger.compute.parts import envelope_of
from p2p_aios.ledger.compute.records import JobStatus
from p2p_aios.ledger.lookup import read_worker
from p2p_aios.ledger.state import State
from p2p_aios.types.audit import PartFinding
from p2p_aios.types.compute import (
    CancelJob,
    DeclineJob,
    DeclineReason,
    JobRefunded,
    JobSettled,
    JobSubmitted,
    ReportWorker,
    RetireWorker,
)
from p2p_aios.types.confidential import (
    DisputePart,
    PayParts,
)
from tests.ledger.compute.confidential import (
    Market,
    accusing,
    contact_offer,
    order_for,
    shorten_stages,
)
from tests.ledger.compute.test_batch_parts import (
    PRICE,
    part_order,
)
from tests.ledger.compute.test_jobs import job_of, receipt_for
from tests.ledger.world import ALICE, BOB, VALIDATORS, WORKER_BOND, WORKERS


@pytest.fixture(autouse=True)
def short_stages(monkeypatch):
    shorten_stages(monkeypatch)


def buyers_step(world, random, jobs):
    delivered = [job.id for job in jobs if job.status is JobStatus.DELIVERED]
    terms = {"payment": random.choice((0, PRICE, WORKER_BOND // 4)), "window_blocks": 4}
    if not delivered or random.random() < 0.5:
        return order_for(random.choice(WORKERS).address, **terms)
    id = random.choice(delivered)
    disputes = [DisputePart(id, None), accusing(id, panel=world.context().epoch)]
    return random.choice([PayParts((id,)), CancelJob(random.choice(jobs).id), *disputes * 2])


def workers_step(random, worker, jobs):
    own = [job for job in jobs if (job.worker, job.status) == (worker.address, JobStatus.ASSIGNED)]
    if own and random.random() < 0.6:
        job = random.choice(own)
        decline = DeclineJob(job.id, job.nonce, DeclineReason.NODE_UNREACHABLE)
        return receipt_for(job) if random.random() < 0.85 else decline
    offer = contact_offer(worker, capacity=2)
    rare = (RetireWorker(), ReportWorker(is_running=False), replace(offer, contact=None))
    return random.choice(rare) if random.random() < 0.2 else offer


def step(world, random, jobs):
    steps = [(worker, workers_step(random, worker, jobs)) for worker in WORKERS]
    steps.append((ALICE, buyers_step(world, random, jobs)))
    if random.random() < 0.15:
        steps.append((BOB, part_order()))
    signed = [world.transaction(*pair) for pair in steps]
    if audits := [audit for job in jobs if (audit := world.audit(job.id))]:
        audit, findings = random.choice(audits), list(PartFinding)
        findings += [random.choice(findings)] * 8
        for validator in random.sample(VALIDATORS, random.randint(2, 4)):
            signed.append(world.free(validator, audit.report(random.choice(findings))))
    random.shuffle(signed)
    world.block(*world.build(signed).transactions)


def check_lists(world, jobs):
    state = State(world.state)
    assert world.listed() == {job.id for job in jobs}
    for address in (worker.address for worker in WORKERS):
        own = [job for job in jobs if job.worker == address and job.status is not JobStatus.QUEUED]
        confidential = [job for job in own if envelope_of(job.order)]
        assert sorted(open_parts_of(state, address)) == sorted(job.id for job in confidential)
        worker = read_worker(world.state, address)
        assigned = sum(job.status is JobStatus.ASSIGNED for job in own)
        assert (worker.held if worker else 0) == assigned <= 2
        for job in confidential:
            assert worker.bond > 0
            assert envelope_of(job.order).worker == address
            assert job.id in due_at(state, job.deadline)


@pytest.mark.parametrize("seed", range(4))
def test_each_part_closes_once_and_leaves_nothing(seed, monkeypatch):
    for name in (
        "confidential.deadlines.DUE_TOGETHER_MAX",
        "audits.LOADING_BLOCKS",
        "jobs.WAIT_BLOCKS_MAX",
        "escrow.WAIT_BLOCKS_MAX",
    ):
        monkeypatch.setattr(f"p2p_aios.ledger.compute.{name}", 1 + seed % 4)
    world, random, ordered, closed, jobs = Market(3, capacity=2), Random(seed), [], Counter(), []
    for number in range(200):
        if number < 150:
            step(world, random, jobs)
        elif number == 150:
            world.do(*((worker, RetireWorker()) for worker in WORKERS))
        else:
            world.block()
        ordered += [event.job for event in world.found(JobSubmitted)]
        closed.update(event.job for event in world.found(JobSettled | JobRefunded))
        jobs = [job_of(world, id) for id in ordered if id not in closed]
        check_lists(world, jobs)
    assert closed == Counter(ordered)
    assert len({world.outcome(id) for id in ordered}) >= 6
    assert (world.escrow, world.bonds, world.leftovers()) == (0, 0, [])
    assert not any(contact_of(State(world.state), worker.address) for worker in WORKERS)

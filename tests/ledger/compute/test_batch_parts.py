"""Parts of batches: their orders, their workers, and what the reports of validators decide."""

import re
from dataclasses import replace
from math import comb
from random import Random

import pytest

from p2p_aios.codec import schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.compute.audits import AUDITS, cover_of
from p2p_aios.ledger.compute.fitting import FittingWorkers
from p2p_aios.ledger.compute.parts import drawn_rows
from p2p_aios.ledger.compute.queries import GetOffers, ListJobs, get_offers, list_jobs, view_job
from p2p_aios.ledger.compute.records import JOB_INDEX, JobStatus, Worker
from p2p_aios.ledger.lookup import read_worker
from p2p_aios.ledger.state import State
from p2p_aios.types.activation import AdoptChapter, Edition
from p2p_aios.types.audit import PartFinding, WorkerStruck
from p2p_aios.types.batches import (
    BatchArguments,
    BatchModel,
    BatchTask,
    TrainedWeights,
    audited_rows,
)
from p2p_aios.types.compute import JobKind, RetireWorker, SubmitJob
from p2p_aios.types.model import ModelKind, ModelSpec
from p2p_aios.types.pretrained import AcceptBases, AcceptedBases, PretrainedBase
from p2p_aios.units import AIOS, ZERO_HASH
from tests.ledger.compute.test_jobs import BY_ADDRESS, job_of, offer, receipt_for
from tests.ledger.world import ALICE, PARAMS, VALIDATORS, WORKER_BOND, WORKERS, World, cid
from tests.sources import ROOT

RIGHT, WRONG, WITHHELD, UNABLE = PartFinding
BASE = PretrainedBase(f"makers/small@{'a' * 40}", sha256(b"base"), 1000)
CHAT, MAKERS = BatchModel(BatchTask.CHAT, BASE), AcceptedBases((), ("makers",), 1000)
ROWS, PRICE = cid("rows"), AIOS // 10
FIRST, SECOND, _ = (worker.address for worker in WORKERS)


def part_order(model=CHAT, rows=100, blob=ROWS, avoided=(), **changes):
    arguments = schema.encode(BatchArguments(model, rows, ZERO_HASH, 0, avoided))
    return replace(SubmitJob(JobKind.BATCH, (blob, *model.blobs), arguments, PRICE, 3), **changes)


def trained(kind=ModelKind.LINEAR, layers=(4, 2), **rest):
    weights = TrainedWeights(ModelSpec(kind, layers, **rest), cid("weights"), cid("features"))
    return BatchModel(BatchTask.PREDICT, trained=weights)


def batch_offer(capacity=4, bases=MAKERS, arithmetic=1):
    return replace(offer(capacity, JobKind.BATCH), batches=bases, arithmetic=arithmetic)


def batch_world(workers=1, **terms):
    world = World(chapters=FIRST_EDITIONS)
    world.do(*((worker, batch_offer(**terms)) for worker in WORKERS[:workers]))
    return world


def deliver(world, id, **changes):
    """Returns the audit."""
    world.block()
    job = job_of(world, id)
    assert world.do((BY_ADDRESS[job.worker], receipt_for(job, **changes))) == ("ok",)
    world.block()
    return State(world.state).get(AUDITS, id)


def outcome_of(job):
    if job.status is JobStatus.SETTLED:
        return job.code or "passed"
    return "struck" if job.struck else "missed" if job.missed else "open"


@pytest.fixture(autouse=True)
def short_audits(monkeypatch):
    monkeypatch.setattr("p2p_aios.ledger.compute.audits.LOADING_BLOCKS", 2)


def test_orders_that_nobody_could_check_are_refused():
    world = batch_world()
    for order, code in (
        (part_order(arguments=b""), "arguments_malformed"),
        (part_order(inputs=()), "job_inputs"),
        (part_order(trained(), inputs=(ROWS,)), "job_inputs"),
        (part_order(surcharge=1), "surcharge_without_draw"),
        (part_order(rows=1025), "part_too_large"),
        (part_order(trained(layers=(4000, 1000)), rows=10_000), "part_too_large"),
        (part_order(trained(ModelKind.TORCH, module="a:B", size=9)), "model_malformed"),
        (part_order(replace(trained(), pretrained=BASE)), "model_malformed"),
        (part_order(replace(CHAT, task=BatchTask.EMBED)), "model_malformed"),
        (part_order(replace(CHAT, task=BatchTask.PREDICT)), "model_malformed"),
        (part_order(replace(CHAT, pretrained=replace(BASE, name="../x"))), "model_malformed"),
        (part_order(trained()), "ok"),
    ):
        assert world.do((ALICE, order)) == (code,)


def test_an_old_chain_takes_batches_after_a_vote():
    older = (replace(e, version=2) if e.chapter == "compute" else e for e in FIRST_EDITIONS)
    world = World(chapters=tuple(older))
    for action in (part_order(), batch_offer(bases=None), replace(offer(), batches=MAKERS)):
        with pytest.raises(Invalid, match="action"):
            world.do((ALICE, action))
    world.say(AdoptChapter(Edition("compute", 3), 2), 0, 1, 2)
    world.blocks(2 * PARAMS.epoch_blocks)
    world.do((WORKERS[0], batch_offer()))
    id = world.last_id(ALICE, part_order())
    deliver(world, id)
    assert view_job(job_of(world, id)).state is JobStatus.DELIVERED


@pytest.mark.parametrize(
    ("findings", "waits", "outcome"),
    [
        ((WRONG, RIGHT, RIGHT, RIGHT), False, "passed"),
        ((WRONG, WRONG, RIGHT, WRONG), False, "struck"),
        ((WITHHELD, WITHHELD), False, "missed"),
        ((UNABLE, UNABLE, WRONG, WITHHELD), False, "missed"),
        ((WRONG, WRONG), True, "missed"),
        ((UNABLE, UNABLE, RIGHT), False, "not_audited"),
        ((WRONG,), True, "not_audited"),
    ],
)
def test_the_reports_decide_pay_and_bond(findings, waits, outcome):
    world = batch_world()
    id = world.last_id(ALICE, part_order())
    audit, before = deliver(world, id), world.balance(FIRST)
    for seat, finding in enumerate(findings):
        assert job_of(world, id).status is JobStatus.DELIVERED
        world.say(audit.report(finding), seat)
    if waits:
        world.blocks(job_of(world, id).deadline - world.height)
        assert job_of(world, id).status is JobStatus.DELIVERED
        world.block()
    job, is_paid = job_of(world, id), outcome in ("passed", "not_audited")
    assert outcome_of(job) == outcome
    assert (world.balance(FIRST) - before, job.escrow) == ((PRICE, 0) if is_paid else (0, PRICE))
    assert world.bonds == (0 if outcome == "struck" else WORKER_BOND)


def test_all_parts_of_a_liar_go_to_others_and_no_old_report_harms_these():
    world = batch_world()
    ids = [world.last_id(ALICE, part_order(window_blocks=20)) for _ in range(4)]
    caught, other = deliver(world, ids[0]), deliver(world, ids[1])
    world.say(caught.report(WRONG), 0, 1)
    world.do((WORKERS[1], batch_offer()))
    last = world.transaction(WORKERS[0], receipt_for(job_of(world, ids[2])))
    world.block(last, world.free(VALIDATORS[2], caught.report(WRONG)))
    assert world.found(WorkerStruck) == [WorkerStruck(ids[0], FIRST, WORKER_BOND)]
    before = world.balance(FIRST)
    assert world.say(other.report(RIGHT), 0, 1, 2) == ("ok",) * 3
    assert world.balance(FIRST) == before
    for job in (job_of(world, id) for id in ids):
        assert (job.worker, job.struck, job.escrow, job.receipt) == (SECOND, (FIRST,), PRICE, None)
    again = deliver(world, ids[0])
    with pytest.raises(Invalid, match="not about this delivery"):
        world.say(caught.report(WRONG), 3)
    world.say(again.report(RIGHT), 1, 2, 3)
    assert job_of(world, ids[0]).status is JobStatus.SETTLED


def test_parts_of_one_block_are_spread_evenly():
    world = batch_world(3)
    world.block(*(world.transaction(ALICE, part_order(), nonce=nonce) for nonce in range(9)))
    world.block()
    assert [read_worker(world.state, address).held for address in BY_ADDRESS] == [3, 3, 3]
    assert not State(world.state).require(JOB_INDEX).assigned, "contributors of 0.12.0 read these"


def test_a_missed_part_waits_for_a_busy_worker_and_is_refunded_in_the_end():
    world = batch_world(2, capacity=1)
    long = world.last_id(ALICE, part_order(avoided=(FIRST,), window_blocks=20))
    id = world.last_id(ALICE, part_order())
    world.blocks(6)
    assert (job_of(world, id).status, job_of(world, id).missed) == (JobStatus.QUEUED, (FIRST,))
    world.say(deliver(world, long).report(RIGHT), 0, 1, 2)
    world.block()
    assert job_of(world, id).worker == SECOND
    world.blocks(8)
    assert job_of(world, id).code == "deadline_missed"


def test_offers_say_who_runs_and_whether_enough_validators_audit():
    world = batch_world()
    world.do((WORKERS[1], batch_offer(bases=None)), (WORKERS[2], offer()))

    def offered(base):
        offers = get_offers.answer(world.state, PARAMS, GetOffers(base))
        return {worker.address for worker in offers.workers}, offers.is_audited

    world.say(AcceptBases(MAKERS), 0, 1)
    assert (offered(None), offered(BASE)) == (({FIRST, SECOND}, True), ({FIRST}, False))
    world.say(AcceptBases(MAKERS), 2)
    assert offered(BASE) == ({FIRST}, True)


def test_the_masks_find_the_workers_that_a_plain_search_finds():
    world, pick = batch_world(0), Random(0).choice
    job, workers = job_of(world, world.last_id(ALICE, part_order())), []
    for number in range(200):
        bases = AcceptedBases(pick([(), (BASE.id,)]), (pick(["makers", "x"]),), pick([999, 1000]))
        bond, address = 2 * PRICE + pick([-1, 0, 2]), bytes([number]) * 20
        workers.append(Worker(address, FIRST, 1, (JobKind.BATCH,), 0, 0, bond, batches=bases))
    wanted = [w.address for w in workers if w.batches.covers(BASE) and cover_of(w) >= PRICE]
    assert FittingWorkers(State(world.state), workers).candidates(job) == wanted != []


@pytest.mark.parametrize("seed", range(2))
def test_coins_and_places_add_up_in_crowded_tables(seed, monkeypatch):
    """The world counts the supply and the payments of events after each block."""
    for name in ("jobs.JOBS_OPEN_MAX", "parts.JOBS_OPEN_MAX", "audits.AUDITS_OPEN_MAX"):
        monkeypatch.setattr(f"p2p_aios.ledger.compute.{name}", 3)
    world, dice, jobs = batch_world(3, capacity=2), Random(seed), []
    for _ in range(100):
        order = world.transaction(ALICE, part_order(payment=dice.randrange(PRICE)))
        actions = {
            dice.choice(WORKERS).address: dice.choice([RetireWorker(), *[batch_offer(2)] * 5])
        }
        actions |= {
            job.worker: receipt_for(job) for job in jobs if job.worker and dice.random() < 0.5
        }
        sent = [order, *(world.transaction(BY_ADDRESS[by], act) for by, act in actions.items())]
        if audits := [audit for job in jobs if (audit := State(world.state).get(AUDITS, job.id))]:
            report = dice.choice(audits).report(dice.choice([*PartFinding]))
            sent += [
                world.free(key, report) for key in dice.sample(VALIDATORS, dice.choice([0, 1, 3]))
            ]
        dice.shuffle(sent)
        world.block(*world.build(sent).transactions)
        jobs = [
            job_of(world, view.id) for view in list_jobs.answer(world.state, PARAMS, ListJobs())
        ]
        assert sum(job.escrow for job in jobs) == world.escrow
        assert sum(job.status is not JobStatus.DELIVERED for job in jobs) <= 3
        for address in BY_ADDRESS:
            own = [j for j in jobs if j.worker == address and j.status is not JobStatus.QUEUED]
            if (worker := read_worker(world.state, address)) is None:
                assert not own
                continue
            assert sorted(worker.parts) == [job.id for job in own]
            assert worker.held + worker.audits == len(own) <= 2
            assert worker.audits == sum(job.status is JobStatus.DELIVERED for job in own)


def test_the_manual_gives_the_chances_of_the_real_draw():
    draws = [set(drawn_rows(sha256(b"%d" % seed), 320)) for seed in range(5000)]
    assert {*map(len, draws)} == {audited_rows(320)} == {5}
    chance = 1 - comb(288, 5) / comb(320, 5)
    for faked in (range(32), range(288, 320), range(0, 320, 10)):
        caught = sum(not drawn.isdisjoint(faked) for drawn in draws)
        assert caught / len(draws) == pytest.approx(chance, abs=0.02)
    manual = (ROOT / "docs/concepts/job-threat-model.md").read_text()
    lines = re.findall(r"\| (a|every) tenth .*? \| (\d+) \| (.*) \|", manual)
    assert len(lines) == 4
    for kind, parts, told in lines:
        p, m = (chance, int(parts)) if kind == "a" else (1, int(parts) // 10)
        assert told == " | ".join(f"{1 - (1 - a * p) ** m:.1%}" for a in (1, 0.5, 0))


def test_a_part_of_version_2_waits_for_a_worker_that_has_it():
    world = batch_world()
    new = world.last_id(ALICE, part_order(replace(CHAT, arithmetic=2)))
    world.block()
    assert job_of(world, new).status is JobStatus.QUEUED
    world.do((WORKERS[1], batch_offer(arithmetic=2)))
    old = world.last_id(ALICE, part_order(avoided=(FIRST,)))
    world.block()
    assert job_of(world, new).worker == job_of(world, old).worker == SECOND


def test_version_3_of_answers_needs_a_new_worker_even_in_version_1_of_the_pass():
    world = batch_world()
    id = world.last_id(ALICE, part_order(replace(trained(), answers=3)))
    world.block()
    assert job_of(world, id).status is JobStatus.QUEUED
    world.do((WORKERS[1], batch_offer(arithmetic=2)))
    world.block()
    assert job_of(world, id).worker == SECOND


@pytest.mark.parametrize(
    ("model", "code"),
    [
        (replace(CHAT, task=BatchTask.PREDICT, arithmetic=2, answers=3), "ok"),
        (replace(CHAT, task=BatchTask.RERANK, arithmetic=2, answers=3), "ok"),
        (replace(CHAT, task=BatchTask.RERANK, arithmetic=2), "arguments_malformed"),
        (replace(CHAT, arithmetic=2, answers=4), "arguments_malformed"),
        (replace(CHAT, answers=3), "model_malformed"),
        (replace(trained(), task=BatchTask.RERANK, answers=3), "model_malformed"),
    ],
)
def test_the_versions_of_a_part_must_fit_its_task(model, code):
    assert batch_world().do((ALICE, part_order(model))) == (code,)

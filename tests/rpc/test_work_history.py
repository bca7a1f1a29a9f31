"""The index of work agrees with the chain and with the histories of accounts."""

import json
from contextlib import closing
from dataclasses import replace

import pytest

from p2p_aios.codec import schema
from p2p_aios.codec.versions import version_of
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.compute.audits import AUDITS
from p2p_aios.ledger.compute.parts import encode_part, part_of
from p2p_aios.ledger.compute.trainings.records import TRAINING_AUDITS
from p2p_aios.ledger.lookup import read_job
from p2p_aios.ledger.state import State
from p2p_aios.rpc.work.history import BEHIND_BLOCKS_MAX, WorkHistory
from p2p_aios.rpc.work.tables import ALL_JOBS, FILE, WorkTables
from p2p_aios.sdk.client import Client
from p2p_aios.types.audit import PartFinding
from p2p_aios.types.compute import DeclineJob, DeclineReason, JobKind, ReportWorker
from p2p_aios.types.engines import EngineId, EngineSpec, ListEngines
from p2p_aios.types.money import Transfer
from p2p_aios.types.pretrained import AcceptedBases
from p2p_aios.types.trainings import ReportPart, RevealPart, SealPart, part_seal, training_id
from p2p_aios.types.work_history import AttemptState, BatchShare, WorkerTotals
from p2p_aios.units import AIOS
from tests.ledger.compute.test_batch_parts import PRICE, batch_offer, part_order
from tests.ledger.compute.test_jobs import receipt_for
from tests.ledger.compute.trainings import ORDER, right
from tests.rpc.serving import serving
from tests.rpc.world import (
    ALICE,
    GENESIS,
    TASK,
    VALIDATOR,
    WORKER,
    await_histories,
    keeping_histories,
    make_blocks,
    open_tasks,
    open_world,
    settle_round,
)

OFFER = replace(batch_offer(), home=VALIDATOR.address)
BASE = part_of(part_order()).spec.base
NAMED_OFFER = replace(
    OFFER, batches=AcceptedBases((BASE.id,)), models=(BASE,), machines=2, cores=12
)
COUNTING = EngineSpec(EngineId("count/toy", 2, 1))
LISTING = ListEngines((COUNTING.engine, EngineId("sort/toy", 1, 1)))


async def order_part(solo, number, submitter=ALICE, **changes):
    arguments = encode_part(replace(part_of(part_order()), part=number))
    (id,) = await solo.act((submitter, part_order(arguments=arguments, **changes)))
    await solo.finalize()
    return id


async def finish_part(solo, id, finding=PartFinding.RIGHT, worker=WORKER):
    with solo.chain.state() as state:
        job = read_job(state, id)
    await solo.act((worker, receipt_for(job)))
    await solo.finalize()
    with solo.chain.state() as state:
        audit = State(state).require(AUDITS, id)
    await solo.act((VALIDATOR, audit.report(finding)))


async def run_training(solo):
    """Two of its three parts pass. Returns its id."""
    workers, id = (WORKER, ALICE), training_id(ALICE.address, ORDER.work)
    await solo.act(*((worker, replace(OFFER, arithmetic=2)) for worker in workers))
    await solo.act((ALICE, replace(ORDER, window_blocks=100)))
    for part in range(2):
        await solo.finalize()
        for worker in workers:
            seal = part_seal(solo.chain.chain_id, id, part, worker.address, right(part))
            await solo.act((worker, SealPart(id, part, seal)))
        await solo.act((WORKER, RevealPart(id, part, right(part))))
        await solo.finalize()
        with solo.chain.state() as state:  # The draw follows from the chain's id.
            is_repeated = State(state).require(TRAINING_AUDITS, id).must_repeat or part == 1
        await solo.act((VALIDATOR, ReportPart(id, part, right(part), is_repeated)))
    return id


async def run_batch(solo, offer=OFFER):
    """Two parts of 100 rows. WORKER misses the second one once."""
    await solo.act((WORKER, offer))
    await finish_part(solo, first := await order_part(solo, 1))
    second = await order_part(solo, 2)
    await make_blocks(solo, 4)
    await finish_part(solo, second)
    return first, second


async def decline_part(solo, spec=COUNTING):
    """WORKER hands back a part of an engine that no release knows. Returns its id."""
    offer = replace(OFFER, engines=LISTING.engines, price_min=PRICE // 4)
    await solo.act((WORKER, offer), (VALIDATOR, LISTING))
    arguments = encode_part(replace(part_of(part_order()), spec=spec))
    (id,) = await solo.act((ALICE, part_order(arguments=arguments)))
    await solo.finalize()
    await solo.act((WORKER, DeclineJob(id, 0, DeclineReason.INPUTS_MISSING)))
    await make_blocks(solo, 5)
    return id


def work_of(solo, folder):
    return WorkHistory(folder, solo.chain.snapshot, RULEBOOK.vocabulary)


async def totals_of(work):
    while (counted := await work.totals(WORKER.address)).blocks.last < counted.blocks.latest:
        pass
    return counted.workers[0]


@pytest.fixture
async def work(backend, tmp_path):
    history = work_of(backend, tmp_path)
    yield history
    await history.close()


async def test_the_sums_are_those_of_the_accounts_history(backend, tmp_path):
    async with keeping_histories(backend, tmp_path):
        (task,) = await open_tasks(backend, replace(TASK, rounds=1))
        await settle_round(backend, task, 0)
        await run_batch(backend)
        await backend.act((ALICE, Transfer(WORKER.address, 7 * AIOS)))
        await make_blocks(backend, 2 * GENESIS.params.epoch_blocks)
        await await_histories(backend)
        totals = await totals_of(backend.work_history())
        entries = (await backend.history(WORKER.address, None, 100)).entries
    assert (totals.delivered, totals.rows, totals.missed, totals.rounds) == (2, 200, 1, 1)
    assert totals.pay > 2 * PRICE
    assert totals.rewards > 0
    assert totals.fees == sum(entry.fee for entry in entries)
    change = sum(entry.received - entry.spent - entry.fee for entry in entries)
    assert totals.earned == change - 7 * AIOS + OFFER.bond
    receipt = next(entry for entry in entries if entry.what == "SubmitReceipt")
    assert totals.last_delivered_ms == receipt.timestamp_ms


async def test_a_batch_has_its_parts_with_their_times(backend, work):
    first, second = await run_batch(backend)
    again, foreign = await order_part(backend, 1), await order_part(backend, 3, WORKER)
    await totals_of(work)
    batch = await work.batch(second)
    assert await work.batch(first[:4]) == batch
    assert (await work.batch(part_of(part_order()).batch[:8])).totals.id == foreign
    totals = batch.totals
    assert (totals.id, totals.ordered, totals.audited, totals.rows) == (first, 2, 2, 200)
    orders = [await backend.transaction(id) for id in (first, second)]
    assert totals.fees == sum(order.receipt.fee for order in orders)
    assert batch.workers == (BatchShare(WORKER.address, 2, 200, 1, 2 * PRICE),)
    late, early = (await work.jobs(first, None, 9)).jobs
    missed, paid = late.attempts
    assert (missed.state, paid.state) == (AttemptState.MISSED, AttemptState.PAID)
    assert late.ordered_ms < missed.assigned_ms < missed.ended_ms <= paid.assigned_ms
    assert paid.assigned_ms < paid.delivered_ms < late.audited_ms == totals.changed_ms
    newest = (await work.jobs(ALL_JOBS, None, 3)).jobs
    assert [job.part.batch for job in newest] == [foreign, again, first]
    assert (await work.jobs(WORKER.address, second, 3)).jobs == (early,)


async def test_a_batch_is_listed_once_also_for_a_worker_that_came_later(backend, work):
    async def listed(worker, before=None, limit=9):
        return [job.id for job in (await work.jobs_by_batch(worker, before, limit)).jobs]

    first, _ = await run_batch(backend)
    await backend.act((ALICE, OFFER), (WORKER, ReportWorker(is_running=False)))
    await finish_part(backend, await order_part(backend, 3), worker=ALICE)
    again = await order_part(backend, 1)
    await totals_of(work)
    for worker in (None, ALICE.address):
        assert await listed(worker) == [again, first]
        assert (await listed(worker, limit=1), await listed(worker, again)) == ([again], [first])
    assert await listed(VALIDATOR.address) == []
    (batch,) = (await work.jobs_by_batch(WORKER.address, None, 9)).batches
    assert (batch.totals.paid, batch.workers, batch.share.parts) == (3, 2, 2)
    assert batch.totals.batch == part_of(part_order()).batch


async def test_a_wrong_part_earns_nothing_and_its_other_parts_are_not_missed(backend, work):
    await backend.act((WORKER, OFFER))
    await order_part(backend, 1, window_blocks=8)
    await finish_part(backend, await order_part(backend, 2), PartFinding.WRONG)
    await make_blocks(backend, 8)
    totals = await totals_of(work)
    assert (totals.missed, totals.bond_lost, totals.earned) == (0, OFFER.bond, -totals.fees)
    jobs = (await work.jobs(ALL_JOBS, None, 9)).jobs
    assert [job.attempts[-1].state for job in jobs] == [AttemptState.TAKEN_BACK] * 2


async def test_standing_work_is_counted_apart(backend, work):
    await backend.act((WORKER, replace(OFFER, kinds=(JobKind.STANDING,), batches=None)))
    await make_blocks(backend, 3 * GENESIS.params.epoch_blocks)
    totals = await totals_of(work)
    assert totals.standing_missed > totals.missed == 0
    assert (await work.jobs(ALL_JOBS, None, 9)).jobs == ()


async def test_it_counts_while_nobody_asks(backend, work, tmp_path):
    await backend.act((WORKER, OFFER))
    await make_blocks(backend, BEHIND_BLOCKS_MAX)
    while not await work.keep_up(await backend.height()):
        pass
    await work.close()
    with closing(WorkTables(tmp_path)) as tables:
        assert tables.worker(WORKER.address).fees > 0


async def test_restarts_damage_and_other_chains_leave_no_wrong_sum(
    backend, work, tmp_path, monkeypatch
):
    await run_batch(backend)
    whole = await totals_of(work)
    await work.close()
    (tmp_path / FILE).write_bytes(b"damaged" * 999)
    with pytest.raises(Unavailable, match="history_unready"):
        await work.totals(None)
    monkeypatch.setattr("p2p_aios.rpc.work.history.ANSWER_S_MAX", 0)
    for height in range(1, await backend.height() + 1):
        counted = await work.totals(None)
        assert counted.blocks.last == height
        await work.close()
    assert counted.workers == (whole,)
    async with open_world() as other:
        work = work_of(other, tmp_path)
        assert await totals_of(work) == WorkerTotals(WORKER.address)
        await work.close()


async def test_refusals(tmp_path):
    async def code(method, **params):
        return (await served.call(method, params))["error"]["data"]["code"]

    async with serving() as served:
        assert await code("worker.totals") == "history_off"
        async with keeping_histories(served.backend, tmp_path):
            await await_histories(served.backend)
            assert await code("batch.get", id="00" * 32) == "unknown_job"
            both = {"worker": format_address(WORKER.address), "batch": "00" * 32}
            assert await code("job.history", **both) == "params_invalid"


async def test_a_training_is_listed_for_its_workers_with_their_pay(backend, tmp_path):
    async with keeping_histories(backend, tmp_path):
        id = await run_training(backend)
        await await_histories(backend)
        totals = await totals_of(history := backend.work_history())
        assert (totals.delivered, totals.pay) == (2, 2 * PRICE)
        for name in (ALL_JOBS, WORKER.address, ALICE.address):
            (job,) = (await history.jobs(name, None, 9)).jobs
            assert (job.id, job.payment, job.training.passed) == (id, 4 * PRICE, 2)


async def test_a_hand_back_has_its_reason_and_is_no_miss(backend, tmp_path):
    async with keeping_histories(backend, tmp_path):
        id = await decline_part(backend)
        await await_histories(backend)
        totals = await totals_of(work := backend.work_history())
        batch, (job,) = await work.batch(id), (await work.jobs(WORKER.address, None, 9)).jobs
        for key, action in ((WORKER, "DeclineJob"), (VALIDATOR, "ListEngines")):
            entries = (await backend.history(key.address, None, 100)).entries
            assert action in {entry.what for entry in entries}
    assert (totals.missed, totals.last_missed_ms, batch.workers[0].missed) == (0, None, 0)
    assert (job.refund, batch.totals.engine) == ("job_declined", COUNTING.engine)
    attempt = schema.to_json(job.attempts[0])
    assert (attempt["state"], attempt["reason"]) == ("declined", "inputs_missing")
    async with serving(backend=backend) as served, Client(served.url) as client:
        (closed,) = await client.jobs(is_closed=True)
    assert [decline.worker for decline in closed.declined] == [WORKER.address]


async def test_subscribers_hear_of_a_hand_back(backend):
    blocks = backend.feed.open_follower()
    id = await decline_part(backend)
    events = [(await anext(blocks)).events for _ in range(await backend.height())]
    (text,) = (text for block in events for text in block.texts({"JobDeclined"}, id))
    assert json.loads(text)["event"]["type"] == "JobDeclined"


async def test_a_seat_that_was_handed_back_is_shown_until_the_next_order(backend, work):
    async def declined():
        assert (await totals_of(work)).missed == 0
        return (await work.jobs(ALL_JOBS, None, 1)).jobs[0].training.declined

    id = await run_training(backend)
    await backend.act((WORKER, DeclineJob(id, 2, DeclineReason.CANNOT_RUN)))
    await backend.finalize()
    assert await declined() == ((WORKER.address, DeclineReason.CANNOT_RUN),)
    await backend.act((ALICE, replace(ORDER, window_blocks=100)))
    assert await declined() == ()


async def test_a_batch_names_its_engine_but_is_stored_as_the_release_did(backend, work, tmp_path):
    first, _ = await run_batch(backend)
    await totals_of(work)
    assert (await work.batch(first)).totals.engine.title == "chat/transformers 2.1"
    await work.close()
    with closing(WorkTables(tmp_path)) as tables:
        assert max(version_of(tables.batch(first)), version_of(tables.job(first))) <= 4

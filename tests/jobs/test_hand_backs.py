"""Real workers hand back work that pays too little, lacks its inputs, or cannot run."""

import json
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from compute.batch.parts import PartCodec
from compute.contributor.log.listing import read_entries
from compute.contributor.standalone.performing import DutyPerformer
from compute.engines import list_engines
from p2p_aios.codec import cbor
from p2p_aios.codec.cid import cid_of
from p2p_aios.ledger.compute.parts import encode_part
from p2p_aios.ledger.compute.records import JOBS, declines_of
from p2p_aios.ledger.compute.trainings.records import TRAININGS
from p2p_aios.ledger.lookup import read_account
from p2p_aios.ledger.state import State
from p2p_aios.node.work import hand_backs
from p2p_aios.types.compute import DeclineReason, JobKind, SubmitJob, WorkerCondition
from p2p_aios.types.engines import EnginePart, EngineSpec
from p2p_aios.types.trainings import TRAINING_ENGINE, SubmitTraining, training_id
from p2p_aios.units import AIOS, ZERO_HASH
from tests.compute.contributor.planned_parts import small_plan
from tests.jobs.buying import alice, ask, wait_until
from tests.jobs.inputs import EMBED, TRAIN
from tests.jobs.orders import ABSENT, PAYMENT, WINDOW, order_evaluation, order_part


@pytest.fixture(scope="module")
def pair(net):
    with net.working(capacity=5) as first, net.working(capacity=5) as second:
        yield first, second


@pytest.fixture(autouse=True)
def informed(caplog):
    caplog.set_level("INFO", "compute.contributor")


def part(net, **changes):
    return order_part(net.parts.chain, net.layout.root.parent / "encoder", **changes)


def training(net, payment=PAYMENT, **changes):
    for blob in small_plan().blobs.values():
        net.parts.chain.blobs.put(blob)
    return SubmitTraining(replace(small_plan().trials[0].work, **changes), payment, WINDOW)


def submit(net, order):
    id = net.act(alice(net), order)
    return id if isinstance(order, SubmitJob) else training_id(alice(net).address, order.work)


def record(net, id):
    return net.read(lambda state: State(state).get(JOBS, id) or State(state).get(TRAININGS, id))


def balances(net, workers):
    return [net.read(read_account, worker.key.address).balance for worker in workers]


def check_handed_back(net, ids, reason):
    """Each is refunded without a miss, and each hand-back has one line."""
    for id in ids:
        wait_until(lambda id=id: not record(net, id).status.is_open)
        assert (record(net, id).code, record(net, id).missed) == ("job_declined", ())
        declines = net.read(lambda state, id=id: declines_of(State(state), id))
        assert {decline.reason for decline in declines} == {reason}
        line, count = f"{id.hex()[:16]}: handed back, because", len(declines)
        wait_until(lambda line=line, count=count: logged(net).count(line) >= count)
        assert logged(net).count(line) == count
    assert "missed its window" not in logged(net)
    assert "lost its seat" not in logged(net)


def logged(net):
    return net.layout.log("network").read_text()


def test_a_lowest_price_is_stated_shown_and_kept(net, aios):
    with net.working(price_min=PAYMENT) as dear:
        (listed,) = json.loads(aios.run("worker", "list", "--json")[1])
        assert listed["price_min"] == str(PAYMENT)
        assert [it["name"] for it in listed["engines"]] == [it.name for it in list_engines()]
        status = aios.run("worker", "status", "--folder", str(dear.agent.folder))[1]
        assert "lowest price 0.1 AIOS" in " ".join(status.split())
        assert list_engines()[0].title in status
        cheap, paid = (
            submit(net, order_evaluation(net.parts.chain, payment))
            for payment in (PAYMENT - 1, PAYMENT)
        )
        check_handed_back(net, [cheap], DeclineReason.PRICE_TOO_LOW)
        (entry,) = read_entries(dear.agent.log, cheap.hex())
        assert entry.what == "hand-back of a job: price_too_low"
        own = net.act(dear.key, order_evaluation(net.parts.chain, 0))
        wait_until(lambda: record(net, paid).receipt and record(net, own).receipt)


def test_no_price_makes_a_worker_lose_coins(net, pair):
    before, fee = balances(net, pair), AIOS * 5096 // 10**6
    orders = (
        part(net, payment=AIOS // 10**7),
        part(net, payment=fee - 1),
        order_evaluation(net.parts.chain, 0),
        training(net, 2 * AIOS // 1000),
    )
    check_handed_back(net, [submit(net, order) for order in orders], DeclineReason.PRICE_TOO_LOW)
    assert balances(net, pair) == before

    even = submit(net, part(net, payment=fee))
    wait_until(lambda: not record(net, even).status.is_open)
    assert (record(net, even).code, balances(net, pair)) == (None, before)

    refunded = record(net, training_id(alice(net).address, orders[-1].work))
    fees = hand_backs.lowest_payment(refunded, pair[0].key.address, 0, net.parts.chain.chain.params)
    even = submit(net, training(net, fees))
    wait_until(lambda: not record(net, even).status.is_open)
    assert record(net, even).code is None
    assert all(now >= then for now, then in zip(balances(net, pair), before, strict=True))


@pytest.mark.usefixtures("pair")
def test_work_that_cannot_run_goes_back(net):
    garbage = net.parts.chain.blobs.put(b"garbage")
    too_new = net.parts.chain.blobs.put(cbor.encode([255]))
    single = SubmitJob(JobKind.EVALUATE, (garbage,), b"", PAYMENT, WINDOW)
    orders = (part(net, rows=garbage), training(net, recipe=too_new), single)
    unencrypted = EnginePart(EngineSpec(TRAINING_ENGINE, b"", (), None), 1, ZERO_HASH, 0)
    rows = net.parts.chain.blobs.put(PartCodec(unencrypted).encode_rows([b"a"]))
    orders += (SubmitJob(JobKind.BATCH, (rows,), encode_part(unencrypted), PAYMENT, WINDOW),)
    check_handed_back(net, [submit(net, order) for order in orders], DeclineReason.CANNOT_RUN)


def test_a_seat_is_checked_while_it_waits_for_room(net, pair, monkeypatch):
    async def stay_busy(*_):
        await done.wait()

    done = trio.Event()
    monkeypatch.setattr(hand_backs, "PATIENCE_S", 1)
    with monkeypatch.context() as patch:
        patch.setattr(DutyPerformer, "_run_job", stay_busy)
        jobs = [submit(net, order_evaluation(net.parts.chain)) for _ in range(10)]
        wait_until(lambda: all(worker.record.held == 5 for worker in pair))
        empty = submit(net, training(net, recipe=ABSENT))
        check_handed_back(net, [empty], DeclineReason.INPUTS_MISSING)
    net.loop.run_sync_soon(done.set)
    wait_until(lambda: all(record(net, id).receipt for id in jobs))


def test_sixty_orders_without_rows_push_no_worker_out(net, pair, aios, monkeypatch):
    monkeypatch.setattr(hand_backs, "PATIENCE_S", 1)
    orders = [training(net, recipe=cid_of(bytes([number]))) for number in range(50)]
    orders += [part(net, rows=ABSENT)] * 10
    ids = [submit(net, order) for order in orders]
    aios(*TRAIN, "--yes", "-o", "trained")
    aios(*EMBED, "--yes", "-o", "embedded.parquet")
    assert Path("trained").is_dir()
    check_handed_back(net, ids, DeclineReason.INPUTS_MISSING)
    assert [(worker.record.held, worker.record.seats) for worker in pair] == [(0, 0)] * 2
    listed = ask(net, lambda client: client.workers())
    assert [worker.condition for worker in listed] == [WorkerCondition.READY] * 2

"""A confidential batch goes on after buyer, worker or node have stopped, and pays nothing twice."""

from concurrent.futures import ThreadPoolExecutor
from itertools import count
from unittest.mock import patch

import pytest

from compute.sdk.batches import cancel_batch
from compute.sdk.buying.core import state
from compute.sdk.buying.core.draw import WorkerDraw
from compute.sdk.buying.core.messages import Refused
from compute.sdk.buying.core.records import Order
from compute.sdk.buying.driver import Driver
from compute.sdk.buying.journal import PartJournal
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.compute.confidential import orders
from p2p_aios.ledger.compute.records import JobStatus
from p2p_aios.sdk.transactions import Transactions
from p2p_aios.sdk.transit import TransitCalls
from p2p_aios.types.compute import SubmitJob
from p2p_aios.types.confidential import NOT_CHECKED, PayParts
from tests.jobs.buying import alice, ask, patch_buyer, wait_until
from tests.jobs.confidential import Killed, Purchase, killed, terms_for

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("aios", "worker", "table_model")]


def count_paid(purchase):
    return sum(job.status is JobStatus.SETTLED for job in purchase.jobs)


@pytest.mark.parametrize("is_sent", [False, True])
@pytest.mark.parametrize("kind", [SubmitJob, PayParts])
def test_the_buyer_dies_at_a_transaction(net, kind, is_sent):
    purchase = Purchase(net, f"{kind.__name__}-{is_sent}.csv")
    quote = purchase.quote(terms_for())
    terms = terms_for(max_cost=quote.payment + quote.fees)
    with killed(kind, is_sent=is_sent):
        purchase.run(terms)
    assert (purchase.finish(terms).paid, len(purchase.jobs)) == (quote.payment, 3)


def test_the_buyer_dies_once_within_each_change_of_an_order(net):
    purchase, write, seen = Purchase(net, "often.csv"), PartJournal._write, set()

    def write_and_die(journal, change):
        write(journal, change)
        if not isinstance(change, Order):
            return
        if (stage := (change.worker, change.output, change.judgement, change.end)) not in seen:
            seen.add(stage)
            raise Killed

    with net.working(), patch.object(PartJournal, "_write", write_and_die):
        terms = terms_for(twice=True, part_rows=120)
        for _ in range(2 * 4):
            with pytest.raises(Killed):
                purchase.run(terms)
        assert (purchase.finish(terms).compared_rows, len(purchase.jobs)) == (120, 2)


def test_the_node_goes_down_and_loses_answers(net, worker, monkeypatch):
    async def lose_answer(*arguments):
        await submit(*arguments)
        raise Unavailable("node_unreachable", "the answer is lost")

    def interrupt():
        with worker.paused():
            wait_until(lambda: worker.record.parts)
            with net.rpc_down():
                pass

    purchase, submit = Purchase(net, "down.csv"), Transactions.submit
    patch_buyer(monkeypatch, Transactions, "submit", lose_answer)
    with ThreadPoolExecutor(1) as thread:
        interruption = thread.submit(interrupt)
        purchase.finish(terms_for())
    interruption.result()
    assert count_paid(purchase) == 3


def test_a_silent_worker_is_replaced(net, worker):
    purchase = Purchase(net, "silent.csv")
    with net.working() as silent, silent.paused():
        with killed(SubmitJob, is_sent=True):
            purchase.run(terms_for(silent, window=30))
        net.advance_until(lambda: [job.code for job in purchase.jobs] == ["deadline_missed"])
        assert purchase.finish(terms_for(silent, worker)).workers == (worker.key.address,)
    assert purchase.has_told("has not delivered part 1 in time")


def test_a_worker_stops_between_the_draw_and_the_order(net, worker, monkeypatch):
    purchase, send, turns = Purchase(net, "gone.csv"), Driver._send, count()

    async def send_late(*arguments):
        if next(turns):
            return await send(*arguments)
        worker.stop()
        answer = await send(*arguments)
        assert isinstance(answer, Refused)
        worker.start()
        return answer

    monkeypatch.setattr(Driver, "_send", send_late)
    purchase.finish(terms_for(worker))
    assert len(purchase.jobs) == 3


def test_a_part_queues_for_a_worker_that_others_keep_busy(net, monkeypatch):
    monkeypatch.setattr(WorkerDraw, "has_place", lambda *_: False)
    Purchase(net, "busy.csv").finish(terms_for(part_rows=120))


def test_a_copy_that_cannot_wait_is_calculated_before_it_is_paid(net, monkeypatch):
    purchase, terms = Purchase(net, "alone.csv"), terms_for(twice=True, part_rows=120)
    monkeypatch.setattr(state, "HURRY_BLOCKS", 10**6)
    with net.working() as slow:
        with slow.paused(), killed(PayParts, is_sent=True):
            purchase.run(terms)
        summary = purchase.finish(terms)
    assert (summary.checked_rows, summary.compared_rows, count_paid(purchase)) == (120, 120, 2)


@pytest.mark.parametrize("is_lost", [False, True])
def test_the_buyer_comes_back_after_the_chain_has_paid(net, monkeypatch, is_lost):
    purchase, fetch = Purchase(net, f"away-{is_lost}.csv"), TransitCalls.fetch
    with patch.object(orders, "CHECK_BLOCKS", 3):
        with killed(SubmitJob, is_sent=True):
            purchase.run(terms_for())
        wait_until(lambda: count_paid(purchase))
    (first,) = purchase.jobs

    async def fetch_what_is_left(calls, job, cid):
        if is_lost and job == first.id:
            raise Unavailable("part_not_open", "it is deleted", Trait.GONE)
        return await fetch(calls, job, cid)

    patch_buyer(monkeypatch, TransitCalls, "fetch", fetch_what_is_left)
    summary = purchase.finish(terms_for())
    assert (first.code, summary.checked_rows, count_paid(purchase)) == (NOT_CHECKED, 2, 3 + is_lost)
    assert summary.repeated_parts == purchase.has_told("paid it unchecked") == is_lost


def test_a_running_batch_is_cancelled_keeps_its_checked_rows_and_goes_on(net, worker, monkeypatch):
    monkeypatch.setattr("compute.sdk.buying.core.confidential.TRANSIT_BYTES", 1)
    purchase = Purchase(net, "ended.csv")
    with worker.paused(), ThreadPoolExecutor(1) as thread:
        running = thread.submit(purchase.run, terms_for())
        wait_until(lambda: worker.record.parts)
        held = ask(net, lambda client: cancel_batch(client, alice(net), purchase.out, 0))
        with pytest.raises(Invalid, match="job_cancelled"):
            running.result()
    ended = ask(net, lambda client: cancel_batch(client, alice(net), purchase.out))
    assert (ended.paid, ended.locked, ended.paid + ended.fees) == (held.locked, 0, purchase.spent)
    assert purchase.call(lambda batch, _: batch.save_finished(None)).missing == ((41, 120),)
    purchase.finish(terms_for())
    assert count_paid(purchase) == 3


def test_open_parts_keep_their_journal_after_a_cancellation_that_does_not_wait(net, aios, worker):
    purchase = Purchase(net, "hasty.csv")
    other = Purchase(net, "hasty.csv", ("embed", "texts.csv", "encoder"))
    with worker.paused():
        with killed(SubmitJob, is_sent=True):
            purchase.run(terms_for())
        wait_until(lambda: worker.record.parts)
        _, _, told = aios.run("job", "cancel", "hasty.csv", "--timeout", "0")
        assert "no confidential part is checked" in told
        with pytest.raises(Invalid, match="batch_differs"):
            other.quote(terms_for())
    aios("job", "cancel", "hasty.csv")
    assert other.quote(terms_for()).unpaid_parts


def test_only_checked_rows_are_saved(net):
    purchase = Purchase(net, "saved.csv")
    with patch("compute.sdk.buying.confidential.batch.check_copies", side_effect=Killed):
        with pytest.raises(Killed):
            purchase.run(terms_for(part_rows=120))
        assert purchase.call(lambda batch, _: batch.save_finished(None)) is None
    assert purchase.call(lambda batch, client: batch.save_finished(client)).missing == ()
    purchase.finish(terms_for())

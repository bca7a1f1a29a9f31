"""What jobs cost with more workers, under `max_cost`, and if they are cancelled or fail."""

import json
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from compute.sdk.batches import BatchTerms, cancel_batch, cancel_job, open_batch, reopen_batch
from compute.sdk.trainings import FitOptions, TrainingTerms, cancel_training, open_training
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.errors import Invalid
from p2p_aios.sdk.blobs import Blobs
from p2p_aios.units import format_amount
from tests.jobs.buying import account, alice, ask, patch_buyer, wait_until
from tests.jobs.inputs import write_inputs
from tests.jobs.network import job_network
from tests.ledger.compute.test_batch_parts import part_order

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("worker", "table_model", "aios")]


class Stopped(Exception):
    """The buyer's program ends."""


@pytest.fixture(scope="module")
def net(tmp_path_factory):
    write_inputs(root := tmp_path_factory.mktemp("costs"))
    with job_network(root) as network:
        yield network


def public_terms(**terms):
    return BatchTerms(confidential=False, **terms)


def opened(out):
    return open_batch("predict", "new.csv", "model", out, overwrite=True)


def quote(net, out, terms):
    """Ask for the price, as somebody who has no coins."""
    with opened(out) as batch:
        poor = generate_key().address
        return ask(net, lambda client: batch.quote(client, poor, terms, price_only=True))


def buy(net, out, terms, **more):
    with opened(out) as batch:
        return ask(net, lambda client: batch.run(client, alice(net), terms, **more))


def leave_parts(net, worker, out, terms, count):
    """End a run when the paused worker holds so many parts."""

    def stop(*_):
        if len(worker.record.parts) == count:
            raise Stopped

    with suppress(Stopped):
        buy(net, out, terms, on_rows=stop)


def cancel(net, function, what, timeout_s=600):
    return ask(net, lambda client: function(client, alice(net), what, timeout_s))


def list_missing(out):
    """Number the missing rows of an output. All others have the bytes of a local run."""
    with opened("local.jsonl") as batch:
        batch.run_here()
    pairs = zip(
        *(Path(name).read_bytes().splitlines() for name in (out, "local.jsonl")), strict=True
    )
    differing = {number: own for number, (own, local) in enumerate(pairs, 1) if own != local}
    assert all("row_missing" in str(json.loads(line)["error"]) for line in differing.values())
    return list(differing)


def save_finished(net, out):
    with reopen_batch(out) as batch:
        saved = ask(net, batch.save_finished)
    named = [row for first, last in saved.missing for row in range(first, last + 1)]
    assert (list_missing(saved.out), saved.missing_rows) == (named, len(named))
    return saved


def test_four_workers_cost_as_much_as_one_and_the_quote_is_enough(net):
    alone = quote(net, "a.jsonl", public_terms(max_cost=0))
    before, price = account(net), alone.payment + alone.fees
    with net.working(), net.working(), net.working():
        assert quote(net, "a.jsonl", public_terms()) == replace(alone, workers=4)
        amounts = f"max_cost_exceeded.*{format_amount(price)}.*{format_amount(price - 1)}"
        with pytest.raises(Invalid, match=amounts):
            buy(net, "a.jsonl", public_terms(max_cost=price - 1))
        assert account(net).next_nonce == before.next_nonce
        summary = buy(net, "a.jsonl", public_terms(max_cost=price))
    assert (summary.parts, summary.paid) == (1, alone.payment)
    assert before.balance - account(net).balance <= price
    assert buy(net, "a.jsonl", public_terms(max_cost=0)) == summary


def test_a_repeat_stops_at_the_bound_and_a_higher_one_goes_on(net, monkeypatch):
    async def lose_first(blobs, cid, *more):
        asked.append(cid)
        return await find(blobs, cid, *more) if asked[1:] else None

    asked, find, before = [], Blobs.find, account(net)
    quoted = quote(net, "b.jsonl", public_terms(part_rows=30))
    terms = public_terms(part_rows=30, max_cost=quoted.payment + quoted.fees)
    patch_buyer(monkeypatch, Blobs, "find", lose_first)
    monkeypatch.setattr("compute.sdk.buying.core.fetching.UNSERVED_S", 0)
    for what in ("the next part", "the batch"):
        with pytest.raises(Invalid, match=f"max_cost_exceeded.*{what} needs.*spent so far"):
            buy(net, "b.jsonl", terms)
        assert save_finished(net, "b.jsonl").missing_rows == 30
    ended = cancel(net, cancel_batch, "b.jsonl")
    assert before.balance - account(net).balance == ended.paid + ended.fees <= terms.max_cost
    summary = buy(net, "b.jsonl", replace(terms, max_cost=terms.max_cost * 5 // 4))
    assert (summary.paid, list_missing("b.jsonl")) == (quoted.payment * 5 // 4, [])


@pytest.mark.parametrize("parts", [3, 4])
def test_a_cancelled_batch_costs_no_more_and_keeps_its_paid_rows(net, worker, parts):
    out, terms, before = f"c{parts}.jsonl", public_terms(part_rows=120 // parts), account(net)
    quoted = quote(net, out, terms)
    with worker.paused():
        leave_parts(net, worker, out, terms, 3)
        ordered = account(net)
        for _ in range(2):
            assert cancel(net, cancel_batch, out, 0).locked
        with reopen_batch(out) as batch:
            assert ask(net, batch.save_finished) is None
    ended, after = cancel(net, cancel_batch, out), account(net)
    assert after.nonce - ordered.nonce == 3
    assert after.balance == ordered.balance
    assert before.balance - after.balance == ended.paid + ended.fees <= quoted.payment + quoted.fees
    saved = save_finished(net, out)
    assert saved.missing == (() if parts == 3 else ((91, 120),))

    summary = buy(net, out, terms)
    assert (summary.paid, list_missing(out)) == (quoted.payment, [])
    assert before.balance - account(net).balance == summary.paid + summary.fees
    assert not Path(saved.out).exists()


def test_a_single_job_is_cancelled_without_a_fee(net, worker):
    with worker.paused():
        leave_parts(net, worker, "d.jsonl", public_terms(), 1)
        before, (held,) = account(net), worker.record.parts
        assert cancel(net, cancel_job, held, 0).fees == 0
    assert cancel(net, cancel_job, held).paid
    assert account(net).balance == before.balance
    ended = cancel(net, cancel_job, net.act(alice(net), order := part_order()))
    assert (ended.returned, ended.fees) == (order.payment, 0)


def test_a_training_keeps_its_bound_and_is_cancelled_at_no_cost(net, worker):
    def train(method, key, max_cost, **more):
        with open_training("houses.csv", "trained", FitOptions(label="price")) as training:
            call, terms = (
                getattr(training, method),
                TrainingTerms(max_cost=max_cost, confidential=False),
            )
            return ask(net, lambda client: call(client, key, terms, **more))

    def stop(_event):
        raise Stopped

    before, key = account(net), alice(net)
    with net.working():
        quoted = train("quote", generate_key(), 0, price_only=True)
        price = quoted.payment + quoted.fees
        with pytest.raises(Invalid, match="max_cost_exceeded"):
            train("run", key, price - 1)
        assert account(net).next_nonce == before.next_nonce
        with worker.paused():
            with suppress(Stopped):
                train("run", key, price, on_progress=stop)
            wait_until(lambda: worker.record.held)
            ordered = account(net)
            assert train("quote", key, price).spent == before.balance - ordered.balance <= price
            cancel(net, cancel_training, "trained", 0)
        assert cancel(net, cancel_training, "trained").paid == quoted.payment
        assert train("run", key, price).paid == quoted.payment
    assert account(net).balance == ordered.balance

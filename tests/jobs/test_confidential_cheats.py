"""What the buyer of a confidential batch does about workers that cheat or cannot be reached."""

from contextlib import contextmanager
from pathlib import Path
from unittest.mock import patch

import pytest

from compute.batch.encryption import PartCipher
from compute.batch.parts import RowResult
from compute.sdk.batches import DisputeOutcome, cancel_batch
from compute.sdk.buying.core import fetching
from compute.sdk.buying.core.draw import WorkerDraw
from compute.sdk.buying.journal import journal_place, open_part_journal
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.compute.confidential import orders
from p2p_aios.ledger.compute.parts import envelope_of
from p2p_aios.ledger.lookup import read_job
from p2p_aios.sdk.transit import TransitCalls
from p2p_aios.storage.objects.part_keys import PartKey
from p2p_aios.types.compute import SubmitJob
from p2p_aios.types.confidential import (
    NOT_CHECKED,
    OUTPUT_WITHHELD,
    CheckStage,
    DisputePart,
    PayParts,
)
from tests.jobs.buying import alice, ask, patch_buyer, wait_until
from tests.jobs.confidential import Purchase, checking_each_part, killed

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("aios", "worker", "table_model")]


@pytest.fixture
def cheat(net, monkeypatch):
    """A worker that wins every draw in which it takes part."""
    with net.working() as started:

        def favour(_draw, workers):
            return max(workers, key=lambda offer: offer.address == started.key.address)

        monkeypatch.setattr(WorkerDraw, "draw_by_bond", favour)
        yield started


@contextmanager
def changing(worker, row, change, part=None):
    """Let it change the result of this row, in one part or in all."""
    honest = worker.agent.pool.answer

    def answer(ordered, inputs, key):
        cipher = PartCipher(ordered, key)
        results = list(cipher.decode_results(honest(ordered, inputs, key)))
        if part in (None, ordered.part):
            results[row] = change(results[row])
        return cipher.encode_results(results)

    with patch.object(worker.agent.pool, "answer", answer):
        yield


def last_digit(result):
    return RowResult(bytes([result.value[0] ^ 1]) + result.value[1:])


def outcomes(summary):
    return [(dispute.outcome, dispute.shown_rows) for dispute in summary.disputes]


@pytest.mark.parametrize(
    ("out", "check", "cheating"),
    [
        ("false.csv", 1e-9, lambda it: it.lying()),
        ("rubbish.csv", 0, lambda it: it.returning_rubbish()),
        ("error.csv", 0, lambda it: changing(it, 7, lambda _: RowResult(error="cell_unfit"))),
        ("short.csv", 0, lambda it: changing(it, 7, lambda _: RowResult(b"?"))),
    ],
)
def test_a_liar_is_accused_once_and_gets_nothing(net, worker, cheat, out, check, cheating):
    purchase = Purchase(net, out)
    with cheating(cheat):
        summary = purchase.finish(checking_each_part(check=check))
    assert outcomes(summary) == [(DisputeOutcome.STRUCK, 40)]
    assert (summary.workers, summary.struck) == ((worker.key.address,), (cheat.key.address,))
    assert (summary.repeated_cost, cheat.has_bond, worker.has_bond) == (0, False, True)
    assert purchase.has_told("has lost its bond")


def test_twice_finds_one_false_row_among_ten_thousand(net, aios, worker, cheat):
    header, *lines = Path("new.csv").read_text().splitlines()
    Path("many.csv").write_text("\n".join([header, *(lines * 84)[:10_000]]))
    purchase = Purchase(net, "one.csv", ("predict", "many.csv", "model"))
    with changing(cheat, 4321, last_digit, part=2):
        summary = purchase.finish(checking_each_part(twice=True, check=0, part_rows=5000))
    assert outcomes(summary) == [(DisputeOutcome.STRUCK, 64)]
    assert (summary.disputes[0].part, cheat.has_bond, worker.has_bond) == (2, False, True)
    aios("verify", "job", "one.csv")


def test_both_copies_may_be_false(net, worker, cheat):
    purchase = Purchase(net, "both.csv")
    with net.working() as other, changing(cheat, 3, last_digit), changing(other, 99, last_digit):
        with pytest.raises(Invalid, match=r"no_worker.*has cheated"):
            purchase.run(checking_each_part(cheat, other, twice=True, check=0, part_rows=120))
        assert (cheat.has_bond, other.has_bond) == (False, False)
    summary = purchase.finish(checking_each_part(worker, check=1))
    assert sorted(outcomes(summary)) == [(DisputeOutcome.STRUCK, 56), (DisputeOutcome.STRUCK, 64)]


def test_the_output_of_another_worker_cannot_be_copied(net, worker, cheat):
    honest, outputs = worker.agent.pool.answer, []

    def answer(*arguments):
        outputs.append(honest(*arguments))
        return outputs[0]

    def copy(*_):
        wait_until(lambda: outputs)
        return outputs[0]

    with (
        patch.object(worker.agent.pool, "answer", answer),
        patch.object(cheat.agent.pool, "answer", copy),
    ):
        summary = Purchase(net, "copied.csv").finish(checking_each_part(twice=True, part_rows=120))
    assert outcomes(summary) == [(DisputeOutcome.STRUCK, 64)]
    assert (summary.compared_rows, summary.checked_rows) == (0, 120)


def test_paid_parts_of_a_liar_are_bought_again(net, worker, cheat, monkeypatch):
    monkeypatch.setattr("compute.sdk.buying.core.confidential.TRANSIT_BYTES", 1)
    purchase = Purchase(net, "late.csv")
    with changing(cheat, 0, last_digit), killed(PayParts, is_sent=True):
        purchase.run(checking_each_part(check=0))
    with cheat.returning_rubbish():
        summary = purchase.finish(checking_each_part(check=0))
    assert (summary.repeated_parts, summary.workers) == (1, (worker.key.address,))


@pytest.mark.parametrize("is_sent", [False, True])
def test_an_accusation_outlives_the_buyer_and_the_worker(net, cheat, is_sent):
    purchase = Purchase(net, f"hidden-{is_sent}.csv", ("embed", "texts.csv", "encoder"))
    with cheat.lying(), killed(DisputePart, is_sent=is_sent):
        purchase.run(checking_each_part())
    with cheat.withholding():
        assert outcomes(purchase.finish(checking_each_part())) == [(DisputeOutcome.STRUCK, 1)]


def test_without_a_verdict_a_liar_is_paid_and_its_results_are_discarded(net, cheat, monkeypatch):
    purchase = Purchase(net, "unable.csv")
    monkeypatch.setattr(PartKey, "disclose", lambda *_: bytes(145))
    with cheat.lying():
        summary = purchase.finish(checking_each_part())
    assert outcomes(summary) == [(DisputeOutcome.PAID, 40)]
    assert summary.repeated_cost > 0
    assert cheat.has_bond
    assert not purchase.has_told("has lost its bond")


def test_without_disputes_no_row_is_shown(net, worker, cheat, monkeypatch):
    monkeypatch.setattr(PartKey, "disclose", lambda *_: pytest.fail("a row was shown"))
    with cheat.lying():
        summary = Purchase(net, "silent.csv").finish(
            checking_each_part(worker, cheat, may_dispute=False)
        )
    assert (summary.disputes, summary.struck, cheat.has_bond) == ((), (cheat.key.address,), True)


def test_a_worker_that_signs_for_nothing_is_fined(net, worker, cheat, monkeypatch):
    monkeypatch.setattr(fetching, "UNSERVED_S", 0)
    bond, terms = (
        cheat.record.bond,
        checking_each_part(worker, cheat, part_rows=120, may_dispute=False),
    )
    with cheat.withholding():
        summary = Purchase(net, "withheld.csv").finish(terms)
    assert outcomes(summary) == [(DisputeOutcome.WITHHELD, 0)]
    assert bond - cheat.record.bond == summary.paid


def test_a_bound_with_room_for_one_demand_lets_all_be_made(net, cheat, monkeypatch):
    monkeypatch.setattr(fetching, "UNSERVED_S", 0)
    purchase = Purchase(net, "bounded.csv")
    quote = purchase.quote(checking_each_part(cheat))
    terms = checking_each_part(cheat, max_cost=quote.payment + quote.fees)
    with cheat.withholding():
        with killed(SubmitJob, is_sent=True, after=2):
            purchase.run(terms)
        ended = ask(net, lambda client: cancel_batch(client, alice(net), purchase.out))
    assert (ended.paid, ended.locked) == (0, 0)
    assert [job.code for job in purchase.jobs] == [OUTPUT_WITHHELD] * 3


def test_an_accusation_that_comes_too_late_does_not_count_as_made(net, cheat):
    purchase = Purchase(net, "overdue.csv")
    with cheat.lying():
        with patch.object(orders, "CHECK_BLOCKS", 600), killed(DisputePart, is_sent=False):
            purchase.run(checking_each_part(part_rows=120))
        net.advance_until(lambda: [job.code for job in purchase.jobs] == [NOT_CHECKED])
    purchase.finish(checking_each_part(part_rows=120))
    with open_part_journal(journal_place(purchase.out)) as journal:
        book = journal.read_book()
    assert (book.liars, book.accusations) == ({cheat.key.address}, {})


def test_a_cancellation_lets_no_liar_off(net, cheat):
    purchase = Purchase(net, "cancelled.csv")
    with cheat.lying():
        with killed(SubmitJob, is_sent=True):
            purchase.run(checking_each_part())
        ended = ask(
            net, lambda client: cancel_batch(client, alice(net), purchase.out, notes=purchase.notes)
        )
    assert (ended.paid, ended.locked, ended.fees, cheat.has_bond) == (0, 0, purchase.spent, False)
    assert purchase.has_told("shows the validators 40 rows")
    assert purchase.call(lambda batch, client: batch.save_finished(client)) is None


def cut_off():
    return Unavailable("node_unreachable", "no route", Trait.UNSERVED, Trait.SLOW)


def test_a_worker_that_cannot_reach_the_buyer_is_replaced(net, worker, cheat, monkeypatch):
    purchase, fetch = Purchase(net, "apart.csv"), TransitCalls.fetch

    async def fetch_for_others(calls, job, cid):
        if net.read(read_job, job).worker == cheat.key.address:
            raise cut_off()
        return await fetch(calls, job, cid)

    monkeypatch.setattr(TransitCalls, "fetch", fetch_for_others)
    summary = purchase.finish(checking_each_part(part_rows=120))
    assert (summary.workers, summary.struck) == ((worker.key.address,), ())
    assert purchase.has_told("cannot reach")
    assert len({envelope_of(job.order).salt for job in purchase.jobs}) == 2


def test_validators_pass_on_an_output_that_the_buyer_cannot_reach(net, worker, monkeypatch):
    purchase, fetch = Purchase(net, "served.csv"), TransitCalls.fetch

    async def fetch_when_served(calls, job, cid):
        async with net.client() as client:
            check = (await client.job(job)).check
        if check.stage is not CheckStage.SERVED:
            raise cut_off()
        return await fetch(calls, job, cid)

    monkeypatch.setattr(fetching, "UNSERVED_S", 0)
    patch_buyer(monkeypatch, TransitCalls, "fetch", fetch_when_served)
    assert outcomes(purchase.finish(checking_each_part(worker, part_rows=120))) == [
        (DisputeOutcome.SERVED, 0)
    ]
    assert purchase.has_told("cannot reach each other")

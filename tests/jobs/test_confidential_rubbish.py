"""No bytes of a worker end the run of a confidential job, or escape a dispute."""

from contextlib import contextmanager
from dataclasses import replace
from unittest.mock import patch

import pytest

from compute.batch.encryption import PartCipher
from compute.batch.parts import RowResult
from compute.contributor.standalone.confidential import ConfidentialParts
from compute.fitting.api import read_state
from compute.sdk.batches import DisputeOutcome, cancel_batch
from compute.sdk.buying.confidential.batch import ConfidentialBatch
from compute.sdk.buying.confidential.parts import EncryptedParts
from compute.sdk.buying.confidential.states import TrainingStates
from compute.sdk.buying.core import fetching, settling
from compute.sdk.buying.core.records import Order
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.compute.confidential.records import check_of
from p2p_aios.ledger.state import State
from p2p_aios.node.transit.parts import TransitPart
from p2p_aios.node.work import part_disputes
from p2p_aios.sdk.transit import TransitCalls
from p2p_aios.types.batches import PART_BYTES_MAX
from p2p_aios.types.confidential import OUTPUT_WITHHELD, CheckStage
from tests.compute.damage import POISON
from tests.jobs import test_confidential_trainings as trainings
from tests.jobs.buying import alice, ask, patch_buyer
from tests.jobs.confidential import Killed, Purchase, checking_each_part
from tests.jobs.test_confidential_cheats import cheat as cheat
from tests.jobs.test_confidential_cheats import outcomes

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("aios", "worker", "table_model")]
CHATS = ("chat", "prompts.jsonl", "decoder")


def poisoning(worker):
    def answer(ordered, _inputs, key):
        return PartCipher(ordered, key).encode_results([RowResult(POISON)] * ordered.rows)

    return patch.object(worker.agent.pool, "answer", answer)


@contextmanager
def oversizing(worker):
    """Let it upload too large an output without naming its part, which no limit of a part stops."""
    upload = ConfidentialParts.upload

    async def upload_without_job(parts, client, job, output):
        if parts._agent.address != worker.key.address:
            return await upload(parts, client, job, output)
        await client.transit.put(output)

    with (
        worker.returning_rubbish(bytes(PART_BYTES_MAX + 1)),
        patch.object(ConfidentialParts, "upload", upload_without_job),
        patch.object(part_disputes, "PATIENCE_S", 1),
        patch.object(fetching, "UNSERVED_S", 0),
    ):
        yield


@contextmanager
def dying_at(owner, name):
    with patch.object(owner, name, side_effect=Killed), pytest.raises(Killed):
        yield


def cancel(purchase):
    net, notes = purchase.net, purchase.notes
    return ask(net, lambda client: cancel_batch(client, alice(net), purchase.out, notes=notes))


def test_a_chat_that_cannot_be_summed_costs_the_bond_also_from_the_journal(net, aios, cheat):
    purchase, terms = Purchase(net, "poisoned.jsonl", CHATS), checking_each_part(check=0)
    with poisoning(cheat), dying_at(ConfidentialBatch, "judge"):
        purchase.run(terms)
    assert outcomes(purchase.finish(terms)) == [(DisputeOutcome.STRUCK, 1)]
    assert not cheat.has_bond
    aios("verify", "job", purchase.out)


def test_a_cancellation_accuses_for_such_a_chat(net, cheat):
    purchase = Purchase(net, "cancelled.jsonl", CHATS)
    with poisoning(cheat), dying_at(ConfidentialBatch, "judge"):
        purchase.run(checking_each_part(check=0))
    ended = cancel(purchase)
    assert (ended.paid, ended.locked, cheat.has_bond) == (0, 0, False)
    assert purchase.call(lambda batch, client: batch.save_finished(client)) is None


def test_a_json_job_ends_with_its_own_error_and_pays_nothing_for_it(node, cheat):
    with poisoning(cheat):
        asked = {"workers": [cheat.name], "check": 0}
        job = node.end(node.start(task="chat", model="decoder", rows=["a"], confidential=asked))
    assert (job["state"], job["error"]["code"], cheat.has_bond) == ("failed", "no_worker", False)


def test_an_output_above_the_limit_is_demanded_and_draws_the_fine(net, cheat):
    bond = cheat.record.bond
    with oversizing(cheat):
        summary = Purchase(net, "large.csv").finish(checking_each_part(part_rows=120))
    assert outcomes(summary) == [(DisputeOutcome.WITHHELD, 0)]
    assert bond - cheat.record.bond == summary.paid


def test_such_outputs_count_as_absent_in_a_journal_that_has_them(net, cheat):
    """AIOS 0.14.0 took them, found the first one wrong, and then failed to accuse."""
    purchase, bond = Purchase(net, "kept.csv"), cheat.record.bond
    with oversizing(cheat):
        with (
            patch.object(TransitPart, "bytes_max", lambda *_: 64 << 20),
            patch.object(Order, "admits", lambda *_: True),
            dying_at(EncryptedParts, "_prepare_accusation"),
        ):
            purchase.run(checking_each_part(cheat, part_rows=60))
        ended = cancel(purchase)
    assert {job.code for job in purchase.jobs} == {OUTPUT_WITHHELD}
    assert (ended.paid, ended.locked, bond - cheat.record.bond) == (0, 0, ended.returned)


@pytest.fixture
def serving_only_validators(net, monkeypatch):
    fetch = TransitCalls.fetch

    async def fetch_when_served(calls, job, cid):
        if net.read(lambda state: check_of(State(state), job)).stage is not CheckStage.SERVED:
            raise Unavailable("blob_absent", "it is not served", Trait.UNSERVED)
        return await fetch(calls, job, cid)

    monkeypatch.setattr(fetching, "UNSERVED_S", 0)
    patch_buyer(monkeypatch, TransitCalls, "fetch", fetch_when_served)


@pytest.mark.usefixtures("serving_only_validators")
def test_the_quoted_bound_admits_a_demand_and_an_accusation(net, cheat):
    purchase = Purchase(net, "bounded.csv")
    quote = purchase.quote(checking_each_part(cheat))
    terms = checking_each_part(cheat, max_cost=quote.payment + quote.fees)
    with cheat.lying(), pytest.raises(Invalid, match=r"no_worker.*has cheated"):
        purchase.run(terms)
    assert not cheat.has_bond
    assert {job.status.name for job in purchase.jobs} == {"REFUNDED"}


@pytest.mark.usefixtures("serving_only_validators")
def test_demands_for_right_outputs_leave_the_quote_true(net, cheat):
    purchase = Purchase(net, "demanded.csv")
    quote = purchase.quote(checking_each_part(cheat))
    summary = purchase.finish(checking_each_part(cheat, max_cost=quote.payment + quote.fees))
    assert outcomes(summary) == [(DisputeOutcome.SERVED, 0)] * 3


def test_an_output_that_the_node_refuses_is_demanded_and_then_accused(net, cheat, monkeypatch):
    put = TransitCalls.put

    async def refuse_rubbish(calls, blob, job=None, cid=None):
        if blob == b"rubbish":
            raise Invalid("body_too_large", "at most 6 bytes are accepted here")
        return await put(calls, blob, job, cid)

    patch_buyer(monkeypatch, TransitCalls, "put", refuse_rubbish)
    with cheat.returning_rubbish():
        purchase = Purchase(net, "refused.csv")
        summary = purchase.finish(checking_each_part(part_rows=120))
    assert purchase.has_told("the validators are asked for the output of part 1")
    assert [dispute.outcome for dispute in summary.disputes] == [DisputeOutcome.STRUCK]
    assert not cheat.has_bond


def test_an_accusation_that_is_refused_holds_up_only_its_order(net, cheat, worker, monkeypatch):
    purchase, show = Purchase(net, "alone.csv"), EncryptedParts._show_inputs

    async def refuse_until_the_other_is_paid(carrier, order):
        paid = (it for it in carrier.buyer.book.orders.values() if not it.is_open)
        if not (purchase.has_told("cannot be disputed now") and any(paid)):
            raise Invalid("body_too_large", "it is not taken")
        await show(carrier, order)

    monkeypatch.setattr(settling, "SHOWING_BLOCKS", 2)
    monkeypatch.setattr(EncryptedParts, "_show_inputs", refuse_until_the_other_is_paid)
    with cheat.returning_rubbish():
        summary = purchase.finish(checking_each_part(cheat, worker, part_rows=120))
    assert (summary.workers, cheat.has_bond) == ((worker.key.address,), False)


def without_parameters(blob):
    state = read_state(blob)
    return schema.encode(replace(state, result=replace(state.result, parameters=b"")))


def without_checkpoint(blob):
    return schema.encode(replace(read_state(blob), checkpoint=b"?"))


@contextmanager
def colluding(net, change, part):
    with (
        net.working() as one,
        net.working() as other,
        trainings.changing(one, change, part),
        trainings.changing(other, change, part),
    ):
        yield one, other


@pytest.mark.parametrize(("change", "part"), [(without_parameters, 3), (without_checkpoint, 1)])
def test_two_workers_that_agree_on_a_useless_state_are_caught(net, worker, change, part):
    purchase = trainings.Purchase(net, change.__name__)
    with net.working() as partner, colluding(net, change, part) as pair:
        with pytest.raises(Invalid, match="has cheated"):
            purchase.run(trainings.terms_for(*pair, check=0))
        assert not any(it.has_bond for it in pair)
        purchase.finish(trainings.terms_for(*pair, worker, partner, check=0))


def test_a_useless_model_that_a_journal_has_accepted_is_bought_again(net, worker):
    """AIOS 0.14.0 paid for it, and then failed to write it."""
    purchase = trainings.Purchase(net, "accepted")
    with (
        colluding(net, without_parameters, 3) as pair,
        patch.object(TrainingStates, "_judge", lambda _states, _number, it: read_state(it)),
        pytest.raises(Invalid, match="training_malformed"),
    ):
        purchase.run(trainings.terms_for(*pair, check=0))
    with net.working() as partner:
        summary = purchase.finish(trainings.terms_for(worker, partner, check=0))
    assert (len(purchase.jobs), summary.checked_parts) == (8, 1)

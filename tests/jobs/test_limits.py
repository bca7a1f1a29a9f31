"""A limit makes a job wait, or is told before the payment. Buyer and workers have no token."""

import shutil
from contextlib import ExitStack
from dataclasses import replace
from itertools import count
from pathlib import Path
from random import Random

import pyarrow.csv
import pytest
import trio

from compute.contributor.standalone.performing import DutyPerformer
from compute.sdk.batches import BatchTerms, open_batch
from compute.sdk.buying import limits, pacing
from compute.sdk.buying.core import fetching, pricing, public, state, step, trials
from compute.sdk.buying.journal import cancel_request, journal_place
from compute.sdk.buying.outcomes import FULL_QUEUE
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.compute import jobs
from p2p_aios.ledger.compute.parts import part_of
from p2p_aios.ledger.compute.trainings import orders as trial_orders
from p2p_aios.ledger.lookup import read_job
from p2p_aios.node.work.worker_duties import INPUT_BYTES_MAX
from p2p_aios.rpc.guests import uploads
from p2p_aios.sdk import Client
from p2p_aios.sdk.blobs import Blobs
from p2p_aios.sdk.light import LightClient
from p2p_aios.types import retention
from p2p_aios.types.batches import PART_BYTES_MAX
from p2p_aios.types.compute import CancelJob
from p2p_aios.types.retention import UPLOAD_BYTES_MIN
from p2p_aios.units import AIOS
from tests.compute.export.training import TEST
from tests.jobs.buying import WAIT_S_MAX, account, alice, interrupted, patch_buyer, wait_until
from tests.jobs.inputs import TRAIN
from tests.jobs.json_caller import configure
from tests.jobs.orders import order_part
from tests.ledger.compute.test_batch_parts import part_order

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("worker", "table_model", "aios")]
TERMS = BatchTerms(part_rows=15, confidential=False)
THREE_BLOBS = 3 * UPLOAD_BYTES_MIN
_FILES = count()


class Buyer:
    """Alice as a guest who checks proofs, with six parts that no other test has uploaded."""

    def __init__(self, net):
        self._net, self._before, number = net, account(net), next(_FILES)
        self.source, self.out = f"in-{number}.csv", f"out-{number}.csv"
        pyarrow.csv.write_csv(TEST.take(Random(number).sample(range(120), 90)), self.source)
        self.notes, self.done = [], 0

    def quote(self):
        return self._call(lambda batch, client, key: batch.quote(client, key.address, TERMS))

    def run(self, look=lambda: None, **options):
        """look: is called after each look at the parts."""

        def on_rows(done, _total):
            self.done = done
            look()

        return self._call(
            lambda batch, client, key: batch.run(client, key, TERMS, on_rows, **options)
        )

    def finish(self, look=lambda: None, **options):
        """Run, and check that all is paid once, and that the output is right."""
        summary = self.run(look, **options)
        assert self._before.balance - account(self._net).balance == summary.paid + summary.fees
        assert (summary.parts, summary.repeated_parts) == (6, 0)
        with open_batch("predict", self.source, "model", "here.csv", overwrite=True) as batch:
            batch.run_here()
        assert Path(self.out).read_bytes() == Path("here.csv").read_bytes()
        return summary

    def waits_for(self, words):
        return any("the job waits" in note and words in note for note in self.notes)

    @property
    def transactions(self):
        return account(self._net).next_nonce - self._before.nonce

    def _call(self, use):
        async def call(batch):
            async with self._net.client() as plain:
                trusted = await plain.checkpoint()
            key, url = alice(self._net), self._net.plan.nodes[0].url
            async with Client(url, signer=lambda: key, checked=trusted) as client:
                with trio.fail_after(WAIT_S_MAX):
                    return await use(batch, client, key)

        with open_batch("predict", self.source, "model", self.out) as batch:
            self.notes = batch.notes
            return trio.run(call, batch)


@pytest.fixture
def limit(net, monkeypatch):
    """Restart the RPC with these limits. Workers can upload only the results of their parts."""

    def restart(hour_s=retention.HOUR_S, **values):
        for module in (uploads, pacing):
            monkeypatch.setattr(module, "HOUR_S", hour_s)
        with net.rpc_down():
            values |= {"worker_bytes_per_hour": 0}
            configure(net.layout, "rpc", trusts_loopback=False, limits=values)

    for module in (step, fetching):  # A limit that counted as silence would end a run.
        monkeypatch.setattr(module, "PATIENCE_S", 0)
    return restart


@pytest.fixture
def buyer(net, aios, limit):
    del aios
    limit()
    return Buyer(net)


@pytest.fixture
def refused(monkeypatch):
    """The codes of the buyer's uploads that were in vain."""
    codes, put = [], Blobs.put

    async def put_noted(*arguments):
        try:
            return await put(*arguments)
        except Unavailable as fault:
            codes.append(fault.code)
            raise

    patch_buyer(monkeypatch, Blobs, "put", put_noted)
    return codes


def test_a_batch_waits_for_its_quota_and_uploads_nothing_in_vain(buyer, limit, refused):
    limit(hour_s=4, account_bytes_per_hour=THREE_BLOBS)
    quote, summary = buyer.quote(), buyer.finish()
    assert (refused, buyer.transactions, summary.paid) == ([], 6, quote.payment)
    assert summary.fees <= quote.fees


def test_a_waiting_batch_says_how_long_collects_and_is_cancelled(net, buyer, limit, refused):
    def cancel():
        if buyer.done == 45 and buyer.waits_for("192 KiB an hour; the remaining 192 KiB take"):
            cancel_request(journal_place(buyer.out), alice(net).address).touch()

    with open_batch("predict", buyer.source, "model", buyer.out) as batch:
        for blob in batch.task.blobs:
            net.parts.chain.blobs.put(blob)
    limit(account_bytes_per_hour=THREE_BLOBS)
    assert buyer.quote().quota_wait_s == 3600
    with pytest.raises(Invalid, match="job_cancelled"):
        buyer.run(cancel)
    assert refused == []
    assert 3600 - WAIT_S_MAX < buyer.quote().quota_wait_s <= 3600


@pytest.mark.parametrize("hourly", [0, UPLOAD_BYTES_MIN - 1])
def test_a_part_above_the_quota_is_refused_before_any_payment(buyer, limit, hourly):
    limit(account_bytes_per_hour=hourly)
    with pytest.raises(Invalid, match=r"job_too_large.*account_bytes_per_hour"):
        buyer.quote()


def test_a_batch_waits_until_pinned_blobs_give_way(net, buyer, refused, monkeypatch):
    store = net.parts.chain.blobs
    pinned = store.put(bytes(1 << 20), until=10**9)
    monkeypatch.setattr(store, "quota_bytes", 4 * store.bytes_needed)
    assert buyer.quote().quota_wait_s > 0
    buyer.finish(lambda: buyer.waits_for("store") and store.remove(pinned))
    assert not refused


def test_a_batch_waits_for_a_full_mempool(net, buyer, monkeypatch):
    lane = net.parts.chain.transactions.mempool._paying
    with monkeypatch.context() as patch:
        patch.setattr(lane, "count_max", 0)
        buyer.finish(lambda: buyer.waits_for("transactions") and patch.undo())
    assert buyer.transactions == 6


@pytest.mark.parametrize("is_foreseen", [True, False])
def test_a_batch_waits_for_a_place_on_the_chain(net, limit, monkeypatch, is_foreseen):
    limit()
    other, buyer = net.act(alice(net), replace(part_order(), payment=AIOS)), Buyer(net)
    with monkeypatch.context() as patch:
        for module in (jobs, public) if is_foreseen else (jobs,):
            patch.setattr(module, "JOBS_OPEN_MAX", 1)
        patch.setattr(public, "ORDERS_MAX", 1)
        buyer.finish(lambda: buyer.waits_for("places") and patch.undo())
    assert (buyer.transactions == 6) is is_foreseen
    net.act(alice(net), CancelJob(other))


def test_a_batch_waits_for_busy_workers_without_further_fees(net, limit, worker, monkeypatch):
    def look():
        if buyer.waits_for("busy"):
            pause.close()
        else:
            for _ in range(60):
                net.call(net.parts.chain.finalize)

    limit()
    monkeypatch.setattr(public, "ORDERS_MAX", 1)
    with ExitStack() as pause:
        pause.enter_context(worker.paused())
        for _ in range(worker.record.capacity):
            net.act(alice(net), order_part(net.parts.chain, "encoder"))
        buyer = Buyer(net)
        buyer.finish(look)
    assert buyer.transactions == 7


def test_what_workers_or_the_record_would_refuse_is_not_paid(buyer, monkeypatch):
    assert limits.MODEL_BYTES_MAX + PART_BYTES_MAX == INPUT_BYTES_MAX
    for name, words in ("MODEL_BYTES_MAX", "a model of at most"), ("PARTS_MAX", "at most 5 parts"):
        monkeypatch.setattr(limits, name, 5)
        with pytest.raises(Invalid, match=f"job_too_large.*{words}"):
            buyer.quote()


def test_results_that_the_disk_cannot_hold_are_not_paid(buyer, monkeypatch):
    usage = shutil.disk_usage(".")._replace(free=10)
    patch_buyer(monkeypatch, shutil, "disk_usage", lambda _: usage)
    with pytest.raises(Unavailable, match=f"disk_full: .*{buyer.out}.parts needs about"):
        buyer.run()
    assert not buyer.transactions


def test_a_batch_passes_a_rate_limit(buyer, limit):
    limit(limits_loopback=True, calls_per_s=40, calls_burst=20)
    buyer.finish()


def test_a_worker_that_reconnects_uploads_no_result_twice(buyer, monkeypatch):
    async def lose_answer(performer, client, blob):
        await upload(performer, client, blob)
        sent.append(blob)
        if len(sent) == 1:
            raise Unavailable("node_unreachable", "the answer is lost")

    sent, upload = [], DutyPerformer.upload
    monkeypatch.setattr(DutyPerformer, "upload", lose_answer)
    buyer.finish()
    assert len(sent) == len(set(sent)) == 6


def test_open_parts_cost_no_proofs_and_another_machine_can_cancel(net, buyer, worker, monkeypatch):
    proofs, counts, read = [], [], LightClient.read

    def look():
        if len(worker.record.parts) == worker.record.capacity:
            counts.append(len(proofs))
            if len(counts) == 12:
                net.act(alice(net), CancelJob(worker.record.parts[0]))

    patch_buyer(monkeypatch, LightClient, "read", lambda *it: proofs.append(it) or read(*it))
    with worker.paused(), pytest.raises(Invalid, match="job_cancelled"):
        buyer.run(look)
    assert counts[0] == counts[11]
    wait_until(lambda: not worker.record.parts)


def test_open_parts_are_collected_before_a_refusal_ends_the_run(buyer):
    def approve(*_):
        if next(orders) == 2:
            raise Invalid("max_cost_exceeded", "enough")

    orders = count()
    with pytest.raises(Invalid, match="enough"):
        buyer.run(approve=approve)
    assert (buyer.done, buyer.transactions) == (30, 2)


@pytest.mark.parametrize("in_columns", [True, False])
def test_lost_rows_are_uploaded_in_the_layout_of_their_order(net, buyer, in_columns, monkeypatch):
    def is_signed(part):
        signed.append(part)
        return True

    signed, quote = [], buyer.quote()
    monkeypatch.setattr(pricing, "takes_columns", lambda *_: in_columns)
    with interrupted(is_signed), pytest.raises(KeyboardInterrupt):
        buyer.run()
    order = signed[0].read_signed().action
    assert part_of(order).in_columns is in_columns
    assert net.parts.chain.blobs.remove(order.inputs[0])
    monkeypatch.setattr(pricing, "takes_columns", lambda *_: not in_columns)
    summary = buyer.finish()
    assert net.read(read_job, signed[0].job).receipt
    assert (summary.paid, summary.fees <= quote.fees) == (quote.payment, True)


def test_a_training_waits_for_the_store_and_for_a_place(net, aios, limit, monkeypatch):
    def pause(self, cause):
        causes.append(cause)
        if cause == FULL_QUEUE:  # The buyer foresees it once, and then the node refuses.
            module = trials if causes.count(cause) == 1 else trial_orders
            monkeypatch.setattr(module, "TRAININGS_OPEN_MAX", 256)
        else:
            store.remove(pinned)
            store.quota_bytes = 1 << 30  # The audit needs room for the largest state.
        real(self, cause)

    limit()
    store, causes, real = net.parts.chain.blobs, [], state.Buyer.pause
    pinned = store.put(bytes(1 << 20), until=10**9)
    monkeypatch.setattr(store, "quota_bytes", 4 * store.bytes_needed)
    for module in (trials, trial_orders):
        monkeypatch.setattr(module, "TRAININGS_OPEN_MAX", 0)
    monkeypatch.setattr(state.Buyer, "pause", pause)
    monkeypatch.setattr("p2p_aios.ledger.compute.trainings.verdicts.AUDITED_ONE_OF", 1)
    guest = replace(aios, variables=aios.variables | {"AIOS_TOKEN": ""})
    with net.working():
        status, out, errors = guest.run(*TRAIN, "--model", "linear", "-o", "waited", "--yes")
    assert (status, (out + errors).count("the job waits")) == (0, 2), errors

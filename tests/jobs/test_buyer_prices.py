"""The buyer beside workers that ask for a lowest price, or hand its work back."""

import json
import re
from pathlib import Path

import numpy as np
import pytest

from compute.batch.api import read_record
from compute.models.local_data import LocalData, save_local_data
from p2p_aios.codec.cid import cid_of
from p2p_aios.node.work import hand_backs
from p2p_aios.sdk.blobs import Blobs
from p2p_aios.types.compute import DeclineJob, DeclineReason
from p2p_aios.units import AIOS
from tests.jobs.buying import account, check_run, interrupted, patch_buyer, refusal, wait_until
from tests.jobs.inputs import PREDICT, TRAIN

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("table_model")]

EVALUATE = ("job", "submit", "evaluate", "base.bin", "test.bin", "--layers", "4,2", "--public")


@pytest.fixture(scope="module", autouse=True)
def workers(net):
    """Both ask for more than the default price."""
    with net.working(price_min=AIOS // 2) as cheap, net.working(price_min=AIOS) as dear:
        yield cheap, dear


@pytest.fixture
def lose_uploads(monkeypatch):
    """Let the node lose the buyer's uploads, until a worker has given up on them or for ever."""
    put, impatient = Blobs.put, []

    def lose(*, for_ever=False):
        async def put_or_lose(blobs, data, cid=None):
            return await put(blobs, data, cid) if impatient and not for_ever else cid_of(data)

        def is_spent(patience, *_, **__):
            impatient.append(patience)
            return patience is impatient[0]

        patch_buyer(monkeypatch, Blobs, "put", put_or_lose)
        monkeypatch.setattr(hand_backs.InputPatience, "is_spent", is_spent)

    return lose


def test_a_batch_is_refused_for_free_and_runs_at_the_advised_price(net, aios, workers):
    before, line = account(net), (*PREDICT, "--part-rows", "70", "-o", "a.csv")
    for price in ((), ("--price", "9")):  # 9 is enough for the first part, but not for the last.
        assert "--price 10 would do" in refusal(aios, *line, *price, "--yes")
    assert account(net).next_nonce == before.next_nonce
    assert "Workers: 1" in refusal(aios, *line, "--price", "10")
    summary = aios(*line, "--price", "10", "--yes")
    assert (int(summary["paid"]), summary["workers"]) == (12 * AIOS // 10, [workers[0].name])
    check_run(net, aios, PREDICT, summary, before)


def test_lost_rows_are_uploaded_again_for_the_next_worker(net, aios, lose_uploads):
    before = account(net)
    lose_uploads()
    status, _, told = aios.run(*PREDICT, "--part-rows", 120, "--price", 10, "-o", "b.csv", "--yes")
    assert status == 0, told
    assert told.count("has handed back part 1: it cannot fetch the inputs") == 1
    assert account(net).nonce == before.nonce + 1
    id = read_record("b.csv").parts[0].job.hex()
    job, shown = aios("job", "show", id), aios.run("job", "show", id)[1]
    assert job["engine"]["name"] == "predict/trained"
    assert [decline["reason"] for decline in job["declined"]] == ["inputs_missing"]
    assert re.search("inputs_missing.*engine predict/trained", shown, re.S)


def test_a_batch_that_is_always_handed_back_names_the_cause(aios, lose_uploads):
    lose_uploads(for_ever=True)
    Path("few.csv").write_text("\n".join(Path("new.csv").read_text().splitlines()[:2]))
    told = refusal(
        aios, *PREDICT[:3], "few.csv", *PREDICT[4:], "--price", 500, "-o", "c.csv", "--yes"
    )
    assert "in vain (refunded with job_declined); a worker cannot fetch the inputs" in told
    assert "--window" not in told


def test_a_single_job_is_refused_for_free_or_says_why_it_came_back(net, aios, workers):
    save_local_data(Path("rows.npz"), LocalData(np.eye(4, dtype=np.float32), np.arange(4) % 2))
    aios("learn", "base", "--layers", "4,2")
    aios("learn", "shard", "rows.npz")
    before = account(net)
    assert "--payment 0.5 would do" in refusal(aios, *EVALUATE, "--payment", "0.4")
    assert account(net).next_nonce == before.next_nonce
    cheap = workers[0]
    with cheap.paused():
        id = aios(*EVALUATE, "--payment", "0.5")["id"]
        wait_until(lambda: cheap.record.held)
        nonce = aios("job", "show", id)["nonce"]
        net.act(cheap.key, DeclineJob(bytes.fromhex(id), nonce, DeclineReason.INPUTS_MISSING))
    told = refusal(aios, "job", "wait", id)
    for words in ("job_declined", "cannot fetch the inputs", "raise --payment"):
        assert words in told


def test_a_training_shows_its_wait_and_tells_why_it_was_handed_back(net, node, aios, workers):
    line, (cheap, dear) = (*TRAIN, "-o", "m", "--yes"), workers
    assert "--price 1 would do" in refusal(aios, *line)
    with cheap.paused(), dear.paused():
        with interrupted(lambda entry: entry.fees):
            refusal(aios, *line, "--price", "1")
        wait_until(lambda: dear.record.held)
        id = node.call("training.list")[0]["id"]
        progress, shown = aios("job", "show", id)["progress"], aios.run("job", "show", id)[1]
        assert progress["waits_for"] == "seals"
        assert re.search(rf"waits for +seals\nuntil +{progress['until']}\n.*ready", shown, re.S)
        net.act(dear.key, DeclineJob(bytes.fromhex(id), 0, DeclineReason.CANNOT_RUN))
        net.advance_until(lambda: not node.call("training.list"))
    assert "came back: a worker cannot run" in refusal(aios, "job", "wait", id)


def test_a_training_that_loses_its_rows_uploads_them_again(net, aios, lose_uploads):
    line = (*TRAIN, "--seed", "1", "--price", "1", "-o", "n", "--yes")
    lose_uploads()
    with net.working():
        assert "both seats more easily" not in refusal(aios, *line[:-1])
        status, out, errors = aios.run("--json", *line)
    assert status == 0, errors
    *events, done = map(json.loads, out.splitlines())
    assert {event["reason"] for event in events if event["event"] == "declined"} == {
        "inputs_missing"
    }
    assert int(done["paid"]) == 2 * AIOS


def test_the_quote_of_a_training_warns_of_a_narrow_draw(net, aios):
    with net.working(bond=80 * AIOS, price_min=2 * AIOS):
        told = refusal(aios, *TRAIN, "--seed", "2", "--price", "1", "-o", "narrow")
    assert "workers with 80 % of the bonded coins cannot be drawn" in told
    assert "Workers: 2." in told

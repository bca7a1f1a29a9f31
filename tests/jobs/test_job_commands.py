"""`aios job` quotes and bounds a job, returns its finished rows, and knows it by one id."""

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import trio

from compute.sdk.batches import BatchQuote
from compute.sdk.buying.core import public
from compute.sdk.buying.output import BatchOutput
from compute.sdk.ordered_batches import cancel_ordered_batch, find_batch
from p2p_aios.cli.job.result import describe_quota
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.lookup import list_open_jobs
from tests.jobs.buying import WAIT_S_MAX, account, alice, ask, interrupted, refusal, wait_until
from tests.jobs.inputs import PREDICT, TRAIN
from tests.rpc.world import keeping_histories

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("worker", "table_model")]


@pytest.fixture(scope="module", autouse=True)
def histories(net, tmp_path_factory):
    """The index of work, which a real node has by default."""
    begun, stop, ended = trio.Event(), trio.Event(), trio.Event()

    async def keep():
        async with keeping_histories(net.parts.chain, tmp_path_factory.mktemp("index")):
            begun.set()
            await stop.wait()
        ended.set()

    net.loop.run_sync_soon(trio.lowlevel.spawn_system_task, keep)
    net.call(begun.wait)
    yield
    net.loop.run_sync_soon(stop.set)
    net.call(ended.wait)


def lines_with(aios, text, *options):
    status, out, errors = aios.run("job", "list", *options)
    assert status == 0, errors
    return [line for line in out.splitlines() if text in line]


def predicting(name, rows):
    """Other rows give a batch of its own, in parts of 10 rows."""
    lines = Path("new.csv").read_text().splitlines(keepends=True)
    Path(f"{name}.csv").write_text("".join(lines[: rows + 1]))
    return *PREDICT[:3], f"{name}.csv", *PREDICT[4:], "--part-rows", "10", "-o", f"{name}.jsonl"


def test_several_inputs_are_quoted_bounded_bought_and_found_as_one_batch(net, aios):
    predicting("second", 5)
    before, line = account(net), (*predicting("first", 15), "second.csv", "--yes")
    quote = aios(*line, "--quote", "--max-cost", "0.001")
    id = quote["batch"]
    assert (quote["rows"], quote["parts"], quote["quota_wait_s"]) == (20, 2, 0)
    assert f"Batch: {id}\nRows: 20\n" in aios.run(*line, "--quote")[1]
    assert "max_cost_exceeded" in refusal(aios, *line, "--max-cost", "0.001")
    assert "amount_malformed" in refusal(aios, *line, "--max-cost", "much")
    assert "no --quote" in refusal(aios, *line, "--quote", "--local")
    assert "unknown_job" in refusal(aios, "job", "show", id)
    assert (account(net).nonce, [*Path().glob("first.json*")]) == (before.nonce, [])

    summary = aios(*line, "--max-cost", "5")
    assert (summary["batch"], summary["paid"]) == (id, quote["payment"])
    assert int(summary["paid"]) + int(summary["fees"]) <= int(quote["cost"])
    for command in ("show", "wait"):
        assert aios("job", command, id)["totals"]["rows"] == 20
    assert aios("job", "cancel", id)["paid"] == summary["paid"]
    assert aios("job", "cancel", "first.jsonl")["finished"] is None
    (listed,) = lines_with(aios, id, "--closed")
    assert "2 of 2 parts paid, 20 rows" in listed
    assert lines_with(aios, id) == lines_with(aios, id, "--closed", "--after", id) == []


def test_a_batch_is_one_line_and_is_cancelled_by_its_id(net, aios, worker):
    line, signed = predicting("third", 30), set()
    id = aios(*line, "--quote")["batch"]
    with worker.paused():
        with interrupted(lambda part: signed.add(part.job) or len(signed - {None}) == 3):
            assert "`aios job cancel third.jsonl`" in refusal(aios, *line, "--yes")
        wait_until(lambda: len(aios("job", "list")) == 2)
        (listed,) = lines_with(aios, "batch")
        assert listed.startswith(id)
        assert "job_pending" in refusal(aios, "job", "wait", id, "--timeout", "0")
        other = net.layout.wallet("bob")
        assert "not_submitter" in refusal(aios, "job", "cancel", id, "--key", other)
        assert "may order more" in aios.run("job", "cancel", id, "--timeout", "0")[2]
        assert {job["code"] for job in aios("job", "list")} == {"job_cancelled"}
        net.advance_until(lambda: not net.read(list_open_jobs))
    assert "job_cancelled" in refusal(aios, "job", "wait", id)


def test_a_run_stops_when_its_id_is_cancelled_elsewhere(net, aios, worker):
    async def cancel(client):
        with trio.fail_after(WAIT_S_MAX):
            while not (batch := await find_batch(client, id)):
                await trio.sleep(0.2)
        await cancel_ordered_batch(client, alice(net), batch, 0)

    line = predicting("fifth", 9)
    id = bytes.fromhex(aios(*line, "--quote")["batch"])
    with worker.paused(), ThreadPoolExecutor() as pool:
        cancelling = pool.submit(ask, net, cancel)
        assert "job_cancelled" in refusal(aios, *line, "--yes")
        cancelling.result()
    assert aios("job", "cancel", "fifth.jsonl")["finished"]["missing_rows"] == 0


def test_a_quote_says_how_long_the_quota_takes():
    quote = BatchQuote(1, 0, 1, 0, 1, 1, 1, 1, False, upload_bytes=1 << 30, quota_wait_s=3 * 3600)
    (line,) = describe_quota(quote)
    assert line == "Upload: 1,024.0 MiB, for which the node's quota will take about 3 hours"


def test_a_failed_and_then_cancelled_batch_returns_its_finished_rows(aios, monkeypatch):
    def order_only_one(buyer, series):
        if buyer.book.parts[0].is_fetched:
            raise Invalid("funds_insufficient", "the coins are gone")
        return [upload for upload in choose(buyer, series) if upload.number == 0]

    def lack_room(*_):
        raise Unavailable("file_unwritable", "the disk is full")

    line, choose = (*predicting("fourth", 25), "--yes"), public.choose_orders
    with monkeypatch.context() as patch:
        patch.setattr(public, "choose_orders", order_only_one)
        error = json.loads(aios.run("--json", *line)[1])["error"]
        patch.setattr(BatchOutput, "write_finished", lack_room)
        told = refusal(aios, *line)
    assert "not written [file_unwritable]" in told
    assert told.endswith("error [funds_insufficient]: the coins are gone\n")
    finished, partial = error["finished"], Path("fourth.partial.jsonl")
    assert (error["code"], finished["missing"]) == (
        "funds_insufficient",
        [{"first": 11, "last": 25}],
    )
    partial.unlink()
    assert aios("job", "cancel", "fourth.jsonl")["finished"] == finished
    assert "Missing rows: 15 (11-25)" in aios.run("job", "cancel", "fourth.jsonl")[2]
    rows = partial.read_text().splitlines()
    assert ["row_missing" in row for row in rows] == [False] * 10 + [True] * 15
    aios(*line)
    assert Path("fourth.jsonl").read_text().splitlines()[:10] == rows[:10]
    assert not partial.exists()


def test_the_id_of_job_run_works_in_each_command(aios, node, worker, monkeypatch):
    batches = lines_with(aios, "batch", "--closed")
    with worker.paused():
        id = node.start(rows=["a text", "another"])
        wait_until(lambda: aios("job", "list") and aios("job", "show", id)["batch"])
        assert [line[:64] for line in lines_with(aios, "embed")] == [id]
        assert "job_pending" in refusal(aios, "job", "wait", id, "--timeout", "0")
    for command in ("wait", "show", "cancel"):
        assert aios("job", command, f"batch_{id}")["state"] == "done"
    assert "2 of 2 rows" in aios.run("job", "show", id)[1]
    assert len(lines_with(aios, id, "--closed")) == 1
    assert aios("job", "list", "--runs", "--closed")[0]["id"] == id
    assert lines_with(aios, id, "--runs") == []
    assert lines_with(aios, "batch", "--closed") == batches
    with worker.paused():
        stopped = node.start(rows=["to be stopped"])
        wait_until(lambda: aios("job", "list") and aios("job", "show", stopped)["batch"])
        batch = aios.run("job", "show", stopped)[1].split()[-1]
        assert aios("job", "cancel", batch, "--timeout", "0")["state"].startswith("cancel")
    node.end(stopped)
    failed = node.start(rows=["a third"], max_cost="1")
    assert "max_cost_exceeded" in refusal(aios, "job", "wait", failed)

    monkeypatch.setitem(aios.variables, "AIOS_TOKEN", "")
    assert aios("job", "show", id)["totals"]["rows"] == 2
    assert lines_with(aios, id, "--closed") == []
    assert "$AIOS_TOKEN" in refusal(aios, "job", "cancel", id)
    assert "token" in refusal(aios, "job", "list", "--runs")


def test_a_training_is_quoted_bounded_and_counted_from_one(net, aios, worker):
    before, line = account(net), (*TRAIN, "--model", "linear", "-o", "fitted", "--yes")
    with net.working():
        (id,) = aios(*line, "--quote")["trainings"]
        assert "max_cost_exceeded" in refusal(aios, *line, "--max-cost", "0.001")
        assert account(net).nonce == before.nonce
        with worker.paused():
            with interrupted(lambda trial: trial.fees):
                refusal(aios, *line)
            assert aios("job", "show", id)["part"] == 0
            assert "it is at part 1" in aios.run("job", "show", id)[1]
        summary = " ".join(aios.run(*line, "--max-cost", "5")[1].split())
        # The chain draws whether its only part is audited.
        assert "audited parts 0 (normal: " in summary or "audited parts 1 workers" in summary
    assert "passed" in lines_with(aios, id, "--closed")[0]

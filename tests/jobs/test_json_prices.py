"""The price of a job that the node pays: its quote, its bound, and the rows of a stopped job."""

import json
import os
import signal
import sqlite3
from contextlib import closing
from dataclasses import replace

import httpx
import openai
import pytest

from compute.service.book import BookedJob
from compute.service.course import UNFETCHED
from p2p_aios.codec import schema
from p2p_aios.types.node_jobs import JOBS_BOOK, PARTIAL_OUTPUT
from tests.jobs.buying import wait_until
from tests.jobs.json_caller import API_KEY, EMBEDDING, configure, message
from tests.jobs.test_trainings import find_job_service
from tests.live import openai_batches as api

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("worker")]

REQUESTS = 2000


def ask_quote(node, **params):
    while (quote := node.call("job.quote", **params)["quote"]) is None:
        continue
    return quote


def test_a_quote_orders_nothing_and_bounds_its_job(node, aios, worker):
    before = node.wallet()
    file = node.http.put("/job/file", content=b"text,n\na,1\n,2\nb,3\n").json()["cid"]
    quote = ask_quote(node, **EMBEDDING, file=file, request_id="same", max_cost="1")
    assert (quote["rows"], quote["bad_rows"], quote["parts"], quote["workers"]) == (3, 1, 1, 1)
    assert node.call("job.quote", **EMBEDDING, file=file, text="other") == "column_missing"
    dear = node.end(node.start(file=file, max_cost=str(int(quote["cost"]) - 1)))
    assert (dear["error"]["code"], dear["cost"]) == ("max_cost_exceeded", "0")
    assert "`max_cost`" in dear["error"]["message"]
    assert node.wallet().next_nonce == before.next_nonce

    with worker.paused():
        id = node.start(file=file, request_id="same", max_cost=quote["cost"])
        wait_until(lambda: node.call("job.locate", id=id)["batch"])
        assert node.call("job.results", id=id)["progress"]["phase"] == "calculating"
    job = node.end(id)
    assert (job["state"], job["quote"]) == ("done", quote)
    assert int(quote["payment"]) < int(job["cost"]) <= int(quote["cost"])
    assert node.call("job.get", id=job["batch"])["state"] == "settled"
    assert aios("verify", "job", id)["verified"]


def test_a_training_has_a_quote_and_a_bound(node, net):
    rows = [{"x": n % 17, "y": "ab"[n % 17 > 8]} for n in range(200)]
    asked = {"task": "train", "model": "", "rows": rows, "options": {"label": "y"}}
    with net.working():
        assert int(ask_quote(node, **asked)["cost"]) > 1
        job = node.end(node.start(**asked, max_cost="1"))
    assert (job["error"]["code"], job["cost"]) == ("max_cost_exceeded", "0")


def test_the_number_of_rows_has_no_limit(node):
    file = node.upload(b"text\n" + b"a\n" * 100_001)
    assert ask_quote(node, **EMBEDDING, file=file)["rows"] == 100_001


def test_a_crash_and_a_lost_answer_leave_no_draft_and_no_job(node, net, worker):
    def list_states():
        return [job["state"] for job in node.call("job.runs")["jobs"]]

    with net.rpc_down():
        (draft := net.layout.node("node-0") / "data/jobs/draft-broken").mkdir(parents=True)
    wait_until(lambda: not draft.exists())
    node.end(node.start(rows=[""]))
    before, service = list_states(), find_job_service(net)
    with worker.paused():
        os.kill(service, signal.SIGSTOP)
        try:
            with pytest.raises(httpx.ReadTimeout):
                node.http.post("/", json=message("job.run", **EMBEDDING, rows=["a"]), timeout=2)
            node.wallet()  # By now, the node has seen the caller leave.
        finally:
            os.kill(service, signal.SIGCONT)
        wait_until(lambda: list_states() in (["cancelling", *before], ["cancelled", *before]))


def test_a_job_whose_parts_all_arrive_after_its_cancellation_verifies(node, net, aios, worker):
    with worker.paused():
        id = node.start(rows=["a", "late"])
        wait_until(lambda: any(part["worker"] for part in node.call("job.list")))
        assert node.call("job.cancel", id=id)["state"] == "cancelling"
    job = node.end(id)
    assert (job["state"], job["missing"], len(job["rows"])) == ("cancelled", [], 2)
    assert aios("verify", "job", id)["verified"]

    book, key = net.layout.node("node-0") / "data/jobs" / JOBS_BOOK, bytes.fromhex(id)
    with closing(sqlite3.connect(book)) as database, database:
        (entry,) = database.execute("SELECT entry FROM job WHERE id = ?", [key]).fetchone()
        unfetched = replace(schema.decode(BookedJob, entry), saved=None, notes=(UNFETCHED,))
        database.execute("UPDATE job SET entry = ? WHERE id = ?", [schema.encode(unfetched), key])
    assert not node.end(id)["rows"]
    wait_until(lambda: UNFETCHED not in node.call("job.cancel", id=id)["notes"])
    assert node.end(id)["rows"] == job["rows"]


def test_a_cancelled_batch_has_its_paid_rows_also_if_it_ended_without_them(node, net):
    def read_files():
        batch = api.retrieve(client, id)
        files = [api.lines_of(client, own) for own in (batch.output_file_id, batch.error_file_id)]
        counts = batch.request_counts
        assert (batch.status, counts.completed, counts.failed) == ("cancelled", *map(len, files))
        return files

    with net.rpc_down():
        configure(net.layout, "jobs", api_keys=[API_KEY | {"limit": "100"}])
    # Room for long answers makes many parts, though this model's context ends them soon.
    chats = [api.chat(str(number), max_tokens=4000) for number in range(REQUESTS)]
    with openai.OpenAI(base_url=f"{net.plan.nodes[0].url}/v1", api_key=API_KEY["key"]) as client:
        file = api.upload(client, b"".join(chats) + api.chat("bad", messages=7))
        id = api.order(client, file, api.CHAT)
        job_id = api.retrieve(client, id).aios["job"]
        wait_until(lambda: node.call("job.results", id=job_id)["progress"]["done"] > 1)
        client.batches.cancel(id)
        wait_until(lambda: api.has_ended(client, id))
        (answers, errors), job = read_files(), node.end(job_id)
        with net.rpc_down():
            forget_rows(net.layout.node("node-0") / "data/jobs", id, job_id)
        assert read_files() == [answers, errors]
    assert node.end(job_id) == job
    assert errors.pop("bad")["response"]["status_code"] == 400
    assert len(errors) == job["missing_rows"] == REQUESTS - len(answers)
    told = {(line["response"], line["error"]["code"]) for line in errors.values()}
    assert told == {(None, "batch_cancelled")}


def forget_rows(root, batch_id, job_id):
    """Leave a cancelled batch as AIOS 0.13.1 did: only its journal has results."""
    (root / job_id / PARTIAL_OUTPUT).unlink()
    with closing(sqlite3.connect(root / JOBS_BOOK)) as book, book:
        id = bytes.fromhex(job_id)
        (entry,) = book.execute("SELECT entry FROM job WHERE id = ?", [id]).fetchone()
        job = replace(schema.decode(BookedJob, entry), saved=None, is_salvaged=False)
        book.execute("UPDATE job SET entry = ? WHERE id = ?", (schema.encode(job), id))
        (entry,) = book.execute("SELECT entry FROM shelf WHERE id = ?", [batch_id]).fetchone()
        batch = json.loads(entry) | {"output_file_id": None, "error_file_id": None}
        book.execute("UPDATE shelf SET entry = ? WHERE id = ?", (json.dumps(batch), batch_id))

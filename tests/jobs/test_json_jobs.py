"""The jobs that a node pays, also by OpenAI's Batch API: bad rows, limits, and crashes."""

import gzip
import json
import os
import re
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import httpx
import openai
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from openai.types import CreateEmbeddingResponse
from openai.types.chat import ChatCompletion
from trio_websocket import open_websocket_url

from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.errors import Invalid
from p2p_aios.types.node_jobs import ENDED
from p2p_aios.units import AIOS, format_amount
from testnet.folder.creation import JOBS_LIMIT
from tests.compute.batch.local_runs import ACTING
from tests.compute.export.training import TEST
from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.jobs.buying import wait_until
from tests.jobs.json_caller import API_KEY, EMBEDDING, JsonCaller, configure, message
from tests.live import openai_batches as api

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("worker")]


@pytest.fixture(scope="module", autouse=True)
def funds(net):
    """Give the node an API key. Returns what its wallet has before the first job."""
    with net.rpc_down():
        configure(net.layout, "jobs", api_keys=[API_KEY], file_mib=1)
    caller = JsonCaller(net)
    with caller.http:
        return caller.wallet().balance


def test_the_node_buys_scores_classes_and_calls(node):
    def buy(task, model, row):
        job = node.end(node.start(task=task, model=model, rows=[row]))
        assert job["error"] is None
        return job["rows"][0]

    assert 0 < buy("rerank", "reranker", {"query": "a", "document": "b"})["score"] < 1
    assert buy("predict", "classifier", {"text": "a"})["prediction"]
    response = buy("chat", "qwen", json.loads(ACTING["forced"]))["response"]
    (called,) = response["body"]["choices"][0]["message"]["tool_calls"]
    assert [*json.loads(called["function"]["arguments"])] == ["z", "a"]


def test_a_part_that_was_paid_without_a_verdict_gets_a_note(node, monkeypatch):
    async def refuse(*_):
        raise Invalid("base_not_allowed", "the validator no longer has this model")

    assert "verdict" not in str(node.end(node.start(rows=["audited"], confidential=False))["notes"])
    monkeypatch.setattr("p2p_aios.node.work.part_audits._check", refuse)
    job = node.end(node.start(rows=["not audited"], confidential=False))
    assert job["state"] == "done"
    assert job["notes"][-1].startswith("1 of 1 parts were paid without a verdict")


@pytest.mark.usefixtures("table_model")
def test_jobs_at_once_share_the_wallet_and_bad_rows_fail_alone(node, aios):
    aios("model", "import", "model", "--name", "table")
    before, chat = node.wallet(), {"messages": [{"role": "user", "content": "a"}], "max_tokens": 3}
    ids = [
        node.start(rows=[7, "NA", " ", {"text": "NA"}, "\ud800", "a," * 9000, {}]),
        node.start(task="chat", model="decoder", rows=[{}, chat, "a", None]),
        node.start(task="predict", model="table", rows=[*TEST.to_pylist()[:2], "a"]),
        node.start(rows=[""]),
    ]
    jobs = [*map(node.end, ids)]
    assert [job["error"] for job in jobs] == [None] * 4
    errors = ["".join("x" if row["error"] else "." for row in job["rows"]) for job in jobs]
    assert errors == ["x.x.x.x", "x..x", "..x", "x"]
    assert "CSV" not in json.dumps(jobs)
    assert jobs[0]["rows"][0]["error"].startswith("row_malformed: a row is an object with columns")
    assert jobs[2]["rows"][2]["error"] == jobs[0]["rows"][0]["error"]
    uploaded = node.end(node.start(file=node.upload(b"text,n\n,1\n,2\na,b,c\n")))
    assert "CSV" in uploaded["rows"][2]["error"]
    assert before.balance - node.wallet().balance == sum(int(job["cost"]) for job in jobs)
    assert aios("verify", "job", ids[2], "--model", "model")["verified"]


async def test_nothing_works_without_the_token(node, net):
    id, url = node.start(rows=[""]), net.plan.nodes[0].url
    calls = [message("job.run", **EMBEDDING, rows=["a"])]
    calls += [message(name, id=id) for name in ("job.results", "job.cancel")]
    async with httpx.AsyncClient(base_url=url, trust_env=False) as http:
        answers = (await http.post("/", json=calls)).json()
        answers += (await http.post("/", json=calls, headers={"authorization": "Bearer x"})).json()
        answers.append((await http.get(f"/job/{id}/input")).json())
    for headers in ([], [("authorization", node.http.headers["authorization"])]):
        async with open_websocket_url(f"ws{url[4:]}/ws", extra_headers=headers) as socket:
            await socket.send_message(json.dumps(calls[1]))
            answers.append(json.loads(await socket.get_message()))
    assert answers.pop()["result"]["id"] == id
    assert [answer["error"]["data"]["code"] for answer in answers] == ["unauthorized"] * 8
    are_wrong = ["is not this node's" in answer["error"]["message"] for answer in answers]
    assert are_wrong == [False] * 3 + [True] * 3 + [False] * 2


def test_bad_requests_cost_nothing(node, net, tmp_path):
    before, unlisted = node.wallet(), str(write_pretrained(tmp_path / "other", BERT))
    for code, params in (
        ("params_invalid", {}),
        ("params_invalid", {"rows": []}),
        ("params_invalid", {"rows": [1]}),
        ("params_invalid", {"rows": ["a"] * 10_001}),
        ("data_file_missing", {"file": format_cid(cid_of(b"absent"))}),
        *(("unknown_model", {"rows": ["a"], "model": name}) for name in (unlisted, "..", "a/b")),
    ):
        assert node.call("job.run", **EMBEDDING | params) == code
    swelling = pa.BufferOutputStream()
    pq.write_table(pa.table({"text": ["a" * 1000] * 20_000}), swelling)
    for code, content in (
        ("column_missing", b"a,b\nx,y\n"),
        ("data_file_malformed", b'[{"text": "a"}]'),
        ("data_file_too_large", gzip.compress(b"a\n" * (1 << 20), 1)),
        ("job_too_large", swelling.getvalue().to_pybytes()),
    ):
        job = node.end(node.start(file=node.upload(content)))
        assert (job["state"], job["error"]["code"], job["cost"]) == ("failed", code, "0")
        assert str(net.layout.root) not in job["error"]["message"]
    for path in (f"{job['id']}/output.jsonl", f"{job['id']}/{ENDED}", "%2e/jobs.sqlite"):
        assert node.http.get(f"/job/{path}").status_code == 404
    assert node.wallet().next_nonce == before.next_nonce


def test_a_cancelled_job_costs_and_returns_what_was_earned(node, aios):
    before = node.wallet()
    # Room for long answers makes many parts, though this model's context ends them soon.
    chat = {"messages": [{"role": "user", "content": "a"}], "max_tokens": 4000}
    id = node.start(task="chat", model="decoder", rows=[chat] * 2000)
    wait_until(lambda: node.wallet().next_nonce > before.nonce)
    price = int(node.call("job.results", id=id)["cost"])
    wait_until(lambda: node.call("job.results", id=id)["progress"]["done"])
    assert aios("job", "cancel", id)["state"] == "cancelled"
    job = node.call("job.cancel", id=id)
    rows = [*map(json.loads, node.http.get(f"/job/{id}/output.partial.jsonl").iter_lines())]
    assert node.call("job.results", id=id, offset=5, limit=900)["rows"] == rows[5:905]
    missing = [n for span in job["missing"] for n in range(span["first"], span["last"] + 1)]
    assert missing == [n for n, row in enumerate(rows, 1) if row["response"] is None]
    assert {rows[n - 1]["error"]["code"] for n in missing} == {"row_missing"}
    assert job["missing_rows"] == len(missing) == 2000 - job["progress"]["done"] < len(rows)
    plain = node.http.post("/", json=message("job.results", id=id, offset=missing[0] - 1)).json()
    assert plain["result"]["rows"][0]["error"]["code"] == "row_missing"
    assert f"row_missing: {missing[0]}-" in plain["result"]["notes"][-1]
    assert "job_unfinished" in str(aios.run("verify", "job", id))
    assert before.balance - node.wallet().balance == int(job["cost"]) < price
    (paid,) = re.findall(r"([\d.]+) AIOS went to workers for parts", " ".join(job["notes"]))
    assert 0 < float(paid) * AIOS < int(job["cost"])


def test_jobs_request_ids_and_the_limit_outlast_a_crash(node, net, worker, funds):
    old = node.end(node.start(rows=["a"], request_id="old"))
    before, folder = node.wallet(), net.layout.node("node-0") / "data/jobs"
    with worker.paused():
        id = node.start(rows=["b"], request_id="new")
        wait_until(lambda: node.wallet().next_nonce > before.nonce)
        with net.rpc_down():
            os.utime(folder / old["id"] / ENDED, (0, 0))
            limit = funds - before.balance + int(old["cost"]) * 5 // 2
            configure(net.layout, "jobs", limit=format_amount(limit))
    try:
        wait_until((folder / id / ENDED).exists)  # without a call
        assert node.start(rows=["b"], request_id="new") == id
        assert node.start(rows=["a"], request_id="old") == old["id"]
        assert (
            node.call("job.run", **EMBEDDING, rows=["c"], request_id="new") == "request_id_reused"
        )
        assert node.call("job.results", id=old["id"]) == "job_expired"
        assert (node.end(id)["state"], node.wallet().nonce) == ("done", before.nonce + 2)

        jobs = map(node.end, [node.start(rows=[text]) for text in "def"])
        outcomes = sorted(job["error"]["code"] if job["error"] else "done" for job in jobs)
        assert outcomes == ["done", "jobs_limit_reached", "jobs_limit_reached"]
        assert funds - node.wallet().balance <= limit
    finally:
        with net.rpc_down():
            configure(net.layout, "jobs", limit=JOBS_LIMIT)


@pytest.mark.usefixtures("node")
@pytest.mark.parametrize("text", ["b c", "b<|end|>c"])
def test_a_request_of_the_batch_api_has_several_texts(net, aios, text):
    aios = replace(aios, variables=aios.variables | {"AIOS_TOKEN": API_KEY["key"]})
    inputs = {"all": ["a", text, "a"], "blank": ["a", " "], "a": "a", "b": text}
    content = b"".join(api.request(id, input=input) for id, input in inputs.items())
    with openai.OpenAI(base_url=f"{net.plan.nodes[0].url}/v1", api_key=API_KEY["key"]) as client:
        id = api.order(client, api.upload(client, content))
        wait_until(lambda: api.has_ended(client, id))
        batch = api.retrieve(client, id)
        assert batch.request_counts.to_dict() == {"total": 4, "completed": 3, "failed": 1}
        several, a, b = (
            CreateEmbeddingResponse.model_validate(line["response"]["body"])
            for line in api.lines_of(client, batch.output_file_id).values()
        )
        vectors = [own.data[0].embedding for own in (a, b, a)]
        assert [(own.index, own.embedding) for own in several.data] == list(enumerate(vectors))
        assert several.usage.total_tokens == 2 * a.usage.total_tokens + b.usage.total_tokens
        assert b.usage.total_tokens == a.usage.total_tokens + 2, "a name is one token"
        error = api.lines_of(client, batch.error_file_id)["blank"]["error"]
        assert error == {"code": "text_blank", "message": "input 1: the text is blank"}
        for name in (batch.output_file_id, batch.error_file_id):
            client.files.content(name).write_to_file(name)
            assert aios("verify", "job", batch.aios["job"], "--downloaded", name)["verified"]


def test_the_batches_and_the_limit_of_an_api_key_outlast_a_crash(node, net, aios, worker):
    aios = replace(aios, variables=aios.variables | {"AIOS_TOKEN": API_KEY["key"]})
    before, url = node.wallet(), f"{net.plan.nodes[0].url}/v1"
    with (
        openai.OpenAI(base_url=url, api_key=API_KEY["key"]) as client,
        ThreadPoolExecutor() as pool,
    ):
        earlier = sum(int(batch.aios["cost"]) for batch in client.batches.list())
        first = api.order(client, api.upload(client, api.request("a", input="a")))
        wait_until(lambda: api.has_ended(client, first))
        embedded = api.retrieve(client, first)

        form = {"type": "json_schema", "json_schema": {"name": "n", "schema": {"enum": [1, 2]}}}
        chats = api.chat("a") + api.chat("bad", messages=7) + api.chat("b", response_format=form)
        file, nonce = api.upload(client, chats), node.wallet().nonce
        with worker.paused():
            (id,) = set(pool.map(lambda _: api.order(client, file, api.CHAT), range(3)))
            wait_until(lambda: node.wallet().next_nonce > nonce)
            wait_until(lambda: int(api.retrieve(client, id).aios["cost"]))  # a batch lags its job
            limit = sum(int(batch.aios["cost"]) for batch in client.batches.list())
            limit += int(embedded.aios["cost"]) * 3 // 2
            with net.rpc_down():
                configure(net.layout, "jobs", api_keys=[API_KEY | {"limit": format_amount(limit)}])
        assert api.order(client, file, api.CHAT) == id
        wait_until(lambda: api.has_ended(client, id))
        chatted = api.retrieve(client, id)
        assert [*api.lines_of(client, chatted.error_file_id)] == ["bad"]
        body = api.lines_of(client, chatted.output_file_id)["b"]["response"]["body"]
        assert ChatCompletion.model_validate(body).choices[0].message.content in ("1", "2")
        for name in (chatted.output_file_id, chatted.error_file_id):
            client.files.content(name).write_to_file(name)
            assert aios("verify", "job", chatted.aios["job"], "--downloaded", name)["verified"]

        file = embedded.input_file_id
        ids = [*pool.map(lambda run: api.order(client, file, metadata={"run": run}), "123")]
        wait_until(lambda: all(api.has_ended(client, id) for id in ids))
        statuses = sorted(api.retrieve(client, id).status for id in ids)
        assert statuses == ["completed", "failed", "failed"]
        cost = sum(int(batch.aios["cost"]) for batch in client.batches.list(limit=2))
        assert earlier + before.balance - node.wallet().balance == cost <= limit

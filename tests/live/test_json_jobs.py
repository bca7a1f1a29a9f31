"""The jobs that a node pays, also by OpenAI's Batch API: at a node with TLS, with tiny models."""

import base64
import gzip
import json
import os
import re
import ssl
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import chdir, contextmanager, suppress
from dataclasses import replace
from pathlib import Path

import httpx
import numpy as np
import pytest
import tomlkit
from openai.types import CreateEmbeddingResponse
from openai.types.chat import ChatCompletion
from trio_websocket import open_websocket_url

from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.node.serving.job_child import PROGRAM
from p2p_aios.params import PRESETS
from p2p_aios.types.node_jobs import ENDED
from p2p_aios.units import AIOS, Amount, format_amount
from testnet.ensemble.processes import command_of, find_processes
from testnet.faults import kept_down
from testnet.folder.creation import JOBS_LIMIT, Wish
from testnet.folder.layout import read_token
from tests.compute.export.training import TEST, export
from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.live import openai_batches as api
from tests.live.manual import text_of
from tests.live.standing_testnet import QUICK_BLOCKS, standing_testnet
from tests.live.test_batch_jobs import KEYS, ask, wait_until, working, write_inputs
from tests.live.test_batch_jobs import aios as aios
from tests.rpc.test_openrpc import DESCRIBED, validator
from tests.rpc.test_rpc_tls import secured

pytestmark = pytest.mark.slow

EMBED = {"task": "embed", "model": "encoder"}
API_KEY = {"name": "alice", "key": "the-api-key-of-alice", "limit": "5"}


def configure(layout, section, **values):
    file = layout.node("node-0") / "config.toml"
    config = tomlkit.parse(file.read_text())
    config[section].update(values)
    file.write_text(tomlkit.dumps(config))


def prepare(layout):
    tls = secured(layout.root / "tls")
    configure(layout, "rpc", tls_certificate=tls.tls_certificate, tls_key=tls.tls_key, niceness=0)
    configure(layout, "jobs", api_keys=[API_KEY])


@pytest.fixture(scope="module")
def net(tmp_path_factory):
    root = tmp_path_factory.mktemp("json-jobs")
    bases = write_pretrained(root / "encoder", BERT), write_pretrained(root / "decoder")
    with chdir(root):
        write_inputs()
    params, funds = replace(PRESETS["fast"], block_interval_ms=QUICK_BLOCKS), Amount(1000 * AIOS)
    wish = Wish(1, 0, has_ray=False, funds=((KEYS[0].address, funds),), params=params)
    wish = replace(wish, batches=tuple(map(str, bases)))
    with standing_testnet(root / ".testnet", wish, prepare=prepare) as net, working(net, 0):
        assert not services(net)
        yield net


def services(net):
    rows = find_processes(net.plan.id, "node-0")
    return [row.id.pid for row in rows if PROGRAM in command_of(row.id.pid)]


def message(method, **params):
    return {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}


class JsonCaller:
    def __init__(self, net, has_tls=True):
        self.net, url = net, net.plan.nodes[0].url
        self.http = httpx.Client(
            base_url=url.replace("http:", "https:") if has_tls else url,
            headers={"authorization": f"Bearer {read_token(net.layout, net.plan)}"},
            verify=not has_tls
            or ssl.create_default_context(cafile=net.layout.root / "tls/rpc.crt"),
            timeout=60,
            trust_env=False,
        )

    def call(self, method, **params):
        """The result, or the code of the refusal."""
        content, headers = (
            json.dumps(message(method, **params), default=str),
            {"content-type": "application/json"},
        )
        answer = self.http.post("/", content=content, headers=headers).json()
        if "error" in answer:
            return answer["error"]["data"]["code"]
        validator(DESCRIBED[method]["result"]["schema"]).validate(answer["result"])
        return answer["result"]

    def start(self, **params):
        return self.call("job.run", **EMBED | params)["id"]

    def end(self, id):
        for _ in range(8):
            job = self.call("job.results", id=id, timeout_ms=25_000)
            if job["state"] in ("done", "failed", "cancelled"):
                return job
        pytest.fail(str(job))

    def upload(self, content):
        return self.http.put("/blob", content=content).json()["cid"]

    def wallet(self):
        key = load_keystore(self.net.layout.node("node-0") / "jobs.pem", None)
        return ask(self.net, lambda client: client.account(key.address))

    def is_ready(self):
        with suppress(httpx.TransportError):
            return self.http.get("/ready").is_success

    @contextmanager
    def crashed(self):
        with kept_down(self.net.layout, "node-0"):
            wait_until(lambda: not services(self.net) and not self.is_ready())
            yield
        wait_until(self.is_ready)


@pytest.fixture(scope="module")
def node(net):
    caller = JsonCaller(net)
    caller.funds = caller.wallet().balance
    with caller.http:
        wait_until(lambda: caller.call("job.results", id="00" * 32) == "unknown_job")
        yield caller


def test_the_curl_lines_of_the_manual_give_a_result_that_verifies(node, aios):
    def curl(line, id=""):
        line = line.replace("sentence-transformers/all-MiniLM-L6-v2", "encoder").replace("ID", id)
        environment = {"PATH": os.environ["PATH"]} | aios.variables
        return subprocess.check_output(["sh", "-c", line], env=environment)

    pages = text_of("computing/jobs.md") + text_of("reference/jobs.md")
    run, results, upload, fetch = re.findall(r"^curl .*(?:\n  .*)*", pages, re.M)
    id = json.loads(curl(run))["result"]["id"]
    assert node.end(id) == json.loads(curl(results, id))["result"]
    assert aios("verify", "job", id)["repeated"] == 1

    job = node.end(node.start(file=json.loads(curl(upload))["cid"]))
    curl(fetch, job["id"])
    assert aios("verify", "job", "output.jsonl", "--input", "input")["rows"] == 12
    aios("job", "run", "embed", "texts.csv", "--model", "encoder", "--local", "-o", "local.jsonl")
    assert Path("output.jsonl").read_bytes() == Path("local.jsonl").read_bytes()
    assert job["rows"] == [*map(json.loads, Path("local.jsonl").read_bytes().splitlines())]
    for offset, following in ((0, 5), (5, 10), (10, None), (99, None)):
        page = node.call("job.results", id=job["id"], offset=offset, limit=5)
        assert (page["rows"], page["next"]) == (job["rows"][offset : offset + 5], following)


def test_jobs_at_once_share_the_wallet_and_bad_rows_fail_alone(node, aios):
    export(Path("model"))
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
    calls = [message("job.run", **EMBED, rows=["a"])]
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
        assert node.call("job.run", **EMBED | params) == code
    for code, content in (
        ("column_missing", b"a,b\nx,y\n"),
        ("data_file_malformed", b'[{"text": "a"}]'),
        ("data_file_too_large", gzip.compress(b"a\n" * (33 << 20), 1)),
        ("job_too_large", b"text\n" + b"a\n" * 100_001),
    ):
        job = node.end(node.start(file=node.upload(content)))
        assert (job["state"], job["error"]["code"], job["cost"]) == ("failed", code, "0")
        assert str(net.layout.root) not in job["error"]["message"]
    for path in (f"{job['id']}/output.jsonl", f"{job['id']}/{ENDED}", "%2e/jobs.sqlite"):
        assert node.http.get(f"/job/{path}").status_code == 404
    assert node.wallet().next_nonce == before.next_nonce


def test_a_cancelled_job_costs_only_what_was_earned(node, aios):
    before = node.wallet()
    # Room for long answers makes many parts, though this model's context ends them soon.
    chat = {"messages": [{"role": "user", "content": "a"}], "max_tokens": 4000}
    id = node.start(task="chat", model="decoder", rows=[chat] * 2000)
    wait_until(lambda: node.wallet().next_nonce > before.nonce)
    price = int(node.call("job.results", id=id)["cost"])
    wait_until(lambda: node.call("job.results", id=id)["progress"]["done"])
    assert aios("job", "cancel", id)["state"] == "cancelled"
    job = node.call("job.cancel", id=id)
    assert (job["state"], job["rows"]) == ("cancelled", [])
    assert before.balance - node.wallet().balance == int(job["cost"]) < price
    (paid,) = re.findall(r"([\d.]+) AIOS went to workers for parts", " ".join(job["notes"]))
    assert 0 < float(paid) * AIOS < int(job["cost"])


def test_jobs_request_ids_and_the_limit_outlast_a_crash(node, net):
    old = node.end(node.start(rows=["a"], request_id="old"))
    before, folder = node.wallet(), net.layout.node("node-0") / "data/jobs"
    id = node.start(rows=["b"], request_id="new")
    wait_until(lambda: node.wallet().next_nonce > before.nonce)
    with node.crashed():
        os.utime(folder / old["id"] / ENDED, (0, 0))
        limit = node.funds - before.balance + int(old["cost"]) * 5 // 2
        configure(net.layout, "jobs", limit=format_amount(limit))
    try:
        wait_until((folder / id / ENDED).exists)  # without a call
        assert node.start(rows=["b"], request_id="new") == id
        assert node.start(rows=["a"], request_id="old") == old["id"]
        assert node.call("job.run", **EMBED, rows=["c"], request_id="new") == "request_id_reused"
        assert node.call("job.results", id=old["id"]) == "job_expired"
        assert (node.end(id)["state"], node.wallet().nonce) == ("done", before.nonce + 1)

        jobs = map(node.end, [node.start(rows=[text]) for text in "def"])
        outcomes = sorted(job["error"]["code"] if job["error"] else "done" for job in jobs)
        assert outcomes == ["done", "jobs_limit_reached", "jobs_limit_reached"]
        assert node.funds - node.wallet().balance <= limit
    finally:
        with node.crashed():
            configure(net.layout, "jobs", limit=JOBS_LIMIT)


def test_the_client_of_openai_buys_batches_that_verify(node, net, aios, monkeypatch):
    monkeypatch.setenv("OPENAI_BASE_URL", f"{net.plan.nodes[0].url}/v1")
    monkeypatch.setenv("OPENAI_API_KEY", API_KEY["key"])
    aios = replace(aios, variables=aios.variables | {"AIOS_TOKEN": API_KEY["key"]})
    texts = api.request("a", input="a") + api.request("blank", input=" ")
    Path("requests.jsonl").write_bytes(
        texts + api.request("b", input=["a"], encoding_format="base64")
    )
    before, names = node.wallet(), {}
    exec(re.search("```python\n(.*?)```", text_of("reference/batch-api.md"), re.S)[1], names)
    with names["client"] as client, ThreadPoolExecutor() as pool:
        embedded = api.retrieve(client, names["batch"].id)
        assert embedded.request_counts.to_dict() == {"total": 3, "completed": 2, "failed": 1}
        lines = api.lines_of(client, embedded.output_file_id)
        plain = CreateEmbeddingResponse.model_validate(lines["a"]["response"]["body"])
        packed = base64.b64decode(lines["b"]["response"]["body"]["data"][0]["embedding"])
        assert packed == np.array(plain.data[0].embedding, "<f4").tobytes()
        verify = "verify", "job", embedded.aios["job"], "--input", "requests.jsonl"
        assert aios(*verify, "--downloaded", "results.jsonl")["verified"]
        Path("results.jsonl").write_text(Path("results.jsonl").read_text().replace("0.", "1.", 1))
        assert aios.run(*verify, "--downloaded", "results.jsonl")[0] == 1

        form = {"type": "json_schema", "json_schema": {"name": "n", "schema": {"enum": [1, 2]}}}
        chats = api.chat("a") + api.chat("bad", messages=7) + api.chat("b", response_format=form)
        file, nonce = api.upload(client, chats), node.wallet().nonce
        (id,) = set(pool.map(lambda _: api.order(client, file, api.CHAT), range(3)))
        wait_until(lambda: node.wallet().next_nonce > nonce)
        wait_until(lambda: int(api.retrieve(client, id).aios["cost"]))  # a batch lags its job
        limit = sum(int(batch.aios["cost"]) for batch in client.batches.list())
        limit += int(embedded.aios["cost"]) * 3 // 2
        with node.crashed():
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
        assert before.balance - node.wallet().balance == cost <= limit

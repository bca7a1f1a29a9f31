"""One journey for each way to buy work, on real processes. `tests/jobs` has all other cases.

The two validators and the first worker are those of `aios testnet up`, on Ray. Buyers use the first
node, which has TLS, so the second gets what it audits over libp2p. Further workers are standalone.
"""

import base64
import json
import os
import re
import signal
import subprocess
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import numpy as np
import pyarrow.csv
import pytest
import trio
from openai.types import CreateEmbeddingResponse

from compute.sdk.trainings import FitOptions, TrainingTerms, open_training
from p2p_aios.crypto.keys import format_address
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.ledger.compute.queries import ListJobs
from p2p_aios.ledger.compute.trainings.queries import list_trainings
from p2p_aios.node.serving.job_child import PROGRAM
from p2p_aios.params import PRESETS
from p2p_aios.types.compute import JobKind, RetireWorker
from p2p_aios.types.node_jobs import ENDED
from p2p_aios.units import AIOS
from testnet.ensemble.guests import joined
from testnet.ensemble.processes import command_of, find_processes
from testnet.ensemble.readiness import REGISTERED
from testnet.faults import kept_down
from testnet.folder.creation import Wish
from testnet.network import addresses_of
from testnet.standalone import make_batch_worker
from tests.compute.contributor.planned_parts import OPTIONS, PART_MS, TABLE
from tests.jobs.buying import WAIT_S_MAX, account, alice, ask, check_run, wait_until
from tests.jobs.inputs import EMBED, write_inputs
from tests.jobs.json_caller import API_KEY, JsonCaller, configure
from tests.live import openai_batches as api
from tests.live.manual import text_of
from tests.live.standing_testnet import QUICK_BLOCKS, standing_testnet
from tests.rpc.test_rpc_tls import secured

pytestmark = [pytest.mark.slow, pytest.mark.large]

PUBLIC = TrainingTerms(confidential=False)
KEYS = [generate_key() for _ in range(4)]
"""Of the standalone workers, by their numbers."""
ONE_EPOCH = replace(
    PRESETS["fast"], block_interval_ms=QUICK_BLOCKS, epoch_blocks=12_000, challenge_blocks=24_000
)
"""Within the first epoch, no missed standing work can take a worker out of the draw."""


def prepare(layout):
    tls = secured(layout.root / "tls")
    configure(layout, "rpc", tls_certificate=tls.tls_certificate, tls_key=tls.tls_key, niceness=0)
    configure(layout, "jobs", api_keys=[API_KEY])


@pytest.fixture(scope="module")
def net(tmp_path_factory):
    root = tmp_path_factory.mktemp("journeys")
    wish = Wish(
        nodes=2,
        workers=1,
        funds=tuple((key.address, 1000 * AIOS) for key in KEYS),
        params=ONE_EPOCH,
        batches=tuple(map(str, write_inputs(root))),
    )
    with standing_testnet(root / ".testnet", wish, prepare=prepare) as standing:
        assert not services(standing)
        yield standing


@pytest.fixture
def aios(net, monkeypatch):
    monkeypatch.chdir(net.layout.root.parent)
    return net.aios(Path("home").absolute())


@pytest.fixture
def node(net):
    caller = JsonCaller(net, has_tls=True)
    with caller.http:
        wait_until(lambda: caller.call("job.results", id="00" * 32) == "unknown_job")
        yield caller


def services(net):
    rows = find_processes(net.plan.id, "node-0")
    return [row.id.pid for row in rows if PROGRAM in command_of(row.id.pid)]


@contextmanager
def working(net, number):
    """Run the process of a registered standalone worker, which retires at the end."""
    # Without standing work, which would make it silent at a time that no test chooses.
    named = (net.layout, net.plan, number, KEYS[number])
    spec = make_batch_worker(*named, kinds=(JobKind.EVALUATE,)).service.spec
    with subprocess.Popen(spec.argv, env=spec.environment, stdout=subprocess.PIPE) as process:
        try:
            assert any(REGISTERED.encode() in line for line in process.stdout)
            yield process
        finally:
            process.kill()
            ask(net, lambda client: client.send_and_wait(KEYS[number], RetireWorker()))


def test_workers_write_the_bytes_of_a_local_run(net, aios):
    before, summary = account(net), aios(*EMBED, "-o", "a.parquet", "--part-rows", "2", "--yes")
    assert (summary["rows"], summary["bad_rows"], summary["unaudited_parts"]) == (12, 1, 0)
    assert summary["workers"] == [*map(format_address, addresses_of(net.layout, net.plan))]
    aios("verify", "job", "a.parquet", "--all")
    check_run(net, aios, EMBED, summary, before)


def test_the_curl_lines_of_the_manual_give_a_result_that_verifies(node, aios):
    def curl(line, id=""):
        line = line.replace("sentence-transformers/all-MiniLM-L6-v2", "encoder").replace("ID", id)
        environment = {"PATH": os.environ["PATH"]} | aios.variables
        return subprocess.check_output(["sh", "-c", line], env=environment)

    pages = text_of("computing/json-jobs.md")
    run, results, upload, *_, fetch = re.findall(r"^curl .*(?:\n  .*)*", pages, re.M)
    id = json.loads(curl(run))["result"]["id"]
    assert node.end(id) == json.loads(curl(results, id))["result"]
    verified = aios("verify", "job", id)
    assert (verified["repeated"], verified["is_confidential"]) == (1, True)
    assert node.call("batch.get", id=id)["totals"]["id"] == node.end(id)["batch"]

    job = node.end(node.start(file=json.loads(curl(upload))["cid"]))
    curl(fetch, job["id"])
    assert aios("verify", "job", "output.jsonl", "--input", "input")["rows"] == 12
    aios("job", "run", "embed", "texts.csv", "--model", "encoder", "--local", "-o", "local.jsonl")
    assert Path("output.jsonl").read_bytes() == Path("local.jsonl").read_bytes()
    assert job["rows"] == [*map(json.loads, Path("local.jsonl").read_bytes().splitlines())]
    for offset, following in ((0, 5), (5, 10), (10, None), (99, None)):
        page = node.call("job.results", id=job["id"], offset=offset, limit=5)
        assert (page["rows"], page["next"]) == (job["rows"][offset : offset + 5], following)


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
    with names["client"] as client:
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
    assert before.balance - node.wallet().balance == int(embedded.aios["cost"])


async def until_seated(client, guest):
    while not any(
        training.seat_of(guest.key.address)
        for training in await client.read(list_trainings, ListJobs())
    ):
        await trio.sleep(0.1)


async def train_with_faults(net, training, events):
    """A liar gets a seat. Its successor is killed at work, and starts again."""

    async def disturb():
        await until_seated(client, liar)
        async with joined(client, [successor]):
            await until_seated(client, successor)
            successor.kill()
            successor.service.spec.hold.unlink()
            await trio.sleep_forever()

    liar, successor = (
        make_batch_worker(net.layout, net.plan, n, KEYS[n], faked, kinds=(JobKind.EVALUATE,))
        for n, faked in enumerate((1, 0))
    )
    with trio.fail_after(WAIT_S_MAX):
        async with net.client() as client, joined(client, [liar]), trio.open_nursery() as nursery:
            nursery.start_soon(disturb)
            summary = await training.run(client, alice(net), PUBLIC, events.append)
            bonded = {worker.address for worker in await client.workers() if worker.bond}
            nursery.cancel_scope.cancel()
    assert successor.service.restarts == 1
    return summary, bonded


def test_a_liar_alone_loses_its_bond_and_a_killed_worker_goes_on(net, tmp_path):
    pyarrow.csv.write_csv(TABLE, source := tmp_path / "rows.csv")
    with open_training(source, tmp_path / "local", OPTIONS, part_ms=PART_MS) as training:
        local, events = training.run_here(), []
    with open_training(source, tmp_path / "bought", OPTIONS, part_ms=PART_MS) as training:
        summary, bonded = trio.run(train_with_faults, net, training, events)
    assert (summary.state, summary.struck) == (local.state, (KEYS[0].address,))
    assert set(summary.workers) == bonded == {*addresses_of(net.layout, net.plan), KEYS[1].address}
    assert [news.event for news in events].count("struck") == 1
    assert net.layout.log(net.plan.workers[0].name).read_text().count("passed and paid") >= 1
    assert "has lost its bond" in net.layout.log("batch-0").read_text()


def test_ctrl_c_lets_a_worker_report_its_stop(net, capfd):
    with working(net, 2) as process:
        process.send_signal(signal.SIGINT)
        process.wait(WAIT_S_MAX)
    assert "this worker is off" in capfd.readouterr().err


@pytest.mark.usefixtures("aios")
def test_a_training_and_a_json_job_outlast_a_crash_of_the_node(net, node, monkeypatch):
    monkeypatch.setattr("compute.sdk.buying.core.step.PATIENCE_S", WAIT_S_MAX)
    before, jobs, options = node.wallet(), [], FitOptions(label="price")

    def crash_once(event):
        if event.event == "ordered" and not jobs:
            jobs.append(node.start(rows=["a"]))
            with kept_down(net.layout, "node-0"):
                wait_until(lambda: not services(net))
            slow.send_signal(signal.SIGCONT)

    with working(net, 3) as slow, open_training("houses.csv", "patient", options) as training:
        slow.send_signal(signal.SIGSTOP)
        summary = ask(net, lambda client: training.run(client, alice(net), PUBLIC, crash_once))
        wait_until((net.layout.node("node-0") / "data/jobs" / jobs[0] / ENDED).exists)  # no call
    assert (summary.parts, len(summary.workers)) == (1, 2)
    assert node.end(jobs[0])["state"] == "done"
    assert node.wallet().nonce == before.nonce + 2, "one order, and its payment"

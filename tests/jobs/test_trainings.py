"""Buying trainings from two workers: by the command, the SDK and `job.run`."""

import json
import os
import re
import shlex
import shutil
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

import pytest

from compute.sdk import trainings
from compute.sdk.trainings import FitOptions, TrainingTerms, open_training
from p2p_aios.node.serving.job_child import PROGRAM
from p2p_aios.sdk.blobs import Blobs
from p2p_aios.units import AIOS
from testnet.ensemble.processes import command_of
from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.jobs.buying import account, alice, ask, interrupted, patch_buyer, refusal, wait_until
from tests.jobs.inputs import TRAIN, by_default
from tests.jobs.json_caller import configure
from tests.live.manual import first_missing, steps_of, text_of

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("worker")]
PUBLIC = TrainingTerms(confidential=False)

PAGE = "computing/training.md"


@pytest.fixture(scope="module", autouse=True)
def partner(net):
    """The second worker."""
    with net.working() as started:
        yield started


@pytest.fixture(scope="module", autouse=True)
def houses(net):
    """Give the node a low limit, and `new.csv` a house, as the guide expects."""
    with net.rpc_down():
        configure(net.layout, "jobs", limit="5")
    (net.layout.root.parent / "new.csv").write_text("area,rooms\n120,4\n")


@pytest.fixture
def three_parts(monkeypatch):
    plan_training = trainings.plan_training

    def plan_short_parts(source, options, on_step, _part_ms, **more):
        whole_ms = plan_training(source, options).trials[0].part_ms
        return plan_training(source, options, on_step, whole_ms * 2 // 5, **more)

    monkeypatch.setattr(trainings, "plan_training", plan_short_parts)


def find_job_service(net):
    """Find its process by its working folder."""
    folder = (net.layout.node("node-0") / "data/jobs").resolve()
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if (process / "cwd").readlink() == folder and PROGRAM in command_of(int(process.name)):
                return int(process.name)
    pytest.fail("the job service does not run")


def events_of(aios, *words):
    status, out, errors = aios.run("--json", *words)
    assert status == 0, errors
    return [*map(json.loads, out.splitlines())]


def test_the_guide_buys_the_model_of_a_local_run(net, aios):
    before, printed = account(net), ""
    for step in steps_of(PAGE, "Train on a table"):
        for program, *words in map(shlex.split, step.commands.splitlines()):
            if program != "aios":
                subprocess.run([program, *words], check=True)
                continue
            status, out, errors = aios.run(*words)
            assert status == 0, out + errors
            printed += errors
        assert first_missing(step.shown, printed) is None, printed
    spent = before.balance - account(net).balance
    assert 0 < spent / AIOS <= float(re.search(r"at most (\S+) AIOS", printed)[1])


def test_the_program_of_the_guide_finds_a_public_training(net, aios):
    before, line = account(net), (*TRAIN, "--search", "4", "-o", "searched")
    printed = aios.run(*line, "--yes")[2]
    spent = before.balance - account(net).balance
    assert 0.9 < spent / AIOS / float(re.search(r"at most (\S+) AIOS", printed)[1]) <= 1

    # The program has another output, and so no journal. It finds the trainings on the chain.
    exec(re.search(r"```python\n(.*?)```", text_of(PAGE), re.S)[1], names := {})
    assert before.balance - account(net).balance == spent
    *parts, done = events_of(aios, *line, "--overwrite")
    assert [part["done"] for part in parts if part["loss"] > 0] == [1, 2, 3, 4]
    assert names["summary"].paid == int(done["paid"]) == spent - int(done["fees"])
    for command in ("show", "wait"):
        assert aios("job", command, done["trainings"][0])["status"] == "passed"


def test_nothing_leaves_before_the_user_agrees(net, aios, monkeypatch):
    before, line = account(net), (*TRAIN, "--seed", "1", "-o", "refused")
    patch_buyer(monkeypatch, Blobs, "put", lambda *_: pytest.fail("a blob was sent"))
    aios("key", "new", "poor", "--no-passphrase")
    assert "batch_unconfirmed" in refusal(aios, *line)
    assert "model_folder_taken" in refusal(aios, *TRAIN, "-o", "houses.csv", "--overwrite")
    for words, *flags in (
        ("nowhere", "--ignore", "nowhere"),
        ("funds_insufficient", "--key", "poor"),
        ("price_too_low", "--price", "0.001"),
        ("lower --price", "--price", "9000"),
        ("--window must be", "--window", "1"),
        ("--attempt must be", "--attempt", "-1"),
        ("unknown_dataset", "--dataset", "00" * 32),
        ("need --dataset", "--purpose", "research"),
    ):
        assert words in refusal(aios, *line, *flags, "--yes")
    write_pretrained(Path("other"), BERT | {"num_hidden_layers": 1})
    texts = ("tickets.csv", "--text", "text", "--label", "topic", "--base", "other")
    assert "two running workers" in refusal(
        aios, *TRAIN[:3], *texts, "-o", "refused", "--yes", "--public"
    )
    assert account(net).next_nonce == before.next_nonce
    assert not [*Path().glob("refused*")]


@pytest.mark.usefixtures("three_parts")
def test_a_training_is_interrupted_and_cancelled_and_pays_each_part_once(net, aios, worker):
    before, line = account(net), (*TRAIN, "--epochs", "200", "--price", "0.1", "--yes", "-o", "m")
    with interrupted(lambda entry: entry.signed):
        told = refusal(aios, *line)
    assert "Repeat the command" in told
    assert "paid without you, until `aios job cancel m`" in told
    assert account(net).next_nonce == before.nonce
    assert "training_differs" in refusal(aios, *line, "--seed", "2")
    assert "not_submitter" in refusal(aios, "job", "cancel", "m", "--key", net.layout.wallet("bob"))

    with worker.paused():
        assert int(aios("job", "cancel", "m", "--timeout", "0")["locked"]) == 6 * AIOS // 10
        (listed,) = aios("job", "list", "--trainings")
        shown = aios.run("job", "list")[1]
        assert listed["id"] in shown
        assert "none" not in shown.splitlines()
    ended = aios("job", "cancel", listed["id"])
    assert (int(ended["paid"]), int(ended["returned"])) == (2 * AIOS // 10, 4 * AIOS // 10)
    assert "job_cancelled" in refusal(aios, "job", "wait", listed["id"])
    aios(*line, "--seed", "2", "--quote")  # It must not make the journal forget its fees.

    done = events_of(aios, *line)[-1]
    assert (done["parts"], int(done["paid"])) == (3, 6 * AIOS // 10)
    assert before.balance - account(net).balance == int(done["paid"]) + int(done["fees"])
    assert events_of(aios, *line, "--local", "--overwrite")[-1]["state"] == done["state"]


def test_the_curl_lines_train_across_a_crash_and_predict(net, node, aios, worker):
    def curl(line, id="", cid=""):
        line = line.replace("CID", cid).replace("ID", id).replace("curl", "curl -sf")
        environment = {"PATH": os.environ["PATH"]} | aios.variables
        return json.loads(subprocess.check_output(["sh", "-c", line], env=environment) or "0")

    section = text_of("computing/json-jobs.md").partition("## Trainings")[2].partition("\n## ")[0]
    upload, train, fetch, predict = re.findall(r"^curl .*(?:\n  .*)*", section, re.M)
    before, cid = node.wallet(), curl(upload)["cid"]
    train = train.replace('"task": "train"', '"task": "train", "confidential": false')
    with worker.paused():
        id = curl(train, cid=cid)["result"]["id"]
        wait_until(lambda: node.call("training.list"))
        reserved = int(node.call("job.results", id=id)["cost"])
        os.kill(find_job_service(net), signal.SIGKILL)
    wait_until(lambda: node.call("job.results", id=id) != "jobs_interrupted")
    job = node.end(id)
    assert (job["state"], job["progress"]["done"], job["progress"]["total"]) == ("done", 1, 1)
    assert min(job["trials"][0][name] for name in ("step", "loss", "validation_loss")) > 0
    assert before.balance - node.wallet().balance == int(job["cost"]) <= reserved
    assert node.wallet().nonce == before.nonce + 1

    curl(fetch, id)
    shutil.unpack_archive("model.zip", "fetched")
    aios("job", "run", "predict", "new.csv", "--model", "fetched/model", "--local", "-o", "p.jsonl")
    predicted = node.end(curl(predict, id)["result"]["id"])
    assert predicted["rows"] == [json.loads(Path("p.jsonl").read_text())]


def test_a_node_refuses_bad_trainings_and_cancels_all_trials(net, node, worker):
    before = node.wallet()
    train = {
        "task": "train",
        "confidential": False,
        "file": node.upload((net.layout.root.parent / "houses.csv").read_bytes()),
    }
    for options in (None, [], {}, {"label": 1}, {"label": "price", "reading": {}}):
        assert node.call("job.run", **train, options=options) == "params_invalid"
    assert node.call("job.run", **train, options={"base": str(Path.cwd())}) == "unknown_model"
    dear = {"label": "price", "search": 64}
    job = node.end(node.call("job.run", **train, options=dear)["id"])
    assert (job["error"]["code"], job["cost"]) == ("jobs_limit_reached", "0")

    with ThreadPoolExecutor() as pool, worker.paused():
        id = node.call("job.run", **train, options={"label": "price", "search": 2})["id"]
        wait_until(lambda: len(node.call("training.list")) == 2)
        pool.submit(node.call, "job.cancel", id=id)
        wait_until(lambda: all(training["code"] for training in node.call("training.list")))
    job = node.end(id)
    assert (job["state"], int(job["cost"])) == ("cancelled", before.balance - node.wallet().balance)


def test_a_node_adapts_its_base_to_the_rows_of_a_call(node):
    rows = [{"text": f"{word} {n}", "topic": word} for n in range(40) for word in ("card", "loan")]
    options = {"base": "encoder", "text": "text", "label": "topic", "epochs": 1, "rate": 1e-3}
    job = node.end(node.call("job.run", task="train", rows=rows, options=options)["id"])
    assert job["error"] is None
    predicted = node.end(node.start(task="predict", model=job["id"], rows=rows[:1]))
    assert predicted["rows"][0]["prediction"] in ("card", "loan")


def test_a_training_of_the_last_release_goes_on_with_its_own_split(aios, monkeypatch):
    head, *lines = Path("houses.csv").read_text().splitlines()
    owned = [f"customer_id,{head}", *(f"{n // 4},{line}" for n, line in enumerate(lines))]
    Path("owned.csv").write_text("\n".join(owned))
    line = (*TRAIN[:3], "owned.csv", *TRAIN[4:], "--seed", "7", "--yes", "-o", "owned")
    with monkeypatch.context() as patch, interrupted(lambda entry: entry.signed):
        patch.setattr(trainings, "plan_training", partial(trainings.plan_training, repeats=3))
        refusal(aios, *line)
    line = by_default(line)
    assert "not by persons" in str(events_of(aios, *line)[-1]["warnings"])
    assert aios.run("verify", "model", "owned", "--retrain", "owned.csv")[0] == 0
    assert "'customer_id' repeats" in str(events_of(aios, *line, "--overwrite")[-1]["warnings"])


def test_a_diverged_training_says_what_to_do_and_what_it_has_cost(aios):
    line = (*TRAIN, "--rate", "1000", "-o", "diverged", "--yes")
    told = refusal(aios, *line)
    assert "lower --rate" in told
    assert "Paid so far" in told
    assert "Repeat" not in told
    assert "training_diverged" in refusal(aios, *line, "--local")
    assert [path.name for path in Path().glob("*diverged*")] == ["diverged.training"]


def test_cancelling_stops_a_running_command(net, aios, node, worker):
    def buy():
        with open_training("houses.csv", "stopped", FitOptions(label="price", seed=5)) as training:
            ask(net, lambda client: training.run(client, alice(net), PUBLIC))

    with ThreadPoolExecutor() as pool, worker.paused():
        running = pool.submit(buy)
        wait_until(lambda: node.call("training.list"))
        aios("job", "cancel", "stopped", "--timeout", "0")
        assert running.exception().code == "job_cancelled"
    assert aios("job", "cancel", "stopped")["locked"] == "0"


def test_a_late_worker_is_named_and_the_refund_explained(net, node, aios, worker):
    window = ask(net, lambda client: client.params()).reveal_blocks_min
    line = (*TRAIN, "--seed", "3", "--window", window, "-o", "late", "--yes")
    with ThreadPoolExecutor() as pool, worker.paused():
        buying = pool.submit(refusal, aios, *line)
        wait_until(lambda: buying.done() or node.call("training.list"))
        net.advance_until(lambda: not node.call("training.list"))
        told = buying.result()
    for words in ("was late", "job_refunded", "longer --window", "Paid so far: 0.0"):
        assert words in told


@pytest.mark.usefixtures("aios")
def test_a_run_waits_for_a_slow_worker_and_a_lost_node(net, worker, monkeypatch):
    monkeypatch.setattr("compute.sdk.buying.core.trials.QUIET_S", 0)
    monkeypatch.setattr("compute.sdk.buying.core.step.PATIENCE_S", 300)
    crashes, options = [], FitOptions(label="price", seed=4)

    def crash_once(event):
        if "until block" in event.text and not crashes:
            crashes.append(faults.enter_context(net.rpc_down()))
        elif "trying again" in event.text and crashes:
            faults.close()

    with ExitStack() as faults, open_training("houses.csv", "patient", options) as training:
        faults.enter_context(worker.paused())
        summary = ask(net, lambda client: training.run(client, alice(net), PUBLIC, crash_once))
    assert (len(crashes), summary.parts, len(summary.workers)) == (1, 1, 2)


def test_a_liar_alone_loses_its_bond_and_another_worker_takes_its_seat(net, aios, worker, partner):
    line = (*TRAIN, "--seed", "6", "-o", "disputed", "--yes")
    partner.stop()  # so that the liar is drawn
    with ThreadPoolExecutor() as pool, net.working() as liar, liar.lying():
        try:
            buying = pool.submit(aios, *line)
            wait_until(lambda: not liar.has_bond)
        finally:
            partner.start()
        done = buying.result()
    assert (done["struck"], worker.has_bond, partner.has_bond) == ([liar.name], True, True)
    assert aios(*line, "--local", "--overwrite")["state"] == done["state"]

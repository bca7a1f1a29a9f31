"""`aios blob`, `job`, `learn` and `worker` against a served node and a real job runner."""

import tempfile
import threading
import tomllib
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import trio

from compute.exact.parameters import read_model
from compute.exact.shard import make_shard, write_shard
from compute.export.descriptions import short_address
from compute.jobs import run_job
from compute.models.initial import initial_parameters
from compute.models.local_data import LocalData, save_local_data
from compute.planning.taskfile import read_plan
from compute.planning.tasktext import DEFAULTS, example_task
from compute.privacy.budget import PrivacyBudget
from compute.privacy.consent import Consent
from compute.receipts import make_receipt
from compute.training.trainer import Trainer
from p2p_aios.codec.cid import cid_of, format_cid, parse_cid
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.ledger.compute.records import ComputeJob
from p2p_aios.ledger.learning.records import LearningTask
from p2p_aios.ledger.lookup import list_open_jobs, read_job
from p2p_aios.solo.chain import Solo
from p2p_aios.types.aggregation import DEFAULT_AGGREGATION
from p2p_aios.types.compute import JobReceipt, SubmitReceipt
from p2p_aios.types.datasets import DataUse, Purpose
from p2p_aios.types.gateway import Terms
from p2p_aios.types.job_work import RunJob
from p2p_aios.types.model import Activation, ModelKind, ModelSpec
from p2p_aios.units import AIOS, Amount, Cid, Hash, Height
from tests.cli.conftest import Node, Run
from tests.compute.export.training import register_worker as register_trainer
from tests.ledger.world import list_tasks
from tests.rpc.world import ALICE, WORKER, make_blocks, register_worker, settle_round

Keys = dict[str, KeyPair]
SPEC = ModelSpec(ModelKind.MLP, (4, 3, 2), Activation.RELU)
ROWS = LocalData(
    np.random.Generator(np.random.PCG64(1)).random((40, 4), np.float32),
    np.arange(40, dtype=np.int64) % 2,
)
WORKER_POLL_S = 0.02


@pytest.fixture
def files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A working folder with labelled rows in `rows.npz`."""
    monkeypatch.chdir(tmp_path)
    save_local_data(tmp_path / "rows.npz", ROWS)
    return tmp_path


@pytest.fixture
def blobs(run: Run, files: Path) -> Path:
    """`base.bin` and `test.bin` beside the rows."""
    assert run("learn", "base", "--layers", "4,3,2").code == 0
    assert run("learn", "shard", "rows.npz").code == 0
    return files


@pytest.fixture
def worker(node: Node) -> Iterator[None]:
    """A registered worker that runs the jobs it gets, as a contributor's agent would."""
    node.call(register_worker, node.backend)
    stop = threading.Event()

    def work() -> None:
        done: set[Hash] = set()
        while not stop.wait(WORKER_POLL_S):
            with node.backend.chain.state() as state:
                jobs = list_open_jobs(state)
            for job in jobs:
                if job.worker == WORKER.address and job.id not in done:
                    done.add(job.id)
                    receipt = SubmitReceipt(run_assigned(node.backend, job))
                    node.call(node.backend.transactions.submit_own, WORKER, receipt)

    thread = threading.Thread(target=work)
    thread.start()
    yield
    stop.set()
    thread.join(60)


def run_assigned(solo: Solo, job: ComputeJob) -> JobReceipt:
    order = job.order
    terms = Terms(solo.chain_id, 0, Amount(0), Height(0))
    request = RunJob(
        WORKER.address, terms, job.id, job.nonce, order.kind, order.inputs, order.arguments
    )
    with tempfile.TemporaryDirectory() as folder:
        budget = PrivacyBudget(Path(folder) / "privacy.json", None)
        trainer = Trainer(ROWS, Consent(rows_min=1, steps_min=1), budget)
        output = run_job(request, [blob_of(solo, cid) for cid in order.inputs], trainer)
    return make_receipt(request, solo.blobs.put(output.blob), output.units)


def blob_of(solo: Solo, cid: Cid) -> bytes:
    found = solo.blobs.get(cid)
    assert found is not None
    return found


def test_blobs_go_and_come_back(run: Run, node: Node, files: Path) -> None:
    (files / "a.bin").write_bytes(b"a" * 100)
    (files / "b.bin").write_bytes(b"b")
    put = run("blob", "put", "a.bin", "b.bin")
    cid = format_cid(cid_of(b"a" * 100))
    assert put.out.splitlines() == [f"{cid}  a.bin", f"{format_cid(cid_of(b'b'))}  b.bin"]
    assert node.backend.blobs.get(cid_of(b"b")) == b"b"
    assert run("blob", "put", "a.bin", "--json").json == {"file": "a.bin", "bytes": 100, "cid": cid}
    got = run("blob", "get", cid, "--out", "back.bin", "--json").json
    assert got == {"cid": cid, "bytes": 100, "file": "back.bin"}
    assert (files / "back.bin").read_bytes() == b"a" * 100
    assert run("blob", "get", cid, "--json").json["base64"].startswith("YWFh")
    shown = run("blob", "show", cid, "--json").json
    assert shown == {"cid": cid, "codec": "raw", "is_held": True, "bytes": 100}
    absent = format_cid(cid_of(b"absent"))
    assert run("blob", "show", absent, "--json").json["is_held"] is False
    missing = run("blob", "get", absent, "--json")
    assert (missing.code, missing.json["error"]["code"]) == (3, "blob_unavailable")
    unreadable = run("blob", "put", "none", "--json")
    assert (unreadable.code, unreadable.json["error"]["code"]) == (1, "blob_file_unreadable")
    unwritable = run("blob", "get", cid, "--out", "/dev/null/file", "--json")
    assert (unwritable.code, unwritable.json["error"]["code"]) == (3, "file_unwritable")
    assert run("blob", "get", cid, "--out", "new/folders/file").code == 0


def test_base_and_shard(run: Run, files: Path) -> None:
    made = run("learn", "base", "--layers", "4,3,2", "--seed", "s", "--json").json
    blob = (files / "base.bin").read_bytes()
    assert (made["parameters"], made["cid"]) == (23, format_cid(cid_of(blob)))
    assert (read_model(blob, SPEC) == initial_parameters(SPEC, b"s")).all()
    shard = run("learn", "shard", "rows.npz", "--out", "test.bin", "--json").json
    assert (shard["rows"], shard["columns"], shard["classes"]) == (40, 4, 2)
    assert shard["cid"] == format_cid(cid_of((files / "test.bin").read_bytes()))
    (files / "bad.npz").write_bytes(b"no")
    for arguments, code in (
        (("base", "--layers", "4"), "layers_malformed"),
        (("base", "--layers", "4,2", "--model", "forest"), "unknown_choice"),
        (("base", "--model", "linear", "--layers", "4,3,2"), "model_malformed"),
        (("shard", "none.npz"), "data_missing"),
        (("shard", "bad.npz"), "data_malformed"),
    ):
        assert run("learn", *arguments, "--json").json["error"]["code"] == code


@pytest.mark.usefixtures("keys", "worker")
def test_jobs_run_from_files(run: Run, node: Node, blobs: Path) -> None:
    alice = ("-k", "alice", "--layers", "4,3,2", "--public", "--wait")
    ran = run("job", "submit", "evaluate", "base.bin", "test.bin", *alice)
    assert "of 40 correct" in ran.out
    assert ran.err.splitlines()[-1].startswith("job ")
    trained = run("job", "submit", "train", "base.bin", "--epochs", "2", *alice, "--json").json
    assert (trained["units"], trained["score"]) == (80, None)
    fetched = run("job", "output", trained["id"], "--out", "update.bin", "--json").json
    assert fetched["file"] == "update.bin"
    assert format_cid(cid_of((blobs / "update.bin").read_bytes())) == trained["output"]
    merged = run("job", "submit", "aggregate", "update.bin", "--base", "base.bin", *alice, "--json")
    model = (blobs / "base.bin").read_bytes()
    aggregate = blob_of(node.backend, parse_cid(merged.json["output"]))
    update = read_model((blobs / "update.bin").read_bytes(), SPEC)
    assert (read_model(aggregate, SPEC) == read_model(model, SPEC) + update).all()
    cids = (merged.json["output"], format_cid(cid_of((blobs / "test.bin").read_bytes())))
    scored = run("job", "submit", "evaluate", *cids, *alice, "--json").json["score"]
    assert scored["rows"] == 40
    assert run("job", "wait", trained["id"], "--json").json["output"] == trained["output"]


@pytest.mark.usefixtures("keys", "blobs")
def test_a_job_that_nobody_does(run: Run, node: Node) -> None:
    node.call(register_worker, node.backend)
    order = ("job", "submit", "evaluate", "base.bin", "test.bin", "--layers", "4,3,2")
    order += ("--public",)
    sent = run(*order, "--payment", "2.5", "--window", "20", "-k", "alice", "--json").json
    node.call(node.stop)
    job = run("job", "show", sent["id"], "--json").json
    assert (job["specification"]["payment"], job["specification"]["window_blocks"]) == (
        str(5 * AIOS // 2),
        20,
    )
    shown = run("job", "show", sent["id"]).out
    assert "\narguments\nmodel\n  kind        mlp\n  layers      4, 3, 2\n" in shown
    assert sent["id"] in run("job", "list").out
    early = run("job", "output", sent["id"], "--json")
    assert (early.code, early.json["error"]["code"]) == (1, "job_unsettled")
    late = run("job", "wait", sent["id"], "--timeout", "0.1", "--json")
    assert (late.code, late.json["error"]["code"]) == (3, "job_pending")
    node.call(make_blocks, node.backend, 3 * 22)  # three workers have let it lie
    refunded = run("job", "wait", sent["id"], "--json")
    assert (refunded.code, refunded.json["error"]["code"]) == (3, "job_refunded")
    assert "(deadline_missed)" in refunded.json["error"]["message"]
    assert run("job", "list", "--json").json == []
    (closed,) = run("job", "list", "--closed", "--json").json
    assert (closed["id"], closed["state"], closed["code"]) == (
        sent["id"],
        "refunded",
        "deadline_missed",
    )


@pytest.mark.usefixtures("keys", "node", "blobs")
def test_mistakes_are_found_before_they_cost(run: Run) -> None:
    for arguments, code, exit_code in (
        (("train", "base.bin", "--layers", "4,2"), "model_misshapen", 1),
        (("evaluate", "base.bin", "test.bin", "--layers", "4,3,2"), "confidential_unsupported", 1),
        (("train", "nothing", "--layers", "4,2"), "unknown_blob", 1),
        (("train", "base.bin", "--layers", "4,3,2", "--learning-rate", "x"), "number_malformed", 2),
        (("train", "base.bin", "--layers", "4,3,2", "--epochs", "5000"), "schema_mismatch", 1),
        (("train", "base.bin", "--layers", "4,3,2", "--payment", "x"), "amount_malformed", 2),
        (("train", "base.bin", "--layers", "4,3,2", "--wait", "--no-wait"), "usage", 2),
        (("aggregate", "base.bin", "--layers", "4,3,2"), "usage", 2),
    ):
        ran = run("job", "submit", *arguments, "-k", "alice", "--json")
        assert (ran.json["error"]["code"], ran.code) == (code, exit_code)


def write_task(folder: Path, **changes: Any) -> Path:
    text = example_task().replace("[64, 64, 10]", "[4, 3, 2]")
    for name, value in ({"rounds": 2, "budget": '"10.5"'} | changes).items():
        lines = (f"{name} = {value}" if line.startswith(f"{name} =") else line for line in
                 text.splitlines())  # fmt: skip
        text = "\n".join(line for line in lines if not line.endswith("= None")) + "\n"
    (folder / "task.toml").write_text(f'protection = "none"\n{text}')
    return folder / "task.toml"


def test_the_example_names_every_field_and_the_defaults(run: Run, blobs: Path) -> None:
    assert run("learn", "example").out == example_task()
    assert run("learn", "example", "--json").json == {"toml": example_task()}
    assert run("learn", "example", "--out", "new.toml").code == 0
    document = tomllib.loads((blobs / "new.toml").read_text(), parse_float=Decimal)
    assert {name: document.get(name) for name in DEFAULTS} == DEFAULTS
    document["model"]["layers"] = [4, 3, 2]
    task = read_plan(document, blobs)[0].task
    bare = {name: value for name, value in document.items() if name not in DEFAULTS}
    assert read_plan(bare, blobs)[0].task == task
    assert (task.aggregation, task.commit_blocks, task.bond) == (DEFAULT_AGGREGATION, 60, AIOS)
    # The last part of the example is switched off.
    text = (
        example_task().partition("# [data]")[2].replace("\n# ", "\n").replace("3f9c...", "ab" * 32)
    )
    data = tomllib.loads("[data]" + text)
    use = read_plan(bare | data, blobs)[0].task.data
    assert use == DataUse((Hash(b"\xab" * 32),), Purpose.RESEARCH)


@pytest.mark.usefixtures("keys")
@pytest.mark.parametrize("options", [(), ("--no-wait",)])
def test_the_json_of_a_task_has_its_warnings(run: Run, node: Node, blobs: Path, options) -> None:
    write_task(blobs)
    file = blobs / "task.toml"
    file.write_text(f'warnings = ["A column leaks."]\n{file.read_text()}')
    node.call(register_trainer, node.backend)
    sent = run("learn", "submit", "task.toml", "--key", "alice", "--json", *options)
    assert sent.json["warnings"][0] == "A column leaks."
    assert all(text in sent.err for text in sent.json["warnings"])


@pytest.mark.usefixtures("keys")
def test_learning(run: Run, node: Node, blobs: Path) -> None:
    write_task(blobs)
    node.call(register_trainer, node.backend)
    sent = run("learn", "submit", "task.toml", "--key", "alice", "--json").json
    base = cid_of((blobs / "base.bin").read_bytes())
    assert node.backend.blobs.has(base)
    task = run("learn", "show", sent["id"], "--json").json["specification"]
    assert (task["base"], task["budget"]) == (format_cid(base), str(21 * AIOS // 2))
    assert (task["plan"]["learning_rate"], task["update_limit"]) == (5 * 10**7, 8 << 24)
    shown = run("learn", "show", sent["id"])
    assert "learning rate  0.05\n" in shown.out
    assert shown.err.startswith("public test rows: ")
    assert sent["id"] in run("learn", "list").out
    id = Hash(bytes.fromhex(sent["id"]))
    with node.paused():
        for number in range(2):
            node.call(settle_round, node.backend, id, number)
    rounds = run("learn", "rounds", sent["id"], "--json").json
    assert [each["round"] for each in rounds] == [0, 1]
    shown, best = run("learn", "rounds", sent["id"], "--first", "1").out.splitlines()[1:]
    assert best == "best is round 0"
    assert "90 of 100 correct" in shown
    assert " 5.25 AIOS" in shown
    # What is over is told too.
    followed = run("learn", "follow", sent["id"])
    first, who, second, *_, last = followed.out.splitlines()
    assert "round 0: 90 of 100 correct (90.0 %), loss " in first
    assert who.split() == ["earned:", short_address(WORKER.address), "5.25"]
    assert "round 1:" in second
    assert last.startswith("finished; ")
    assert len(run("learn", "follow", sent["id"], "--json").out.splitlines()) == 2


@pytest.mark.usefixtures("keys")
def test_following_a_submission_to_its_end(run: Run, node: Node, blobs: Path) -> None:
    write_task(blobs)
    node.call(register_trainer, node.backend)

    async def settle() -> None:
        while not (tasks := open_tasks(node)):
            await trio.sleep(WORKER_POLL_S)
        await node.stop()
        for number in range(2):
            await settle_round(node.backend, tasks[0].id, number)
        await node.begin()

    node.call(node.start, settle)
    ran = run("learn", "submit", "task.toml", "--key", "alice", "--follow")
    assert ran.code == 0
    assert "round 1: 90 of 100 correct (90.0 %)" in ran.out


@pytest.mark.usefixtures("keys")
def test_an_untrained_base_is_no_result(run: Run, node: Node, blobs: Path) -> None:
    write_task(blobs, rounds=1, commit_blocks=8)
    node.call(register_trainer, node.backend)
    sent = run("learn", "submit", "task.toml", "--key", "alice", "--json").json
    node.call(make_blocks, node.backend, 12)  # the only contributor commits to nothing
    followed = run("learn", "follow", sent["id"])
    assert "no round was settled, so there is no trained model" in followed.out
    assert (followed.code, "model_untrained" in followed.err) == (1, True)
    assert "aios blob get" not in followed.out
    assert "base model" in run("learn", "show", sent["id"]).err


@pytest.mark.usefixtures("keys")
@pytest.mark.parametrize("is_named_by_cid", [False, True])
def test_a_shard_that_does_not_fit_costs_nothing(
    run: Run, node: Node, blobs: Path, is_named_by_cid: bool
) -> None:
    wide = write_shard(make_shard(np.ones((6, 5)), np.zeros(6, np.int64)))
    (blobs / "test.bin").write_bytes(wide)
    file = write_task(blobs)
    if is_named_by_cid:
        run("blob", "put", "test.bin")
        named = f'test_shard = "{format_cid(cid_of(wide))}"\ntest_rows = 6'
        file.write_text(file.read_text().replace('test_shard_file = "test.bin"', named))
    ran = run("learn", "submit", "task.toml", "--key", "alice", "--json")
    assert (ran.json["error"]["code"], ran.code) == ("shard_misshapen", 1)
    assert not open_tasks(node)


@pytest.mark.usefixtures("keys", "node")
def test_jobs_take_what_they_lack_from_a_task(run: Run, node: Node, blobs: Path) -> None:
    write_task(blobs)
    sent = run("learn", "submit", "task.toml", "--key", "alice", "--json").json
    like = ("--task", sent["id"], "-k", "alice", "--json")
    submitted = run("job", "submit", "evaluate", *like).json
    with node.backend.chain.state() as state:
        found = read_job(state, Hash(bytes.fromhex(submitted["id"])))
    assert found is not None
    job = found.order
    assert job.inputs == tuple(
        cid_of((blobs / name).read_bytes()) for name in ("base.bin", "test.bin")
    )
    trained = run("job", "submit", "train", *like).json
    action = trained["transaction"]["body"]["action"]
    assert action["inputs"] == [format_cid(job.inputs[0])]


@pytest.mark.parametrize(
    ("change", "code"),
    [
        ({"rounds": None}, "task_malformed"),
        ({"rounds": 0}, "task_malformed"),
        ({"rounds": "2\ncolour = 1"}, "task_malformed"),
        ({"rounds": "= 2"}, "task_malformed"),
        ({"learning_rate": "nan"}, "number_malformed"),
        ({"learning_rate": "true"}, "number_malformed"),
        ({"update_limit": '"wide"'}, "number_malformed"),
        ({"learning_rate": "1e999999999"}, "number_malformed"),
        ({"learning_rate": "1e-12"}, "number_malformed"),
        ({"update_limit": "-1"}, "task_malformed"),
        ({"rounds": "2\nrounds = 3"}, "task_malformed"),
        ({"rounds": '2\nbase = "bafk"'}, "task_malformed"),
        ({"budget": '"many"'}, "amount_malformed"),
        ({"kind": '"oracle"'}, "task_malformed"),
        ({"base_file": '"none.bin"'}, "blob_file_unreadable"),
        ({"layers": "[4, 4, 2]"}, "model_misshapen"),
    ],
)
@pytest.mark.usefixtures("keys")
def test_bad_task_files(run: Run, blobs: Path, change: dict[str, Any], code: str) -> None:
    write_task(blobs, **change)
    ran = run("--json", "learn", "submit", "task.toml", "--key", "alice")
    assert (ran.code, ran.json["error"]["code"]) == (1, code)
    missing = run("--json", "learn", "submit", "none.toml", "--key", "alice")
    assert (missing.code, missing.json["error"]["code"]) == (1, "task_file_unreadable")


@pytest.mark.usefixtures("keys")
def test_a_file_that_is_called_like_another_blob_is_not_taken_for_it(run: Run, blobs: Path) -> None:
    cid = format_cid(cid_of(b"something else"))
    (blobs / cid).write_bytes((blobs / "base.bin").read_bytes())
    ran = run("job", "submit", "train", cid, "--layers", "4,3,2", "--json")
    assert (ran.code, ran.json["error"]["code"]) == (1, "unknown_blob")
    assert "other content" in ran.json["error"]["message"]


def open_tasks(node: Node) -> tuple[LearningTask, ...]:
    with node.backend.chain.state() as state:
        return list_tasks(state)


@pytest.mark.usefixtures("keys")
def test_retire(run: Run, node: Node) -> None:
    node.call(register_worker, node.backend, ALICE)
    sent = run("worker", "retire", "--key", "alice", "--json").json
    assert sent["transaction"]["body"]["action"] == {"type": "RetireWorker"}


@pytest.mark.usefixtures("keys")
def test_retire_waits_until_the_bond_is_back(run: Run, node: Node) -> None:
    node.call(register_worker, node.backend, ALICE)
    left = run("worker", "retire", "--key", "alice", "--drain", "--json").json
    assert left["bond"] == "10 AIOS"
    assert run("worker", "retire", "--key", "alice", "--drain", "--no-wait").code == 2

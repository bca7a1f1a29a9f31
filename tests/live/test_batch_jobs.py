"""`aios job run` with tiny models, on a node and on workers in processes of their own."""

import json
import os
import re
import signal
import subprocess
import time
from contextlib import ExitStack, chdir, contextmanager
from dataclasses import astuple, replace
from functools import partial
from pathlib import Path

import httpx
import pyarrow.csv
import pyarrow.parquet
import pytest
import trio

from compute.batch.record import read_record
from compute.sdk import batch_orders
from compute.sdk.batch_journal import PartJournal
from compute.sdk.batches import BatchTask, BatchTerms, open_batch
from p2p_aios.crypto.keys import format_address
from p2p_aios.crypto.keystore import generate_key, load_keystore
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.params import PRESETS
from p2p_aios.sdk.blobs import Blobs
from p2p_aios.sdk.transactions import Transactions
from p2p_aios.system.children import python_command
from p2p_aios.tables.s3 import local_copy, upload
from p2p_aios.types.compute import JobKind, RetireWorker, WorkerCondition
from p2p_aios.units import AIOS, Amount
from testnet.ensemble.readiness import REGISTERED
from testnet.folder.creation import Wish
from testnet.folder.layout import read_token
from testnet.standalone import make_batch_worker
from tests.compute.batch.local_runs import ACTING, write_chats
from tests.compute.export.training import TEST, export
from tests.compute.pretrained.headed import write_classifier, write_reranker
from tests.compute.pretrained.tiny import BERT, QWEN3, write_pretrained
from tests.ledger.compute.test_batch_parts import part_order
from tests.live.manual import text_of
from tests.live.standing_testnet import QUICK_BLOCKS, standing_testnet
from tests.s3_server import bucket as bucket
from tests.s3_server import s3_server as s3_server

pytestmark = pytest.mark.slow

KEYS = [generate_key() for _ in range(3)]
WAIT_S_MAX = 120
EMBED = ("job", "run", "embed", "texts.csv", "--text", "text", "--model", "encoder", "--keep", "id")
PREDICT = ("job", "run", "predict", "new.csv", "--model", "model")
CHAT = ("job", "run", "chat", "prompts.jsonl", "--model", "decoder")
ACT = ("job", "run", "chat", "acting.jsonl", "--model", "qwen")
CLASSIFY = ("job", "run", "predict", "texts.csv", "--model", "classifier")
RERANK = ("job", "run", "rerank", "pairs.csv", "--model", "reranker", "--text", "passage")


def write_inputs():
    texts = ["", "long " * 200, *(f"text {number}" for number in range(10))]
    pyarrow.csv.write_csv(pyarrow.table({"id": range(12), "text": texts}), "texts.csv")
    pyarrow.csv.write_csv(TEST, "new.csv")
    with open("prompts.jsonl", "w") as file:
        for text in "abc":
            body = {"messages": [{"role": "user", "content": text}], "max_tokens": 3}
            line = {"custom_id": text, "method": "POST", "url": "/v1/chat/completions"}
            print(json.dumps(line | {"body": body}), file=file)
        print("no JSON", file=file)


@contextmanager
def working(net, number, faked=0, ending=signal.SIGKILL):
    """A registered worker, which gets a signal at the end."""
    # Without standing work, which would make it silent at a time that no test chooses.
    named = (net.layout, net.plan, number, KEYS[number])
    spec = make_batch_worker(*named, faked=faked, kinds=(JobKind.EVALUATE,)).service.spec
    with subprocess.Popen(spec.argv, env=spec.environment, stdout=subprocess.PIPE) as process:
        try:
            assert any(REGISTERED.encode() in line for line in process.stdout)
            yield format_address(KEYS[number].address)
        finally:
            process.send_signal(ending)
            (net.layout.worker(spec.name) / "key.pem").unlink()


def wait_until(holds):
    deadline_s = time.monotonic() + WAIT_S_MAX
    while not holds():
        assert time.monotonic() < deadline_s
        time.sleep(0.3)


@pytest.fixture(scope="module")
def net(tmp_path_factory):
    root = tmp_path_factory.mktemp("batches")
    bases = (
        write_pretrained(root / "encoder", BERT),
        write_pretrained(root / "decoder"),
        write_pretrained(root / "qwen", QWEN3 | {"max_position_embeddings": 2048}),
        write_classifier(root / "classifier"),
        write_reranker(root / "reranker"),
    )
    write_chats(root / "acting.jsonl", *ACTING.values())
    (root / "pairs.csv").write_text("query,passage\na,abba\na,xyz\nb,\n")
    export(root / "model")
    with chdir(root):
        write_inputs()
    wish = Wish(
        nodes=1,
        workers=0,
        has_ray=False,
        funds=tuple((key.address, Amount(1000 * AIOS)) for key in KEYS),
        params=replace(PRESETS["fast"], block_interval_ms=QUICK_BLOCKS),
        batches=tuple(map(str, bases)),
    )
    with standing_testnet(root / ".testnet", wish) as standing, working(standing, 0):
        yield standing


@pytest.fixture
def aios(net, monkeypatch):
    monkeypatch.chdir(net.layout.root.parent)
    return net.aios(Path("home").absolute())


def ask(net, question):
    async def run():
        async with net.client() as client:
            return await question(client)

    return trio.run(run)


def alice(net):
    return load_keystore(net.layout.wallet("alice"), None)


def account(net):
    return ask(net, lambda client: client.account(alice(net).address))


def refusal(aios, *words):
    status, out, errors = aios.run(*words)
    assert status != 0, out
    return errors


def check_run(net, aios, command, summary, before):
    """The output is that of a local run, and the summary names all that was spent."""
    out = Path(summary["out"])
    aios(*command, "--local", "--overwrite", "-o", f"local{out.suffix}")
    assert out.read_bytes() == Path(f"local{out.suffix}").read_bytes()
    assert before.balance - account(net).balance == int(summary["paid"]) + int(summary["fees"])


@contextmanager
def interrupted(is_due):
    """Ctrl-C comes as soon as the journal has noted such a part."""
    note = PartJournal.note

    def note_and_stop(journal, number, *results, **changes):
        note(journal, number, *results, **changes)
        if is_due(journal.parts[number]):
            raise KeyboardInterrupt

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(PartJournal, "note", note_and_stop)
        yield


@pytest.mark.parametrize(
    ("command", "out", "counts"),
    [
        (EMBED, "a.parquet", (12, 1, 1)),
        (PREDICT, "a.csv", (120, 0, 0)),
        (CHAT, "a.jsonl", (4, 1, 0)),
        (ACT, "acted.jsonl", (5, 1, 0)),
        (CLASSIFY, "classes.csv", (12, 1, 1)),
        (RERANK, "scores.parquet", (3, 1, 0)),
    ],
)
def test_workers_write_the_bytes_of_a_local_run(net, aios, command, out, counts):
    before, summary = account(net), aios(*command, "-o", out, "--yes")
    assert (summary["rows"], summary["bad_rows"], summary["cut_texts"]) == counts
    assert summary["workers"] == [format_address(KEYS[0].address)]
    aios("verify", "job", out, "--all")
    job = read_record(out).parts[0].job.hex()
    assert summary["unaudited_parts"] == bool(aios("job", "show", job)["code"])
    assert aios("job", "wait", job)["kind"] == "batch"
    assert command[2] in aios.run("job", "show", job)[1]

    assert aios(*command, "-o", out) == summary
    Path(out).write_text("edited")
    assert "file_exists" in refusal(aios, *command, "-o", out)
    assert aios(*command, "-o", out, "--overwrite") == summary
    check_run(net, aios, command, summary, before)


def test_the_node_buys_scores_classes_and_calls(net):
    def call(method, **params):
        request = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
        headers = {"authorization": f"Bearer {read_token(net.layout, net.plan)}"}
        url = net.plan.nodes[0].url
        answer = httpx.post(url, json=request, headers=headers, timeout=60, trust_env=False).json()
        assert "result" in answer, answer
        return answer["result"]

    def buy(task, model, row):
        id = call("job.run", task=task, model=model, rows=[row])["id"]
        wait_until(lambda: call("job.results", id=id)["state"] in ("done", "failed"))
        job = call("job.results", id=id)
        assert job["error"] is None
        return job["rows"][0]

    assert 0 < buy("rerank", "reranker", {"query": "a", "document": "b"})["score"] < 1
    assert buy("predict", "classifier", {"text": "a"})["prediction"]
    response = buy("chat", "qwen", json.loads(ACTING["forced"]))["response"]
    (called,) = response["body"]["choices"][0]["message"]["tool_calls"]
    assert [*json.loads(called["function"]["arguments"])] == ["z", "a"]


def test_nothing_leaves_before_the_user_agrees(net, aios, monkeypatch):
    before = account(net)
    monkeypatch.setattr(Blobs, "put", lambda *_: pytest.fail("a blob was sent"))
    write_pretrained(Path("other"), BERT | {"num_hidden_layers": 1})
    aios("key", "new", "poor", "--no-passphrase")
    told = refusal(aios, *PREDICT, "-o", "b.csv", "--price", "1")
    for words in ("Rows: 120", "about 0.1", "Everybody can read", "weights", "batch_unconfirmed"):
        assert words in told
    assert "gains nothing" not in told
    assert "gains nothing" in refusal(aios, *PREDICT, "-o", "b.csv", "--price", "0.01")
    for words, *line in (
        ("output_is_input", *PREDICT, "-o", "./new.csv", "--overwrite"),
        ("file_exists", *PREDICT, "-o", "texts.csv"),
        ("funds_insufficient", *PREDICT, "-o", "b.csv", "--key", "poor"),
        ("lower --price", *PREDICT, "-o", "b.csv", "--price", "9000"),
        ("--window must be", *PREDICT, "-o", "b.csv", "--window", "1"),
        ("--allow-batch", *EMBED[:4], "--model", "other", "-o", "b.csv"),
    ):
        assert words in refusal(aios, *line, "--yes")
    with open_batch(BatchTask.PREDICT, "new.csv", "model", "b.csv"):
        assert "account_busy" in refusal(aios, *PREDICT, "-o", "b.csv", "--yes")
    assert account(net).next_nonce == before.next_nonce
    assert not [*Path().glob("b.csv*")]


def test_interruptions_pay_no_part_twice(net, aios, monkeypatch):
    before, line = account(net), (*PREDICT, "-o", "c.csv", "--part-rows", "20", "--yes")
    with interrupted(lambda part: part.signed):
        assert "Repeat the command" in refusal(aios, *line)
    assert account(net).next_nonce == before.nonce
    assert "batch_differs" in refusal(aios, *EMBED, "-o", "c.csv", "--yes")

    command = python_command("p2p_aios.cli.main", *line)
    with subprocess.Popen(command, env=os.environ | aios.variables) as process:
        try:
            wait_until(lambda: account(net).next_nonce >= before.nonce + 2)
        finally:
            process.kill()

    async def lose_answer(*arguments):
        await submit(*arguments)
        raise Unavailable("node_unreachable", "the answer is lost")

    submit = Transactions.submit
    monkeypatch.setattr(Transactions, "submit", lose_answer)
    summary = aios(*line)
    assert account(net).nonce - before.nonce == summary["parts"] == 6
    check_run(net, aios, PREDICT, summary, before)


def test_a_lost_output_is_bought_again_but_not_for_ever(net, aios, monkeypatch):
    async def find_nothing(*_):
        return None

    before, line = account(net), (*PREDICT, "-o", "d.csv", "--yes")
    with monkeypatch.context() as patch:
        patch.setattr(Blobs, "find", find_nothing)
        patch.setattr(batch_orders, "PATIENCE_S", 0)
        errors = refusal(aios, *line)
    assert "3 times in vain" in errors
    assert "part 1 must be ordered again" in errors
    summary = aios(*line)
    assert 4 * int(summary["repeated_cost"]) == 3 * int(summary["paid"])
    check_run(net, aios, PREDICT, summary, before)


def test_who_delivers_an_undecodable_output_gets_no_further_part(net, aios, monkeypatch):
    async def find_rubbish(*_):
        return b"rubbish"

    before = account(net)
    monkeypatch.setattr(Blobs, "find", find_rubbish)
    assert "except those that have cheated" in refusal(aios, *PREDICT, "-o", "g.csv", "--yes")
    assert account(net).next_nonce == before.nonce + 1
    assert not Path("g.csv").exists()


def test_both_files_can_lie_in_s3(aios, bucket):
    upload(Path("new.csv"), f"{bucket}/new.csv")
    line = (*PREDICT[:3], f"{bucket}/new.csv", *PREDICT[4:], "-o")
    assert "output_is_input" in refusal(aios, *line, f"{bucket}/new.csv", "--overwrite")
    assert aios(*line, f"{bucket}/out.csv", "--yes") == aios(*line, f"{bucket}/out.csv")
    aios(*PREDICT, "--local", "-o", "h.csv")
    with local_copy(f"{bucket}/out.csv") as out:
        assert out.read_bytes() == Path("h.csv").read_bytes()


def test_the_programs_of_the_manual_get_the_same_vectors(aios, monkeypatch):
    monkeypatch.setenv("AIOS_RPC", aios.variables["AIOS_RPC"])
    page, names = text_of("computing/jobs.md") + text_of("reference/jobs.md"), {}
    for program in re.findall(r"```python\n(.*?)```", page, re.S):
        exec(program.replace("sentence-transformers/all-MiniLM-L6-v2", "encoder"), names)
    written = pyarrow.parquet.ParquetFile("vectors.parquet").read()["embedding"].to_pylist()
    assert [*map(list, names["vectors"])] == written[2:4]


def test_a_running_batch_is_cancelled_and_its_output_is_free_again(net, aios):
    before, line = account(net), (*PREDICT, "-o", "i.csv", "--part-rows", "1", "--yes")
    assert "unknown_job" in refusal(aios, "job", "cancel", "i.csv")
    command = python_command("p2p_aios.cli.main", *line)
    with subprocess.Popen(command, env=os.environ | aios.variables, stderr=subprocess.PIPE) as run:
        try:
            wait_until(lambda: account(net).nonce > before.nonce)
            ended = aios("job", "cancel", "i.csv")
            assert b"job_cancelled" in run.stderr.read()
        finally:
            run.kill()
    assert before.balance - account(net).balance == int(ended["paid"]) + int(ended["fees"])
    assert (aios("job", "cancel", "i.csv"), ended["locked"]) == (ended, "0")
    assert "batch_unconfirmed" in refusal(aios, *EMBED, "-o", "i.csv")


def test_an_interrupted_batch_is_cancelled_and_can_still_go_on(net, aios):
    before, line = account(net), (*PREDICT, "-o", "j.csv", "--part-rows", "60", "--yes")
    with interrupted(lambda part: part.signed):
        refusal(aios, *line)
    other = str(net.layout.wallet("bob"))
    assert "not_submitter" in refusal(aios, "job", "cancel", "j.csv", "--key", other)
    assert aios("job", "cancel", "j.csv")["locked"] == "0"
    check_run(net, aios, PREDICT, aios(*line), before)


def test_a_job_without_a_worker_is_cancelled_by_its_id(net, aios):
    order = part_order()
    id = ask(net, lambda client: client.sender(alice(net)).send(order))
    ask(net, lambda client: client.wait(id))
    before, ended = account(net), aios("job", "cancel", id.hex())
    assert (ended["paid"], int(ended["returned"])) == ("0", order.payment)
    assert account(net).balance - before.balance == order.payment - int(ended["fees"])
    assert "job_cancelled" in refusal(aios, "job", "wait", id.hex())


@pytest.mark.usefixtures("aios")
def test_batches_of_one_key_run_at_once_and_each_order_is_approved(net):
    before, key, batches, approved = account(net), alice(net), [], []

    def refuse(*_):
        raise Invalid("funds_insufficient", "over the limit")

    def approve(payment, fee):
        assert sum(sum(astuple(batch.cost())) for batch in batches) >= 0.99 * sum(approved)
        approved.append(payment + fee)

    async def run(client):
        with pytest.raises(Invalid, match="over the limit"):
            await batches[0].run(client, key, approve=refuse)
        async with trio.open_nursery() as nursery:
            for batch in batches:
                terms = BatchTerms(part_rows=60)
                nursery.start_soon(partial(batch.run, client, key, terms, approve=approve))

    with ExitStack() as stack:
        for name in "klmn":
            chosen = batches[0].chosen if batches else None
            opening = open_batch(
                BatchTask.PREDICT, "new.csv", "model", f"{name}.csv", chosen=chosen
            )
            batches.append(stack.enter_context(opening))
        ask(net, run)
        spent = sum(sum(astuple(batch.cost())) for batch in batches)
    assert before.balance - account(net).balance == spent <= sum(approved)
    assert account(net).nonce - before.nonce == len(approved) == 8
    assert len({Path(f"{name}.csv").read_bytes() for name in "klmn"}) == 1


def test_a_stopped_worker_is_not_counted_and_a_killed_ones_parts_go_to_another(net, aios):
    def is_stopped():
        workers = ask(net, lambda client: client.workers())
        return WorkerCondition.STOPPED in {worker.condition for worker in workers}

    with working(net, 1, ending=signal.SIGINT):
        assert not is_stopped()
    wait_until(is_stopped)
    wait_until(lambda: "Workers: 1" in refusal(aios, *PREDICT, "-o", "e.csv"))
    with working(net, 1):
        assert not is_stopped()
        before = account(net)
    try:
        summary = aios(*PREDICT, "-o", "e.csv", "--part-rows", "20", "--window", "24", "--yes")
    finally:
        ask(net, lambda client: client.send_and_wait(KEYS[1], RetireWorker()))
    jobs = ask(net, lambda client: client.jobs(is_closed=True))
    assert any(KEYS[1].address in job.missed for job in jobs)
    assert (len(summary["workers"]), summary["repeated_parts"]) == (1, 0)
    check_run(net, aios, PREDICT, summary, before)


def test_a_liars_earlier_parts_are_done_again(net, aios):
    line = (*PREDICT, "-o", "f.csv", "--yes")
    with working(net, 2):
        # Its first start is slow. The other worker must not finish the next batch meanwhile.
        assert aios(*PREDICT, "-o", "warm.csv", "--yes")["parts"] == 2
        before = account(net)
        with interrupted(lambda part: part.is_fetched and part.worker == KEYS[2].address):
            refusal(aios, *line, "--part-rows", "6")
    with working(net, 2, faked=1) as liar:
        summary = aios(*line)
    assert summary["struck"] == [liar]
    assert liar not in summary["workers"]
    assert summary["repeated_parts"] > 0
    each = int(summary["paid"]) // (summary["parts"] + summary["repeated_parts"])
    assert int(summary["repeated_cost"]) == summary["repeated_parts"] * each
    check_run(net, aios, PREDICT, summary, before)
    aios("verify", "job", "f.csv", "--all")

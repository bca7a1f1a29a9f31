"""`aios job run` with tiny models: results, costs, interruptions, and workers that fail or lie."""

import re
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import astuple, replace
from functools import partial
from pathlib import Path

import pyarrow.csv
import pyarrow.parquet
import pytest
import trio

from compute.batch.api import RequestReader, choose_model, read_record
from compute.contributor.standalone.performing import DutyPerformer
from compute.engines import TASKS
from compute.sdk.batches import BatchTask, BatchTerms, open_batch
from compute.sdk.buying.core import fetching
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.lookup import read_job
from p2p_aios.sdk.blobs import Blobs
from p2p_aios.sdk.transactions import Transactions
from p2p_aios.system.children import python_command
from p2p_aios.tables.s3 import local_copy, upload
from p2p_aios.types.compute import WorkerCondition
from tests.compute.export.training import TEST
from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.jobs.buying import (
    account,
    alice,
    ask,
    check_run,
    interrupted,
    patch_buyer,
    refusal,
    wait_until,
)
from tests.jobs.inputs import ACT, CHAT, CLASSIFY, EMBED, PREDICT, RERANK
from tests.ledger.compute.test_batch_parts import part_order
from tests.live.manual import text_of
from tests.live.openai_batches import request
from tests.s3_server import bucket as bucket
from tests.s3_server import s3_server as s3_server

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("worker", "table_model")]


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
def test_each_task_gives_the_bytes_of_a_local_run(net, aios, worker, command, out, counts):
    before, summary = account(net), aios(*command, "-o", out, "--yes")
    assert (summary["rows"], summary["bad_rows"], summary["cut_texts"]) == counts
    assert summary["workers"] == [worker.name]
    aios("verify", "job", out, "--all")
    assert read_record(out).spec.engine.task_version == TASKS[command[2]].version
    job = read_record(out).parts[0].job.hex()
    assert summary["unaudited_parts"] == bool(aios("job", "show", job)["code"])
    assert aios("job", "wait", job)["kind"] == "batch"
    assert command[2] in aios.run("job", "show", job)[1]

    assert aios(*command, "-o", out) == summary
    Path(out).write_text("edited")
    assert "file_exists" in refusal(aios, *command, "-o", out)
    assert aios(*command, "-o", out, "--overwrite") == summary
    check_run(net, aios, command, summary, before)


def test_nothing_leaves_before_the_user_agrees(net, aios, monkeypatch):
    before = account(net)
    patch_buyer(monkeypatch, Blobs, "put", lambda *_: pytest.fail("a blob was sent"))
    write_pretrained(Path("other"), BERT | {"num_hidden_layers": 1})
    aios("key", "new", "poor", "--no-passphrase")
    told = refusal(aios, *PREDICT, "-o", "b.csv", "--price", "1")
    for words in ("Rows: 120", "about 0.1", "Everybody can read", "weights", "batch_unconfirmed"):
        assert words in told
    assert "gains nothing" not in told
    assert "would do" in refusal(aios, *PREDICT, "-o", "b.csv", "--price", "0.01")
    told = refusal(aios, *EMBED[:4], "--model", "other", "-o", "b.csv", "--public")
    assert "its weights are sent" in told
    assert "batch_unconfirmed" in told
    for words, *line in (
        ("output_is_input", *PREDICT, "-o", "./new.csv", "--overwrite"),
        ("file_exists", *PREDICT, "-o", "texts.csv"),
        ("funds_insufficient", *PREDICT, "-o", "b.csv", "--key", "poor"),
        ("lower --price", *PREDICT, "-o", "b.csv", "--price", "9000"),
        ("--window must be", *PREDICT, "-o", "b.csv", "--window", "1"),
    ):
        assert words in refusal(aios, *line, "--yes")
    with open_batch(BatchTask.PREDICT, "new.csv", "model", "b.csv"):
        assert "account_busy" in refusal(aios, *PREDICT, "-o", "b.csv", "--yes")
    assert account(net).next_nonce == before.next_nonce
    assert not [*Path().glob("b.csv*")]


def test_interruptions_pay_no_part_twice(net, aios, worker, monkeypatch):
    before, line = account(net), (*PREDICT, "-o", "c.csv", "--part-rows", "20", "--yes")
    with interrupted(lambda part: part.signed):
        assert "Repeat the command" in refusal(aios, *line)
    assert account(net).next_nonce == before.nonce
    assert "batch_differs" in refusal(aios, *EMBED, "-o", "c.csv", "--yes")

    command = python_command("p2p_aios.cli.main", *line)
    with worker.paused(), subprocess.Popen(command) as process:
        try:
            wait_until(lambda: account(net).next_nonce >= before.nonce + 2)
        finally:
            process.kill()

    async def lose_answer(*arguments):
        await submit(*arguments)
        raise Unavailable("node_unreachable", "the answer is lost")

    submit = Transactions.submit
    patch_buyer(monkeypatch, Transactions, "submit", lose_answer)
    summary = aios(*line)
    assert account(net).nonce - before.nonce == summary["parts"] == 6
    check_run(net, aios, PREDICT, summary, before)


def test_a_lost_output_is_bought_again_but_not_for_ever(net, aios, monkeypatch):
    async def find_nothing(*_):
        return None

    before, line = account(net), (*PREDICT, "-o", "d.csv", "--yes")
    with monkeypatch.context() as patch:
        patch_buyer(patch, Blobs, "find", find_nothing)
        patch.setattr(fetching, "UNSERVED_S", 0)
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
    patch_buyer(monkeypatch, Blobs, "find", find_rubbish)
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


def test_the_programs_of_the_manual_get_the_same_vectors(aios):
    with_trio = text_of("computing/python.md").partition("## With Trio and files")[2]
    page, names = with_trio + text_of("reference/jobs.md"), {}
    bought, by_hand = re.findall(r"```python\n(.*?)```", page, re.S)
    exec(bought.replace("sentence-transformers/all-MiniLM-L6-v2", "encoder"), names)
    assert names["summary"].key_file
    written = pyarrow.parquet.ParquetFile("vectors.parquet").read()["embedding"].to_pylist()
    aios(*EMBED, "-o", "vectors.parquet", "--local", "--overwrite")
    exec(by_hand, names)
    assert [*map(list, names["vectors"])] == written[2:4]


def test_a_running_batch_is_cancelled_and_its_output_is_free_again(net, aios, worker):
    before, line = account(net), (*PREDICT, "-o", "i.csv", "--part-rows", "1", "--yes")
    assert "unknown_job" in refusal(aios, "job", "cancel", "i.csv")
    command = python_command("p2p_aios.cli.main", *line)
    with subprocess.Popen(command, stderr=subprocess.PIPE) as run, ThreadPoolExecutor() as pool:
        try:
            with worker.paused():
                wait_until(lambda: account(net).nonce > before.nonce)
                cancelling = pool.submit(aios, "job", "cancel", "i.csv")
                told = run.stderr.read()
                assert b"job_cancelled" in told
                assert b"aios job cancel" not in told
            ended = cancelling.result()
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


@pytest.mark.parametrize(("reader", "counts"), [(1, (2, 1)), (2, (3, 0))])
def test_a_batch_keeps_the_rules_by_which_it_has_read_its_requests(aios, reader, counts):
    Path("lists.jsonl").write_bytes(request("a", input=" a\n") + request("b", input=["b", "c"]))
    out = f"lists-{reader}.csv"
    line = (
        "job",
        "run",
        "embed",
        "lists.jsonl",
        "--model",
        "encoder",
        "-o",
        out,
        "--yes",
        "--public",
    )
    task = replace(choose_model("embed", "encoder"), request_reader=RequestReader(reader))
    with pytest.MonkeyPatch.context() as patch, interrupted(lambda part: part.signed):
        patch.setattr("compute.sdk.batches.choose_model", lambda *_: task)
        refusal(aios, *line)
    summary = aios(*line)
    assert (summary["rows"], summary["bad_rows"]) == counts
    assert aios("verify", "job", out, "--all")["verified"]


def test_a_job_without_a_worker_is_cancelled_by_its_id(net, aios):
    order = part_order()
    id = net.act(alice(net), order)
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
            await batches[0].run(client, key, BatchTerms(confidential=False), approve=refuse)
        async with trio.open_nursery() as nursery:
            for batch in batches:
                terms = BatchTerms(part_rows=60, confidential=False)
                nursery.start_soon(partial(batch.run, client, key, terms, approve=approve))

    with ExitStack() as stack:
        for name in "klmn":
            chosen = batches[0].task if batches else None
            opening = open_batch(
                BatchTask.PREDICT, "new.csv", "model", f"{name}.csv", chosen=chosen
            )
            batches.append(stack.enter_context(opening))
        ask(net, run)
        spent = sum(sum(astuple(batch.cost())) for batch in batches)
    assert before.balance - account(net).balance == spent <= sum(approved)
    assert account(net).nonce - before.nonce == len(approved) == 8
    assert len({Path(f"{name}.csv").read_bytes() for name in "klmn"}) == 1


def test_a_stopped_worker_is_not_counted_until_it_is_back(net, aios):
    def conditions():
        return {worker.condition for worker in ask(net, lambda client: client.workers())}

    with net.working() as other:
        other.stop()
        assert WorkerCondition.STOPPED in conditions()
        assert "Workers: 1" in refusal(aios, *PREDICT, "-o", "o.csv")
        other.start()
        assert WorkerCondition.STOPPED not in conditions()
        assert "Workers: 2" in refusal(aios, *PREDICT, "-o", "o.csv")


def test_the_part_of_a_silent_worker_goes_to_another(net, aios, worker):
    before, line = account(net), (*PREDICT, "-o", "e.csv", "--part-rows", "60", "--yes")
    with ThreadPoolExecutor() as pool, net.working() as silent, silent.paused():
        with worker.paused():  # so that each gets one part
            buying = pool.submit(aios, *line)
            wait_until(lambda: worker.record.parts and silent.record.parts)
        (job,) = silent.record.parts
        wait_until(lambda: not worker.record.parts)
        net.advance_until(lambda: silent.key.address in net.read(read_job, job).missed)
        summary = buying.result()
    assert (summary["workers"], summary["repeated_parts"]) == ([worker.name], 0)
    check_run(net, aios, PREDICT, summary, before)


def test_the_validator_calculates_an_output_that_its_worker_withholds(net, aios, monkeypatch):
    async def withhold(_performer, _client, blob):
        withheld.append(blob)

    before, withheld = account(net), []
    monkeypatch.setattr(DutyPerformer, "_upload", withhold)
    # No other test has a part of these rows, whose output the node would still have.
    pyarrow.csv.write_csv(TEST[3:10], "seven.csv")
    command = (*PREDICT[:3], "seven.csv", *PREDICT[4:])
    summary = aios(*command, "-o", "p.csv", "--yes")
    assert withheld
    assert (summary["unaudited_parts"], summary["repeated_parts"]) == (0, 0)
    check_run(net, aios, command, summary, before)


def test_a_liars_earlier_parts_are_done_again(net, aios, worker):
    before, line = account(net), (*PREDICT, "-o", "f.csv", "--yes")
    with ThreadPoolExecutor() as pool, net.working(capacity=1) as liar, worker.paused():
        with interrupted(lambda part: part.is_fetched):
            refusal(aios, *line, "--part-rows", "10")
        with liar.lying():
            buying = pool.submit(aios, *line)
            wait_until(lambda: not liar.has_bond)
    summary = buying.result()
    assert (summary["struck"], summary["workers"]) == ([liar.name], [worker.name])
    assert summary["repeated_parts"] > 0
    each = int(summary["paid"]) // (summary["parts"] + summary["repeated_parts"])
    assert int(summary["repeated_cost"]) == summary["repeated_parts"] * each
    check_run(net, aios, PREDICT, summary, before)
    aios("verify", "job", "f.csv", "--all")


def test_a_batch_that_began_under_a_former_id_goes_on(aios):
    line = (*RERANK, "-o", "former.csv", "--yes")
    with interrupted(lambda part: part.signed):
        refusal(aios, *line)
    bare = shutil.copytree("reranker", Path("bare"))
    (bare / "modules.json").write_text('[{"type": "sentence_transformers.Transformer"}]')
    saved = '{"activation_fn": "torch.nn.Identity"}'
    (bare / "config_sentence_transformers.json").write_text(saved)
    aios(*("bare" if word == "reranker" else word for word in line))
    aios(*RERANK, "-o", "usual.csv", "--local")
    assert Path("former.csv").read_text() == Path("usual.csv").read_text()

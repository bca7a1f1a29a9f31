"""Parts are settled on a real chain in one process. The second has no audit, so lies pass."""

import re
from dataclasses import replace
from pathlib import Path

import pyarrow.parquet as pq
import pytest

from compute.batch.api import (
    JobRecord,
    ReadingOptions,
    RecordedPart,
    RequestReader,
    choose_model,
    identify_batch,
    write_record,
)
from compute.batch.parts import RowResult, encode_results, encode_rows
from compute.export.manifest import read_manifest
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.compute.audits import AUDITS
from p2p_aios.ledger.state import State
from p2p_aios.types.audit import PartFinding
from p2p_aios.types.batches import BatchArguments
from p2p_aios.types.compute import (
    JobKind,
    JobReceipt,
    RegisterWorker,
    SubmitJob,
    SubmitReceipt,
    input_digest,
)
from p2p_aios.types.legacy_batches import released_model
from p2p_aios.types.pretrained import AcceptedBases
from p2p_aios.units import ZERO_HASH
from tests.compute.batch.local_runs import chat_line, run_file
from tests.compute.export.training import TEST, export
from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.rpc.world import ALICE, WORKER, make_blocks

TEXTS = "id,text\n1,a\n2,\n3,b\n4,c\n5," + "b c" * 99


@pytest.fixture(autouse=True)
def inside(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("p2p_aios.sdk.light.TRUSTING_MS", 2**62)  # the time of the chain is old


def make_batch(out, node=None, task="embed", *, is_faked=False):
    """Four rows are sent, in two parts."""
    options, folder = ReadingOptions(keep=("id",)), Path("model").resolve()
    if task == "embed":
        write_pretrained(folder, BERT)
        Path("in").write_text(TEXTS)
    elif task == "chat":
        write_pretrained(folder)
        Path("in").write_text("\n".join(chat_line(n, n, logprobs=n == "b") for n in "aabcd"))
        options = ReadingOptions()
    else:
        export(folder)
        pq.write_table(TEST[:4], "in")
        options = ReadingOptions(positive="basic", threshold="0.2")
    chosen = replace(choose_model(task, folder), version=3, request_reader=RequestReader.FIRST)
    fakes = {2: RowResult(bytes(chosen.value_bytes))} if is_faked else {}
    questions, results, _ = run_file("in", out, chosen, options, fakes)
    record = JobRecord(chosen.spec, str(folder), "in", options)
    if node:
        node.call(node.stop)
        record = node.call(settle, node.backend, record, questions, results)
    write_record(out, record)
    return record


async def settle(solo, record, questions, results):
    spec, parts, params = record.spec, [], solo.chain.params
    offer = RegisterWorker(
        solo.key.address, 2, (JobKind.BATCH,), params.worker_bond_min, arithmetic=2
    )
    await solo.act(
        (WORKER, replace(offer, batches=spec.base and AcceptedBases(ids=(spec.base.id,))))
    )
    batch = identify_batch(solo.chain_id, spec, sha256(b"".join(questions)))
    for start in (0, 2):
        inputs = (cid_of(encode_rows(questions[start : start + 2])), *spec.blobs)
        arguments = schema.encode(BatchArguments(released_model(spec), 2, batch, len(parts)))
        (job,) = await solo.act((ALICE, SubmitJob(JobKind.BATCH, inputs, arguments, 1000, 20)))
        await make_blocks(solo, 2)
        output = cid_of(encode_results(results[start : start + 2]))
        receipt = JobReceipt(
            job, 0, ZERO_HASH, input_digest(inputs, arguments), ZERO_HASH, output, 2
        )
        await solo.act((WORKER, SubmitReceipt(receipt)))
        parts.append(RecordedPart(job, 2))
        await make_blocks(solo, 1)
        with solo.chain.state() as state:
            audit = State(state).require(AUDITS, job)
        await solo.act((solo.key, audit.report(PartFinding.UNABLE if start else PartFinding.RIGHT)))
    return replace(record, chain=solo.chain.chain_id, parts=tuple(parts))


def differences(run, *arguments):
    ran = run("--json", "verify", "job", *arguments)
    assert ran.code == (not ran.json["verified"])
    return "\n".join(ran.json["differences"])


@pytest.mark.parametrize(
    ("task", "out"),
    [("embed", "o.csv"), ("embed", "o.jsonl"), ("chat", "o.jsonl")],
)
def test_any_change_is_found_without_the_blobs(run, node, task, out):
    make_batch(out, node, task)
    told = run("verify", "job", out, "--sample", "1").out
    assert "✓ all 5 rows" in told
    assert "1 of 4 results" in told
    assert "1 of 2 parts had no" in told
    *head, bad, third, fourth, last = Path(out).read_text().splitlines(keepends=True)
    for lines, wanted in (
        ([bad, third, fourth], "has 4 rows"),
        ([bad, third, fourth, last, '"'], "has 6 rows"),
        ([bad, fourth, third, last], "row 3 (part 1"),
        ([bad, third, fourth, last.replace("0", "1")], "row 5 (part 2"),
        ([re.sub("text_blank|duplicate_custom_id", "x", bad), third, fourth, last], "row 2: "),
        ([bad.replace("is ", '", "more": "'), third, fourth, last], "row 2: "),
    ):
        Path(out).write_text("".join(head + lines))
        assert wanted in differences(run, out, "--sample", "0")
    Path(out).write_text("".join([*head, bad.replace("is ", "was "), third, fourth, last]))
    assert "only the codes are checked" in run("verify", "job", out, "--sample", "0").out


def test_a_liar_is_named_and_the_record_is_not_believed(run, node):
    record = make_batch("o.parquet", node, is_faked=True)
    assert not differences(run, "o.parquet", "--sample", "0")
    origin = f"part 2, job {record.parts[1].job.hex()}, worker {format_address(WORKER.address)}"
    assert differences(run, "o.parquet") == f"row 4 ({origin}): the worker's result is wrong"
    Path("other").write_text(TEXTS.replace("3,b", "3,a"))
    assert "rows 1 to 3" in differences(run, "o.parquet", "--input", "other")
    for change, wanted in (
        ({"parts": record.parts[::-1]}, "other rows"),
        ({"parts": record.parts[:1]}, "the parts have 2 rows"),
        ({"chain": None}, "row 4: "),
    ):
        write_record("o.parquet", replace(record, **change))
        assert wanted in differences(run, "o.parquet")
    write_record("o.parquet", replace(record, parts=record.parts[:1]))
    pq.write_table(pq.read_table("o.parquet")[:3], "o.parquet")
    Path("in").write_text(TEXTS.partition("4,c")[0])
    assert differences(run, "o.parquet").startswith("the batch had other rows")
    write_record("o.parquet", replace(record, chain=ZERO_HASH))
    assert "ran on chain 0000" in run("verify", "job", "o.parquet").err


def test_predictions_come_from_the_node_or_are_calculated_again(run, node):
    record = make_batch("o.csv", node, "predict", is_faked=True)
    assert differences(run, "o.csv", "--sample", "0").startswith("rows 3 to 4 (part 2")
    chosen = choose_model("predict", "model")
    results = run_file("in", "o.csv", chosen, record.options, {2: RowResult(bytes(12))})[1]
    node.backend.blobs.put(encode_results(results[2:]))
    told = run("verify", "job", "o.csv", "--sample", "0").out
    assert "2 of 4 results" in told
    assert "threshold='0.2'" in told
    assert differences(run, "o.csv", "--all").startswith("row 3 (part 2")


@pytest.mark.parametrize("task", ["embed", "predict"])
def test_the_model_is_named_with_its_hash(run, node, task):
    model = released_model(make_batch("o.csv", node, task).spec)
    if model.trained is None:
        named = model.pretrained.title, model.pretrained.id.hex()
    else:
        named = "model", format_cid(read_manifest(Path("model")).best.cid)
    found = run("--json", "verify", "job", "o.csv").json
    assert (found["model"], found["model_hash"]) == named
    assert "model: {}, with the hash {}\n✓".format(*named) in run("verify", "job", "o.csv").out


def test_a_local_run_needs_no_node(run):
    assert "o.parquet.job.json is missing" in run("verify", "job", "o.parquet").err
    make_batch("o.parquet")
    assert "✓ a local run: 4 of 4" in run("verify", "job", "o.parquet").out
    assert "others are not checked" in run("verify", "job", "o.parquet", "--sample", "2").out
    table = pq.read_table("o.parquet")
    pq.write_table(table.set_column(0, "id", [[1, 2, 3, 4, 6]]), "o.parquet")
    assert differences(run, "o.parquet").startswith("row 5: ")
    errors = [None, "text_blank: other words", "", None, None]
    pq.write_table(table.set_column(3, "error", [errors]), "o.parquet")
    assert differences(run, "o.parquet").startswith("row 3: ")
    pq.write_table(table.drop_columns("error"), "o.parquet")
    assert "other columns" in differences(run, "o.parquet")
    Path("o.parquet").write_bytes(b"PAR1")
    assert "damaged" in differences(run, "o.parquet")

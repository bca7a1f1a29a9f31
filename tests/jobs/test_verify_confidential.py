"""`aios verify job` with the key file of a confidential batch."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from compute.batch.api import read_record, write_key, write_record
from p2p_aios.sdk import Client
from p2p_aios.storage.objects.part_keys import JobKey
from tests.jobs.buying import refusal
from tests.jobs.inputs import CHAT, EMBED, PREDICT, RERANK, by_default

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("worker")]


def differences(aios, *words):
    status, out, errors = aios.run("verify", "job", *words)
    assert status == 1
    return " ".join(f"{out} {errors}".split())


@pytest.mark.usefixtures("table_model")
@pytest.mark.parametrize(
    ("command", "out"),
    [(EMBED, "e.parquet"), (CHAT, "c.jsonl"), (RERANK, "r.csv"), (PREDICT, "p.csv")],
)
def test_it_needs_no_blob_and_claims_no_audit(aios, worker, monkeypatch, command, out):
    aios(*by_default(command), "-o", out, "--confidential", "--yes")
    monkeypatch.delattr(Client, "get_blob")
    found = aios("verify", "job", out, "--sample", "1")
    assert (found["verified"], found["workers"]) == (True, [worker.name])
    assert found["unaudited_parts"] == found["parts"]
    expected = (found["sent"], found["parts"]) if command is PREDICT else (1, 0)
    assert (found["repeated"], found["recalculated_parts"]) == expected


def test_a_changed_file_record_or_key_is_named(aios):
    aios(*by_default(EMBED), "-o", "out.jsonl", "--confidential", "--yes")
    out, record = Path("out.jsonl"), read_record("out.jsonl")
    Path("other.csv").write_text(Path("texts.csv").read_text().replace("text 9", "text 0"))
    assert "other rows" in differences(aios, "out.jsonl", "--input", "other.csv")
    doubled = tuple(replace(part, second=part.job) for part in record.parts)
    for changes, why in (
        ({"parts": doubled}, "no second worker"),
        ({"is_confidential": False}, "is confidential, but the record"),
    ):
        write_record(out, replace(record, **changes))
        assert why in differences(aios, "out.jsonl")
    write_record(out, record)
    lines = out.read_text().splitlines(keepends=True)
    out.write_text("".join([*lines[:-1], lines[-1].replace("0.", "1.", 1)]))
    assert "row 12 (part" in differences(aios, "out.jsonl", "--sample", "0")

    shutil.move("out.jsonl.job.key", "elsewhere")
    missing = refusal(aios, "verify", "job", "out.jsonl")
    assert "job_key_missing" in missing
    assert "restores the key" in missing
    write_key(out, JobKey.generate())
    assert "key of another job" in refusal(aios, "verify", "job", "out.jsonl")


def test_only_a_repetition_finds_a_signed_lie(net, aios):
    with net.working() as liar, liar.lying():
        trusting = ("--confidential", "--worker", liar.name, "--check", "0", "--yes")
        aios(*by_default(EMBED), "-o", "lies.parquet", *trusting)
    assert aios("verify", "job", "lies.parquet", "--sample", "0")["verified"]
    assert f"{liar.name}): the worker's result is wrong" in differences(aios, "lies.parquet")

"""OpenAI's requests for embeddings, with several texts, and as they were written."""

import json
from dataclasses import replace

import pandas as pd
import pytest
import trio

from compute.batch.api import ReadingOptions, RequestReader, choose_model, read_rows
from compute.sdk.batches import BatchTask, open_batch
from compute.verify.batch import verify_job
from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.live.openai_batches import request

READERS = {
    "csv": pd.read_csv,
    "parquet": pd.read_parquet,
    "jsonl": lambda path: pd.read_json(path, lines=True),
}


@pytest.fixture(scope="module")
def model(tmp_path_factory):
    return write_pretrained(tmp_path_factory.mktemp("bert"), BERT)


def embed(model, out, **inputs):
    source = out.with_name("requests.jsonl")
    source.write_bytes(b"".join(request(id, input=input) for id, input in inputs.items()))
    with open_batch(BatchTask.EMBED, source, model, out) as batch:
        batch.run_here()
    assert not trio.run(verify_job, None, out).differences
    return READERS[out.suffix[1:]](out)


@pytest.mark.parametrize("form", READERS)
def test_each_text_gets_a_row_and_a_bad_request_only_one(model, tmp_path, form, monkeypatch):
    monkeypatch.setattr("compute.batch.writing.GROUP_ROWS", 2)
    bad = {"none": [], "tokens": [1, 2], "many": ["a"] * 2049, "blank": ["a", " ", ""]}
    table = embed(model, tmp_path / f"out.{form}", **bad, both=["a", "b"], one="b")
    assert list(table["custom_id"]) == [*bad, "both", "both", "one"]
    assert list(table["index"].fillna(-1)) == [-1, -1, -1, 1, 0, 1, 0]
    codes = [error.partition(":")[0] for error in table["error"].dropna()]
    assert codes == [*["question_malformed"] * 3, "text_blank"]
    a, b, alone = map(list, table["embedding"][4:])
    assert a != b == alone


@pytest.mark.parametrize("text", ["a", ["a"], "a\n"])
def test_single_texts_get_no_index(model, tmp_path, text):
    assert "index" not in embed(model, tmp_path / "out.csv", a=text)


def test_only_the_first_rules_change_a_text(model, tmp_path):
    (source := tmp_path / "requests.jsonl").write_bytes(request("a", input=" e\u0301\n"))
    chosen = choose_model("embed", model)
    for reader in RequestReader:
        sent = "\u00e9" if reader == RequestReader.FIRST else " e\u0301\n"
        (row,) = read_rows(source, replace(chosen, request_reader=reader), ReadingOptions())
        assert json.loads(row.question) == {"text": sent}

"""Each engine does what release 0.13.1 does: with files, with strange rows, and in Python."""

import json
from pathlib import Path

import pandas as pd
import pyreadstat
import pytest

from compute.batch.calculating import answer_rows
from p2p_aios.types.legacy_batches import spec_of
from tests.compute.batch.local_runs import chat_line, write_chats
from tests.compute.pretrained.tuning import chat
from tests.releases.bought.stored import unpacked
from tests.releases.old_program import share_release

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("released engines")]

RELEASE = "381bba5"
CASES = {
    "trees.csv": ("PREDICT", "inputs/new.csv", "done/trees"),
    "intents.csv": ("PREDICT", "inputs/texts.csv", "done/lora"),
    "tuned.csv": ("EMBED", "labels.sav", "done/lora"),
    "classes.jsonl": ("PREDICT", "inputs/texts.csv", "bases/classifier"),
    "vectors.parquet": ("EMBED", "inputs/texts.csv", "bases/encoder"),
    "images.csv": ("EMBED", "inputs/photos", "bases/vision"),
    "scores.jsonl": ("RERANK", "inputs/pairs.csv", "bases/reranker"),
    "answers.jsonl": ("CHAT", "chats.jsonl", "bases/decoder"),
    "assistant.jsonl": ("CHAT", "chats.jsonl", "done/assistant"),
}
ROWS = [
    *({}, [], {"pixels": "AAAA"}, {"pixels": None}, {"text": "a", "truncate": False}),
    *({"text": text} for text in ("a [SEP] <|end|>", " ", 1, None, "\ud800")),
    *({"query": "[SEP]", "document": ""} | more for more in ({}, {"max_tokens_per_doc": 1})),
    *({"messages": chat("a"), "max_tokens": 2} | more for more in ({}, {"schema": "{}"})),
]
PROGRAM = """
import json
from dataclasses import replace
from compute.batch.parts import encode_results
from compute.sdk.batches import BatchTask, open_batch
from p2p_aios.codec import schema

def run(out, case, rows, answer_rows):
    with open_batch(BatchTask[case[0]], *case[1:], out) as batch:
        batch.run_here()
    own, rows = batch.chosen, [json.dumps(row).encode() for row in rows]
    names = ("title", "width", "value_bytes", "classes", "image", "reader", "oldest_arithmetic")
    models = dict.fromkeys([*own.versions, replace(own.model, answers=3)])
    return {
        **{name: repr(getattr(own, name)) for name in names},
        "source": type(own.source).__name__,
        "models": [schema.encode(model).hex() for model in (own.model, *own.versions)],
        "results": [encode_results(answer_rows(m, own.blobs, rows, None)).hex() for m in models],
    }
"""
MAIN = """
import sys
from compute.batch.calculating import answer_rows
cases, rows = json.loads(sys.argv[1])
print(json.dumps({out: run("old/" + out, cases[out], rows, answer_rows) for out in cases}))
"""


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    program = share_release(RELEASE, tmp_path_factory)
    with unpacked(RELEASE, tmp_path_factory.mktemp("engines")):
        write_chats(
            Path("chats.jsonl"), chat_line("a", response_format={"type": "text"}), "no JSON"
        )
        shared = {"text": {1: "other", 2: "other"}}
        table = pd.DataFrame({"text": [1, 2]})
        pyreadstat.write_sav(table, "labels.sav", variable_value_labels=shared)
        given = json.dumps([CASES, ROWS])
        yield json.loads(program.run("-c", PROGRAM + MAIN, given, NUMBA_DISABLE_JIT=1))


@pytest.mark.parametrize("out", CASES)
def test_the_output_its_record_and_the_chosen_model_are_those_of_the_release(old, out):
    def answer(model, *rest):
        return answer_rows(spec_of(model), *rest)

    exec(PROGRAM, names := {})
    assert names["run"](f"new/{out}", CASES[out], ROWS, answer) == old[out]
    assert Path("new", out).read_bytes() == Path("old", out).read_bytes()
    new, released = (Path(folder, f"{out}.job.json").read_text() for folder in ("new", "old"))
    # Only a table with a label for two codes needs the newer reader.
    newer = ',\n "request_reader": 2' if "labels.sav" in CASES[out] else ""
    assert new.replace(newer, "") == released

"""The engines of 0.13 keep their bits, because stored batches are finished and verified with them.

The programs of those releases have calculated `released_engines.json`. Never write it anew.
"""

import json
from dataclasses import replace
from hashlib import sha256
from pathlib import Path

import pytest

from compute.batch.api import RequestReader, choose_model, read_record
from compute.batch.calculating import answer_rows
from compute.batch.parts import encode_results
from compute.pretrained.api import open_base
from compute.sdk.batches import open_batch
from compute.verify.batch import verify_job
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.parts import check_part
from p2p_aios.ledger.state import State
from p2p_aios.types.batches import BatchModel, BatchTask
from p2p_aios.types.legacy_batches import spec_of
from p2p_aios.types.pretrained import EmbeddingRule, Pooling
from tests.compute.batch.local_runs import ACTING, chat_line, write_chats
from tests.compute.pretrained.headed import write_classifier, write_vocabulary
from tests.compute.pretrained.tiny import BERT, LLAMA, MPNET, write_pretrained, write_tokenizer
from tests.compute.pretrained.tuning import chat, chats
from tests.hub.schema_cases import SCHEMAS
from tests.ledger.compute.test_batch_parts import CHAT, part_order
from tests.ledger.world import World
from tests.releases.bought.stored import unpacked
from tests.releases.test_exact_pass import editions, tuned_part

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("released engines")]

RELEASED = json.loads((Path(__file__).parents[1] / "vectors/released_engines.json").read_text())
MODELS = {
    "trees": ("predict", "done/trees"),
    "intents": ("predict", "done/lora"),
    "tuned": ("embed", "done/lora"),
    "classes": ("predict", "bases/classifier"),
    "vectors": ("embed", "bases/encoder"),
    "images": ("embed", "bases/vision"),
    "scores": ("rerank", "bases/reranker"),
    "answers": ("chat", "bases/decoder"),
    "assistant": ("chat", "done/assistant"),
}
STRANGE_ROWS = [
    *({}, [], {"pixels": "AAAA"}, {"pixels": None}, {"text": "a", "truncate": False}),
    *({"text": text} for text in ("a [SEP] <|end|>", " ", 1, None, "\ud800")),
    *({"query": "[SEP]", "document": ""} | more for more in ({}, {"max_tokens_per_doc": 1})),
    *({"messages": chat("a"), "max_tokens": 2} | more for more in ({}, {"schema": "{}"})),
]
PLAIN = {"messages": chat("a"), "max_tokens": 3}
ACTING_ROWS = [
    PLAIN,
    PLAIN | {"schema": '{"const":7}'},
    PLAIN | {"tools": [{"name": "f"}]},
    PLAIN | {"tool_choice": "none"},
    PLAIN | {"messages": [*chat("a"), {"role": "assistant", "content": "", "tool_calls": []}]},
    {"text": "abba"},
]
REFUSAL = {"role": "assistant", "content": [{"type": "refusal", "refusal": "No."}]}


@pytest.fixture(scope="module")
def decoder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("chats") / "decoder"
    return write_pretrained(folder, LLAMA | {"max_position_embeddings": 2048})


@pytest.fixture(scope="module")
def bought(tmp_path_factory):
    with unpacked("381bba5", tmp_path_factory.mktemp("engines")):
        yield


def hash_results(model, blobs, rows):
    """Answer a part. If it is refused, give the code."""
    try:
        results = answer_rows(spec_of(model), blobs, [json.dumps(it).encode() for it in rows], None)
    except Invalid as fault:
        return fault.code
    return sha256(encode_results(results)).hexdigest()


def run_chats(task, source, out):
    """Returns the lines of the output, and the notes."""
    with open_batch("chat", source, out.with_name("decoder"), out, chosen=task) as batch:
        batch.run_here()
    return [*map(json.loads, out.read_text().splitlines())], batch.notes


def hash_lines(lines):
    """Without the words of errors, and the model's id, which depends on the bytes of its files."""
    for line in filter(lambda line: line["response"], lines):
        del line["response"]["body"]["model"]
    codes = [line["error"] and line["error"]["code"] for line in lines]
    kept = [
        [it["id"], it["custom_id"], it["response"], code]
        for it, code in zip(lines, codes, strict=True)
    ]
    return sha256(json.dumps(kept).encode()).hexdigest()


def write_grammars(path):
    forms = ({"type": "json_schema", "schema": own} for own in SCHEMAS)
    lines = (chat_line(str(n), response_format=own, max_tokens=24) for n, own in enumerate(forms))
    refusal = chat_line("refusal", messages=[*chat("a"), REFUSAL, *chat("b")])
    return write_chats(path, *ACTING.values(), *lines, refusal)


def test_a_part_of_0_13_0_is_answered_and_refused_as_it_was(decoder, tmp_path):
    tuned, blobs = tuned_part(decoder, 1, chats())
    parts = [
        (replace(tuned, task=BatchTask.CHAT), blobs),
        (BatchModel(BatchTask.CHAT, open_base(str(decoder)).base), ()),
    ]
    write_tokenizer(write_classifier(tmp_path / "classifier"))
    write_pretrained(tmp_path / "mpnet", MPNET)
    write_vocabulary(write_pretrained(tmp_path / "wordpiece", BERT))
    for name in ("classifier", "mpnet", "wordpiece"):
        base, rule = open_base(str(tmp_path / name)).base, EmbeddingRule(Pooling.MEAN, 64, True)
        parts.append((BatchModel(BatchTask.EMBED, base, embedding=rule), ()))
    assert [hash_results(*part, ACTING_ROWS) for part in parts] == RELEASED["0.13.0"]["parts"]


def test_compute_3_judges_orders_as_it_did():
    state, codes = State(World(chapters=editions(compute=3)).state), []
    for task in (BatchTask.CHAT, BatchTask.PREDICT, BatchTask.RERANK):
        for answers in (2, 3):
            try:
                check_part(state, part_order(replace(CHAT, task=task, answers=answers)))
                codes.append(None)
            except Invalid as fault:
                codes.append(fault.code)
    assert codes == RELEASED["0.13.0"]["orders"]


@pytest.mark.parametrize("compute", [4, 5])
def test_no_part_of_the_released_form_has_the_wider_grammars(compute):
    state = State(World(chapters=editions(compute=compute)).state)
    with pytest.raises(Invalid, match="no batches with version 4"):
        check_part(state, part_order(replace(CHAT, answers=4)))


async def test_chats_of_0_13_0_are_written_and_verified_with_its_refusals(decoder):
    task, out = choose_model("chat", decoder), decoder.with_name("first.jsonl")
    model = replace(task.model, version=1)
    task = replace(task, version=2, model=model, request_reader=RequestReader.FIRST)
    lines, _ = run_chats(task, write_chats(out.with_name("acting.jsonl"), *ACTING.values()), out)
    assert hash_lines(lines) == RELEASED["0.13.0"]["chats"]
    checked = await verify_job(None, out)
    assert (checked.differences, checked.repeated, checked.bad_rows) == ((), 1, 4)


async def test_chats_of_0_13_1_keep_their_narrower_grammars(decoder):
    task = replace(choose_model("chat", decoder), version=3, request_reader=RequestReader.FIRST)
    out = decoder.with_name("narrow.jsonl")
    lines, notes = run_chats(task, write_grammars(out.with_name("grammars.jsonl")), out)
    assert hash_lines(lines) == RELEASED["0.13.1"]["chats"]
    assert "rows with a narrowed schema" in " ".join(notes)
    checked = await verify_job(None, out)
    assert (checked.differences, checked.repeated, checked.bad_rows) == ((), 44, 2)


async def test_new_chats_are_verified_with_their_remarks(decoder):
    out = decoder.with_name("wide.jsonl")
    lines, _ = run_chats(None, write_grammars(out.with_name("grammars.jsonl")), out)
    assert read_record(out).spec.engine.task_version == 5
    assert any("schema_narrowed" in it["response"]["body"] for it in lines if it["response"])
    checked = await verify_job(None, out)
    assert (checked.differences, checked.bad_rows) == ((), 1)


@pytest.mark.parametrize("name", MODELS)
@pytest.mark.usefixtures("bought")
def test_strange_rows_get_the_results_of_0_13_1(name):
    blobs = choose_model(*MODELS[name]).blobs
    for model, results in RELEASED["0.13.1"]["parts"][name].items():
        assert (
            hash_results(schema.decode(BatchModel, bytes.fromhex(model)), blobs, STRANGE_ROWS)
            == results
        )

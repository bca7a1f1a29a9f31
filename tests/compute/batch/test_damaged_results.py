"""With every engine, a damaged result is either judged unsound, or is written without an error."""

import json
from dataclasses import replace
from pathlib import Path
from random import Random

import numpy as np
import pyarrow.csv
import pyarrow.parquet as pq
import pytest

from compute.answers.skills import FIRST_RULE, canonical
from compute.batch.api import (
    ReadingOptions,
    RowResult,
    answer_own,
    choose_model,
    pair_blocks,
    read_blocks,
    read_entries,
    rebuild_results,
    split_output,
    write_blocks,
)
from compute.batch.calculating import make_task
from compute.batch.columns import VectorColumns
from compute.batch.parts import decode_results, encode_results
from compute.batch.tasks import chat
from compute.engines import list_engines
from compute.fitting.api import model_of
from compute.formats.trained.model import TrainedFolder
from compute.sdk.buying.confidential.checking import check_copies
from p2p_aios.errors import Invalid
from p2p_aios.frames.chats import read_answers
from p2p_aios.types.batches import PART_BYTES_MAX
from p2p_aios.types.trainings import TRAINING_ENGINE
from tests.compute.batch.local_runs import TOOL, chat_line, write_chats
from tests.compute.damage import POISON, damage_bytes, damage_value
from tests.compute.fitting.neural_cases import last_state, plan_case
from tests.compute.fitting.small_tables import houses, plan_houses
from tests.compute.pretrained.gguf_models import write_gguf
from tests.jobs.inputs import write_inputs
from tests.onnx_models.applying import CLASSIFIER, WIDE, save, table
from tests.onnx_models.encoders import write_encoder, write_reranker

SEEDS = 32
JSON_VALUES = (
    *(None, True, 0, -1, 1.5, 1e20, 1e308, "", "stop", "\x00\x7fé\U0001f600", {}, {"a": 1}, []),
    *([[]], [{}], [None], "deep"),
)
GRAPHS = {
    "labels": CLASSIFIER,
    "margins": CLASSIFIER.replace("SOFTMAX", "NONE"),
    "logits": "(float[N,2] X) => (float[N,2] logits) {logits = Identity(X)}",
    "numbers": WIDE.replace(",3]", ",2]"),
    "types": """(float[N,2] X) => (bool[N,2] b, int64[N,2] i, double[N,2] d, uint8[N,2] u) {
        b = Cast<to = 9>(X) i = Cast<to = 7>(X) d = Cast<to = 11>(X) u = Cast<to = 2>(X)}""",
    "lists": "(float[N,2] X) => (int64[K,2] at) {found = NonZero(X) at = Transpose(found)}",
    "texts": """(float[N,2] X) => (string[N,2] words, float[N,2] y) {y = Identity(X)
        words = ai.onnx.ml.LabelEncoder<keys_floats = [1.0], values_strings = ["one"]>(X)}""",
}
TEXTS = ("texts.csv", ReadingOptions(text="text", keep=("id",)))
CHATS = ("chats.jsonl", ReadingOptions())
PRETRAINED = {
    "embed": ("encoder", *TEXTS),
    "predict": ("classifier", *TEXTS),
    "rerank": ("reranker", "pairs.csv", ReadingOptions(text="passage")),
    "chat": ("qwen", *CHATS),
}
CASES = [
    *(f"{task}/{format}" for task in PRETRAINED for format in ("transformers", "folder")),
    *(f"predict/trained {it}" for it in ("grade", "sold", "price")),
    *(f"predict/onnx {it}" for it in GRAPHS),
    *("embed/trained", "chat/trained", "chat/gguf", "embed/onnx", "rerank/onnx"),
]


@pytest.fixture(scope="module")
def inputs(tmp_path_factory):
    write_inputs(root := tmp_path_factory.mktemp("damaged"))
    forced = {"tools": [TOOL], "tool_choice": "required", "max_tokens": 80}
    counted = chat_line("counted", logprobs=True, top_logprobs=2)
    write_chats(root / "chats.jsonl", chat_line("plain"), counted)
    write_chats(root / "calls.jsonl", chat_line("plain"), counted, chat_line("call", **forced))
    pyarrow.csv.write_csv(houses(rows=6), root / "new.csv")
    return root


@pytest.fixture(autouse=True)
def here(inputs, monkeypatch):
    monkeypatch.chdir(inputs)
    monkeypatch.setenv("AIOS_HOME", str(inputs / "home"))


def open_case(case):
    """Returns the task, its input, and its options."""
    engine, _, variant = case.partition(" ")
    name, format = engine.split("/")
    if format == "onnx" and not variant:
        _, source, options = PRETRAINED[name]
        folder = (write_encoder if name == "embed" else write_reranker)(f"{name}-graph")
        return choose_model(name, folder).fitted_to(Path(source), options), source, options
    if format == "onnx":
        labels = {"id2label": {"0": "cat", "1": "dog"}} if variant == "logits" else None
        save(GRAPHS[variant], f"{variant}/model.onnx", **({"config": labels} if labels else {}))
        source, options = table("X_0,X_1", "1,0", "0,2", "3,1", "0,0"), ReadingOptions()
        task = choose_model(name, f"{variant}/model.onnx")
        return task.fitted_to(Path(source), options), source, options
    if format == "gguf":
        write_gguf(Path("model.gguf"))
        return choose_model(name, "model.gguf"), *CHATS
    if format == "trained":
        return open_trained(name, variant)
    model, source, options = PRETRAINED[name]
    task = choose_model(name, model)
    if format == "folder":
        return replace(task, model=task.model.brought()), source, options
    return task, "calls.jsonl" if name == "chat" else source, options


def open_trained(name, label):
    if name == "predict":
        plan, given = plan_houses(label, 100, model="linear"), ("new.csv", ReadingOptions())
    else:
        plan = plan_case("chats" if name == "chat" else "texts", Path(), epochs=1)
        given = CHATS if name == "chat" else TEXTS
    trained = model_of(last_state(plan).result, plan.features)
    model = TrainedFolder.of(trained, FIRST_RULE if name == "embed" else None)
    return make_task(name, 4, replace(model, format="trained")), *given


def damage_chat(value, chance):
    """Valid JSON in canonical form, since nothing else gets far."""
    depth = chance.choice([2, 200, *range(800, 1000, 10)])
    damaged = canonical(damage_value(json.loads(value), chance, JSON_VALUES))
    return damaged.replace(b'"deep"', b"[" * depth + b"]" * depth)


def damage_result(result, chance, is_chat):
    match chance.randrange(8):
        case 0:
            error = chance.choice(["cell_unfit", "row_missing", "a: b", '"\n', "é", "=1"])
            return replace(result, error=error)
        case 1:
            return replace(result, is_cut=True)
        case kind if is_chat and kind > 2:
            return RowResult(damage_chat(result.value, chance))
    return RowResult(damage_bytes(result.value, chance))


def write_all(task, source, options, blocks, results):
    """Write each kind of output, and read it as the Batch API, Python and `verify` do."""
    for suffix in task.suffixes:
        out = Path(f"out{suffix}")
        written = write_blocks(out, task, options, pair_blocks(blocks, [results]))
        entries = [*read_entries(out)][1:]
        assert len(entries) == written.rows
        rebuild_results(task, entries, suffix)
        if suffix == ".parquet":
            pq.read_table(out).to_pandas()
        elif suffix == ".jsonl":
            assert all("error" in json.loads(it, parse_constant=pytest.fail) for it in entries)
        if task.name == "chat":
            assert sum(map(len, read_answers(out))) == written.rows
            files = Path("answers"), Path("errors")
            assert split_output(task, Path(source), out, *files) == written.failed
        yield written.failed - sum(len(block.errors) for block in blocks)


def test_every_engine_has_a_case():
    engines = {engine.name for engine in list_engines()} - {TRAINING_ENGINE.name}
    assert {case.partition(" ")[0] for case in CASES} == engines


@pytest.mark.parametrize("case", CASES)
def test_a_damaged_result_is_unsound_or_is_written(case):
    task, source, options = open_case(case)
    assert task.spec.engine.name == case.partition(" ")[0]
    blocks = [*read_blocks(source, task, options)]
    honest = [*answer_own(task, [row for block in blocks for row in block.questions])]
    assert task.find_failed(honest) == []
    counts = []
    for seed in range(SEEDS):
        chance, is_chat = Random(seed), task.name == "chat"
        damaged = [
            damage_result(it, chance, is_chat) if chance.random() < 0.6 else it for it in honest
        ]
        blob = encode_results(damaged)
        try:
            results = decode_results(blob if seed % 8 else damage_bytes(blob, chance), len(honest))
        except Invalid:
            assert seed % 8 == 0
            continue
        counts.append(len(task.find_failed(results)))
        assert {*write_all(task, source, options, blocks, results)} == {counts[-1]}, seed
    assert 0 < sum(counts) < len(honest) * len(counts)


@pytest.mark.parametrize(
    "value",
    [
        POISON,
        POISON.replace(b"1.5", b"1"),
        b'{"finish_reason":"stop","input_tokens":-1,"output_tokens":1,"text":""}',
        b'{"finish_reason":"tired","input_tokens":1,"output_tokens":1,"text":""}',
        b'{"finish_reason":"stop","input_tokens":1,"logprobs":[[]],"output_tokens":1,"text":""}',
    ],
    ids=["fraction", "huge", "negative", "reason", "logprobs"],
)
def test_a_chat_needs_the_type_of_each_field(value):
    assert chat.write_response(value, "id", "model") is None


@pytest.mark.parametrize(
    ("case", "owner", "name"),
    [("embed/transformers", VectorColumns, "is_sound"), ("chat/folder", chat, "chat_completion")],
)
def test_a_check_that_fails_means_unsound(monkeypatch, case, owner, name):
    task, source, options = open_case(case)
    blocks = [*read_blocks(source, task, options)]
    rows = [row for block in blocks for row in block.questions]
    same = [RowResult(answer_own(task, rows)[-1].value)] * len(rows)
    results = decode_results(encode_results(same), len(rows))
    monkeypatch.setattr(owner, name, lambda *_: 1 / 0)
    assert {*write_all(task, source, options, blocks, results)} == {len(rows)}
    assert check_copies(task, rows, {b"job": results}, 0).wrong == {b"job": 0}


def test_a_few_bytes_of_a_graph_cannot_stand_for_millions_of_lists():
    task, _, _ = open_case("predict/onnx lists")
    assert task.is_sound(np.array([1, 0], "<u4").tobytes())
    assert not task.is_sound(np.array([6_000_000, 0], "<u4").tobytes())


def test_millions_of_empty_arrays_are_refused_before_they_take_memory():
    count = PART_BYTES_MAX - 6
    blob = b"\x81\x9a" + count.to_bytes(4) + b"\x80" * count
    with pytest.raises(Invalid, match=r"part_malformed.*more than 1,048,576 values"):
        decode_results(blob, 1)

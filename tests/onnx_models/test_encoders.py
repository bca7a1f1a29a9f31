"""Graphs embed and rerank, from a folder and by their name on Hugging Face."""

import json
import os
import warnings
from dataclasses import replace
from pathlib import Path

import numpy as np
import onnx
import pyarrow.parquet as pq
import pytest
from huggingface_hub import constants
from PIL import Image

from compute.answers.api import Engine, ModelUse, claimed_base, open_claimed, open_model
from compute.answers.skills import TOKENS, canonical
from compute.batch.api import ReadingOptions, choose_model, read_blocks, write_blocks
from compute.batch.calculating import answer_rows, open_engine
from compute.exact.graph.form import Cost
from compute.formats.onnx import published
from compute.formats.onnx.document import encode_document
from compute.formats.onnx.encoders import trials
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import ModelQuestion, Skill
from p2p_aios.types.pretrained import Pooling
from tests.cli.conftest import home as home
from tests.cli.conftest import run as run
from tests.compute.pretrained.test_hub import NAME, Hub
from tests.compute.pretrained.test_hub import hub as hub
from tests.onnx_models.applying import WIDE, save, table
from tests.onnx_models.applying import aios as aios
from tests.onnx_models.applying import here as here
from tests.onnx_models.encoders import (
    SCORES,
    STATES,
    TABLE,
    WORDS,
    logit_of,
    states_of,
    tokens_of,
    write_encoder,
    write_modules,
    write_reranker,
    write_tokenizer,
)

TEXTS = ["a cat sat", "dog", "a dog ran", "cat ran " * 9]
FINISHED = STATES.replace("state)", "state, float[N,4] sentence_embedding)").replace(
    "one) }",
    "one)  axes = Constant<value_ints = [1]>()"
    "  sentence_embedding = ReduceMin<keepdims = 0>(last_hidden_state, axes) }",
)
PIXELS = """(float[N,3,H,W] pixel_values) => (float[N,3] image_embeds) <int64[2] axes = {2, 3}>
    { image_embeds = ReduceMean<keepdims = 0>(pixel_values, axes) }"""


def fit(model, source=None, task="embed"):
    source = source or table("text", *TEXTS)
    return choose_model(task, model).fitted_to(Path(source), ReadingOptions())


def run_task(model, source=None, task="embed"):
    """The columns of the output, and the notes."""
    source, notes, options = source or table("text", *TEXTS), [], ReadingOptions()
    task = fit(model, source, task)
    blocks = read_blocks(source, task, options, notes.append)
    write_blocks("out.parquet", task, options, ((it, task.answer(it.questions)) for it in blocks))
    return pq.read_table("out.parquet").to_pydict() | {"notes": " ".join(notes)}


def rows_of(task):
    return [row for it in task.read(Path("rows.csv"), ReadingOptions(), []) for row in it.questions]


@pytest.mark.parametrize("length", ["T", "8"])
@pytest.mark.parametrize(
    ("mode", "pool"),
    [
        ("mean_tokens", lambda x: x.mean(0)),
        ("cls_token", lambda x: x[0]),
        ("max_tokens", lambda x: x.max(0)),
        ("lasttoken", lambda x: x[-1]),
    ],
)
def test_it_pools_as_its_files_say_and_never_its_padding(mode, pool, length):
    write_encoder("m", STATES.replace(",T", f",{length}"), mode, ["Normalize"])
    out, expected = run_task("m"), np.array([pool(states_of(text)) for text in TEXTS])
    expected /= np.linalg.norm(expected, axis=1, keepdims=True)
    np.testing.assert_allclose(out["embedding"], expected, atol=1e-6)
    assert out["is_cut"] == [False, False, False, True]
    assert "modules.json" not in out["notes"]


@pytest.mark.parametrize(
    ("named", "mode"), [("NewModel", "mean_tokens"), ("NewForCausalLM", "lasttoken")]
)
def test_no_pooling_is_guessed_but_stored_work_keeps_its_guess(named, mode):
    config = {"architectures": [named], "n_positions": 8}
    write_encoder("bare", pooling=None, config=config)
    with pytest.raises(Invalid, match=r"how it pools.*modules\.json and 1_Pooling"):
        choose_model("embed", "bare")
    guessed = fit(write_encoder("stated", pooling=mode, config=config)).spec
    assert open_model("bare", ModelUse(Skill.EMBED, recorded=guessed)).cids == guessed.blobs
    stored, plain = (open_model(name, ModelUse()) for name in ("stated", "bare"))
    assert [it.skill for it in plain.list_skills()] == [Skill.DECIDE]
    for model in (stored, plain):
        assert open_claimed(claimed_base(model), "bare", ModelUse()).cids == model.cids


@pytest.mark.parametrize("kind", ["dinov2", "swin"])
def test_the_first_token_of_an_image_counts_only_if_it_is_a_class_token(kind):
    graph = """(float[1,3,2,2] pixel_values) => (float[1,3,4] last_hidden_state)
        <int64[3] shape = {1, 3, 4}> { last_hidden_state = Reshape(pixel_values, shape) }"""
    save(graph, "m/model.onnx", preprocessor_config={"size": 2}, config={"model_type": kind})
    if kind == "swin":
        with pytest.raises(Invalid, match="image_embeds"):
            choose_model("embed", "m")
    else:
        assert choose_model("embed", "m").model.document.encoder.pooling is Pooling.CLS


def test_a_conversion_pools_as_the_original_of_its_name(hub, monkeypatch):
    def publish(original):
        config = {"model_type": "new", "n_positions": 8, "_name_or_path": original}
        hub.folder = Path(write_encoder("graphs", pooling=None, config=config))

    def answer(method, path, headers):
        server = makers if "makers/tiny" in path else hub
        return Hub.answer(server, method, path.replace("makers/tiny", NAME), headers)

    settings = {"sentence_bert_config": {"max_seq_length": 4}}
    makers = Hub(Path(write_encoder("original", pooling="max_tokens", **settings)))
    monkeypatch.setattr(hub, "answer", answer)
    publish("makers/tiny")
    out = run_task(NAME)
    np.testing.assert_allclose(out["embedding"][0], states_of("a cat").max(0), atol=1e-6)
    begun = fit(NAME).model.find_former()
    assert begun.settings == fit(write_encoder("mean", config={"n_positions": 8})).model.settings
    assert begun.document.encoder.pooling is Pooling.MEAN
    hub.commit = "d" * 40
    publish("makers/base")
    with pytest.raises(Invalid, match="how it pools"):
        choose_model("embed", f"{NAME}@{hub.commit}")


def test_a_finished_embedding_has_the_modules_in_it():
    out = run_task(write_encoder("m", FINISHED, "mean_tokens", ["Dense"]))
    np.testing.assert_allclose(out["embedding"][0], states_of(TEXTS[0]).min(0), atol=1e-6)


def test_the_sandbox_gives_a_row_what_it_gets_among_others():
    task = fit(write_encoder("m"))
    rows = rows_of(task)
    alone = [answer_rows(task.spec, task.blobs, [row], None)[0] for row in rows]
    assert alone == [*task.answer(rows)]
    longer = choose_model("embed", write_encoder("long", config={"n_positions": 400}))
    table("text", "a " * 398)
    bad = [*rows_of(longer), b'{"text":"a"}', rows[0].replace(b'"1"', b'"2"')]
    results = answer_rows(task.spec, task.blobs, [*bad, rows[0]], None)
    assert [it.error for it in results[:3]] == ["row_too_costly", *["question_malformed"] * 2]
    assert results[3] == alone[0]


@pytest.mark.parametrize(
    ("change", "version", "code"),
    [
        ({"width": 5}, 2, "graph_failed"),
        ({"pooling": None}, 2, "graph_failed"),
        ({"output": 1}, 2, "graph_malformed"),
        ({"skill": Skill.CHAT}, 2, "graph_malformed"),
        ({"skill": Skill.RERANK, "width": 1}, 2, "pretrained_misfit"),
        ({}, 1, "graph_malformed"),
    ],
)
def test_a_false_document_fails_alike_everywhere(change, version, code):
    task = fit(write_encoder("m"))
    document = task.model.document
    blobs = encode_document(replace(document, encoder=replace(document.encoder, **change)))
    blobs, engine = (blobs, *task.blobs[1:]), replace(task.spec.engine, format_version=version)
    spec = replace(task.spec, engine=engine, blobs=tuple(map(cid_of, blobs)))
    try:
        loaded = open_engine(spec, blobs, None)
    except Invalid as fault:
        found = fault.code
    else:
        found = replace(loaded, model=replace(loaded.model, graph=task.model.graph))
        found = found.answer(rows_of(task))[0].error
    assert found == code


@pytest.mark.parametrize("is_plain", [False, True])
def test_a_reranker_scores_as_sentence_transformers(is_plain):
    named = {"sbert_ce_default_activation_function": "torch.nn.Identity"} if is_plain else {}
    pairs = table("query,document", "cat,a dog", "cat,sat", f"cat,{'a ' * 9}")
    out = run_task(write_reranker("m", **named), pairs, "rerank")
    logits = np.array([logit_of(document) for document in ("a dog", "sat", "a " * 4)])
    expected = logits if is_plain else 1 / (1 + np.exp(-logits))
    np.testing.assert_allclose(out["score"], expected, atol=1e-6)
    assert out["is_cut"] == [False, False, True]


def test_a_tower_embeds_images():
    save(PIXELS, "m/model.onnx", preprocessor_config={"size": 4})
    Path("photos").mkdir()
    Image.new("RGB", (9, 7), (255, 0, 255)).save("photos/a.png")
    out = run_task("m", "photos")
    assert (out["file"], out["embedding"]) == (["a.png"], [[1, -1, 1]])
    question = ModelQuestion(Skill.EMBED, canonical({"pixels": "/wD/" * 16}))
    assert Engine(open_model("m", ModelUse())).answer(question).output == {"embedding": [1, -1, 1]}


def test_a_batch_file_of_openai_counts_its_tokens():
    body = {"model": "m", "input": TEXTS[:2]}
    line = {"custom_id": "a", "method": "POST", "url": "/v1/embeddings", "body": body}
    source = table(json.dumps(line), name="requests.jsonl")
    vectors = run_task(write_encoder("m"), source)["embedding"]
    rows = ({"custom_id": "a", "embedding": it, "is_cut": False, "error": None} for it in vectors)
    (answer,) = fit("m", source).list_responses(Path(source), rows)
    assert answer["response"]["body"]["usage"]["total_tokens"] == 8


@pytest.mark.parametrize(
    ("task", "graph", "files", "words"),
    [
        ("embed", WIDE, {}, "it takes 'X'; for texts, it needs input_ids"),
        ("embed", SCORES, {}, "logits of a head"),
        ("rerank", STATES, {}, "cannot rerank: its output"),
        ("embed", STATES.replace("attention_mask", "past_key_values"), {}, "without a cache"),
        ("embed", STATES.replace("attention_mask", "pixel_values"), {}, "two towers"),
        (
            "embed",
            STATES.replace("T] input_ids, int64[N,T] attention_mask", "8] input_ids"),
            {"config": {"pad_token_id": 0}},
            "its padding",
        ),
        ("embed", STATES, {"pooling": "mean_tokens", "more": ["Dense"]}, "Pooling, Dense"),
        ("embed", STATES, {"pooling": "weightedmean_tokens"}, "weightedmean"),
        ("embed", STATES, {"config_sentence_transformers": {"truncate_dim": 2}}, "truncate_dim"),
        (
            "embed",
            STATES.replace("Gather", "com.microsoft.BiasGelu"),
            {},
            "BiasGelu.*take model.onnx",
        ),
        ("embed", STATES.replace("{1}", "{7}"), {}, "fails on a trial row"),
    ],
)
def test_a_refusal_names_its_cause(task, graph, files, words):
    with pytest.raises(Invalid, match=words):
        choose_model(task, write_encoder("m", graph, **files))


@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        ({"text": "a"}, "question_malformed"),
        ({"text": "a", TOKENS: {"input_ids": [1]}}, "question_malformed"),
        ({"text": "a", TOKENS: {"input_ids": [99], "attention_mask": [1]}}, "graph_failed"),
        ({"text": "a", TOKENS: {"input_ids": [1], "attention_mask": [0]}}, "graph_failed"),
        ({"text": "a", TOKENS: {"input_ids": [1], "attention_mask": [1, 1]}}, "graph_failed"),
    ],
)
def test_false_tokens_get_an_error(arguments, code):
    engine = Engine(open_model(write_encoder("m"), ModelUse()))
    assert engine.answer(ModelQuestion(Skill.EMBED, canonical(arguments))).fault[0] == code


def test_an_agent_keeps_what_it_gave_before():
    model = open_model(write_encoder("m"), ModelUse())
    assert [it.skill for it in model.list_skills()] == [Skill.DECIDE, Skill.EMBED]
    former, plain = model.find_former(), choose_model("predict", "m").model
    assert (former.version, former.cids, former.notes) == (1, plain.cids, plain.notes)
    dense = open_model(write_encoder("dense", STATES, "mean_tokens", ["Dense"]), ModelUse())
    assert [it.skill for it in dense.list_skills()] == [Skill.DECIDE]
    assert "Pooling, Dense" in dense.notes[-1]


def test_a_name_without_safetensors_gives_its_graph(hub, aios, monkeypatch):
    hub.folder = Path(write_encoder("graphs", STATES, "cls_token", config={"model_type": "bert"}))
    graph = hub.folder / "onnx/model.onnx"
    options = {"location": "model.onnx_data", "size_threshold": 0}
    onnx.save(onnx.load(graph), graph, save_as_external_data=True, **options)
    (hub.folder / "onnx/model_fp16.onnx").write_text("not wanted")
    ran = aios(f"job run embed {table('text', 'a cat')} --model {NAME} -o out.parquet --local")
    assert f"onnx/model.onnx of {NAME}@{hub.commit}" in ran.err
    assert pq.read_table("out.parquet")["embedding"].to_pylist() == [TABLE[1].tolist()]
    assert not any("fp16" in path for _, path, _ in hub.requests)
    hub.commit = "d" * 40
    pulled = json.loads(aios(f"model pull {NAME} --json").out)
    assert pulled["folder"].endswith(hub.commit)
    assert {"onnx/model.onnx", "tokenizer.json"} <= pulled["files"].keys()
    with pytest.raises(Invalid, match="pretrained_"):
        choose_model("embed", NAME, size_max=10**9)  # as for the callers of a node
    monkeypatch.setattr(constants, "HF_HUB_OFFLINE", True)
    hub.requests.clear()
    assert [it.skill for it in open_model(NAME, ModelUse()).list_skills()] == [Skill.EMBED]
    assert not hub.requests


def test_a_graph_that_is_too_large_gives_way_to_its_int8_form(hub, monkeypatch):
    hub.folder = Path(write_encoder("graphs"))
    os.rename("graphs/onnx/model.onnx", "graphs/onnx/model_quantized.onnx")
    Path("graphs/onnx/model.onnx").write_bytes(bytes(5000))
    monkeypatch.setattr(published, "GRAPH_BYTES_MAX", 4000)
    assert "model_quantized.onnx of" in choose_model("embed", NAME).model.notes[0]


def test_an_encoder_without_a_graph_is_told_to_export_one(hub):
    hub.folder = Path(write_encoder("graphs"))
    os.remove("graphs/onnx/model.onnx")
    with pytest.raises(Invalid, match=r"its architecture is .*its export to ONNX may run"):
        choose_model("embed", NAME)


def test_the_graph_of_a_chat_model_is_not_downloaded(hub):
    config = {"model_type": "new", "architectures": ["NewForCausalLM"]}
    hub.folder = Path(write_encoder("graphs", pooling=None, config=config))
    with pytest.raises(Invalid, match="pretrained_unsupported"):
        open_model(NAME, ModelUse())
    assert not any(path.endswith(".onnx") for _, path, _ in hub.requests)


def test_modernbert_embeds_without_its_head_and_within_the_limits_of_a_row(monkeypatch):
    torch, transformers = pytest.importorskip("torch"), pytest.importorskip("transformers")
    torch.manual_seed(0)
    sizes = {"hidden_size": 16, "intermediate_size": 24, "num_attention_heads": 2}
    tokens = {f"{name}_token_id": 0 for name in ("pad", "bos", "eos", "cls", "sep")}
    config = transformers.ModernBertConfig(
        vocab_size=len(WORDS), num_hidden_layers=2, local_attention=4, **sizes, **tokens
    )
    model, ids = transformers.ModernBertForMaskedLM(config).eval(), torch.tensor([[1, 4, 5, 2]])
    model.save_pretrained("m")
    write_tokenizer("m")
    write_modules("m", "mean_tokens")
    outer, names = torch.nn.ModuleList([model]).eval(), ["input_ids", "attention_mask"]
    outer.forward = lambda ids, mask: model(ids, mask).logits
    with warnings.catch_warnings(action="ignore"):
        ports = {"input_names": names, "output_names": ["logits"], "dynamo": False}
        free = {name: {0: "N", 1: "T"} for name in names}
        torch.onnx.export(outer, (ids, ids * 0 + 1), "m/model.onnx", dynamic_axes=free, **ports)
    monkeypatch.setattr(trials, "COST_MAX", Cost(work := 1 << 33, 1 << 30))
    source = table("text", *TEXTS, "dog " * 9000)
    out, opened = run_task("m", source), fit("m", source).model
    for text, vector in zip(TEXTS, out["embedding"], strict=False):
        states = model.model(torch.tensor([tokens_of(text, 99)])).last_hidden_state
        np.testing.assert_allclose(vector, states[0].mean(0).detach(), atol=1e-5)
    length = opened.document.encoder.tokens
    assert f"allow {length:,} of the model's 8,192 tokens" in out["notes"]
    assert (out["is_cut"][-1], out["error"][-1]) == (True, None)
    assert 512 < length < trials.TOKENS_MAX
    assert work // 2 < opened.terms.work <= work

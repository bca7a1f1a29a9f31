import json

import numpy as np
import pytest
from safetensors.numpy import load_file, save_file

from compute.pretrained.embedding import embedding_rule
from compute.sdk.pretrained import Assistant, Embedder, open_pretrained
from p2p_aios.errors import Invalid
from p2p_aios.types.pretrained import EmbeddingRule, Pooling
from tests.compute.pretrained.tiny import BERT, LLAMA, change, write_pretrained
from tests.compute.pretrained.tuning import plan, texts

TEXTS = ["a", "some words", "x y z " * 40]


def publish(folder, pooling, *more):
    """The files of sentence-transformers."""
    write_pretrained(folder, BERT)
    modules = [
        {"path": f"{n}_{kind}" if n else "", "type": f"sentence_transformers.models.{kind}"}
        for n, kind in enumerate(["Transformer", "Pooling", *more])
    ]
    (folder / "modules.json").write_text(json.dumps(modules))
    (folder / "1_Pooling").mkdir()
    (folder / "1_Pooling/config.json").write_text(json.dumps(pooling))
    (folder / "sentence_bert_config.json").write_text('{"max_seq_length": 20}')
    (folder / "config_sentence_transformers.json").write_text('{"default_prompt_name": null}')
    return folder


@pytest.mark.parametrize("more", [(), ("Normalize",)])
@pytest.mark.parametrize(
    ("pooling", "pool"),
    [
        ({"pooling_mode_mean_tokens": True, "pooling_mode_cls_token": False}, lambda x: x.mean(0)),
        ({"pooling_mode_cls_token": True}, lambda x: x[0]),
        ({"pooling_mode": ["max"]}, lambda x: x.max(0)),
    ],
)
def test_vectors_follow_the_files_and_the_default_does_not(tmp_path, pooling, pool, more):
    folder = publish(tmp_path / "own", pooling, *more)
    embedder = Embedder(folder, as_published=True)
    vectors, cut = embedder.embed(TEXTS)
    tokens, _ = embedder.pretrained.coder.encode_texts(TEXTS, 20)
    wanted = np.array([*map(pool, embedder._encoder.through(tokens, range(2)))])
    if more:
        wanted /= np.linalg.norm(wanted, axis=1, keepdims=True)
    assert cut == 1
    np.testing.assert_allclose(vectors, wanted, atol=2e-5)
    assert embedder.embed(TEXTS[1:2])[0].tobytes() == vectors[1].tobytes()
    plain = Embedder(write_pretrained(tmp_path / "plain", BERT))
    assert plain.pretrained.id == embedder.pretrained.id
    assert plain.embed(TEXTS)[0].tobytes() == Embedder(folder).embed(TEXTS)[0].tobytes()


@pytest.mark.parametrize(("length", "tokens"), [(64, 64), (10**30, 128), (1e30, 128)])
def test_without_modules_the_tokenizer_gives_the_length(tmp_path, length, tokens):
    change(write_pretrained(tmp_path, BERT) / "tokenizer_config.json", model_max_length=length)
    assert embedding_rule(open_pretrained(tmp_path)) == EmbeddingRule(Pooling.MEAN, tokens, False)


@pytest.mark.parametrize(
    ("file", "values", "word"),
    [
        ("1_Pooling/config", {"pooling_mode_lasttoken": True}, "lasttoken, which is only"),
        ("1_Pooling/config", {"pooling_mode": ["cls", "mean"]}, "cls and mean"),
        ("sentence_bert_config", {"do_lower_case": True}, "do_lower_case"),
        ("sentence_bert_config", {"max_seq_length": "long"}, "max_seq_length"),
        ("sentence_bert_config", {"processing_kwargs": [1]}, "processing_kwargs"),
        ("sentence_bert_config", {"processing_kwargs": {"text": {"max_length": "9"}}}, "max_len"),
        ("sentence_bert_config", {"processing_kwargs": {"common": {"truncation": False}}}, "trunc"),
        ("sentence_bert_config", {"config_args": {"num_hidden_layers": 1}}, "config_args.num_hid"),
        ("sentence_bert_config", {"tokenizer_args": {"do_lower_case": False}}, "tokenizer_args"),
        ("sentence_bert_config", {"modality_config": {"message": {"format": "flat"}}}, "message"),
        ("sentence_bert_config", {"query_length": 8}, "query_length"),
        ("sentence_bert_config", {"next_key": False}, "'next_key' of sentence_bert_config"),
        ("1_Pooling/config", {"include_prompt": False}, "include_prompt"),
        ("1_Pooling/config", {"next_key": 1}, "'next_key' of 1_Pooling"),
        ("config_sentence_transformers", {"next_key": 1}, "'next_key' of config_sentence"),
        ("tokenizer_config", {"truncation_side": "left"}, "truncation_side"),
        ("config_sentence_transformers", {"truncate_dim": 8}, "truncate_dim"),
        (
            "config_sentence_transformers",
            {"prompts": {"q": "q: "}, "default_prompt_name": "q"},
            "prompt",
        ),
    ],
)
def test_what_would_change_a_vector_is_refused_by_name(tmp_path, file, values, word):
    change(publish(tmp_path, {}) / f"{file}.json", **values)
    with pytest.raises(Invalid, match=word):
        Embedder(tmp_path, as_published=True)


def test_the_length_of_newer_files_counts_and_earlier_receipts_stay_valid(tmp_path):
    earlier = embedding_rule(base := open_pretrained(publish(tmp_path, {})))
    arguments = {"text": {"max_length": 8, "truncation": True, "padding": "max_length"}}
    change(tmp_path / "sentence_bert_config.json", processing_kwargs=arguments)
    stated = (None, earlier, EmbeddingRule(Pooling.MEAN, 9, False))
    assert [embedding_rule(base, stated=rule).tokens for rule in stated] == [8, 20, 8]


@pytest.mark.parametrize(
    ("file", "values"),
    [
        ("tokenizer_config", {"max_len": 16}),
        ("sentence_distilbert_config", {"max_seq_length": 16}),
        (
            "sentence_bert_config",
            {"max_seq_length": 20, "tokenizer_args": {"model_max_length": 16}},
        ),
        ("sentence_bert_config", {"processor_kwargs": {"model_max_length": 16}}),
    ],
)
def test_each_way_to_state_a_length_counts_and_stored_rules_stay_valid(tmp_path, file, values):
    (publish(tmp_path, {}) / "sentence_bert_config.json").unlink()
    (tmp_path / f"{file}.json").write_text(json.dumps(values))
    base = open_pretrained(tmp_path)
    stored = EmbeddingRule(Pooling.MEAN, values.get("max_seq_length", 128), False)
    assert embedding_rule(base) == EmbeddingRule(Pooling.MEAN, 16, False)
    assert embedding_rule(base, stated=stored) == stored


def test_what_the_newest_library_saves_is_known_and_its_other_modules_are_not(tmp_path):
    pooling = {"embedding_dimension": 32, "pooling_mode": "mean", "include_prompt": True}
    text = {"method": "forward", "method_output_name": "last_hidden_state"}
    change(
        publish(tmp_path, pooling, "Normalize") / "sentence_bert_config.json",
        transformer_task="feature-extraction",
        modality_config={"text": text},
        module_output_name="token_embeddings",
    )
    modules = tmp_path / "modules.json"
    modules.write_text(modules.read_text().replace("models.Normalize", "base.modules.Normalize"))
    (normalize := tmp_path / "2_Normalize/config.json").parent.mkdir()
    normalize.write_text('{"module_input_name": "sentence_embedding"}')
    stored = embedding_rule(base := open_pretrained(tmp_path))
    assert stored == EmbeddingRule(Pooling.MEAN, 20, True)
    change(normalize, module_input_name="token_embeddings")
    with pytest.raises(Invalid, match="'module_input_name' of 2_Normalize"):
        embedding_rule(base)
    assert embedding_rule(base, stated=stored) == stored


def test_no_head_is_dropped_in_silence(tmp_path):
    def with_tensor(name, config):
        weights = write_pretrained(tmp_path / name, config) / "model.safetensors"
        save_file(load_file(weights) | {f"{name}.weight": np.ones((1, 32), "f4")}, weights)
        return weights.parent

    ranker = with_tensor("classifier", BERT)
    with pytest.raises(Invalid, match=r"head \(classifier"):
        Embedder(ranker, as_published=True)
    with pytest.warns(UserWarning, match="classifier"):
        Embedder(ranker)
    assert any("classifier" in note for note in plan(ranker, texts()).choices)
    with pytest.warns(UserWarning, match="score"):
        Assistant(with_tensor("score", LLAMA))
    with pytest.raises(Invalid, match="Dense"):
        Embedder(publish(tmp_path / "dense", {}, "Dense"), as_published=True)
    assert open_pretrained(with_tensor("cls.predictions", BERT)).head is None

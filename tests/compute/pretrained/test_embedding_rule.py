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

"""What the files beside a graph ask for is followed, or refused."""

import json

import numpy as np
import pytest
from PIL import Image
from tokenizers import Tokenizer, models, pre_tokenizers

from compute.answers.api import ModelUse, open_model
from compute.answers.skills import TOKENS
from compute.batch.api import choose_model
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import Skill
from tests.onnx_models.applying import here as here
from tests.onnx_models.applying import predict, save, table

BARE = "(int64[N,T] input_ids) => (int64[N,T] ids) {ids = Identity(input_ids)}"
MASKED = """(int64[N,T] input_ids, int64[N,T] attention_mask) => (int64[N,T] ids, int64[N,T] mask)
    {ids = Identity(input_ids) mask = Identity(attention_mask)}"""
MEANS = """(float[1,3,8,8] x) => (float[1,3] y) <int64[2] axes = {2, 3}>
    {y = ReduceMean<keepdims = 0>(x, axes)}"""
IMAGENET = {"mean": [0.485, 0.456, 0.406], "std": [0.229, 0.224, 0.225]}


def save_texts(graph, padding=None, truncation=None, **documents):
    save(graph, **documents)
    words = {"<unk>": 0, "<pad>": 1, "a": 2, "cat": 3, "</s>": 4}
    tokenizer = Tokenizer(models.WordLevel(words, "<unk>"))
    tokenizer.pre_tokenizer = pre_tokenizers.Whitespace()
    if padding is not None:
        tokenizer.enable_padding(pad_id=1, pad_token="<pad>", **padding)
    if truncation is not None:
        tokenizer.enable_truncation(**truncation)
    tokenizer.save("tokenizer.json")
    return tokenizer


def feed(text):
    """What a batch gives the graph as `input_ids`. An agent gives it the same."""
    out = predict(table("text", text))
    ids = out["ids"][0] if "ids" in out else [out[key][0] for key in out if key.startswith("ids_")]
    (skill,) = open_model("model.onnx", ModelUse()).list_skills()
    assert skill.tokenize({"text": text})[TOKENS]["input_ids"] == ids
    return ids


def notes_of():
    return " ".join(open_model("model.onnx", ModelUse()).notes)


@pytest.mark.parametrize(
    ("length", "padding", "truncation"),
    [
        ("5", {"length": 5}, None),
        ("T", {"length": 5}, None),
        ("T", {"length": 5, "direction": "left"}, None),
        ("T", {"pad_to_multiple_of": 4}, None),
        ("T", {}, None),
        ("T", None, {"max_length": 2}),
        ("T", None, {"max_length": 2, "direction": "left"}),
    ],
)
def test_a_graph_without_a_mask_gets_the_tokens_of_its_tokenizer(length, padding, truncation):
    tokenizer = save_texts(BARE.replace("T]", f"{length}]"), padding, truncation)
    assert feed("a cat cat") == tokenizer.encode("a cat cat").ids
    assert not notes_of()


def test_a_mask_needs_padding_only_for_a_fixed_length():
    save_texts(MASKED, {"length": 5, "direction": "left"})
    assert feed("a cat") == [2, 3]
    assert open_model("model.onnx", ModelUse()).find_former() is None
    save_texts(MASKED.replace("T]", "3]"), {"length": 5, "direction": "left"})
    assert feed("a cat") == [1, 2, 3]
    out = predict("rows.csv")
    assert [out[f"mask_{place}"] for place in range(3)] == [[0], [1], [1]]


@pytest.mark.parametrize("text", ["a", "a cat cat a cat"])
def test_the_settings_overrule_the_tokenizer_as_in_transformers(text):
    settings = {"pad_token": "</s>", "padding_side": "left", "truncation_side": "left"}
    settings |= {"model_max_length": 4, "tokenizer_class": "PreTrainedTokenizerFast"}
    save_texts(BARE.replace("T]", "4]"), {}, {"max_length": 2}, tokenizer_config=settings)
    peer = pytest.importorskip("transformers").PreTrainedTokenizerFast.from_pretrained(".")
    assert feed(text) == peer(text, padding="max_length", truncation=True)["input_ids"]
    out = predict(table("a,b", f"{text},cat a a"), columns=("a", "b"))
    pair = peer(text, "cat a a", padding="max_length", truncation=True)["input_ids"]
    assert [out[f"ids_{place}"][0] for place in range(4)] == pair


def test_siglip_is_padded_to_the_length_of_its_text_tower():
    tower = {"max_position_embeddings": 4, "pad_token_id": 1}
    save_texts(BARE, config={"model_type": "siglip", "text_config": tower})
    assert feed("a cat") == [2, 3, 1, 1]


def test_sentence_transformers_may_ask_for_small_letters():
    save_texts(MASKED, sentence_bert_config={"do_lower_case": True})
    assert feed("A Cat") == [2, 3]


@pytest.mark.parametrize(
    ("documents", "words"),
    [
        ({"tokenizer_config": {"src_lang": "deu_Latn"}}, "'src_lang' of tokenizer_config.json"),
        ({"tokenizer_config": {"do_lower_case": True}}, "'do_lower_case' of tokenizer_config"),
        ({"truncation": {"max_length": 9, "strategy": "only_first"}}, "'truncation.strategy'"),
        ({"added_tokens": {"dog": 5}}, "added_tokens.json"),
        ({"tokenizer_config": {"max_len": 2}}, "rename that to model_max_length"),
        ({"sentence_distilbert_config": {"max_seq_length": 2}}, "cuts texts at 2 tokens"),
        ({"sentence_roberta_config": {"do_lower_case": True}}, "small letters"),
        ({"sentence_bert_config": {"config_args": {"n_layers": 1}}}, "'config_args.n_layers'"),
        (
            {"config_sentence_transformers": {"default_prompt_name": "q", "prompts": {"q": "q: "}}},
            "default_prompt_name",
        ),
    ],
)
def test_what_a_model_of_texts_does_not_follow_is_refused(documents, words):
    save_texts(MASKED)
    stored = choose_model("predict", "model.onnx").spec
    save_texts(MASKED, **documents)
    with pytest.raises(Invalid, match=words):
        choose_model("predict", "model.onnx")
    assert open_model("model.onnx", ModelUse(Skill.CLASSIFY, recorded=stored)).cids == stored.blobs


def test_a_tokenizer_that_ignores_do_lower_case_in_transformers_keeps_capitals():
    settings = {"do_lower_case": True, "tokenizer_class": "PreTrainedTokenizerFast"}
    save_texts(MASKED, tokenizer_config=settings)
    peer = pytest.importorskip("transformers").PreTrainedTokenizerFast.from_pretrained(".")
    assert feed("A cat") == peer("A cat")["input_ids"] == [0, 3]


@pytest.mark.parametrize(
    ("documents", "words"),
    [
        ({"modules": []}, "`embed` also takes the pooling"),
        ({"config": {"sentence_transformers": {"activation_fn": "torch.nn.Sigmoid"}}}, "`rerank`"),
    ],
)
def test_the_plain_outputs_of_an_encoder_name_its_task(documents, words):
    save_texts(MASKED, **documents)
    predict(table("text", "a cat"), notes=(notes := []))
    assert [words in note for note in notes] == [True]


def test_padding_that_no_file_names_is_refused():
    save_texts(BARE.replace("T]", "3]"))
    with pytest.raises(Invalid, match="set pad_token_id"):
        feed("a")
    save_texts(BARE.replace("T]", "3]"), config={"pad_token_id": 0})
    assert feed("a") == [2, 0, 0]


def test_the_colours_of_timm_are_followed():
    save(MEANS, preprocessor_config={"size": 8, **IMAGENET})
    Image.new("RGB", (8, 8), "white").save("white.png")
    out = predict("white.png", notes=(notes := []))
    expected = (1 - np.array(IMAGENET["mean"])) / IMAGENET["std"]
    np.testing.assert_allclose([out[f"y_{n}"][0] for n in range(3)], expected, rtol=1e-5)
    assert notes == []


@pytest.mark.parametrize(
    "settings",
    [
        {"interpolation": "bicubic", "crop_pct": 0.9},
        {"default_to_square": False},
        {"crop_size": 4},
        IMAGENET | {"image_processor_type": "ViTImageProcessor"},
    ],
    ids=json.dumps,
)
def test_other_keys_of_the_preprocessor_are_refused(settings):
    save(MEANS, preprocessor_config={"size": 8, "do_pad": False, **settings})
    keys = ", ".join(repr(key) for key in settings if key != "image_processor_type")
    with pytest.raises(Invalid, match=f"does not follow {keys} of preprocessor_config.json"):
        choose_model("predict", "model.onnx")

"""Pretrained classifiers and cross-encoders, beside transformers."""

import json
from itertools import product

import numpy as np
import pytest

from compute.answers.api import Engine, skills_of
from compute.answers.skills import canonical
from compute.pretrained.api import check_use, open_base, open_pretrained
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import ModelQuestion, Skill
from tests.compute.pretrained.headed import write_classifier, write_reranker, write_vocabulary
from tests.compute.pretrained.tiny import BERT, SIZES, change, write_pretrained

TEXTS = ["Hello, wörld!", "a", "the card has not arrived " * 9, "北京 12"]
IDENTITY = "torch.nn.modules.linear.Identity"


def write_encoder(folder):
    write_vocabulary(write_pretrained(folder, BERT))
    return folder


def skill_in(folder):
    (skill,) = skills_of(open_base(str(folder), check=check_use).base).values()
    return skill


@pytest.mark.parametrize("labels", [1, 3])
@pytest.mark.parametrize("family", ["bert", "distilbert", "roberta", "xlm-roberta", "mpnet"])
def test_a_head_gives_what_transformers_does(tmp_path, family, labels):
    torch, transformers = map(pytest.importorskip, ("torch", "transformers"))
    torch.manual_seed(0)
    config = transformers.AutoConfig.for_model(
        family, **SIZES, hidden_dim=48, num_labels=labels, pad_token_id=1
    )
    theirs = transformers.AutoModelForSequenceClassification.from_config(config).eval()
    for weight in theirs.requires_grad_(False).parameters():
        weight += 0.2 * torch.randn_like(weight)
    theirs.save_pretrained(tmp_path)
    write_vocabulary(tmp_path)
    change(tmp_path / "tokenizer_config.json", model_max_length=40)
    if family != "bert":
        change(tmp_path / "tokenizer_config.json", tokenizer_class="DistilBertTokenizer")
    tokenizer, ours = transformers.BertTokenizer.from_pretrained(tmp_path), skill_in(tmp_path)
    columns = [TEXTS] if labels > 1 else [TEXTS, TEXTS[::-1]]
    options = {"padding": True, "truncation": True, "return_token_type_ids": family == "bert"}
    logits = theirs(**tokenizer(*columns, **options, return_tensors="pt")).logits
    if labels > 1:
        rows, calculate, expected = TEXTS, lambda texts: ours.classify(texts)[0], logits.softmax(1)
    else:
        rows, calculate = list(map(ours.encode, *columns)), ours.scores
        expected = logits.sigmoid()[:, 0]
    np.testing.assert_allclose(calculate(rows), expected, atol=1e-5)
    assert calculate(rows).tobytes() == b"".join(calculate([row]).tobytes() for row in rows)


def test_a_pair_is_cut_as_transformers_does(tmp_path):
    coder = open_pretrained(write_reranker(tmp_path)).coder
    tokenizer = pytest.importorskip("transformers").AutoTokenizer.from_pretrained(tmp_path)
    for first, second, most in product(range(1, 15), range(15), (10, 11)):
        ours = coder.encode_pair("a " * first, "b " * second, most)
        theirs = tokenizer(["a " * first], ["b " * second], truncation=True, max_length=most)
        assert [ours.tokens] == theirs["input_ids"], (first, second, most)
        assert [ours.types] == theirs["token_type_ids"]
        assert ours.is_cut == (first + second + 3 > most)


def test_long_pairs_are_cheap_and_special_names_stay_text(tmp_path):
    coder = open_pretrained(write_reranker(tmp_path)).coder
    tokens = coder.encode_pair("[SEP] " * 9000, "b " * 30000, 16).tokens
    assert (len(tokens), tokens.count(tokens[-1])) == (16, 2)


@pytest.mark.parametrize(
    "named",
    [
        {"sbert_ce_default_activation_function": IDENTITY},
        {"sentence_transformers": {"activation_fn": IDENTITY}, "problem_type": "regression"},
    ],
)
def test_a_score_has_the_named_activation(tmp_path, named):
    usual = skill_in(write_reranker(tmp_path / "usual"))
    pairs = [usual.encode("a", "b")]
    logits = skill_in(write_reranker(tmp_path / "bare", **named)).scores(pairs)
    assert usual.scores(pairs) == pytest.approx(1 / (1 + np.exp(-logits)))


def test_an_activation_that_was_saved_apart_is_covered_by_the_id(tmp_path):
    usual, folder = skill_in(write_reranker(tmp_path / "usual")), write_reranker(tmp_path / "bare")
    (folder / "modules.json").write_text('[{"type": "sentence_transformers.Transformer"}]')
    (folder / "config_sentence_transformers.json").write_text(
        json.dumps({"activation_fn": IDENTITY})
    )
    bare, pairs = skill_in(folder), [usual.encode("a", "b")]
    assert usual.scores(pairs) == pytest.approx(1 / (1 + np.exp(-bare.scores(pairs))))
    assert bare.pretrained.id != bare.pretrained.former.id == usual.pretrained.id
    assert bare.pretrained.former.read_head().has_sigmoid


@pytest.mark.parametrize("write", [write_classifier, write_reranker, write_encoder])
def test_the_name_of_a_special_token_is_that_token_since_version_4(tmp_path, write):
    skill = skill_in(write(tmp_path))
    peer = pytest.importorskip("transformers").AutoTokenizer.from_pretrained(tmp_path)
    engine = Engine(skill.pretrained.base)
    for text in ("a [SEP] b", "a [sep] b"):
        read = dict.fromkeys(skill.input_schema["required"], text)
        for version in (3, 4):
            question = ModelQuestion(skill.skill, canonical(read), version=version)
            expected = peer.encode(*read.values(), split_special_tokens=version == 3)
            assert engine.answer(question).output["input_tokens"] == len(expected)


def test_a_pair_is_cut_to_the_limits_of_its_question(tmp_path):
    skill, pair = (
        skill_in(write_reranker(tmp_path)),
        {"query": "a b c d e", "document": "f g h i j k"},
    )
    peer = pytest.importorskip("transformers").AutoTokenizer.from_pretrained(tmp_path)
    older = skills_of(skill.pretrained.base, 3)[Skill.RERANK]
    for name, most, expected in (
        ("max_tokens_per_doc", 2, peer.encode(pair["query"], "f g")),
        ("truncate_prompt_tokens", 10, peer.encode(*pair.values(), truncation=True, max_length=10)),
    ):
        encoded = skill.encode(**skill.read(pair | {name: most}))
        assert (encoded.tokens, encoded.is_cut) == (expected, True)
        assert skill.read(pair | {name: 4096}) == pair
        for reader, value in ((older, most), (skill, -2), (skill, True), (skill, 7.5)):
            with pytest.raises(Invalid, match=name):
                reader.read(pair | {name: value})


def test_files_outside_the_id_may_change_no_score(tmp_path):
    pretrained = open_pretrained(write_reranker(tmp_path))
    (tmp_path / "modules.json").write_text('[{"type": "sentence_transformers.Transformer"}]')
    check_use(pretrained)
    for file, content, why in (
        ("sentence_bert_config.json", {"max_seq_length": 9}, "to 9 tokens"),
        ("config_sentence_transformers.json", {"activation_fn": IDENTITY}, "its activation"),
        ("modules.json", [{"type": "Transformer"}, {"type": "Dense"}], "Dense"),
    ):
        (tmp_path / file).write_text(json.dumps(content))
        with pytest.raises(Invalid, match=why):
            check_use(pretrained)


@pytest.mark.parametrize(
    "names", [{}, [], "ab", {"1": "a"}, {"0": "a", "1": "a"}, {"0": None}, {"0": "a" * 257}]
)
def test_odd_classes_are_refused_but_the_model_is_still_a_base(tmp_path, names):
    pretrained = open_pretrained(write_classifier(tmp_path, id2label=names))
    with pytest.raises(Invalid, match="label"):
        check_use(pretrained, Skill.CLASSIFY)


def test_a_head_has_the_same_bits_everywhere_and_no_version_1(tmp_path):
    skill = skill_in(write_classifier(tmp_path))
    assert skill.classify(TEXTS)[0][0, 0] == 0.48494048281755253
    with pytest.raises(Invalid, match="version 2 of the exact pass"):
        skill.pretrained.load_classifier(1)

"""Tokenizers follow their settings as in transformers, and a former id keeps its tokens."""

import hashlib
import json
import string
from dataclasses import replace

import pytest
from tokenizers import Tokenizer, normalizers

from compute.answers.skills import canonical
from compute.batch.api import choose_model
from compute.batch.calculating import answer_rows
from compute.features.document import tokens_of
from compute.pretrained.api import accept_bases, find_base, open_base, open_pretrained
from p2p_aios.types.pretrained import BASES_MAX, AllowedBases
from tests.compute.pretrained import tiny
from tests.compute.pretrained.tiny import change, write_pretrained
from tests.compute.pretrained.tool_models import QUESTION, TAGGED, open_chat
from tests.compute.pretrained.tuning import plan, texts

TEXT = "Hi a <new> b <|end|> c"
SPACE = {"add_prefix_space": True}
ROOMY = tiny.LLAMA | {"vocab_size": 270}
ENDS = {"cls_token": tiny.SPECIAL[0], "sep_token": tiny.SPECIAL[1]}


@pytest.fixture
def load():
    return pytest.importorskip("transformers").AutoTokenizer.from_pretrained


def write(folder, config, **settings):
    change(write_pretrained(folder, config) / "tokenizer_config.json", **settings)
    return folder


def check_followed(folder, load):
    pretrained, expected = open_pretrained(folder), load(folder).encode(TEXT)
    assert pretrained.coder.encode_prompt(TEXT) == expected
    assert pretrained.former.coder.encode_prompt(TEXT) != expected
    listing = "".join(f"{digest}  {name}\n" for name, digest in pretrained.hashes.items())
    assert pretrained.id != pretrained.former.id == hashlib.sha256(listing.encode()).hexdigest()


@pytest.mark.parametrize(
    ("config", "settings"),
    [
        (tiny.ROBERTA, SPACE | ENDS),
        (tiny.LLAMA, SPACE | {"tokenizer_class": "GPT2TokenizerFast"}),
        (tiny.LLAMA, {"split_special_tokens": True}),
        (ROOMY, {"pad_token": "<new>", "unk_token": "<other>"}),
        (ROOMY, {"additional_special_tokens": ["<new>"]}),
        (ROOMY, {"extra_special_tokens": {"image_token": "<new>"}}),
        (ROOMY, {"added_tokens_decoder": {"258": {"content": "<new>", "lstrip": True}}}),
        (ROOMY, {"added_tokens_decoder": {"257": {"content": "<|end|>", "rstrip": True}}}),
    ],
)
def test_a_setting_is_followed_under_a_new_id(tmp_path, load, config, settings):
    check_followed(write(tmp_path, config, **settings), load)


@pytest.mark.parametrize(
    ("config", "kind", "settings"),
    [
        (tiny.XLM_ROBERTA, "XLMRobertaTokenizer", {"add_prefix_space": False}),
        (tiny.QWEN2, "Qwen2Tokenizer", SPACE),
        (tiny.BERT, "BertTokenizer", {}),
    ],
)
def test_settings_and_their_defaults_overrule_a_saved_file(tmp_path, load, config, kind, settings):
    words = ["<s>", "<pad>", "</s>", "[UNK]", "▁", "Ġ", "Hi", "hi", *string.printable[:94]]
    numbers = {word: n for n, word in enumerate(words)}
    vocabulary = [(word, -1.0) for word in words] if config is tiny.XLM_ROBERTA else numbers
    saved = getattr(pytest.importorskip("transformers"), kind)(vocabulary, do_lower_case=False)
    saved.save_pretrained(write_pretrained(tmp_path, config))
    assert open_pretrained(tmp_path).first_coder is None
    (tmp_path / "tokenizer_config.json").write_text(json.dumps(settings))
    check_followed(tmp_path, load)


@pytest.mark.parametrize("settings", [{}, {"additional_special_tokens": ["<new>"]}])
def test_an_older_list_of_added_tokens_counts_if_it_adds_one(tmp_path, load, settings):
    before = open_pretrained(write(tmp_path, ROOMY, **settings))
    for idle in ('{"<|end|>": 257}', "["):
        (tmp_path / "added_tokens.json").write_text(idle)
        assert open_pretrained(tmp_path).id == before.id
    (tmp_path / "added_tokens.json").write_text('{"<new>": 259, "Hi": 258}')
    after = open_pretrained(tmp_path)
    assert after.coder.encode_prompt(TEXT) == load(tmp_path).encode(TEXT)
    assert {258, 259} < set(after.coder.encode_prompt(TEXT))
    assert after.coder.marks.keys() == before.coder.marks.keys()
    assert "added_tokens.json" in after.hashes
    assert after.former.id == before.former.id


@pytest.mark.parametrize("settings", [{}, {"truncation_side": "right"}])
def test_a_text_is_cut_at_the_side_that_its_tokenizer_has_saved(tmp_path, load, settings):
    write(tmp_path, tiny.BERT, tokenizer_class="PreTrainedTokenizerFast", **settings)
    words, right = ("abcdefghijk", "lmnopqrstuvw"), open_pretrained(tmp_path).coder
    tokenizer = Tokenizer.from_file(file := str(tmp_path / "tokenizer.json"))
    tokenizer.enable_truncation(20, direction="left")
    tokenizer.save(file)
    pretrained, peer = open_pretrained(tmp_path), load(tmp_path)
    coder, cut = pretrained.coder, {"truncation": True, "max_length": 8}
    assert coder.encode_texts(words, 8)[0] == [peer.encode(word, **cut) for word in words]
    assert coder.encode_pair(*words, 8).tokens == peer.encode(*words, **cut)
    assert pretrained.former.coder.encode_texts(words, 8) == right.encode_texts(words, 8)
    assert (pretrained.former is pretrained) == bool(settings)


def test_the_plain_class_follows_only_its_file(tmp_path, load):
    write(tmp_path, tiny.BERT, tokenizer_class="PreTrainedTokenizerFast", do_lower_case=True)
    tokenizer = Tokenizer.from_file(file := str(tmp_path / "tokenizer.json"))
    tokenizer.normalizer = normalizers.BertNormalizer(lowercase=False)
    tokenizer.save(file)
    check_followed(tmp_path, load)


@pytest.mark.parametrize(
    "settings",
    [
        {"add_prefix_space": False, "add_bos_token": False},
        {"pad_token": "<without a vector>", "unk_token": ""},
        {"added_tokens_decoder": {"x": 1, "2": {"content": 3}}, "extra_special_tokens": [None, {}]},
    ],
)
def test_a_setting_without_effect_keeps_the_id(tmp_path, settings):
    pretrained = open_pretrained(write(tmp_path, tiny.ROBERTA, **settings))
    assert pretrained.former is pretrained


def test_work_that_names_the_former_id_keeps_its_result(tmp_path):
    plain, spaced = (
        write(tmp_path / "a", tiny.ROBERTA),
        write(tmp_path / "b", tiny.ROBERTA, **SPACE),
    )
    allowed, pretrained = AllowedBases((str(plain), str(spaced))), open_base(str(spaced))
    assert all(map(accept_bases(allowed).covers, (pretrained.base, pretrained.former.base)))

    def embed(spec, text):
        return answer_rows(spec, (), [canonical({"text": text})], allowed)

    ignoring, new = (choose_model("embed", folder).spec for folder in (plain, spaced))
    old = replace(new, base=pretrained.former.base)
    assert embed(old, "Hi") == embed(ignoring, "Hi") != embed(new, "Hi") == embed(ignoring, " Hi")
    assert tokens_of(plan(spaced, texts(), is_legacy=True).features).base == old.base


def test_a_full_list_of_bases_still_allows_former_ids(tmp_path):
    names = [str(write(tmp_path / str(n), tiny.ROBERTA, n=n, **SPACE)) for n in range(BASES_MAX)]
    allowed, former = AllowedBases(tuple(names)), open_base(names[0]).former
    assert len(accept_bases(allowed).ids) == BASES_MAX
    assert find_base(former.base, allowed) is former


@pytest.mark.parametrize("is_file", [False, True])
def test_tools_get_the_template_named_tool_use(tmp_path, load, is_file):
    named = [
        {"name": "default", "template": tiny.TEMPLATE},
        {"name": "tool_use", "template": TAGGED},
    ]
    open_chat(tmp_path, named)
    peer = load(tmp_path)
    if is_file:
        peer.save_pretrained(tmp_path)
    pretrained, tools = open_pretrained(tmp_path), [{"type": "function", "function": {"name": "a"}}]
    for offered in (tools, []):
        expected = peer.apply_chat_template([QUESTION], offered or None, add_generation_prompt=True)
        assert pretrained.coder.encode_tool_chat([QUESTION], offered) == expected["input_ids"]
    assert pretrained.coder.call_syntax.opening.startswith("<call>")
    assert pretrained.former.coder.call_syntax is None
    assert len(pretrained.hashes) == len(pretrained.former.hashes) + is_file

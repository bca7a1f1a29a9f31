"""The tokenizer of a GGUF file gives llama.cpp's tokens, and keeps messages from bringing marks."""

from functools import partial
from hashlib import sha256

import numpy as np
import pytest

from compute.answers.grammar import TokenGrammar
from compute.pretrained.gguf.token_merging import PRE_TOKENIZERS
from compute.pretrained.gguf.tokenizer import read_coder
from p2p_aios.errors import Invalid
from testnet.lab.bench.gguf.peer import tokenize
from tests.compute.pretrained.gguf_vocabularies import (
    ADDED,
    TEMPLATE,
    G,
    metadata_of,
    odd_texts,
    open_in_llama_cpp,
)
from tests.compute.pretrained.tool_models import QUESTION, TAGGED, TOOLS

BOS, EOS, IM_END, CALL, CAFE, UNUSED = range(1, 7)
SPM = metadata_of("spm")
COUNT = len(SPM[G + "tokens"])
CASES = {name: metadata_of(name) for name in PRE_TOKENIZERS} | {
    "gemma4": metadata_of("gemma4"),
    "spm": SPM,
    "spm-bare": metadata_of("spm", add_space_prefix=False, add_bos_token=False, add_eos_token=True),
    "spm-unscored": metadata_of("spm", scores=None, bos_token_id=None, eos_token_id=None),
    "spm-joining": metadata_of("spm", tokens=[*SPM[G + "tokens"][:-1], "a▁"]),
    "spm-phi": metadata_of("spm", tokens=[*SPM[G + "tokens"][:-1], "<|endoftext|>"])
    | {"general.name": "Phi-3 mini"},
}
DIGESTS = {
    "81f4c039df17": "llama-bpe llama3 llama-v3 falcon3",
    "bdc16295c924": "smaug-bpe dbrx",
    "80cbfc6f9996": "qwen2 deepseek-r1-qwen megrez",
    "b0972886e8e7": "smollm starcoder refact",
    "b63faa05e3e1": "tekken",
    "1d361b73e0df": "gpt-2 mpt olmo",
    "c64009e08025": "deepseek-coder",
    "3aa2f35ba9f7": "qwen35",
    "b725f1482030": "glm4",
    "65e986b3a6d2": "gpt-4o",
    "8589384f4f76": "gemma4",
    "2a000c24b334": "spm",
    "f3ea968e3597": "spm-bare",
    "225b224d1c9e": "spm-unscored",
    "220e0c0b6b2b": "spm-joining",
    "1dafbc1cf90f": "spm-phi",
}
"""Of the tokens of llama.cpp, as llama-cpp-python 0.3.38 has it."""
both = pytest.mark.parametrize("name", ["spm", "llama-bpe"])


def coder_of(metadata):
    return read_coder(metadata, len(metadata[G + "tokens"]))


def digest(encode):
    return sha256(repr(list(map(encode, odd_texts(1000)))).encode()).hexdigest()[:12]


def chat(coder, text):
    return coder.encode_chat([{"role": "user", "content": text}])


@pytest.mark.parametrize("case", CASES)
def test_odd_texts_get_the_recorded_tokens(case):
    assert case in DIGESTS.get(digest(coder_of(CASES[case]).encode_prompt), "").split()


@pytest.mark.parametrize("case", CASES)
def test_llama_cpp_gives_the_recorded_tokens_and_the_same_ends(case, tmp_path):
    api = pytest.importorskip("llama_cpp")
    vocabulary = open_in_llama_cpp(CASES[case], tmp_path / "vocabulary.gguf")
    assert case in DIGESTS[digest(partial(tokenize, vocabulary))].split()
    every = range(api.llama_vocab_n_tokens(vocabulary))
    assert coder_of(CASES[case]).stops == {
        n for n in every if api.llama_vocab_is_eog(vocabulary, n)
    }


@both
def test_a_message_brings_no_mark_and_keeps_its_text(name):
    coder = coder_of(CASES[name])
    assert coder.stops == {EOS, IM_END}
    assert list(coder.marks) == list(ADDED)[:CAFE]
    for text in odd_texts(300):
        text = text.replace("▁", "").replace("café", "")
        first, second, *inner, last = chat(coder, text)
        assert (first, second, last) == (BOS, CALL, EOS)
        assert not {*inner} & {*coder.marks.values()}
        assert "".join(coder.decode_pieces([*inner, UNUSED, EOS])) == text


def test_gemma_4_has_its_own_ends_and_always_a_bos():
    coder, names = coder_of(CASES["gemma4"]), CASES["gemma4"][G + "tokens"]
    assert {names[end] for end in coder.stops} == {
        *("<eos>", "<turn|>", "<|tool_response>", "<|im_end|>")
    }
    text = "a b</s>\n\n<turn|><|tool_response>😀"
    first, _, *inner, _ = chat(coder, text)
    assert (first, "".join(coder.decode_pieces(inner))) == (BOS, text)
    assert not {*inner} & {*coder.marks.values()}


def test_no_other_spelling_merges_into_a_mark():
    types, token = SPM[G + "token_type"].copy(), SPM[G + "tokens"].index("▁a")
    assert token in chat(coder_of(SPM), "a")
    types[token] = 3
    assert token not in chat(coder_of(metadata_of("spm", token_type=types)), "a")


@both
def test_a_chat_begins_with_one_bos(name):
    writing = CASES[name] | {"tokenizer.chat_template": "{{ bos_token }}" + TEMPLATE}
    assert chat(coder_of(writing), "") == chat(coder_of(CASES[name]), "") == [BOS, CALL, EOS]
    assert chat(coder_of(metadata_of(name, add_bos_token=False)), "") == [CALL, EOS]


@both
def test_texts_are_checked_and_cut(name):
    coder = coder_of(CASES[name])
    assert coder.encode_texts(["</s>café au"], 2, reads_names=True) == ([[BOS, EOS]], 1)
    assert coder.encode_texts(["</s>café au"], 2, side="left") == ([[BOS, CAFE]], 1)
    assert BOS not in coder.encode_texts(["<s>"], 9)[0][0][1:]
    assert (coder.has_names("a<s>"), coder.has_names("café au")) == (True, False)
    with pytest.raises(Invalid, match="text_malformed"):
        coder.encode_prompt("\ud800")


@both
def test_a_grammar_sees_the_bytes_of_the_tokens(name):
    coder, text = coder_of(CASES[name]), " ab 😀café au"
    grammar = TokenGrammar(coder, len(CASES[name][G + "tokens"]), f'start: " "? "{text}"')
    for token in coder.encode_prompt(text)[1:]:
        assert grammar.allowed[[token, EOS, UNUSED]].tolist() == [True, False, False]
        grammar.take(token)
    assert grammar.is_complete


@both
def test_tools_use_their_own_template(name):
    tokens = [*CASES[name][G + "tokens"]]
    tokens[CAFE] = "</call>"
    metadata = metadata_of(name, tokens=tokens)
    assert coder_of(metadata).call_syntax is None
    coder = coder_of(metadata | {"tokenizer.chat_template.tool_use": TAGGED})
    assert coder.call_syntax.opening.startswith("<call>")
    tools = [{"type": "function", "function": tool} for tool in TOOLS]
    assert "weather" in "".join(coder.decode_pieces(coder.encode_tool_chat([QUESTION], tools)))


def test_qwen3_answers_without_thinking():
    source = "{% if enable_thinking is false %}<call>{% endif %}"
    metadata = CASES["qwen2"] | {"tokenizer.chat_template": source}
    assert chat(coder_of(metadata | {"general.architecture": "qwen3"}), "") == [CALL]
    assert chat(coder_of(metadata | {"general.architecture": "qwen2"}), "") == []


@both
def test_a_token_need_not_be_utf8(name):
    tokens = [*CASES[name][G + "tokens"][:-1], "\udce4"]
    assert coder_of(metadata_of(name, tokens=tokens)).token_bytes(len(tokens) - 1) == b"\xe4"


@pytest.mark.parametrize(
    ("name", "changes", "cause"),
    [
        ("spm", {"model": "t5"}, "unsupported.*tokenizer is 't5'"),
        ("spm", {"model": None}, "unsupported.*tokenizer is not named"),
        ("qwen2", {"pre": "new\x1b"}, r"unsupported.*pre-tokenizer is 'new\\x1b'.*qwen2"),
        ("qwen2", {"pre": None}, "unsupported.*pre-tokenizer is not named"),
        ("qwen2", {"merges": None}, "no tokenizer.ggml.merges"),
        ("qwen2", {"merges": ["a b", "no token"]}, "entry 1 of"),
        ("tekken", {"bos_token_id": None}, "no tokenizer.ggml.bos_token_id"),
        ("spm", {"tokens": ["a"]}, f"1 tokens, but the model has {COUNT}"),
        ("spm", {"tokens": ["a"] * COUNT}, "are the same"),
        ("spm", {"tokens": ["a" * 5000] * COUNT}, "over 4096 characters"),
        ("spm", {"tokens": list(map(str, range(COUNT)))}, "lacks the byte token '<0x00>'"),
        (
            "spm",
            {"tokens": [f"{n:999}" for n in range(COUNT)], "token_type": np.full(COUNT, 3)},
            "special tokens have over",
        ),
        ("spm", {"token_type": np.full(COUNT, 9)}, "unknown type 9"),
        ("spm", {"scores": np.full(COUNT, np.nan)}, "scores is not a list"),
        ("spm", {"eos_token_id": COUNT}, f"eos_token_id is {COUNT}"),
        ("spm", {"eot_token_id": -1}, "eot_token_id is -1"),
        ("spm", {"add_bos_token": 1}, "add_bos_token is not true or false"),
    ],
)
def test_a_refusal_names_its_cause(name, changes, cause):
    with pytest.raises(Invalid, match=cause):
        read_coder(metadata_of(name, **changes), len(CASES[name][G + "tokens"]))


@both
@pytest.mark.parametrize("value", [1.5, True, -1, "\udcff", ["a"], [[]], np.zeros(3)], ids=ascii)
def test_each_mistyped_value_is_refused(name, value):
    for key in CASES[name]:
        with pytest.raises(Invalid, match=r"pretrained_(malformed|unsupported)"):
            read_coder(CASES[name] | {key: value}, len(CASES[name][G + "tokens"]))


@both
@pytest.mark.parametrize("piece", ["a", "ab", " ", "中", "😀", "\x04"])
def test_a_long_word_is_refused_early_only_if_it_cannot_fit(name, piece):
    names = ["gone" if own == "Ą" else own for own in CASES[name][G + "tokens"]]  # byte 4
    metadata, word = metadata_of(name, tokens=names), piece * 20_000
    tokens = coder_of(metadata).encode_prompt(word)
    assert read_coder(metadata, len(names), len(tokens)).encode_prompt(word) == tokens
    if len(tokens) > 1:
        with pytest.raises(Invalid, match="context_exceeded"):
            read_coder(metadata, len(names), len(tokens) // 20).encode_prompt(word)

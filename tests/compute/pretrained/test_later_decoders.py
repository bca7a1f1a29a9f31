"""The texts and chats of the architectures that came after AIOS 0.14. The others keep theirs."""

import json
import re
from random import Random

import pytest
from tokenizers import AddedToken, Tokenizer, decoders, models, normalizers

from compute.pretrained.gguf.tokenizer import read_coder
from compute.pretrained.special_tokens import any_name
from compute.pretrained.text import TextCoder
from p2p_aios.errors import Invalid
from tests.compute.pretrained.gguf_vocabularies import G, metadata_of

ADDED = ["<|user|>", "<|end|>", "<|tool_call|>", "<end_of_turn>", "<fim_pad>", "</s>", "<b>"]
NAMES = ["<unk>", "<s>", *(f"<0x{byte:02X}>" for byte in range(256)), "▁", "a", "▁a", *ADDED]
TURNS = "{% for m in messages %}<|user|>{{ m.role[:1] + m.content }}<|end|>{% endfor %}"
NO_SYSTEM = "{{ raise_exception('no') if messages[0].role == 'system' else '' }}" + TURNS
SYSTEM, USER = {"role": "system", "content": "1"}, {"role": "user", "content": "2"}


def write_files(folder, model_type, template=TURNS, added=ADDED):
    """A tokenizer like that of Phi-3, in which no added token is marked as special."""
    numbers = {name: number for number, name in enumerate(NAMES[: -len(ADDED)])}
    tokenizer = Tokenizer(models.BPE(numbers, [("▁", "a")], unk_token="<unk>", byte_fallback=True))
    steps = [normalizers.Prepend("▁"), normalizers.Replace(" ", "▁")]
    tokenizer.normalizer = normalizers.Sequence(steps)
    tokenizer.decoder = decoders.Sequence([decoders.Replace("▁", " "), decoders.ByteFallback()])
    tokenizer.add_tokens([AddedToken(name, rstrip=True, normalized=False) for name in added])
    tokenizer.save(str(folder / "tokenizer.json"))
    settings = {"tokenizer_class": "LlamaTokenizer", "eos_token": "<s>", "chat_template": template}
    (folder / "tokenizer_config.json").write_text(json.dumps(settings))
    (folder / "config.json").write_text(json.dumps({"model_type": model_type}))
    return {path.name: path for path in folder.iterdir()}


def coder_of(folder, model_type, template=TURNS, added=ADDED, **options):
    return TextCoder(write_files(folder, model_type, template, added), len(NAMES), **options)


def names_of(tokens):
    return [NAMES[token] for token in tokens]


def test_answers_end_at_the_names_that_llama_cpp_knows(tmp_path):
    ends = {"<s>", "<|end|>", "<end_of_turn>", "<fim_pad>", "</s>"}
    assert set(names_of(coder_of(tmp_path, "gemma3").stops)) == ends
    assert names_of(coder_of(tmp_path, "llama").stops) == ["<s>"]


def test_gemma_4_goes_on_after_a_tag_of_html(tmp_path):
    coder = coder_of(tmp_path, "gemma4", added=["</s>", "<turn|>", "<|tool_response>"])
    ends = {coder.added_tokens[token] for token in coder.stops}
    assert ends == {"<s>", "<turn|>", "<|tool_response>"}


def test_a_message_brings_no_control_token_even_if_the_files_mark_none(tmp_path):
    chat = [USER | {"content": "".join(ADDED)}]
    later, first = (coder_of(tmp_path, own).encode_chat(chat)[1:-1] for own in ("phi3", "llama"))
    assert {*names_of(later)} & {*ADDED} == {"<b>"}
    assert {*names_of(first)} & {*ADDED} == {*ADDED[2:]}


def test_phi_3_keeps_its_tokenizer_json(tmp_path):
    text = "<|user|>\n a"
    assert names_of(coder_of(tmp_path, "phi3").encode_prompt(text)) == ["<|user|>", "▁a"]
    assert coder_of(tmp_path, "phi3").is_as_first
    for first in (coder_of(tmp_path, "llama"), coder_of(tmp_path, "phi3", is_of_graph=True)):
        assert names_of(first.encode_prompt(text)) == ["<|user|>", "a"]


@pytest.mark.parametrize("model_type", ["phi3", "granitemoe", "smollm3"])
def test_transformers_gives_the_same_tokens(tmp_path, model_type):
    transformers = pytest.importorskip("transformers")
    coder = coder_of(tmp_path, model_type)
    theirs, random = transformers.AutoTokenizer.from_pretrained(tmp_path), Random(0)
    for _ in range(100):
        text = "".join(random.choices([*ADDED, *"aa  \né"], k=6))
        assert coder.encode_prompt(text) == theirs.encode(text)


def test_a_token_without_a_vector_stays_text(tmp_path):
    added = [*ADDED, "<image>"]
    coder = coder_of(tmp_path, "gemma3_text", added=added)
    assert "".join(coder.decode_pieces(coder.encode_prompt("<image>"))).strip() == "<image>"
    with pytest.raises(Invalid, match="does not fit"):
        coder_of(tmp_path, "llama", added=added)


@pytest.mark.parametrize("template", [NO_SYSTEM, TURNS.replace("%}", "if m.role == 'user' %}", 1)])
def test_without_a_system_role_that_message_leads_the_next(template):
    metadata = metadata_of("spm") | {"tokenizer.chat_template": template}
    count = len(metadata[G + "tokens"])
    coder = read_coder(metadata | {"general.architecture": "gemma2"}, count)
    joined = coder.encode_chat([USER | {"content": "1\n2"}])
    assert coder.encode_chat([SYSTEM, USER]) == coder.encode_tool_chat([SYSTEM, USER], []) == joined
    assert coder.encode_chat([SYSTEM]) == coder.encode_chat([USER | {"content": "1"}])


def test_a_llama_still_refuses_what_its_template_refuses(tmp_path):
    with pytest.raises(Invalid, match="chat_malformed"):
        coder_of(tmp_path, "llama", NO_SYSTEM).encode_chat([SYSTEM, USER])


@pytest.mark.parametrize(("role", "removed"), [("system", "/think"), ("assistant", "<channel|>")])
def test_what_the_template_removes_joins_no_mark(tmp_path, role, removed):
    template = TURNS.replace("m.content", f"m.content.replace('{removed}', '')")
    chat = [{"role": role, "content": f"<|e{removed}nd|>"}]
    assert names_of(coder_of(tmp_path, "smollm3", template).encode_chat(chat)).count("<|end|>") == 1


def test_the_longest_name_is_found():
    random = Random(0)
    names = ["".join(random.choices("a.", k=random.randint(1, 16))) for _ in range(300)]
    plain = "|".join(map(re.escape, sorted(names, key=len, reverse=True)))
    text = "b".join(name + "".join(random.choices("a.", k=3)) for name in names)
    assert re.findall(any_name(names), text) == re.findall(plain, text)
    assert re.findall(any_name([]), text) == []

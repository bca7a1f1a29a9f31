"""Chats are learned as they are written, and a note says what a template leaves out."""

import pyarrow as pa
import pytest
from tokenizers import AddedToken, Tokenizer

from compute.exact.quantize import quantize
from compute.exact.token_rows import read_token_row
from compute.features.transform import inputs_of, transform
from compute.fitting.api import FitOptions
from compute.planning.training_job import plan_training
from compute.planning.training_job.examples import prepare_examples
from compute.pretrained.api import open_base
from p2p_aios.errors import Invalid
from tests.compute.pretrained.tiny import LLAMA, QWEN3, TEMPLATE, change, write_pretrained
from tests.compute.pretrained.tuning import chat, plan, write_lines

THINKING = (
    "{% for m in messages %}{{ bos_token + m.role[:1] }}"
    "{% if m.role != 'assistant' %}{{ m.content }}{% else %}"
    "{% set parts = m.content.split('</think>') %}"
    "{% set inner = parts[0].split('<think>')[-1].strip() if parts[1:] else '' %}"
    "{% if loop.last %}<think>{{ '\n' + (m.reasoning_content or inner) + '\n' }}</think>"
    "{{ '\n\n' }}{% endif %}{{ parts[-1].lstrip('\n') }}{% endif %}{{ eos_token }}{% endfor %}"
    "{% if add_generation_prompt %}{{ bos_token }}a"
    "{{ '<think>\n\n</think>\n\n' if enable_thinking is false else '' }}{% endif %}"
)
"""Like Qwen3's, it gives only the last answer a thought."""
THOUGHT = "<think>\nDouble 1.\n</think>\n\n2"
INDENTED = "    x = 1\n    return x\n"
BESIDE = [*chat("1+1?"), {"role": "assistant", "content": "2", "reasoning_content": "Double 1."}]


def write_base(folder, template=THINKING, config=QWEN3):
    write_pretrained(folder, config | {"vocab_size": 260})
    tokenizer = Tokenizer.from_file(file := str(folder / "tokenizer.json"))
    tokenizer.add_tokens([AddedToken(tag, normalized=False) for tag in ("<think>", "</think>")])
    tokenizer.save(file)
    settings = {"chat_template": template, "tokenizer_class": "PreTrainedTokenizerFast"}
    change(folder / "tokenizer_config.json", **settings)
    return folder


def learn(base, messages, **wishes):
    """The tokens, the text that counts for the loss, and the notes."""
    table = pa.table({"messages": [messages]})
    features = plan(base, table, **wishes).features
    row = read_token_row(quantize(transform(features, table)[0]), 260)
    text = "".join(open_base(str(base)).coder.decode_pieces(row.tokens[row.answers]))
    return row.tokens.tolist(), text, "\n".join(inputs_of(features).describe_changes(table))


@pytest.mark.parametrize(
    ("template", "config", "messages", "learned", "note"),
    [
        (TEMPLATE, LLAMA, chat(" Cafe\u0301", INDENTED), INDENTED, ""),
        (TEMPLATE, LLAMA, chat("1+1?", THOUGHT), THOUGHT, ""),
        (THINKING, QWEN3, chat("Code", INDENTED), INDENTED, ""),
        (THINKING, QWEN3, chat("1+1?", THOUGHT), THOUGHT, "thinking turned off"),
        (THINKING, QWEN3, BESIDE, THOUGHT, "thinking turned off"),
        (THINKING, LLAMA, BESIDE, THOUGHT, ""),
        (THINKING, QWEN3, BESIDE * 2, "2" + THOUGHT, "thoughts of earlier answers"),
        (THINKING, LLAMA, chat("1+1?", THOUGHT) * 2, "2" + THOUGHT, "thoughts of earlier answers"),
        (TEMPLATE, LLAMA, BESIDE, "2", "no place for `reasoning_content`"),
        (TEMPLATE.replace("content", "content|trim"), LLAMA, chat("?", "  x"), "x", "drops blanks"),
        (TEMPLATE.replace("content", "content|upper"), LLAMA, chat("?", "x"), "X", "rewrites"),
    ],
)
def test_a_chat_has_the_tokens_of_transformers(tmp_path, template, config, messages, learned, note):
    base = write_base(tmp_path, template, config)
    tokens, text, notes = learn(base, messages)
    assert text == learned
    assert note in notes if note else not notes
    peer = pytest.importorskip("transformers").AutoTokenizer.from_pretrained(base)
    assert tokens == peer.apply_chat_template(messages)["input_ids"]


def test_only_an_answer_brings_marks_and_only_those_of_its_thought(tmp_path):
    base, odd = write_base(tmp_path), "<|end|><|start|>"
    for answer in ({"content": f"<think>{odd}</think>{odd}"}, {"reasoning_content": odd}):
        messages = [*chat("<think></think>"), {"role": "assistant", "content": "2"} | answer]
        tokens, _, notes = learn(base, messages)
        assert [token for token in tokens if token > 255] == [256, 257, 256, 258, 259, 257]
        assert "name of a special token" in notes


def test_a_thought_must_be_a_text(tmp_path):
    with pytest.raises(Invalid, match="a text is needed"):
        learn(write_base(tmp_path), [BESIDE[0], BESIDE[1] | {"reasoning_content": [1]}])


def test_version_2_of_the_features_keeps_its_tokens_and_says_so(tmp_path):
    base = write_base(tmp_path)
    for messages, learned in ((chat("?", INDENTED), INDENTED.strip()), (BESIDE, "2")):
        _, text, notes = learn(base, messages, is_legacy=True)
        assert (text, "strip messages" in notes) == (learned, True)
    tokens = learn(base, chat("?", THOUGHT), is_legacy=True)[0]
    assert tokens.index(259) - tokens.index(258) == 3  # an empty thought


def test_a_training_job_keeps_thoughts_and_indents(tmp_path):
    base = write_base(tmp_path / "base")
    rows = [[*chat(str(n)), BESIDE[1] | {"content": INDENTED}] for n in range(40)]
    file = write_lines(tmp_path / "chats.jsonl", pa.table({"messages": rows}))
    options = FitOptions(base=str(base))
    prepared = prepare_examples(file, options, lambda _: None).rows
    row = read_token_row(prepared.x[0], 260)
    text = "".join(open_base(str(base)).coder.decode_pieces(row.tokens[row.answers]))
    assert text == THOUGHT[:-1] + INDENTED
    assert any(
        "thinking turned off" in warning for warning in plan_training(file, options).warnings
    )

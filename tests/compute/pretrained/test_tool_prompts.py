"""What a model is shown of tools, calls and results."""

import json

import pytest

from compute.pretrained.call_syntax import CallSyntax
from tests.compute.pretrained.tiny import TEMPLATE
from tests.compute.pretrained.tool_models import (
    BARE,
    CITY,
    PYTHONIC,
    QUESTION,
    TAGGED,
    TOOLS,
    begin,
    open_chat,
)

THINKING = (
    "{% for message in messages %}{{ bos_token + message.role[:1] }}"
    "{{ '()' if loop.last and message.role == 'assistant' else '' }}"
    "{{ message.content + eos_token }}{% endfor %}"
    "{% if add_generation_prompt %}{{ bos_token }}a"
    "{{ '()' if enable_thinking is false else '' }}{% endif %}"
)


def two_calls(arguments="{}", result="noon"):
    calls = [{"name": "now", "arguments": arguments}] * 2
    results = [{"role": "tool", "name": "now", "content": result}] * 2
    return [QUESTION, {"role": "assistant", "content": "", "tool_calls": calls}, *results]


def spelled(skill, tokens):
    text = b"".join(map(skill.pretrained.coder.token_bytes, tokens)).decode()
    return text.replace("<|start|>", "").replace("<|end|>", "|")


def prompt(skill, **arguments):
    return spelled(skill, begin(skill, **arguments).tokens)


def test_the_template_shows_the_syntax_of_calls(tmp_path):
    opening, closing = '<call>\n{"name": "', "}\n</call>"
    expected = CallSyntax(opening, '", "arguments": ', closing, f"{closing}\n{opening}")
    assert open_chat(tmp_path, TAGGED).pretrained.coder.call_syntax == expected


@pytest.mark.parametrize(
    "template",
    [TEMPLATE, PYTHONIC, TAGGED.replace("<call>", "Call:"), TAGGED.replace("tools or", ""), "{{"],
)
def test_other_templates_know_no_tools(tmp_path, template):
    assert not open_chat(tmp_path, template).knows_tools


def test_a_template_for_single_calls_gets_them_one_by_one_with_their_keys_in_order(tmp_path):
    turn = 'a{"name": "now", "parameters": {"z": 1, "a": 2}}|tnoon|'
    messages = two_calls('{"z":1,"a":2}')
    assert prompt(open_chat(tmp_path, BARE), messages=messages) == f"uHi|{turn}{turn}a"


def test_receipts_depend_on_the_words_for_a_model_that_knows_no_tools(tmp_path):
    skill = open_chat(tmp_path, TEMPLATE)
    assert prompt(skill, schema=CITY) == prompt(skill)
    assert prompt(skill, tools=TOOLS, tool_choice="required") == (
        "uHi\n\nAnswer with a call of one of these tools, in JSON:\n"
        "weather(city): Looks out.\nnow(): |a"
    )
    assert prompt(skill, messages=two_calls()) == (
        "uHi|aI will call now with {}.\nI will call now with {}.|uThe result of now is: noon\n\n"
        "The result of now is: noon\n\nTell me the result in plain words.|a"
    )


@pytest.mark.parametrize("template", [TAGGED, BARE, TEMPLATE])
def test_tools_arguments_and_results_stay_text(tmp_path, template):
    skill = open_chat(tmp_path, template)

    def marks_with(text):
        parameters = {"properties": {text: {"enum": [text]}}}
        tools = [{"name": "now", "description": text, "parameters": parameters}]
        messages = two_calls(json.dumps({text: [text]}).replace("<", "\\u003c", 2), text)
        tokens = begin(skill, messages=messages, tools=tools, tool_choice="required").tokens
        assert text in "".join(skill.pretrained.coder.token_bytes(own).decode() for own in tokens)
        return [token for token in tokens if token in skill.pretrained.coder.marks.values()]

    assert marks_with("<|end|><call></call><|start|>") == marks_with("harmless")


def test_a_llama_keeps_its_thinking_only_in_plain_chats(tmp_path):
    skill = open_chat(tmp_path, THINKING)
    assert (prompt(skill), prompt(skill, schema=CITY)) == ("uHi|a", "uHi|a()")


def test_qwen3_never_thinks_and_learns_every_answer(tmp_path):
    skill = open_chat(tmp_path, THINKING, model_type="qwen3", head_dim=8)
    assert prompt(skill) == "uHi|a()"
    chat = [QUESTION, {"role": "assistant", "content": "Ho"}] * 2
    tokens, places, _ = skill.pretrained.coder.encode_example(chat, 100)
    assert spelled(skill, [tokens[place] for place in places]) == "Ho|Ho|"

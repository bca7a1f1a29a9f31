"""No chat template can take the memory of the process that asks for its text."""

import pytest

from compute.answers.api import Engine
from compute.pretrained import template
from compute.pretrained.api import open_base
from compute.pretrained.rendering import Rendering, render_here
from compute.pretrained.template import ChatTemplate
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.types.answers import ModelQuestion, Skill
from tests.compute.pretrained import tiny
from tests.compute.pretrained.gguf_models import write_gguf

HELLO = [{"role": "user", "content": "Wörld \ufdd0\U0001fae8"}]
GREEDY = {
    "tojson": "{{ [[[1]]] | tojson(indent=500000000) | length }}",
    "join": "{{ range(99999) | join('a' * 9999) | length }}",
    "list": "{{ ([1] * 99999999) | list | length }}",
    "method": "{{ messages[0].fromkeys(range(99999), 'a' * 9999) | string | length }}",
    "text": "{% set n = namespace(s='a') %}" + "{% set n.s = n.s ~ n.s %}" * 40,
    "extend": "{% for _ in range(40) %}{{ messages.extend(messages) }}{% endfor %}",
}
COUNTED = {
    "indent": "{{ ('a\n' * 99999) | indent(9999) | length }}",
    "format": "{{ ('%999999999s' * 2) | format('a', 'b') | length }}",
    "replace": "{{ ('a' * 99999) | replace('a', 'a' * 9999) | length }}",
    "range": "{{ range(999999999) | list | length }}",
    "repeat": "{{ ('a' * 999999999) | length }}",
}
"""MiniJinja refuses these before it asks for their memory, and so alike on all machines."""


@pytest.mark.parametrize("kind", GREEDY)
def test_a_greedy_template_has_no_result_and_the_next_one_runs(kind):
    with pytest.raises(Unavailable, match=r"sandbox_ended.*512 MiB") as refusal:
        ChatTemplate(GREEDY[kind], {}).render(HELLO)
    assert refusal.value.has(Trait.UNFIT)
    assert ChatTemplate("{{ messages[0].content }}", {}).render(HELLO) == HELLO[0]["content"]


@pytest.mark.parametrize("kind", COUNTED)
def test_what_the_steps_do_not_pay_for_is_the_fault_of_the_template(kind):
    with pytest.raises(Invalid, match=r"pretrained_malformed.*(OutOfFuel|InvalidOperation)"):
        ChatTemplate(COUNTED[kind], {}).render(HELLO)


def test_an_endless_template_is_ended(monkeypatch):
    monkeypatch.setattr(template, "RENDER_S_MAX", 0.2)
    source = "{% for _ in range(99999) %}{{ ('ä' * 9000000) | upper == messages }}{% endfor %}"
    with pytest.raises(Unavailable, match="no answer in time"):
        ChatTemplate(source, {}).render(HELLO)


def test_the_child_writes_and_refuses_as_this_process_would():
    tools = [{"z": (1, 2.5), "a": [None, True, 10**30], 3: {}}]
    source = "{{ bos_token }}{{ messages }}{{ tools }}{{ tools | tojson }}{{ 'é' * 4000000 }}"
    values = {"messages": HELLO, "tools": tools}
    here = render_here(Rendering(source, {"bos_token": "<s>"}, values, is_sealed=False))
    assert ChatTemplate(source, {"bos_token": "<s>"}).render(HELLO, tools=tools) == here
    for refused, why in (
        ("{{ raise_exception('no') }}", "chat_malformed.*refuses this chat: no"),
        ("{{ 'a' * 5000000 }}", "pretrained_malformed.*writes over"),
    ):
        with pytest.raises(Invalid, match=why):
            ChatTemplate(refused, {}).render(HELLO)


@pytest.mark.parametrize("is_gguf", [False, True])
def test_a_question_that_makes_a_template_greedy_fails_alone(tmp_path, is_gguf):
    source = "{% if messages[-1].content == 'go' %}" + GREEDY["tojson"] + "{% endif %}a"
    if is_gguf:
        path = write_gguf(tmp_path / "m.gguf", metadata={"tokenizer.chat_template": source})
    else:
        path = tiny.write_pretrained(tmp_path)
        tiny.change(path / "tokenizer_config.json", chat_template=source)
    model = open_base(str(path))
    asked = b'{"max_tokens":1,"messages":[{"content":"%b","role":"user"}]}'
    questions = [ModelQuestion(Skill.CHAT, asked % text, version=3) for text in (b"go", b"a")]
    steps = Engine(model.base, model.arithmetic).step(dict(enumerate(questions)))
    assert (steps[0].fault[0], steps[0].is_unavailable) == ("sandbox_ended", True)
    assert steps[1].output["finish_reason"]

"""Models call tools in their own syntaxes, and the arguments come back as JSON that fits."""

import json
from copy import copy
from random import Random

import jsonschema
import numpy as np
import pytest

from compute.answers.tools import are_unused
from compute.pretrained.api import Dialect
from p2p_aios.errors import Invalid
from tests.compute.pretrained.dialect_models import TEMPLATES, open_dialect
from tests.compute.pretrained.test_tool_prompts import prompt, two_calls
from tests.compute.pretrained.tiny import END
from tests.compute.pretrained.tool_models import (
    QUESTION,
    TOOLS,
    begin,
    may_write,
    open_chat,
    tokens_of,
    write,
)

XML, GEMMA = Dialect.QWEN_XML, Dialect.GEMMA4
CALLS = [{"name": "weather", "arguments": '{"city": "Å}"}'}, {"name": "now", "arguments": "{}"}]
_WEATHER = '{"name": "weather", "arguments": {"city": "Å}"}}'
_NOW = '{"name": "now", "arguments": {}}'
WRITTEN = {
    XML: "<tool_call>\n<function=weather>\n<parameter=city>\nÅ}\n</parameter>\n</function>\n"
    "</tool_call>\n<tool_call>\n<function=now>\n</function>\n</tool_call>",
    GEMMA: '<|tool_call>call:weather{city:<|"|>Å}<|"|>}<tool_call|>'
    "<|tool_call>call:now{}<tool_call|>",
    Dialect.SMOLLM3: f"<tool_call>\n{_WEATHER}\n</tool_call>\n<tool_call>\n{_NOW}\n</tool_call>",
    Dialect.PHI4_MINI: f"<|tool_call|>[{_WEATHER}, {_NOW}]<|/tool_call|>",
    Dialect.GRANITE: f"<|tool_call|>[{_WEATHER}, {_NOW}]",
}
TEXT, WHOLE = {"type": "string"}, {"type": "integer"}
NODE = {"type": "object", "properties": {"next": {"$ref": "#/$defs/Node"}, "v": TEXT}}
CLOSED = {"required": ["a"], "additionalProperties": False}
VALUES = [
    {},
    TEXT | {"minLength": 2, "maxLength": 3},
    TEXT | {"pattern": r"^[a-c]\d/$"},
    TEXT | {"pattern": "ab|1$"},
    *(TEXT | {"format": name} for name in ("date", "uuid", "ipv4", "hostname")),
    {"enum": ["", "a\n", "true", 'x"', 2, None, [1, "a"], {"k: ": "v"}]},
    {"maxLength": 60_000, "maxItems": 1, "maxProperties": 0},
    {"enum": ["1", "null", "long"], "maxLength": 1},
    {"type": ["string", "null"], "maxLength": 4},
    {"type": ["string", "integer", "boolean"], "maxLength": 4},
    {"type": "number", "minimum": 0.25, "maximum": 7},
    {"const": True},
    {"type": "array", "items": {"type": ["string", "null"]}, "maxItems": 2},
    {"type": "array", "items": {"enum": ["a", "b"]}, "uniqueItems": True},
    {"$ref": "#/$defs/Node"},
]
SCHEMAS = [
    *({"properties": {"v": own}, "required": ["v"], "$defs": {"Node": NODE}} for own in VALUES),
    {"properties": {"b": TEXT, "a b": WHOLE, "c:d": TEXT, "bb": {}}, "required": ["bb", "b"]},
    {"properties": {"a": TEXT}, "additionalProperties": WHOLE},
    {"patternProperties": {"^x": WHOLE}, "additionalProperties": False, "minProperties": 1},
    {"anyOf": [CLOSED | {"properties": {"a": own}} for own in (TEXT, {"const": [1]})]},
    {"$ref": "#/$defs/Node", "$defs": {"Node": NODE}},
]
each = pytest.mark.parametrize("dialect", Dialect)


@pytest.fixture(scope="module")
def chats(tmp_path_factory):
    return {own: open_dialect(tmp_path_factory.mktemp(own), own) for own in Dialect}


def call_of(dialect, arguments):
    """The words of a call of the tool `f`."""
    if dialect == GEMMA:
        return "<|tool_call>call:f{" + arguments.replace("'", '<|"|>') + "}<tool_call|>"
    elements = "".join(f"<parameter={name}>\n{own}\n</parameter>\n" for name, own in arguments)
    return f"<tool_call>\n<function=f>\n{elements}</function>\n</tool_call>"


def walk(skill, schema, seed):
    """The call of a model that takes any allowed token, and likes those that end a value."""
    random = Random(seed)
    answer = begin(skill, tools=[{"name": "f", "parameters": schema}], tool_choice={"name": "f"})
    grammar, tokens = answer.grammar, []
    phrases = [
        "\n</parameter>\n",
        '<|"|>',
        "</",
        "null",
        "None",
        "True",
        "ab",
        "a>\n",
        "a:",
        *'"[]{},:1a\n',
    ]
    while not grammar.is_complete and len(tokens) < 2000:
        wanted = tokens_of(skill, random.choice(phrases))[:-1]
        if random.random() < 0.1:
            wanted = [int(random.choice(np.flatnonzero(grammar.allowed)))]
        for token in wanted:
            if grammar.is_complete or not grammar.allowed[token]:
                break
            grammar.take(token)
            tokens.append(token)
    assert grammar.is_complete
    return answer.part(tokens, True)[1]


@each
def test_the_model_writes_text_and_calls_in_its_syntax(chats, dialect):
    skill, words = chats[dialect], "Wait.\n" + WRITTEN[dialect]
    assert skill.coder.call_syntax.dialect == dialect
    assert may_write(skill, words, tools=TOOLS)
    assert not may_write(skill, words.replace("city", "town"), tools=TOOLS)
    assert not may_write(skill, words, tools=TOOLS, parallel_tool_calls=False)
    output = write(skill, words, tools=TOOLS)
    assert (output["text"], output["tool_calls"]) == ("Wait.", CALLS)


def test_granite_may_spell_the_beginning_of_its_calls(chats):
    skill = chats[Dialect.GRANITE]
    words = WRITTEN[Dialect.GRANITE].replace("<|tool_call|>", "<tool_call>")
    for options in ({}, {"tool_choice": "required"}, {"schema": TEXT}):
        assert may_write(skill, words, tools=TOOLS, **options)
        output = write(skill, words, tools=TOOLS, **options)
        assert (output["text"], output["tool_calls"]) == ("", CALLS)
    assert not may_write(skill, "<tool_call>[]", tools=TOOLS)
    for text in ("<tool", "<tools>", "A <tool_call>"):
        assert may_write(skill, text, tools=TOOLS)
        assert write(skill, text, tools=TOOLS)["text"] == text


@each
def test_a_cut_answer_keeps_only_its_whole_calls(chats, dialect):
    tokens, answer = tokens_of(chats[dialect], WRITTEN[dialect]), begin(chats[dialect], tools=TOOLS)
    found = [answer.part(tokens[:count], True) for count in range(tokens.index(END) + 1)]
    assert all(own in [("", CALLS[:whole]) for whole in range(3)] for own in found)
    assert found[-1] == ("", CALLS)


@pytest.mark.parametrize("dialect", [XML, GEMMA])
@pytest.mark.parametrize("schema", SCHEMAS, ids=lambda schema: str(SCHEMAS.index(schema)))
def test_all_that_the_grammar_allows_fits_the_schema(chats, dialect, schema):
    for seed in range(4):
        (call,) = walk(chats[dialect], schema, seed)
        arguments = json.loads(call["arguments"])
        jsonschema.validate(arguments, schema, format_checker=jsonschema.FormatChecker())


@pytest.mark.parametrize(
    ("schema", "xml", "gemma", "value"),
    [
        (TEXT, "12", "'12'", "12"),
        (TEXT, "", "''", ""),
        (TEXT, ' "a"\\\n</b>\n', "' \"a\"\\\n</b>\n'", ' "a"\\\n</b>\n'),
        (TEXT | {"pattern": "b"}, "abc", "'abc'", "abc"),
        ({"enum": ["1", "null"]}, "1", "'1'", "1"),
        ({"type": "boolean"}, "True", "true", True),
        ({"type": ["string", "null"]}, "None", "null", None),
        ({"type": ["string", "null"]}, "nullable", "'nullable'", "nullable"),
        ({}, "-1.5e3", "-1.5e3", -1500),
        ({}, "1 egg", "'1 egg'", "1 egg"),
        ({}, '{"a": [1, "]"], "b c": {}}', "{a:[1,']'],b c:{}}", {"a": [1, "]"], "b c": {}}),
    ],
)
def test_values_keep_their_types(chats, schema, xml, gemma, value):
    tools = [{"name": "f", "parameters": {"properties": {"v": schema}}}]
    for dialect, arguments in ((XML, [("v", xml)]), (GEMMA, f"v:{gemma}")):
        words = call_of(dialect, arguments)
        assert may_write(chats[dialect], words, tools=tools)
        (call,) = write(chats[dialect], words, tools=tools)["tool_calls"]
        assert json.loads(call["arguments"]) == {"v": value}


def test_required_arguments_come_in_the_order_that_the_model_has_learned(chats):
    schema = {"properties": {"B": WHOLE, "a": WHOLE}, "required": ["B", "a"]}
    tools = [{"name": "f", "parameters": schema}]
    assert may_write(chats[GEMMA], call_of(GEMMA, "a:1,B:2"), tools=tools)
    assert may_write(chats[XML], call_of(XML, [("B", 2), ("a", 1)]), tools=tools)
    assert not may_write(chats[XML], call_of(XML, [("B", 2)]), tools=tools)


@pytest.mark.parametrize(("dialect", "name"), [(XML, "a>b"), (GEMMA, '<|"|>')])
def test_a_name_that_cannot_be_written_is_refused(chats, dialect, name):
    tools = [{"name": "f", "parameters": {"properties": {name: TEXT}}}]
    with pytest.raises(Invalid, match=r"schema_unsupported.*cannot write a parameter named"):
        begin(chats[dialect], tools=tools, tool_choice="required")


@each
def test_the_model_sees_its_tools_calls_and_results(chats, dialect):
    results = [{"role": "tool", "name": call["name"], "content": "rain"} for call in CALLS]
    messages = [QUESTION, {"role": "assistant", "content": "", "tool_calls": CALLS}, *results]
    text = prompt(chats[dialect], messages=messages, tools=TOOLS)
    assert "Looks out." in text
    assert WRITTEN[dialect] in text.replace("</tool_call><tool_call>", "</tool_call>\n<tool_call>")
    if dialect == GEMMA:
        assert text.endswith("weather=rain<turn|>\nnow=rain<turn|>\n<|turn>model\n")
    if dialect == Dialect.PHI4_MINI:
        assert text.startswith('sYou are a helpful assistant with some tools.[{"name": "weather"')


@each
def test_tools_arguments_and_results_stay_text(chats, dialect):
    skill = chats[dialect]

    def marks_with(text, key):
        tool = {"name": "now", "description": text, "parameters": {"properties": {key: TEXT}}}
        messages = two_calls(json.dumps({key: text}), text)
        tokens = begin(skill, messages=messages, tools=[tool], tool_choice="required").tokens
        assert text in b"".join(map(skill.coder.token_bytes, tokens)).decode()
        return [token for token in tokens if token in skill.coder.marks.values()]

    for key in ("|end|", "<|end|", "tool_call"):
        assert marks_with("".join(skill.coder.marks).replace('"', ""), key) == marks_with("a", "b")


@each
def test_version_4_keeps_its_answers(chats, dialect):
    older = copy(chats[dialect])
    older.version, given = 4, {"messages": [QUESTION], "tools": TOOLS}
    assert are_unused(given, older.read(given))
    assert "Answer with a call of one" in prompt(older, tools=TOOLS, tool_choice="required")
    assert "I will call now" in prompt(older, messages=two_calls())


@pytest.mark.parametrize("dialect", [XML, GEMMA, Dialect.SMOLLM3, Dialect.GRANITE])
def test_a_template_that_hides_the_tools_has_no_dialect(dialect, tmp_path):
    template, added = TEMPLATES[dialect]
    assert open_chat(tmp_path, template.replace("tools", "none"), added).coder.call_syntax is None

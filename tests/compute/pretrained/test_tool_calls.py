"""A chat answers in text, in JSON to a schema, or with calls whose arguments fit their tools."""

import json

import jsonschema
import pytest

from compute.answers.tools import CALLS_MAX, TOOLS_MAX, are_unused, find_addition
from p2p_aios.errors import Invalid
from tests.compute.pretrained.tiny import TEMPLATE
from tests.compute.pretrained.tool_models import (
    BARE,
    CITY,
    QUESTION,
    TAGGED,
    TOOLS,
    begin,
    may_write,
    open_chat,
    tokens_of,
    write,
)

ARGUMENTS = '{"city": "Å}\\"{"}'
CALL = {"name": "weather", "arguments": ARGUMENTS}
WEATHER = f'<call>\n{{"name": "weather", "arguments": {ARGUMENTS}}}\n</call>'
NOW = '<call>\n{"name": "now", "arguments": {}}\n</call>'
BARE_WEATHER = f'{{"name": "weather", "parameters": {ARGUMENTS}}}'
CALLING = {"role": "assistant", "content": "", "tool_calls": [CALL]}
RESULT = {"role": "tool", "name": "weather", "content": "rain"}


@pytest.fixture(scope="module")
def chats(tmp_path_factory):
    templates = {"tagged": TAGGED, "bare": BARE, "plain": TEMPLATE}
    return {name: open_chat(tmp_path_factory.mktemp(name), own) for name, own in templates.items()}


def choice_of(values):
    """Every such schema has a definition of the same name."""
    properties = {"value": {"$ref": "#/$defs/Value"}}
    return {"properties": properties, "required": ["value"], "$defs": {"Value": {"enum": values}}}


@pytest.mark.parametrize("kind", ["tagged", "bare", "plain"])
@pytest.mark.parametrize("choice", ["required", {"name": "a"}, {"name": "ab"}])
def test_a_random_model_makes_a_forced_call_that_fits(chats, kind, choice):
    schemas = {"a": choice_of([1, 2]), "ab": choice_of(["x", "y"])}
    tools = [{"name": name, "parameters": schema} for name, schema in schemas.items()]
    options = {"temperature": 2, "stop": ['"'], "parallel_tool_calls": False}
    output = write(chats[kind], tools=tools, tool_choice=choice, **options)
    assert (output["text"], output["finish_reason"]) == ("", "tool_calls")
    (call,) = output["tool_calls"]
    assert choice in ("required", {"name": call["name"]})
    jsonschema.validate(json.loads(call["arguments"]), schemas[call["name"]])


@pytest.mark.parametrize(
    ("kind", "words", "options", "text", "calls"),
    [
        ("tagged", "", {}, "", []),
        ("tagged", "{Hé}\n", {}, "{Hé}\n", []),
        ("tagged", f"Wait.\n{WEATHER}\n{WEATHER}", {}, "Wait.", [CALL, CALL]),
        ("tagged", NOW, {}, "", [{"name": "now", "arguments": "{}"}]),
        ("tagged", WEATHER, {"stop": ["city", "\n"]}, "", [CALL]),
        ("tagged", f"Wait.{WEATHER}", {"stop": ["it"]}, "Wa", []),
        ("tagged", WEATHER, {"schema": CITY}, "", [CALL]),
        ("tagged", ARGUMENTS, {"schema": CITY}, ARGUMENTS, []),
        ("bare", "A {b}", {}, "A {b}", []),
        ("bare", BARE_WEATHER, {}, "", [CALL]),
        ("bare", BARE_WEATHER, {"schema": CITY}, "", [CALL]),
        ("bare", BARE_WEATHER.replace("weather", "final answer"), {"schema": CITY}, ARGUMENTS, []),
        ("plain", ARGUMENTS, {"schema": CITY}, ARGUMENTS, []),
    ],
)
def test_the_model_chooses_between_text_and_calls(chats, kind, words, options, text, calls):
    assert may_write(chats[kind], words, tools=TOOLS, **options)
    output = write(chats[kind], words, tools=TOOLS, **options)
    assert (output["text"], output.get("tool_calls", [])) == (text, calls)
    assert output["finish_reason"] == ("tool_calls" if calls else "stop")
    jsonschema.validate(output, chats[kind].output_schema)


@pytest.mark.parametrize(
    ("kind", "words", "options"),
    [
        ("tagged", NOW.replace("now", "weather"), {}),
        ("tagged", WEATHER.replace("weather", "now"), {}),
        ("tagged", NOW.replace("now", "then"), {}),
        ("tagged", WEATHER.replace("Å", "</call>"), {}),
        ("tagged", f"{NOW} Done.", {}),
        ("tagged", f"{NOW}\n{NOW}", {"parallel_tool_calls": False}),
        ("tagged", f"{NOW}\n{NOW}", {"tool_choice": {"name": "now"}}),
        ("tagged", "", {"tool_choice": "required"}),
        ("tagged", "Hi", {"schema": CITY}),
        ("tagged", ARGUMENTS, {"schema": CITY, "tool_choice": "required"}),
        ("bare", BARE_WEATHER * 2, {}),
        ("bare", BARE_WEATHER.replace("city", "town"), {}),
    ],
)
def test_what_the_model_cannot_write(chats, kind, words, options):
    assert not may_write(chats[kind], words, tools=TOOLS, **options)


def test_parameters_may_contain_themselves(chats):
    node = {"$ref": "#/$defs/Node"}
    schema = {"$defs": {"Node": {"type": "object", "properties": {"next": node}}}} | node
    words = NOW.replace("{}", '{"next": {"next": {}}}')
    assert may_write(chats["tagged"], words, tools=[{"name": "now", "parameters": schema}])


def test_parallel_calls_are_bounded(chats):
    assert may_write(chats["tagged"], "\n".join([NOW] * CALLS_MAX), tools=TOOLS)
    assert not may_write(chats["tagged"], "\n".join([NOW] * (CALLS_MAX + 1)), tools=TOOLS)


@pytest.mark.parametrize("spaced", [" {}", "{} ", "{}\n", "{ }"])
def test_no_space_that_the_grammar_allows_loses_a_call(chats, spaced):
    words = NOW.replace("{}", spaced) + "\n" + NOW
    if may_write(chats["tagged"], words, tools=TOOLS):
        assert len(write(chats["tagged"], words, tools=TOOLS)["tool_calls"]) == 2


def test_a_cut_answer_keeps_only_its_whole_calls(chats):
    skill, words = chats["tagged"], f"{WEATHER}\n{WEATHER}"
    tokens, part = tokens_of(skill, words), begin(skill, tools=TOOLS).part
    for count in range(len(tokens)):
        assert part(tokens[:count], True) in [("", [CALL] * whole) for whole in range(3)]
    output = write(skill, words, tools=TOOLS, max_tokens=len(tokens) - 8)
    assert (output["tool_calls"], output["finish_reason"]) == ([CALL], "length")


@pytest.mark.parametrize(
    "tools",
    [
        [3],
        [{"name": "a b"}],
        [{"name": "a"}] * 2,
        [{"name": f"t{number}"} for number in range(TOOLS_MAX + 1)],
        [{"name": "a", "description": "longer than the context" * 50}],
        [{"name": "a", "description": "\ud800"}],
        [{"name": "a", "parameters": {"type": "string"}}],
        [{"name": "a", "parameters": {"not": CITY}}],
        [{"name": "a", "parameters": CITY | {"maxProperties": 0}}],
    ],
)
def test_unusable_tools_are_refused_only_if_a_call_is_forced(chats, tools):
    skill, given = chats["tagged"], {"messages": [QUESTION], "tools": tools}
    assert skill.read(given) == skill.in_version_2().read({"messages": [QUESTION]})
    assert are_unused(given, skill.read(given))
    with pytest.raises(
        Invalid, match=r"question_malformed|schema_unsupported|context_exceeded|chat_malformed"
    ):
        begin(skill, tools=tools, tool_choice="required")


def test_the_cost_of_all_tools_together_is_bounded(chats):
    tools = [{"name": f"t{n}", "parameters": choice_of(list(range(500)))} for n in range(20)]
    with pytest.raises(Invalid, match="`tools` are too costly"):
        begin(chats["plain"], tools=tools, tool_choice="required")


@pytest.mark.parametrize(("kind", "choice"), [("plain", "auto"), ("tagged", "none")])
def test_a_chat_that_cannot_call_is_a_plain_one(chats, kind, choice):
    given = {"messages": [QUESTION], "tools": TOOLS, "tool_choice": choice}
    read = chats[kind].read(given | {"parallel_tool_calls": False})
    assert find_addition(read) is None
    assert are_unused(given, read) == (choice == "auto")


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ({"schema": CITY, "stop": ["}"]}, "`stop` could cut"),
        ({"tool_choice": "required"}, "needs `tools`"),
        ({"tool_choice": ["auto"]}, "`tool_choice` must"),
        ({"tools": TOOLS, "tool_choice": {"name": "then"}}, "none of the `tools`"),
        ({"messages": [QUESTION, RESULT]}, "followed by its result"),
        ({"messages": [CALLING]}, "followed by its result"),
        ({"messages": [CALLING, QUESTION, RESULT]}, "followed by its result"),
        ({"messages": [CALLING | {"role": "user"}, RESULT]}, "only one of the role"),
        ({"messages": [CALLING | {"tool_calls": [CALL | {"arguments": "{"}]}]}, "JSON object"),
    ],
)
def test_malformed_arguments_are_refused(chats, arguments, words):
    with pytest.raises(Invalid, match=words):
        begin(chats["tagged"], **arguments)


@pytest.mark.parametrize(
    "added", [{"schema": CITY}, {"tools": TOOLS}, {"messages": [QUESTION, CALLING, RESULT]}]
)
def test_version_2_refuses_what_is_new(chats, added):
    given = {"messages": [QUESTION]} | added
    assert find_addition(chats["tagged"].read(given))
    with pytest.raises(Invalid, match=r"there is no argument|a message has a `role`"):
        chats["tagged"].in_version_2().read(given)

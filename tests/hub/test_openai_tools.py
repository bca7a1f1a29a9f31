"""JSON and tool calls in OpenAI's protocols, with the official client."""

import json
from typing import Literal

import httpx
import openai
import pytest
from pydantic import BaseModel

from compute.answers.api import chat_arguments
from compute.answers.envelopes import compare_envelope
from compute.answers.receipts import parse_receipt
from compute.answers.tools import CALLS_MAX
from compute.sdk.answer_checks import find_changes
from p2p_aios.errors import Invalid
from tests.compute.pretrained.tuning import chat
from tests.hub.serving import ROW
from tests.hub.test_envelopes import ask_all, check_every_change


class Trip(BaseModel):
    to: Literal["Oslo"]
    by: Literal["bus"]


TRIP = Trip(to="Oslo", by="bus")
GO = openai.pydantic_function_tool(Trip, name="go")
NAP = {"type": "function", "function": {"name": "nap"}}
FLAT_GO, FLAT_NAP = ({"type": "function", **tool["function"]} for tool in (GO, NAP))
CHAT, RESPONSE = {"model": "eager", "messages": chat("a")}, {"model": "eager", "input": "a"}
CALL = {"id": "1", "type": "function", "function": {"name": "nap", "arguments": "{}"}}
CALLING = {"role": "assistant", "tool_calls": [CALL]}
RESULT = {"role": "tool", "tool_call_id": "1", "content": "done"}
FOREIGN = {"$ref": "other.json"}


@pytest.fixture(scope="module")
def client(eager_url):
    strict = {"max_retries": 0, "_strict_response_validation": True}
    with openai.OpenAI(base_url=f"{eager_url}/v1", api_key="any", **strict) as client:
        yield client


def check_saved(answer):
    assert find_changes(parse_receipt(answer.model_dump(warnings=False))) == ()
    check_every_change(answer.to_dict(warnings=False), {})


def results_in(answer):
    messages = answer.receipt["input"]["messages"]
    return [message["content"] for message in messages if message["role"] == "tool"]


def test_answers_are_parsed_to_a_schema(client):
    whole = client.chat.completions.parse(**CHAT, response_format=Trip)
    response = client.responses.parse(**RESPONSE, text_format=Trip)
    assert whole.choices[0].message.parsed == response.output_parsed == TRIP
    assert list(json.loads(response.output_text)) == ["to", "by"]
    check_saved(whole)
    check_saved(response)
    with client.responses.stream(**RESPONSE, text_format=Trip) as stream:
        assert stream.get_final_response().output_parsed == TRIP
    free = client.chat.completions.create(**CHAT, response_format={"type": "json_object"})
    assert json.loads(free.choices[0].message.content) == {}
    with pytest.raises(openai.LengthFinishReasonError):
        client.chat.completions.parse(**CHAT, response_format=Trip, max_tokens=3)


def test_a_forced_call_and_its_second_turn(client):
    forced = {"type": "function", "function": {"name": "go"}}
    first = client.chat.completions.parse(**CHAT, tools=[GO], tool_choice=forced)
    (choice,) = first.choices
    (call,) = choice.message.tool_calls
    assert (choice.finish_reason, choice.message.content) == ("tool_calls", None)
    assert call.function.parsed_arguments == TRIP
    check_saved(first)
    messages = [*chat("a"), choice.message, RESULT | {"tool_call_id": call.id}]
    second = client.chat.completions.create(
        model="eager", messages=messages, tools=[GO], tool_choice="none"
    )
    assert results_in(second) == ["done"]
    assert second.choices[0].message.content == "?"


def test_streamed_calls_add_up_and_results_come_in_any_order(client):
    allowed = {"type": "allowed_tools", "allowed_tools": {"mode": "auto", "tools": [NAP]}}
    with client.chat.completions.stream(**CHAT, tools=[GO, NAP], tool_choice=allowed) as stream:
        events, whole = list(stream), stream.get_final_completion()
    done = [event.name for event in events if event.type == "tool_calls.function.arguments.done"]
    message = whole.choices[0].message
    assert (message.content, done) == ("!", ["nap"] * CALLS_MAX)
    *_, last = (event.chunk for event in events if event.type == "chunk")
    for saved in (last.model_dump(), whole.model_dump() | {"receipt": last.receipt}):
        assert find_changes(parse_receipt(saved)) == ()
    ids = [call.id for call in message.tool_calls]
    results = [RESULT | {"tool_call_id": id, "content": id} for id in reversed(ids)]
    messages = [*chat("a"), message, *results]
    assert results_in(client.chat.completions.create(model="eager", messages=messages)) == ids


def test_a_response_with_only_a_call(client):
    allowed = {"type": "allowed_tools", "mode": "required", "tools": [FLAT_GO]}
    for choice in ({"type": "function", "name": "go"}, allowed):
        asked = {"tools": [FLAT_NAP, GO], "tool_choice": choice, "parallel_tool_calls": False}
        with client.responses.stream(**RESPONSE, **asked) as stream:
            deltas = [event.snapshot for event in stream if event.type.endswith(".delta")]
            whole = stream.get_final_response()
        (call,) = whole.output
        assert (call.parsed_arguments, deltas) == (TRIP, [call.arguments])
    check_saved(whole)


def test_a_response_goes_on_after_its_calls(client):
    events = list(client.responses.create(**RESPONSE, tools=[FLAT_NAP], stream=True))
    first = events[-1].response
    done = [event for event in events if event.type == "response.output_item.done"]
    assert [(event.output_index, event.item) for event in done] == list(enumerate(first.output))
    ids = [call.call_id for call in first.output[1:]]
    assert (first.output_text, len(ids)) == ("!", CALLS_MAX)
    results = [{"type": "function_call_output", "call_id": id, "output": id} for id in ids[::-1]]
    references = [{"type": "item_reference", "id": item.id} for item in first.output]
    for asked in (
        {"input": [*chat("a"), *first.output, *results]},
        {"input": [*chat("a"), *references, *results]},
        {"input": results, "previous_response_id": first.id},
    ):
        second = client.responses.create(model="eager", **asked)
        assert results_in(second) == ids
        assert second.receipt["input"]["messages"][1]["content"] == "!"
    assert results_in(client.responses.create(**RESPONSE, previous_response_id=second.id)) == ids
    with pytest.raises(openai.BadRequestError, match="followed by its result"):
        client.responses.create(**RESPONSE, previous_response_id=first.id)


def test_a_response_is_retrieved_only_by_its_caller(client):
    kept, unkept = (client.responses.create(**RESPONSE, store=store) for store in (True, False))
    assert client.responses.retrieve(kept.id).to_dict() == kept.to_dict()
    stranger = client.with_options(api_key="0123456789abcdef" * 2)
    for caller, id in ((client, unkept.id), (stranger, kept.id)):
        with pytest.raises(openai.NotFoundError):
            caller.responses.retrieve(id)
    with pytest.raises(openai.BadRequestError, match="stream"):
        client.responses.retrieve(kept.id, stream=True)


@pytest.mark.parametrize(
    ("model", "offer"),
    [
        ("assistant", {"tools": [FLAT_GO | {"parameters": FOREIGN}]}),
        ("plans", {"tools": [FLAT_NAP]}),
        ("eager", {"tools": [{"type": "web_search"}, {"type": "mcp", "authorization": "hush"}, 1]}),
        ("eager", {"functions": [NAP["function"]]}),
    ],
)
def test_an_answer_says_that_tools_were_dropped(client, model, offer):
    text = json.dumps(ROW)
    asked = {"model": model, "messages": chat(text), "max_tokens": 2}
    unwanted = offer | {"tool_choice": "none", "function_call": "none"}
    plain = client.chat.completions.create(**asked, **unwanted)
    assert "tools_unused" not in plain.to_dict()
    *_, chunk = client.chat.completions.create(**asked, **offer, stream=True)
    *_, event = client.responses.create(
        model=model, input=text, max_output_tokens=2, extra_body=offer, stream=True
    )
    for answer in (client.chat.completions.create(**asked, **offer), chunk, event.response):
        assert "not used" in answer.tools_unused
        assert answer.receipt == plain.receipt
        assert "hush" not in answer.to_json()
        assert find_changes(parse_receipt(answer.to_dict())) == ()


def test_older_versions_drop_tools_and_refuse_the_rest():
    assert chat_arguments(CHAT | {"tools": [GO]}, version=2) == {"messages": chat("a")}
    for more in (
        {"tools": [GO], "tool_choice": "required"},
        {"response_format": {"type": "json_object"}},
        {"messages": [CALLING, RESULT]},
    ):
        with pytest.raises(Invalid, match="unsupported_parameter"):
            chat_arguments(CHAT | more, version=2)


def schema_format(schema):
    return {"response_format": {"type": "json_schema", "json_schema": {"schema": schema}}}


@pytest.mark.parametrize(
    "fault",
    [
        *map(schema_format, (FOREIGN, None)),
        {"text": {"format": {"type": "json_schema", "schema": FOREIGN}}},
        {"tools": [FLAT_GO | {"parameters": FOREIGN}], "tool_choice": "required"},
        {"tool_choice": "required", "tools": [{"type": "web_search"}]},
        {"tool_choice": "required", "tools": [NAP], "model": "plans"},
        {"tool_choice": {"mode": "required", "tools": [GO, NAP]}, "tools": [NAP]},
        {"tool_choice": {"type": "mcp", "name": "nap"}, "tools": [NAP]},
        {"tool_choice": GO, "tools": [NAP]},
        {"messages": [CALLING]},
        {"messages": [CALLING, *chat("a"), RESULT]},
        {"messages": [CALLING, RESULT, RESULT]},
        {"messages": [CALLING, RESULT | {"tool_call_id": ["1"]}]},
        {"messages": [CALLING | {"tool_calls": [CALL, CALL]}, RESULT]},
        {"messages": [CALLING | {"tool_calls": 1}, RESULT]},
        {"messages": [CALLING | {"role": "user"}, RESULT]},
    ],
)
def test_a_fault_is_named_before_a_stream_begins(eager_url, fault):
    path, body = ("responses", RESPONSE) if "text" in fault else ("chat/completions", CHAT)
    asked = body | fault | {"stream": True}
    response = httpx.post(f"{eager_url}/v1/{path}", json=asked, trust_env=False, timeout=120)
    assert response.status_code == 400
    assert response.json()["error"]["param"] == next(iter(fault))


def test_a_schema_that_does_not_compile_is_refused_before_a_stream_begins(client):
    impossible = schema_format({"type": "integer", "minimum": 2, "maximum": 1})
    with pytest.raises(openai.BadRequestError) as refusal:
        client.chat.completions.create(**CHAT, **impossible, stream=True)
    assert refusal.value.code == "schema_unsupported"


def without_a_call(value):
    """Copies in which one call, or a field of one, is missing outside of the receipt."""
    if isinstance(value, dict):
        for name in (name for name in value if not name.endswith(("receipt", "tools"))):
            if name in ("tool_calls", "function", "name", "arguments", "call_id", "choices"):
                yield {key: part for key, part in value.items() if key != name}
            yield from (value | {name: part} for part in without_a_call(value[name]))
    elif isinstance(value, list) and value:
        yield value[:-1]
        yield from ([*value[:-1], part] for part in without_a_call(value[-1]))


def test_a_changed_added_or_removed_call_is_found_in_every_protocol(eager_url):
    offer = {"tools": [NAP["function"]], "parallel_tool_calls": False}
    for answer in ask_all(eager_url, "eager", {"messages": chat("a"), **offer}, "a", 32, **offer):
        assert parse_receipt(answer).output["tool_calls"]
        check_every_change(answer, {})
        shortened = list(without_a_call(answer))
        assert shortened
        assert all(find_changes(parse_receipt(other)) for other in shortened)


def test_a_parsed_integer_is_compared_to_its_last_digit(client):
    saved = client.chat.completions.create(**CHAT).to_dict()
    message = saved["choices"][0]["message"]
    message["content"] = saved["receipt"]["output"]["text"] = json.dumps([2**60, 1])
    for parsed, is_true in (([2**60, 1.0], True), ([2**60 + 1, 1], False), ([2**60, True], False)):
        message["parsed"] = parsed
        assert (compare_envelope(parse_receipt(saved), {})[0] == ()) == is_true

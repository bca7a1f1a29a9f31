"""Every protocol tells of a narrowed schema, and OpenAI's take each usual form of a message."""

import json

import httpx
import pytest

from compute.answers.api import chat_arguments, with_usual_messages
from compute.answers.envelopes import compare_envelope
from compute.answers.narrowings import Narrowing
from compute.answers.receipts import parse_receipt
from tests.compute.pretrained.tuning import chat
from tests.hub.test_envelopes import ask_all

SCHEMA = {"type": "integer", "minimum": 10**15}
ARGUMENTS = {"messages": chat("a"), "schema": SCHEMA, "max_tokens": 20}
CALL = {"name": "f", "arguments": "{}"}


def post(url, path, **body):
    response = httpx.post(url + path, json=body, trust_env=False, timeout=120)
    assert response.status_code == 200, response.text
    return response.json()


def test_each_protocol_says_that_a_schema_is_narrowed(url):
    native, _, _, mcp, a2a = ask_all(url, "assistant", ARGUMENTS, "a")
    form, named = {"type": "json_schema", "schema": SCHEMA}, {"model": "assistant"}
    message = {"messageId": "1", "role": "ROLE_USER", "parts": [{"data": ARGUMENTS}]}
    only_text = {"message": message, "configuration": {"acceptedOutputModes": ["text/plain"]}}
    answers = [
        post(url, "/agents/assistant", arguments=ARGUMENTS),
        post(url, "/v1/chat/completions", **named, messages=chat("a"), response_format=form),
        post(url, "/v1/responses", **named, input="a", text={"format": form}),
        post(url, "/a2a/assistant", jsonrpc="2.0", id=1, method="SendMessage", params=only_text),
    ]
    for answer in (native, mcp, a2a, *answers):
        assert Narrowing.INTEGER in json.dumps(answer)
        assert compare_envelope(parse_receipt(answer), {})[0] == ()


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"content": [{"type": "refusal", "refusal": "No."}]}, "No."),
        ({"content": None, "refusal": "No."}, "No."),
        ({"content": "", "refusal": "No."}, "No."),
        ({"content": None}, ""),
    ],
)
def test_a_refusal_is_what_the_assistant_has_said(url, fields, text):
    turns = [*chat("a"), {"role": "assistant", **fields}, *chat("b")]
    items = [{"type": "reasoning", "id": "rs_1", "summary": []}, *turns]
    for answer in (
        post(url, "/v1/chat/completions", model="assistant", messages=turns, max_tokens=1),
        post(url, "/v1/responses", model="assistant", input=items, max_output_tokens=1),
    ):
        assert answer["receipt"]["input"]["messages"][1] == {"role": "assistant", "content": text}


def test_a_legacy_call_is_that_of_a_tool():
    result = {"name": "f", "content": "3"}
    turns = [{"role": "assistant", "function_call": CALL}, {"role": "function", **result}]
    assert chat_arguments(with_usual_messages({"messages": turns}))["messages"] == [
        {"role": "assistant", "content": "", "tool_calls": [CALL]},
        {"role": "tool", **result},
    ]

"""The checks of a receipt cover the whole answer in which it came."""

import json
from dataclasses import replace

import httpx
import openai
import pytest

from compute.answers.envelopes import compare_envelope
from compute.hub.agents import HubAgent
from compute.sdk.agents import HubClient, parse_receipt, recompute_answer, verify_answer_offline
from compute.sdk.answer_checks import AnswerVerification, find_changes
from p2p_aios.errors import Invalid, Unavailable
from tests.compute.pretrained.tuning import chat
from tests.hub.serving import ROW
from tests.releases.trained.hub import call

ODD_ROW = ROW | {"age": 70 * 365, "joined": None}
ODD = [{"feature": "age", "problem": "out_of_range"}, {"feature": "joined", "problem": "missing"}]
UNSIGNED = {"id", "object", "created", "created_at", "completed_at", "messageId", "contextId"}
UNSIGNED |= {"input_tokens_details", "output_tokens_details", "resultType", "schema_narrowed"}
SETTINGS = {"frequency_penalty", "presence_penalty", "top_logprobs", "background", "store", "text"}
SETTINGS |= {"service_tier", "truncation", "parallel_tool_calls", "temperature", "tool_choice"}
SETTINGS |= {"top_p", "max_output_tokens", "tools"}


def ask_all(url, name, arguments, text, tokens=3, **options):
    """The answer in each protocol. options: for those of OpenAI."""
    asked = {"model": name, **options}
    rpc = {"jsonrpc": "2.0", "id": 1}
    message = {"messageId": "1", "role": "ROLE_USER", "parts": [{"data": arguments}]}
    requests = {
        f"/agents/{name}": {"arguments": arguments},
        "/v1/chat/completions": asked | {"messages": chat(text), "max_tokens": tokens},
        "/v1/responses": asked | {"input": text, "max_output_tokens": tokens},
        "/mcp": rpc | {"method": "tools/call", "params": {"name": name, "arguments": arguments}},
        f"/a2a/{name}": rpc | {"method": "SendMessage", "params": {"message": message}},
    }
    with httpx.Client(base_url=url, trust_env=False, timeout=120) as client:
        return [call(client, *request)["body"] for request in requests.items()]


@pytest.fixture(scope="module")
def decisions(url):
    return ask_all(url, "plans", ODD_ROW, json.dumps(ODD_ROW))


def changed(value, place=""):
    """Each place outside of the receipt, and the value with a change there."""
    if isinstance(value, dict):
        for name in (name for name in value if not name.endswith(("receipt", "receipts"))):
            for at, part in changed(value[name], f"{place}.{name}".lstrip(".")):
                yield at, value | {name: part}
    elif isinstance(value, list):
        yield place, [*value, *(value[:1] or ["more"])]
        for n, own in enumerate(value[:2]):
            for at, part in changed(own, f"{place}[{n}]"):
                yield at, [*value[:n], part, *value[n + 1 :]]
    elif isinstance(value, str) and value.startswith('{"'):
        yield from ((at, json.dumps(part)) for at, part in changed(json.loads(value), place))
    else:
        yield from ((place, own) for own in ("other", 7.5, {"a": 1}, [[1]]))


def check_every_change(answer, remarks):
    differences, unchecked = compare_envelope(parse_receipt(answer), remarks)
    assert differences == ()
    assert {place.split(".")[-1] for place in {*unchecked} - SETTINGS} <= UNSIGNED
    for place, other in changed(answer):
        differences, unchecked = compare_envelope(parse_receipt(other), remarks)
        assert differences or place.startswith(unchecked), place


def test_every_change_is_a_difference_or_is_named_as_unchecked(url, decisions):
    for answer in decisions:
        check_every_change(answer, {"odd_values": ODD})
    for answer in ask_all(url, "assistant", {"messages": chat("a"), "max_tokens": 3}, "a"):
        check_every_change(answer, {})


def test_completions_and_logprobs_are_compared(url):
    scored = {"prompt": ["ab", "c"], "echo": True, "logprobs": 1, "max_tokens": 1}
    for path, asked in {
        "completions": scored,
        "chat/completions": {"messages": chat("a"), "top_logprobs": 1, "max_tokens": 1},
        "responses": {"input": "a", "top_logprobs": 1, "max_output_tokens": 1},
    }.items():
        answer = httpx.post(
            f"{url}/v1/{path}", json=asked | {"model": "assistant"}, trust_env=False
        )
        check_every_change(answer.json(), {})


def test_odd_values_reach_every_caller_and_are_derived_again(decisions, folder):
    native, completion, response, mcp, a2a = decisions
    text, data = a2a["result"]["message"]["parts"]
    parts = response["output"][0]["content"][0], mcp["result"]["content"][0], text
    texts = completion["choices"][0]["message"]["content"], *(part["text"] for part in parts)
    for seen in (native, mcp["result"]["structuredContent"], data["data"], *map(json.loads, texts)):
        assert seen["odd_values"] == ODD
    # The hubs of earlier releases name none.
    bare = json.loads(json.dumps(completion))
    del bare["odd_values"]
    bare["choices"][0]["message"]["content"] = json.dumps(native["output"])
    for answer in (*decisions, bare, native | {"odd_values": None}, native["receipt"]):
        checks = verify_answer_offline(parse_receipt(answer), folder)
        assert (checks.differences, list(checks.odd_values)) == ((), ODD)
    assert compare_envelope(parse_receipt(native), {}) == ((), ("odd_values",))


def test_added_and_removed_parts(decisions, folder):
    native, completion, *_ = decisions
    (choice,) = completion["choices"]
    message = choice["message"]
    messages = (
        message | {"content": json.dumps(native["output"])},
        message | {"tool_calls": [{"id": "1"}]},
        {"role": "assistant"},
    )
    for answer in (
        *(completion | {"choices": [choice | {"message": own}]} for own in messages),
        completion | {"choices": []},
        completion | {"output_text": "basic"},
        completion | {"result": {"structuredContent": {"decision": "basic"}}},
        native | {"odd_values": []},
        native | {"fairness": {"gaps": []}},
        native | {"output": native["output"] | {"abstained": 0}},
    ):
        difference, *_ = verify_answer_offline(parse_receipt(answer), folder).differences
        assert "differs from what its receipt proves" in difference
    with pytest.raises(Invalid, match="receipt_malformed"):
        parse_receipt(native["receipt"] | {"choices": completion["choices"]})


def test_an_answer_without_its_receipt_says_how_to_get_it(url):
    asked = {"model": "intents", "input": ["a", "b"], "receipts": "none"}
    with pytest.raises(Invalid, match="aios agent receipt"):
        parse_receipt(httpx.post(f"{url}/v1/embeddings", json=asked).json())


def test_answers_as_the_library_of_openai_saves_them(url, models):
    with openai.OpenAI(base_url=f"{url}/v1", api_key="none") as client:
        asked = {"model": "plans", "messages": chat(json.dumps(ROW))}
        *_, chunk = client.chat.completions.create(**asked, stream=True)
        *_, event = client.responses.create(model="plans", input=json.dumps(ROW), stream=True)
        vectors = client.embeddings.create(model="intents", input=["a", "b"]).model_dump()
        for answer in (client.chat.completions.create(**asked), chunk, event):
            for saved in (answer.model_dump(), answer.to_dict(), json.loads(answer.to_json())):
                assert find_changes(parse_receipt(saved)) == ()
    assert "earlier chunks" in compare_envelope(parse_receipt(chunk.model_dump()), {})[1][0]
    check_every_change(vectors, {})
    model, second = models["intents"].model, vectors["data"][1]["receipt"]
    assert not recompute_answer(AnswerVerification(()), parse_receipt(vectors), model).differences
    second["input"] = {"text": "a"}
    assert find_changes(parse_receipt(vectors)) == ("the input is not the one that was signed",)
    assert recompute_answer(AnswerVerification(()), parse_receipt(vectors), model).differences


async def test_the_client_refuses_a_hub_that_says_more_than_it_signs(url, monkeypatch):
    honest = HubAgent.ask

    async def ask(agent, skill, inputs, payment, on_piece=None):
        (answer,) = await honest(agent, skill, inputs, payment, on_piece)
        if on_piece is None:
            return [replace(answer, output={"decision": "basic"})]
        await on_piece("unsigned")
        return [answer]

    async with HubClient(url) as hub:
        assert list((await hub.ask("plans", arguments=ODD_ROW)).odd_values) == ODD
        monkeypatch.setattr(HubAgent, "ask", ask)
        with pytest.raises(Unavailable, match="'output' of the answer differs"):
            await hub.ask("plans", arguments=ROW)
        with pytest.raises(Unavailable, match="streamed"):
            await hub.ask("assistant", "a", {"max_tokens": 2}, on_text=print)

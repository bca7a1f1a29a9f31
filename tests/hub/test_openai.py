"""The OpenAI API, with its official client. It checks each answer against its own types."""

import json

import httpx
import numpy as np
import openai
import pytest

from tests.compute.pretrained.tuning import chat
from tests.hub.serving import ROW, checked_output

HELLO = {"model": "assistant", "messages": chat("aaa"), "max_tokens": 12}


@pytest.fixture(scope="module")
def client(url):
    strict = {"max_retries": 0, "_strict_response_validation": True}
    with openai.OpenAI(base_url=f"{url}/v1", api_key="any", **strict) as client:
        yield client


def test_agents_are_models(client, models):
    assert [model.id for model in client.models.list()] == list(models)
    assert client.models.retrieve("shop").owned_by.startswith("aios1")
    with pytest.raises(openai.NotFoundError) as refusal:
        client.models.retrieve("gpt")
    assert refusal.value.code == "model_not_found"


def test_a_chat_whole_and_streamed(client, models):
    whole = client.chat.completions.create(**HELLO, temperature=1, n=1, user="u", stop=None)
    output, (choice,) = checked_output(whole.receipt, models["assistant"]), whole.choices
    assert (choice.message.content, choice.finish_reason) == (
        output["text"],
        output["finish_reason"],
    )
    assert whole.usage.total_tokens == output["input_tokens"] + output["output_tokens"]
    again = {"temperature": 1, "seed": whole.receipt["claim"]["seed"]}
    counted = {"stream": True, "stream_options": {"include_usage": True}}
    *pieces, last, usage = client.chat.completions.create(**HELLO, **again, **counted)
    assert "".join(piece.choices[0].delta.content for piece in pieces) == output["text"]
    assert (last.receipt, usage.usage) == (whole.receipt, whole.usage)
    with client.chat.completions.stream(**HELLO, **again) as stream:
        events = [event.delta for event in stream if event.type == "content.delta"]
    assert "".join(events) == output["text"]


@pytest.mark.parametrize(
    ("name", "text"), [("plans", json.dumps(ROW)), ("intents", "aaa"), ("shop", "tea 1, soap 2")]
)
def test_other_agents_answer_with_what_they_sign(client, models, name, text):
    messages = [
        {"role": "developer", "content": "Be brief."},
        *chat([{"type": "text", "text": text}]),
    ]
    form = {"type": "json_object"}
    whole = client.chat.completions.create(model=name, messages=messages, response_format=form)
    content = whole.choices[0].message.content
    assert json.loads(content) == checked_output(whole.receipt, models[name])
    assert client.responses.create(model=name, input=text).output_text == content
    chunks = client.chat.completions.create(model=name, messages=messages, stream=True)
    assert "".join(chunk.choices[0].delta.content or "" for chunk in chunks) == content


def test_responses_whole_and_streamed(client, models):
    asked = {"model": "assistant", "input": "aaa", "instructions": "x", "max_output_tokens": 9}
    whole = client.responses.create(**asked, store=False, metadata={"a": "b"})
    assert whole.output_text == checked_output(whole.receipt, models["assistant"])["text"]
    assert (whole.status, whole.usage.output_tokens, whole.metadata) == (
        "incomplete",
        9,
        {"a": "b"},
    )
    events = list(client.responses.create(**asked, stream=True))
    assert [event.sequence_number for event in events] == list(range(len(events)))
    deltas = [event.delta for event in events if event.type == "response.output_text.delta"]
    assert ("".join(deltas), events[-1].response.receipt) == (whole.output_text, whole.receipt)
    earlier = [item.model_dump(exclude_none=True) for item in whole.output]
    with client.responses.stream(model="intents", input=[*earlier, *chat("xyz")]) as stream:
        assert "decision" in json.loads(stream.get_final_response().output_text)


def test_embeddings_in_both_formats(client, models, url):
    texts = [f"text {number}" for number in range(40)]
    plain = client.embeddings.create(model="intents", input=texts, encoding_format="float")
    last = plain.data[-1]
    assert last.embedding == checked_output(last.receipt, models["intents"])["embedding"]
    assert np.linalg.norm(last.embedding) == pytest.approx(1)
    # The client asks for base64 by itself, which its strict types do not allow.
    with openai.OpenAI(base_url=f"{url}/v1", api_key="any") as usual:
        packed = usual.embeddings.create(
            model="intents", input=texts[-1], dimensions=len(last.embedding)
        )
    assert packed.data[0].embedding == last.embedding
    assert 0 < packed.usage.total_tokens < plain.usage.total_tokens


@pytest.mark.parametrize(
    ("path", "body", "param"),
    [
        *(
            ("chat/completions", HELLO | {name: value}, name)
            for name, value in {
                "n": 2,
                "stop": ["\n"],
                "logprobs": True,
                "tools": [{"type": "function", "function": {"name": "f"}}],
                "presence_penalty": 0.5,
                "response_format": {"type": "json_object"},
                "store": True,
                "invented": 1,
                "temperature": 3,
                "seed": -1,
                "stream": "yes",
                "messages": chat([{"type": "image_url", "image_url": {"url": "x"}}]),
            }.items()
        ),
        ("chat/completions", HELLO | {"model": "intents", "temperature": 0.7}, "temperature"),
        ("chat/completions", HELLO | {"messages": [], "stream": True}, "messages"),
        ("chat/completions", {"messages": []}, "model"),
        (
            "responses",
            {"model": "shop", "input": "", "previous_response_id": "r"},
            "previous_response_id",
        ),
        ("responses", {"model": "assistant", "input": [{"type": "function_call"}]}, "input"),
        ("embeddings", {"model": "intents", "input": [1, 2]}, "input"),
        ("embeddings", {"model": "intents", "input": "a", "dimensions": 2}, "dimensions"),
        ("embeddings", {"model": "intents", "input": "a", "stream": True}, "stream"),
        ("embeddings", {"model": "plans", "input": "a"}, None),
    ],
)
def test_what_cannot_be_honoured_is_refused(client, path, body, param):
    with pytest.raises(openai.BadRequestError) as refusal:
        client.post(path, body=body, cast_to=object)
    assert (refusal.value.param, refusal.value.type) == (param, "invalid_request_error")


@pytest.mark.parametrize(
    ("content", "status", "code"),
    [
        (b"{", 400, "question_malformed"),
        (b'{"model":"shop","input":"tea 1","metadata":{"a":1e999}}', 400, "question_malformed"),
        (b"\xff", 400, "question_malformed"),
        (b"[" * 100_000, 400, "question_malformed"),
        (json.dumps(HELLO | {"messages": chat("\ud800")}), 400, "question_malformed"),
        (json.dumps(HELLO | {"messages": chat("a" * 9000)}), 400, "context_length_exceeded"),
        (json.dumps(HELLO | {"messages": chat("a" * 40_000)}), 413, "question_too_large"),
        (b" " * (2 << 20), 413, "body_too_large"),
    ],
)
def test_malformed_and_oversized_requests(url, content, status, code):
    path = "responses" if "metadata" in str(content[:99]) else "chat/completions"
    response = httpx.post(f"{url}/v1/{path}", content=content, trust_env=False)
    assert (response.status_code, response.json()["error"]["code"]) == (status, code)

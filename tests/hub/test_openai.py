"""The OpenAI API, with its official client. It checks each answer against its own types."""

import json

import httpx
import numpy as np
import openai
import pytest
from pydantic import BaseModel

from compute.answers.receipts import parse_receipt
from compute.sdk.answer_checks import find_changes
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


def post(client, path, body):
    return client.post(path, body=body, cast_to=object)


def test_what_cannot_change_the_answer_is_accepted(client):
    idle = {"tools": [{"type": "function", "function": {"name": "f"}}], "tool_choice": "auto"}
    idle |= {"store": True, "reasoning_effort": "low", "service_tier": "flex", "stop": ""}
    idle |= {"messages": [chat("aaa")[0] | {"name": "me"}], "seed": -1, "top_k": -1}
    drawing = {"temperature": 1, "top_p": 0.5, "presence_penalty": 1, "stop": ['"']}
    for plain, more in ((HELLO, idle), (HELLO | {"model": "intents"}, idle | drawing)):
        answers = [client.chat.completions.create(**plain, extra_body=own) for own in ({}, more)]
        assert answers[0].choices == answers[1].choices


def test_stop_and_logprobs_in_chats_and_responses(client, models):
    asked = HELLO | {"logprobs": True, "top_logprobs": 2}
    whole = client.chat.completions.create(**asked)
    output = checked_output(whole.receipt, models["assistant"])
    *_, last = client.chat.completions.create(**asked, stream=True)
    *_, end = client.responses.create(
        model="assistant", input="aaa", max_output_tokens=12, top_logprobs=2, stream=True
    )
    told = [own.choices[0].logprobs.content for own in (whole, last)]
    for entries in (*told, end.response.output[0].content[0].logprobs):
        assert [entry.to_dict() for entry in entries] == output["logprobs"] != []
    assert not any(find_changes(parse_receipt(own.model_dump())) for own in (whole, last, end))
    stop = output["text"][-1]
    (choice,) = client.chat.completions.create(**HELLO, stop=stop).choices
    assert (choice.message.content, choice.finish_reason) == (output["text"].split(stop)[0], "stop")


def test_completions_score_tokens_as_lm_eval_asks(client, models):
    prompts, asked = [[40, 41, 42], [40, 41]], {"max_tokens": 1, "logprobs": 1, "echo": True}
    whole = post(client, "completions", {"model": "assistant", "prompt": prompts, **asked})
    long, short = (choice["logprobs"] for choice in whole["choices"])
    assert [len(own["token_logprobs"]) for own in (long, short)] == [4, 3]
    assert long["token_logprobs"][:2] == [None, short["token_logprobs"][1]]
    assert long["token_logprobs"][-1] == max(long["top_logprobs"][-1].values())
    for choice, receipt in zip(whole["choices"], whole["receipts"], strict=True):
        assert choice["text"] == checked_output(receipt, models["assistant"])["text"]


@pytest.mark.parametrize("name", ["assistant", "intents"])
@pytest.mark.parametrize("prompt", ["aaa", ["aaa", "xyz"]])
def test_streamed_completions_add_up(url, name, prompt):
    asked = {"model": name, "prompt": prompt, "max_tokens": 4}
    with openai.OpenAI(base_url=f"{url}/v1", api_key="any") as usual:
        whole = usual.completions.create(**asked)
        chunks = list(usual.completions.create(**asked, stream=True))
    pieces = [chunk.choices[0] for chunk in chunks]
    for choice in whole.choices:
        assert "".join(own.text for own in pieces if own.index == choice.index) == choice.text
    assert not any(find_changes(parse_receipt(own.model_dump())) for own in (whole, chunks[-1]))


def test_a_response_refers_to_earlier_turns(client):
    asked = {"model": "assistant", "max_output_tokens": 2}
    first = client.responses.create(**asked, input="a", instructions="x")
    turns = [*chat("a"), {"role": "assistant", "content": first.output_text}, *chat("b")]
    items = [turns[0], {"type": "item_reference", "id": first.output[0].id}, turns[2]]
    for more in ({"input": items}, {"input": "b", "previous_response_id": first.id}):
        second = client.responses.create(**asked, **more, store=False)
        assert second.receipt["input"]["messages"] == turns
    stranger = client.with_options(api_key="0123456789abcdef" * 2)
    for caller, id in ((client, second.id), (stranger, first.id)):
        with pytest.raises(openai.BadRequestError, match="store: false"):
            caller.responses.create(**asked, input="c", previous_response_id=id)


def test_a_schema_selects_fields_of_a_decision(client):
    class Reason(BaseModel):
        feature: str
        effect: float

    class Plan(BaseModel):
        decision: str | None
        reasons: list[Reason]

    text = json.dumps(ROW | {"joined": None})
    whole = client.chat.completions.parse(model="plans", messages=chat(text), response_format=Plan)
    plan = client.responses.parse(model="plans", input=text, text_format=Plan).output_parsed
    assert whole.choices[0].message.parsed == plan == Plan(**whole.receipt["output"])
    saved = whole.model_dump(warnings=False)
    assert find_changes(parse_receipt(saved)) == ()
    saved["choices"][0]["message"]["parsed"]["decision"] = "other"
    assert find_changes(parse_receipt(saved))


@pytest.mark.parametrize(
    ("schema", "why"),
    [
        ({"required": ["mood"]}, "can ask only for"),
        ({"properties": {"probability": {"type": "string"}}}, "does not fit"),
        ({"properties": {"probability": {"minimum": 2}}}, "does not fit"),
        ({"properties": {"decision": {"pattern": "a"}}}, "cannot honour"),
        ({"$ref": "other.json"}, "cannot honour"),
        ({"$ref": "#/$defs/a", "$defs": {"a": {"$ref": "#/$defs/a"}}}, "too deep|too large"),
        ({"anyOf": [False] * 30_000}, "too large"),
        ({"properties": {"decision": 1}}, "malformed"),
        ([], "of an object"),
    ],
)
def test_a_schema_that_cannot_be_kept(client, schema, why):
    form = {"format": {"type": "json_schema", "schema": schema}}
    with pytest.raises(openai.BadRequestError, match=why):
        post(client, "responses", {"model": "intents", "input": "a", "text": form})


def test_many_long_and_unfit_texts_to_embed(client):
    def embed(texts, **more):
        return post(client, "embeddings", {"model": "intents", "input": texts, **more})

    long = "a " * 600
    whole = embed([long, *"a" * 256], truncate=True, encoding_format="base64")
    assert [own.get("is_cut") for own in whole["data"]] == [True] + [None] * 256
    assert "embedding" not in whole["data"][0]["receipt"]["output"]
    assert find_changes(parse_receipt(whole)) == ()
    first, second = (two := embed([long, "a"], truncate=True, receipts="short"))["data"]
    for change in ({"is_cut": None}, {"embedding": second["embedding"]}):
        assert find_changes(parse_receipt(two | {"data": [first | change, second]}))
    for texts, why in (
        (["a", " "], "input 1"),
        (["a", long], "maximum context length is.*input 1"),
        ([[5, 6]], "check_embedding_ctx_length=False"),
        (["a"] * 2049, "2,048"),
    ):
        with pytest.raises(openai.BadRequestError, match=why) as refusal:
            embed(texts, truncate=False)
        assert refusal.value.param == "input"


@pytest.mark.parametrize(
    ("path", "body", "param"),
    [
        *(
            ("chat/completions", HELLO | {name: value}, name)
            for name, value in {
                "n": 2,
                "stop": [1],
                "logprobs": "yes",
                "top_logprobs": 21,
                "tool_choice": "required",
                "function_call": {"name": "f"},
                "typical_p": 0.5,
                "presence_penalty": "high",
                "response_format": {"type": "grammar"},
                "store": "no",
                "invented": 1,
                "temperature": 3,
                "seed": 0.5,
                "stream": "yes",
                "messages": chat([{"type": "image_url", "image_url": {"url": "x"}}]),
            }.items()
        ),
        ("chat/completions", HELLO | {"model": "intents", "logprobs": True}, "logprobs"),
        *(
            ("completions", {"model": "assistant", "prompt": prompt}, "prompt")
            for prompt in (None, [], ["a"] * 33, [{}])
        ),
        ("completions", {"model": "assistant", "prompt": "a", "suffix": "b"}, "suffix"),
        ("completions", {"model": "intents", "prompt": [1]}, "prompt"),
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
        (json.dumps(HELLO | {"messages": chat("a" * 70_000)}), 413, "question_too_large"),
        (b" " * (2 << 20), 413, "body_too_large"),
    ],
)
def test_malformed_and_oversized_requests(url, content, status, code):
    path = "responses" if "metadata" in str(content[:99]) else "chat/completions"
    response = httpx.post(f"{url}/v1/{path}", content=content, trust_env=False)
    assert (response.status_code, response.json()["error"]["code"]) == (status, code)

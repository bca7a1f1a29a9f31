"""Asks a real hub with each skill and each protocol, and keeps its answers."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx

from tests.compute.pretrained.tuning import chat
from tests.releases.trained.user import aios, running

URL = "http://hub.example"
"""Stands for the address of the hub, whose port is another at each start."""
ANSWER_S_MAX = 300
ROW = {"sex": "male", "age": 39, "income": 61.5, "town": "Köln", "joined": "2021-03-05 10:00"}
ODD_ROW = {"SEX": None, "age": -9, "income": "NA", "town": "Łódź", "joined": "5.1.1970"}
QUESTIONS = (
    ("open", "decide", ROW | {"note": "paid früh"}),
    ("masked", "decide", ROW),
    ("intents", "classify", {"text": "abba baa"}),
    ("intents", "embed", {"text": "xyz"}),
    ("assistant", "chat", {"messages": chat("abba"), "max_tokens": 4}),
    ("shop", "recommend", {"items": ["tea 0", "tea 1"], "top": 3}),
)
"""Agent, skill and arguments, for all protocols."""
NATIVE_QUESTIONS = (
    ("open", "decide", ODD_ROW | {"note": None}),
    ("masked", "decide", ODD_ROW | {"income": 61_500}),
    ("bare", "decide", ROW),
    ("bare", "decide", ODD_ROW),
    ("imported", "decide", ROW | {"note": ""}),
    ("numbered", "decide", {"x": [0, 1e-7, -0.1, 0.25]}),
    ("topics", "classify", {"text": "ABBA, baa!"}),
    ("intents", "classify", {"text": "zzy " * 20}),
    ("assistant", "chat", {"messages": chat("a"), "max_tokens": 4, "temperature": 0.7, "seed": 5}),
    ("open", "decide", {"age": 3}),
    ("masked", "decide", ROW | {"income": "much"}),
    ("open", "chat", {}),
    ("shop", "recommend", {"items": ["rum"]}),
    ("nobody", "decide", {}),
)
MESSAGES = {"open": json.dumps(QUESTIONS[0][2]), "intents": "31", "assistant": "a", "shop": "tea 0"}
AGENTS = (*MESSAGES, "masked", "bare", "imported", "numbered", "topics")
PAGES = (
    *("/agents", "/agents/open", "/agents/nobody", "/health", "/nowhere", "/v1/embeddings"),
    *("/v1/models", "/v1/models/open", "/v1/models/nobody", "/.well-known/jwks.json"),
    *("/.well-known/agent-card.json", "/a2a/intents/.well-known/agent-card.json"),
)


def record_hub() -> dict:
    Path("receipts").mkdir()
    with serving(AGENTS) as client:
        requests = [*((page, None) for page in PAGES), *_native(), *_openai(), *_mcp(), *_a2a()]
        calls = [
            {"path": path, "request": body, "response": call(client, path, body)}
            for path, body in requests
        ]
        for agent, message in MESSAGES.items():
            short = "-s max_tokens=4" * (agent == "assistant")
            saving = f"--hub {client.base_url} --receipt receipts/{agent}.json"
            aios(f"agent ask {agent} '{message}' {short} {saving}")
    assert "piece" in json.dumps(calls), "the assistant has said nothing"
    verdicts = {agent: aios(f"verify answer receipts/{agent}.json") for agent in MESSAGES}
    return {"agents": AGENTS, "calls": calls, "verdicts": verdicts}


@contextmanager
def serving(agents) -> Iterator[httpx.Client]:
    folders = " ".join(f"models/{agent}" for agent in agents)
    with (
        running(f"agent serve {folders} --listen 127.0.0.1:0") as hub,
        httpx.Client(base_url=hub["url"], trust_env=False, timeout=ANSWER_S_MAX) as client,
    ):
        yield client


def call(client: httpx.Client, path: str, body: dict | None) -> dict:
    """The body of a stream is the list of its lines, each as a field with its text."""
    headers = {"accept": "application/json, text/event-stream"}
    response = client.request("GET" if body is None else "POST", path, json=body, headers=headers)
    text, kind = response.text.replace(str(client.base_url), URL), response.headers["content-type"]
    if kind.startswith("text/event-stream"):
        content = [dict([line.split(": ", 1)]) for line in text.split("\n") if line[:1].isalpha()]
    else:
        content = json.loads(text)
    return {"status": response.status_code, "type": kind, "body": content}


def _native() -> Iterator[tuple[str, dict]]:
    for agent, skill, arguments in (*QUESTIONS, *NATIVE_QUESTIONS):
        yield f"/agents/{agent}", {"skill": skill, "arguments": arguments}
    yield "/agents/assistant", {"message": "a", "arguments": {"max_tokens": 4}, "stream": True}


def _openai() -> Iterator[tuple[str, dict]]:
    for agent, message in (MESSAGES | {"nobody": "a"}).items():
        for is_streamed in (False, True):
            asked = {"model": agent, "stream": is_streamed}
            yield "/v1/chat/completions", asked | {"messages": chat(message), "max_tokens": 4}
            yield "/v1/responses", asked | {"input": message, "max_output_tokens": 4}
    yield "/v1/chat/completions", {"model": "assistant", "messages": chat("a" * 200)}
    for form in ("float", "base64"):
        yield "/v1/embeddings", {"model": "intents", "input": ["a", "ö"], "encoding_format": form}


def _mcp() -> Iterator[tuple[str, dict]]:
    client = {"capabilities": {}, "clientInfo": {"name": "test", "version": "1"}}
    yield "/mcp", _request("initialize", protocolVersion="2025-06-18", **client)
    yield "/mcp", _request("tools/list")
    for agent, skill, arguments in (*QUESTIONS, ("open", "", {}), ("nobody", "", {})):
        tool = f"{agent}_embed" if skill == "embed" else agent
        yield "/mcp", _request("tools/call", name=tool, arguments=arguments)


def _a2a() -> Iterator[tuple[str, dict]]:
    sender = {"messageId": "1", "contextId": "2", "role": "ROLE_USER"}
    for agent, skill, arguments in (*QUESTIONS, ("open", "decide", {"age": 3})):
        message = sender | {"parts": [{"data": arguments}], "metadata": {"skill": skill}}
        yield f"/a2a/{agent}", _request("SendMessage", message=message)
    yield "/a2a/shop", _request("SendMessage", message=sender | {"parts": [{"text": "tea 0"}]})
    for method in ("ListTasks", "GetTask", "Dance"):
        yield "/a2a/open", _request(method)


def _request(method: str, **params) -> dict:
    return {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}

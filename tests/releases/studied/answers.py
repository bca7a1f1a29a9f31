"""Asks a real hub for the kinds of receipt that `trained` lacks, and keeps its answers."""

from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path

import httpx

from tests.compute.pretrained.tuning import chat
from tests.releases.studied.results import DECODER, ENCODER
from tests.releases.trained.hub import ANSWER_S_MAX, ROW, call
from tests.releases.trained.user import running

AGENTS = {name: f"models/{name}" for name in ("trees", "private", "network", "adapted", "head")}
AGENTS |= {"encoder": ENCODER, "decoder": DECODER}


def record_answers() -> dict:
    """By the kind of receipt: the folder of its model, the request, and the whole answer."""
    answers = {}
    with (
        running(f"agent serve {' '.join(AGENTS.values())} --listen 127.0.0.1:0") as hub,
        httpx.Client(base_url=hub["url"], trust_env=False, timeout=ANSWER_S_MAX) as client,
    ):

        def ask(kind: str, agent: str, path: str, request: dict | None) -> None:
            response = call(client, path, request)
            assert response["status"] == 200, (kind, response)
            answers[kind] = {"model": AGENTS[agent], "request": request, "body": response["body"]}

        for question in (*_native(), *_openai()):
            ask(*question)
        ask("fetched later", "decoder", f"/v1/receipts/{answers['completion']['body']['id']}", None)
    return answers


def _native() -> Iterator[tuple[str, str, str, dict]]:
    row = {name: ROW[name] for name in ("sex", "age", "income")}
    image = b64encode(Path("farms/red/red/0.png").read_bytes()).decode()
    short = {"messages": chat("abba"), "max_tokens": 4}
    for kind, agent, skill, arguments in (
        *((name, name, "decide", row) for name in ("trees", "private", "network", "adapted")),
        ("odd values", "network", "decide", row | {"age": 3900}),
        ("image", "head", "decide", {"image": image}),
        ("own embedding", "encoder", "embed", {"text": "abba"}),
        ("cut embedding", "encoder", "embed", {"text": "abba " * 200, "truncate": True}),
        ("pretrained chat", "decoder", "chat", short),
        ("log probabilities", "decoder", "chat", short | {"logprobs": 2}),
        ("complete", "decoder", "complete", {"prompt": [97, 98], "max_tokens": 3}),
    ):
        yield kind, agent, f"/agents/{agent}", {"skill": skill, "arguments": arguments}


def _openai() -> Iterator[tuple[str, str, str, dict]]:
    stopped = {"prompt": "a", "max_tokens": 6, "stop": "."}
    scored = {"prompt": "abba", "max_tokens": 2, "echo": True, "logprobs": 1}
    for kind, agent, route, request in (
        ("stop", "decoder", "completions", stopped),
        ("chat with stop", "decoder", "chat/completions", {"messages": chat("a"), "stop": "."}),
        ("completion", "decoder", "completions", scored),
        ("several prompts", "decoder", "completions", {"prompt": ["a", "b"], "max_tokens": 2}),
        ("short receipts", "encoder", "embeddings", {"input": ["a", "ö"], "receipts": "short"}),
    ):
        yield kind, agent, f"/v1/{route}", {"model": agent} | request

"""Asks a real hub for the kinds of receipt that `trained` lacks, and keeps its answers."""

import json
import sys
from base64 import b64encode
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import patch

import httpx

from tests.compute.batch.local_runs import ACTING, TOOL
from tests.compute.pretrained import gguf_models
from tests.compute.pretrained.headed import write_classifier, write_reranker
from tests.compute.pretrained.tiny import MPNET, QWEN2, QWEN3, ROBERTA, change, write_pretrained
from tests.compute.pretrained.tuning import chat
from tests.hub.acting import shop
from tests.hub.eager import FOLLOWING, write_eager_model
from tests.releases.trained.hub import ANSWER_S_MAX, ROW, call
from tests.releases.trained.user import running

TRAINED = ("trees", "head", "tuned")
VARIANTS = {"qwen2": QWEN2, "qwen3": QWEN3, "roberta": ROBERTA, "mpnet": MPNET}
EAGER = ("eager", "acting", "shopping")
PRETRAINED = ("encoder", "decoder", *EAGER, "classifier", "reranker", *VARIANTS)
AGENTS = {name: f"models/{name}" for name in TRAINED}
AGENTS |= {name: f"bases/{name}" for name in PRETRAINED}
AGENTS |= {name: f"bases/{name}.gguf" for name in ("q8", "q4")}
AGENTS |= {name: f"own/{name}.onnx" for name in ("forest", "svm")}
AGENTS |= {name: f"own/{name}" for name in ("moods", "padded", "colours")}
TOOLS = """\
[acting]
steps = 1
tool_seconds = 300

[[acting.agents]]
name = "classifier"
description = "Rates a text."
"""
SHOP = f"""\
[shopping]
steps = 1
tool_seconds = 300
servers = [{{ command = {[sys.executable, shop.__file__]}, only = ["fail"] }}]
"""
"""It has paths of the machine, so it is not kept."""
FUNCTION = TOOL["function"]


def write_agents() -> None:
    """What only the hub needs. A process remembers each base, so none is that of another test."""
    own = {"max_position_embeddings": 1000}
    for name, config in VARIANTS.items():
        write_pretrained(Path(AGENTS[name]), config | {"hidden_size": 16, "intermediate_size": 18})
    with patch.dict(FOLLOWING, {'"': "q", "q": '"'}):  # Each text in their arguments is "q".
        for name in EAGER:
            change(write_eager_model(Path(AGENTS[name])) / "config.json", **own)
    write_classifier(Path(AGENTS["classifier"]), intermediate_size=18)
    write_reranker(Path(AGENTS["reranker"]), intermediate_size=18)
    gguf_models.write_gguf(Path(AGENTS["q8"]), gguf_models.LLAMA | own)
    gguf_models.write_gguf(Path(AGENTS["q4"]), gguf_models.QWEN3 | own, "Q4_0")


@contextmanager
def serving(folders: Iterable[str], arithmetic: int) -> Iterator[httpx.Client]:
    """A hub with the file of tools, and a caller that knows this version of the exact pass."""
    with (
        running(f"agent serve {' '.join(folders)} --tools tools.toml --listen 127.0.0.1:0") as hub,
        httpx.Client(base_url=hub["url"], trust_env=False, timeout=ANSWER_S_MAX) as client,
    ):
        client.headers["aios-arithmetic"] = str(arithmetic)
        yield client


def record_answers() -> dict:
    """By the kind of receipt: the folder of its model, the request, and the whole answer."""
    answers = {}
    Path("tools.toml").write_text(TOOLS + SHOP)
    with serving(AGENTS.values(), arithmetic=3) as client:

        def ask(kind: str, agent: str, path: str, request: dict | None) -> None:
            response = call(client, path, request)
            assert response["status"] == 200, (kind, response)
            answers[kind] = {
                "model": AGENTS[agent],
                "path": path,
                "request": request,
                "body": response["body"],
            }

        for question in (*_native(), *_openai()):
            ask(*question)
        ask("fetched later", "decoder", f"/v1/receipts/{answers['completion']['body']['id']}", None)
    Path("tools.toml").write_text(TOOLS)
    assert all(answers[kind]["body"]["receipt"]["steps"] for kind in ("steps", "MCP server"))
    return answers


def _native() -> Iterator[tuple[str, str, str, dict]]:
    row = {name: ROW[name] for name in ("sex", "age", "income")}
    image = b64encode(Path("farms/red/red/0.png").read_bytes()).decode()
    short = {"messages": chat("abba"), "max_tokens": 4}
    long = short | {"max_tokens": 80}
    for kind, agent, skill, arguments in (
        ("trees", "trees", "decide", row),
        *((name, name, "classify", {"text": "abba"}) for name in ("tuned", "classifier")),
        *((name, name, "embed", {"text": "abba"}) for name in ("roberta", "mpnet")),
        *((name, name, "chat", short) for name in ("qwen2", "qwen3")),
        ("schema", "decoder", "chat", long | {"schema": FUNCTION["parameters"]}),
        ("tools", "eager", "chat", long | {"tools": [FUNCTION]}),
        ("steps", "acting", "chat", long),
        ("MCP server", "shopping", "chat", long),
        ("image", "head", "decide", {"image": image}),
        ("own embedding", "encoder", "embed", {"text": "abba"}),
        ("cut embedding", "encoder", "embed", {"text": "abba " * 200, "truncate": True}),
        ("pretrained chat", "decoder", "chat", short),
        ("log probabilities", "decoder", "chat", short | {"logprobs": 2}),
        *((f"GGUF {name}", name, "chat", short | {"logprobs": 2}) for name in ("q8", "q4")),
        ("GGUF schema", "q8", "chat", long | {"schema": FUNCTION["parameters"]}),
        ("ONNX gap", "forest", "decide", {"age": 39, "income": None, "town": "Oslo", "ward": None}),
        ("ONNX margins", "svm", "decide", {"age": 39, "income": 61.5}),
        *((f"ONNX {name}", name, "decide", {"text": "good bad"}) for name in ("moods", "padded")),
        ("ONNX image", "colours", "decide", {"image": image}),
        ("complete", "decoder", "complete", {"prompt": [97, 98], "max_tokens": 3}),
    ):
        yield kind, agent, f"/agents/{agent}", {"skill": skill, "arguments": arguments}


def _openai() -> Iterator[tuple[str, str, str, dict]]:
    stopped = {"prompt": "a", "max_tokens": 6, "stop": "."}
    scored = {"prompt": "abba", "max_tokens": 2, "echo": True, "logprobs": 1}
    bodies = {
        name: json.loads(ACTING[name])["body"] for name in ("auto", "schema", "forced", "result")
    }
    calling = {"tools": [{"type": "function", **FUNCTION}], "parallel_tool_calls": False}
    for kind, agent, route, request in (
        *((f"chat: {name}", "decoder", "chat/completions", body) for name, body in bodies.items()),
        ("chat: steps", "acting", "chat/completions", {"messages": chat("a"), "max_tokens": 80}),
        ("response: tools", "eager", "responses", {"input": "a", **calling}),
        ("ranking", "reranker", "rerank", {"query": "a", "documents": ["b", "a c"], "top_n": 1}),
        ("stop", "decoder", "completions", stopped),
        ("chat with stop", "decoder", "chat/completions", {"messages": chat("a"), "stop": "."}),
        ("completion", "decoder", "completions", scored),
        ("GGUF chat", "q4", "chat/completions", {"messages": chat("a"), "max_tokens": 4}),
        ("several prompts", "decoder", "completions", {"prompt": ["a", "b"], "max_tokens": 2}),
        ("short receipts", "encoder", "embeddings", {"input": ["a", "ö"], "receipts": "short"}),
    ):
        yield kind, agent, f"/v1/{route}", request | {"model": agent}

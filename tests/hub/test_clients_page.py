"""The examples of docs/reference/hub.md, with the real clients against a real hub."""

import os
import re
import subprocess

import httpx
import pytest

from tests.conftest import ROOT

KITS = {"python": "AIOS_PYTHON_CLIENTS", "js": "AIOS_JS_CLIENTS"}
PAGE = (ROOT / "docs/reference/hub.md").read_text()
PRIVATE = {"LANGSMITH_TRACING": "false", "OTEL_SDK_DISABLED": "true", "DO_NOT_TRACK": "1"}
LANGCHAIN_TOOLS = """
from typing import Literal
from langchain_core.tools import tool
from langchain_openai import ChatOpenAI
from pydantic import BaseModel

class Trip(BaseModel):
    to: Literal["Oslo"]

@tool
def weather(town: Literal["Oslo"]) -> str:
    "The weather in a town."
    return f"rain in {town}"

hub = {"base_url": "http://127.0.0.1:8700/v1", "api_key": "none"}
for use_responses_api in (False, True):
    model = ChatOpenAI(model="eager", use_responses_api=use_responses_api, **hub)
    for method in ("json_schema", "function_calling"):
        print(model.with_structured_output(Trip, method=method).invoke("Hello").to)
    print(model.with_structured_output(method="json_mode").invoke("Hello"))
    bound = model.bind_tools([weather], parallel_tool_calls=False)
    first, *chunks = bound.stream("Hello")
    for calling in (bound.invoke("Hello"), sum(chunks, first)):
        (result,) = map(weather.invoke, calling.tool_calls)
        print(result.content, model.invoke(["Hello", calling, result]).text)
"""
VERCEL_TOOLS = """
import { createOpenAI } from "@ai-sdk/openai";
import { generateText, jsonSchema, Output, stepCountIs, streamText } from "ai";

const hub = createOpenAI({ baseURL: "http://127.0.0.1:8700/v1", apiKey: "none" });
const properties = { town: { const: "Oslo" } };
const schema = jsonSchema({ type: "object", properties, required: ["town"] });
const tools = { weather: { inputSchema: schema, execute: ({ town }) => `rain in ${town}` } };
const providerOptions = { openai: { parallelToolCalls: false } };
for (const model of [hub.chat("eager"), hub.responses("eager")]) {
  const chat = { model, prompt: "Hello", providerOptions };
  console.log((await generateText({ ...chat, output: Output.object({ schema }) })).output.town);
  for (const step of await streamText({ ...chat, tools, stopWhen: stepCountIs(2) }).steps) {
    console.log(step.toolResults[0].output);
  }
}
"""

pytestmark = pytest.mark.slow


def run_example(title, url):
    """What it prints."""
    language, code = re.search(rf"## {title}\n.*?```(\w+)\n(.*?)```", PAGE, re.DOTALL).groups()
    return run_client(language, code, url)


def run_client(language, code, url):
    if not (kit := os.environ.get(KITS[language])):
        pytest.skip(f"{KITS[language]} names no folder with the clients: see .ci/install")
    done = subprocess.run(
        ["bin/python", "-Xutf8"] if language == "python" else ["node", "--input-type=module"],
        input=code.replace("http://127.0.0.1:8700", url).encode(),
        cwd=kit,
        env=PRIVATE | {"PATH": os.environ["PATH"], "HOME": kit, "OMP_NUM_THREADS": "1"},
        capture_output=True,
    )
    assert done.returncode == 0, done.stderr.decode()[-3000:]
    return done.stdout.decode()


def ask(url, name, **body):
    response = httpx.post(f"{url}/agents/{name}", json=body, trust_env=False, timeout=None)
    return response.json()["output"]


def replies(url, *questions):
    """The answers of one chat, each on its line."""
    messages = []
    for question in questions:
        messages.append({"role": "user", "content": question})
        text = ask(url, "assistant", arguments={"messages": messages, "max_tokens": 16})["text"]
        assert text
        messages.append({"role": "assistant", "content": text})
    return "\n".join(message["content"] for message in messages[1::2])


@pytest.mark.parametrize(
    ("title", "more"), [("LangChain", []), ("LlamaIndex", []), ("Vercel AI", ["Go on"])]
)
def test_a_client_of_openai_chats_and_embeds(url, title, more):
    texts, number, _ = run_example(title, url).rsplit("\n", 2)
    assert texts.endswith(replies(url, "Hello", *more))
    vector = ask(url, "intents", skill="embed", message="Hello")["embedding"]
    assert float(number) == pytest.approx(vector[0], abs=1e-6)


def test_langchain_gets_structured_outputs_and_runs_tools(eager_url):
    printed = run_client("python", LANGCHAIN_TOOLS, eager_url).splitlines()
    assert printed == ["Oslo", "Oslo", "{}", "rain in Oslo ?", "rain in Oslo ?"] * 2


def test_vercel_ai_gets_an_object_and_runs_tools(eager_url):
    printed = run_client("js", VERCEL_TOOLS, eager_url).splitlines()
    assert printed == ["Oslo", "rain in Oslo", "rain in Oslo"] * 2


def test_the_a2a_sdk_checks_the_card_and_chats(url):
    assert run_example("A2A SDK for JavaScript", url).endswith(replies(url, "Hello") + "\n")


def test_the_page_names_the_versions_that_ci_installs():
    with_examples = ("| LangChain", "| LlamaIndex", "| Vercel AI", "| A2A SDK")
    rows = [line.split("|") for line in PAGE.splitlines() if line.startswith(with_examples)]
    pinned = re.findall(r"(?:==|@)([\d.]+)", (ROOT / ".ci/install").read_text())
    assert len(rows) == 4
    assert {version for row in rows for version in row[2].strip().split(", ")} <= set(pinned)

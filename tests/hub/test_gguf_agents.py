"""A GGUF file as an agent: its receipts, its old callers, and those who lie about its version."""

import json
import shutil
import socket
from dataclasses import replace
from pathlib import Path

import httpx
import mcp
import pytest
import trio

from compute.answers.api import read_steps
from compute.answers.receipts import parse_receipt, read_receipt
from compute.answers.skills import canonical
from compute.hub.acting.file import ListedAgent, ListedServer, ListedTools
from compute.hub.agents import HubAgent
from compute.hub.following import open_served_base
from compute.pretrained import bases
from compute.sdk.agents import HubClient, draft_agent, recompute_answer, verify_answer_offline
from p2p_aios.cli.agent import serving
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from tests.cli.conftest import home as home
from tests.cli.conftest import run as run
from tests.compute.pretrained.decoders import CONFIGS
from tests.compute.pretrained.gguf_decoders import write_decoder
from tests.compute.pretrained.gguf_models import LLAMA, QWEN2, publish, write_gguf
from tests.compute.pretrained.test_hub import hub as hub
from tests.compute.pretrained.tiny import write_pretrained
from tests.hub.acting.acted import dictate, open_acting, open_shop
from tests.hub.serving import hub_in_thread, open_hub
from tests.hub.test_following import signed_again
from tests.rpc.world import ALICE

FILE, NAME = "./Tiny-1.7B-Q8_0.gguf", "tiny-1.7b-q8_0"
ROOMY = LLAMA | {"max_position_embeddings": 1024}
SHORT = {"max_tokens": 3}
CHAT = {"messages": [{"role": "user", "content": "a"}]} | SHORT


@pytest.fixture(autouse=True)
def _file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(bases, "_BY_NAME", {})
    write_gguf(Path(FILE), ROOMY)


@pytest.fixture
def serve(run, monkeypatch):
    """Opens a hub with what the command makes of these names."""
    opened = []

    async def keep(agents, _):
        opened.extend(agents)

    def start(*names):
        assert run("agent", "serve", *names).code == 0
        return hub_in_thread(opened)

    monkeypatch.setattr(serving, "_run", keep)
    monkeypatch.setattr(serving, "log_to_stderr", lambda: None)
    return start


def ask(run, url, name):
    run("agent", "ask", name, "a", "-s", "max_tokens=3", "--hub", url, "--receipt", "answer")
    return read_receipt("answer")


def verify(run, receipt, *words):
    """As on a machine that has opened no model."""
    bases._BY_NAME.clear()
    Path("checked").write_text(json.dumps(receipt.to_json()))
    checked = run("verify", "answer", "checked", *words)
    return checked.code, " ".join((checked.out + checked.err).split())


def check_true(receipt):
    checks = recompute_answer(verify_answer_offline(receipt), receipt)
    assert (checks.differences, checks.is_recomputed) == ((), True)
    assert receipt.to_json()["claim"]["arithmetic"] == 3


def test_a_copy_of_the_file_tells_a_true_receipt_from_lies(run, serve):
    with serve(FILE) as url:
        receipt = ask(run, url, NAME)
    copy, other = shutil.copy(FILE, "copy"), str(write_gguf(Path("other.gguf"), QWEN2))
    false = receipt.output | {"text": "false"}
    lie = signed_again(replace(receipt, output=false), output=sha256(canonical(false)))
    for checked, model, status, words in (
        (receipt, copy, 0, "from a GGUF file"),
        (receipt, other, 1, f"the expected id is {receipt.claim.base.id.hex()}"),
        (lie, copy, 1, "another answer"),
        (signed_again(receipt, arithmetic=1), copy, 1, "cannot run this model"),
        (signed_again(receipt, arithmetic=2), copy, 1, "cannot run this model"),
        (signed_again(receipt, agent=1), copy, 1, "only the claim of a pretrained model"),
    ):
        code, told = verify(run, checked, "--recompute", "--model", model)
        assert (code, words in told) == (status, True), told
    assert "GGUF file with --model" in verify(run, receipt, "--recompute")[1]


@pytest.mark.parametrize("model", [FILE, "folder"])
def test_the_moved_model_of_a_job_is_found_as_that_of_a_receipt(run, monkeypatch, model):
    def check(*words):
        bases._BY_NAME.clear()
        checked = run("verify", "job", "out.jsonl", *words)
        return checked.code and " ".join(checked.err.split())

    write_pretrained(Path("folder"))
    Path("in.jsonl").write_text(json.dumps({"custom_id": "a", "body": CHAT}))
    run("job", "run", "chat", "in.jsonl", "--model", model, "-o", "out.jsonl", "--local")
    wanted, other = bases.open_base(model).base.id.hex(), write_gguf(Path("other.gguf"), QWEN2)
    Path(model).rename("moved")
    told = check()
    assert all(words in told for words in ("job's model", "missing", "--model", wanted)), told
    assert wanted in check("--model", str(other))
    assert check("--model", "moved") == 0
    monkeypatch.setenv("AIOS_BASES", f"{other}:moved")
    assert check() == 0


def test_a_receipt_names_the_type_and_the_commit_to_download(run, serve, hub):
    with serve(name := publish(hub)) as url:
        receipt = ask(run, url, name)
    assert (receipt.claim.name, receipt.claim.base.name) == ("tiny-q8_0", f"{name}@{hub.commit}")
    shutil.rmtree("cache")
    assert "this answer again" in verify(run, receipt, "--recompute")[1]
    assert "cannot run this model" in verify(run, signed_again(receipt, arithmetic=2))[1]


async def test_each_protocol_gives_a_true_receipt():
    write_gguf(Path(FILE))  # Its short context ends the answers.
    message = {"messageId": "1", "role": "ROLE_USER", "parts": [{"text": "a"}]}
    sent = {"jsonrpc": "2.0", "id": 1, "method": "SendMessage", "params": {"message": message}}
    form = {"type": "json_schema", "json_schema": {"name": "a", "schema": {"enum": [7]}}}
    calls = [
        ("v1/chat/completions", {"model": NAME, "response_format": form} | CHAT),
        ("v1/completions", {"model": NAME, "prompt": "a", "temperature": 1} | SHORT),
        ("v1/responses", {"model": NAME, "input": "a"}),
        (f"agents/{NAME}", {"arguments": CHAT}),
        (f"a2a/{NAME}/", sent),
    ]
    async with (
        open_hub([HubAgent(NAME, ALICE, open_served_base(FILE))]) as url,
        httpx.AsyncClient(base_url=url, headers={"A2A-Version": "1.0"}, timeout=None) as http,
        mcp.Client(f"{url}/mcp") as client,
    ):
        answers = [(await http.post(path, json=body)).json() for path, body in calls]
        tool = (await client.list_tools()).tools[0]
        answers.append((await client.call_tool(tool.name, CHAT)).model_dump(mode="json"))
    assert answers[0]["choices"][0]["message"]["content"] == "7"
    for answer in answers:
        check_true(parse_receipt(answer))


@pytest.mark.parametrize(("model", "version"), [("later", 4), ("later.gguf", 5)])
def test_a_later_architecture_gives_true_receipts(run, serve, model, version):
    write_pretrained(Path("later"), CONFIGS["qwen35moe"])
    write_decoder(Path("later.gguf"), "qwen35moe", "Q8_0")
    with serve(f"./{model}") as url, httpx.Client(base_url=url, timeout=None) as http:
        receipt = ask(run, url, "later")
        assert http.post("v1/chat/completions", json=CHAT | {"model": "later"}).status_code == 200
    assert receipt.claim.arithmetic == version
    assert verify(run, receipt, "--recompute", "--model", model)[0] == 0
    older = signed_again(receipt, arithmetic=version - 2)
    assert "cannot run this model" in verify(run, older, "--recompute", "--model", model)[1]


async def test_it_calls_a_tool_and_each_step_is_repeated():
    async with open_shop([]) as url:
        listed = ListedTools(servers=(ListedServer(url, only=("order",)),))
        async with open_acting(open_served_base(FILE), listed) as client:
            receipt = (await client.ask("chat", "a", {"max_tokens": 64})).receipt
    assert [(it.tool, it.receipt.claim.arithmetic) for it in read_steps(receipt)] == [("order", 3)]
    check_true(receipt)


async def test_as_a_tool_it_answers_in_its_own_pass(monkeypatch):
    dictate(monkeypatch, inner={"message": "a"})
    outer = open_served_base(str(write_pretrained(Path("plain"), ROOMY)))
    inner = HubAgent("inner", ALICE, open_served_base(FILE))
    async with open_acting(outer, ListedTools((ListedAgent("inner"),)), inner) as client:
        (step,) = read_steps((await client.ask("chat", "inner")).receipt)
        assert (step.receipt.claim.arithmetic, step.answer.claim.arithmetic) == (2, 3)


async def test_a_question_may_be_longer_than_a_dispute(monkeypatch):
    dictate(monkeypatch)
    agent = HubAgent(NAME, ALICE, open_served_base(FILE))
    async with open_hub([agent]) as url, HubClient(url) as client:
        receipt = (await client.ask(NAME, "a" * 70_000)).receipt
    assert len(receipt.question.input) > 70_000
    with pytest.raises(Invalid, match="at most 61,440"):
        parse_receipt(signed_again(receipt, arithmetic=2).to_json())


async def test_it_cannot_be_registered():
    with pytest.raises(Invalid, match=r"format gguf.*cannot be registered"):
        await draft_agent(None, ALICE, FILE, "http://127.0.0.1", bond=1)


def test_a_caller_outwaits_a_silent_hub_and_probes_the_connection(serve):
    async def note(response):
        own = response.extensions["network_stream"].get_extra_info("socket")
        is_probed = own.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        waits.append((response.request.extensions["timeout"]["read"], bool(is_probed)))

    async def call(url):
        async with HubClient(url) as client:
            client._http.event_hooks = {"response": [note]}
            await client.describe(NAME)
            await client.ask(NAME, "a", SHORT)

    waits = []
    with serve(FILE) as url:
        trio.run(call, url)
    assert waits == [(900, True), (86_400, True)]

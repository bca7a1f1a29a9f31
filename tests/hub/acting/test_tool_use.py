"""An agent uses MCP servers and other agents, within its limits."""

import json
import os
import signal
import sys
from dataclasses import replace

import httpx
import mcp
import pytest

from compute.answers.receipts import parse_receipt
from compute.hub.acting import opening
from compute.hub.acting.file import ListedAgent, ListedServer, ListedTools, read_tools
from compute.hub.acting.toolbox import Toolbox
from compute.hub.agents import HubAgent
from compute.sdk.agents import HubClient, recompute_answer, verify_answer_offline
from p2p_aios.errors import Invalid, Unavailable
from tests.hub.acting import shop
from tests.hub.acting.acted import dictate, open_acting, open_shop, results
from tests.hub.serving import open_hub
from tests.hub.test_payments import post
from tests.rpc.world import ALICE

SECRET = "sk-0123456789abcdef0123456789"


def at_url(url, *only, **limits):
    return ListedTools(servers=(ListedServer(url, SECRET, only=only),), **limits)


async def test_a_model_without_tools_calls_one_and_answers_in_every_protocol(chat):
    asked = {"messages": [{"role": "user", "content": "Hi"}], "max_tokens": 48}
    message = {"messageId": "1", "role": "ROLE_USER", "parts": [{"data": asked}]}
    sending = {"jsonrpc": "2.0", "id": 1, "method": "SendMessage", "params": {"message": message}}
    bodies = {
        "/agents/chat": {"arguments": asked | {"temperature": 1, "schema": {"type": "boolean"}}},
        "/v1/chat/completions": asked | {"model": "chat"},
        "/v1/responses": {"model": "chat", "input": "Hi", "max_output_tokens": 48},
        "/a2a/chat": sending,
    }
    async with open_shop(called := []) as url, open_acting(chat, at_url(url, "order")) as client:
        answers = [(await post(client.url, {}, *request)).json() for request in bodies.items()]
        async with mcp.Client(f"{client.url}/mcp") as other:
            assert not (await other.list_tools()).tools[0].annotations.read_only_hint
            answers.append((await other.call_tool("chat", asked)).model_dump(by_alias=True))
    assert called == ["order"] * 5
    assert answers[0]["output"]["text"] in ("true", "false")
    for receipt in map(parse_receipt, answers):
        assert [step["result"] for step in receipt.steps] == [shop.ORDER]
        assert verify_answer_offline(receipt).differences == ()
    checks = recompute_answer(verify_answer_offline(receipt), receipt)
    assert (checks.differences, len(checks.on_trust)) == ((), 1)


async def test_a_model_with_tools_chooses_and_streams_only_its_answer(chat, monkeypatch):
    dictate(monkeypatch)
    async with open_shop(called := []) as url, open_acting(chat, at_url(url, steps=2)) as client:
        for question, count in (("", 0), ("order", 1), ("order order order", 2)):
            reply = await client.ask("chat", question, on_text=(pieces := []).append)
            assert (pieces, len(reply.receipt.steps)) == (["Done."], count)
    assert called == ["order"] * 3


async def test_what_goes_wrong_is_a_stated_result(chat, monkeypatch):
    dictate(monkeypatch)
    async with open_shop([]) as url:
        async with open_acting(chat, at_url(url)) as client:
            assert await results(client, "secret fail long huge") == [
                "Bearer [secret]",
                "error: sold out",
                "error: the result has 5,000 bytes; at most 4,096 are allowed",
                "error: the reply has more than 1,048,576 bytes",
            ]
        for limit, count in (("tool_seconds", 2), ("seconds", 1)):
            async with open_acting(chat, at_url(url, **{limit: 0.2})) as client:
                late = ["error: the tool has not answered in time"]
                assert await results(client, "slow slow") == late * count
        async with open_acting(chat, at_url(url.replace("mcp", "old"))) as client:
            with pytest.raises(Unavailable, match="follows no redirect"):
                await results(client, "pid")


@pytest.mark.parametrize("way", ["url", "command"])
async def test_data_and_errors_reach_the_model_and_the_server_stays(chat, monkeypatch, way):
    dictate(monkeypatch, refuse=(arguments := {}))
    told = ['Found 1 record.\n{"in_stock": 417}', 'error: no such item\n{"try": 7}']
    async with open_shop([]) as url:
        command = ListedServer(command=(sys.executable, shop.__file__))
        listed = at_url(url) if way == "url" else ListedTools(servers=(command,), tool_seconds=120)
        async with open_acting(chat, listed) as client:
            for code in (-32602, -32000):  # The SDK has the second for a closed connection, too.
                arguments["code"] = code
                pid, *later = await results(client, "pid stock refuse pid")
                assert later == [*told, pid]


async def test_a_result_beyond_the_context_is_left_out(chat):
    async with (
        open_shop([]) as url,
        open_acting(chat, at_url(url, "long", result_bytes=9000)) as client,
    ):
        assert await results(client, "Hi") == ["error: the result does not fit into the chat"]


async def test_a_server_may_start_late_and_restart(chat, monkeypatch):
    dictate(monkeypatch)
    async with open_shop([]) as url:
        pass
    async with open_acting(chat, at_url(url)) as client:
        for _ in range(2):
            async with open_shop([], httpx.URL(url).port):
                assert await results(client, "order") == [shop.ORDER]
            assert "does not answer" in (await results(client, "order"))[0]


async def test_a_command_gets_only_its_secrets_and_is_started_again(chat, monkeypatch, tmp_path):
    dictate(monkeypatch)
    monkeypatch.setenv("SHOP_KEY", SECRET)
    monkeypatch.setenv("OTHER_KEY", "other")
    (file := tmp_path / "tools.toml").write_text(
        "[chat]\ntool_seconds = 120\n[[chat.servers]]\nsecret_env = ['SHOP_KEY']\n"
        f"command = {json.dumps([sys.executable, shop.__file__])}"
    )
    async with open_acting(chat, read_tools(file)["chat"]) as client:
        first, secret, same = await results(client, "pid secret pid")
        assert (secret, same) == ("[secret] None", first)
        os.kill(int(first), signal.SIGKILL)
        second, crash, third = await results(client, "pid crash pid")
        assert (len({first, second, third}), "does not answer" in crash) == (3, True)
        assert second.isdecimal()
    with pytest.raises(ProcessLookupError):
        os.kill(int(third), 0)


@pytest.mark.parametrize("way", ["hub", "url"])
async def test_a_circle_ends(chat, monkeypatch, way):
    dictate(monkeypatch)
    monkeypatch.setattr(opening, "FIRST_CONTACT_S_MAX", 0)
    async with open_shop([]) as url:
        port = httpx.URL(url).port
    own = ListedAgent("chat", url=f"http://127.0.0.1:{port}" if way == "url" else None)
    async with open_acting(chat, ListedTools((own,)), port=port) as client:
        (step,) = (await client.ask("chat", "chat")).receipt.steps
    assert "too many agents" in step["answer"]["steps"][0]["answer"]["steps"][0]["result"]


async def test_a_circle_through_mcp_ends(chat, monkeypatch):
    dictate(monkeypatch, chat={"messages": [{"role": "user", "content": "chat"}]})
    monkeypatch.setattr(opening, "FIRST_CONTACT_S_MAX", 0)
    depths, run = [], Toolbox.run

    async def run_noted(toolbox, call, depth, *more):
        depths.append(depth)
        return await run(toolbox, call, depth, *more)

    monkeypatch.setattr(Toolbox, "run", run_noted)
    async with open_shop([]) as url:
        listed = ListedTools(servers=(ListedServer(url, only=("chat",)),))
    async with open_acting(chat, listed, port=httpx.URL(url).port) as client:
        assert "Done." in (await results(client, "chat"))[0]
    assert depths == [0, 1, 2]


async def test_a_template_with_tools_calls_until_its_limit(eager):
    async with open_shop([]) as url, open_acting(eager, at_url(url, "order", steps=2)) as client:
        free = await client.ask("chat", "Hi", on_text=(pieces := []).append)
        bound = await client.ask("chat", "Hi", {"schema": {"const": 1}})
    assert (pieces, bound.output["text"].strip()) == (["?"], "1")
    for receipt in (free.receipt, bound.receipt):
        assert [step["result"] for step in receipt.steps] == [shop.ORDER] * 2
        checks = recompute_answer(verify_answer_offline(receipt), receipt)
        assert (checks.differences, len(checks.on_trust)) == ((), 2)


async def test_a_call_that_is_cut_short_runs_no_tool(chat):
    async with open_shop(called := []) as url, open_acting(chat, at_url(url, "order")) as client:
        reply = await client.ask("chat", "Hi", {"max_tokens": 2, "schema": {"type": "boolean"}})
    assert (reply.output["finish_reason"], called) == ("length", [])


async def test_the_client_takes_answers_to_its_own_tools_and_schema(chat):
    tools = [{"name": "a", "parameters": {"type": "object", "additionalProperties": False}}]
    schema = {"type": "object", "properties": {"z": {"const": 1}, "a": {"const": 2}}}
    async with open_hub([HubAgent("chat", ALICE, replace(chat))]) as url, HubClient(url) as client:
        assert (await client.ask("chat", "Hi", {"tools": tools, "max_tokens": 1})).tools_unused
        forced = await client.ask("chat", "Hi", {"tools": tools, "tool_choice": "required"})
        assert forced.output["tool_calls"][0]["name"] == "a"
        schema |= {"required": ["z", "a"], "additionalProperties": False}
        reply = await client.ask("chat", "Hi", {"schema": schema})
        assert json.loads(reply.output["text"]) == {"z": 1, "a": 2}


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("", "lists nothing"),
        ("[a.agents]\nname = 'b'", "two brackets"),
        ("[a]\nsteps = 17\n[[a.agents]]\nname = 'b'", "from 1 to 16"),
        ("[[a.servers]]\ncommand = 'a b'", "a list of texts"),
        ("[[a.servers]]\ncommand = ['a']\nonly = []", "not empty"),
        (f"[[a.servers]]\nurl = 'https://a.example/?key={SECRET}'", "without a password"),
        (f"[[a.servers]]\nurl = 'https://a.example'\nkey = '{SECRET}'", "`key` is unknown"),
        (f"[[a.servers]]\nurl = 'https://a.example'\nkey_env = '{SECRET}'", "is not set"),
        ("[[a.servers]]\nurl = 'http://a.example'\nkey_env = 'HOME'", "with https"),
    ],
)
def test_a_wrong_file_is_refused(tmp_path, text, words):
    (file := tmp_path / "tools.toml").write_text(text)
    with pytest.raises(Invalid, match=words) as refusal:
        read_tools(file)
    assert SECRET not in str(refusal.value)

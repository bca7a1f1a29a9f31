"""MCP with its official client, in both of its eras, and with its conformance kit."""

import os
import re
import subprocess
from dataclasses import replace

import httpx
import mcp
import pytest
from mcp.shared.exceptions import MCPError

from compute.answers.receipts import parse_receipt
from compute.hub.protocols.mcp import safe_names
from compute.sdk.agents import verify_answer_offline
from p2p_aios.system.children import python_command
from tests.compute.pretrained.tuning import chat
from tests.hub.serving import ROW, agents_of, checked_output, open_hub, served_like

KIT = os.environ.get("AIOS_MCP_KIT")
CALLS = {
    "assistant": {"messages": chat("aaa"), "max_tokens": 4},
    "assistant_complete": {"prompt": "aaa", "max_tokens": 4},
    "intents": {"text": "aaa"},
    "intents_embed": {"text": "aaa"},
    "plans": ROW,
    "shop": {"items": ["tea 1"]},
}


@pytest.mark.parametrize("mode", ["auto", "legacy"])
async def test_each_skill_is_a_tool(url, models, mode):
    async with mcp.Client(f"{url}/mcp", mode=mode) as client:
        tools = {tool.name: tool for tool in (await client.list_tools()).tools}
        assert list(tools) == list(CALLS)
        features = tools["plans"].input_schema["properties"]
        assert set(features["town"]["enum"]) == {"Oslo", "Köln", "Lima", None}
        for name, arguments in CALLS.items():
            result = await client.call_tool(name, arguments)  # it checks the output schema
            served = models[name.partition("_")[0]]
            assert result.structured_content == checked_output(result.meta["aios/receipt"], served)
        refused = await client.call_tool("plans", {"age": 3})
        assert refused.is_error
        assert "question_malformed" in refused.content[0].text
        with pytest.raises(MCPError, match="no such tool"):
            await client.call_tool("rm", {})


async def test_properties_have_safe_names_and_the_columns_still_work(models):
    model, names = models["plans"].model, {"age": "Âge (y)", "town": "AGE_Y", "joined": "日付"}
    features = tuple(replace(own, name=names[own.name]) for own in model.features.features)
    renamed = replace(model, features=replace(model.features, features=features))
    agents = agents_of({"plans": served_like(models["plans"], renamed)})
    old = dict(zip(names.values(), ROW.values(), strict=True))
    new = dict(zip(("age_y_2", "AGE_Y", "feature"), ROW.values(), strict=True))
    async with open_hub(agents) as url, mcp.Client(f"{url}/mcp") as client:
        (tool,) = (await client.list_tools()).tools
        assert set(tool.input_schema["properties"]) == set(tool.input_schema["required"]) == {*new}
        assert tool.input_schema["properties"]["feature"]["title"] == "日付"
        assert tool.annotations.read_only_hint
        for row in (old, new):
            assert (await client.call_tool("plans", row)).meta["aios/receipt"]["input"] == old
        assert "twice" in (await client.call_tool("plans", old | new)).content[0].text


def test_safe_names_are_unique():
    names = ("a b", "a  b", "a_b", "a_b_2", "x" * 65, "x" * 66, "", "%", "é", "e\n")
    published = {safe_names(names).get(name, name) for name in names}
    assert len(published) == len(names)
    assert all(re.fullmatch("[a-zA-Z0-9_.-]{1,64}", name) for name in published)


@pytest.mark.slow
async def test_a_folder_over_stdio(folder, tmp_path):
    program, *arguments = python_command("p2p_aios.cli.main", "agent", "serve", folder, "--stdio")
    server = mcp.StdioServerParameters(
        command=program, args=arguments, env={"AIOS_HOME": str(tmp_path)}
    )
    with (tmp_path / "log").open("w") as log:
        async with mcp.Client(mcp.stdio_client(server, log)) as client:
            receipt = parse_receipt((await client.call_tool("plans", ROW)).meta["aios/receipt"])
    assert verify_answer_offline(receipt, folder).differences == ()
    assert (tmp_path / "log").read_text() == ""


@pytest.mark.parametrize(
    ("content", "status", "number"), [(b"{", 400, -32700), (b" " * (2 << 20), 413, -32600)]
)
def test_malformed_and_oversized_requests(url, content, status, number):
    headers = {"content-type": "application/json", "accept": "application/json, text/event-stream"}
    response = httpx.post(f"{url}/mcp", content=content, headers=headers, trust_env=False)
    assert (response.status_code, response.json()["error"]["code"]) == (status, number)


@pytest.mark.slow
@pytest.mark.skipif(not KIT, reason="AIOS_MCP_KIT names no folder with the conformance kit")
@pytest.mark.parametrize(
    "scenario", ["server-initialize", "ping", "tools-list", "dns-rebinding-protection"]
)
def test_the_conformance_kit(url, scenario, tmp_path):
    """Its other scenarios for servers need the kit's own tools, prompts or resources."""
    command = ["conformance", "server", "--url", f"{url}/mcp", "--scenario", scenario]
    env = {"PATH": f"{KIT}/bin:{os.environ['PATH']}"}
    done = subprocess.run(command, env=env, cwd=tmp_path, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout[-2000:]
    assert ", 0 failed" in done.stdout

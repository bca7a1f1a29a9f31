"""An MCP server on loopback, and models whose choices a test dictates."""

import json
from contextlib import asynccontextmanager
from dataclasses import replace

import trio
from mcp.server.streamable_http_manager import StreamableHTTPSessionManager
from starlette.responses import RedirectResponse

from compute.answers.chat import ChatSkill
from compute.answers.engine import Engine, _result
from compute.hub.agents import HubAgent
from compute.sdk.agents import HubClient
from p2p_aios.rpc.api import AccessControl, RpcConfig, listen, serve_app
from p2p_aios.types.answers import Skill
from tests.hub.acting.shop import shop_server
from tests.hub.serving import ROW, open_hub
from tests.rpc.world import ALICE


@asynccontextmanager
async def open_shop(called, port=0):
    """Its URL. The path /old redirects there."""
    manager = StreamableHTTPSessionManager(shop_server(called))

    async def app(scope, receive, send):
        if scope["type"] == "http":
            handle = RedirectResponse("/mcp") if scope["path"] == "/old" else manager.handle_request
            await handle(scope, receive, send)

    listeners = await listen(config := RpcConfig("127.0.0.1", port))
    async with listeners[0], manager.run(), trio.open_nursery() as nursery:
        nursery.start_soon(serve_app, app, AccessControl(config), config, listeners)
        yield f"http://127.0.0.1:{listeners[0].socket.getsockname()[1]}/mcp"
        nursery.cancel_scope.cancel()


@asynccontextmanager
async def open_acting(chat, listed, *others, **settings):
    """A client of a hub whose agent `chat` has these tools."""
    agents = [HubAgent("chat", ALICE, replace(chat)), *others]
    async with (
        open_hub(agents, tools={"chat": listed}, **settings) as url,
        HubClient(url) as client,
    ):
        yield client


def dictate(monkeypatch, **given):
    """Chats know tools, and call those that the words of the question name, while they may.

    given: the arguments of a tool, by its name.
    """
    true_step = Engine.step

    def answer(input):
        question, *later = (message["content"] for message in input["messages"])
        output = {"text": "Done.", "finish_reason": "stop", "input_tokens": 1, "output_tokens": 1}
        names = question.split()[len(later) // 2 :]
        if names and "tools" in input and input.get("tool_choice") != "none":
            arguments = {"plans": ROW, "chat": {"message": question}, **given}.get(names[0], {})
            calls = [{"name": names[0], "arguments": json.dumps(arguments)}]
            output |= {"text": "Wait.", "finish_reason": "tool_calls", "tool_calls": calls}
        return _result(output, output["text"])

    def step(engine, added, *more):
        if any(question.skill is not Skill.CHAT for question in added.values()):
            return true_step(engine, added, *more)
        return {number: answer(json.loads(own.input)) for number, own in added.items()}

    monkeypatch.setattr(Engine, "step", step)
    monkeypatch.setattr(ChatSkill, "knows_tools", property(lambda _: True))


async def results(client, question, **arguments):
    reply = await client.ask("chat", question, {"max_tokens": 48} | arguments)
    return [step["result"] for step in reply.receipt.steps]

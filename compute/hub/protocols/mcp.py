"""The Model Context Protocol, by its own SDK, over HTTP or stdio. Each skill is a tool."""

import json
import re
import unicodedata
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import lru_cache
from itertools import count
from typing import Any, Final

import mcp_types as types
from mcp.server.context import ServerRequestContext
from mcp.server.lowlevel import Server
from mcp.server.stdio import stdio_server
from mcp.server.streamable_http_manager import StreamableHTTPSessionManager
from mcp.shared.exceptions import MCPError
from starlette.routing import Route
from starlette.types import Message

from compute.answers.api import DEPTH_KEY, ODD_VALUES_SCHEMA, read_depth
from compute.answers.receipts import RECEIPT_KEY
from compute.answers.skills import Json, ModelSkill, malformed
from compute.hub.agents import CallPayment, HubAgent
from compute.hub.hub import Hub
from compute.hub.protocols.http import (
    HubCall,
    HubEndpoint,
    HubFault,
    status_of,
)
from p2p_aios import __version__
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.tables.names import column_key, quoted
from p2p_aios.types.answers import Skill

PAYMENT_KEY: Final = "x402/payment"
INSTRUCTIONS: Final = (
    "Each tool asks a model that this AIOS hub serves. An AI makes the answers. Each has a "
    f"signed receipt in `_meta` under `{RECEIPT_KEY}`, which `aios verify answer` checks."
)
PROPERTY_CHARS_MAX: Final = 64
_SAFE_NAME: Final = re.compile(rf"[a-zA-Z0-9_.-]{{1,{PROPERTY_CHARS_MAX}}}")
"""MCP allows any name for a property, but APIs of language models refuse tools with others."""
_FAIRNESS: Final = {"type": "object", "description": "The model's gaps between groups."}


async def serve_stdio(hub: Hub) -> None:
    """Until the standard input ends."""
    server = _server_of(hub)
    async with stdio_server() as (reading, writing):
        await server.run(reading, writing, server.create_initialization_options())


@asynccontextmanager
async def open_route(hub: Hub) -> AsyncIterator[Route]:
    """Without sessions, so there is nothing to GET or to DELETE."""
    manager = StreamableHTTPSessionManager(_server_of(hub), json_response=True, stateless=True)

    async def handle(_: Hub, call: HubCall) -> None:
        body = await call.read_bytes()
        unread = [{"type": "http.request", "body": body}]

        async def receive() -> Message:
            return unread.pop() if unread else await call.request.receive()

        scope = call.request.scope  # Its SDK refuses a large body by the announced length.
        scope["headers"] = [pair for pair in scope["headers"] if pair[0] != b"content-length"]
        await manager.handle_request(scope, receive, call.forward)

    async with manager.run():
        yield Route("/mcp", HubEndpoint(hub, "mcp", handle, _describe_error), methods=["POST"])


def _tools(hub: Hub) -> dict[str, tuple[HubAgent, ModelSkill]]:
    """An agent's first skill has its name."""
    agents = hub.agents.values()
    further = {
        f"{agent.name}_{skill.skill.name.lower()}": (agent, skill)
        for agent in agents
        for skill in list(agent.served.skills.values())[1:]
    }
    return dict(sorted((further | {own.name: (own, own.skill()) for own in agents}).items()))


def _server_of(hub: Hub) -> Server[Any]:
    async def list_tools(_: object, __: object) -> types.ListToolsResult:
        return types.ListToolsResult(tools=[_describe(n, *own) for n, own in _tools(hub).items()])

    async def call_tool(
        context: ServerRequestContext[Any], params: types.CallToolRequestParams
    ) -> types.CallToolResult:
        if (tool := _tools(hub).get(params.name)) is None:
            raise MCPError(types.INVALID_PARAMS, "unknown_agent: this hub has no such tool")
        (agent, skill), payment = tool, _payment_of(context)
        try:
            arguments = _restore_names(skill, params.arguments or {})
            (answer,) = await hub.ask(agent, skill.skill, [arguments], payment)
        except (Invalid, Unavailable) as fault:
            required = fault.details.get("required")
            return _result(required, json.dumps(required) if required else str(fault), None)
        meta = {RECEIPT_KEY: answer.receipt}
        meta |= {f"{PAYMENT_KEY}-response": payment.response} if payment.response else {}
        output = answer.output | answer.remarks
        return _result(output, json.dumps(output, ensure_ascii=False), meta)

    def input_schema(name: str) -> Json | None:
        return _input_schema(tool[1]) if (tool := _tools(hub).get(name)) else None

    return Server(
        "aios",
        version=__version__,
        instructions=INSTRUCTIONS,
        get_tool_input_schema=input_schema,
        on_list_tools=list_tools,
        on_call_tool=call_tool,
    )


def _describe(name: str, agent: HubAgent, skill: ModelSkill) -> types.Tool:
    output = skill.output_schema
    if agent.served.fairness:
        output = output | {"properties": output["properties"] | {"fairness": _FAIRNESS}}
    if skill.skill is Skill.DECIDE:
        output = output | {"properties": output["properties"] | {"odd_values": ODD_VALUES_SCHEMA}}
    # Clients call a read-only tool without asking their user.
    is_acting = agent.toolbox is not None and skill.skill is Skill.CHAT
    is_harmless = agent.cashier is None and not is_acting
    return types.Tool(
        name=name,
        description=skill.description,
        input_schema=_input_schema(skill),
        output_schema=output,
        annotations=types.ToolAnnotations(read_only_hint=is_harmless, open_world_hint=is_acting),
    )


@lru_cache(maxsize=256)
def safe_names(names: tuple[str, ...]) -> dict[str, str]:
    """For each name that needs one: `body_mass_g` for `Body Mass (g)`. None can be taken for
    another of the names."""
    taken, safe, numbers = set(map(column_key, names)), {}, count(2)
    for name in (name for name in names if not _SAFE_NAME.fullmatch(name)):
        letters = unicodedata.normalize("NFKD", name.casefold()).encode("ascii", "ignore").decode()
        stem = "_".join(re.findall("[a-z0-9]+", letters.lower())) or "feature"
        safe[name] = stem[:PROPERTY_CHARS_MAX]
        while safe[name] in taken:
            suffix = f"_{next(numbers)}"
            safe[name] = stem[: PROPERTY_CHARS_MAX - len(suffix)] + suffix
        taken.add(safe[name])
    return safe


def _input_schema(skill: ModelSkill) -> Json:
    schema = skill.input_schema
    safe = safe_names(tuple(schema["properties"]))
    properties = {
        safe.get(name, name): own | {"title": name} if name in safe else own
        for name, own in schema["properties"].items()
    }
    required = [safe.get(name, name) for name in schema.get("required", ())]
    return schema | {"properties": properties, "required": required}


def _restore_names(skill: ModelSkill, arguments: Json) -> Json:
    """The question and its receipt have the model's own names."""
    restored = dict(arguments)
    for name, safe in safe_names(tuple(skill.input_schema["properties"])).items():
        if safe in restored:
            if name in restored:
                raise malformed(f"{quoted(name)} is given twice, also as {quoted(safe)}", name)
            restored[name] = restored.pop(safe)
    return restored


def _payment_of(context: ServerRequestContext[Any]) -> CallPayment:
    meta: Json = dict(context.meta or {})
    payment: CallPayment = (
        context.request.scope["aios.payment"] if context.request else CallPayment()
    )
    payment.depth = read_depth(meta.get(DEPTH_KEY))
    if (given := meta.get(PAYMENT_KEY)) is None:
        return payment
    return replace(payment, payload=given if isinstance(given, dict) else {})


def _result(structured: Json | None, text: str, meta: Json | None) -> types.CallToolResult:
    """Without meta, it is an error."""
    content: list[Any] = [types.TextContent(text=text)]
    more: Json = {"is_error": True} if meta is None else {"_meta": meta}
    return types.CallToolResult(content=content, structured_content=structured, **more)


def _describe_error(_: HubCall, fault: HubFault) -> tuple[int, Json]:
    number = types.INTERNAL_ERROR if isinstance(fault, Unavailable) else types.INVALID_REQUEST
    error = {"code": number, "message": str(fault)}
    return status_of(fault), {"jsonrpc": "2.0", "id": None, "error": error}

"""The Model Context Protocol, by its own SDK, over HTTP or stdio. Each skill is a tool."""

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, Final

import mcp_types as types
from mcp.server.context import ServerRequestContext
from mcp.server.lowlevel import Server
from mcp.server.stdio import stdio_server
from mcp.server.streamable_http_manager import StreamableHTTPSessionManager
from mcp.shared.exceptions import MCPError
from starlette.routing import Route
from starlette.types import Message

from compute.answers.decisions import ODD_VALUES_SCHEMA
from compute.answers.receipts import RECEIPT_KEY
from compute.answers.skills import Json, ModelSkill
from compute.hub.agents import CallPayment, HubAgent
from compute.hub.hub import Hub
from compute.hub.protocols.http import (
    BODY_BYTES_MAX,
    BODY_S_MAX,
    HubCall,
    HubEndpoint,
    HubFault,
    status_of,
)
from compute.sdk.vouchers import SIGNATURE_HEADER, decode_header
from p2p_aios import __version__
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.rpc.http.bodies import read_body
from p2p_aios.types.answers import Skill

PAYMENT_KEY: Final = "x402/payment"
INSTRUCTIONS: Final = (
    "Each tool asks a model that the AIOS network has trained. An AI makes the answers. Each has a "
    f"signed receipt in `_meta` under `{RECEIPT_KEY}`, which `aios verify answer` checks."
)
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
        body = await read_body(call.request, BODY_BYTES_MAX, BODY_S_MAX)
        unread = [{"type": "http.request", "body": body}]

        async def receive() -> Message:
            return unread.pop() if unread else await call.request.receive()

        await manager.handle_request(call.request.scope, receive, call.forward)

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
            (answer,) = await hub.ask(agent, skill.skill, [params.arguments or {}], payment)
        except (Invalid, Unavailable) as fault:
            required = fault.details.get("required")
            return _result(required, json.dumps(required) if required else str(fault), None)
        meta = {RECEIPT_KEY: answer.receipt}
        meta |= {f"{PAYMENT_KEY}-response": payment.response} if payment.response else {}
        output = answer.output | answer.remarks
        return _result(output, json.dumps(output, ensure_ascii=False), meta)

    def input_schema(name: str) -> Json | None:
        return tool[1].input_schema if (tool := _tools(hub).get(name)) else None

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
    return types.Tool(
        name=name,
        description=skill.description,
        input_schema=skill.input_schema,
        output_schema=output,
        annotations=types.ToolAnnotations(read_only_hint=True, open_world_hint=False),
    )


def _payment_of(context: ServerRequestContext[Any]) -> CallPayment:
    given: Any = dict(context.meta or {}).get(PAYMENT_KEY)
    header = context.request and context.request.headers.get(SIGNATURE_HEADER)
    if given is None:
        return CallPayment(decode_header(header) if header else None)
    return CallPayment(given if isinstance(given, dict) else {})


def _result(structured: Json | None, text: str, meta: Json | None) -> types.CallToolResult:
    """Without meta, it is an error."""
    content: list[Any] = [types.TextContent(text=text)]
    more: Json = {"is_error": True} if meta is None else {"_meta": meta}
    return types.CallToolResult(content=content, structured_content=structured, **more)


def _describe_error(_: HubCall, fault: HubFault) -> tuple[int, Json]:
    number = types.INTERNAL_ERROR if isinstance(fault, Unavailable) else types.INVALID_REQUEST
    error = {"code": number, "message": str(fault)}
    return status_of(fault), {"jsonrpc": "2.0", "id": None, "error": error}

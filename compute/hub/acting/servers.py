"""MCP servers as tools, through the protocol's own SDK.

The client offers a server nothing (no sampling, roots or elicitation), and follows no link in a
result. A call that has failed is never sent again, because it may have had its effect.
"""

import os
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from dataclasses import dataclass
from typing import Any, Final

import httpx2
import trio
from mcp import Client
from mcp.client.stdio import StdioServerParameters, stdio_client
from mcp.client.streamable_http import streamable_http_client
from mcp.shared.exceptions import MCPError

from compute.answers.api import DEPTH_KEY
from compute.answers.skills import Json
from compute.hub.acting.file import ListedServer
from compute.hub.acting.replies import tell_error, tell_result
from compute.hub.acting.sources import REPLY_BYTES_MAX, SourcedTool, ToolFailure
from p2p_aios.codec.url import bearer_header
from p2p_aios.errors import Invalid
from p2p_aios.sdk.outbound import httpx_options
from p2p_aios.tables.names import listed

PAGES_MAX: Final = 16
"""Of a list of tools."""
START_S_MAX: Final = 120
_BROKEN: Final = "the server does not answer, or not in MCP"


@dataclass(frozen=True, slots=True)
class ServerTools:
    """A `ToolSource`."""

    connect: Callable[[], AbstractAsyncContextManager[Client]]
    only: tuple[str, ...]

    async def list_tools(self) -> list[SourcedTool]:
        tools, cursor = dict[str, SourcedTool](), None
        async with self.connect() as client:
            for _ in range(PAGES_MAX):
                page = await client.list_tools(cursor=cursor)
                for own in page.tools:
                    tools[own.name] = SourcedTool(own.name, own.description or "", own.input_schema)
                if not (cursor := page.next_cursor):
                    break
        if cursor or not tools:
            raise ToolFailure("the server lists no tools, or too many")
        if absent := [name for name in self.only if name not in tools]:
            raise Invalid("tools_malformed", f"the server has no tool {listed(absent)}")
        return [tools[name] for name in self.only or tools]

    async def call(self, name: str, arguments: Json, depth: int) -> str:
        meta: Any = {DEPTH_KEY: depth}
        async with self.connect() as client:
            result = await client.call_tool(name, arguments, meta=meta)
        if result.is_error:
            raise ToolFailure(tell_result(result))
        return tell_result(result)


class ServerAtUrl:
    """Each use has a session of its own. So callers share none, and a restart does no harm."""

    def __init__(self, url: str, key: str | None) -> None:
        self._url, self._options = url, httpx_options(url)
        self._headers = {b"accept-encoding": b"identity"}
        if key is not None:
            self._headers[b"authorization"] = bearer_header(key)

    @asynccontextmanager
    async def connect(self) -> AsyncIterator[Client]:
        guard = _ReplyGuard()
        http = httpx2.AsyncClient(
            headers=self._headers,
            timeout=None,
            max_redirects=0,
            event_hooks={"response": [guard.watch]},
            **self._options,
        )
        try:
            transport = streamable_http_client(self._url, http_client=http)
            async with http, Client(transport, cache=None) as client:
                try:
                    yield client
                except MCPError as error:
                    guard.reason = guard.reason or tell_error(error)
                    raise
        except Exception:  # noqa: BLE001
            # Boundary. The SDK raises many kinds, in groups, and they may name the address.
            raise ToolFailure(guard.reason or _BROKEN) from None


class ServerProcess:
    """It gets one call at a time. If it has ended or was late, the next call starts it anew."""

    def __init__(self, server: ListedServer, nursery: trio.Nursery) -> None:
        program, *arguments = server.command
        self._parameters = StdioServerParameters(
            command=program,
            args=arguments,
            env=server.environment,
            encoding_error_handler="replace",
        )
        self._nursery, self._turn, self._life = nursery, trio.Lock(), trio.Lock()
        self._run: _ProcessRun | None = None

    @asynccontextmanager
    async def connect(self) -> AsyncIterator[Client]:
        async with self._turn:
            is_reached = False
            try:
                client = await self._reach()
                try:
                    await client.list_tools()  # It may have ended since the last call.
                except MCPError:
                    self._stop()
                    client = await self._reach()
                is_reached = True
                yield client
            except Exception as error:  # noqa: BLE001
                # Boundary, as for a URL. One caller's bad call must not end what all share.
                if not is_reached:
                    self._stop()
                raise ToolFailure(tell_error(error) or _BROKEN) from None
            except trio.Cancelled:
                # A start goes on, because it may take longer than any call may.
                if self._run is not None and self._run.started.is_set():
                    self._stop()
                raise

    async def _reach(self) -> Client:
        if self._run is None:
            self._run = _ProcessRun(trio.CancelScope(), trio.Event())
            self._nursery.start_soon(self._keep, self._run)
        await self._run.started.wait()
        if self._run.client is None:
            raise ToolFailure(_BROKEN)
        return self._run.client

    async def _keep(self, run: "_ProcessRun") -> None:
        # Boundary: no server ends the hub. What it logs is dropped, as it may repeat secrets.
        with suppress(Exception), run.scope, open(os.devnull, "w") as log:
            run.scope.deadline = trio.current_time() + START_S_MAX
            transport = stdio_client(self._parameters, log)
            async with self._life, Client(transport, cache=None) as run.client:
                run.scope.deadline = float("inf")
                run.started.set()
                await trio.sleep_forever()
        run.client = None
        run.started.set()

    def _stop(self) -> None:
        if self._run is not None:
            self._run.scope.cancel()
        self._run = None


@dataclass(slots=True)
class _ProcessRun:
    scope: trio.CancelScope
    started: trio.Event
    """Also set if the start has failed."""
    client: Client | None = None


class _ReplyGuard:
    """Limits the replies of one session. It keeps the reason, which the SDK does not pass on."""

    reason: str | None = None

    async def watch(self, response: httpx2.Response) -> None:
        if response.is_redirect:
            self.reason = "the server redirects, and the hub follows no redirect"
        elif response.status_code in (401, 403):
            self.reason = "the server wants another key"
        if response.headers.get("content-encoding", "identity") != "identity":
            raise self.refusal("the server compresses its reply, which it was asked not to")
        assert isinstance(response.stream, httpx2.AsyncByteStream)
        response.stream = _LimitedReply(response.stream, self)

    def refusal(self, reason: str) -> httpx2.ReadError:
        self.reason = reason
        return httpx2.ReadError(reason)


class _LimitedReply(httpx2.AsyncByteStream):
    def __init__(self, stream: httpx2.AsyncByteStream, guard: _ReplyGuard) -> None:
        self._stream, self._parts, self._guard, self._size = stream, aiter(stream), guard, 0

    def __aiter__(self) -> AsyncIterator[bytes]:
        return self

    async def __anext__(self) -> bytes:
        part = await anext(self._parts)
        self._size += len(part)
        if self._size > REPLY_BYTES_MAX:
            raise self._guard.refusal(f"the reply has more than {REPLY_BYTES_MAX:,} bytes")
        return part

    async def aclose(self) -> None:
        if isinstance(self._parts, AsyncGenerator):
            await self._parts.aclose()
        await self._stream.aclose()

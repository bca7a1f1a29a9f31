"""Starts the real server on a free loopback port, by default around a chain in memory."""

import json
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from typing import Any

import httpx
import trio
from starlette.routing import BaseRoute

from p2p_aios.rpc.config import RpcConfig
from p2p_aios.rpc.server import serve_rpc
from p2p_aios.solo.chain import Solo
from tests.rpc.world import open_world

DEFAULT = RpcConfig(port=0)


@dataclass
class Served:
    url: str
    backend: Solo
    http: httpx.AsyncClient

    @property
    def port(self) -> int:
        return int(self.url.rpartition(":")[2])

    async def post(self, content: bytes | str, **headers: str) -> httpx.Response:
        given = {"content-type": "application/json", **headers}
        return await self.http.post("/", content=content, headers=given)

    async def call(self, method: str, params: Any = None) -> Any:
        """The response object of one call."""
        request = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
        # ASCII, so that half a surrogate pair can be sent as an escape.
        return (await self.post(json.dumps(request))).json()

    async def refusal(self, method: str, params: Any = None) -> tuple[int, str]:
        """Number and stable code of the error."""
        error = (await self.call(method, params))["error"]
        return error["code"], error["data"]["code"]


@asynccontextmanager
async def serving(
    config: RpcConfig = DEFAULT, backend: Any = None, routes: Sequence[BaseRoute] = ()
) -> AsyncIterator[Served]:
    """Serve `backend`, by default a chain of its own."""
    async with AsyncExitStack() as stack:
        if backend is None:
            backend = await stack.enter_async_context(open_world())
        nursery = await stack.enter_async_context(trio.open_nursery())

        async def serve(task_status: Any) -> None:
            await serve_rpc(backend, backend.feed, config, routes, task_status=task_status)

        url = await nursery.start(serve)
        async with httpx.AsyncClient(base_url=url, timeout=20, trust_env=False) as http:
            yield Served(url, backend, http)
        nursery.cancel_scope.cancel()


async def forever(act: Callable[[], Awaitable[object]]) -> None:
    """Repeat `act` until it raises, for at most two minutes. Filling a socket can take long."""
    with trio.fail_after(120):
        while True:
            await act()

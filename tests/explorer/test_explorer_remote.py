"""`aios explorer`: the page from this machine, its connection from a node elsewhere."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import httpx
import pytest
import trio
from trio_websocket import HandshakeError, open_websocket_url

from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.explorer.files import read_files
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.sdk.explorer import serve_explorer
from p2p_aios.sdk.socket import open_socket
from tests.rpc.serving import DEFAULT, Served, serving
from tests.rpc.world import make_blocks


@asynccontextmanager
async def exploring(config: RpcConfig = DEFAULT) -> AsyncIterator[tuple[Served, str]]:
    """A node, and the URL of a page that reads it."""
    async with serving(config) as served, trio.open_nursery() as nursery:
        yield served, await nursery.start(serve_explorer, served.url, 0)
        nursery.cancel_scope.cancel()


@asynccontextmanager
async def visiting(page: str, **headers: str) -> AsyncIterator[httpx.AsyncClient]:
    async with httpx.AsyncClient(base_url=page, trust_env=False, headers=headers) as http:
        yield http


async def test_the_page_comes_from_here_and_says_so() -> None:
    async with exploring() as (served, page), visiting(page) as http:
        assert (await http.get("/")).content == read_files()["index.html"].content
        origin = (await http.get("/explorer/served.json")).json()
        assert origin == {"local": True, "node": served.url}


async def test_nothing_but_the_websocket_leads_to_the_node() -> None:
    async with exploring() as (_, page), visiting(page) as http:
        assert (await http.post("/", json={})).status_code == 405
        assert (await http.get("/metrics")).status_code == 404


async def test_calls_and_notices_are_those_of_the_node() -> None:
    async with exploring() as (served, page), open_socket(page, None) as connection:
        assert (await connection.call("node.status", {}))["height"] == 0
        await connection.call("subscribe", {"topic": "blocks"})
        await make_blocks(served.backend, 2)
        heights = [(await connection.next_notice())["header"]["height"] for _ in range(2)]
        assert heights == [1, 2]


async def test_nobody_can_act_with_the_owners_token() -> None:
    guarded = RpcConfig(port=0, token="a token of some length")
    async with exploring(guarded) as (_, page), open_socket(page, None) as connection:
        with pytest.raises(Invalid) as caught:
            await connection.call("blob.put", {"data": ""})
        assert caught.value.code == "unauthorized"


async def test_the_page_loses_its_connection_with_the_node() -> None:
    running = trio.CancelScope()

    async def run_node(task_status: Any) -> None:
        with running:
            async with serving() as served:
                task_status.started(served.url)
                await trio.sleep_forever()

    async with trio.open_nursery() as nursery:
        page = await nursery.start(serve_explorer, await nursery.start(run_node), 0)
        async with open_socket(page, None) as connection:
            await connection.call("node.status", {})
            running.cancel()
            with trio.fail_after(10), pytest.raises(Unavailable) as lost:
                await connection.next_notice()
            assert lost.value.code == "subscription_lost"
        with pytest.raises(Unavailable) as refused:
            async with open_socket(page, None):
                pass
        assert refused.value.code == "node_unreachable"
        nursery.cancel_scope.cancel()


async def test_pages_of_other_sites_get_nothing() -> None:
    async with exploring() as (_, page):
        for strange in ({"host": "evil.example"}, {"origin": "http://evil.example"}):
            async with visiting(page, **strange) as http:
                for path in ("/", "/explorer/served.json"):
                    assert (await http.get(path)).status_code == 403
        origin = [(b"origin", b"http://evil.example")]
        with pytest.raises(HandshakeError):
            async with open_websocket_url(f"ws{page[4:]}/ws", extra_headers=origin):
                pass

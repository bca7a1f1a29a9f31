"""Serves the explorer on this machine for a node elsewhere.

Then the page's code does not come from the node that it checks. So the node cannot hide a wrong
answer by changing the page.

An open network gets no token, so whoever reaches this port can do no more than at the node itself.
For a private network, the command signs in, and so the page is guarded: see `rpc.http.local`.
"""

import json
import webbrowser
from base64 import urlsafe_b64encode
from collections.abc import Sequence
from contextlib import aclosing
from functools import lru_cache
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import trio
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route, WebSocketRoute
from starlette.websockets import WebSocket

from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid, parse_cid
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.explorer.files import HEADERS, explorer_routes
from p2p_aios.rpc.api import (
    AccessControl,
    RpcConfig,
    SameSite,
    open_in_browser,
    refuse,
    serve_app,
    serve_guarded,
)
from p2p_aios.sdk.blobs import BLOB_BYTES_MAX
from p2p_aios.sdk.credentials import ClientAccess, Signer
from p2p_aios.sdk.failover import NODES_MAX, Nodes
from p2p_aios.sdk.proofs import Trusted
from p2p_aios.sdk.socket import NodeSocket, open_socket
from p2p_aios.sdk.transport import Transport
from p2p_aios.system.terminal import warn

CLOSE_REMOVED: Final = 4003
"""Close code for the page of a removed member. A refused WebSocket tells a page no cause."""


async def serve_explorer(
    node: str,
    port: int,
    ca_file: Path | None = None,
    signer: Signer | None = None,
    token: str | None = None,
    others: Sequence[str] = (),
    *,
    task_status: Any = trio.TASK_STATUS_IGNORED,
) -> None:
    """Serve until cancelled. The start value is the URL of the page, without a slash at the end.

    node: URL of the node's RPC. port: on the loopback interface; 0 selects a free one.
    signer, token: used only if the network is private. others: nodes for when this one fails.

    Raises as `open_listeners` and `Transport.greet`.
    """
    urls = [node, *others]
    async with aclosing(Nodes(urls, None, access=ClientAccess(ca_file=ca_file))) as stranger:
        is_private = await stranger.ask(Transport.is_refusing)
    member = Nodes(urls, token, 1, ClientAccess(signer, ca_file=ca_file))

    async def forward(page: WebSocket) -> None:
        url, transport = member.url, member.transport
        try:
            shown = await transport.socket_token() if is_private else None
            async with open_socket(url, shown, transport.tls) as remote:
                await page.accept()
                async with trio.open_nursery() as ways:
                    ways.start_soon(_send_questions, page, remote, ways.cancel_scope)
                    ways.start_soon(_send_answers, remote, page, ways.cancel_scope)
        except (Invalid, Unavailable) as fault:
            # The page sees the end of its connection, and tries again.
            _warn_once(fault.message)
            member.leave()
            if "is_removed" in fault.details:
                await page.accept()
                await page.close(CLOSE_REMOVED)

    async def fetch(request: Request) -> Response:
        try:
            cid = format_cid(parse_cid(request.path_params["cid"]))
            blob = await member.get_blob(cid, BLOB_BYTES_MAX)
        except (Invalid, Unavailable) as fault:
            return refuse(fault)
        return Response(blob, headers=HEADERS, media_type="application/octet-stream")

    routes = [*explorer_routes(node), WebSocketRoute("/ws", forward)]
    async with aclosing(member):
        if is_private:
            app = Starlette(routes=[*routes, Route("/blob/{cid}", fetch)])
            await serve_guarded(app, port, task_status=task_status)
        else:
            own, config = SameSite(Starlette(routes=routes), is_loopback=True), RpcConfig(port=port)
            await serve_app(own, AccessControl(config), config, task_status=task_status)


def page_path(trusted: Trusted | None) -> str:
    """The path of the page. Its fragment names the checkpoint; browsers send it to nobody."""
    if trusted is None:
        return "/"
    text = json.dumps(schema.to_json(trusted), separators=(",", ":"))
    return f"/#/?trust={urlsafe_b64encode(text.encode()).decode().rstrip('=')}"


async def open_page(page: str) -> None:
    """Open it in the user's browser. A secret in its path stays off the command line."""
    if urlsplit(page).path == "/":
        await trio.to_thread.run_sync(webbrowser.open, page)
    else:
        await open_in_browser(page)


@lru_cache(maxsize=NODES_MAX)
def _warn_once(message: str) -> None:
    warn(f"the page has no connection: {message}")


async def _send_questions(page: WebSocket, node: NodeSocket, both: trio.CancelScope) -> None:
    try:
        while (text := (await page.receive()).get("text")) is not None:
            await node.send_text(text)
    except Unavailable:
        pass
    both.cancel()


async def _send_answers(node: NodeSocket, page: WebSocket, both: trio.CancelScope) -> None:
    try:
        while True:
            await page.send_text(await node.receive_text())
    except Unavailable:
        both.cancel()

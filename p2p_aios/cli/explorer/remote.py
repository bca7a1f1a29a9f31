"""Serves the explorer on this machine for a node elsewhere.

Then the page's code does not come from the node that it checks. So the node cannot hide a wrong
answer by changing the page.

Only the page's WebSocket is forwarded. The page only reads, so the node needs no token, and gets
none: whoever reaches this port can do no more than at the node itself.
"""

from pathlib import Path
from typing import Any

import trio
from starlette.applications import Starlette
from starlette.routing import WebSocketRoute
from starlette.websockets import WebSocket

from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.explorer.files import explorer_routes
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.rpc.http.access import AccessControl, SameSite
from p2p_aios.rpc.server import serve_app
from p2p_aios.sdk.authorities import read_authorities
from p2p_aios.sdk.socket import NodeSocket, open_socket


async def serve_explorer(
    node: str,
    port: int,
    ca_file: Path | None = None,
    *,
    task_status: Any = trio.TASK_STATUS_IGNORED,
) -> None:
    """Serve until cancelled. The start value is the URL of the page, without a slash at the end.

    node: URL of the node's RPC. port: on the loopback interface; 0 selects a free one.

    Raises as `open_listeners` and `read_authorities`.
    """
    tls = read_authorities(ca_file) if node.lower().startswith("https") else None

    async def forward(page: WebSocket) -> None:
        try:
            async with open_socket(node, None, tls) as remote:
                await page.accept()
                async with trio.open_nursery() as ways:
                    ways.start_soon(_send_questions, page, remote, ways.cancel_scope)
                    ways.start_soon(_send_answers, remote, page, ways.cancel_scope)
        except (Invalid, Unavailable):
            # The page sees the end of its connection, and tries again.
            return

    app = Starlette(routes=[*explorer_routes(node), WebSocketRoute("/ws", forward)])
    config = RpcConfig(port=port)
    await serve_app(
        SameSite(app, is_loopback=True), AccessControl(config), config, task_status=task_status
    )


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

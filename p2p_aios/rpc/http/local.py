"""Guards a page on loopback against other sites, and against other users of the machine.

The page lies under a secret path, so its links must be relative. A cookie would not do: browsers
send it to all ports of a host, and so to the servers of other users.
"""

import hmac
import html
import secrets
import webbrowser
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import trio
from starlette.types import ASGIApp, Receive, Scope, Send

from p2p_aios.errors import Invalid
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.rpc.http.access import AccessControl, SameSite
from p2p_aios.rpc.http.bodies import refuse, with_headers
from p2p_aios.rpc.server import serve_app
from p2p_aios.system.terminal import warn

HEADERS: Final = {
    "cache-control": "no-store",
    # With `no-referrer`, the page's own forms would come with `Origin: null`.
    "referrer-policy": "same-origin",
    "x-frame-options": "DENY",
}
OPENING_S: Final = 60
"""How long a browser may take to start."""


async def serve_guarded(
    app: ASGIApp, port: int, *, task_status: Any = trio.TASK_STATUS_IGNORED
) -> None:
    """Serve until cancelled. `app` sees paths without the secret. Raises as `open_listeners`.

    The start value is the URL of the page, without its final slash. It is as secret as a password.
    """
    secret, config = secrets.token_hex(16), RpcConfig(port=port)

    async def guarded(scope: Scope, receive: Receive, send: Send) -> None:
        given, slash, path = scope["path"][1:].partition("/")
        if slash and hmac.compare_digest(given.encode(), secret.encode()):
            await app({**scope, "path": f"/{path}"}, receive, with_headers(send, HEADERS))
        else:
            fault = Invalid("link_wrong", "open the whole link; the page has a new one each start")
            await refuse(fault)(scope, receive, send)

    async with trio.open_nursery() as nursery:
        own = SameSite(guarded, is_loopback=True)
        url = await nursery.start(serve_app, own, AccessControl(config), config)
        task_status.started(f"{url}/{secret}")


async def open_in_browser(link: str) -> None:
    """All users see the arguments of a process, so the browser gets a file that leads to `link`.

    Returns after OPENING_S, when the file is removed.
    """
    # A browser that is installed as a snap has a temporary folder of its own.
    warn('If the browser says "File not found", as on Ubuntu, paste the link into it.')
    with TemporaryDirectory(prefix="aios-") as folder:
        file = Path(folder, "open.html")
        text = f'<meta http-equiv="refresh" content="0;url={html.escape(link)}">'
        await trio.Path(file).write_text(text, encoding="utf-8")
        await trio.to_thread.run_sync(webbrowser.open, file.as_uri(), abandon_on_cancel=True)  # type: ignore[call-arg]
        await trio.sleep(OPENING_S)

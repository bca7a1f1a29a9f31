"""One client connection: HTTP/1.1 requests one after the other, or a WebSocket.

h11 and wsproto parse the bytes, `rpc.http.wire` limits them, and `rpc.http.throttle` decides when
they are handled. If a client breaks the protocol, its connection is closed, and nothing is logged.
"""

import logging
import re
import ssl
from collections.abc import Callable
from typing import Final
from urllib.parse import unquote

import h11
import trio
from starlette.datastructures import Headers
from starlette.types import ASGIApp, Scope

from p2p_aios.errors import Invalid, Unavailable, is_corrupt
from p2p_aios.rpc.http.access import OPEN_PATHS, AccessControl
from p2p_aios.rpc.http.bodies import refuse
from p2p_aios.rpc.http.caller import Caller
from p2p_aios.rpc.http.exchange import Exchange
from p2p_aios.rpc.http.throttle import CONNECTION_STEPS, HANDSHAKE_STEPS, REQUEST_STEPS, Visitor
from p2p_aios.rpc.http.upgraded import Frames, fault_of, is_upgrade, refusal
from p2p_aios.rpc.http.wire import Wire

IDLE_S_MAX: Final = 30
"""Time limit between requests, and for receiving the head of one."""
HEAD_BYTES_MAX: Final = 16 * 1024
HEAD_PIECE_BYTES: Final = 1024
"""Number of bytes that are read at once. This is usually a whole head, and little of what follows
it."""
HEAD_LINES_MAX: Final = 100
"""Largest number of lines in the head of a request. A line costs more work than its bytes."""
_END_OF_HEAD: Final = re.compile(rb"\n\r?\n")

log = logging.getLogger(__name__)


class Connection:
    """Serves one stream."""

    def __init__(
        self,
        app: ASGIApp,
        access: AccessControl,
        stream: trio.SocketStream,
        client: tuple[str, int],
        tls: ssl.SSLContext | None = None,
        admit: Callable[[Caller], None] = lambda _: None,
    ) -> None:
        """admit: is told who sends each request. If it raises, the request is refused."""
        self._app = app
        self._admit = admit
        self._access = access
        self._stream = stream
        self._client = client
        self._server = stream.socket.getsockname()[:2]
        self._wire = Wire(stream, tls)
        self._is_secure = tls is not None
        self._visitor = Visitor(access.throttle, client[0])
        self._visitor.is_exempt = access.is_own(client[0])

    async def run(self) -> None:
        """Serve until either side closes. Raises only Corrupt (in a group)."""
        try:
            async with trio.open_nursery() as nursery:
                if self._is_secure:
                    await self._visitor.step(HANDSHAKE_STEPS)
                nursery.start_soon(self._wire.read_ahead, nursery.cancel_scope)
                await self._visitor.step(CONNECTION_STEPS)
                while await self._serve_request():
                    pass
                await self._wire.finish()
                nursery.cancel_scope.cancel()
        finally:
            self._visitor.leave()
            await trio.aclose_forcefully(self._stream)

    async def _serve_request(self) -> bool:
        """Serve one request. Returns whether another one may follow."""
        http = h11.Connection(h11.SERVER, HEAD_BYTES_MAX)
        try:
            with trio.move_on_after(IDLE_S_MAX) as waiting:
                request = await self._read_head(http)
            return not waiting.cancelled_caught and await self._answer(http, request)
        except h11.RemoteProtocolError as fault:
            await self._wire.write(refusal(http, fault.error_status_hint))
        except Exception as error:
            # Boundary: an error in one request must not stop the node, but corrupt data on the disk
            # must.
            if is_corrupt(error):
                raise
            log.exception("request failed")
            await self._wire.write(refusal(http, 500))
        return False

    async def _read_head(self, http: h11.Connection) -> h11.Request:
        """Raises h11.RemoteProtocolError."""
        received = b""
        while True:
            data = await self._wire.take(self._visitor, HEAD_PIECE_BYTES)
            received += data
            end = _END_OF_HEAD.search(received)
            lines = received.count(b"\n", 0, end.end() if end else len(received))
            if lines > HEAD_LINES_MAX:
                raise h11.RemoteProtocolError("too many headers", error_status_hint=431)
            if end:
                await self._visitor.step(REQUEST_STEPS + lines)
            http.receive_data(data)
            request = http.next_event()
            if isinstance(request, h11.Request):
                return request

    async def _answer(self, http: h11.Connection, request: h11.Request) -> bool:
        scope = self._scope(request)
        scope["caller"] = caller = await self._access.identify(
            self._client[0], Headers(scope=scope)
        )
        scope["visitor"] = self._visitor
        self._visitor.name, self._visitor.is_exempt = caller.name, caller.is_exempt
        try:
            self._admit(caller)
            if caller.is_lapsed and not is_upgrade(request) and scope["path"] not in OPEN_PATHS:
                raise Invalid("sign_in_expired", "the token is no longer valid; sign in again")
        except (Invalid, Unavailable) as fault:
            return await Exchange(http, self._wire, self._visitor).run(refuse(fault), scope)
        if not is_upgrade(request):
            return await Exchange(http, self._wire, self._visitor).run(self._app, scope)
        status = fault_of(request)
        if status or not isinstance(http.next_event(), h11.EndOfMessage):
            await self._wire.write(refusal(http, status or 400))
            return False
        scope.update(type="websocket", scheme="wss" if self._is_secure else "ws", subprotocols=[])
        frames = Frames(http, self._wire, self._visitor, self._access.limits.body_bytes_max)
        await frames.run(self._app, scope)
        return False

    def _scope(self, request: h11.Request) -> Scope:
        path, _, query = request.target.partition(b"?")
        return {
            "type": "http",
            "asgi": {"version": "3.0", "spec_version": "2.4"},
            "http_version": request.http_version.decode(),
            "method": request.method.decode(),
            "scheme": "https" if self._is_secure else "http",
            "path": unquote(path.decode()),
            "raw_path": path,
            "query_string": query,
            "root_path": "",
            "headers": list(request.headers),
            "client": self._client,
            "server": self._server,
        }

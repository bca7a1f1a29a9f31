"""One WebSocket. Connects wsproto with an ASGI application.

Source: RFC 6455; ASGI 3.0. Compression is not offered, because 64 KiB could then become 64 MiB.
"""

from base64 import b64decode
from binascii import Error as Base64Error
from collections.abc import Iterable
from typing import Final

import h11
import trio
from starlette.types import ASGIApp, Message, Scope
from wsproto.connection import Connection, ConnectionState, ConnectionType
from wsproto.events import BytesMessage, CloseConnection, Event, Ping, TextMessage
from wsproto.frame_protocol import CloseReason
from wsproto.utilities import generate_accept_token

from p2p_aios.rpc.http.throttle import Visitor
from p2p_aios.rpc.http.wire import Wire

PING_S: Final = 20
"""Time between our pings. Without them, routers and firewalls may drop a quiet connection."""
PONG_STEPS: Final = 4
"""Cost of an answer to a client's ping, in steps."""
VERSION: Final = b"13"
Headers = Iterable[tuple[bytes, bytes]]
KEY_BYTES: Final = 16


def is_upgrade(request: h11.Request) -> bool:
    """Whether the client asks for a WebSocket."""
    headers = request.headers
    return (
        request.method == b"GET"
        and b"websocket" in _tokens(headers, b"upgrade")
        and b"upgrade" in _tokens(headers, b"connection")
    )


def fault_of(handshake: h11.Request) -> int | None:
    """The HTTP status for an invalid handshake (RFC 6455 §4.2.1, §4.4); None if it is valid."""
    if _values(handshake.headers, b"sec-websocket-version") != [VERSION]:
        return 426
    return None if _is_key(_values(handshake.headers, b"sec-websocket-key")) else 400


def refusal(http: h11.Connection, status: int) -> bytes:
    """An answer without a body, after which the connection ends. Empty if an answer has already
    begun."""
    if http.our_state not in (h11.IDLE, h11.SEND_RESPONSE):
        return b""
    headers = [(b"content-length", b"0"), (b"connection", b"close")]
    if status == 426:
        headers.append((b"sec-websocket-version", VERSION))
    response = h11.Response(status_code=status, headers=headers)
    return http.send(response) + http.send(h11.EndOfMessage())


def _values(headers: Headers, name: bytes) -> list[bytes]:
    return [value for each, value in headers if each == name]


def _tokens(headers: Headers, name: bytes) -> list[bytes]:
    joined = b",".join(_values(headers, name)).lower()
    return [token.strip() for token in joined.split(b",")]


def _is_key(keys: list[bytes]) -> bool:
    try:
        return [len(b64decode(key, validate=True)) for key in keys] == [KEY_BYTES]
    except Base64Error:
        return False


class Frames:
    """A valid handshake, and the WebSocket that it opens."""

    def __init__(self, http: h11.Connection, wire: Wire, visitor: Visitor, bytes_max: int) -> None:
        """bytes_max: size of the largest message."""
        self._http = http
        self._wire = wire
        self._visitor = visitor
        self._bytes_max = bytes_max
        self._key = b""
        self._socket: Connection | None = None
        """Set when the application has accepted the connection."""

    async def run(self, app: ASGIApp, scope: Scope) -> None:
        """Run until either side closes. Raises the errors of the application."""
        self._key = dict(scope["headers"])[b"sec-websocket-key"]
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._ping)
            try:
                await app(scope, self._receive, self._send)
            except Exception:
                await self._close(CloseReason.INTERNAL_ERROR)
                raise
            await self._close(CloseReason.NORMAL_CLOSURE)
            nursery.cancel_scope.cancel()

    async def _ping(self) -> None:
        while True:
            await trio.sleep(PING_S)
            if self._socket is not None:
                await self._send_event(Ping())

    async def _receive(self) -> Message:
        if self._socket is None:
            return {"type": "websocket.connect"}
        message = bytearray()
        while True:
            for event in self._socket.events():
                await self._visitor.step()
                match event:
                    case TextMessage() | BytesMessage():
                        data = event.data
                        message += data.encode() if isinstance(data, str) else data
                        if len(message) > self._bytes_max:
                            return await self._leave(_too_big(self._bytes_max))
                        if event.message_finished and isinstance(data, str):
                            return {"type": "websocket.receive", "text": message.decode()}
                        if event.message_finished:
                            return {"type": "websocket.receive", "bytes": bytes(message)}
                    case Ping():
                        await self._visitor.step(PONG_STEPS)
                        await self._send_event(event.response())
                    case CloseConnection():  # from the client, or because it broke the protocol
                        return await self._leave(event)
            self._socket.receive_data(await self._wire.take(self._visitor))

    async def _leave(self, event: CloseConnection) -> Message:
        await self._send_event(CloseConnection(event.code, event.reason))
        return {"type": "websocket.disconnect", "code": event.code, "reason": event.reason}

    async def _send(self, message: Message) -> None:
        match message["type"]:
            case "websocket.accept":
                await self._accept()
            case "websocket.send" if message.get("text") is not None:
                await self._send_event(TextMessage(message["text"]))
            case "websocket.send":
                await self._send_event(BytesMessage(message["bytes"]))
            case "websocket.close":
                await self._close(message["code"], message.get("reason"))
            case "websocket.http.response.start":
                head = h11.Response(status_code=message["status"], headers=message["headers"])
                await self._wire.write(self._http.send(head))
            case "websocket.http.response.body":
                await self._wire.write(self._http.send(h11.Data(data=message["body"])))

    async def _accept(self) -> None:
        headers = [
            (b"upgrade", b"websocket"),
            (b"connection", b"upgrade"),
            (b"sec-websocket-accept", generate_accept_token(self._key)),
        ]
        accepted = self._http.send(h11.InformationalResponse(status_code=101, headers=headers))
        self._socket = Connection(ConnectionType.SERVER, None, self._http.trailing_data[0])
        await self._wire.write(accepted)

    async def _close(self, code: int, reason: str | None = None) -> None:
        if self._socket is not None:
            await self._send_event(CloseConnection(code, reason))
        else:
            await self._wire.write(refusal(self._http, 403))

    async def _send_event(self, event: Event) -> None:
        """Send an event, unless one side has already closed the connection."""
        assert self._socket is not None
        is_answer = (
            isinstance(event, CloseConnection)
            and self._socket.state is ConnectionState.REMOTE_CLOSING
        )
        if self._socket.state is ConnectionState.OPEN or is_answer:
            await self._wire.write(self._socket.send(event))


def _too_big(bytes_max: int) -> CloseConnection:
    return CloseConnection(CloseReason.MESSAGE_TOO_BIG, f"at most {bytes_max} bytes a message")

"""One HTTP/1.1 request and its answer. Connects h11 with an ASGI application.

Source: RFC 9112; ASGI 3.0, HTTP spec version 2.4.
"""

from typing import Final

import h11
import trio
from starlette.types import ASGIApp, Message, Scope

from p2p_aios.rpc.http.throttle import Visitor
from p2p_aios.rpc.http.wire import BULK_BYTES_MAX, READ_BYTES_MAX, Wire

CHUNKS_BYTES: Final = 1 << 14
"""Number of bytes that are read at once from a body of unknown length. It is small, so that little
of the next request is read."""
_CLOSE: Final = (b"connection", b"close")


class Exchange:
    """A request whose head was read, until its answer is written."""

    def __init__(self, http: h11.Connection, wire: Wire, visitor: Visitor) -> None:
        self._http = http
        self._wire = wire
        self._visitor = visitor
        self._length = 0
        """Remaining bytes of the body, or 0 if this is unknown."""
        self._has_body = True
        """Whether the answer has a body. An answer to HEAD has none."""
        self._head = b""
        """Head of the answer. It is sent together with the first part of the body."""

    async def run(self, app: ASGIApp, scope: Scope) -> bool:
        """Answer the request. Returns whether the connection can serve another one.

        Raises h11.RemoteProtocolError, and the errors of the application.
        """
        self._has_body = scope["method"] != "HEAD"
        self._length = int(dict(scope["headers"]).get(b"content-length", 0))
        await app(scope, self._receive, self._send)
        if {self._http.our_state, self._http.their_state} != {h11.DONE}:
            return False
        self._wire.give_back(self._http.trailing_data[0])
        return True

    async def _receive(self) -> Message:
        if self._http.they_are_waiting_for_100_continue:
            await self._wire.write(
                self._http.send(h11.InformationalResponse(status_code=100, headers=[]))
            )
        body = bytearray()
        while self._http.their_state is h11.SEND_BODY:
            event = self._http.next_event()
            await self._visitor.step()
            if isinstance(event, h11.Data):
                body += event.data
                self._length -= len(event.data)
            elif event is h11.NEED_DATA:
                if body:
                    return {"type": "http.request", "body": bytes(body), "more_body": True}
                self._http.receive_data(await self._take())
            elif isinstance(event, h11.EndOfMessage):
                return {"type": "http.request", "body": bytes(body), "more_body": False}
        await trio.sleep_forever()  # until the client leaves, which cancels this

    async def _take(self) -> bytes:
        known = min(self._length, BULK_BYTES_MAX if self._visitor.is_exempt else READ_BYTES_MAX)
        return await self._wire.take(self._visitor, known if known > 0 else CHUNKS_BYTES)

    async def _skip_body(self) -> bool:
        """Skip what has arrived of an unread body. Returns whether that was all of it."""
        while self._http.their_state is h11.SEND_BODY:
            if self._http.next_event() is h11.NEED_DATA:
                return False
            await self._visitor.step()
        return True

    async def _send(self, message: Message) -> None:
        if message["type"] == "http.response.start":
            headers = list(message["headers"])
            # The rest of a body must not be read as a request, so the connection ends. A client
            # that is not told would send its next request into it.
            if _CLOSE not in headers and not await self._skip_body():
                headers.append(_CLOSE)
            response = h11.Response(status_code=message["status"], headers=headers)
            self._head = self._http.send(response)
            return
        data, self._head = self._head, b""
        if self._has_body and message.get("body"):
            data += self._http.send(h11.Data(data=message["body"]))
        if not message.get("more_body", False):
            data += self._http.send(h11.EndOfMessage())
        if data:
            await self._wire.write(data)

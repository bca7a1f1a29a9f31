"""A WebSocket connection to a node, for calls and for the notices of subscriptions."""

import json
import ssl
from collections import deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from math import inf
from typing import Any, Final
from urllib.parse import urlsplit

import trio
from trio_websocket import (
    ConnectionClosed,
    ConnectionRejected,
    HandshakeError,
    wrap_client_stream,
)

from p2p_aios.codec.url import bearer_header
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.sdk.failover import TRIES, hint_s
from p2p_aios.sdk.outbound import open_stream
from p2p_aios.sdk.transport import ANSWER_S_MAX, SCHEMA_QUERY, fault_of
from p2p_aios.system.tls import require_encryption

CONNECT_S_MAX: Final = 5
DISCONNECT_S_MAX: Final = 2
SILENCE_S_MAX: Final = 10
"""After this time without a message, a ping checks whether the node still answers."""
MESSAGE_BYTES_MAX: Final = 16 << 20
QUEUE_MAX: Final = 64
"""Messages that are read in advance. The node keeps some more, then it drops a client that is too
slow."""
BACKLOG_MAX: Final = 4096
"""Notices that are kept while the client waits for an answer."""


class NodeSocket:
    """One connection. Only one task may use it for calls and notices."""

    def __init__(self, socket: Any) -> None:
        """For `open_socket` only."""
        self._socket = socket
        self._backlog: deque[dict[str, Any]] = deque()
        self._last_id = 0

    async def call(self, method: str, params: dict[str, Any]) -> Any:
        """Call a method and return its `result`. Raises the error of the node, and as
        `next_notice`.

        If the node asks for a pause, the call is repeated after it.
        """
        left = TRIES
        while True:
            try:
                return await self._call(method, params)
            except Unavailable as fault:
                left -= 1
                if not fault.has(Trait.AGAIN) or left == 0:
                    raise
                await trio.sleep(hint_s(fault))

    async def _call(self, method: str, params: dict[str, Any]) -> Any:
        self._last_id += 1
        request = {"jsonrpc": "2.0", "id": self._last_id, "method": method, "params": params}
        await self.send_text(json.dumps(request))
        with trio.move_on_after(ANSWER_S_MAX):
            # If the node has refused a message without reading it, the answer has no id. It belongs
            # to this call, because there is only one at a time.
            while (message := await self._read()).get("id", 0) not in (self._last_id, None):
                if len(self._backlog) == BACKLOG_MAX:
                    raise Unavailable(
                        "subscriber_slow", "too many notices while catching up", Trait.BEHIND
                    )
                self._backlog.append(message)
            if "error" in message:
                raise fault_of(message["error"])
            return message.get("result")
        raise Unavailable("subscription_lost", f"no answer to {method}; subscribe again")

    async def next_notice(self) -> Any:
        """The next notice of a subscription. Raises Unavailable: `subscriber_slow`,
        `subscription_lost`, `answer_malformed`."""
        message = self._backlog.popleft() if self._backlog else await self._read()
        try:
            return message["params"]["result"]
        except KeyError, TypeError:
            raise _malformed(str(message)) from None

    async def _read(self) -> dict[str, Any]:
        text = await self.receive_text()
        try:
            message = json.loads(text)
        except ValueError, RecursionError:
            raise _malformed(str(text)) from None
        if not isinstance(message, dict):
            raise _malformed(str(text))
        return message

    async def send_text(self, text: str) -> None:
        """Send a message as it is. Raises Unavailable: `subscriber_slow`, `subscription_lost`."""
        try:
            await self._socket.send_message(text)
        except ConnectionClosed as closed:
            raise _lost(closed) from None

    async def receive_text(self) -> str:
        """The next message as it came. Raises as `send_text`, and Unavailable(`answer_malformed`)
        for one that is no text."""
        text = await self._receive()
        if not isinstance(text, str):
            raise _malformed(repr(text))
        return text

    async def _receive(self) -> str | bytes:
        try:
            while True:
                with trio.move_on_after(SILENCE_S_MAX):
                    text: str | bytes = await self._socket.get_message()
                    return text
                with trio.fail_after(SILENCE_S_MAX):
                    await self._socket.ping()
        except ConnectionClosed as closed:
            raise _lost(closed) from None
        except trio.TooSlowError:
            raise Unavailable(
                "subscription_lost", "the node stopped answering; subscribe again"
            ) from None


@asynccontextmanager
async def open_socket(
    url: str, token: str | None, tls: ssl.SSLContext | None = None
) -> AsyncIterator[NodeSocket]:
    """Connect to the node whose HTTP address is `url`. tls: by default as `read_authorities`.

    Raises Unavailable(`node_unreachable`), also if TLS fails: only a call says why. Raises
    the error with which the node refuses, and as `open_stream` and `require_encryption`.
    """
    if token:
        require_encryption(url, "the token of the node")
    try:
        with trio.move_on_after(CONNECT_S_MAX) as patience:
            async with _connect(url, token, tls) as socket:
                patience.deadline = inf
                yield NodeSocket(socket)
    except ConnectionRejected as error:
        with suppress(ValueError, KeyError, TypeError, RecursionError):
            raise fault_of(json.loads(error.body)["error"]) from None
        why = f"{url} refused the WebSocket with HTTP {error.status_code}"
        if error.status_code < 500:
            why += "; a proxy on the way, such as nginx, must pass on the headers Upgrade and "
            why += "Connection over HTTP/1.1"
        raise Unavailable("node_unreachable", why, Trait.AGAIN) from None
    except HandshakeError as error:
        reason = str(error.__cause__ or error) or type(error).__name__
        raise Unavailable(
            "node_unreachable",
            f"no answer from {url} ({reason}); is the node running?",
            Trait.AGAIN,
        ) from None
    if patience.cancelled_caught:
        raise Unavailable(
            "node_unreachable", f"no answer from {url} in time; is the node running?", Trait.AGAIN
        )


@asynccontextmanager
async def _connect(url: str, token: str | None, tls: ssl.SSLContext | None) -> AsyncIterator[Any]:
    """As `open_websocket` of the library, which cannot use a proxy."""
    parts = urlsplit(url)
    headers = [(b"authorization", bearer_header(token))] if token else None
    try:
        stream: Any = await open_stream(url, tls)
    except OSError as error:
        raise HandshakeError from error
    try:
        async with trio.open_nursery() as nursery:
            socket = await wrap_client_stream(
                nursery,
                stream,
                parts.netloc,
                f"{parts.path}/ws{SCHEMA_QUERY}",
                extra_headers=headers,
                message_queue_size=QUEUE_MAX,
                max_message_size=MESSAGE_BYTES_MAX,
            )
            try:
                yield socket
            finally:
                with trio.move_on_after(DISCONNECT_S_MAX):
                    await socket.aclose()
            nursery.cancel_scope.cancel()
    except BaseExceptionGroup as group:
        first = min(group.exceptions, key=lambda each: isinstance(each, trio.Cancelled))
        raise first from first.__cause__
    finally:
        with trio.CancelScope(shield=True):
            await trio.aclose_forcefully(stream)


def _lost(closed: Any) -> Unavailable:
    reason = getattr(closed.reason, "reason", None)
    if reason == "subscriber_slow":
        return Unavailable(
            "subscriber_slow", "this client was too slow; subscribe again", Trait.BEHIND
        )
    return Unavailable("subscription_lost", "the node closed the connection; subscribe again")


def _malformed(text: str) -> Unavailable:
    return Unavailable(
        "answer_malformed",
        f"the node sent an invalid message: {text[:80]!r}",
        Trait.ELSEWHERE,
        Trait.UNDECIDED,
    )

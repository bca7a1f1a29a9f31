"""JSON-RPC over WebSocket at `/ws`, with subscriptions.

    -> {"jsonrpc": "2.0", "id": 1, "method": "subscribe", "params": {"topic": "blocks"}}
    <- {"jsonrpc": "2.0", "id": 1, "result": 1}
    <- {"jsonrpc": "2.0", "method": "notify", "params": {"subscription": 1, "result": {...}}}

`rpc.topics` lists the topics. All other methods work here, too. If a client reads too slowly, its
connection is closed with code 4008.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final

import trio
from starlette.websockets import WebSocket

from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.rpc.chain.feed import Follower
from p2p_aios.rpc.http.bodies import Unsent
from p2p_aios.rpc.jsonrpc.dispatch import CallDispatcher, write_json
from p2p_aios.rpc.jsonrpc.faults import error_response
from p2p_aios.rpc.jsonrpc.registry import Method, Service
from p2p_aios.rpc.topics import Subscribe, Unsubscribe, Wanted, read_topic, subscribe, unsubscribe

SUBSCRIPTIONS_MAX: Final = 16
"""Largest number of subscriptions per connection."""
CALLS_MAX: Final = 8
"""Largest number of messages of one connection that are answered at the same time. The next one has
to wait."""
CLOSE_SLOW: Final = 4008
"""Close code: the client did not keep up with its subscription."""
SLOW_REASON: Final = "subscriber_slow"
_CLOSE_S_MAX: Final = 2


@dataclass(frozen=True, slots=True)
class Subscription:
    id: int
    wanted: Wanted
    follower: Follower


class WebSocketSession:
    """One WebSocket, with its running calls and its subscriptions."""

    def __init__(
        self,
        socket: WebSocket,
        dispatcher: CallDispatcher,
        unsent: Unsent,
        renew: Callable[[], Awaitable[CallDispatcher]],
    ) -> None:
        """renew: gives the dispatcher for the rights that the client has now."""
        self._socket = socket
        self._renew = renew
        self._dispatcher = dispatcher
        self._unsent = unsent
        self._feed = dispatcher.service.feed
        self._calls = trio.Semaphore(CALLS_MAX)
        self._writing = trio.Lock()
        self._subscriptions: dict[int, Subscription] = {}
        self._last_id = 0
        self._is_slow = False
        self._scope = trio.CancelScope()

    async def run(self) -> None:
        """Serve until the client leaves or falls behind."""
        await self._socket.accept()
        try:
            with self._scope:
                async with trio.open_nursery() as nursery:
                    await self._receive(nursery)
                    nursery.cancel_scope.cancel()
        finally:
            for subscription in self._subscriptions.values():
                self._feed.close_follower(subscription.follower)
        if self._is_slow:
            await self._close(CLOSE_SLOW, SLOW_REASON)

    async def _receive(self, nursery: trio.Nursery) -> None:
        while (frame := await self._socket.receive())["type"] == "websocket.receive":
            text = frame.get("text")
            await self._calls.acquire()
            message = frame["bytes"] if text is None else text.encode()
            nursery.start_soon(self._answer, message, nursery)

    async def _answer(self, message: bytes, nursery: trio.Nursery) -> None:
        opened: list[Subscription] = []
        try:
            if self._dispatcher.service.caller.guest is not None:
                # Its token and its bond may end before its connection.
                self._dispatcher = await self._renew()
            methods = {**self._dispatcher.methods, **self._session_methods(opened)}
            answer = await replace(self._dispatcher, methods=methods).answer(message)
            if answer is not None:
                await self._send_answer(answer)
        finally:
            self._calls.release()
        # Only now, so that no notice arrives before the answer with its subscription's number.
        for subscription in opened:
            nursery.start_soon(self._forward, subscription)

    async def _send_answer(self, answer: bytes) -> None:
        try:
            with self._unsent.holding(len(answer)):
                await self._send(answer.decode("ascii"))
        except Unavailable as fault:
            await self._send(write_json(error_response(fault)).decode("ascii"))

    def _session_methods(self, opened: list[Subscription]) -> dict[str, Method]:
        async def begin(service: Service, asked: Subscribe) -> int:
            wanted = read_topic(asked, service.rulebook.vocabulary)
            subscription = self._subscribe(wanted)
            opened.append(subscription)
            return subscription.id

        async def end(_: Service, asked: Unsubscribe) -> bool:
            subscription = self._subscriptions.pop(asked.subscription, None)
            if subscription is None:
                return False
            self._feed.close_follower(subscription.follower)
            return True

        bound = (replace(subscribe, handle=begin), replace(unsubscribe, handle=end))
        return {each.name: each for each in bound}

    def _subscribe(self, wanted: Wanted) -> Subscription:
        if len(self._subscriptions) >= SUBSCRIPTIONS_MAX:
            raise Invalid("too_many_subscriptions", f"at most {SUBSCRIPTIONS_MAX} per connection")
        self._last_id += 1
        subscription = Subscription(self._last_id, wanted, self._feed.open_follower(self._drop))
        self._subscriptions[subscription.id] = subscription
        return subscription

    async def _forward(self, subscription: Subscription) -> None:
        service, follower = self._dispatcher.service, subscription.follower
        head = '{"jsonrpc":"2.0","method":"notify","params":{"subscription":%d,"result":'
        head %= subscription.id
        async for finalized in follower:
            await self._dispatcher.take_turn()
            for text in await subscription.wanted.select(finalized, service):
                async with self._writing:
                    # The end of a subscription does not cancel this, because half a notice would
                    # break the connection.
                    if follower.is_over:
                        return
                    await self._socket.send_text(f"{head}{text}}}}}")

    def _drop(self) -> None:
        self._is_slow = True
        self._scope.cancel()

    async def _close(self, code: int, reason: str) -> None:
        # A client that reads nothing does not get the close frame either. Its connection just ends.
        with trio.move_on_after(_CLOSE_S_MAX), suppress(RuntimeError):
            await self._socket.close(code, reason)

    async def _send(self, text: str) -> None:
        async with self._writing:
            await self._socket.send_text(text)

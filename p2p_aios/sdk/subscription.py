"""Subscriptions that survive the failure of a node. Each notice arrives exactly once.

If a node fails, the subscriber continues with the next one. If there is no other node, it tries the
same one again for some time. Each notice belongs to a block. So the subscriber reads the notices
that it has missed from the blocks of the new node, up to its latest block. It skips notices that
the new subscription repeats. All this uses the same connection, because another node may be at
another height.

A proxy may block WebSockets, or cut them. So behind a proxy, a subscriber whose WebSocket has
failed reads all further notices from the blocks, too, with plain calls.
"""

import random
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, nullcontext
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

import trio

from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.sdk.calls import Calls
from p2p_aios.sdk.failover import PAUSE_S_FIRST, PAUSE_S_MAX
from p2p_aios.sdk.transport import READY_S
from p2p_aios.types.views import PAGE_MAX, BlockSummaries, BlockSummary, NodeStatus
from p2p_aios.units import Height

if TYPE_CHECKING:
    from p2p_aios.sdk.socket import NodeSocket

GAP_BLOCKS_MAX: Final = 172_800
"""Largest number of missed blocks that are read: those of one day."""
QUIET_S_MAX: Final = 60
"""After this time without a notice, the subscriber asks for the node's height. Otherwise, a
subscriber that waits for rare notices would have to read the blocks of days after a failure. No
notice takes this long to arrive."""
POLL_S: Final = 1.0
"""Pause between two questions for new blocks, without a WebSocket."""
ALL: Final = 1 << 62
"""More notices than a block has."""


@dataclass(frozen=True, slots=True)
class SubscriptionTopic[T]:
    """What to subscribe to, and how to read missed notices."""

    params: dict[str, Any]
    """Parameters of `subscribe`."""
    kind: type[T]
    height_of: Callable[[T], Height]
    past: "Callable[[NodeSocket, BlockSummary], Awaitable[Sequence[T]]] | None"
    """Reads the notices of a past block, in order. None if blocks do not contain them."""


class Notifications[T]:
    """The notices of a subscription: `async for notice in notifications`."""

    def __init__(self, channel: trio.abc.ReceiveChannel[Any]) -> None:
        """For `open_subscription` only."""
        self._channel = channel
        self._fault: AiosError | None = None

    def __aiter__(self) -> "Notifications[T]":
        return self

    async def __anext__(self) -> T:
        """Raises Unavailable: `subscriber_slow`, `subscription_lost`, `subscription_gap`,
        `node_unreachable`."""
        if self._fault is not None:
            raise self._fault
        notice = await self._channel.receive()
        if isinstance(notice, AiosError):
            self._fault = notice
            raise notice
        return notice  # type: ignore[no-any-return]


@asynccontextmanager
async def open_subscription[T](
    calls: Calls, token: str | None, topic: SubscriptionTopic[T]
) -> AsyncIterator[Notifications[T]]:
    """Subscribe to new notices. Raises the error of the node, or
    Unavailable(`node_unreachable`)."""
    async with _follow(calls, token, topic) as channel:
        notifications = Notifications[T](channel)
        await anext(notifications)
        yield notifications


@trio.as_safe_channel  # type: ignore[attr-defined, untyped-decorator]  # trio-typing is older
async def _follow(
    calls: Calls, token: str | None, topic: SubscriptionTopic[Any]
) -> AsyncGenerator[Any]:
    """Yields None when subscribed, then notices, and at the end the error that stopped it."""
    # Imported here, because most programs only call.
    from p2p_aios.sdk.socket import open_socket

    nodes = calls.nodes
    progress: _Progress | None = None
    failures, polls = 0, False
    while True:
        url, before = nodes.url, progress and progress.place
        node = nodes.transport
        try:
            await node.greet()
            opening: Any = nullcontext(node)
            if not polls:
                opening = open_socket(url, await node.socket_token() or token, node.tls)
            async with opening as socket:
                tip = await (_height(calls, socket) if polls else _subscribe(calls, socket, topic))
                if progress is None:
                    progress = _Progress(tip)
                    yield None
                reader = _Reader(calls, socket, topic, progress, tip, node.greet)
                while True:
                    for notice in await (reader.poll() if polls else reader.next_batch()):
                        yield notice
        except AiosError as fault:
            failures = failures + 1 if before == (progress and progress.place) else 1
            is_final = isinstance(fault, Invalid) or fault.has(Trait.BEHIND)
            if node.proxy is not None and topic.past is not None and not (polls or is_final):
                failures, polls = 0, True
                continue
            is_lost = progress is not None and topic.past is None
            if is_final or is_lost or failures >= nodes.tries * nodes.count:
                yield fault
                return
        if nodes.url == url:
            nodes.leave()
        if failures % nodes.count == 0:
            pause_s = min(PAUSE_S_FIRST * 2 ** (failures // nodes.count - 1), PAUSE_S_MAX)
            await trio.sleep(pause_s * random.uniform(0.5, 1))


async def _subscribe(calls: Calls, socket: "NodeSocket", topic: SubscriptionTopic[Any]) -> Height:
    """Subscribe. Returns a height of the node after that. Notices of all later blocks will
    arrive."""
    await socket.call("subscribe", topic.params)
    return await _height(calls, socket)


async def _height(calls: Calls, socket: "NodeSocket") -> Height:
    status: NodeStatus = calls.read(NodeStatus, await socket.call("node.status", {}))
    return status.height


class _Progress:
    """The notices that were received: all of earlier blocks, and some of one block."""

    def __init__(self, height: Height) -> None:
        """Start after the block at `height`."""
        self.place = (height, ALL)
        """Height of the last block, and the number of its notices that were received."""
        self._known = self.place
        """Notices that this connection need not send again: all of earlier blocks, and this many of
        one."""
        self._met = 0
        """Number of notices of this block that the connection has sent."""

    def resume(self) -> Height:
        """Continue with another connection. Returns the first block to read."""
        self._known, self._met = self.place, 0
        height, taken = self.place
        return Height(height + 1) if taken == ALL else height

    def complete(self, height: Height) -> None:
        """All blocks up to `height` are read."""
        self.place = self._known = (height, ALL)

    def pass_over(self, height: Height) -> None:
        """There are no more notices up to `height`."""
        self.place = max(self.place, (height, ALL))

    def take(self, height: Height) -> bool:
        """Count a notice of the block at `height`. Returns whether it is new."""
        known, taken = self._known
        self._met += height == known
        if height < known or (height == known and self._met <= taken):
            return False
        self.place = (height, self.place[1] + 1 if height == self.place[0] else 1)
        return True


class _Reader[T]:
    """Reads notices from one connection: first those that were missed up to `tip`, then new
    ones."""

    def __init__(
        self,
        calls: Calls,
        socket: "NodeSocket",
        topic: SubscriptionTopic[T],
        progress: _Progress,
        tip: Height,
        greet: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint,
    ) -> None:
        """greet: `Transport.greet` of its node. Raises Unavailable(`subscription_gap`)."""
        self._greet = greet
        self._calls = calls
        self._socket = socket
        self._topic = topic
        self._progress = progress
        self._tip = tip
        self._stood = tip
        """Height of the node, at least QUIET_S_MAX before it is asked again."""
        self._next = progress.resume()
        self._summaries: deque[BlockSummary] = deque()
        if tip - self._next >= GAP_BLOCKS_MAX:
            raise Unavailable(
                "subscription_gap",
                f"{tip - self._next + 1} blocks were missed from height {self._next} on, which is "
                "too many; read them with blocks(), then subscribe again",
                Trait.BEHIND,
            )

    async def next_batch(self) -> list[T]:
        """New notices of the next missed block, or the next new notice. The list may be empty."""
        past = self._topic.past
        if past is None:
            return [await self._live()]
        if self._next > self._tip:
            return self._new([await self._live()])
        notices = self._new(await past(self._socket, await self._next_summary()))
        self._progress.complete(self._next)
        self._next = Height(self._next + 1)
        return notices

    async def poll(self) -> list[T]:
        """As `next_batch`, for a connection on which the node sends nothing by itself."""
        while self._next > self._tip:
            await trio.sleep(POLL_S)
            self._tip = await _height(self._calls, self._socket)
        return await self.next_batch()

    async def _next_summary(self) -> BlockSummary:
        if not self._summaries:
            page = {"first": self._next, "count": min(PAGE_MAX, self._tip - self._next + 1)}
            answer = await self._socket.call("block.range", page)
            self._summaries.extend(self._calls.read(BlockSummaries, answer))
        if not self._summaries or self._summaries[0].header.height != self._next:
            raise Unavailable(
                "answer_malformed",
                f"the node left out block {self._next}",
                Trait.ELSEWHERE,
                Trait.UNDECIDED,
            )
        return self._summaries.popleft()

    async def _live(self) -> T:
        """Raises Unavailable(`node_not_ready`) if the node is stalled, and another one is not."""
        nodes, asked_s = self._calls.nodes, trio.current_time()
        while True:
            with trio.move_on_after(QUIET_S_MAX if nodes.count == 1 else min(QUIET_S_MAX, READY_S)):
                notice: T = self._calls.read(self._topic.kind, await self._socket.next_notice())
                return notice
            # On this connection, so that it is noticed if it is dead.
            height = await _height(self._calls, self._socket)
            if trio.current_time() >= asked_s + QUIET_S_MAX:
                self._progress.pass_over(self._stood)
                self._stood, asked_s = height, trio.current_time()
            await self._greet()

    def _new(self, notices: Sequence[T]) -> list[T]:
        return [each for each in notices if self._progress.take(self._topic.height_of(each))]

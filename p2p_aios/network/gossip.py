"""Gossip: sends blocks, batches of transactions and announcements to all nodes.

Each message costs every node about a millisecond of processor time. So senders should put several
items into one message, up to `MESSAGE_BYTES_TARGET`. For larger data, announce it, and let others
request it. Messages can get lost. If a consumer is too slow, the oldest messages are dropped.
"""

import logging
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Any, Final

import trio
from libp2p.tools.anyio_service import background_trio_service

from p2p_aios.errors import Invalid, invariant
from p2p_aios.network.host import Host
from p2p_aios.network.lifetime import open_shielded
from p2p_aios.network.pubsub import MESSAGE_BYTES_MAX, make_pubsub, origin_of
from p2p_aios.network.topics import GossipMessage, Topic, ValidationResult

QUEUE_MESSAGES_MAX: Final = 1024
QUEUE_BYTES_MAX: Final = 16 << 20
"""Largest total size of waiting messages in one topic."""

log = logging.getLogger(__name__)


Validate = Callable[[GossipMessage], Awaitable[ValidationResult]]
"""Decides whether a message is accepted and passed on, within `pubsub.VALIDATION_S_MAX` seconds. It
may keep the decoded content, because accepted messages are delivered in the same order for each
peer."""


class Messages:
    """The accepted messages of a topic: `async for message in messages`."""

    def __init__(self) -> None:
        self._waiting: deque[GossipMessage] = deque()
        self._bytes = 0
        self._arrived = trio.Event()
        self.dropped = 0
        """Number of messages that were dropped because the consumer was too slow."""

    def put(self, message: GossipMessage) -> None:
        """Add a message. If there are too many, drop the oldest ones."""
        self._waiting.append(message)
        self._bytes += len(message.data)
        while len(self._waiting) > QUEUE_MESSAGES_MAX or self._bytes > QUEUE_BYTES_MAX:
            self._bytes -= len(self._waiting.popleft().data)
            self.dropped += 1
        self._arrived.set()

    def __aiter__(self) -> AsyncIterator[GossipMessage]:
        return self

    async def __anext__(self) -> GossipMessage:
        while not self._waiting:
            self._arrived = trio.Event()
            await self._arrived.wait()
        await trio.lowlevel.checkpoint()
        message = self._waiting.popleft()
        self._bytes -= len(message.data)
        return message


class Gossip:
    """The running gossip service. Create it with `open_gossip`."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._names = {topic: host.config.protocol(topic) for topic in Topic}
        self._topics = {name: topic for topic, name in self._names.items()}
        self._joined: dict[Topic, tuple[Validate, Messages]] = {}
        self._pubsub = make_pubsub(host, frozenset(self._topics), self._judge)

    async def join(self, topic: Topic, validate: Validate) -> Messages:
        """Join a topic. Messages that `validate` accepts are delivered and passed on."""
        invariant(topic not in self._joined, f"joined {topic} twice")
        messages = Messages()
        self._joined[topic] = (validate, messages)
        await self._pubsub.subscribe(self._names[topic])
        return messages

    async def publish(self, topic: Topic, data: bytes) -> None:
        """Send a message to all members of the topic. Returns when it is queued for our peers.

        We do not receive our own messages. Raises Invalid(`too_large`).
        """
        if len(data) > MESSAGE_BYTES_MAX:
            raise Invalid(
                "too_large",
                f"the message has {len(data)} bytes, but the limit is {MESSAGE_BYTES_MAX};"
                " announce its CID, and let others request it",
                limit=MESSAGE_BYTES_MAX,
            )
        await self._pubsub.publish(self._names[topic], data)

    async def reconsider(self, message: GossipMessage, validate: Validate) -> None:
        """Judge a message again that was ignored when it came, because there was no time for it.

        The verdict has the same effects as a first one.
        """
        verdict = await self._deliver(message, validate)
        await self._pubsub.conclude_late(message.peer, message.envelope, verdict)

    @property
    def dropped(self) -> int:
        """Number of dropped messages in all topics."""
        return sum(messages.dropped for _, messages in self._joined.values())

    def neighbours(self, topic: Topic) -> frozenset[bytes]:
        """Peers to which we send the messages of a topic directly."""
        mesh = self._pubsub.router.mesh.get(self._names[topic], ())
        return frozenset(peer.to_bytes() for peer in mesh)

    async def _judge(self, peer: bytes, msg: Any) -> ValidationResult:
        topic = self._topics[msg.topicIDs[0]]
        validate, _ = self._joined[topic]
        message = GossipMessage(topic, peer, origin_of(msg), msg.data, msg.SerializeToString())
        return await self._deliver(message, validate)

    async def _deliver(self, message: GossipMessage, validate: Validate) -> ValidationResult:
        """Give a message to the consumer of its topic if `validate` accepts it."""
        _, messages = self._joined[message.topic]
        try:
            verdict = await validate(message)
        except Exception:  # an error in our code, so no peer is to blame
            log.exception("validating %s gossip failed", message.topic)
            return ValidationResult.IGNORE
        if verdict is ValidationResult.ACCEPT:
            messages.put(message)
        return verdict


@asynccontextmanager
async def open_gossip(host: Host) -> AsyncIterator[Gossip]:
    """Start gossip on a running host."""
    gossip = Gossip(host)
    pubsub = gossip._pubsub

    @asynccontextmanager
    async def run() -> AsyncIterator[Gossip]:
        try:
            async with background_trio_service(pubsub.router), background_trio_service(pubsub):
                await pubsub.wait_until_ready()
                yield gossip
        finally:
            pubsub.seen_messages.stop()

    async with open_shielded(run) as running:
        yield running

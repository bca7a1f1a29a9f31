"""The gossipsub of libp2p, with a new receiving side that withstands dishonest peers.

A peer can end a process with py-libp2p 0.8.1 by a malformed protobuf or by a signed message with a
malformed key. An exception in a validator or in a stream handler also ends it. In addition, libp2p
starts a task for each message, answers repeated requests (IWANT) again and again, and keeps data
for every topic name that a peer invents.

`GuardedPubsub` reads and checks everything that arrives, with a limited speed for each peer
(`UNITS_PER_S`). `router.GuardedRouter` handles the control entries. The sending side is that of
libp2p.
"""

import logging
import time
import weakref
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Any, Final

import trio
from google.protobuf.message import DecodeError
from libp2p.peer.id import ID
from libp2p.pubsub.pb import rpc_pb2
from libp2p.pubsub.pubsub import Pubsub
from libp2p.pubsub.validators import signature_validator

from p2p_aios.codec.frames import FrameBuffer, read_varint_header
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.network.host import Host
from p2p_aios.network.penalties import GARBAGE, NUISANCE, REJECTED
from p2p_aios.network.rate_limit import RateLimiter, is_crowded
from p2p_aios.network.router import GuardedRouter
from p2p_aios.network.topics import ValidationResult
from p2p_aios.network.turns import EagerLock
from p2p_aios.network.wire import FRAME_BYTES_MAX, Stream

MESSAGE_BYTES_MAX: Final = 900_000
"""Largest message. libp2p silently drops messages above 1 MiB, including their envelope."""
VALIDATION_S_MAX: Final = 5.0
SUBSCRIPTIONS_PER_RPC_MAX: Final = 32
MESSAGES_PER_RPC_MAX: Final = 512
CONTROL_PER_RPC_MAX: Final = 256
"""Largest number of control entries in one RPC. An honest peer sends a few for each topic."""
STREAMS_PER_PEER_MAX: Final = 4
"""Largest number of inbound streams of one peer. It needs one, and some for closing connections."""
UNITS_PER_S: Final = 2000
"""Limit for one peer. A message, a control entry and an empty RPC are one unit each. A unit can
take a millisecond of our time. We read more slowly from a peer that sends more. An honest peer
never does."""
UNITS_BURST: Final = 8000
SEQUENCE_BYTES: Final = 8
PEER_ID_BYTES_MAX: Final = 64

log = logging.getLogger(__name__)


Judge = Callable[[bytes, Any], Awaitable[ValidationResult]]
"""(peer that sent it to us, protobuf message) -> result. The message is signed and new."""


class _PeerQueues(dict[Any, Any]):
    """The outbound queue of each peer. A queue is closed when another one takes its place.

    If a peer comes back quickly, libp2p may open two streams to it at once. The task of the first
    would wait at its queue for ever, and keep the whole connection in memory.
    """

    def __setitem__(self, peer_id: Any, queue: Any) -> None:
        if peer_id in self:
            self[peer_id].close()
        super().__setitem__(peer_id, queue)


class GuardedPubsub(Pubsub):
    """Reads and checks all inbound messages, and penalizes peers for invalid ones."""

    def __init__(
        self,
        host: Host,
        router: GuardedRouter,
        topics: frozenset[str],
        judge: Judge,
    ) -> None:
        super().__init__(
            host.lib,
            router,
            # Without signatures, a message with a false sender could suppress an honest one.
            strict_signing=True,
            allowed_topics=topics,
            max_subscriptions_per_peer=len(topics),
            max_inbound_rpc_size=FRAME_BYTES_MAX,
        )
        self.peer_queues = _PeerQueues()
        self._judge = judge
        self._blame, self._is_known = host.penalize, host.is_known
        self._readers: Counter[Any] = Counter()
        self._limiters: dict[Any, RateLimiter] = {}
        self._writing: weakref.WeakKeyDictionary[Any, EagerLock] = weakref.WeakKeyDictionary()
        # libp2p starts with the time in seconds and adds one for each message. A node that sends
        # more than one per second would use the same numbers again after a restart, and be ignored.
        self.counter = time.time_ns()

    async def stream_handler(self, stream: Any) -> None:
        """Read RPCs until the stream ends, one at a time. So a peer waits only for its own work."""
        peer_id = stream.muxed_conn.peer_id
        reader, buffer = Stream(stream), FrameBuffer(FRAME_BYTES_MAX, read_varint_header)
        if self._readers[peer_id] >= STREAMS_PER_PEER_MAX:
            self._blame(reader.peer, NUISANCE, "too_many_streams")
            await reader.reset()
            return
        # Known peers need a second stream when they come back after a break.
        if is_crowded(self._readers, peer_id, STREAMS_PER_PEER_MAX) and not self._is_known(
            reader.peer
        ):
            await reader.reset()
            return
        self._readers[peer_id] += 1
        try:
            while self.manager.is_running and (data := await reader.read()):
                buffer.feed(data)
                while (frame := buffer.next_frame()) is not None:
                    rpc = _parse_rpc(frame)
                    await self._throttle(peer_id, rpc)
                    await self._handle_rpc(peer_id, rpc)
        except Invalid as error:
            self._blame(reader.peer, GARBAGE, error.code)
            await reader.reset()
            self._handle_dead_peer(peer_id)
        except Unavailable:
            await reader.reset()
        finally:
            self._readers[peer_id] -= 1
            if not self._readers[peer_id]:
                del self._readers[peer_id]
                self._limiters.pop(peer_id, None)
                self._forget_all_subscriptions(peer_id)

    async def write_msg(self, stream: Any, rpc_msg: Any) -> bool:
        """Write one RPC at a time to a stream. Returns whether it was written.

        libp2p writes to one stream from several tasks, and a large RPC in several parts. Without
        this lock the parts mix, the peer reads garbage, and it bans us. A part that could not be
        written has the same effect, so the stream ends then.
        """
        async with self._writing.setdefault(stream, EagerLock()):
            try:
                return bool(await super().write_msg(stream, rpc_msg))
            except Exception:  # noqa: BLE001 - a dozen types, as in `wire.Stream`
                await Stream(stream).reset()
                self._handle_dead_peer(stream.muxed_conn.peer_id)
                return False

    async def _throttle(self, peer_id: Any, rpc: Any) -> None:
        limiter = self._limiters.setdefault(peer_id, RateLimiter(UNITS_PER_S, UNITS_BURST))
        units = max(1, len(rpc.publish) + _count_control(rpc))
        await trio.sleep(limiter.spend(units, trio.current_time()))

    def _forget_all_subscriptions(self, peer_id: Any) -> None:
        """Forget the subscriptions of a peer when its stream to us ends.

        libp2p forgets them when our stream to the peer ends. The peer sends them again only after a
        new connection.
        """
        if peer_id not in self._readers:
            super()._forget_all_subscriptions(peer_id)

    async def _handle_new_peer(self, peer_id: Any) -> None:
        """Open a new stream to a peer that has come back before libp2p noticed that it was gone.

        If we know its subscriptions, it joins the mesh at once, and not at the next heartbeat.
        """
        self._drop_dead_stream(peer_id)
        joined = set(self.topic_ids)
        await super()._handle_new_peer(peer_id)
        # libp2p registers the peer only after it has written our subscriptions. The peer would
        # never hear of a topic that we have joined in the meantime.
        for topic in sorted(set(self.topic_ids) - joined):
            packet, announcement = self._build_announce_rpc(topic, subscribe=True)
            if (queue := self.peer_queues.get(peer_id)) is not None:
                self._enqueue_or_retry_announce(peer_id, queue, packet, announcement)
        for topic, peers in tuple(self.peer_topics.items()):
            if peer_id in peers:
                await self.router.on_peer_subscribed(peer_id, topic)

    async def handle_dead_peer_queue(self) -> None:
        """Also handle a lost stream if the peer has another connection. libp2p does not."""
        async with self.dead_peer_receive_channel:
            self.event_handle_dead_peer_queue_started.set()
            async for peer_id in self.dead_peer_receive_channel:
                self._drop_dead_stream(peer_id)

    def _drop_dead_stream(self, peer_id: Any) -> None:
        """Forget our stream to a peer if its connection has ended. libp2p then opens a new one."""
        stream = self.peers.get(peer_id)
        if stream is not None and stream.muxed_conn.event_shutting_down.is_set():
            self._handle_dead_peer(peer_id)

    async def _handle_rpc(self, peer_id: Any, rpc: Any) -> None:
        for subscription in rpc.subscriptions:
            self.handle_subscription(peer_id, subscription)
        for message in rpc.publish:
            await self.push_msg(peer_id, message)
        if rpc.HasField("control"):
            await self.router.handle_rpc(rpc, peer_id)

    async def push_msg(self, msg_forwarder: Any, msg: Any) -> None:
        """Check a message. If it is accepted, deliver it and pass it on. Our own need no check."""
        if msg_forwarder == self.my_id:
            self._mark_msg_seen(msg)
            await self.router.publish(msg_forwarder, msg)
            return
        try:
            verdict = await self._examine(msg_forwarder.to_bytes(), msg)
        except Exception:  # an error in our check must not end the process
            log.exception("judging a gossip message failed")
            return
        await self._conclude(msg_forwarder, msg, verdict)

    async def conclude_late(self, peer: bytes, envelope: bytes, verdict: ValidationResult) -> None:
        """Act on a new verdict about a message that was ignored when it came from `peer`."""
        try:
            await self._conclude(ID(peer), rpc_pb2.Message.FromString(envelope), verdict)
        except Exception:  # libp2p has many types, and none must end the process
            log.exception("passing on a gossip message failed")

    async def _conclude(self, msg_forwarder: Any, msg: Any, verdict: ValidationResult) -> None:
        if verdict is ValidationResult.ACCEPT:
            await self.router.publish(msg_forwarder, msg)
        elif verdict is ValidationResult.REJECT:
            self._blame(msg_forwarder.to_bytes(), REJECTED, "gossip_rejected")

    async def _examine(self, peer: bytes, msg: Any) -> ValidationResult:
        if len(msg.topicIDs) != 1 or len(msg.data) > MESSAGE_BYTES_MAX:
            return ValidationResult.REJECT
        if len(msg.seqno) != SEQUENCE_BYTES or len(msg.from_id) > PEER_ID_BYTES_MAX:
            return ValidationResult.REJECT
        if msg.topicIDs[0] not in self.topic_ids or self._is_msg_seen(msg):
            return ValidationResult.IGNORE
        if msg.from_id == self.my_id.to_bytes():
            return ValidationResult.IGNORE
        if not _is_signed(msg):
            return ValidationResult.REJECT
        # Do this before the check, so that copies from other peers are not checked as well.
        self._mark_msg_seen(msg)
        verdict = ValidationResult.IGNORE
        with trio.move_on_after(VALIDATION_S_MAX):
            verdict = await self._judge(peer, msg)
        return verdict


def _parse_rpc(frame: bytes) -> Any:
    """Raises Invalid(`rpc_malformed`)."""
    rpc = rpc_pb2.RPC()
    try:
        rpc.ParseFromString(frame)
    except DecodeError:
        raise Invalid("rpc_malformed", "a gossip RPC is not a protobuf") from None
    if (
        len(rpc.subscriptions) > SUBSCRIPTIONS_PER_RPC_MAX
        or len(rpc.publish) > MESSAGES_PER_RPC_MAX
        or _count_control(rpc) > CONTROL_PER_RPC_MAX
    ):
        raise Invalid("rpc_malformed", "a gossip RPC has too many entries")
    return rpc


def _count_control(rpc: Any) -> int:
    control = rpc.control
    return sum(map(len, (control.ihave, control.iwant, control.graft, control.prune)))


def _is_signed(msg: Any) -> bool:
    """The check of libp2p, which may raise any exception."""
    try:
        return bool(signature_validator(msg))
    except Exception:  # noqa: BLE001 - a key that does not parse signed nothing
        return False


def make_pubsub(host: Host, topics: frozenset[str], judge: Judge) -> GuardedPubsub:
    """Create the gossip service of a host. It does not run yet."""
    return GuardedPubsub(host, GuardedRouter(), topics, judge)


def origin_of(msg: Any) -> bytes:
    """Binary id of the peer that created a message."""
    return bytes(ID(msg.from_id).to_bytes())

"""Committee streams: send votes, certificates and proposals between the members of a committee.

Each member opens two streams to each other member: an *urgent* one for votes and certificates, and
a *bulk* one for proposals. So a vote never waits for a proposal of 512 KiB. On the connection,
frames of at most 64 KiB from both streams take turns. Only members of the committee may open such
streams. The other side answers with one byte. After that, the peer counts as joined.

Messages can get lost, and are not sent again: a full queue drops its oldest frames, and all waiting
frames are lost when a peer leaves. Consensus repeats its important messages.

A peer has left in these cases:

- its stream ends, for example because its process was killed;
- its connection was silent for too long (`connection.SILENCE_S`), because it is stopped or
  unplugged;
- it did not read for 5 s (a limit of libp2p).
"""

import logging
from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass, field
from functools import partial
from typing import Final

import trio

from p2p_aios.codec.frames import FrameBuffer
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.network.host import Host
from p2p_aios.network.identity import format_peer
from p2p_aios.network.outbox import FrameQueue
from p2p_aios.network.turns import send_eagerly
from p2p_aios.network.wire import FRAME_BYTES_MAX, Stream

URGENT_BYTES_MAX: Final = 64 * 1024
"""Largest frame on an urgent stream."""
BULK_BYTES_MAX: Final = FRAME_BYTES_MAX
"""Largest frame on a bulk stream."""
EVENTS_MAX: Final = 64
"""Largest number of waiting events. Above it, no more data is read from peers, and nothing is
written to a peer that joins. So a member must always read `CommitteeStreams.events`."""
URGENT_QUEUED_MAX: Final = 1024
URGENT_QUEUED_BYTES_MAX: Final = 4 << 20
BULK_QUEUED_MAX: Final = 16
BULK_QUEUED_BYTES_MAX: Final = 8 << 20
ACCEPT_S_MAX: Final = 5.0
RETRY_S: Final = 0.2
RETRY_S_MAX: Final = 2.0
ACCEPTED: Final = b"\x01"

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class PeerJoined:
    """A member has accepted our streams. Messages to it can arrive from now on."""

    peer: bytes


@dataclass(frozen=True, slots=True)
class PeerLeft:
    """Our streams to a member have ended, and we try to open them again.

    There is no such event for peers that `set_committee` has removed.
    """

    peer: bytes


@dataclass(frozen=True, slots=True)
class Frame:
    """A frame from a member."""

    peer: bytes
    data: bytes
    urgent: bool


CommitteeEvent = PeerJoined | PeerLeft | Frame


@dataclass(slots=True, eq=False)
class _Lane:
    """One of the two streams to a peer."""

    protocol: str
    outbox: FrameQueue


@dataclass(slots=True, eq=False)
class _Link:
    """Our two streams to one member."""

    peer: bytes
    urgent: _Lane
    bulk: _Lane
    is_joined: bool = False
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)

    @property
    def lanes(self) -> tuple[_Lane, _Lane]:
        return self.urgent, self.bulk


class CommitteeStreams:
    """All committee streams of a node. `run` does the work."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._protocols = {
            True: host.config.protocol("committee-urgent"),
            False: host.config.protocol("committee-bulk"),
        }
        self._members: frozenset[bytes] = frozenset()
        self._links: dict[bytes, _Link] = {}
        self._inbound: dict[tuple[bytes, bool], Stream] = {}
        self._nursery: trio.Nursery | None = None
        self._send_event: trio.MemorySendChannel[CommitteeEvent]
        self.events: trio.MemoryReceiveChannel[CommitteeEvent]
        """All events, in order for each peer: `async for event in committee.events`."""
        self._send_event, self.events = trio.open_memory_channel(EVENTS_MAX)
        self._dropped_before = 0
        for urgent, protocol in self._protocols.items():
            host.serve(protocol, partial(self._receive, urgent))

    def set_committee(self, peers: Collection[bytes]) -> None:
        """Set the members. If we are not one of them, we neither open nor accept streams.

        Streams to and from former members are closed.
        """
        members = frozenset(peers)
        self._members = members if self._host.peer in members else frozenset()
        others = self._members - {self._host.peer}
        self._host.set_known("committee", others)
        for peer in self._links.keys() - others:
            link = self._links.pop(peer)
            self._dropped_before += sum(lane.outbox.dropped for lane in link.lanes)
            link.scope.cancel()
        for peer in others - self._links.keys():
            self._links[peer] = self._make_link(peer)
            if self._nursery is not None:
                self._nursery.start_soon(self._keep, self._links[peer])
        for (peer, _), stream in tuple(self._inbound.items()):
            if peer not in others and self._nursery is not None:
                self._nursery.start_soon(stream.reset)

    def send(self, peer: bytes, data: bytes, *, urgent: bool) -> bool:
        """Send a frame to a member. Returns False, and drops the frame, if it has not joined.

        Raises Invalid(`too_large`).
        """
        limit = URGENT_BYTES_MAX if urgent else BULK_BYTES_MAX
        if len(data) > limit:
            raise Invalid(
                "too_large",
                f"the frame has {len(data)} bytes, but the limit is {limit}",
                limit=limit,
            )
        link = self._links.get(peer)
        if link is None or not link.is_joined:
            return False
        (link.urgent if urgent else link.bulk).outbox.put(data)
        return True

    def broadcast(self, data: bytes, *, urgent: bool) -> int:
        """Send a frame to all joined members. Returns their number.

        Raises Invalid(`too_large`).
        """
        return sum(self.send(peer, data, urgent=urgent) for peer in tuple(self._links))

    @property
    def dropped(self) -> int:
        """Number of frames that full queues have dropped."""
        lanes = [lane for link in self._links.values() for lane in link.lanes]
        return self._dropped_before + sum(lane.outbox.dropped for lane in lanes)

    @property
    def others(self) -> frozenset[bytes]:
        """The other members. Empty if we are not a member."""
        return self._members - {self._host.peer}

    def joined(self) -> frozenset[bytes]:
        """Members that have accepted our streams."""
        return frozenset(link.peer for link in self._links.values() if link.is_joined)

    async def run(self) -> None:
        """Keep the streams open until this is cancelled."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            for link in self._links.values():
                nursery.start_soon(self._keep, link)
            await trio.sleep_forever()

    def _make_link(self, peer: bytes) -> _Link:
        return _Link(
            peer,
            _Lane(self._protocols[True], FrameQueue(URGENT_QUEUED_MAX, URGENT_QUEUED_BYTES_MAX)),
            _Lane(self._protocols[False], FrameQueue(BULK_QUEUED_MAX, BULK_QUEUED_BYTES_MAX)),
        )

    async def _keep(self, link: _Link) -> None:
        """Keep the streams to a member open, until it is no longer a member."""
        with link.scope:
            retry_s = RETRY_S
            while True:
                await self._host.wait_connected(link.peer)
                if await self._hold(link):
                    retry_s = RETRY_S
                await trio.sleep(retry_s)
                retry_s = min(2 * retry_s, RETRY_S_MAX)

    async def _hold(self, link: _Link) -> bool:
        """Open the streams and write until they end. Returns whether the peer accepted them."""
        streams: list[Stream] = []
        try:
            with trio.move_on_after(ACCEPT_S_MAX):
                for lane in link.lanes:
                    streams.append(await self._host.open_stream(link.peer, lane.protocol))
                for stream in streams:
                    if await stream.read() != ACCEPTED:
                        return False
                link.is_joined = True
            if not link.is_joined:
                return False
            log.debug("peer=%s committee streams open", format_peer(link.peer))
            await self._send_event.send(PeerJoined(link.peer))
            await self._write_until_lost(link, streams)
        except Unavailable as error:
            log.debug("peer=%s committee streams: %s", format_peer(link.peer), error.message)
        finally:
            was_joined = await self._let_go(link, streams)
        return was_joined

    async def _let_go(self, link: _Link, streams: list[Stream]) -> bool:
        was_joined, link.is_joined = link.is_joined, False
        for lane in link.lanes:
            lane.outbox.clear()
        for stream in streams:
            await stream.reset()
        if was_joined:
            await self._send_event.send(PeerLeft(link.peer))
        return was_joined

    async def _write_until_lost(self, link: _Link, streams: list[Stream]) -> None:
        """Write until one of the streams ends."""
        async with trio.open_nursery() as nursery:

            async def until_lost(work: Callable[[], Awaitable[None]]) -> None:
                try:
                    await work()
                except Unavailable as error:
                    log.debug("peer=%s %s", format_peer(link.peer), error.message)
                nursery.cancel_scope.cancel()

            for lane, stream in zip(link.lanes, streams, strict=True):
                nursery.start_soon(until_lost, partial(_write_forever, lane, stream))
                nursery.start_soon(until_lost, partial(_watch_end, stream))

    async def _receive(self, urgent: bool, stream: Stream) -> None:
        """Read one inbound stream until it ends.

        Raises Invalid(`frame_too_large`), Unavailable(`stream_lost`).
        """
        if stream.peer not in self._members:
            raise Unavailable(
                "not_a_member", "only members of the committee may open committee streams"
            )
        key = (stream.peer, urgent)
        older = self._inbound.pop(key, None)
        self._inbound[key] = stream
        try:
            if older is not None:
                await older.reset()
            await stream.write(ACCEPTED)
            buffer = FrameBuffer(URGENT_BYTES_MAX if urgent else BULK_BYTES_MAX)
            while (data := await stream.read()) and stream.peer in self._members:
                buffer.feed(data)
                while (frame := buffer.next_frame()) is not None:
                    await send_eagerly(self._send_event, Frame(stream.peer, frame, urgent))
            await stream.reset()
        finally:
            if self._inbound.get(key) is stream:
                del self._inbound[key]


async def _write_forever(lane: _Lane, stream: Stream) -> None:
    while True:
        await stream.write(await lane.outbox.take_batch())


async def _watch_end(stream: Stream) -> None:
    """Wait for the end of the stream. The other side writes nothing more."""
    await stream.read()

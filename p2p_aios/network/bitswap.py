"""Bitswap 1.2: exchanges blocks with IPFS programs.

A program sends the CIDs that it wants. Unlike with `requests`, the answer comes on another stream,
which the side that has the blocks opens.

Strangers use this, so everything has a limit. This node forgets wants for blocks that it does not
have, and the others ask again. It accepts only blocks that it has asked for. For all IPFS programs
together, it does a limited amount of work in each second.

py-libp2p has a bitswap, too. It keeps every block that a peer sends, and it answers on the stream
of the question, where other programs do not listen. Here, only its message type is used.

Source: Bitswap specification (specs.ipfs.tech/bitswap-protocol).
"""

import logging
from collections import Counter
from dataclasses import dataclass, field
from typing import Any, Final, Protocol

import trio
from google.protobuf.message import DecodeError
from libp2p.bitswap.pb.bitswap_pb2 import Message
from libp2p.utils import encode_varint_prefixed

from p2p_aios.codec.cid import cid_of, is_cid, is_fragment, version_1_of
from p2p_aios.codec.frames import FrameBuffer, read_varint_header
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.network.host import Host
from p2p_aios.network.identity import format_peer
from p2p_aios.network.rate_limit import RateLimiter, is_crowded
from p2p_aios.network.wire import Stream
from p2p_aios.units import Cid

PROTOCOL: Final = "/ipfs/bitswap/1.2.0"
BLOCK_BYTES_MAX: Final = 2 << 20
"""Largest block. IPFS programs accept no larger ones."""
MESSAGE_BYTES_MAX: Final = 4 << 20
"""Largest message of a peer from which we want a block."""
WANTS_BYTES_MAX: Final = 512 << 10
"""Largest message of the others."""
CID_BYTES_MAX: Final = 128
"""Wants with longer CIDs are ignored."""
WANTS_MAX: Final = 1024
"""Largest number of wants of one peer that wait for an answer."""
ANSWERS_MAX: Final = 1024
"""Largest number of blocks, and of other answers, that are looked at in one message. Otherwise, a
message with a million empty ones would delay votes for seconds."""
STREAMS_MAX: Final = 16
"""Largest number of streams of one peer that are read at the same time. Each may need memory for a
whole message."""
PEERS_MAX: Final = 128
"""Largest number of peers whose wants wait."""
SENDING_MAX: Final = 8
"""Largest number of peers to which blocks are sent at the same time."""
TURN_MESSAGES: Final = 32
"""After so many messages to a peer, it is the turn of others that wait."""
SMALL_BYTES: Final = 1024
"""A block of this size is sent even if the peer only asked whether we have it."""
UNIT_BYTES: Final = 8 << 10
"""Sending so many bytes is about as much work as reading one want."""
UNITS_PER_S: Final = 512
"""Limit for all peers together: 512 wants or 4 MiB in each second. To encrypt this takes about a
tenth of a processor's time, and more could delay votes. HTTP is faster, in a process of its own."""
UNITS_BURST: Final = 2048
WAIT_S_MAX: Final = 5.0
"""If there is more work than this, new messages are ignored."""
IDLE_S_MAX: Final = 60.0
"""Time limit for the next message on a stream."""
WRITE_S_MAX: Final = 20.0
"""Time limit for sending one message."""
_OLD_PREFIX: Final = b"\x00\x70\x12\x20"
"""Version, codec and hash of a block that was wanted by a CID of version 0."""

log = logging.getLogger(__name__)


class BlockSource(Protocol):
    """The blocks that everybody may have."""

    def size(self, cid: Cid) -> int | None:
        """Size of a block in bytes. None if it is absent."""
        ...

    async def read(self, cid: Cid) -> bytes | None: ...


@dataclass(frozen=True, slots=True)
class _Want:
    """What a peer wants to have or to know."""

    is_question: bool
    """Whether it only asks if we have the block."""
    needs_denial: bool
    """Whether it wants to know that we do not have the block."""


@dataclass(slots=True)
class _Hope:
    """A block that we want from a peer."""

    ended: trio.Event = field(default_factory=trio.Event)
    data: bytes | None = None


class Bitswap:
    """Sends blocks to IPFS programs, and fetches theirs. `run` sends the answers."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._source: BlockSource | None = None
        self._nursery: trio.Nursery | None = None
        self._wants: dict[bytes, dict[Cid, _Want]] = {}
        """By peer. Each of them has a task that sends the answers."""
        self._hopes: dict[tuple[bytes, Cid], _Hope] = {}
        self._reading: Counter[bytes] = Counter()
        """Number of streams that are read, by peer."""
        self._sending = trio.Semaphore(SENDING_MAX)
        self._limiter = RateLimiter(UNITS_PER_S, UNITS_BURST)
        self.blocks_sent = 0
        """Number of blocks that this node has sent."""
        host.serve(PROTOCOL, self._receive)

    def serve(self, source: BlockSource) -> None:
        """Send blocks from `source`. Before this call, the node has none."""
        self._source = source

    async def run(self) -> None:
        """Run until cancelled."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            await trio.sleep_forever()

    async def fetch(self, peer: bytes, cid: Cid, deadline_s: float) -> bytes:
        """Get a block from a connected peer.

        Raises Unavailable: `blob_absent`, `request_timed_out`, `peer_not_connected`,
        `stream_refused`, `stream_lost`.
        """
        hope = self._hopes.setdefault((peer, cid), _Hope())
        try:
            with trio.fail_after(deadline_s):
                await self._ask(peer, cid, hope)
        except trio.TooSlowError:
            raise Unavailable(
                "request_timed_out",
                f"{format_peer(peer)} did not send the block within {deadline_s} s",
                Trait.SLOW,
            ) from None
        finally:
            self._hopes.pop((peer, cid), None)
        if hope.data is None:
            raise Unavailable("blob_absent", "the peer does not have the block", Trait.UNSERVED)
        return hope.data

    async def _ask(self, peer: bytes, cid: Cid, hope: _Hope) -> None:
        question = Message()
        question.wantlist.entries.add(block=cid, priority=1, sendDontHave=True)
        stream = await self._host.open_stream(peer, PROTOCOL)
        try:
            await stream.write(encode_varint_prefixed(question.SerializeToString()))
            await stream.close()
            await hope.ended.wait()
        finally:
            await stream.reset()

    async def _receive(self, stream: Stream) -> None:
        """Read a stream. Raises as `_read`, and Unavailable(`busy`) if the peer has too many."""
        if is_crowded(self._reading, stream.peer, STREAMS_MAX):
            raise Unavailable("busy", "too many open streams", Trait.AGAIN)
        self._reading[stream.peer] += 1
        try:
            await self._read(stream)
        finally:
            self._reading[stream.peer] -= 1
            if not self._reading[stream.peer]:
                del self._reading[stream.peer]

    async def _read(self, stream: Stream) -> None:
        """Read the messages of one stream. Raises Invalid if one is malformed."""
        buffer = FrameBuffer(MESSAGE_BYTES_MAX, read_varint_header)
        with trio.move_on_after(IDLE_S_MAX) as patience:
            while data := await stream.read():
                buffer.feed(data)
                is_hoped = any(peer == stream.peer for peer, _ in self._hopes)
                buffer.frame_bytes_max = MESSAGE_BYTES_MAX if is_hoped else WANTS_BYTES_MAX
                while (frame := buffer.next_frame()) is not None:
                    await self._handle(stream.peer, frame)
                    patience.deadline = trio.current_time() + IDLE_S_MAX
            await stream.close()
        await stream.reset()

    async def _work(self, units: float) -> None:
        """Wait until there is time for so much work. Raises Unavailable(`busy`)."""
        if self._limiter.spend(0, trio.current_time()) > WAIT_S_MAX:
            raise Unavailable("busy", "too many blocks are wanted; try later", Trait.AGAIN)
        await trio.sleep(self._limiter.spend(units, trio.current_time()))

    async def _handle(self, peer: bytes, frame: bytes) -> None:
        await self._work(1 + len(frame) / UNIT_BYTES)
        try:
            message = Message.FromString(frame)
        except DecodeError:
            raise Invalid("frame_malformed", "this is no bitswap message") from None
        for block in message.payload[:ANSWERS_MAX]:
            self._take(peer, block)
        for presence in message.blockPresences[:ANSWERS_MAX]:
            if presence.type == Message.DontHave:
                self._fulfil(peer, presence.cid, None)
        entries = message.wantlist.entries[:WANTS_MAX]
        if entries or message.wantlist.full:
            await self._work(len(entries))
            self._note_wants(peer, entries, is_all=message.wantlist.full)

    def _take(self, peer: bytes, block: Any) -> None:
        """Accept a block if we wait for it."""
        hoped = [cid for other, cid in self._hopes if other == peer and cid[:4] == block.prefix]
        if hoped:
            self._fulfil(peer, cid_of(block.data, hoped[0][1]), block.data)

    def _fulfil(self, peer: bytes, cid: bytes, data: bytes | None) -> None:
        hope = self._hopes.get((peer, Cid(cid)))
        if hope is not None:
            hope.data = data
            hope.ended.set()

    def _note_wants(self, peer: bytes, entries: Any, *, is_all: bool) -> None:
        """Change what a peer wants, and let a task answer. is_all: the peer wants nothing else."""
        is_new = peer not in self._wants
        if self._source is None or self._nursery is None or (is_new and self._is_full()):
            return
        wants = self._wants.setdefault(peer, {})
        if is_all:
            wants.clear()
        for entry in entries:
            if entry.cancel:
                wants.pop(Cid(entry.block), None)
            elif len(wants) < WANTS_MAX and len(entry.block) <= CID_BYTES_MAX:
                is_question = entry.wantType == Message.Wantlist.Have
                wants[Cid(entry.block)] = _Want(is_question, entry.sendDontHave)
        if is_new:
            self._nursery.start_soon(self._answer_all, peer, self._source)

    def _is_full(self) -> bool:
        return len(self._wants) >= PEERS_MAX

    async def _answer_all(self, peer: bytes, source: BlockSource) -> None:
        """Answer the wants of a peer until there are none left."""
        try:
            while self._wants[peer]:
                async with self._sending:
                    stream = await self._send_answers(peer, source)
                if stream is not None:
                    await stream.part()
        except Unavailable as error:
            log.debug("peer=%s bitswap: %s", format_peer(peer), error)
        finally:
            del self._wants[peer]

    async def _send_answers(self, peer: bytes, source: BlockSource) -> Stream | None:
        """Send the next answers on a new stream. None if there is nothing to say."""
        stream = None
        try:
            for _ in range(TURN_MESSAGES):
                if not (wants := self._wants[peer]):
                    break
                answer = await _answer(wants, source)
                if not answer.ByteSize():
                    continue
                await self._work(answer.ByteSize() / UNIT_BYTES)
                if stream is None:
                    stream = await self._host.open_stream(peer, PROTOCOL)
                with trio.move_on_after(WRITE_S_MAX) as patience:
                    await stream.write(encode_varint_prefixed(answer.SerializeToString()))
                if patience.cancelled_caught:
                    raise Unavailable("request_timed_out", "the peer reads too slowly", Trait.SLOW)
                self.blocks_sent += len(answer.payload)
        except BaseException:
            if stream is not None:
                await stream.reset()
            raise
        return stream


async def _answer(wants: dict[Cid, _Want], source: BlockSource) -> Any:
    """Take the next wants, and make a message for them. It may be empty."""
    message = Message()
    while wants and message.ByteSize() < UNIT_BYTES:
        link = next(iter(wants))
        cid, want = Cid(version_1_of(link)), wants.pop(link)
        size = source.size(cid) if is_cid(cid) and not is_fragment(cid) else None
        data = None
        if size is not None and size <= (SMALL_BYTES if want.is_question else BLOCK_BYTES_MAX):
            data = await source.read(cid)
        if data is not None:
            message.payload.add(prefix=cid[:4] if cid == link else _OLD_PREFIX, data=data)
        elif want.is_question and size is not None and size <= BLOCK_BYTES_MAX:
            message.blockPresences.add(cid=link, type=Message.Have)
        elif want.needs_denial:
            message.blockPresences.add(cid=link, type=Message.DontHave)
    return message

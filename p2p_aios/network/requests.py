"""Requests and answers between peers. Each request has its own stream.

A request is one frame. The answer consists of frames of at most 1 MiB. The first byte of each frame
says whether it is a part of the answer, its end, or an error. So an answer can be larger than the
memory, and a complete answer can be distinguished from a broken stream.

A time-out may interrupt a write. `connection.py` makes sure that frames stay complete, and the
stream is reset after that.
"""

import contextlib
import logging
import re
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from enum import IntEnum
from typing import Final

import trio

from p2p_aios.codec.frames import FrameBuffer, encode_frame
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.network.host import Host
from p2p_aios.network.identity import format_peer
from p2p_aios.network.penalties import GARBAGE, NUISANCE
from p2p_aios.network.wire import FRAME_BYTES_MAX, Stream

PAYLOAD_BYTES_MAX: Final = FRAME_BYTES_MAX
"""Largest size of a request."""
PART_BYTES_MAX: Final = FRAME_BYTES_MAX - 1
"""Largest size of one part of an answer."""
ANSWER_BYTES_MAX: Final = 128 << 20
"""Largest size of an answer."""
PARTS_MAX: Final = 65_536
"""Largest number of frames in an answer."""
ASKING_MAX: Final = 32
"""Largest number of our own requests at the same time."""
ASKING_PER_PEER_MAX: Final = 4
ASKING_STRANGERS_MAX: Final = 24
"""Number of these to unknown peers. So peers that never answer cannot delay questions to the
committee."""
ANSWERING_MAX: Final = 32
"""Largest number of requests that we answer at the same time. More are refused as `busy`."""
ANSWERING_PER_PEER_MAX: Final = 8
ANSWERING_STRANGERS_MAX: Final = 24
"""Number of these for unknown peers. So peers with invented ids that read slowly cannot prevent
answers to the committee."""
QUESTION_S_MAX: Final = 5.0
"""Time limit for receiving a request."""
ANSWER_S_MAX: Final = 120.0
"""Time limit for creating and sending an answer."""
REFUSAL_BYTES_MAX: Final = 1024
CODE_PATTERN: Final = re.compile(r"[a-z][a-z0-9_]{0,63}")

log = logging.getLogger(__name__)

AnswerBody = bytes | AsyncIterator[bytes]
AnswerHandler = Callable[[bytes, bytes], Awaitable[AnswerBody]]
"""(peer, request) -> the answer, as a whole or in parts. If it raises Invalid or Unavailable, the
peer gets the same error. For all other exceptions it gets `answer_failed`."""


class _Kind(IntEnum):
    """The first byte of each frame in an answer."""

    PART = 0
    END = 1
    INVALID = 2
    UNAVAILABLE = 3


class Requests:
    """Sends and answers requests."""

    def __init__(self, host: Host, protocol: str = "request") -> None:
        """A new kind of request needs a protocol of its own: older nodes cannot decode it."""
        self._host = host
        self._protocol = host.config.protocol(protocol)
        self._handler: AnswerHandler | None = None
        self._asking = trio.CapacityLimiter(ASKING_MAX)
        self._asking_strangers = trio.CapacityLimiter(ASKING_STRANGERS_MAX)
        self._asking_peers: dict[bytes, trio.CapacityLimiter] = {}
        self._answering: dict[trio.CancelScope, bytes] = {}
        """The peer of each answer under way, oldest first."""
        host.serve(self._protocol, self._receive)

    def serve(self, handler: AnswerHandler) -> None:
        """Answer requests with `handler`. Before this call, they are refused as `not_serving`."""
        self._handler = handler

    async def request(
        self, peer: bytes, payload: bytes, *, deadline_s: float, bytes_max: int
    ) -> bytes:
        """Send a request to a connected peer, and wait for the answer of at most `bytes_max` bytes.

        If there are too many requests (`ASKING_MAX` and its parts), this one waits. This counts for
        the deadline.

        Raises the error of the peer if it refused the request, or Invalid(`answer_too_large`,
        `answer_malformed`, `too_large`), or Unavailable(`peer_not_connected`, `stream_refused`,
        `stream_lost`, `request_timed_out`).
        """
        parts: list[bytes] = []
        await self.request_parts(
            peer, payload, deadline_s=deadline_s, bytes_max=bytes_max, take=parts.append
        )
        return b"".join(parts)

    async def request_parts(
        self,
        peer: bytes,
        payload: bytes,
        *,
        deadline_s: float,
        bytes_max: int,
        take: Callable[[bytes], object],
    ) -> None:
        """As `request`, but call `take` with each part of the answer when it arrives.

        The answer is complete only when this method returns.
        """
        if len(payload) > PAYLOAD_BYTES_MAX:
            raise Invalid("too_large", f"a request can have at most {PAYLOAD_BYTES_MAX} bytes")
        limiter = self._asking_peers.setdefault(peer, trio.CapacityLimiter(ASKING_PER_PEER_MAX))
        strangers = None if self._host.is_known(peer) else self._asking_strangers
        try:
            with trio.fail_after(deadline_s):
                async with limiter, strangers or contextlib.nullcontext(), self._asking:
                    await self._ask(peer, payload, min(bytes_max, ANSWER_BYTES_MAX), take)
        except trio.TooSlowError:
            raise Unavailable(
                "request_timed_out",
                f"{format_peer(peer)} did not answer within {deadline_s} s",
                Trait.SLOW,
            ) from None
        finally:
            if not limiter.borrowed_tokens and not limiter.statistics().tasks_waiting:
                self._asking_peers.pop(peer, None)

    async def _ask(
        self, peer: bytes, payload: bytes, bytes_max: int, take: Callable[[bytes], object]
    ) -> None:
        stream = await self._host.open_stream(peer, self._protocol)
        try:
            await stream.write(encode_frame(payload))
            await _read_answer(stream, bytes_max, take)
        except Invalid as error:
            if error.has(Trait.MALFORMED):
                self._host.penalize(peer, GARBAGE, error.code)
            raise
        finally:
            await stream.reset()

    async def _receive(self, stream: Stream) -> None:
        peer = stream.peer
        if not self._has_room(peer):
            await _write_refusal(stream, _Kind.UNAVAILABLE, "busy", "too many requests; try later")
        else:
            with trio.move_on_after(ANSWER_S_MAX) as place:
                self._answering[place] = peer
                try:
                    await self._answer(stream)
                finally:
                    self._answering.pop(place, None)
        await stream.part()

    def _has_room(self, peer: bytes) -> bool:
        peers, is_known = [*self._answering.values()], self._host.is_known
        if len(peers) >= ANSWERING_MAX or peers.count(peer) >= ANSWERING_PER_PEER_MAX:
            return False
        strangers = Counter(other for other in peers if not is_known(other))
        if is_known(peer) or strangers.total() < ANSWERING_STRANGERS_MAX:
            return True
        return self._make_room(strangers, strangers[peer] + 1)

    def _make_room(self, strangers: Counter[bytes], spared: int) -> bool:
        """End the oldest answer to the unknown peer with the most, if it has more than `spared`.

        Otherwise, three peers that read slowly could keep out all others.
        """
        (greediest, most), *_ = strangers.most_common(1)
        if most > spared:
            oldest = next(place for place, peer in self._answering.items() if peer == greediest)
            del self._answering[oldest]
            oldest.cancel()
        return most > spared

    async def _answer(self, stream: Stream) -> None:
        """Raises Invalid for a malformed request, and Unavailable(`stream_lost`)."""
        with trio.move_on_after(QUESTION_S_MAX) as patience:
            payload = await _read_question(stream)
        if patience.cancelled_caught:
            self._host.penalize(stream.peer, NUISANCE, "question_too_slow")
            return
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_cancel_at_end, stream, nursery.cancel_scope)
            await self._write_reply(stream, payload)
            nursery.cancel_scope.cancel()

    async def _write_reply(self, stream: Stream, payload: bytes) -> None:
        """Raises Unavailable(`stream_lost`)."""
        try:
            if self._handler is None:
                raise Unavailable("not_serving", "this node does not answer requests yet")
            await self._write_answer(stream, await self._handler(stream.peer, payload))
        except Invalid as error:
            await _write_refusal(stream, _Kind.INVALID, error.code, error.message)
        except Unavailable as error:
            await _write_refusal(stream, _Kind.UNAVAILABLE, error.code, error.message)
        except Exception:  # an error in a handler affects only this answer
            log.exception("peer=%s answering a request failed", format_peer(stream.peer))
            await _write_refusal(stream, _Kind.UNAVAILABLE, "answer_failed", "our own fault")

    async def _write_answer(self, stream: Stream, answer: AnswerBody) -> None:
        if isinstance(answer, bytes):
            await self._write_parts(stream, answer)
        else:
            async for piece in answer:
                await self._write_parts(stream, piece)
        await stream.write(encode_frame(bytes([_Kind.END])))

    async def _write_parts(self, stream: Stream, data: bytes) -> None:
        for start in range(0, len(data), PART_BYTES_MAX):
            part = data[start : start + PART_BYTES_MAX]
            await self._host.strangers.wait_to_send(stream.peer, len(part))
            await stream.write(encode_frame(bytes([_Kind.PART]) + part))


async def _read_question(stream: Stream) -> bytes:
    buffer = FrameBuffer(PAYLOAD_BYTES_MAX)
    while (question := buffer.next_frame()) is None:
        data = await stream.read()
        if not data:
            raise Unavailable(
                "stream_lost", "the peer closed the stream before the request was complete"
            )
        buffer.feed(data)
    return question


async def _write_refusal(stream: Stream, kind: _Kind, code: str, message: str) -> None:
    body = f"{code}\n{message}".encode()[: REFUSAL_BYTES_MAX - 1]
    await stream.write(encode_frame(bytes([kind]) + body))


async def _cancel_at_end(stream: Stream, scope: trio.CancelScope) -> None:
    """Stop working on an answer if the peer has closed the stream. libp2p does not do this."""
    with contextlib.suppress(Unavailable):
        while await stream.read():
            pass
    scope.cancel()


async def _read_answer(stream: Stream, bytes_max: int, take: Callable[[bytes], object]) -> None:
    """Read frames up to the end of the answer."""
    buffer, size, parts = FrameBuffer(FRAME_BYTES_MAX), 0, 0
    while True:
        while (frame := buffer.next_frame()) is not None:
            match frame[:1]:
                case b"\x00":
                    size, parts = size + len(frame) - 1, parts + 1
                    if size > bytes_max or parts > PARTS_MAX:
                        raise Invalid(
                            "answer_too_large", f"the answer has more than {bytes_max} bytes"
                        )
                    take(frame[1:])
                case b"\x01" if len(frame) == 1:
                    return
                case b"\x02":
                    raise Invalid(*_parse_refusal(frame[1:]))
                case b"\x03":
                    raise Unavailable(*_parse_refusal(frame[1:]))
                case _:
                    raise Invalid(
                        "answer_malformed",
                        "a frame of the answer has an unknown kind",
                        Trait.MALFORMED,
                    )
        data = await stream.read()
        if not data:
            raise Unavailable(
                "stream_lost", "the peer closed the stream before the end of its answer"
            )
        buffer.feed(data)


def _parse_refusal(body: bytes) -> tuple[str, str]:
    """(code, message) of the peer's error. Raises Invalid(`answer_malformed`)."""
    code, _, message = body.decode(errors="replace").partition("\n")
    if len(body) > REFUSAL_BYTES_MAX or not CODE_PATTERN.fullmatch(code):
        raise Invalid("answer_malformed", "an error of the peer has no code", Trait.MALFORMED)
    return code, message

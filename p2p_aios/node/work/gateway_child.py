"""One gateway child: its process, the frames it exchanges, the calls that wait for its answers."""

import logging
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

import trio

from p2p_aios.codec import schema
from p2p_aios.codec.frames import encode_frame
from p2p_aios.errors import Invalid
from p2p_aios.node.streams import FrameReader
from p2p_aios.system.children import public_environment
from p2p_aios.types.gateway import (
    FRAME_BYTES_MAX,
    Answer,
    Call,
    Failure,
    FurtherPlaces,
    GatewayCall,
    GatewayFrame,
    StoreBlobs,
    Up,
)
from p2p_aios.units import Cid

QUEUE_FRAMES_MAX: Final = 64
STORED_MAX: Final = 4096
"""Blobs remembered as stored in the child; forgetting one only means sending it again."""

INLINE_BYTES_MAX: Final = 1 << 17
"""Larger frames are encoded and decoded in a worker thread."""

_Said = Up | Answer | Failure | FurtherPlaces

log = logging.getLogger(__name__)


class Pending:
    """A call that waits for its answer."""

    def __init__(self) -> None:
        self.event = trio.Event()
        self.reply: Answer | Failure | None = None
        """None where the child ended first."""


class Child:
    """One incarnation of the child, as its callers see it."""

    def __init__(self, frames: "trio.MemorySendChannel[bytes]") -> None:
        self.frames = frames
        self.stored: dict[Cid, None] = {}
        self.further_places = 0
        self.storing = trio.Lock()
        self._pending: dict[int, Pending] = {}

    def expect(self, call: int) -> Pending:
        """Wait for the answer to this call from now on, until `forget`."""
        self._pending[call] = pending = Pending()
        return pending

    def forget(self, call: int) -> None:
        self._pending.pop(call, None)

    def answer(self, reply: Answer | Failure) -> None:
        """Hand an answer to whoever waits for it; one that nobody waits for is dropped."""
        pending = self._pending.pop(reply.id, None)
        if pending is not None:
            pending.reply = reply
            pending.event.set()

    def give_up(self) -> None:
        """The child has ended: nobody will be answered."""
        for pending in self._pending.values():
            pending.event.set()

    def note_stored(self, cid: Cid) -> None:
        if len(self.stored) >= STORED_MAX:
            self.stored.clear()
        self.stored[cid] = None


async def start_child(command: Sequence[str], log_file: Path) -> trio.Process:
    """A process with pipes for frames; its standard error goes to `log_file`. Raises OSError."""
    with log_file.open("ab") as output:
        return await trio.lowlevel.open_process(
            list(command),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=output,
            env=public_environment(),
            start_new_session=True,
        )


async def exchange(process: trio.Process, on_up: Callable[[Child], None]) -> None:
    """Carry frames both ways until the child's output ends or breaks the protocol."""
    sending, queued = trio.open_memory_channel[bytes](QUEUE_FRAMES_MAX)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(write_frames, process, queued)
        try:
            await _read_frames(process, Child(sending), on_up)
        except Invalid as error:
            log.error("the gateway broke the protocol: %s", error)
        nursery.cancel_scope.cancel()


async def _read_frames(process: trio.Process, child: Child, on_up: Callable[[Child], None]) -> None:
    assert process.stdout is not None
    async for frame in FrameReader(process.stdout, FRAME_BYTES_MAX):
        match await decode_frame(frame):
            case Up(init_ms):
                log.info("gateway ready after %d ms", init_ms)
                on_up(child)
            case FurtherPlaces(count):
                child.further_places = count
            case Answer() | Failure() as reply:
                child.answer(reply)


async def encode_call(call: Call | StoreBlobs) -> bytes:
    """The call as a frame with its length."""

    def encode() -> bytes:
        return encode_frame(schema.encode_as(GatewayCall, call))

    is_large = (
        isinstance(call, StoreBlobs)
        and sum(len(each.data) for each in call.blobs) > INLINE_BYTES_MAX
    )
    return await trio.to_thread.run_sync(encode) if is_large else encode()


async def decode_frame(frame: bytes) -> _Said:
    """What the child says; raises Invalid for anything else."""

    def decode() -> _Said:
        found: _Said = schema.decode_as(GatewayFrame, frame, FRAME_BYTES_MAX)
        return found

    return decode() if len(frame) <= INLINE_BYTES_MAX else await trio.to_thread.run_sync(decode)


async def write_frames(process: trio.Process, queued: "trio.MemoryReceiveChannel[bytes]") -> None:
    """The only writer: a cancelled caller must not leave half a frame in the pipe."""
    assert process.stdin is not None
    async with queued:
        async for frame in queued:
            try:
                await process.stdin.send_all(frame)
            except trio.BrokenResourceError, trio.ClosedResourceError:
                return

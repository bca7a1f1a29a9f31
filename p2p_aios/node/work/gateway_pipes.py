"""The pipes of a gateway child: frames in and out, without ever stalling Trio."""

from typing import Final

import trio

from p2p_aios.codec import schema
from p2p_aios.codec.frames import encode_frame
from p2p_aios.types.gateway import (
    FRAME_BYTES_MAX,
    Answer,
    Call,
    Failure,
    GatewayCall,
    GatewayFrame,
    StoreBlobs,
    Up,
)

INLINE_BYTES_MAX: Final = 1 << 17
"""Larger frames are encoded and decoded in a worker thread."""


async def encode_call(call: Call | StoreBlobs) -> bytes:
    """The call as a frame with its length."""

    def encode() -> bytes:
        return encode_frame(schema.encode_as(GatewayCall, call))

    is_large = (
        isinstance(call, StoreBlobs)
        and sum(len(each.data) for each in call.blobs) > INLINE_BYTES_MAX
    )
    return await trio.to_thread.run_sync(encode) if is_large else encode()


async def decode_frame(frame: bytes) -> Up | Answer | Failure:
    """What the child says; raises Invalid for anything else."""

    def decode() -> Up | Answer | Failure:
        found: Up | Answer | Failure = schema.decode_as(GatewayFrame, frame, FRAME_BYTES_MAX)
        return found

    return decode() if len(frame) <= INLINE_BYTES_MAX else await trio.to_thread.run_sync(decode)


async def write_frames(process: trio.Process, queued: "trio.MemoryReceiveChannel[bytes]") -> None:
    """The only writer: a cancelled caller must not leave half a frame in the pipe."""
    assert process.stdin is not None
    async with queued:
        async for frame in queued:
            try:
                await process.stdin.send_all(frame)
            except (trio.BrokenResourceError, trio.ClosedResourceError):
                return

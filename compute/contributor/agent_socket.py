"""The agent's Unix socket, with mode 0600.

Each connection carries one call, in the frames of `p2p_aios.types.gateway`.
"""

import logging
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final

import trio

from compute.contributor.requests import AgentHandler
from p2p_aios.codec import schema
from p2p_aios.codec.frames import LENGTH_BYTES, encode_frame
from p2p_aios.errors import AiosError, Corrupt, Invalid, Trait, Unavailable
from p2p_aios.types.engines import brought_inputs_max
from p2p_aios.types.gateway import (
    AgentAnswer,
    AgentCall,
    AgentReply,
    Answered,
    Failure,
    Handlers,
    failure_of,
    length_of,
)

CALLS_MAX: Final = 16
"""Number of connections at the same time. Others wait in the queue of the kernel."""
CALL_SECONDS_MAX: Final = 300.0
"""A connection is closed after this time. Longer work goes on, and the node asks for it again."""
CALL_BYTES_MAX: Final = brought_inputs_max()
"""Largest total size of the blobs in one call."""
_RECEIVE_BYTES: Final = 1 << 18

log = logging.getLogger(__name__)


@asynccontextmanager
async def open_agent_socket(handlers: Handlers[AgentHandler], path: Path) -> AsyncIterator[None]:
    """Answer calls at `path` while the block runs; a stale socket there is replaced."""
    listener = _listen(path)
    slots = trio.CapacityLimiter(CALLS_MAX)

    async def serve(stream: trio.SocketStream) -> None:
        async with slots, stream:
            with trio.move_on_after(CALL_SECONDS_MAX):
                await _serve_call(handlers, stream)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(trio.serve_listeners, serve, [listener])
        try:
            yield
        finally:
            nursery.cancel_scope.cancel()
            path.unlink(missing_ok=True)


def _listen(path: Path) -> trio.SocketListener:
    path.unlink(missing_ok=True)
    plain = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        plain.bind(str(path))
        path.chmod(0o600)
        plain.listen(CALLS_MAX)
    except OSError:
        plain.close()
        raise
    return trio.SocketListener(trio.socket.from_stdlib_socket(plain))


async def _serve_call(handlers: Handlers[AgentHandler], stream: trio.SocketStream) -> None:
    try:
        header, blobs = await _answer(handlers, stream)
        await stream.send_all(encode_frame(schema.encode_as(AgentReply, header)))
        for blob in blobs:
            await stream.send_all(encode_frame(blob))
    except trio.BrokenResourceError, trio.ClosedResourceError:
        log.debug("the caller closed the connection")


async def _answer(
    handlers: Handlers[AgentHandler], stream: trio.SocketStream
) -> tuple[AgentAnswer | Failure, tuple[bytes, ...]]:
    try:
        call = schema.decode(AgentCall, await _receive_frame(stream))
        blobs: list[bytes] = []
        for _ in range(call.blobs):
            blobs.append(await _receive_frame(stream))
            if sum(map(len, blobs)) > CALL_BYTES_MAX:
                raise Invalid("too_large", f"the inputs of one call exceed {CALL_BYTES_MAX} bytes")
        request, handler = handlers.find(call.request)
        answered: Answered[Any] = await handler(request, blobs)
        return AgentAnswer(len(answered.blobs), answered.answer), answered.blobs
    except Corrupt:
        raise
    except AiosError as error:
        # The cause may tell something about the rows, so only this log gets it.
        level = logging.DEBUG if error.has(Trait.GONE) else logging.INFO
        log.log(level, "refused: %s", error, exc_info=error.__cause__)
        return failure_of(0, error), ()
    except Exception as error:  # boundary: one job's failure must not end the agent
        log.exception("a job failed")
        failed = Unavailable("job_failed", f"the job failed: {type(error).__name__}")
        return failure_of(0, failed), ()


async def _receive_frame(stream: trio.SocketStream) -> bytes:
    length = length_of(await _receive_exactly(stream, LENGTH_BYTES))
    return await _receive_exactly(stream, length)


async def _receive_exactly(stream: trio.SocketStream, length: int) -> bytes:
    data = bytearray()
    while len(data) < length:
        part = await stream.receive_some(min(_RECEIVE_BYTES, length - len(data)))
        if not part:
            raise Invalid("frame_cut", f"the stream ended {length - len(data)} bytes early")
        data += part
    return bytes(data)

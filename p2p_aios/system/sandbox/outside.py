"""Starts a program that parses the files of strangers, and that fences itself (`inside`).

It gets no secret, no open file but those it needs, and its data through a pipe. A stranger who
finds a hole in the parser can still choose the answer. So callers check the answer like all that
comes from strangers.
"""

import subprocess
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any

import trio
from trio.abc import ReceiveStream, SendStream

from p2p_aios.system.children import python_command
from p2p_aios.system.sandbox.inside import SIZE_BYTES
from p2p_aios.system.sandbox.terms import (
    ANSWER_BYTES_MAX,
    STEP_S_MAX,
    read_answer,
    sandbox_ended,
    sandbox_environment,
)

SendPiece = Callable[[bytes], Awaitable[None]]


class _EndedEarly(Exception):
    """The program takes no more data. Its answer says why."""


async def ask_sandboxed(
    module: str,
    *arguments: object,
    feed: Callable[[SendPiece], Awaitable[None]],
    files: Sequence[int] = (),
) -> Any:
    """The answer of a program that uses `inside.serve`, as JSON.

    feed: sends the program its data, piece by piece.

    files: descriptors that the program may use, too.

    Raises Unavailable(`sandbox_ended`) if it crashes or breaks its limits; the errors of `feed`,
    and those that the program tells.
    """
    async with _started(python_command(module, *arguments), files) as process:
        assert process.stdin is not None
        assert process.stdout is not None
        with suppress(_EndedEarly):
            await feed(partial(_send, process.stdin))
        await process.stdin.aclose()
        with trio.move_on_after(STEP_S_MAX):
            return read_answer(await _receive(process.stdout))
        raise sandbox_ended("it gave no answer in time")


@asynccontextmanager
async def _started(command: Sequence[str], files: Sequence[int]) -> AsyncIterator[trio.Process]:
    process = await trio.lowlevel.open_process(
        command,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        # Strangers could otherwise write into our log.
        stderr=subprocess.DEVNULL,
        pass_fds=files,
        env=sandbox_environment(),
    )
    try:
        yield process
    finally:
        process.kill()
        with trio.CancelScope(shield=True):
            await process.wait()


async def _send(stream: SendStream, piece: bytes) -> None:
    with trio.move_on_after(STEP_S_MAX):
        try:
            await stream.send_all(len(piece).to_bytes(SIZE_BYTES, "big"))
            await stream.send_all(piece)
        except trio.BrokenResourceError:
            raise _EndedEarly from None
        return
    raise sandbox_ended("it took no data for too long")


async def _receive(stream: ReceiveStream) -> bytes:
    data = b""
    async for part in stream:
        data += part
        if len(data) > ANSWER_BYTES_MAX:
            raise sandbox_ended("its answer is too long")
    return data

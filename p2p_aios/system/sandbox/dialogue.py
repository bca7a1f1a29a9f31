"""As `outside`, for a caller without Trio that has many questions, each with a long reply.

The program uses `inside.serve_replies`. Its replies are as untrusted as the files that it parses.
"""

import socket
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from p2p_aios.system.children import python_command
from p2p_aios.system.sandbox.inside import SIZE_BYTES
from p2p_aios.system.sandbox.terms import (
    ANSWER_BYTES_MAX,
    STEP_S_MAX,
    read_answer,
    sandbox_ended,
    sandbox_environment,
)

_POLL_S: Final = 0.25
_PIECE_BYTES: Final = 1 << 20


class SandboxDialogue:
    """Starts the program at once, so that it can load while the caller prepares. Close it."""

    def __init__(self, module: str, *arguments: object, **variables: str) -> None:
        self._line, theirs = socket.socketpair()
        self._line.settimeout(_POLL_S)
        with theirs:
            self._process = subprocess.Popen(
                python_command(module, *arguments),
                stdin=theirs.fileno(),
                stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL,
                env=sandbox_environment() | variables,
            )

    def ask(
        self,
        question: bytes,
        bytes_max: int,
        wait_s: float = STEP_S_MAX,
        check: Callable[[], None] = lambda: None,
    ) -> bytes:
        """Get one reply. Raises Unavailable(`sandbox_ended`), and what the program tells.

        check: called again and again, and raises to give up. Any error ends the dialogue.
        """
        end_s = time.monotonic() + wait_s

        def check_time() -> None:
            check()
            if time.monotonic() > end_s:
                raise sandbox_ended("it gave no answer in time")

        with suppress(EOFError, ConnectionError):
            self._send(len(question).to_bytes(SIZE_BYTES, "big"), check_time)
            self._send(question, check_time)
            size = int.from_bytes(self._receive(SIZE_BYTES, check_time), "big")
            if size > bytes_max:
                raise sandbox_ended("its answer is too long")
            return self._receive(size, check_time)
        self._process.kill()
        assert self._process.stdout is not None
        read_answer(self._process.stdout.read(ANSWER_BYTES_MAX))
        raise sandbox_ended("it has left a question open")

    @property
    def has_ended(self) -> bool:
        return self._process.poll() is not None

    def close(self) -> None:
        self._line.close()
        with self._process:
            self._process.kill()

    def _send(self, data: bytes, check: Callable[[], None]) -> None:
        rest = memoryview(data)
        while rest:
            check()
            with suppress(TimeoutError):
                rest = rest[self._line.send(rest) :]

    def _receive(self, size: int, check: Callable[[], None]) -> bytes:
        pieces = []
        while size:
            check()
            with suppress(TimeoutError):
                if not (piece := self._line.recv(min(size, _PIECE_BYTES))):
                    raise EOFError
                pieces.append(piece)
                size -= len(piece)
        return b"".join(pieces)

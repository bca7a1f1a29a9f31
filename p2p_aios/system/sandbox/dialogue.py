"""As `outside`, for a caller without Trio that has many questions, each with a long reply.

The program uses `inside.serve_replies`. Its replies are as untrusted as the files that it parses.
"""

import socket
import subprocess
from contextlib import suppress

from p2p_aios.system.children import python_command
from p2p_aios.system.sandbox.inside import SIZE_BYTES
from p2p_aios.system.sandbox.outside import (
    ANSWER_BYTES_MAX,
    STEP_S_MAX,
    read_answer,
    sandbox_ended,
    sandbox_environment,
)


class SandboxDialogue:
    """Starts the program at once, so that it can load while the caller prepares. Close it."""

    def __init__(self, module: str) -> None:
        self._line, theirs = socket.socketpair()
        self._line.settimeout(STEP_S_MAX)
        self._replies = self._line.makefile("rb")
        with theirs:
            self._process = subprocess.Popen(
                python_command(module),
                stdin=theirs.fileno(),
                stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL,
                env=sandbox_environment(),
            )

    def ask(self, question: bytes, bytes_max: int) -> bytes:
        """Raises Unavailable(`sandbox_ended`), and the errors that the program tells."""
        try:
            with suppress(EOFError, ConnectionError):
                self._line.sendall(len(question).to_bytes(SIZE_BYTES, "big"))
                self._line.sendall(question)
                size = int.from_bytes(self._receive(SIZE_BYTES), "big")
                if size > bytes_max:
                    raise sandbox_ended("its answer is too long")
                return self._receive(size)
        except TimeoutError:
            raise sandbox_ended("it gave no answer in time") from None
        self._process.kill()
        assert self._process.stdout is not None
        read_answer(self._process.stdout.read(ANSWER_BYTES_MAX))
        raise sandbox_ended("it has left a question open")

    def close(self) -> None:
        self._replies.close()
        self._line.close()
        with self._process:
            self._process.kill()

    def _receive(self, size: int) -> bytes:
        if len(data := self._replies.read(size)) < size:
            raise EOFError
        return data

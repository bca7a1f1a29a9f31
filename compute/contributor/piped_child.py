"""A child process that calculates for a contributor, and gets neither key nor passphrase."""

import subprocess
from multiprocessing.connection import Connection
from socket import socketpair
from typing import Final

from compute.models.overtime import check_overtime
from p2p_aios.system.children import public_environment, python_command

POLL_S: Final = 0.2


class PipedChild:
    """Runs a module, whose last argument is the file descriptor of its end of `pipe`."""

    def __init__(self, module: str, *arguments: object, **variables: str) -> None:
        near, theirs = socketpair()
        self.pipe = Connection(near.detach())
        with theirs:
            self.process = subprocess.Popen(
                python_command(module, *arguments, theirs.fileno()),
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                pass_fds=[theirs.fileno()],
                env=public_environment() | variables,
                start_new_session=True,
            )

    def receive(self, bytes_max: int | None = None) -> bytes:
        """Raises OSError, EOFError, and as `check_overtime`."""
        while not self.pipe.poll(POLL_S):
            check_overtime()
        return self.pipe.recv_bytes(bytes_max)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

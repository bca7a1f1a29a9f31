"""Runs child processes of the node, and starts them again when they end."""

import logging
from collections.abc import Awaitable, Callable
from typing import Final

import trio

from p2p_aios.errors import is_corrupt

PAUSE_S: Final = 0.5
PAUSE_S_MAX: Final = 8.0
HEALTHY_S: Final = 10.0
"""If a child has run for this time, the pause after its end is `PAUSE_S` again."""

log = logging.getLogger(__name__)


class Supervisor:
    """Runs a child, and starts it again whenever it ends. Its errors do not stop the node."""

    def __init__(
        self,
        name: str,
        start: Callable[[], Awaitable[trio.Process]],
        serve: Callable[[trio.Process], Awaitable[None]],
    ) -> None:
        """start: may raise OSError. serve: returns when the child has ended or must be stopped."""
        self._name = name
        self._start = start
        self._serve = serve
        self.pid: int | None = None
        self.restarts = 0
        """How many times a child has ended."""
        self.last_exit: int | None = None
        """Exit code of the last child that ended. -9 means SIGKILL."""

    async def run(self) -> None:
        """Run until cancelled. Then the child is killed."""
        pause_s = PAUSE_S
        while True:
            healthy_from = trio.current_time() + HEALTHY_S
            await self._run_child()
            self.restarts += 1
            is_healthy = trio.current_time() >= healthy_from
            pause_s = PAUSE_S if is_healthy else min(2 * pause_s, PAUSE_S_MAX)
            log.warning("%s ended with %s; next in %.1f s", self._name, self.last_exit, pause_s)
            await trio.sleep(pause_s)

    async def _run_child(self) -> None:
        """Run one child until it ends."""
        try:
            process = await self._start()
        except OSError as error:
            # For example, there is no memory or disk space. The node continues without the child.
            log.error("the %s does not start: %s", self._name, error)
            return
        self.pid = process.pid
        try:
            await self._serve(process)
        except Exception as error:
            # Boundary: only damaged data on disk may stop the node.
            if is_corrupt(error):
                raise
            log.exception("the %s cannot be served", self._name)
        finally:
            self.last_exit = await _end(process)
            self.pid = None


async def _end(process: trio.Process) -> int:
    """Kill a process, even if this task is cancelled. Returns the exit code."""
    process.kill()
    with trio.CancelScope(shield=True):
        code = await process.wait()
        for stream in (process.stdin, process.stdout):
            if stream is not None:
                await stream.aclose()
    return code

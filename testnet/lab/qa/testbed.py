"""What a trial works with: hosts, programs on them, a clock, and its result."""

import json
import os
import signal
import subprocess
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import fields
from pathlib import Path
from typing import Final

import trio

from p2p_aios.errors import AiosError, Unavailable
from p2p_aios.system.children import child_environment
from p2p_aios.system.files import replace_file
from testnet.ensemble.logs import tail
from testnet.lab.qa.logs import read_echoes
from testnet.lab.qa.results import INTERIM, TrialFindings, TrialOrder
from testnet.lab.qa.topology import Topology, VirtualHost

PATIENCE_S: Final = 180.0
"""Longest wait for anything. It is so long that a slow machine does not change a verdict."""
POLL_S: Final = 0.25
PING_GAP_S: Final = 0.2


class HostProcess:
    """A program on a host. Each start appends to the same log."""

    def __init__(self, host: VirtualHost, words: Sequence[str], folder: Path, log: Path) -> None:
        self.host, self.words, self.folder, self.log = host, words, folder, log
        self.variables: Mapping[str, str] = {}
        self.release: Path | None = None
        """Source from which it starts. None: this program."""
        self.may_end = False
        self._child: subprocess.Popen[bytes] | None = None

    @property
    def pid(self) -> int:
        assert self._child is not None
        return self._child.pid

    @property
    def status(self) -> int | None:
        """Its exit status, if it has ended without being told to."""
        return None if self._child is None else self._child.poll()

    @property
    def is_running(self) -> bool:
        return self._child is not None and self._child.poll() is None

    def start(self) -> None:
        variables = {"HOME": str(self.folder), **self.variables}
        variables |= {"PYTHONPATH": str(self.release)} if self.release else {}
        with self.log.open("ab") as log:
            self._child = subprocess.Popen(
                self.host.command(*self.words),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd=self.folder,
                env=child_environment() | variables,
                start_new_session=True,  # Linux shares the processors between sessions
            )

    async def stop(self, signum: int) -> None:
        """Send a signal to it, not to its children, and wait until it has ended."""
        child, self._child = self._child, None
        assert child is not None
        child.send_signal(signum)
        with trio.move_on_after(PATIENCE_S):
            while child.poll() is None:
                await trio.sleep(0.02)
            return
        raise Unavailable("testnet_stuck", f"{self.log.stem} does not end after signal {signum}")

    @contextmanager
    def paused(self) -> Iterator[None]:
        os.kill(self.pid, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(self.pid, signal.SIGCONT)

    def output(self, start: int = 0) -> str:
        """Read its log from this byte on."""
        with self.log.open("rb") as log:
            log.seek(start)
            return log.read().decode(errors="replace")


class Testbed:
    __test__ = False  # for pytest

    def __init__(self, order: TrialOrder, work: Path, tell: Callable[[str], None]) -> None:
        self.order, self.work, self.tell = order, work, tell
        self.topology = Topology(work / "namespaces")
        self.result = TrialFindings(order.trial, order.seconds)
        self.services: list[HostProcess] = []
        """The processes that must not end by themselves."""
        self.begun_s = time.time()
        """The origin of the times in plots."""

    def log_of(self, name: str) -> Path:
        return Path(self.order.logs) / f"{name}.log"

    def mark(self, event: str) -> float:
        """Tell an event, and keep it for the plot. Returns the time."""
        now_s = time.time()
        self.tell(event)
        self.result.add("events", [round(now_s - self.begun_s, 2), event])
        return now_s

    def violate(self, invariant: str, how: str) -> None:
        """Record a violation, and tell it at once."""
        self.tell(f'{time.strftime("%T")} violation of "{invariant}": {how}')
        self.result.check(invariant, [how])

    def keep_interim(self) -> None:
        """Write the findings so far, from which a report is made if the trial is interrupted."""
        findings = {field.name: getattr(self.result, field.name) for field in fields(self.result)}
        replace_file(Path(self.order.logs) / INTERIM, json.dumps(findings).encode(), 0o644)

    async def take_steps(self, *steps: Callable[[], Awaitable[str]]) -> None:
        """The report gets the name of each, and the outcome that it returns."""
        for step in steps:
            begun_s = self.mark(step.__name__)
            outcome = await step()
            took_s = round(time.time() - begun_s, 1)
            self.result.add("story", {"step": step.__name__, "took_s": took_s, "outcome": outcome})

    def ping(self, source: VirtualHost, target: VirtualHost, name: str) -> HostProcess:
        """Measures the round trip, until it is stopped."""
        words = ("ping", "-n", "-i", str(PING_GAP_S), target.ip)
        ping = HostProcess(source, words, self.work, self.log_of(name))
        ping.start()
        return ping

    async def round_trips(
        self, source: VirtualHost, target: VirtualHost, count: int
    ) -> list[float]:
        """Of `count` requests, in ms. Lost ones are missing."""
        words = ("ping", "-n", "-i", str(PING_GAP_S), "-c", str(count), "-W", "1", target.ip)
        ended = await trio.run_process(
            source.command(*words), capture_stdout=True, check=False, env=child_environment()
        )
        return read_echoes(ended.stdout.decode())[0]

    async def until(
        self, what: str, is_true: Callable[[], Awaitable[bool]], patience_s: float = PATIENCE_S
    ) -> None:
        """Wait for it. A node that does not answer is asked again.

        Raises Unavailable: `testnet_slow`, or `testnet_failed` if a service has ended.
        """
        last = ""
        with trio.move_on_after(patience_s):
            while True:
                self.require_services()
                try:
                    if await is_true():
                        return
                except AiosError as fault:
                    last = f" (last error: {fault})"
                await trio.sleep(POLL_S)
        raise Unavailable("testnet_slow", f"waited {patience_s:.0f} s until {what}{last}")

    async def until_logged(
        self, process: HostProcess, words: str, patience_s: float = PATIENCE_S
    ) -> None:
        async def is_logged() -> bool:
            return words in process.output()

        await self.until(f"{process.host.name} logs {words!r}", is_logged, patience_s)

    def require_services(self) -> None:
        """Raises Unavailable(`testnet_failed`) if one has ended by itself."""
        for service in self.services:
            if service.status is not None and not service.may_end:
                raise Unavailable(
                    "testnet_failed",
                    f"{service.log.stem} has ended with status {service.status}: "
                    + " ".join(tail(service.log, 2)),
                )

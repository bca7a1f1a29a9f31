"""Somebody who types commands of `aios` on a host of their own."""

import json
import os
import shlex
import shutil
import subprocess
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import trio

from p2p_aios.errors import Unavailable
from p2p_aios.node.config import load_config
from p2p_aios.system.children import child_environment
from testnet.ensemble.roster import AIOS
from testnet.lab.qa.nodes import RPC_PORT
from testnet.lab.qa.testbed import PATIENCE_S, HostProcess, Testbed
from testnet.lab.qa.topology import VirtualHost

COMMAND_S_MAX: Final = 2 * PATIENCE_S
ERROR_CHARS: Final = 400


class HostUser:
    """It has its own home folder. It gets files of others only by `receive`."""

    def __init__(self, testbed: Testbed, host: VirtualHost, home: Path | None = None) -> None:
        self.host, self.name, self._testbed = host, host.name, testbed
        self.home = home or testbed.work / host.name
        self.home.mkdir(exist_ok=True)
        self.variables: dict[str, str] = {"HOME": str(self.home)}

    def receive(self, *files: Path) -> None:
        """As by mail."""
        for file in files:
            shutil.copy(file, self.home)

    def use_node(self, origin: str, config: Path) -> None:
        """Let all commands ask its own node. origin: its URL without the port."""
        token = load_config(config).rpc.token or ""
        self.variables |= {"AIOS_RPC": f"{origin}:{RPC_PORT}", "AIOS_TOKEN": token}

    async def run(self, line: str, *, typed: str = "", may_fail: bool = False) -> str:
        """line: the words after `aios`. typed: an answer at a terminal. Returns the output.

        Raises Unavailable: `qa_command_failed`, `testnet_slow`.
        """
        words = self.host.command(*AIOS, *shlex.split(line))
        cwd, env = self.home, child_environment() | self.variables
        with trio.move_on_after(COMMAND_S_MAX) as limit:
            if typed:
                ended = await _run_at_terminal(words, typed, cwd, env)
            else:
                ended = await trio.run_process(
                    words, capture_stdout=True, capture_stderr=True, check=False, cwd=cwd, env=env
                )
        if limit.cancelled_caught:
            self._record(line, "(it does not end)\n")
            raise Unavailable("testnet_slow", f"`aios {line}` on {self.name} does not end")
        output, errors = (text.decode(errors="replace") for text in (ended.stdout, ended.stderr))
        self._record(line, output + errors)
        if ended.returncode != 0 and not may_fail:
            raise Unavailable(
                "qa_command_failed",
                f"`aios {line}` on {self.name} has status {ended.returncode}: "
                f"{(errors or output).strip()[-ERROR_CHARS:]}",
            )
        return output

    async def ask(self, line: str, *, may_fail: bool = False) -> Any:
        """The same, with `--json`."""
        return json.loads(await self.run(f"--json {line}", may_fail=may_fail))

    def serve(self, line: str, program: Sequence[str] = AIOS, log: str = "") -> HostProcess:
        """Start a command that runs until it is stopped. log: another name than the user's."""
        file = self._testbed.log_of(log or self.name)
        process = HostProcess(self.host, (*program, *shlex.split(line)), self.home, file)
        process.variables = dict(self.variables)
        self._record(line, f"(see {file.name})\n")
        self._testbed.services.append(process)
        process.start()
        return process

    def _record(self, line: str, output: str) -> None:
        with self._testbed.log_of("commands").open("a") as log:
            log.write(f"{self.name}$ aios {line}\n{output}\n")


async def _run_at_terminal(
    words: tuple[str, ...], typed: str, cwd: Path, env: dict[str, str]
) -> subprocess.CompletedProcess[bytes]:
    outer, inner = os.openpty()
    async with trio.lowlevel.FdStream(outer) as terminal:
        child = await trio.lowlevel.open_process(
            words, stdin=inner, stdout=inner, stderr=inner, cwd=cwd, env=env
        )
        os.close(inner)
        await terminal.send_all(typed.encode())
        shown = b""
        with suppress(trio.BrokenResourceError):  # Linux ends a terminal with EIO
            async for chunk in terminal:
                shown += chunk
        return subprocess.CompletedProcess(words, await child.wait(), shown, b"")


async def side_by_side[T](users: Iterable[T], act: Callable[[T], Awaitable[object]]) -> None:
    async with trio.open_nursery() as nursery:
        for user in users:
            nursery.start_soon(act, user)

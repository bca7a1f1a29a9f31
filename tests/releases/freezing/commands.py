"""Runs `aios` in the folder that is being frozen, or in one that was thawed."""

import json
import os
import subprocess
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

import trio

from p2p_aios.system.children import python_command
from tests.releases.formats.source import ROOT
from tests.releases.old_program import Program

HERE, HOME = Path(), Path("home")
ON_LOOPBACK = "--listen /ip4/127.0.0.1/tcp/0 --rpc-listen 127.0.0.1:0"
OWN = Program(ROOT)
"""The one that this process runs: that of the release, while it is frozen."""


async def aios(*lines: str, **where) -> list:
    """What these commands print with `--json`. All must succeed. where: see `_process`."""
    captured = {"capture_stdout": True, "capture_stderr": True, "check": False}
    done = await trio.run_process(**_process(lines, **where), **captured)
    assert done.returncode == 0, (done.stdout[-2000:] + done.stderr).decode()
    return [json.loads(line) for line in done.stdout.splitlines()]


@asynccontextmanager
async def running(line: str, **where) -> AsyncIterator[None]:
    """A command that must not end by itself. Afterwards it is killed, as by a crash."""

    async def kill(process: trio.Process) -> None:
        process.kill()

    async def run() -> None:
        await trio.run_process(**_process([line], **where), deliver_cancel=kill)
        raise AssertionError(f"`aios {line}` has ended")

    async with trio.open_nursery() as nursery:
        nursery.start_soon(run)
        yield
        nursery.cancel_scope.cancel()


def _process(lines: Sequence[str], url: str = "", folder: Path = HERE, home: Path = HOME) -> dict:
    """url: of a node, for commands that need one. home: within the working `folder`."""
    options = f"--json --rpc {url}" if url else "--json"
    plain = {name: value for name, value in os.environ.items() if not name.startswith("AIOS_")}
    return {
        "command": python_command("tests.releases.any_day", *(f"{options} {x}" for x in lines)),
        "env": plain | OWN.variables | {"AIOS_HOME": str((folder / home).absolute())},
        "cwd": folder,
        "stdin": subprocess.DEVNULL,
    }

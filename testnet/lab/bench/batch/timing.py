"""Runs a command of `aios` with one thread, and measures it and the processes that serve it."""

import filecmp
import json
import os
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final

import trio

from compute.cluster.parent_watch import descendants_of
from p2p_aios.errors import Unavailable
from p2p_aios.system.children import child_environment, python_command
from p2p_aios.system.process import ONE_THREAD
from p2p_aios.system.terminal import join_lines
from testnet.folder.layout import Layout
from testnet.lab.bench.usage import WATCH_S, family_usage, peak_memory_mb, watch_family

_ONE_THREAD: Final = ONE_THREAD | {"NUMBA_NUM_THREADS": "1"}


@dataclass(frozen=True, slots=True)
class TimedCommand:
    out: Path
    summary: dict[str, Any]
    wall_s: float
    cpu_s: float
    """Of all processes that the benchmark has started."""
    role_cpu_s: dict[str, float]
    """Of the `command`, and of all processes of each role with their children."""
    memory_mb: dict[str, float]
    """The peak of the `command`, and of each role's largest process with its children."""

    def equals(self, other: "TimedCommand") -> bool:
        return filecmp.cmp(self.out, other.out, shallow=False)


@dataclass(frozen=True, slots=True)
class CommandTimer:
    layout: Layout
    report: Callable[[str], None]

    async def run(self, name: str, *arguments: str | Path, **roles: Sequence[int]) -> TimedCommand:
        """Run a command whose output gets this name. Raises Unavailable(`testnet_failed`)."""
        out, before = self.layout.root / name, _read_cpu_s(roles)
        with watch_family(os.getpid()) as used:
            begun_s, before_s = time.monotonic(), used() - time.process_time()
            lines, peak_mb = await self._watch(arguments, out)
            wall_s, cpu_s = time.monotonic() - begun_s, used() - time.process_time() - before_s
        role_cpu_s = {role: used_s - before[role] for role, used_s in _read_cpu_s(roles).items()}
        shares = ", ".join(f"{role} {used_s:.1f}" for role, used_s in role_cpu_s.items())
        self.report(f"{out.stem}: {wall_s:.1f} s; processor seconds: {shares}")
        memory = {role: max(map(_family_peak_mb, pids)) for role, pids in roles.items()}
        summary = json.loads(next(line for line in reversed(lines) if line.startswith("{")))
        return TimedCommand(out, summary, wall_s, cpu_s, role_cpu_s, {"command": peak_mb} | memory)

    async def _watch(self, arguments: Sequence[str | Path], out: Path) -> tuple[list[str], float]:
        """Run the command. Returns the lines that it prints, and its peak memory."""
        command = python_command("p2p_aios.cli.main", "--json", *arguments, "-o", out)
        variables = child_environment() | _ONE_THREAD | {"AIOS_HOME": str(self.layout.home)}
        log, peak_mb = self.layout.root / "command.log", 0.0
        with log.open("wb") as file:
            start = partial(trio.run_process, check=False, stdout=file, stderr=file, env=variables)
            async with trio.open_nursery() as nursery:
                process = await nursery.start(start, command)
                while process.returncode is None:
                    peak_mb = max(peak_mb, peak_memory_mb(process.pid))
                    await trio.sleep(WATCH_S)
        lines = log.read_text().splitlines()
        if process.returncode:
            raise Unavailable("testnet_failed", join_lines(f"{out.stem} failed:", *lines[-5:]))
        return lines, peak_mb


def _read_cpu_s(roles: dict[str, Sequence[int]]) -> dict[str, float]:
    """Read the times so far. That of commands is the system's sum over the ended children."""
    times = os.times()
    running = {role: sum(family_usage(pid).cpu_s for pid in pids) for role, pids in roles.items()}
    return {"command": times.children_user + times.children_system} | running


def _family_peak_mb(pid: int) -> float:
    return sum(map(peak_memory_mb, (pid, *descendants_of(pid))))

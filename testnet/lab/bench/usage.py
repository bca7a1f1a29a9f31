"""Processor time and memory of processes, as Linux reports them."""

import os
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from compute.cluster.parent_watch import descendants_of
from p2p_aios.errors import require
from testnet.ensemble.processes import children_of
from testnet.ensemble.state import EnsembleState
from testnet.folder.layout import Plan

WATCH_S: Final = 0.2
_PROC: Final = Path("/proc")
_TICKS_PER_S: Final = os.sysconf("SC_CLK_TCK")


@dataclass(frozen=True, slots=True)
class Usage:
    """Resources of several processes together, since they started."""

    cpu_s: float
    rss_mb: float
    """Memory of the largest process."""


@dataclass(frozen=True, slots=True)
class FamilyUsage:
    """What a process and its descendants use at one moment."""

    at_s: float
    """Seconds since 1970."""
    cpu_s: float
    """Processor time since they started, without those that have ended."""
    memory_mb: float
    """Memory that they share is counted once."""


def usage_of(pids: Sequence[int]) -> Usage:
    """Raises FileNotFoundError if one of the processes has ended."""
    cpu_s = sum(_cpu_s(pid) for pid in pids)
    return Usage(cpu_s, max((_rss_mb(pid) for pid in pids), default=0.0))


def node_usage(pids: Sequence[int]) -> Usage:
    """Usage of nodes, each with its child processes: one of them serves the RPC."""
    families = [[pid, *children_of(pid)] for pid in pids]
    cpu_s = sum(_cpu_s(pid) for family in families for pid in family)
    return Usage(cpu_s, max(sum(map(_rss_mb, family)) for family in families))


def node_pids(plan: Plan, state: EnsembleState) -> list[int]:
    """The testnet's nodes, which must be running."""
    pids = []
    for node in plan.nodes:
        service = state.service(node.name)
        process = None if service is None else service.process
        pids.append(require(process, f"{node.name} runs").pid)
    return pids


def family_usage(pid: int) -> FamilyUsage:
    """What a process and all its descendants use now."""
    at_s, cpu_s, memory_mb = time.time(), 0.0, 0.0
    for each in (pid, *descendants_of(pid)):
        with suppress(FileNotFoundError, ProcessLookupError):  # it has ended
            cpu_s += _cpu_s(each)
            memory_mb += _proportional_mb(each)
    return FamilyUsage(at_s, cpu_s, memory_mb)


def family_cpu_s(pid: int) -> float:
    """Processor time of a process and its descendants, with all for which they have waited."""
    cpu_s = 0.0
    for member in (pid, *descendants_of(pid)):
        with suppress(FileNotFoundError, ProcessLookupError):
            cpu_s += _cpu_s(member, with_ended=True)
    return cpu_s


@contextmanager
def watch_family(pid: int) -> Iterator[Callable[[], float]]:
    """Yields a function that gives the processor time of a process and all its descendants so far.

    Those that have ended count with their last reading, which is at most WATCH_S old. The sums of
    the system would miss all processes for which no parent waits, such as the workers of Ray.
    """
    used: dict[int, float] = {}
    done = threading.Event()

    def read() -> float:
        for each in (pid, *descendants_of(pid)):
            with suppress(FileNotFoundError, ProcessLookupError):
                used[each] = _cpu_s(each)
        return sum(used.copy().values())

    def watch() -> None:
        while not done.wait(WATCH_S):
            read()

    threading.Thread(target=watch, daemon=True).start()
    try:
        yield read
    finally:
        done.set()


def _proportional_mb(pid: int) -> float:
    """Memory of a process, with its share of what it uses together with others."""
    lines = (_PROC / str(pid) / "smaps_rollup").read_text().splitlines()
    return next((int(line.split()[1]) / 1024 for line in lines if line.startswith("Pss:")), 0.0)


def _cpu_s(pid: int, *, with_ended: bool = False) -> float:
    # The command's name may hold spaces and parentheses; what counts follows the last one.
    fields = (_PROC / str(pid) / "stat").read_text(errors="replace").rpartition(")")[2].split()
    own_ticks, ended_ticks = fields[11:13], fields[13:15]
    return sum(map(int, own_ticks + ended_ticks if with_ended else own_ticks)) / _TICKS_PER_S


def _rss_mb(pid: int) -> float:
    lines = (_PROC / str(pid) / "status").read_text().splitlines()
    return next(int(line.split()[1]) / 1024 for line in lines if line.startswith("VmRSS:"))


def private_memory_mb(pid: int) -> float:
    """Memory of a process that no other process has mapped. Raises OSError."""
    lines = (_PROC / str(pid) / "smaps_rollup").read_text().splitlines()
    return sum(int(line.split()[1]) for line in lines if line.startswith("Private_")) * 1024 / 1e6


def peak_memory_mb(pid: int) -> float:
    """Largest memory of a process so far. 0 if it has ended."""
    # The figure of `os.wait4` also counts the memory of the process from which it was forked.
    with suppress(OSError):
        for line in (_PROC / str(pid) / "status").read_text().splitlines():
            if line.startswith("VmHWM:"):
                return int(line.split()[1]) * 1024 / 1e6
    return 0.0

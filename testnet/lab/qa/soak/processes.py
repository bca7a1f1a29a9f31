"""The processes on the hosts of a trial, as /proc shows them."""

import os
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import trio

from testnet.lab.qa.soak.cast import SoakHost
from testnet.lab.qa.testbed import Testbed

PROC: Final = Path("/proc")
KINDS: Final = {
    "p2p_aios.node.serving": "RPC",
    "compute.cluster.gateway": "gateway",
    "compute.contributor.pool.child": "pool",
    "ray::WorkActor": "actor",
    "ray::IDLE": "Ray's task worker",
    "ray::reserve_core": "Ray's task worker",
    "gcs_server": "GCS",
}
"""The names in the report for some programs. The others keep their own."""


@dataclass(frozen=True, slots=True)
class SeenProcess:
    host: str
    kind: str
    """For the first process of a program, the role of its host."""
    pid: int


def list_processes(hosts: Iterable[SoakHost]) -> list[SeenProcess]:
    """A process belongs to the host whose network it has, also if its parent has ended."""
    by_network = {host.process.host.namespace.stat().st_ino: host for host in hosts}
    processes = []
    for pid in _list_pids():
        with suppress(OSError):  # It has ended.
            host = by_network.get((PROC / str(pid) / "ns" / "net").stat().st_ino)
            words = (PROC / str(pid) / "cmdline").read_text(errors="replace").split("\0")
            if host is not None and words[0]:
                is_first = host.process.is_running and pid == host.process.pid
                kind = host.role.value if is_first else name_program(words)
                processes.append(SeenProcess(host.name, kind, pid))
    return processes


def name_program(words: Sequence[str]) -> str:
    """Name the module, script or program that a command line runs."""
    program = Path(words[0].split(" ")[0]).name
    if program.startswith("python"):
        program = next((word for word in words[1:] if word and word[0] != "-"), program)
        program = Path(program).stem if program.endswith(".py") else program
    if program.startswith("ray::"):
        program = program.partition(".")[0]  # An actor adds the method that it runs.
    return KINDS.get(program, program.rpartition(".")[2][:24])


async def reap_orphans(testbed: Testbed) -> None:
    """Wait for the children of killed programs, as the first process of a real host does."""
    while True:
        while ended := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT):
            if any(s.is_running and s.pid == ended.si_pid for s in testbed.services):
                break
            with suppress(ChildProcessError):  # `is_running` has taken the status of a service.
                os.waitpid(ended.si_pid, os.WNOHANG)
        await trio.sleep(0.5)


def _list_pids() -> list[int]:
    return sorted(int(entry.name) for entry in PROC.iterdir() if entry.name.isdecimal())

"""Find and end all processes of a testnet, also those that lost their parent.

Every child starts as the leader of its own session. Its environment has two marks: the testnet's
id and the service's name. A process belongs to a service if one of these is true:

- It has the marks.
- One of its ancestors has them.
- It is in a session whose leader has or had them.

Ray's workers overwrite their environment, and orphans get another parent, but no process changes
all three. So all processes are found, even after the supervisor was killed.

A process is identified by its pid and its start time. Both are compared just before each signal,
which goes through a pid file descriptor if there are any. So it does not reach another process that
reuses the pid. This needs Linux's /proc.
"""

import os
import signal
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import trio

TESTNET_MARK: Final = "AIOS_TESTNET"
SERVICE_MARK: Final = "AIOS_TESTNET_SERVICE"
SWEEP_POLL_S: Final = 0.05
SWEEP_S_MAX: Final = 20.0
"""Killed processes that still exist after this time hang in the kernel. `sweep` returns them."""
_PROC: Final = Path("/proc")
_BOOT_ID: Final = _PROC / "sys/kernel/random/boot_id"


@dataclass(frozen=True, slots=True)
class ProcessId:
    """Identifies one process for ever: another process with the same pid has another start time."""

    pid: int
    started_ticks: int
    """Clock ticks from boot to the start of the process (field 22 of /proc/PID/stat)."""


@dataclass(frozen=True, slots=True)
class ProcessRow:
    """What /proc says about one process."""

    id: ProcessId
    parent: int
    session: int
    state: str
    """One letter: Z is a zombie, T is stopped."""

    @property
    def is_leader(self) -> bool:
        """Whether the process leads its session."""
        return self.session == self.id.pid


def read_process(pid: int) -> ProcessRow | None:
    """None if there is no such process, or if the system hides it from this user."""
    try:
        stat = _read(pid, "stat").decode(errors="replace")
    except FileNotFoundError, ProcessLookupError, PermissionError:
        return None
    # The command is in parentheses, and may contain spaces and parentheses.
    rest = stat[stat.rindex(")") + 2 :].split()
    return ProcessRow(
        ProcessId(pid, int(rest[19])), parent=int(rest[1]), session=int(rest[3]), state=rest[0]
    )


def boot_id() -> str:
    """Identifies the current boot of the system. Process ids are valid only within one boot."""
    return _BOOT_ID.read_text().strip()


def is_alive(process: ProcessId) -> bool:
    """Whether the process runs. A zombie does not."""
    row = read_process(process.pid)
    return row is not None and row.id == process and row.state != "Z"


def children_of(pid: int) -> tuple[int, ...]:
    """The living child processes of `pid`."""
    return tuple(row.id.pid for row in _all_rows() if row.parent == pid and row.state != "Z")


def command_of(pid: int) -> tuple[str, ...]:
    """Command line of a process; empty if the process ended or belongs to another user."""
    try:
        raw = _read(pid, "cmdline")
    except OSError:
        return ()
    return tuple(part.decode(errors="replace") for part in raw.split(b"\0") if part)


def signal_process(process: ProcessId, signum: int) -> bool:
    """Send a signal to exactly this process. Returns False if it has ended, or is not ours."""
    handle = _open_pidfd(process.pid)
    try:
        # Compare after opening: now the handle refers to one process only.
        row = read_process(process.pid)
        if row is None or row.id != process:
            return False
        if handle is None:
            os.kill(process.pid, signum)
        else:
            signal.pidfd_send_signal(handle, signum)
    except ProcessLookupError, PermissionError:
        return False
    finally:
        if handle is not None:
            os.close(handle)
    return True


def _open_pidfd(pid: int) -> int | None:
    """None if the process has ended, and where there are no pid file descriptors: with conda's
    Python, before Linux 5.3, and in some containers."""
    if hasattr(os, "pidfd_open") and hasattr(signal, "pidfd_send_signal"):
        with suppress(OSError):
            return os.pidfd_open(pid)
    return None


def find_processes(
    testnet: str, service: str | None = None, leaders: Iterable[ProcessId] = ()
) -> tuple[ProcessRow, ...]:
    """Every living process of a testnet, or of one of its services, oldest first.

    `leaders` are children that were started earlier and may be dead. The result includes all
    processes in their sessions. It never includes the calling process and its ancestors.
    """
    rows = {row.id.pid: row for row in _all_rows()}
    marked = {pid for pid in rows if _is_marked(pid, testnet, service)}
    sessions = {leader.pid: leader for leader in leaders}
    # Only a marked leader counts: a marked process may be in the session of another program.
    for pid in marked & {row.session for row in rows.values()}:
        sessions.setdefault(pid, rows[pid].id)
    members = marked | {pid for pid, row in rows.items() if _is_member(row, sessions, rows)}
    found = _with_descendants(members, rows) - _ancestors(os.getpid(), rows)
    living = [rows[pid] for pid in found if rows[pid].state != "Z"]
    return tuple(sorted(living, key=lambda row: (row.id.started_ticks, row.id.pid)))


async def sweep(
    testnet: str,
    service: str | None = None,
    leaders: Iterable[ProcessId] = (),
    grace_s: float = 0.0,
) -> tuple[ProcessRow, ...]:
    """End every process of a testnet or service: SIGTERM, then after `grace_s` SIGKILL.

    Returns the processes that still run SWEEP_S_MAX later; normally none.
    """
    leaders = tuple(leaders)
    begun = time.monotonic()
    asked: set[ProcessId] = set()
    while found := find_processes(testnet, service, leaders):
        waited_s = time.monotonic() - begun
        if waited_s > grace_s + SWEEP_S_MAX:
            return found
        for process in (row.id for row in found):
            if waited_s >= grace_s:
                signal_process(process, signal.SIGKILL)
            elif process not in asked:
                signal_process(process, signal.SIGTERM)
                asked.add(process)
        await trio.sleep(SWEEP_POLL_S)
    return ()


def marked_environment(testnet: str, service: str, base: Mapping[str, str]) -> dict[str, str]:
    """`base` with the two marks that `find_processes` looks for."""
    return {**base, TESTNET_MARK: testnet, SERVICE_MARK: service}


def _read(pid: int, name: str) -> bytes:
    """Without pathlib, which would take most of the time of a search."""
    with open(f"/proc/{pid}/{name}", "rb", buffering=0) as file:
        return file.read()


def _all_rows() -> Iterable[ProcessRow]:
    for entry in os.listdir(_PROC):
        if entry.isdecimal() and (row := read_process(int(entry))) is not None:
            yield row


def _is_marked(pid: int, testnet: str, service: str | None) -> bool:
    try:
        environment = _read(pid, "environ").split(b"\0")
    except OSError:  # the process ended, or belongs to another user
        return False
    if f"{TESTNET_MARK}={testnet}".encode() not in environment:
        return False
    return service is None or f"{SERVICE_MARK}={service}".encode() in environment


def _is_member(
    row: ProcessRow, sessions: Mapping[int, ProcessId], rows: Mapping[int, ProcessRow]
) -> bool:
    """Whether a process is in one of the sessions, and that session is not a newer one."""
    leader = sessions.get(row.session)
    if leader is None:
        return False
    # The kernel reuses the number of an empty session. Its leader is then another process.
    is_reused = leader.pid in rows and rows[leader.pid].id != leader
    return not is_reused and row.id.started_ticks >= leader.started_ticks


def _ancestors(pid: int, rows: Mapping[int, ProcessRow]) -> set[int]:
    line = set()
    while pid in rows and pid not in line:
        line.add(pid)
        pid = rows[pid].parent
    return line


def _with_descendants(members: set[int], rows: Mapping[int, ProcessRow]) -> set[int]:
    found = set(members)
    while more := {pid for pid, row in rows.items() if row.parent in found} - found:
        found |= more
    return found
